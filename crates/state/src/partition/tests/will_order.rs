//! What level 3 says of wills and owners: the old will first, time for a client whose connection the cluster ended, and that a
//! session belongs to nobody who has proved nothing.

use super::*;
use crate::command::{Identity, PublishTarget, Voucher, Will};
use crate::ids::GroupId;
use crate::limits::RETURN_MS;

const TARGETS: [GroupId; 2] = [GroupId(5), GroupId(6)];

fn nobody() -> Identity {
    Identity::new(text(""), Voucher::Nothing)
}

fn certificate(name: &'static str) -> Identity {
    Identity::new(text(name), Voucher::Certificate)
}

fn user(name: &'static str) -> Identity {
    Identity::new(text(name), Voucher::Nothing)
}

/// Each connection has a node of its own; commands come from another one.
fn node_of(conn: u64) -> NodeId {
    NodeId(10 + conn)
}

/// One client and its connections, each with its number as its will.
struct Client {
    group: Driven<Partition>,
    conn: u64,
    held: Held,
    owes: bool,
}

impl Client {
    fn new(expiry: SessionExpiry, delay_s: u32) -> Client {
        let held = Held { session: SessionId(0), epoch: Epoch(0), session_present: false };
        let mut client = Client { group: new(), conn: 0, held, owes: false };
        client.connect(expiry, false, delay_s);
        assert!(!client.owes, "the first connection waits for nothing");
        client
    }

    fn connect(&mut self, expiry: SessionExpiry, clean_start: bool, delay_s: u32) {
        self.conn += 1;
        let effects = self.group.one(Command::Connect {
            client_id: text("c"),
            owner: Owner { node: node_of(self.conn), ..owner(self.conn) },
            clean_start,
            expiry,
            receive_max: 10,
            principal: nobody(),
            will: Some(Will { delay_s, message: message("w", &self.conn.to_string()) }),
            positions: false,
        });
        self.held = held(&effects).unwrap();
        let [Reply::Connected { owes_wills, .. }] = replies(&effects)[..] else { panic!() };
        self.owes = owes_wills;
        self.group.machine.check();
    }

    fn again(&mut self) {
        self.connect(SessionExpiry::After(100), false, 0);
    }

    fn close(&mut self, held: Held, normal: bool) -> bool {
        let Held { session, epoch, .. } = held;
        self.settles(Command::Disconnect { session, epoch, expiry: None, normal })
    }

    fn send_away(&mut self, held: Held) -> bool {
        self.settles(Command::SentAway { session: held.session, epoch: held.epoch })
    }

    fn node_dies(&mut self, node: NodeId) -> bool {
        let down = Command::NodeDown { node, incarnation: Incarnation(1) };
        let effects = self.group.run_from(StreamId::Group(CONTROL), &[down]);
        self.group.machine.check();
        settled(&effects)
    }

    fn settles(&mut self, command: Command) -> bool {
        let effects = self.group.one(command);
        self.group.machine.check();
        settled(&effects)
    }

    fn due(&self) -> Vec<String> {
        let due = self.group.machine.due_wills(WillId(0));
        due.map(|(_, message, _)| self.group.payload(message)).collect()
    }

    /// The first will that is due leaves for both targets.
    fn publish(&mut self) -> WillId {
        let (will, _, confirmed) = self.group.machine.due_wills(WillId(0)).next().unwrap();
        assert!(confirmed);
        let target = |group| PublishTarget { group, store_retained: false, fan_out: true };
        assert!(!self.settles(Command::PublishWill { will, targets: TARGETS.map(target).to_vec() }));
        will
    }

    fn applied(&mut self, to: GroupId, seq: u64) -> bool {
        let effects = self.group.leader(LeaderCommand::OutboxApplied { to, seq: StreamSeq(seq) });
        self.group.machine.check();
        settled(&effects)
    }

    fn waits(&mut self) -> bool {
        let Held { session, epoch, .. } = self.held;
        let answer = replies(&self.group.one(Command::AwaitWills { session, epoch }));
        assert_eq!(self.group.machine.owes_wills(publisher("c")), !answer.is_empty());
        assert!(answer.iter().all(|answer| *answer == Reply::Unsettled));
        !answer.is_empty()
    }
}

fn settled(effects: &[Effect]) -> bool {
    effects.contains(&Effect::WillsSettled { client: publisher("c") })
}

#[test]
fn connection_waits_until_the_will_of_the_one_before_has_arrived_everywhere() {
    for taken_over in [true, false] {
        let mut client = Client::new(SessionExpiry::AtClose, 0);
        let old = client.held;
        if !taken_over {
            assert!(!client.close(old, false));
        }
        client.again();
        assert!(client.owes && client.waits());
        assert!(!client.close(old, false), "due is not published");
        let will = client.publish();
        assert!(!client.applied(TARGETS[0], 1) && client.waits());
        assert!(!client.applied(TARGETS[1], 1) && client.waits(), "who takes it directly may not have it");
        assert!(client.settles(Command::WillsHandedOver { wills: vec![will] }));
        assert!(!client.waits());
        client.again();
        assert!(client.owes, "and so it is with the next one");
    }
}

#[test]
fn will_is_handed_over_by_a_node_that_dies() {
    let mut client = Client::new(SessionExpiry::AtClose, 0);
    client.close(client.held, false);
    client.publish();
    client.connect(SessionExpiry::AtClose, false, 0);
    assert!(client.owes && !client.applied(TARGETS[0], 1) && !client.applied(TARGETS[1], 1));
    assert!(client.node_dies(NODE), "whoever had not got it never does");
    assert!(!client.group.machine.owes_wills(publisher("c")));
}

