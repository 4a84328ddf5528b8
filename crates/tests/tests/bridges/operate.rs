//! Operating bridges: their processes, their status, and their dead letters. The remote is another Quorate.

use std::process::Child;

use quorate_api::flows::{DeadLetterPage, FlowKind, FlowState};
use quorate_tests::access::Administer;
use quorate_tests::flows::{process, publish};
use quorate_tests::raw::{Connect, Raw};
use quorate_tests::{Cluster, wait_for};
use serde_json::{Value, json};

/// `quorate flow run`, which is killed when it is dropped.
struct Worker(Child);

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The keys of a bridge that sends `OUT/#` and brings `IN/#`.
fn keys(remote: &Cluster, more: &str, out: &str, inbound: &str) -> String {
    format!(
        "remote = {{ mqtt = \"tcp://127.0.0.1:{}\"{more} }}\n\
         topics = [{{ filter = \"{out}/#\", direction = \"out\", qos = 1 }}, {{ filter = \"{inbound}/#\", direction = \"in\", qos = 1 }}]",
        remote.node(0).mqtt_port
    )
}

/// Runs a command against a node, checks its exit code, and returns all that it has printed.
#[track_caller]
fn operate(cluster: &Cluster, place: usize, command: &str, code: i32) -> String {
    let output = cluster.operate(place, &command.split(' ').collect::<Vec<_>>()).unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(code), "{command}: {said}");
    said
}

#[track_caller]
fn expect(cluster: &Cluster, command: &str, code: i32, words: &[&str]) {
    let said = operate(cluster, 0, command, code);
    assert!(words.iter().all(|word| said.contains(word)), "{command}: {words:?} in\n{said}");
}

#[track_caller]
fn letters(cluster: &Cluster, place: usize, arguments: &str) -> DeadLetterPage {
    serde_json::from_str(&operate(cluster, place, &format!("flow dead list {arguments} --output json"), 0))
        .unwrap()
}

fn send(cluster: &Cluster, topic: &str, payloads: impl IntoIterator<Item = String>) {
    publish(cluster.node(0).mqtt_port, payloads.into_iter().map(|payload| (topic.to_owned(), payload)))
        .unwrap();
}

fn subscriber(cluster: &Cluster, filter: &str) -> Raw {
    let (mut client, _) = Raw::connect(cluster.node(0).mqtt_port, &Connect::transient("")).unwrap();
    client.subscribe(filter).unwrap();
    client
}

#[track_caller]
fn wait_letters(cluster: &Cluster, name: &str, count: u64) {
    let has_them = |status: &quorate_api::flows::FlowStatus| {
        status.dead_letters == Some(count)
            && status.backlog.as_ref().is_some_and(|backlog| backlog.messages == 0)
    };
    cluster.wait_flow(name, "to have its dead letters", has_them).unwrap();
}

#[test]
fn status_metrics_and_commands_know_a_bridge() {
    let (cluster, remote) =
        (Cluster::start("bridge-status", 1).unwrap(), Cluster::start("bridge-status-far", 1).unwrap());
    cluster.apply_flow("hq", &keys(&remote, ", once = \"7d\", once_by = \"content\"", "up", "down")).unwrap();
    let status = cluster.wait_flow_dry("hq").unwrap();
    assert_eq!((status.kind, status.dead_letters), (FlowKind::Mqtt, Some(0)));
    assert_eq!((status.topics, status.inbound_topics), (vec!["up/#".to_owned()], vec!["down/#".to_owned()]));
    send(&cluster, "up/a", ["1".into(), "2".into()]);
    send(&remote, "down/a", ["3".into()]);
    cluster
        .wait_flow("hq", "to count", |status| (status.counts.sent, status.counts.received) == (2, 1))
        .unwrap();

    expect(&cluster, "flow list", 0, &["running", "mqtt", "127.0.0.1"]);
    let shown = operate(&cluster, 0, "flow status hq", 0);
    assert!(shown.contains("2 sent, 1 received") && shown.contains("topics in     down/#"), "{shown}");
    assert!(!shown.contains("database") && !shown.contains("row"), "{shown}");
    let counted = cluster.metric(0, "quorate_flow_messages_total").unwrap();
    assert_eq!(counted.get("{flow=\"hq\",outcome=\"sent\"}"), Some(&2.0), "{counted:?}");
    let backlogs = cluster.metric(0, "quorate_flow_backlog_messages").unwrap();
    assert_eq!(backlogs.keys().collect::<Vec<_>>(), ["{flow=\"hq\"}"]);
    expect(&cluster, "flow check hq", 0, &["MQTT bridge", "165 messages per second", "no errors"]);
    expect(&cluster, "flow adopt hq --yes", 2, &["has no table to adopt", "bridges"]);
    assert!(
        cluster
            .run("flow tables hq.toml")
            .unwrap_err()
            .to_string()
            .contains("a bridge or an archive has no tables")
    );

    let table = "from = { topics = [\"a\"] }\nto = { postgres = \"env:A\", table = \"t\" }\ncolumns = { c = \"topic\" }";
    assert!(cluster.apply_flow("hq", table).unwrap_err().to_string().contains("a new name"));
    cluster.check_log().unwrap();
}

