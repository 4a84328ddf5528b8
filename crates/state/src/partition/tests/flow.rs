//! Sessions with positions, and those of flows (D16).

use super::*;
use crate::command::{Identity, Voucher};
use crate::flow::{FlowBacklog, FlowKind, FlowSession, FlowTerms};
use crate::hash::client_hash;
use crate::ids::{CONTROL, GroupId, MessagePosition, SiteTerm, StreamId, StreamSeq};
use crate::limits::BRIDGE_WINDOW_MAX;
use crate::partition::FLOW_SESSION;
use crate::site::Origin;

pub(super) const FLOW: &str = "flow/f";

fn terms(filters: &[&str]) -> FlowTerms {
    FlowTerms { filters: filters.iter().map(|name| filter(name)).collect(), ..FlowTerms::default() }
}

fn bridge(filters: &[&str], exactly_once: bool) -> FlowTerms {
    FlowTerms { kind: FlowKind::Bridge { exactly_once }, ..terms(filters) }
}

fn sent(message: Message) -> Command {
    Command::Publish { message, store_retained: false, fan_out: true }
}

fn qos_2(payload: &str) -> Command {
    sent(Message { qos: QoS::ExactlyOnce, ..message("a", payload) })
}

fn note(held: Held, note: &str, resets: bool) -> Command {
    Command::FlowNote { session: held.session, epoch: held.epoch, note: text(note), resets }
}

pub(super) fn set(group: &mut Driven<Partition>, terms: Option<FlowTerms>) -> Vec<Effect> {
    let command = Command::SetFlow(Box::new(FlowSession { client_id: text(FLOW), terms }));
    let effects = group.run_from(StreamId::Group(CONTROL), &[command]);
    group.machine.check();
    effects
}

fn connect_as(client: &str, conn: u64, voucher: Voucher, positions: bool) -> Command {
    Command::Connect {
        client_id: text(client),
        owner: owner(conn),
        clean_start: voucher == Voucher::Flow,
        expiry: SessionExpiry::After(5),
        receive_max: u16::MAX,
        principal: Identity::new(text(client), voucher),
        positions,
        will: None,
    }
}

pub(super) fn worker(conn: u64) -> Command {
    connect_as(FLOW, conn, Voucher::Flow, true)
}

fn retained(held: Held, topics: &[&str]) -> Command {
    let of = |name: &&str| {
        (
            QoS::AtMostOnce,
            None,
            Message { qos: QoS::AtMostOnce, ..message(name, &format!("retained {name}")) },
        )
    };
    Command::Enqueue { session: held.session, epoch: held.epoch, messages: topics.iter().map(of).collect() }
}

/// Writes the changes into the store, and goes on from what the store then has.
pub(super) fn restart(group: &mut Driven<Partition>, store: &mut Store) {
    write_changes(store, group.machine.changes());
    let (config, applied) = (group.machine.config().clone(), group.machine.applied());
    let restored = Partition::restore(config, applied, read_records(store)).unwrap();
    assert_eq!(restored.hash(), group.machine.hash());
    restored.check();
    group.machine = restored;
}

#[test]
fn flow_queues_from_its_definition_on_and_neither_it_nor_its_messages_expire() {
    let (mut group, mut store) = (with(|config| config.session_expiry_max_s = 10), Store::new());
    assert_eq!(replies(&group.one(worker(1))), [Reply::ConnectRefused(ReasonCode::SERVER_UNAVAILABLE)]);
    set(&mut group, Some(terms(&["a"])));
    let brief = Message { expiry_s: Some(1), ..message("a", "brief") };
    group.one(Command::Publish { message: brief, store_retained: false, fan_out: true });
    let limits = crate::SessionLimits { queue_messages_max: 0, ..group.machine.config().session_limits() };
    group.one(Command::SetLimits { limits, replaces: limits });
    group.wait_s(1000);
    restart(&mut group, &mut store);
    let effects = group.one(worker(1));
    assert_eq!(group.payloads(&effects), ["brief"]);
    assert!(deliveries(&effects)[0].tells_position);
    group.disconnect(held(&effects).unwrap());
    group.wait_s(1000);
    assert_eq!(group.machine.counts().inflight, 1);
}

