//! What the state of every group has: position, replicated time, streams, outboxes, a backup's hold; and how an entry is gone through.
//!
//! Owns: the order in which an entry's parts take effect. Does not: know what a command does.
//! Invariants: an entry is applied once and in order; replicated time never goes back; a command that cannot be read
//! is refused and the next one applied.

use std::collections::BTreeSet;

use bytes::{BufMut, Bytes, BytesMut};

use crate::changes::Changes;
use crate::command::{BackupStep, Command, LeaderCommand};
use crate::effect::{Effect, Reply};
use crate::entry::{BatchView, Item, SegmentView};
use crate::hold::Hold;
use crate::ids::{
    BackupId, GroupId, Incarnation, LogIndex, MessageRef, NodeId, StreamId, StreamSeq, Timestamp,
};
use crate::outbox::{OutboxChange, OutboxItem, Outboxes};
use crate::record::{Key, KeyReader, RestoreError, kind};
use crate::site::trail::Trail;
use crate::site::{Location, Mode, Takeover};
use crate::stream::{Streams, Take};
use crate::wire::Reader;

/// The part that all groups share.
#[derive(Clone, Default, Debug)]
pub(crate) struct GroupState {
    pub(crate) applied: LogIndex,
    pub(crate) now: Timestamp,
    pub(crate) streams: Streams,
    pub(crate) outboxes: Outboxes,
    /// A backup may hold the outboxes.
    pub(crate) hold: Hold,
    /// Outboxes that grew by the entry being applied.
    grown: BTreeSet<GroupId>,
    /// An entry was applied since the last checkpoint.
    pub(crate) moved: bool,
    /// Set if the cluster is one of two sites.
    pub(crate) trail: Option<Box<Trail>>,
    /// A fill has replaced the state: the next checkpoint writes all of it, and deletes what is left of these keys.
    pub(crate) replaced: Option<BTreeSet<Vec<u8>>>,
}

/// Where a command is: in which stream, and at which position.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Place {
    pub(crate) stream: StreamId,
    pub(crate) seq: StreamSeq,
    pub(crate) index: LogIndex,
}

/// A group's own part of applying.
pub(crate) trait Apply {
    fn group_state(&mut self) -> &mut GroupState;

    /// Replicated time has advanced: let timers fire.
    fn advance(&mut self, effects: &mut Vec<Effect>);

    /// Messages that an outbox needed are not needed for it any more: their destination has applied them.
    fn released(&mut self, messages: &[MessageRef], effects: &mut Vec<Effect>);

    /// The leader has seen the lease of an incarnation end.
    fn node_lost(&mut self, node: NodeId, incarnation: Incarnation, effects: &mut Vec<Effect>);

