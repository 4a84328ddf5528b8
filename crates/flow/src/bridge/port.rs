//! The cluster as a courier sees it: messages to take away, and a place to bring others.
//!
//! Owns: the exchange with the cluster, and waking whoever has something to do. Does not: decide anything; see `relay`.
//! Invariants: the cluster is answered whatever the remote does. Both ends run in one task, and hold no borrow while they wait.

use std::cell::{Cell, RefCell};

use bytes::Bytes;
use jiff::Timestamp;
use quorate_api::flows::{Cause, FlowState, Trouble};
use quorate_client::{ClientError, Connection};
use quorate_codec::{Packet, PacketId};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::lanes::Lanes;
use super::outbox::{Outgoing, Ticket};
use super::relay::{Arrival, Fate, Incoming, Relay, Terms};
use super::retries::Retries;
use super::unarchived::Unarchived;
use super::uplink::Note;
use crate::definition::Bridge;
use crate::message::Message;
use crate::worker::handshake::Assignment;
use crate::worker::news::News;

/// A courier's access to the cluster. Only [`Port::changed`] and [`Port::write_note`] wait.
pub struct Port<'a> {
    relay: RefCell<Relay>,
    news: RefCell<&'a mut News>,
    /// How it goes with the remote, and why if it goes badly.
    remote: RefCell<(FlowState, String)>,
    /// Where the fault lies then, if the courier knows.
    cause: Cell<Option<Cause>>,
    /// `None` if the bridge has no archive.
    unarchived: RefCell<Option<Unarchived>>,
    /// The archive's trouble, which counts before the remote's.
    archive: RefCell<Option<(FlowState, String)>>,
    /// Wakes the archiving.
    arrived: Notify,
    /// Wakes the courier.
    changed: Notify,
    /// Wakes the exchange.
    has_output: Notify,
}