#[test]
fn only_a_worker_gets_the_session_and_only_while_it_has_no_connection() {
    let mut group = new();
    group.connect(FLOW, 7);
    assert!(set(&mut group, Some(terms(&["a"]))).iter().any(|effect| matches!(effect, Effect::Close { .. })));
    let taken = [Reply::ConnectRefused(ReasonCode::CLIENT_IDENTIFIER_NOT_VALID)];
    for voucher in [Voucher::Unsaid, Voucher::Nothing, Voucher::Certificate, Voucher::Password] {
        assert_eq!(replies(&group.one(connect_as(FLOW, 1, voucher, true))), taken);
    }
    let first = held(&group.one(worker(2))).unwrap();
    assert_eq!(replies(&group.one(worker(3))), taken);
    group.subscribe(first, &[wanted("secret")]);
    group.one(Command::Unsubscribe {
        session: first.session,
        epoch: first.epoch,
        filters: vec![filter("a")],
    });
    let effects = group.run(&[publish("secret", "no"), publish("a", "yes")]);
    assert_eq!(group.payloads(&effects), ["yes"]);
    group.disconnect(first);
    let client_id = text(FLOW);
    assert_eq!(
        replies(&group.one(Command::Purge { client_id: client_id.clone() })),
        [Reply::refused(FLOW_SESSION)]
    );
    group.run(&[
        Command::PurgeOffline { client_id: client_id.clone(), seconds: 0 },
        Command::PurgeOwned { principal: client_id.clone(), client_id },
    ]);
    let effects = group.one(worker(4));
    assert_eq!(group.payloads(&effects), ["yes"]);
    assert_eq!(drops(&set(&mut group, None)), [(DropReason::SessionEnded, 1)]);
    assert_eq!(group.machine.counts().sessions, 0);
}

#[test]
fn other_topics_close_the_worker_and_the_next_one_hears_what_was_acknowledged() {
    let mut group = new();
    set(&mut group, Some(terms(&["a"])));
    let first = held(&group.one(worker(1))).unwrap();
    let sent = deliveries(&group.run(&[publish("a", "1"), publish("a", "2")]));
    group.acknowledge(first, &[1]);
    assert_eq!(set(&mut group, Some(terms(&["a"]))), []);
    set(&mut group, Some(terms(&["b"])));
    group.run(&[publish("a", "3"), publish("b", "4")]);
    let effects = group.one(worker(2));
    assert_eq!(
        (group.payloads(&effects), previous(&effects)),
        (vec!["2".into(), "4".into()], vec![owner(1)])
    );
    let [reply @ Reply::Connected { acknowledged, .. }] = &replies(&effects)[..] else {
        panic!("{effects:?}")
    };
    assert_eq!(*acknowledged, Some(sent[0].message.position()));
    let mut bytes = bytes::BytesMut::new();
    reply.encode(&mut bytes);
    assert_eq!(Reply::decode(&bytes.freeze()).as_ref(), Ok(reply));
}

#[test]
fn routes_are_told_only_when_the_partition_has_caught_up_with_control() {
    let mut group = new();
    let ask = Command::AwaitFlow { client_id: text(FLOW), posted: StreamSeq(1) };
    assert_eq!(replies(&group.one(ask.clone())), [Reply::Unsettled]);
    set(&mut group, Some(terms(&["a", "b"])));
    let [Reply::Subscribed(results)] = &replies(&group.one(ask))[..] else { panic!() };
    assert_eq!(
        results.iter().map(|result| result.route).collect::<Vec<_>>(),
        [Some(StreamSeq(1)), Some(StreamSeq(2))]
    );
}

