//! A makerspace: a cluster, a Mosquitto as its server 1, and a machine that listens there. Also the campaigns against it, which CI runs
//! briefly and the acceptance suite at length.

use std::sync::atomic::{AtomicUsize, Ordering};

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::access::{Administer, Through};
use crate::device::Device;
use crate::flows::process;
use crate::mosquitto::Mosquitto;
use crate::{Cluster, wait_for};

/// The flow of the first server.
pub const FLOW: &str = "server-1";

/// What a test of the publisher works with.
pub struct Makerspace {
    /// It has a durable subscription to all topics of the broker.
    pub machine: Device,
    /// The publisher.
    pub cluster: Cluster,
    /// Server 1.
    pub broker: Mosquitto,
}

/// The body of a resource that sends `on ID` and `off ID` to `machine/RESOURCE`, where `ID` is that of the event.
pub fn switch(server: u64, settings: &Value) -> Value {
    let mut body = json!({
        "serverId": server,
        "inUseTopic": "machine/{{id}}", "inUseMessage": "on {{eventId}}",
        "notInUseTopic": "machine/{{id}}", "notInUseMessage": "off {{eventId}}",
    });
    if let Some((body, settings)) = body.as_object_mut().zip(settings.as_object()) {
        body.extend(settings.clone());
    }
    body
}

/// An event with this number as its id and as its millisecond. An even number starts the machine, and an odd one ends its use.
pub fn event(number: usize) -> Value {
    let (minute, second, millisecond) = (number / 60_000, number / 1000 % 60, number % 1000);
    let time = format!("2026-01-01T00:{minute:02}:{second:02}.{millisecond:03}Z");
    json!({ "event": if number.is_multiple_of(2) { "started" } else { "ended" }, "eventId": number, "time": time })
}

/// The payload that [`switch`] makes of [`event`].
pub fn payload(number: usize) -> String {
    format!("{} {number}", if number.is_multiple_of(2) { "on" } else { "off" })
}

/// Adds a server on loopback with these further fields, and returns its id.
///
/// # Errors
/// When it is refused.
pub fn add_server(cluster: &Cluster, port: u16, fields: &Value) -> Result<u64> {
    let mut body = json!({ "name": "workshop", "host": "127.0.0.1", "port": port });
    if let Some((body, fields)) = body.as_object_mut().zip(fields.as_object()) {
        body.extend(fields.clone());
    }
    cluster.demand("POST /mqtt/servers", &body)?.get("id").and_then(Value::as_u64).context("an id")
}

/// Posts an event as an access system should: again and at the next node, until it hears 202. Returns the outcome at its first server.
///
/// # Errors
/// When it is refused for good, or not taken in time.
pub fn post(cluster: &Cluster, first_place: usize, resource: usize, event: &Value) -> Result<String> {
    let mut places = (first_place..).map(|place| place % cluster.nodes.len());
    let answer = wait_for("an event to be taken", || {
        let answer =
            Through(cluster, places.next()?).call(&format!("POST /resources/{resource}/events"), event);
        answer.ok().filter(|answer| answer.status != 503)
    })?;
    ensure!(answer.status == 202, "{} {}", answer.status, answer.body);
    Ok(answer.json()?.pointer("/servers/0/outcome").and_then(Value::as_str).context("an outcome")?.to_owned())
}

/// The process in which a node works its publishers.
pub fn worker(cluster: &Cluster, place: usize) -> Option<u32> {
    cluster.flow_child(place, "--listed")
}

impl Makerspace {
    /// Starts all three, and returns when the publisher is connected. `None` if Mosquitto is not installed.
    ///
    /// # Errors
    /// When something does not start.
    pub fn start(test: &str, nodes: usize, configuration: &str) -> Result<Option<Makerspace>> {
        let Some(broker) = Mosquitto::start(test, configuration)? else { return Ok(None) };
        let (machine, cluster) =
            (Device::start("machine", &[broker.port()], &["#"])?, Cluster::start(test, nodes)?);
        add_server(&cluster, broker.port(), &Value::Null)?;
        cluster.wait_flow_dry(FLOW)?;
        Ok(Some(Makerspace { machine, cluster, broker }))
    }

    /// Saves a [`switch`] for server 1.
    ///
    /// # Errors
    /// When it is refused.
    pub fn define(&self, resource: usize, settings: &Value) -> Result<()> {
        self.cluster.demand(&format!("PUT /resources/{resource}/mqtt"), &switch(1, settings)).map(drop)
    }

    /// The payloads that the machine has had for a resource.
    pub fn heard(&self, resource: usize) -> Vec<String> {
        let start = format!("machine/{resource} ");
        self.machine.lines().iter().filter_map(|line| line.strip_prefix(&start).map(str::to_owned)).collect()
    }

