//! Bridges that speak AMQP 1.0 while RabbitMQ and the nodes restart, and their figures in docs/benchmarks.md.
//!
//! `QUORATE_AMQP_MESSAGES` replaces the number of messages, and `QUORATE_ROUNDS` that of the measurements.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use quorate_api::flows::{FlowState, FlowStatus};
use quorate_codec::QoS;
use quorate_tests::access::Administer;
use quorate_tests::amqp::{Rabbit, Rhea};
use quorate_tests::device::{Device, message};
use quorate_tests::flows::PASSWORD;
use quorate_tests::{Cluster, let_pass, pause, wait_at_most};
use serde_json::{Value, json};

use crate::flows::{size, spread};

const WINDOW: usize = 20;
const PATIENCE: Duration = Duration::from_secs(600);

#[test]
#[ignore = "restarts RabbitMQ twice; see docs/operations/proof.md"]
fn amqp_bridges_lose_nothing_when_rabbitmq_restarts_under_load() {
    let Some((rhea, mut rabbit)) = start("amqp-restart") else { return };
    let cluster = Cluster::start("amqp-restart", 3).unwrap();
    let count = size("QUORATE_AMQP_MESSAGES", 30_000) as usize;
    for signal in ["TERM", "KILL"] {
        let [out, plain, once] = ["out", "plain", "once"].map(|name| format!("{name}-{signal}"));
        let listen = |name: &str| Device::start(name, &cluster.ports_from(0), &[name]).unwrap();
        let (publisher, listeners) =
            (Device::start(&out, &cluster.ports_from(0), &[]).unwrap(), [&*plain, &once].map(listen));
        let keys = |name| format!("{}, inflight_max = {WINDOW}", rabbit.keys(&format!("/queue/{name}")));
        for name in [&plain, &once] {
            rhea.send(&rabbit, &format!("/queue/{name}"), numbered(count)).unwrap();
        }
        cluster
            .apply_flow(&out, &format!("from = {{ topics = [\"{out}\"] }}\nto = {{ {} }}", keys(&out)))
            .unwrap();
        cluster.wait_flow_dry(&out).unwrap();
        // A killed RabbitMQ can forget a queue that it has just created, with all its messages.
        assert!(rhea.drain(&rabbit, &format!("/queue/{out}")).unwrap().is_empty());
        rabbit.control(&["eval", "ok = mnesia:sync_log()."]).unwrap();
        for (name, more) in [(&plain, ""), (&once, ", once = \"7d\"")] {
            let flow = format!("from = {{ {}{more} }}\nto = {{ topic = \"{name}\" }}", keys(name));
            cluster.apply_flow(name, &flow).unwrap();
        }
        let is_over = AtomicBool::new(false);
        let published = std::thread::scope(|scope| {
            let load = scope.spawn(|| {
                let (mut published, began) = (0, Instant::now());
                while !is_over.load(Ordering::Relaxed) && began.elapsed() < PATIENCE {
                    for n in published..published + 10 {
                        publisher.publish(message(&out, n.to_string()), QoS::AtLeastOnce);
                    }
                    published += 10;
                    pause();
                }
                published
            });
            listeners.iter().for_each(|listener| drop(listener.wait_received(count / 30).unwrap()));
            rabbit.end(signal).unwrap();
            let is_early = listeners.iter().all(|listener| listener.count() < count);
            rabbit.restart().unwrap();
            is_over.store(true, Ordering::Relaxed);
            assert!(is_early, "RabbitMQ ended after the load; use more messages");
            load.join().unwrap()
        });
        publisher.wait_published().unwrap();
        wait_long(&cluster, &out, |status| status.backlog.as_ref().is_some_and(|it| it.messages == 0));
        let taken = rhea.drain(&rabbit, &format!("/queue/{out}")).unwrap();
        let out = repeats(taken.iter().map(|it| it["body"].as_str().unwrap().parse().unwrap()), published);
        let [plain, once] = [(&plain, &listeners[0]), (&once, &listeners[1])]
            .map(|(name, listener)| repeats(flush(&rhea, &rabbit, name, listener), count));
        println!(
            "amqp restart by {signal}: none missing; repeats with a window of {WINDOW}: {out} of {published} out, \
             {plain} of {count} in, {once} with `once`"
        );
        // A killed RabbitMQ also forgets acceptances that it has had.
        assert!(out <= WINDOW && once == 0 && (plain <= WINDOW || signal == "KILL"));
    }
}

