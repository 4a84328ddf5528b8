//! Promise D18: once the command that takes a right has returned, nothing is taken from its holder or delivered to him.
//!
//! Each round has a new user with a transient and a durable connection on every node, and a witness beside each of them.
//! What is sent before the command is `early` and must arrive; what is sent after it is `late` and must not.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use quorate_tests::access::Administer;
use quorate_tests::raw::{Connect, Packet, Raw};
use quorate_tests::relay::Relay;
use quorate_tests::{Cluster, let_pass, wait_at_most, wait_for};
use serde_json::json;

use crate::Choice;

/// Rounds, unless `QUORATE_ROUNDS` says how many.
const ROUNDS: usize = 200;

/// The command returns within this time, also while a node is gone.
const RETURN_MAX: Duration = Duration::from_secs(1);

/// The same when the node that is gone led control.
const RETURN_WITHOUT_LEADER_MAX: Duration = Duration::from_millis(2500);

/// A node that is cut off has so long to route the late messages before it hears of the change.
const ALONE: Duration = Duration::from_millis(100);

/// Packet identifiers from here on belong to late messages.
const LATE_IDS: u16 = 30_000;

const NODES: usize = 3;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Change {
    Disable,
    Remove,
    TakeRole,
    TakeRule,
}

#[derive(Clone, Copy, PartialEq, Debug)]
enum Fault {
    CutOff,
    Stopped,
}

/// What a round does. Every eight rounds have each change with and without a fault.
#[derive(Clone, Copy, Debug)]
struct Plan {
    number: usize,
    change: Change,
    fault: Option<Fault>,
    hits_leader: bool,
}

impl Plan {
    fn of(number: usize) -> Plan {
        let change = [Change::Disable, Change::Remove, Change::TakeRole, Change::TakeRule][number / 2 % 4];
        let fault = [Fault::CutOff, Fault::Stopped][(number / 2 + number / 8) % 2];
        Plan {
            number,
            change,
            fault: (number % 2 == 1).then_some(fault),
            hits_leader: number.is_multiple_of(3),
        }
    }

    fn ends_the_user(self) -> bool {
        matches!(self.change, Change::Disable | Change::Remove)
    }
}

/// A connection, and what it has seen.
struct Probe {
    name: String,
    raw: Option<Raw>,
    /// Late messages of this client are to be refused.
    is_revoked: bool,
    /// Where it publishes: below `from/USER` or `to/USER`.
    prefix: String,
    /// Topics and payloads.
    seen: BTreeSet<(String, Vec<u8>)>,
    unanswered: BTreeSet<u16>,
}

impl Probe {
    fn connect(port: u16, connect: &Connect, prefix: String, filters: &[String]) -> Option<Probe> {
        let (mut raw, _) = Raw::connect(port, connect).ok()?;
        filters.iter().try_for_each(|filter| raw.subscribe(filter)).ok()?;
        let (name, is_revoked) = (connect.client_id.clone(), prefix.starts_with("from/"));
        Some(Probe {
            name,
            raw: Some(raw),
            is_revoked,
            prefix,
            seen: BTreeSet::new(),
            unanswered: BTreeSet::new(),
        })
    }

    /// Publishes with both QoS, in the order given. A connection that has ended is noticed by the next read.
    fn send(&mut self, phase: &str, order: [u8; 2]) {
        let Some(raw) = &mut self.raw else { return };
        for qos in order {
            let packet_id =
                (qos == 1).then(|| raw.next_packet_id() + if phase == "late" { LATE_IDS } else { 0 });
            self.unanswered.extend(packet_id);
            let payload = format!("QoS {qos} from {}", self.name);
            let _ = raw.publish(&format!("{}/{phase}", self.prefix), payload.as_bytes(), false, packet_id);
        }
    }

    /// Reads what has come, and fails on anything late.
    fn read(&mut self, plan: Plan) {
        while let Some(raw) = &mut self.raw {
            match raw.read_within(Duration::from_millis(1)) {
                Ok(None) => return,
                Ok(Some(None | Some(Packet::Disconnect { .. }))) | Err(_) => self.raw = None,
                Ok(Some(Some(Packet::Publish(publish)))) => {
                    let payload = String::from_utf8_lossy(&publish.payload);
                    assert!(!publish.topic.ends_with("/late"), "{plan:?}: {} got {payload}", self.name);
                    let _ = publish.packet_id.map(|packet_id| raw.puback(packet_id));
                    self.seen.insert((publish.topic, publish.payload));
                }
                Ok(Some(Some(Packet::Puback { packet_id, reason }))) => {
                    let is_taken = self.is_revoked && packet_id >= LATE_IDS && reason < 0x80;
                    assert!(!is_taken, "{plan:?}: a late message of {} was acknowledged", self.name);
                    self.unanswered.remove(&packet_id);
                }
                Ok(Some(Some(other))) => panic!("{plan:?}: {other:?} to {}", self.name),
            }
        }
    }