    /// Waits for the message of an event, and returns all payloads of its resource.
    ///
    /// # Errors
    /// When it does not come in time.
    pub fn wait_heard(&self, resource: usize, number: usize) -> Result<Vec<String>> {
        wait_for(&payload(number), || {
            Some(self.heard(resource)).filter(|heard| heard.contains(&payload(number)))
        })
        .with_context(|| format!("{:?}", self.cluster.flow_status(FLOW)))
    }

    /// The broker is away at "started" and back before "ended". In every second round the node that took "started" is killed, at times
    /// before it has answered. Resource 2 has `latest`. Returns how many of its starts were replaced.
    ///
    /// # Errors
    /// When a message is missing, repeated or out of order.
    pub fn outages(&mut self, rounds: usize) -> Result<usize> {
        self.define(1, &Value::Null)?;
        self.define(2, &json!({ "latest": true }))?;
        for round in 0..rounds {
            let (place, is_killed, cluster) = (round % 3, round % 2 == 1, &self.cluster);
            self.broker.stop()?;
            post(cluster, place, 2, &event(2 * round))?;
            std::thread::scope(|scope| {
                let posting = scope.spawn(|| post(cluster, place, 1, &event(2 * round)));
                if round % 4 == 1 {
                    cluster.signal(place, "KILL")?;
                }
                posting.join().ok().context("the thread that posts")?
            })?;
            if round % 4 == 3 {
                cluster.signal(place, "KILL")?;
            }
            self.broker.restart()?;
            for resource in [1, 2] {
                post(&self.cluster, place + 1, resource, &event(2 * round + 1))?;
            }
            if is_killed {
                self.cluster.wait_ended(place)?;
                self.cluster.restart(place)?;
                self.cluster.wait_ready(place)?;
            }
            for resource in [1, 2] {
                let heard = self.wait_heard(resource, 2 * round + 1)?;
                ensure!(heard.last() == Some(&payload(2 * round + 1)), "round {round}: {heard:?}");
            }
        }
        self.cluster.wait_flow_dry(FLOW)?;
        let (all, latest) = (Vec::from_iter((0..2 * rounds).map(payload)), self.heard(2));
        ensure!(self.heard(1) == all, "{:?}", self.heard(1));
        let due = all.iter().filter(|payload| payload.starts_with("off") || latest.contains(payload));
        ensure!(latest.iter().eq(due), "{latest:?}");
        Ok(all.len() - latest.len())
    }

    /// Posts events to four resources at once, while the working process is killed so many times.
    ///
    /// # Errors
    /// When a message is missing, repeated or out of order, or had another QoS than 2.
    pub fn kills(&self, events: usize, kills: usize) -> Result<()> {
        const RESOURCES: usize = 4;
        let (each, cluster, killed) = (events / RESOURCES, &self.cluster, AtomicUsize::new(0));
        (0..RESOURCES).try_for_each(|resource| self.define(resource, &Value::Null))?;
        std::thread::scope(|scope| {
            let send = |resource| {
                (0..each).try_for_each(|number| {
                    // Events are held back for the kills to come, so that each kill finds work.
                    let is_due =
                        || number * (kills + 1) < each * (killed.load(Ordering::Relaxed) + 1) + each / 2;
                    wait_for("the next kill", || is_due().then_some(()))?;
                    post(cluster, number, resource, &event(number)).map(drop)
                })
            };
            let posting = Vec::from_iter((0..RESOURCES).map(|resource| scope.spawn(move || send(resource))));
            for kill in 1..=kills {
                self.machine.wait_received(events * kill / (kills + 1) - events / (kills + 1) / 2)?;
                let pid = wait_for("a worker", || {
                    let node = cluster.flow_status(FLOW).ok().filter(|status| status.connected)?.node?;
                    worker(cluster, cluster.nodes.iter().position(|known| known.name == node)?)
                })?;
                killed.store(kill, Ordering::Relaxed);
                self.machine.wait_received(self.machine.count() + 1)?;
                process::signal(pid, "KILL")?;
            }
            posting.into_iter().try_for_each(|thread| thread.join().ok().context("a thread that posts")?)
        })?;
        cluster.wait_flow_dry(FLOW)?;
        for resource in 0..RESOURCES {
            let heard = self.wait_heard(resource, each - 1)?;
            ensure!(heard == Vec::from_iter((0..each).map(payload)), "resource {resource}: {heard:?}");
        }
        ensure!(
            self.machine.received().iter().all(|message| message.qos.level() as u8 == 2),
            "not all had QoS 2"
        );
        Ok(())
    }
}
