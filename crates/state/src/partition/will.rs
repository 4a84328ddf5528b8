//! When wills are due, and how they leave.
//!
//! Owns: firing at the end of a connection or a session, the delay, the time that a client has to come back to when the cluster
//! ended its connection, cancelling, publishing once, and whether a client's next connection has to wait.
//! Does not: find the receivers: they come with the command, from a node that knows the routes.
//! Invariants: a will fires at most once; never after DISCONNECT with Normal disconnection, never before its delay unless
//! its session ends, never when its session was resumed within the delay. Spec: MQTT 5, 3.1.2.5, 3.1.3.2.2, 3.14.4;
//! contract D12. See: docs/decisions/0016-wills.md, docs/decisions/0047-old-will-first.md.

use crate::command::PublishTarget;
use crate::effect::{Effect, Reply};
use crate::encode::MessageView;
use crate::expiry::{session_end, will_due};
use crate::group_state::Place;
use crate::hash::client_hash;
use crate::ids::{Epoch, Incarnation, MessageRef, NodeId, SessionId, StreamId, Timestamp, WillId};
use crate::limits::RETURN_MS;
use crate::owed::LeavingWill;
use crate::parted::PartedWill;
use crate::partition::Partition;
use crate::will::{HeldWill, OwedWill};

/// How a connection that had lost its session has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum DisplacedEnd {
    /// DISCONNECT with Normal disconnection.
    Normal,
    /// Without a word.
    Lost,
    /// Its node is dead, or has sent it away.
    ByCluster,
}

impl Partition {
    /// The wills that are due, in order, after one of them: for the node of the leader to publish. Whether its hand-over is to be
    /// confirmed, by `Command::WillsHandedOver`.
    pub fn due_wills(&self, after: WillId) -> impl Iterator<Item = (WillId, MessageRef, bool)> {
        let wills = self.due_wills.iter().filter(move |(will, _)| *will > after);
        wills.map(|(will, owed)| (will, owed.message, owed.client.is_some()))
    }

    /// Whether wills of a client's earlier connections have not arrived everywhere yet, by the hash of its identifier.
    #[must_use]
    pub fn owes_wills(&self, client: u64) -> bool {
        self.owed.contains(client)
    }

    /// Whether this replica has applied the CONNECT of an epoch, and nothing is owed to that connection of the client any more.
    #[must_use]
    pub fn has_settled_wills(&self, client: u64, epoch: Epoch) -> bool {
        self.last_epoch >= epoch && !self.owed.contains(client)
    }