    /// A reign begins.
    fn taken_over(&mut self, takeover: &Takeover, effects: &mut Vec<Effect>);
    /// The first position from `from` on whose bodies are needed.
    fn first_alive(&self, from: LogIndex) -> Option<LogIndex>;
    /// Whether a standby has state of its own in this group, which its own entries change.
    fn has_own_part(&self) -> bool;
    /// Whether the entry being applied may change what both sites share.
    fn shares_entries(&self) -> bool;
    /// Applies the command that fills the reader.
    fn command(&mut self, place: Place, command: Reader<'_>, effects: &mut Vec<Effect>);

    /// Forgets the place of some entries that nothing refers to.
    fn sweep_places(&mut self) {
        if let Some(mut trail) = self.group_state().trail.take() {
            trail.swept = trail.places.sweep(trail.swept, |from| self.first_alive(from));
            self.group_state().trail = Some(trail);
        }
    }
}

/// Applies an entry.
pub(crate) fn apply_entry(
    machine: &mut impl Apply,
    index: LogIndex,
    data: &Bytes,
    effects: &mut Vec<Effect>,
) {
    let state = machine.group_state();
    if index <= state.applied {
        return;
    }
    state.applied = index;
    state.moved = true;
    match &mut state.trail {
        None => apply_batch(machine, index, data, effects),
        Some(trail) if trail.progress.mode == Mode::Writing => {
            let position = trail.advance(index, data);
            apply_batch(machine, position, data, effects);
            machine.sweep_places();
        }
        Some(_) => {
            if machine.has_own_part() {
                apply_batch(machine, index, data, effects);
            }
        }
    }
}

/// Applies the data of the entry that has this position.
pub(crate) fn apply_batch(
    machine: &mut impl Apply,
    index: LogIndex,
    data: &Bytes,
    effects: &mut Vec<Effect>,
) {
    // Entries without data are the consensus layer's own.
    let Ok(batch) = BatchView::new(data) else { return };
    let shares = machine.shares_entries();
    let state = machine.group_state();
    state.now = state.now.max(batch.stamp());
    if state.hold.expire(state.now) {
        effects.push(Effect::HoldEnded);
    }
    machine.advance(effects);
    for item in batch.items() {
        match item {
            // A standby's groups tell each other nothing. These were proposed before the site's reign had ended.
            Ok(Item::Segment(SegmentView { stream: StreamId::Group(_), .. }))
            | Ok(Item::Leader(LeaderCommand::OutboxApplied { .. } | LeaderCommand::Mirror(_)))
                if !shares => {}
            Ok(Item::Segment(segment)) => apply_segment(machine, index, segment, effects),
            // A backup needs what is there. The leader says it again when the hold has ended.
            Ok(Item::Leader(LeaderCommand::OutboxApplied { .. })) if machine.group_state().hold.is_on() => {}
            Ok(Item::Leader(LeaderCommand::OutboxApplied { to, seq })) => {
                let released = machine.group_state().outboxes.applied(to, seq);
                machine.released(&released, effects);
            }
            Ok(Item::Leader(LeaderCommand::Tick)) => {}
            Ok(Item::Leader(LeaderCommand::NodeLost { node, incarnation })) => {
                machine.node_lost(node, incarnation, effects);
            }
            Ok(Item::Leader(LeaderCommand::Takeover(takeover))) => machine.taken_over(&takeover, effects),
            Ok(Item::Leader(LeaderCommand::Mirror(epoch))) => {
                if let Some(trail) = &mut machine.group_state().trail {
                    trail.progress.mirror = epoch.max(trail.progress.mirror);
                }
            }
            Err(_) => break,
        }
    }
    for to in std::mem::take(&mut machine.group_state().grown) {
        effects.push(Effect::Outbox { to });
    }
}

fn apply_segment(
    machine: &mut impl Apply,
    index: LogIndex,
    segment: SegmentView<'_>,
    effects: &mut Vec<Effect>,
) {
    let stream = segment.stream;
    if !machine.group_state().streams.open(stream, segment.confirmed) {
        return;
    }
    for command in segment.commands() {
        let Ok((seq, command)) = command else { break };
        match machine.group_state().streams.take(stream, seq) {
            Take::Duplicate => {}
            Take::Gap => break,
            Take::Apply => machine.command(Place { stream, seq, index }, command, effects),
        }
    }
}

impl GroupState {
    /// The last entry's position in the history that sites share. It is the index until the cluster has followed another.
    pub(crate) fn position(&self) -> LogIndex {
        self.trail.as_ref().map_or(self.applied, |trail| trail.progress.position)
    }

    /// Where the entry of a position lies in the log.
    pub(crate) fn locate(&self, position: LogIndex) -> Option<Location> {
        match &self.trail {
            None => Some(Location { index: position, window: None }),
            Some(trail) => trail.places.locate(position),
        }
    }

    /// Of control: swaps what each site has for itself.
    pub(crate) fn swap_own_part(&mut self, other: &mut GroupState) {
        std::mem::swap(&mut self.now, &mut other.now);
        std::mem::swap(&mut self.hold, &mut other.hold);
        self.streams.swap_nodes(&mut other.streams);
    }

    /// Answers a command and keeps the answer until its source has seen it.
    pub(crate) fn reply(&mut self, place: Place, reply: Reply, effects: &mut Vec<Effect>) {
        self.streams.keep(place.stream, place.seq, reply.clone());
        effects.push(Effect::Reply { stream: place.stream, seq: place.seq, reply });
    }

    /// Sends a command to another group.
    pub(crate) fn post(&mut self, to: GroupId, command: &Command) -> StreamSeq {
        self.grown.insert(to);
        self.outboxes.push(to, command)
    }

    /// As [`Self::post`], for a command that can wait for the next one, or for the next tick.
    pub(crate) fn post_unhurried(&mut self, to: GroupId, command: &Command) -> StreamSeq {
        self.grown.insert(to);
        self.outboxes.push_unhurried(to, command)
    }

    /// As [`Self::post`], for a command that ends with a message of this group's log.
    pub(crate) fn post_message(&mut self, to: GroupId, head: Bytes, message: MessageRef) -> StreamSeq {
        self.grown.insert(to);
        self.outboxes.push_message(to, head, message)
    }

    /// Commands for another group that may leave now, from a position on: none while a backup holds them.
    pub(crate) fn outbox(
        &self,
        to: GroupId,
        from: StreamSeq,
    ) -> impl Iterator<Item = (StreamSeq, OutboxItem)> {
        let held = self.hold.is_on();
        self.outboxes.from(to, from).take_while(move |_| !held)
    }