#[test]
fn full_backlog_refuses_publishers_but_takes_what_was_acknowledged_elsewhere() {
    let mut group = with(|config| (config.queue_messages_max, config.overflow) = (3, Overflow::DropOldest));
    set(
        &mut group,
        Some(FlowTerms { backlog: FlowBacklog { messages_max: Some(2), drops: false }, ..terms(&["a"]) }),
    );
    let effects = group.run(&[publish("a", "1"), publish("a", "2"), publish("a", "refused")]);
    assert_eq!(replies(&effects), [Reply::Rejected(ReasonCode::QUOTA_EXCEEDED)]);
    let effects = group.run_from(StreamId::Group(GroupId(9)), &[publish("a", "late"), publish("a", "lost")]);
    assert_eq!(drops(&effects), [(DropReason::QueueMessages, 1)]);
    let mut effects = group.one(worker(1));
    effects.extend(set(&mut group, Some(terms(&["a"]))));
    assert_eq!(group.payloads(&effects), ["1", "2", "late"]);
}

#[test]
fn messages_that_a_worker_holds_count_towards_the_backlog() {
    for drops in [false, true] {
        let mut group = new();
        set(
            &mut group,
            Some(FlowTerms { backlog: FlowBacklog { messages_max: Some(4), drops }, ..terms(&["a"]) }),
        );
        let held = held(&group.one(worker(1))).unwrap();
        let mut effects = group.run(&["1", "2", "3", "4", "5", "6"].map(|payload| publish("a", payload)));
        group.machine.check();
        effects.extend(group.acknowledge(held, &[1, 2]));
        assert_eq!(group.payloads(&effects), if drops { ["1", "2", "5", "6"] } else { ["1", "2", "3", "4"] });
    }
}

#[test]
fn dropping_backlog_names_each_message_that_it_drops() {
    let mut group = with(|config| config.overflow = Overflow::RejectPublisher);
    set(
        &mut group,
        Some(FlowTerms { backlog: FlowBacklog { messages_max: Some(1), drops: true }, ..terms(&["a"]) }),
    );
    let effects = group.run(&[publish("a", "1"), publish("a", "2"), publish("a", "3")]);
    let named = effects.iter().filter_map(|effect| match effect {
        Effect::FlowDropped { position, .. } => Some(*position),
        _ => None,
    });
    let named: Vec<MessagePosition> = named.collect();
    assert_eq!((named.len(), replies(&effects)), (2, vec![]));
    let effects = group.one(worker(1));
    assert_eq!(group.payloads(&effects), ["3"]);
    assert!(named[0] < named[1] && named[1] < deliveries(&effects)[0].message.position());
}

#[test]
fn retained_messages_come_once_and_never_after_a_newer_one_whatever_ends_the_reading() {
    let (mut group, mut store) = (new(), Store::new());
    set(&mut group, Some(FlowTerms { retained: true, ..terms(&["a/+"]) }));
    group.one(publish("a/1", "live"));
    let first = held(&group.one(worker(1))).unwrap();
    group.one(retained(first, &["a/1", "a/2"]));
    group.disconnect(first);
    restart(&mut group, &mut store);
    let mut effects = group.one(worker(2));
    let second = held(&effects).unwrap();
    let seeded = Command::FlowSeeded { session: second.session, epoch: second.epoch };
    effects.extend(group.run(&[
        retained(second, &["a/1", "a/2", "a/3"]),
        seeded,
        retained(second, &["a/4"]),
    ]));
    assert_eq!(group.payloads(&effects), ["live", "retained a/2", "retained a/3"]);
    group.acknowledge(second, &[1, 2, 3]);
    restart(&mut group, &mut store);

    set(&mut group, Some(FlowTerms { retained: true, ..terms(&["a/+", "#"]) }));
    let third = held(&group.one(worker(3))).unwrap();
    let effects = group.one(retained(third, &["a/2", "b"]));
    assert_eq!(group.payloads(&effects), ["retained b"]);
    restart(&mut group, &mut store);
    set(&mut group, None);
    restart(&mut group, &mut store);
}