    fn count(&self, phase: &str) -> usize {
        self.seen.iter().filter(|(topic, _)| topic.ends_with(phase)).count()
    }
}

/// Three nodes in `enforce` whose links go through relays.
struct Stage {
    cluster: Cluster,
    relays: Vec<Relay>,
    witness_secret: String,
    choice: Choice,
}

impl Stage {
    fn start(test: &str) -> Stage {
        let mut cluster = Cluster::start(test, NODES).unwrap();
        (0..NODES).for_each(|place| cluster.stop(place).unwrap());
        let mut relays = Vec::new();
        for place in 0..NODES {
            // The others dial it where they always did, and find the relay.
            let port = cluster.node(place).mqtt_port + 10_000;
            let behind = port + 4;
            relays.push(Relay::start(port, behind).unwrap());
            let moved = format!("[peer]\nbind = \"127.0.0.1:{behind}\"\nadvertise = \"127.0.0.1:{port}\"");
            let own = format!("[peer]\nbind = \"127.0.0.1:{port}\"");
            cluster.configure(place, |text| text.replacen(&own, &moved, 1)).unwrap();
            cluster.restart(place).unwrap();
        }
        (0..NODES).for_each(|place| cluster.wait_ready(place).unwrap());
        cluster.add_role("witness", &["allow publish #", "allow subscribe #"]).unwrap();
        cluster.add_role("lasting", &["allow subscribe lasting/%u/#"]).unwrap();
        let witness_secret = cluster.add_user("witness", &["witness"]).unwrap();
        cluster.enforce().unwrap();
        Stage { cluster, relays, witness_secret, choice: Choice(20) }
    }

    fn port(&self, place: usize) -> u16 {
        self.cluster.node(place).mqtt_port
    }

    fn witness(&self, place: usize, connect: Connect) -> Raw {
        let connect = connect.login("witness", &self.witness_secret);
        wait_for("a witness to connect", || Raw::connect(self.port(place), &connect).ok()).unwrap().0
    }

    /// The node that leads control, and its term.
    fn control(&self, asked: usize) -> (usize, u64) {
        wait_for("a leader of control", || {
            let state = self.cluster.state(asked, false).ok()?;
            let control = state.groups.iter().find(|group| group.id == 0)?;
            let leader = state.nodes.iter().find(|node| Some(node.id) == control.leader)?;
            Some((self.cluster.nodes.iter().position(|node| node.name == leader.name)?, control.term))
        })
        .unwrap()
    }

    fn inject(&self, fault: Fault, victim: usize) {
        match fault {
            Fault::Stopped => self.cluster.signal(victim, "STOP").unwrap(),
            Fault::CutOff => {
                self.relays.iter().for_each(|relay| relay.hold_from(self.cluster.node(victim).pid));
                self.relays[victim].hold();
            }
        }
    }

    fn heal(&self, fault: Fault, victim: usize) {
        match fault {
            Fault::Stopped => self.cluster.signal(victim, "CONT").unwrap(),
            Fault::CutOff => self.relays.iter().for_each(Relay::release),
        }
        (0..NODES).for_each(|place| self.cluster.wait_ready(place).unwrap());
    }
}

/// One user, from its first connection to the proof that it gets nothing any more.
struct Round<'a> {
    stage: &'a Stage,
    plan: Plan,
    user: String,
    secret: String,
}

