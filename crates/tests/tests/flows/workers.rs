//! Who may work a flow: the children of the nodes, or `quorate flow run` as the user that the flow names. Nobody else.

use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::process::Child;

use quorate_api::flows::FlowState;
use quorate_codec::{Connect, ReasonCode, Text};
use quorate_tests::access::Administer;
use quorate_tests::flows::{self, process};
use quorate_tests::raw::{self, Raw};
use quorate_tests::{Cluster, wait_for};

use crate::client::{Client, durable};
use crate::plant::Plant;

/// `quorate flow run`, which is killed when it is dropped.
struct Worker(Child);

impl Worker {
    /// Logs in with the secret in the file `secret`.
    fn start(cluster: &Cluster, flow: &str, user: &str, secret: &str) -> Worker {
        Worker::with_brokers(cluster, &[0], flow, user, secret)
    }

    fn with_brokers(cluster: &Cluster, places: &[usize], flow: &str, user: &str, secret: &str) -> Worker {
        let brokers = places.iter().map(|place| format!("127.0.0.1:{}", cluster.node(*place).mqtt_port));
        let brokers = brokers.collect::<Vec<_>>().join(",");
        let command = format!("flow run {flow} --brokers {brokers} -u {user} --password-file {secret}");
        Worker(cluster.spawn(&command).unwrap())
    }

    #[track_caller]
    fn expect_exit(mut self, code: i32) {
        let status = wait_for("the worker to end", || self.0.try_wait().unwrap()).unwrap();
        let mut said = String::new();
        self.0.stderr.take().unwrap().read_to_string(&mut said).unwrap();
        assert_eq!(status.code(), Some(code), "{said}");
        assert!(!said.contains(flows::PASSWORD), "{said}");
    }
}

impl Drop for Worker {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn only_the_named_user_works_a_flow_in_open() {
    only_the_named_user_works("open");
}

#[test]
fn only_the_named_user_works_a_flow_in_enforce() {
    only_the_named_user_works("enforce");
}

fn only_the_named_user_works(mode: &str) {
    let Some(plant) = Plant::postgres(&format!("flow-user-{mode}"), 1) else { return };
    let cluster = &plant.cluster;
    // The writer has no role: its rights are the topics of its flow.
    cluster.add_role("everything", &["allow publish #", "allow subscribe #"]).unwrap();
    let [writer, other] = [("writer", &[][..]), ("other", &["everything"])].map(|(user, roles)| {
        let secret = cluster.add_user(user, roles).unwrap();
        std::fs::write(cluster.dir().join(user), &secret).unwrap();
        secret
    });
    cluster.set_mode(mode).unwrap();
    plant.add("own", "worker = \"writer\"");
    plant.add("nodes", "");
    let login = raw::Connect::transient("publisher").login("other", &other);
    let (mut publisher, _) = Raw::connect(plant.port(), &login).unwrap();
    let mut publish = |name: &str, n: u64| {
        publisher.publish_acked(&format!("{name}/a"), n.to_string().as_bytes(), false).unwrap();
    };
    publish("own", 0);
    publish("nodes", 0);
    plant.expect("nodes", 0..1);
    assert_eq!(cluster.flow_child(0, "own"), None);
    plant.wait_state("own", FlowState::Waiting);
    plant.wait_metric("own", "has_worker", 0.0);

    let refused = [("own", "other", "other"), ("own", "writer", "other"), ("nodes", "writer", "writer")];
    for worker in refused.map(|(flow, user, secret)| Worker::start(cluster, flow, user, secret)) {
        worker.expect_exit(1);
    }
    let as_user = |connect: Connect, user: &str, secret: &str| Connect {
        username: Some(Text::parse(user).unwrap()),
        password: Some(secret.as_bytes().to_vec().into()),
        ..connect
    };
    for client_id in ["flow/own", "flow/nodes"] {
        let (ordinary, working) = (durable(client_id, &[]), durable(client_id, &[("quorate-flow", "1")]));
        let clean = Connect { clean_start: true, ..ordinary.clone() };
        for connect in [
            working,
            ordinary.clone(),
            as_user(ordinary, "other", &other),
            as_user(clean.clone(), "other", &other),
            as_user(clean, "writer", &writer),
        ] {
            let (_, answer) = Client::ask(plant.port(), connect.clone());
            assert_ne!(answer.reason, ReasonCode::SUCCESS, "{connect:?}");
        }
    }
    plant.wait_backlog("own", 1);

    let first = Worker::start(cluster, "own", "writer", "writer");
    plant.expect("own", 0..1);
    let working = as_user(durable("flow/own", &[("quorate-flow", "1")]), "writer", &writer);
    assert_eq!(Client::ask(plant.port(), working).1.reason, ReasonCode::CLIENT_IDENTIFIER_NOT_VALID);
    let standby = Worker::start(cluster, "own", "writer", "writer");
    process::signal(first.0.id(), "TERM").unwrap();
    first.expect_exit(0);
    publish("own", 1);
    plant.expect("own", 0..2);

    plant.run("user disable writer", 0);
    standby.expect_exit(1);
    publish("own", 2);
    publish("nodes", 1);
    plant.expect("nodes", 0..2);
    plant.wait_backlog("own", 1);
    assert_eq!(plant.numbers("own"), [0, 1]);
}

#[test]
fn worker_that_a_drained_node_refers_elsewhere_asks_its_next_broker() {
    let plant = Plant::tdsim("flow-referred", 3);
    let cluster = &plant.cluster;
    std::fs::write(cluster.dir().join("writer"), cluster.add_user("writer", &[]).unwrap()).unwrap();
    plant.add("own", "worker = \"writer\"");
    cluster.refer(1, true).unwrap();
    plant.run("cluster drain n2 --grace 0s --wait", 0);
    let (_, answer) = Client::ask(cluster.node(1).mqtt_port, durable("probe", &[]));
    assert_eq!(answer.reason, ReasonCode::USE_ANOTHER_SERVER);
    let _worker = Worker::with_brokers(cluster, &[1, 2], "own", "writer", "writer");
    plant.publish("own", 0..3);
    plant.expect("own", 0..3);
}

#[test]
fn flow_ends_an_ordinary_session_of_its_name_and_has_a_private_socket() {
    let plant = Plant::tdsim("flow-session", 1);
    let (mut earlier, _) = Raw::connect(plant.port(), &raw::Connect::durable("flow/readings")).unwrap();
    earlier.subscribe("private/+").unwrap();
    plant.publish("private", 0..1);
    plant.add("readings", "");
    while earlier.read().unwrap().is_some() {}
    plant.publish("private", 1..2);
    plant.publish("readings", 2..4);
    plant.expect("readings", 2..4);

    let arguments = process::arguments(plant.cluster.flow_worker("readings").unwrap().1);
    let socket = arguments.iter().skip_while(|word| *word != "--unix").nth(1).unwrap();
    assert_eq!(std::fs::metadata(socket).unwrap().permissions().mode() & 0o777, 0o600);
}