    /// A step of a backup, the same in every group.
    pub(crate) fn backup(
        &mut self,
        place: Place,
        backup: BackupId,
        step: BackupStep,
        effects: &mut Vec<Effect>,
    ) {
        const OVER: &str = "the backup does not hold the group any more";
        let refusal = match step {
            BackupStep::Hold { ms } => {
                let begun = self.hold.begin(backup, ms, self.now);
                (!begun).then_some("another backup is being taken")
            }
            BackupStep::Cut { node } if self.hold.is_of(backup) => {
                effects.push(Effect::Cut { backup, node });
                None
            }
            BackupStep::Cut { .. } => Some(OVER),
            BackupStep::Release => {
                let held = self.hold.end(backup);
                if held {
                    effects.push(Effect::HoldEnded);
                }
                (!held).then_some(OVER)
            }
        };
        if let Some(why) = refusal {
            self.reply(place, Reply::refused(why), effects);
        }
    }

    /// All records of streams and outboxes, in key order.
    pub(crate) fn records(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let nodes = self.streams.node_records(true);
        let nodes = nodes.map(|(node, content)| (Key::new(kind::NODE_STREAM).u64(node.0).finish(), content));
        let groups = self.streams.group_records(true);
        let groups =
            groups.map(|(group, content)| (Key::new(kind::GROUP_STREAM).u32(group.0).finish(), content));
        let heads = self.outboxes.records().filter(|record| matches!(record, OutboxChange::Head(..)));
        let commands = self.outboxes.records().filter(|record| matches!(record, OutboxChange::Command(..)));
        let outboxes = heads.chain(commands).map(outbox_record);
        let outboxes = outboxes.filter_map(|(key, content)| Some((key, content?)));
        let hold = self.hold.record().map(|content| (hold_key(), content));
        nodes
            .chain(groups)
            .chain(outboxes)
            .chain(hold)
            .chain(self.trail.iter().flat_map(|trail| trail.records()))
    }

    /// Records of streams and outboxes that differ from the checkpoint.
    pub(crate) fn changes(&mut self, changes: &mut Changes) {
        for (node, content) in self.streams.node_records(false) {
            changes.push((Key::new(kind::NODE_STREAM).u64(node.0).finish(), Some(content)));
        }
        for (group, content) in self.streams.group_records(false) {
            changes.push((Key::new(kind::GROUP_STREAM).u32(group.0).finish(), Some(content)));
        }
        self.streams.stored();
        changes.extend(self.outboxes.changes().into_iter().map(outbox_record));
        changes.extend(self.hold.change().map(|content| (hold_key(), content)));
        if let Some(trail) = &mut self.trail {
            trail.changes(self.moved, changes);
        }
        self.moved = false;
    }
}

fn hold_key() -> Vec<u8> {
    Key::new(kind::HOLD).finish()
}

fn outbox_record(change: OutboxChange) -> (Vec<u8>, Option<Vec<u8>>) {
    match change {
        OutboxChange::Head(to, content) => (Key::new(kind::OUTBOX_HEAD).u32(to.0).finish(), Some(content)),
        OutboxChange::Command(to, seq, content) => {
            (Key::new(kind::OUTBOX_COMMAND).u32(to.0).u64(seq.0).finish(), content)
        }
    }
}

/// Starts the record that holds what is single in a group.
pub(crate) fn put_meta_head(out: &mut BytesMut, now: Timestamp) {
    out.put_u8(crate::record::RECORD_VERSION);
    out.put_u64_le(now.0);
}

impl GroupState {
    /// Takes in a record of streams or outboxes.
    pub(crate) fn restore_record(
        &mut self,
        key: &mut KeyReader<'_>,
        content: &Bytes,
    ) -> Result<(), RestoreError> {
        let bad = key.content();
        match key.kind() {
            kind::NODE_STREAM => self.streams.restore_node(NodeId(key.u64()?), content).map_err(bad)?,
            kind::GROUP_STREAM => self.streams.restore_group(GroupId(key.u32()?), content).map_err(bad)?,
            kind::OUTBOX_HEAD => self.outboxes.restore_head(GroupId(key.u32()?), content).map_err(bad)?,
            kind::OUTBOX_COMMAND => {
                let (to, seq) = (GroupId(key.u32()?), StreamSeq(key.u64()?));
                if !self.outboxes.restore_command(to, seq, Bytes::copy_from_slice(content)) {
                    return Err(RestoreError::Key { kind: key.kind() });
                }
            }
            kind::HOLD => self.hold = Hold::restore(content).map_err(bad)?,
            kind::TRAIL..=kind::FILL_RECORD => {
                self.trail.get_or_insert_with(|| Box::new(Trail::blank())).restore(key, content)?;
            }
            kind => return Err(RestoreError::Key { kind }),
        }
        key.done()
    }
}