#[test]
fn session_that_asks_gets_growing_positions_and_a_wide_window() {
    for asks in [false, true] {
        let (mut group, mut store) = (with(|config| config.inflight_max = 2), Store::new());
        let held = held(&group.one(connect_as("c", 1, Voucher::Nothing, asks))).unwrap();
        group.subscribe(held, &[wanted("a")]);
        restart(&mut group, &mut store);
        let defer = |defer| Command::DeferLive { session: held.session, epoch: held.epoch, defer };
        let enqueue = Command::Enqueue {
            session: held.session,
            epoch: held.epoch,
            messages: vec![(QoS::AtLeastOnce, None, message("a", "old"))],
        };
        let sent = deliveries(&group.run(&[
            defer(true),
            publish("a", "1"),
            enqueue,
            defer(false),
            publish("a", "2"),
        ]));
        assert_eq!(sent.len(), if asks { 3 } else { 2 });
        assert!(sent.iter().all(|deliver| deliver.tells_position == asks));
        assert_eq!(sent.is_sorted_by_key(|deliver| deliver.message.position()), asks);
    }
}

#[test]
fn bridge_gets_neither_its_own_messages_nor_expired_ones_and_has_a_narrow_window() {
    let mut group = with(|config| config.queue_messages_max = 10_000);
    set(&mut group, Some(bridge(&["a"], false)));
    group.run(&[
        sent(Message { expiry_s: Some(1), ..message("a", "brief") }),
        sent(Message { publisher: client_hash(FLOW), ..message("a", "own") }),
        sent(Message { expiry_s: Some(100), qos: QoS::ExactlyOnce, ..message("a", "lasting") }),
    ]);
    group.wait_s(10);
    let effects = group.one(worker(1));
    assert_eq!(group.payloads(&effects), ["lasting"]);
    let first = deliveries(&effects)[0];
    assert!(first.qos == QoS::AtLeastOnce && first.expiry_s.is_some_and(|left| left < 100));
    group.run(&vec![publish("a", "x"); 2_000]);
    assert_eq!(group.machine.counts().inflight, u64::from(BRIDGE_WINDOW_MAX));
}

#[test]
fn bridge_has_acknowledged_a_message_of_qos_2_with_its_pubrec() {
    let (mut group, mut store) = (new(), Store::new());
    set(&mut group, Some(bridge(&["a"], true)));
    let held = held(&group.one(worker(1))).unwrap();
    let sent = deliveries(&group.run(&[qos_2("1"), qos_2("2"), qos_2("3")]));
    assert!(sent.iter().all(|deliver| deliver.qos == QoS::ExactlyOnce && deliver.tells_position));
    group.receive(held, &[1, 2]);
    restart(&mut group, &mut store);
    group.acknowledge(held, &[2]);
    let flow = group.machine.explain(FLOW).unwrap().flow.unwrap();
    assert_eq!((flow.acknowledged, flow.oldest), (sent[1].message.position(), Some(sent[2].message.index)));
}

#[test]
fn other_kind_closes_the_worker_and_a_table_gets_everything_with_qos_1() {
    let (mut group, mut store) = (new(), Store::new());
    set(&mut group, Some(terms(&["a"])));
    group.one(worker(1));
    let closes = |effects: Vec<Effect>| effects.iter().any(|effect| matches!(effect, Effect::Close { .. }));
    assert!(closes(set(&mut group, Some(bridge(&["a"], true)))));
    restart(&mut group, &mut store);
    let held = held(&group.one(worker(2))).unwrap();
    group.run(&[qos_2("received"), qos_2("sent")]);
    group.receive(held, &[1]);
    assert!(closes(set(&mut group, Some(bridge(&["a", "b"], true)))));
    group.one(qos_2("queued"));
    restart(&mut group, &mut store);
    set(&mut group, Some(terms(&["a"])));
    restart(&mut group, &mut store);
    let effects = group.one(worker(3));
    assert_eq!(group.payloads(&effects), ["sent", "queued"]);
    assert!(deliveries(&effects).iter().all(|deliver| deliver.qos == QoS::AtLeastOnce));
}