#[test]
#[ignore = "restarts RabbitMQ and all nodes twice; see docs/operations/proof.md"]
fn amqp_messages_that_are_sent_three_times_are_taken_in_once() {
    let Some((rhea, mut rabbit)) = start("amqp-once") else { return };
    let mut cluster = Cluster::start("amqp-once", 3).unwrap();
    let count = size("QUORATE_AMQP_MESSAGES", 10_000) as usize;
    let listener = Device::start("listener", &cluster.ports_from(0), &["once"]).unwrap();
    let flow =
        format!("from = {{ {}, once = \"7d\" }}\nto = {{ topic = \"once\" }}", rabbit.keys("/queue/once"));
    cluster.apply_flow("once", &flow).unwrap();
    for round in 0..3 {
        if round > 0 {
            cluster.kill_all().unwrap();
            rabbit.end("TERM").unwrap();
            rabbit.restart().unwrap();
            (0..3).for_each(|place| cluster.restart(place).unwrap());
            (0..3).for_each(|place| cluster.wait_ready(place).unwrap());
        }
        rhea.send(&rabbit, "/queue/once", numbered(count)).unwrap();
        assert_eq!(repeats(flush(&rhea, &rabbit, "once", &listener), count), 0, "round {round}");
        // The listener's session must not repeat anything after the kill.
        let_pass(Duration::from_secs(2));
    }
    println!("amqp once: {count} messages sent three times, {count} taken in");
}

/// Both move a backlog of durable messages to a queue of the same RabbitMQ by AMQP 1.0, and wait for its outcomes. The time is taken at
/// a consumer of that queue, from the first message to the last.
#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn amqp_rate_beside_the_shovel() {
    let Some((rhea, target)) = start("amqp-rate") else { return };
    let Some(source) = Rabbit::start("amqp-shovel", &["rabbitmq_shovel"]).unwrap() else { return };
    let cluster = Cluster::start("amqp-rate", 3).unwrap();
    let publisher = Device::start("publisher", &cluster.ports_from(0), &[]).unwrap();
    let (count, payload) = (size("QUORATE_AMQP_MESSAGES", 50_000) as usize, "x".repeat(100));
    let rate = |queue: &str, begin: &(dyn Fn() + Sync)| {
        let (port, address) = (target.port(), format!("/queue/{queue}"));
        // This creates the queue as a durable one.
        rhea.drain(&target, &address).unwrap();
        let receive = json!({ "command": "receive", "port": port, "password": PASSWORD, "address": address, "count": count });
        let taken = std::thread::scope(|scope| {
            scope.spawn(begin);
            rhea.ask(&receive).unwrap()
        });
        assert!(taken["messages"].as_array().unwrap().iter().all(|it| it["durable"] == true), "{queue}");
        count as f64 / taken["seconds"].as_f64().unwrap()
    };
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for round in 0..size("QUORATE_ROUNDS", 5) {
        let name = format!("bridge{round}");
        let flow = format!(
            "from = {{ topics = [\"{name}\"] }}\nto = {{ {} }}",
            target.keys(&format!("/queue/{name}"))
        );
        cluster.apply_flow(&name, &format!("{flow}\npaused = true")).unwrap();
        (0..count).for_each(|_| publisher.publish(message(&name, payload.as_str()), QoS::AtLeastOnce));
        wait_long(&cluster, &name, |status| {
            status.state == FlowState::Paused
                && status.backlog.as_ref().is_some_and(|it| it.messages == count as u64)
        });
        let resume = format!("flow resume {name} --admin http://{}", cluster.admin_address());
        ours.push(rate(&name, &|| drop(cluster.run(&resume).unwrap())));

        let name = format!("shovel{round}");
        let messages =
            (0..count).map(|n| json!({ "message_id": n.to_string(), "body": { "$data": payload } }));
        rhea.send(&source, &format!("/queue/{name}"), messages).unwrap();
        let shovel = json!({
            "src-uri": "amqp://", "src-queue": name, "ack-mode": "on-confirm", "dest-protocol": "amqp10",
            "dest-uri": format!("amqp://flow:{PASSWORD}@127.0.0.1:{}", target.port()),
            "dest-address": format!("/amq/queue/{name}"),
        });
        theirs.push(rate(&name, &|| {
            source.control(&["set_parameter", "shovel", &name, &shovel.to_string()]).unwrap()
        }));
    }
    println!(
        "amqp_rate_beside_the_shovel: {count} messages of 100 bytes; bridge {}/s, shovel {}/s",
        spread(ours, 0),
        spread(theirs, 0)
    );
}