#[test]
fn dead_letters_are_listed_dropped_and_retried_and_keep_their_bridge() {
    let (cluster, remote) =
        (Cluster::start("bridge-dead", 1).unwrap(), Cluster::start("bridge-dead-far", 1).unwrap());
    let mut far = subscriber(&remote, "up/#");
    cluster.apply_flow("hq", &keys(&remote, ", payload_bytes_max = \"1KiB\"", "up", "down")).unwrap();
    expect(&cluster, "flow dead list hq", 0, &["no dead letters"]);
    let large = |mark: &str| mark.repeat(2000);
    send(&cluster, "up/a", ["a", "b", "c"].map(large));
    wait_letters(&cluster, "hq", 3);
    assert_eq!(cluster.metric(0, "quorate_flow_dead_letters").unwrap()["{flow=\"hq\"}"], 3.0);

    let first = letters(&cluster, 0, "hq --limit 2");
    assert_eq!((first.letters.len(), first.more, first.letters[0].topic.as_deref()), (2, 1, Some("up/a")));
    let rest = letters(&cluster, 0, &format!("hq --after {}", first.next.unwrap()));
    assert_eq!((rest.letters.len(), rest.more, rest.letters[0].payload_bytes), (1, 0, 2000));
    let (second, absent) = (&first.letters[1].id, "0".repeat(24));
    expect(&cluster, "flow dead list hq", 0, &[second, "out  up/a", "bbbb"]);
    expect(&cluster, &format!("flow dead drop hq --id {second},{absent} --yes"), 1, &["nothing was dropped"]);
    assert_eq!(cluster.call("POST /v1/flows/hq/dead/drop", &json!({})).unwrap().status, 400);
    expect(&cluster, &format!("flow dead drop hq --id {second} --yes"), 0, &["dropped 1 dead letter"]);
    assert_eq!(cluster.flow_status("hq").unwrap().dead_letters, Some(2));

    // They fail again, and the retry still ends.
    expect(&cluster, "flow dead retry hq", 0, &["handed 2 dead letters back"]);
    wait_letters(&cluster, "hq", 2);
    expect(&cluster, "flow remove hq --yes", 1, &["has 2 dead letters"]);
    for (line, status) in
        [("DELETE /v1/sessions/flow%2Fhq%2Fdead", 409), ("DELETE /v1/flows/hq%2Fdead?drop=true", 404)]
    {
        assert_eq!(cluster.call(line, &Value::Null).unwrap().status, status, "{line}");
    }

    send(&cluster, "dead/hq", ["not a letter".into()]);
    cluster.apply_flow("hq", &keys(&remote, "", "up", "down")).unwrap();
    expect(&cluster, "flow dead retry hq", 1, &["handed 2 dead letters back", "a client has published it"]);
    for mark in ["a", "c"] {
        let message = far.receive().unwrap();
        assert_eq!((message.topic.as_str(), message.payload), ("up/a", large(mark).into_bytes()));
    }
    wait_letters(&cluster, "hq", 1);
    expect(&cluster, "flow remove hq --drop --yes", 0, &["dropped 0 messages and 1 dead letter"]);
    assert!(!cluster.demand("GET /v1/sessions", &Value::Null).unwrap().to_string().contains("flow/hq"));
    cluster.check_log().unwrap();
}

#[test]
fn every_node_reaches_more_letters_than_a_window_holds_without_any_worker() {
    let cluster = Cluster::start("bridge-window", 3).unwrap();
    cluster.wait_settled().unwrap();
    cluster.apply_flow("hq", &format!("{}\nworker = \"absent\"", keys(&cluster, "", "up", "down"))).unwrap();
    send(&cluster, "dead/hq", std::iter::repeat_n("x".repeat(50_000), 100));
    for place in 0..3 {
        wait_for("the node to list", || {
            cluster.get(place, "/v1/flows/hq/dead?limit=1").ok().filter(|(status, _)| *status == 200)
        })
        .unwrap();
    }
    let page = letters(&cluster, 1, "hq --limit 0");
    assert!(
        page.more > 0 && page.letters.len() as u64 + page.more == 100 && page.next.is_none(),
        "{}",
        page.more
    );
    expect(&cluster, "flow dead retry hq", 1, &["100 left", "cannot be reached"]);
    assert!(operate(&cluster, 2, "flow dead drop hq --all --yes", 0).contains("dropped 100 dead letters"));
    expect(&cluster, "flow remove hq --yes", 0, &["removed flow hq"]);
}