#[test]
fn connection_after_a_normal_end_waits_for_nothing() {
    let mut client = Client::new(SessionExpiry::After(100), 0);
    client.close(client.held, true);
    client.again();
    assert!(!client.owes);
    let old = client.held;
    client.again();
    assert!(client.owes, "it may have said DISCONNECT, or not");
    assert!(client.close(old, true) && !client.waits());
    assert_eq!(client.due(), [""; 0]);
}

#[test]
fn will_waits_for_its_client_when_the_cluster_ended_the_connection() {
    for expiry in [SessionExpiry::AtClose, SessionExpiry::After(2), SessionExpiry::After(100)] {
        for by_death in [true, false] {
            let start = || {
                let mut client = Client::new(expiry, 0);
                if by_death {
                    client.node_dies(node_of(1));
                } else {
                    client.send_away(client.held);
                }
                assert_eq!(client.due(), [""; 0]);
                assert!(client.group.machine.next_deadline() <= Some(Timestamp(RETURN_MS)));
                client
            };
            let mut back = start();
            back.group.wait_s(4);
            back.connect(expiry, true, 0);
            assert!(!back.owes);
            back.group.wait_s(50);
            assert_eq!(back.due(), [""; 0], "{expiry:?} {by_death}");
            let mut gone = start();
            gone.group.wait_s(5);
            assert_eq!(gone.due(), ["1"]);
            gone.group.wait_s(200);
            assert_eq!(gone.due(), ["1"], "once");
            gone.again();
            assert!(gone.owes);
        }
    }
}

#[test]
fn longer_delay_of_a_client_counts_when_the_cluster_ended_the_connection() {
    let mut client = Client::new(SessionExpiry::After(100), 30);
    client.node_dies(node_of(1));
    client.group.wait_s(29);
    assert_eq!(client.due(), [""; 0]);
    let mut gone = Client::new(SessionExpiry::After(100), 30);
    gone.node_dies(node_of(1));
    gone.group.wait_s(30);
    assert_eq!(gone.due(), ["1"]);
    // [MQTT-3.1.3-9]: resumption cancels, a new session does not.
    client.connect(SessionExpiry::After(100), true, 0);
    assert_eq!((client.due(), client.owes), (vec!["1".to_owned()], true));
    let mut resumed = Client::new(SessionExpiry::After(100), 30);
    resumed.node_dies(node_of(1));
    resumed.group.wait_s(29);
    resumed.again();
    resumed.group.wait_s(50);
    assert_eq!(resumed.due(), [""; 0]);
}

#[test]
fn will_is_cancelled_when_its_client_is_back_before_its_node_is_declared_dead() {
    let mut client = Client::new(SessionExpiry::AtClose, 0);
    client.connect(SessionExpiry::AtClose, false, 0);
    assert!(client.owes);
    assert!(client.node_dies(node_of(1)));
    assert_eq!(client.due(), [""; 0]);
    let old = client.held;
    client.again();
    assert!(client.send_away(old), "nor that of one which was drained");
    assert_eq!(client.due(), [""; 0]);
}

#[test]
fn will_of_a_purged_session_is_published_when_its_node_dies() {
    let mut client = Client::new(SessionExpiry::AtClose, 0);
    client.group.one(Command::Purge { client_id: text("c") });
    client.node_dies(node_of(1));
    assert_eq!(client.due(), ["1"], "nobody came back");
    let mut parted = Client::new(SessionExpiry::After(100), 0);
    parted.send_away(parted.held);
    parted.group.one(Command::Purge { client_id: text("c") });
    assert_eq!(parted.due(), ["1"]);
}

#[test]
fn wills_on_their_way_survive_a_restore() {
    let mut client = Client::new(SessionExpiry::AtClose, 0);
    client.close(client.held, false);
    client.publish();
    client.again();
    client.again();
    client.send_away(client.held);
    let records = client.group.machine.records().map(|(key, value)| (key.into(), value.into()));
    let restored = Partition::restore(config(), client.group.machine.applied(), records).unwrap();
    restored.check();
    assert_eq!(restored.hash(), client.group.machine.hash());
    assert!(restored.owes_wills(publisher("c")));
    assert_eq!(restored.next_deadline(), client.group.machine.next_deadline());
}

#[test]
fn session_belongs_to_who_proved_it() {
    let unsaid = |name| Identity::from(text(name));
    for (first, second, admitted) in [
        (user("v1"), user("v2"), true),
        (user("v1"), nobody(), true),
        (user("v1"), certificate("pump"), true),
        (certificate("pump"), certificate("pump"), true),
        (certificate("pump"), certificate("valve"), false),
        (certificate("pump"), user("pump"), false),
        // From below level 3.
        (unsaid("v1"), user("v2"), true),
        (unsaid("pump"), certificate("pump"), true),
        (unsaid("pump"), certificate("valve"), false),
        (unsaid("v1"), unsaid("v2"), false),
        (unsaid("v1"), unsaid("v1"), true),
    ] {
        let mut group = new();
        let connect = |conn, principal: &Identity| Command::Connect {
            client_id: text("c"),
            owner: owner(conn),
            clean_start: false,
            expiry: SessionExpiry::After(100),
            receive_max: 10,
            principal: principal.clone(),
            will: None,
            positions: false,
        };
        group.one(connect(1, &first));
        let resumed = held(&group.one(connect(2, &second)));
        assert_eq!(resumed.is_some_and(|held| held.session_present), admitted, "{first:?} {second:?}");
        let owner = if admitted { &second } else { &first };
        assert_eq!(group.machine.session_by_client("c").unwrap().principal, owner.name);
    }
}