#[test]
fn bridge_is_seeded_with_expiry_and_never_with_its_own_values_or_older_ones() {
    let mut group = new();
    set(&mut group, Some(FlowTerms { retained: true, ..bridge(&["#"], true) }));
    let held = held(&group.one(worker(1))).unwrap();
    let own = |name| Message { publisher: client_hash(FLOW), retain: true, ..message(name, "own") };
    group.one(sent(own("replaced")));
    let seeds = [
        own("a"),
        message("replaced", "older"),
        Message { expiry_s: Some(50), qos: QoS::ExactlyOnce, ..message("b", "other") },
    ];
    let messages = seeds.map(|message| (message.qos, None, message)).into();
    let effects = group.one(Command::Enqueue { session: held.session, epoch: held.epoch, messages });
    assert_eq!(group.payloads(&effects), ["other"]);
    let seed = deliveries(&effects)[0];
    assert!(seed.qos == QoS::ExactlyOnce && seed.expiry_s.is_some());
}

#[test]
fn note_is_durable_and_only_the_holder_of_a_flow_writes_it() {
    let (mut group, mut store) = (new(), Store::new());
    set(&mut group, Some(bridge(&[], true)));
    let mut held = held(&group.one(worker(1))).unwrap();
    for (conn, written) in [(2, "one"), (3, ""), (4, "two")] {
        assert_eq!(replies(&group.one(note(held, written, false))), []);
        group.disconnect(held);
        assert_eq!(replies(&group.one(note(held, "late", true))), [Reply::Fenced]);
        restart(&mut group, &mut store);
        let effects = group.one(worker(conn));
        let [reply @ Reply::Connected { session, epoch, note, .. }] = &replies(&effects)[..] else {
            panic!()
        };
        assert_eq!(note.as_str(), written);
        let mut bytes = bytes::BytesMut::new();
        reply.encode(&mut bytes);
        assert_eq!(Reply::decode(&bytes.freeze()).as_ref(), Ok(reply));
        (held.session, held.epoch) = (*session, *epoch);
    }
    let client = group.connect("c", 9);
    assert!(matches!(replies(&group.one(note(client, "x", true)))[..], [Reply::Refused(_)]));
    set(&mut group, None);
    restart(&mut group, &mut store);
}

#[test]
fn only_a_reset_frees_the_packet_ids_of_a_worker() {
    let (mut group, mut store) = (new(), Store::new());
    set(&mut group, Some(bridge(&[], true)));
    let held = held(&group.one(worker(1))).unwrap();
    let (session, epoch, message) = (held.session, held.epoch, message("in", "x"));
    let publish = Command::PublishOnce { session, epoch, packet_id: id(7), targets: vec![], message };
    assert_eq!(
        replies(&group.run(&[publish.clone(), note(held, "a", false), publish.clone()])),
        [Reply::Duplicate]
    );
    restart(&mut group, &mut store);
    group.one(note(held, "b", true));
    restart(&mut group, &mut store);
    assert_eq!(replies(&group.one(publish)), []);
}

#[test]
fn only_a_table_is_told_the_origin_and_it_survives_a_restart() {
    let origin = Origin { group: GroupId(5), term: SiteTerm(2), seq: StreamSeq(1) };
    for (terms, is_told) in [(terms(&["a"]), true), (bridge(&["a"], true), false)] {
        let (mut group, mut store) = (new(), Store::new());
        set(&mut group, Some(terms));
        let forward =
            Command::Forward { origin, message: message("a", "far"), store_retained: false, fan_out: true };
        group.run_from(StreamId::Group(origin.group), &[forward]);
        group.one(publish("a", "near"));
        restart(&mut group, &mut store);
        let effects = group.one(worker(1));
        assert_eq!(group.payloads(&effects), ["far", "near"]);
        let sent = deliveries(&effects);
        assert_eq!([sent[0].tells_origin, sent[1].tells_origin], [is_told, false]);
        let before = Origin::before(sent[0].message);
        assert_eq!(
            Origin::decode(&group.entries[&before.index].slice(before.offset as usize..)),
            Some(origin)
        );
    }
}