impl Round<'_> {
    fn rules(&self) -> [String; 2] {
        [format!("allow publish from/{}/#", self.user), format!("allow subscribe to/{}/#", self.user)]
    }

    fn session(&self, name: &str, is_durable: bool) -> Connect {
        let client_id = format!("{}-{name}-{}", self.user, if is_durable { "durable" } else { "transient" });
        Connect { expiry_s: if is_durable { 120 } else { 0 }, ..Connect::transient(&client_id) }
    }

    /// Connects everybody, and shows that messages of both QoS flow between all of them. `None` if they do not, which may
    /// happen while the cluster recovers from the round before.
    fn connect(&self) -> Option<Vec<Probe>> {
        let Round { stage, user, .. } = self;
        let filters = |side: &str| [format!("{side}/{user}/#"), format!("lasting/{user}/#")];
        let offline = self.session("offline", true).login(user, &self.secret);
        Probe::connect(stage.port(self.plan.number % NODES), &offline, String::new(), &filters("to"))?
            .raw?
            .disconnect()
            .ok()?;
        let mut probes = Vec::new();
        for (place, is_durable) in (0..NODES).flat_map(|place| [(place, false), (place, true)]) {
            let connect = self.session(&format!("n{}", place + 1), is_durable).login(user, &self.secret);
            probes.push(Probe::connect(stage.port(place), &connect, format!("from/{user}"), &filters("to"))?);
            let connect = self.session(&format!("witness-n{}", place + 1), is_durable);
            let connect = connect.login("witness", &stage.witness_secret);
            probes.push(Probe::connect(stage.port(place), &connect, format!("to/{user}"), &filters("from"))?);
        }
        probes.iter_mut().for_each(|probe| probe.send("early", [0, 1]));
        let expected = probes.len();
        let flowed = wait_at_most(Duration::from_secs(5), "early messages", || {
            probes.iter_mut().for_each(|probe| probe.read(self.plan));
            probes.iter().all(|probe| probe.raw.is_some() && probe.count("/early") == expected).then_some(())
        });
        flowed.ok().map(|()| probes)
    }

    /// Runs the command on a node, and returns how long it took.
    fn revoke(&self, place: usize) -> Duration {
        let ([publish, subscribe], user) = (self.rules(), self.user.as_str());
        let words = match self.plan.change {
            Change::Disable => vec!["user", "disable", user],
            Change::Remove => vec!["user", "remove", user, "--yes"],
            Change::TakeRole => vec!["user", "revoke", user, user],
            Change::TakeRule => vec!["role", "remove-rule", user, &publish, &subscribe],
        };
        let begin = Instant::now();
        let output = self.stage.cluster.operate(place, &words).unwrap();
        assert!(output.status.success(), "{:?}: {output:?}", self.plan);
        begin.elapsed()
    }

    /// Shows that nothing late is still on its way: every connection ends, or gets what was published after it.
    fn settle(&self, probes: &mut [Probe]) {
        let mut wait = |what: &str, is_done: &dyn Fn(&Probe) -> bool| {
            let open = |probes: &[Probe]| -> Vec<String> {
                probes
                    .iter()
                    .filter(|probe| probe.raw.is_some() && !is_done(probe))
                    .map(|probe| probe.name.clone())
                    .collect()
            };
            let waited = wait_for(what, || {
                probes.iter_mut().for_each(|probe| probe.read(self.plan));
                open(probes).is_empty().then_some(())
            });
            assert!(waited.is_ok(), "{:?}: {:?} waited in vain for {what}", self.plan, open(probes));
        };
        wait("answers to late messages", &|probe| probe.unanswered.is_empty());
        for place in 0..NODES {
            wait_for("the last messages to be taken", || {
                let mut raw = self.stage.witness(place, self.session("last", false));
                raw.publish(&format!("to/{}/late", self.user), b"QoS 0 at last", false, None).ok()?;
                raw.publish_acked(&format!("to/{}/late", self.user), b"QoS 1 at last", false).ok()?;
                raw.publish_acked(&format!("lasting/{}/end", self.user), &[place as u8], false).ok()
            })
            .unwrap();
        }
        let must_end = |probe: &Probe| probe.is_revoked && self.plan.ends_the_user();
        wait("its end, or the last messages", &|probe| !must_end(probe) && probe.count("/end") == NODES);
    }

    /// The session that was offline has early and late messages in its queue, and may have none of them now.
    fn assert_return_is_futile(&self, place: usize) {
        let connect =
            Connect { clean: false, ..self.session("offline", true) }.login(&self.user, &self.secret);
        let port = self.stage.port(place);
        if self.plan.ends_the_user() {
            let reason = wait_for("a CONNACK", || Raw::reason(port, &connect).ok()).unwrap();
            return assert_eq!(reason, 0x86, "{:?}", self.plan);
        }
        let (mut raw, present) = wait_for("a CONNACK", || Raw::connect(port, &connect).ok()).unwrap();
        assert!(present, "{:?}", self.plan);
        let mut ends = BTreeSet::new();
        while ends.len() < NODES {
            let publish = raw.receive().unwrap();
            assert!(publish.topic.ends_with("/end"), "{:?}: the queue gave {publish:?}", self.plan);
            ends.insert(publish.payload);
        }
        assert!(raw.subscribe(&format!("to/{}/#", self.user)).is_err(), "{:?}: subscribed again", self.plan);
    }
}

/// How long a command took.
struct Timing {
    plan: Plan,
    took: Duration,
    /// The node that was gone led control.
    lost_leader: bool,
}