impl<'a> Port<'a> {
    pub(super) fn new(assignment: &Assignment, bridge: &Bridge, news: &'a mut News) -> Port<'a> {
        let relay = Relay::new(Terms {
            flow: assignment.flow.name.clone(),
            session: assignment.session,
            once: bridge.once().cloned(),
            receive_max: assignment.receive_max,
            packet_bytes_max: assignment.packet_bytes_max,
            hands_through: matches!(bridge, Bridge::Mqtt(_)),
            retries: assignment.flow.publisher().map(|_| Retries::of_environment()),
        });
        let (remote, cause, archive, arrived, changed, has_output) = Default::default();
        let unarchived = RefCell::new(assignment.flow.archive.as_ref().map(|_| Unarchived::default()));
        Port {
            relay: RefCell::new(relay),
            news: RefCell::new(news),
            remote,
            cause,
            unarchived,
            archive,
            arrived,
            changed,
            has_output,
        }
    }

    /// Waits until the answer of some other method may have changed. One future at a time may wait; dropping it loses nothing.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// The remote is reached: the flow runs.
    pub fn connected(&self) {
        if !self.relay.borrow().is_connected {
            self.change(|relay| relay.connected(Instant::now()));
        }
        self.stands(FlowState::Running, String::new());
    }

    /// Says where the fault lies for the attempt that is about to end.
    pub fn blame(&self, cause: Cause) {
        self.cause.set(Some(cause));
    }

    /// The next message for the remote. Unless it is settled, the next attempt gets it again.
    pub fn next(&self) -> Option<(Ticket, Outgoing)> {
        let mut relay = self.relay.borrow_mut();
        let left_out = relay.counts.left_out;
        let next = relay.next(Instant::now());
        if relay.counts.left_out != left_out {
            self.has_output.notify_one();
        }
        next
    }

    /// Says what became of a message. Messages may be settled in any order.
    pub fn settle(&self, ticket: Ticket, fate: Fate) {
        self.change(|relay| relay.settle(ticket, fate, Instant::now()));
    }

    /// Whether more messages of the remote are welcome. One that comes nevertheless is taken.
    pub fn has_room(&self) -> bool {
        self.relay.borrow().has_room()
    }

    /// Whether a message has left this cluster before.
    pub fn has_been_here(&self, message: &Incoming) -> bool {
        self.relay.borrow().has_been_here(message)
    }

    /// Brings a message of the remote. Each call is confirmed once, whatever becomes of the message.
    pub fn bring(&self, arrival: Arrival) {
        self.change(|relay| relay.bring(arrival));
    }

    /// How many more of the messages brought in this attempt may be acknowledged to the remote, oldest first.
    pub fn take_confirmed(&self) -> usize {
        self.relay.borrow_mut().take_confirmed()
    }

    /// The cluster's next PUBREL.
    pub fn next_release(&self) -> Option<PacketId> {
        self.relay.borrow_mut().next_release()
    }

    /// Hands the remote's PUBCOMP on.
    pub fn released(&self, packet_id: PacketId) {
        self.change(|relay| relay.released(packet_id));
    }

    /// Hands the remote's PUBREL on.
    pub fn release(&self, packet_id: PacketId) {
        self.change(|relay| relay.release(packet_id));
    }

    /// The cluster's next PUBCOMP.
    pub fn next_completed(&self) -> Option<PacketId> {
        self.relay.borrow_mut().next_completed()
    }

    /// Stores a note for later workers. When it returns, no other worker had the session at the time of the call.
    pub async fn write_note(&self, text: Bytes, resets: bool) {
        self.change(|relay| relay.write_note(Note { text, resets }));
        while !self.relay.borrow().is_note_written() {
            self.changed().await;
        }
    }

    /// Gives back all unsettled messages, because the connection to the remote has ended. Returns whether that has carried anything.
    pub fn rewind(&self) -> bool {
        self.change(Relay::rewind)
    }

    pub(super) fn stands(&self, state: FlowState, why: String) {
        if self.remote.borrow().0 != state || self.remote.borrow().1 != why {
            self.remote.replace((state, why));
            self.has_output.notify_one();
        }
    }

    /// Waits until more messages may wait for the archive.
    pub(super) async fn arrived(&self) {
        self.arrived.notified().await;
    }

    /// How many messages wait for the archive, and the bytes of their payloads.
    pub(super) fn unarchived(&self) -> (usize, usize) {
        self.unarchived.borrow().as_ref().map(Unarchived::waiting).unwrap_or_default()
    }

    pub(super) fn take_unarchived(&self) -> Vec<Message> {
        self.unarchived.borrow_mut().as_mut().map(Unarchived::take_batch).unwrap_or_default()
    }

    /// The archive has the `count` messages that were taken; `added` of them are new to it.
    pub(super) fn archived(&self, count: usize, added: u64) {
        let packets = self.unarchived.borrow_mut().as_mut().map(|waiting| waiting.archived(count));
        self.change(|relay| {
            relay.counts.archived += added;
            for (publish, came_at) in packets.into_iter().flatten() {
                relay
                    .handle(Packet::Publish(publish), came_at)
                    .expect("its topic and position were read when it came");
            }
        });
        self.changed.notify_one();
    }

    pub(super) fn archive_stands(&self, trouble: Option<(FlowState, String)>) {
        self.archive.replace(trouble);
        self.has_output.notify_one();
    }

    /// Receives, acknowledges, publishes and reports until the connection ends.
    pub(super) async fn exchange(&self, connection: &mut Connection) -> ClientError {
        loop {
            let due = match self.step(connection) {
                Ok(due) => due,
                Err(error) => return error,
            };
            tokio::select! {
                progress = connection.exchange(due) => if let Err(error) = progress {
                    return error;
                },
                () = self.has_output.notified() => {}
            }
        }
    }

    /// Counts what ends with the connection.
    pub(super) fn end(&self) {
        self.change(Relay::end);
        self.relay.borrow_mut().counts.qos0_dropped +=
            self.unarchived.borrow().as_ref().map_or(0, Unarchived::qos0_count);
        self.tell();
    }

    /// Queues the last acknowledgements and the last report.
    pub(super) fn say_last(&self, connection: &mut Connection) -> Result<(), ClientError> {
        self.step(connection)?;
        self.news.borrow_mut().report(connection)
    }

    /// Returns when to come back at the latest.
    fn step(&self, connection: &mut Connection) -> Result<Option<Instant>, ClientError> {
        let (mut relay, now, mut has_changed) = (self.relay.borrow_mut(), Instant::now(), false);
        while let Some(packet) = connection.next_packet()? {
            let handled = match (packet, self.unarchived.borrow_mut().as_mut()) {
                (Packet::Publish(publish), Some(unarchived)) => {
                    self.arrived.notify_one();
                    let pushed = unarchived.push(publish, (now, Timestamp::now()));
                    pushed
                        .map(|has_room| relay.counts.qos0_dropped += u64::from(!has_room))
                        .map_err(str::to_owned)
                }
                (packet, _) => relay.handle(packet, now),
            };
            handled.map_err(|problem| ClientError::Protocol { problem })?;
            has_changed = true;
        }
        while !connection.is_congested()
            && let Some(packet) = relay.poll(now)
        {
            connection.queue(&packet)?;
            has_changed = true;
        }
        let retry_at = relay.deadline(now);
        drop(relay);
        if has_changed {
            self.changed.notify_one();
        }
        self.tell();
        let mut news = self.news.borrow_mut();
        if news.due().is_some_and(|due| due <= now) {
            news.report(connection)?;
        }
        Ok(news.due().into_iter().chain(retry_at).min())
    }

    fn tell(&self) {
        let (mut relay, mut news) = (self.relay.borrow_mut(), self.news.borrow_mut());
        news.count(std::mem::take(&mut relay.counts));
        let remote = self.remote.borrow();
        let failure = self.cause.get().filter(|_| !remote.1.is_empty());
        let mut troubles = Vec::from_iter(failure.map(|cause| Trouble { cause, message: remote.1.clone() }));
        troubles
            .extend(relay.refusal().map(|why| Trouble { cause: Cause::Resources, message: why.to_owned() }));
        troubles.extend(relay.lanes.iter().flat_map(Lanes::troubles));
        let overdue = relay.lanes.as_ref().map_or(0, Lanes::overdue);
        let held_up = relay
            .refusal()
            .map(str::to_owned)
            .or_else(|| Some(troubles.first().filter(|_| overdue > 0)?.message.clone()));
        news.remote(relay.is_connected, overdue, troubles);
        match (self.archive.borrow().as_ref().unwrap_or(&remote), held_up.as_deref()) {
            ((FlowState::Running, _), Some(refusal)) => news.trouble(FlowState::Retrying, refusal),
            ((FlowState::Running, _), None) => news.running(),
            ((FlowState::Waiting, _), _) => {}
            ((state, why), _) => news.trouble(*state, why),
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut Relay) -> T) -> T {
        self.has_output.notify_one();
        change(&mut self.relay.borrow_mut())
    }
}