#[test]
#[ignore = "a measurement; see docs/benchmarks.md"]
fn amqp_delay_after_an_idle_link_was_detached() {
    let Some(rhea) = Rhea::start("amqp-delay").unwrap() else { return };
    let cluster = Cluster::start("amqp-delay", 3).unwrap();
    let publisher = Device::start("publisher", &cluster.ports_from(0), &[]).unwrap();
    let port = rhea.ask(&json!({ "command": "listen", "login": {} })).unwrap();
    rhea.ask(&json!({ "command": "create", "name": "idle", "settings": { "idle_ms": 2000 } })).unwrap();
    let to = format!("to = {{ amqp = \"amqp://127.0.0.1:{port}\", address = \"idle\" }}");
    cluster.apply_flow("idle", &format!("from = {{ topics = [\"idle\"] }}\n{to}")).unwrap();
    let delay = |round| {
        rhea.wait("idle", |queue| queue.detaches > round).unwrap();
        let began = Instant::now();
        publisher.publish(message("idle", "next"), QoS::AtLeastOnce);
        rhea.wait("idle", |queue| queue.messages.len() as u64 > round).unwrap();
        began.elapsed().as_secs_f64() * 1000.0
    };
    let delays: Vec<f64> = (0..size("QUORATE_ROUNDS", 5)).map(delay).collect();
    println!("amqp_delay_after_an_idle_link_was_detached: {} ms", spread(delays, 0));
}

fn start(test: &str) -> Option<(Rhea, Rabbit)> {
    Some((Rhea::start(test).unwrap()?, Rabbit::start(test, &[]).unwrap()?))
}

fn numbered(count: usize) -> impl Iterator<Item = Value> {
    (0..count).map(|n| json!({ "message_id": format!("m{n}"), "body": { "$data": n.to_string() } }))
}

fn wait_long(cluster: &Cluster, name: &str, condition: impl Fn(&FlowStatus) -> bool) {
    let waited = wait_at_most(PATIENCE, name, || cluster.flow_status(name).ok().filter(&condition));
    assert!(waited.is_ok(), "{:?}", cluster.flow_status(name));
}

/// Sends a marker through a queue. When that has arrived, returns all numbers that the listener has.
fn flush(rhea: &Rhea, rabbit: &Rabbit, name: &str, listener: &Device) -> Vec<usize> {
    let marker = format!("after-{}", listener.count());
    rhea.send(rabbit, &format!("/queue/{name}"), [json!({ "body": { "$data": marker } })]).unwrap();
    let has_arrived = || {
        let_pass(Duration::from_millis(200));
        listener.received().iter().any(|it| it.payload == marker).then_some(())
    };
    wait_at_most(PATIENCE, "the marker", has_arrived).unwrap();
    listener.received().iter().filter_map(|it| str::from_utf8(&it.payload).ok()?.parse().ok()).collect()
}

/// Apart from repeats, the numbers must be `0..count` in order. Returns how many repeats there are.
#[track_caller]
fn repeats(numbers: impl IntoIterator<Item = usize>, count: usize) -> usize {
    let (mut seen, mut repeats) = (BTreeSet::new(), 0);
    for n in numbers {
        if seen.insert(n) {
            assert_eq!(n, seen.len() - 1, "a message is missing or has overtaken another");
        } else {
            repeats += 1;
        }
    }
    assert_eq!(seen.len(), count, "the last messages are missing");
    repeats
}