#[test]
fn one_child_works_all_bridges_and_those_that_meet_follow_the_leader_of_control() {
    let (mut cluster, remote) =
        (Cluster::start("bridge-child", 3).unwrap(), Cluster::start("bridge-child-far", 1).unwrap());
    cluster.wait_settled().unwrap();
    for (name, out, inbound) in [("alone", "x", "y"), ("left", "a", "b"), ("right", "b", "c")] {
        cluster.apply_flow(name, &keys(&remote, "", out, inbound)).unwrap();
    }
    let children = |cluster: &Cluster, place| process::children(cluster.node(place).pid);
    let with_leader = |cluster: &Cluster| {
        let found = wait_for("both bridges to run on the leader of control", || {
            let state = (0..3).find_map(|place| cluster.state(place, false).ok())?;
            let leader = state.groups.iter().find(|group| group.id == 0)?.leader?;
            let name = &state.nodes.iter().find(|node| node.id == leader)?.name;
            let is_there = |flow| {
                cluster.flow_status(flow).is_ok_and(|status| {
                    status.state == FlowState::Running && status.node.as_ref() == Some(name)
                })
            };
            (0..3)
                .find(|place| cluster.node(*place).name == *name)
                .filter(|_| is_there("left") && is_there("right"))
        });
        found.unwrap()
    };
    let leader = with_leader(&cluster);
    cluster.wait_flow_dry("alone").unwrap();
    let before = wait_for("one child on each node", || {
        Some([0, 1, 2].map(|place| children(&cluster, place)))
            .filter(|all| all.iter().all(|own| own.len() == 1))
    });
    let before = before.unwrap();
    expect(&cluster, "flow check left", 0, &["it meets right"]);

    let turns = |cluster: &Cluster| {
        let log = cluster.log().unwrap();
        log.lines()
            .filter(|line| line.contains("this process works the flow") && line.contains("alone"))
            .count()
    };
    let turns_before = turns(&cluster);
    cluster.apply_flow("brief", &keys(&remote, "", "p", "q")).unwrap();
    cluster.wait_flow_dry("brief").unwrap();
    expect(&cluster, "flow remove brief --yes", 0, &["removed"]);
    assert_eq!(
        ([0, 1, 2].map(|place| children(&cluster, place)), turns(&cluster)),
        (before.clone(), turns_before)
    );

    cluster.kill(leader).unwrap();
    process::wait_ended(before[leader][0]).unwrap();
    assert_ne!(with_leader(&cluster), leader);
    for place in (0..3).filter(|place| *place != leader) {
        cluster.kill(place).unwrap();
        process::wait_ended(before[place][0]).unwrap();
    }
}

#[test]
fn one_command_works_several_bridges_until_none_is_left() {
    let (cluster, remote) =
        (Cluster::start("bridge-run", 1).unwrap(), Cluster::start("bridge-run-far", 1).unwrap());
    std::fs::write(cluster.dir().join("secret"), cluster.add_user("carrier", &[]).unwrap()).unwrap();
    for (name, out, inbound) in [("left", "a", "b"), ("right", "b", "c")] {
        cluster
            .apply_flow(name, &format!("{}\nworker = \"carrier\"", keys(&remote, "", out, inbound)))
            .unwrap();
    }
    expect(&cluster, "flow check left", 0, &["warning", "together in one `quorate flow run`"]);
    let port = cluster.node(0).mqtt_port;
    let command = format!("flow run left right --brokers 127.0.0.1:{port} -u carrier --password-file secret");
    let mut worker = Worker(cluster.spawn(&command).unwrap());
    cluster.wait_flow_dry("left").unwrap();
    cluster.wait_flow_dry("right").unwrap();
    assert!(process::children(cluster.node(0).pid).is_empty());

    expect(&cluster, "flow remove right --yes", 0, &["removed"]);
    let mut far = subscriber(&remote, "a/#");
    send(&cluster, "a/1", ["still".into()]);
    assert_eq!(far.receive().unwrap().payload, b"still");
    expect(&cluster, "flow remove left --yes", 0, &["removed"]);
    assert_eq!(wait_for("the worker to end", || worker.0.try_wait().unwrap()).unwrap().code(), Some(1));
}