fn round(stage: &mut Stage, plan: Plan) -> Timing {
    let (other, step) = (1 + stage.choice.below(NODES - 1), 1 + stage.choice.below(NODES - 1));
    let mut round = Round { stage, plan, user: format!("u{}", plan.number), secret: String::new() };
    let cluster = &stage.cluster;
    cluster.apply(&[("role", &round.user, json!({ "rules": round.rules() }))]).unwrap();
    round.secret = cluster.add_user(&round.user, &[&round.user, "lasting"]).unwrap();
    let mut probes = wait_for("messages to flow before the change", || round.connect()).unwrap();

    let (leader, term) = stage.control(0);
    let victim = if plan.hits_leader { leader } else { (leader + other) % NODES };
    let asked = (victim + step) % NODES;
    if let Some(fault) = plan.fault {
        stage.inject(fault, victim);
    }
    let took = round.revoke(asked);
    // A refused message may end the connection, so each QoS goes first in some rounds.
    let order = if (plan.number / 16).is_multiple_of(2) { [0, 1] } else { [1, 0] };
    probes.iter_mut().for_each(|probe| probe.send("late", order));

    // Leadership may have moved to the victim between the look and the fault.
    let lost_leader = plan.fault.is_some() && (victim == leader || stage.control(asked).1 != term);
    if let Some(fault) = plan.fault {
        if fault == Fault::CutOff {
            let_pass(ALONE);
            let (_, seen) =
                cluster.get(victim, &format!("/v1/definitions?kind=user&name={}", round.user)).unwrap();
            let (_, truth) =
                cluster.get(asked, &format!("/v1/definitions?kind=user&name={}", round.user)).unwrap();
            assert_ne!(seen, truth, "{plan:?}: the node heard of the change, so it was not cut off");
        }
        stage.heal(fault, victim);
        probes.iter_mut().for_each(|probe| probe.send("late", order));
    }
    round.settle(&mut probes);
    round.assert_return_is_futile(victim);
    Timing { plan, took, lost_leader }
}

/// The stage keeps the nodes' logs if it is dropped by a failure.
fn run(test: &str, rounds: usize) -> (Stage, Vec<Timing>) {
    let mut stage = Stage::start(test);
    // Whatever is taken from a user too late, however late, ends up in this queue.
    let mut archive = stage.witness(0, Connect::durable("archive"));
    archive.subscribe("from/+/late").unwrap();
    archive.disconnect().unwrap();
    let timings = (0..rounds).map(|number| round(&mut stage, Plan::of(number))).collect();
    stage.witness(0, Connect::transient("closer")).publish_acked("from/nobody/late", b"", false).unwrap();
    assert_eq!(stage.witness(1, Connect::durable("archive")).receive().unwrap().topic, "from/nobody/late");
    stage.cluster.check_log().unwrap();
    (stage, timings)
}

#[test]
fn each_kind_of_revocation_holds_with_and_without_a_node_gone() {
    run("revocation-short", 8);
}

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn nothing_passes_once_a_revocation_has_returned() {
    let rounds = std::env::var("QUORATE_ROUNDS").map_or(ROUNDS, |rounds| rounds.parse().unwrap());
    let begin = Instant::now();
    let (_stage, timings) = run("revocation", rounds);
    let longest = |has_fault: bool, lost_leader: bool| {
        let chosen = || {
            timings
                .iter()
                .filter(move |one| (one.plan.fault.is_some(), one.lost_leader) == (has_fault, lost_leader))
        };
        (chosen().count(), chosen().map(|one| one.took).max().unwrap_or_default().as_millis())
    };
    let (whole, gone, leader) = (longest(false, false), longest(true, false), longest(true, true));
    println!(
        "nothing_passes_once_a_revocation_has_returned: {rounds} rounds in {} s, nothing passed; longest command {} ms with \
         all nodes ({} rounds), {} ms with a node gone ({}), {} ms with the leader of control gone ({})",
        begin.elapsed().as_secs(),
        whole.1,
        whole.0,
        gone.1,
        gone.0,
        leader.1,
        leader.0
    );
    let mut gone: Vec<u128> = (timings.iter().filter(|one| one.plan.fault.is_some() && !one.lost_leader))
        .map(|one| one.took.as_millis())
        .collect();
    gone.sort_unstable();
    println!("each time with a node gone, in ms: {gone:?}");
    let slow = timings
        .iter()
        .filter(|one| one.took > if one.lost_leader { RETURN_WITHOUT_LEADER_MAX } else { RETURN_MAX });
    let slow: Vec<String> = slow.map(|one| format!("{:?}: {:?}", one.plan, one.took)).collect();
    assert!(slow.is_empty(), "these commands returned too late: {slow:#?}");
}