    /// The session has a new connection, with this will or none. The one of the connection before is cancelled
    /// [MQTT-3.1.3-9]. `awaited`: the client's next connection waits for it.
    pub(super) fn hold_will(
        &mut self,
        place: Place,
        id: SessionId,
        will: Option<(u32, MessageView<'_>)>,
        awaited: bool,
    ) {
        let client = self.sessions.get(id).map(|session| session.client_hash).filter(|_| awaited);
        let will = will.and_then(|(delay_s, message)| {
            let message = Self::message_ref(place.index, message.offset, message.bytes)?;
            Some(HeldWill { message, delay_s, client })
        });
        if let Some(will) = will {
            self.live.add(will.message.index, 1);
        }
        if let Some(before) = self.sessions.set_will(id, will) {
            self.live.release(before.message.index);
        }
    }

    /// DISCONNECT deletes the will [MQTT-3.1.2-10].
    pub(super) fn delete_will(&mut self, id: SessionId) {
        if let Some(will) = self.sessions.take_will(id) {
            self.live.release(will.message.index);
        }
    }

    /// The connection is closed and the session goes on: a will without delay is due.
    pub(super) fn fire_undelayed_will(&mut self, id: SessionId, effects: &mut Vec<Effect>) {
        let undelayed = self.sessions.get(id).and_then(|session| session.will);
        if undelayed.is_some_and(|will| will.delay_s == 0)
            && let Some(will) = self.sessions.take_will(id)
        {
            self.will_is_due(will.into(), effects);
        }
    }

    /// Wills whose delay has passed, and those whose clients did not come back in time.
    pub(super) fn fire_delayed_wills(&mut self, effects: &mut Vec<Effect>) {
        while let Some(will) = self.sessions.pop_due_will(self.state.now) {
            self.will_is_due(will.into(), effects);
        }
        while let Some(parted) = self.parted.pop_due(self.state.now) {
            self.will_is_due(parted.owed, effects);
        }
    }

    /// The cluster is about to end this connection itself: its will leaves the session and waits for the client to come back. One of
    /// before level 3 stays, and fires as if the client had gone.
    pub(super) fn part_will(&mut self, id: SessionId, effects: &mut Vec<Effect>) {
        let Some(session) = self.sessions.get(id) else { return };
        let Some(will) = session.will.filter(|will| will.client.is_some()) else { return };
        let now = self.state.now;
        let until = Timestamp(now.0.saturating_add(RETURN_MS));
        let due = will_due(now, will.delay_s, session_end(now, session.expiry)).max(until);
        let client_id = session.client_text();
        self.sessions.take_will(id);
        if let Some(before) = self.parted.insert(client_id, PartedWill { owed: will.into(), until, due }) {
            self.will_is_due(before.owed, effects);
        }
    }

    /// The client has connected again. That cancels the will of a connection that the cluster ended, unless the client took its time
    /// and its session has ended.
    pub(super) fn client_is_back(&mut self, client_id: &str, resumed: bool, effects: &mut Vec<Effect>) {
        self.displaced.client_is_back(client_id);
        match self.parted.take(client_id) {
            Some(parted) if resumed || self.state.now <= parted.until => {
                self.live.release(parted.owed.message.index);
            }
            Some(parted) => self.will_is_due(parted.owed, effects),
            None => {}
        }
    }

    /// An operator has ended the session: a will that waits for the client waits no longer.
    pub(super) fn fire_parted_will(&mut self, client_id: &str, effects: &mut Vec<Effect>) {
        if let Some(parted) = self.parted.take(client_id) {
            self.will_is_due(parted.owed, effects);
        }
    }

    /// The connection of this epoch lost its session before; now it has closed.
    pub(super) fn displaced_closed(&mut self, epoch: Epoch, end: DisplacedEnd, effects: &mut Vec<Effect>) {
        let Some((will, is_back)) = self.displaced.closed(epoch) else { return };
        let cancelled = match end {
            DisplacedEnd::Normal => true,
            DisplacedEnd::Lost => false,
            // Only those of level 3 know this.
            DisplacedEnd::ByCluster => is_back && will.client.is_some(),
        };
        if cancelled {
            self.live.release(will.message.index);
        } else {
            self.will_is_due(will, effects);
        }
        self.will_arrived(will.client, effects);
    }

    /// From now on it waits to be published. Its message stays counted.
    pub(super) fn will_is_due(&mut self, will: OwedWill, effects: &mut Vec<Effect>) {
        self.last_will = WillId(self.last_will.0 + 1);
        self.due_wills.insert(self.last_will, will);
        self.will_owed(will.client);
        if !effects.contains(&Effect::WillsDue) {
            effects.push(Effect::WillsDue);
        }
    }

    /// The client's next connection waits for one more will.
    pub(super) fn will_owed(&mut self, client: Option<u64>) {
        if let Some(client) = client {
            self.owed.add(client);
        }
    }

    /// The client's next connection waits for one will less.
    fn will_arrived(&mut self, client: Option<u64>, effects: &mut Vec<Effect>) {
        if let Some(client) = client
            && self.owed.settle(client)
        {
            effects.push(Effect::WillsSettled { client });
        }
    }

    pub(super) fn publish_will(
        &mut self,
        place: Place,
        will: WillId,
        targets: &[PublishTarget],
        effects: &mut Vec<Effect>,
    ) {
        let Some(OwedWill { message, client }) = self.due_wills.get(will) else {
            self.state.reply(place, Reply::NotFound, effects);
            return;
        };
        if !targets.iter().all(|target| self.state.outboxes.has_room(target.group)) {
            self.state.reply(place, Reply::Unsettled, effects);
            return;
        }
        for target in targets {
            self.forward(*target, message);
        }
        self.due_wills.remove(will);
        self.live.release(message.index);
        match (client, place.stream) {
            (Some(client), StreamId::Node(node, incarnation)) => {
                let targets = u32::try_from(targets.len()).unwrap_or(u32::MAX);
                let by = Some((node, incarnation));
                self.leaving.insert(will, LeavingWill { client, message, targets, by });
            }
            (client, _) => self.will_arrived(client, effects),
        }
    }

    /// Other groups have applied these messages.
    pub(super) fn wills_applied(&mut self, messages: &[MessageRef], effects: &mut Vec<Effect>) {
        for message in messages {
            let arrived = self.leaving.applied(*message);
            self.will_arrived(arrived, effects);
        }
    }

    /// The node that published these wills says that all who take them directly have them.
    pub(super) fn wills_handed_over(&mut self, wills: &[WillId], effects: &mut Vec<Effect>) {
        for will in wills {
            let arrived = self.leaving.handed_over(*will);
            self.will_arrived(arrived, effects);
        }
    }

    /// What a dead node leaves of wills: those of connections that had lost their sessions, and those that it was handing over.
    pub(super) fn wills_of_dead_node(
        &mut self,
        node: NodeId,
        incarnation: Incarnation,
        effects: &mut Vec<Effect>,
    ) {
        for epoch in self.displaced.of_dead(node, incarnation) {
            self.displaced_closed(epoch, DisplacedEnd::ByCluster, effects);
        }
        for client in self.leaving.node_down(node, incarnation) {
            self.will_arrived(Some(client), effects);
        }
    }

    /// Whether the wills of the client's earlier connections have arrived everywhere; `Reply::Unsettled` when not.
    pub(super) fn await_wills(
        &mut self,
        place: Place,
        id: SessionId,
        epoch: Epoch,
        effects: &mut Vec<Effect>,
    ) {
        if !self.is_current(place, id, epoch, effects) {
            return;
        }
        let client = self.sessions.get(id).map(|session| session.client_hash);
        if client.is_some_and(|client| self.owed.contains(client)) {
            self.state.reply(place, Reply::Unsettled, effects);
        }
    }

    /// How many wills each client's next connection waits for, counted again.
    pub(super) fn count_owed(&self) -> crate::owed::Owed {
        let mut owed = crate::owed::Owed::default();
        let displaced = self.displaced.wills().filter_map(|will| will.client);
        let due = self.due_wills.iter().filter_map(|(_, will)| will.client);
        displaced.chain(due).chain(self.leaving.clients()).for_each(|client| owed.add(client));
        owed
    }

    /// As a client identifier is known to [`Self::owes_wills`].
    pub(super) fn owes(&self, client_id: &str) -> bool {
        self.owed.contains(client_hash(client_id))
    }
}
