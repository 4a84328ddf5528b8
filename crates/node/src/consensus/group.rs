//! One Raft group on this node: the engine, its log view and the replicated state it drives.
//!
//! Owns: the engine, with its ticks and the messages that reach it. Does not: act on effects, route.
//! Spec: Raft, chapters 3, 4, 6 and 9.6. See: docs/decisions/0002-consensus-engine.md.

mod checkpoint;
mod election;
mod places;
mod propose;
mod ready;
mod replicate;

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use quorate_state::site::Mode;
use quorate_state::{CONTROL, Effect, GroupId, LogIndex, MessageRef, NodeId, Timestamp};
use raft::eraftpb::{ConfState, Entry, EntryType, Message, MessageType};
use raft::{Config, GetEntriesContext, RawNode, ReadOnlyOption, StateRole, Storage};

use crate::action::{Action, LogRecord, Note};
use crate::consensus::catch_up::CatchUp;
use crate::consensus::log::{GroupLog, Position};
use crate::consensus::time::{GroupTime, ToldTime, WallTime};
use crate::copies::Budget;
use crate::limits;
use crate::machine::Machine;
use crate::stream::Intake;
use crate::witness::Shown;

use election::Jitter;
use ready::Unpersisted;

/// What one turn of all groups hands to the shell and to the node.
#[derive(Default)]
pub struct Turn {
    /// Ticket of the persist action that this turn may make.
    pub ticket: u64,
    /// Records to write.
    pub records: Vec<LogRecord>,
    /// Whether one of them, or a message held back, needs a sync.
    pub sync: bool,
    /// Raft messages to send now.
    pub messages: Vec<(GroupId, Message)>,
    /// Effects of what was applied, with whether this node led the group when it applied them.
    pub effects: Vec<(GroupId, Effect)>,
    /// Groups that applied something.
    pub applied: Vec<GroupId>,
    /// Snapshots to install.
    pub installs: Vec<(GroupId, Position)>,
    /// Checkpoints to write: parts of a backup.
    pub checkpoints: Vec<Action>,
    /// What operators are told of the entries that were applied.
    pub notes: Vec<Note>,
    /// Retained reads and lease rounds that are now linearizable: group and number of the round.
    pub reads: Vec<(GroupId, u64)>,
    /// Copies of messages that may still be made. Without any, partitions leave their committed entries for the next turn.
    pub copies_left: u64,
    /// Why the node cannot go on.
    pub stop: Option<String>,
}

/// Which leaders send a heartbeat in a tick.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Heartbeat {
    /// None does.
    None,
    /// Those of control and of busy partitions.
    UnlessQuiet,
    /// All do.
    All,
}

/// State of this node as leader of the group. Ends with the leadership.
pub struct Leading {
    /// Term.
    pub term: u64,
    /// Commands waiting to be proposed.
    pub intake: Intake,
    copies: Budget,
    /// The member whose answer a transfer waits for.
    successor: Option<NodeId>,
}

/// A Raft group.
pub struct Group {
    id: GroupId,
    me: NodeId,
    raw: RawNode<GroupLog>,
    machine: Machine,
    time: GroupTime,
    members: ConfState,
    /// How far the others have gone, as they have shown.
    shown: BTreeMap<u64, Shown>,
    /// What others knew to be committed when this node started.
    committed_elsewhere: Position,
    /// What was committed here when this node started. Applying it again is no news to operators.
    committed_at_start: u64,
    applied: Position,
    catch_up: CatchUp,
    /// As leader: where the log ended at the last ticks, oldest first.
    lasts: VecDeque<(Duration, u64)>,
    /// As leader: members whose probe was repeated since the last tick.
    reprobed: BTreeSet<u64>,
    unpersisted: VecDeque<Unpersisted>,
    installing: bool,
    /// The term that is on disk.
    durable_term: u64,
    /// Commit index of the last hard state that was handed over.
    written_commit: u64,
    leading: Option<Leading>,
    /// When Raft last refused an entry, for too much is uncommitted.
    refused_at: Option<Duration>,
    jitter: Jitter,
    campaign_at: Option<Duration>,
    /// The last term in which this replica wanted to be elected because the leader before it asked for that; 0: none.
    handed_term: u64,
    /// Bytes of entries applied since the last checkpoint.
    log_bytes: u64,
    /// The copies of messages that those have made.
    copies: u64,
    checkpoint_underway: Option<(Position, ConfState)>,
    /// Of control: the cluster's level in its last checkpoint.
    level_written: u32,
    read_round: u64,
    rounds: VecDeque<(u64, u64)>,
    uncommitted_bytes_max: u64,
}

fn is_member(members: &ConfState, id: u64) -> bool {
    let kinds = [&members.voters, &members.voters_outgoing, &members.learners, &members.learners_next];
    kinds.iter().any(|some| some.contains(&id))
}

impl Group {
    /// A group that starts now from what the shell recovered. It refuses proposals with so many bytes that are not committed.
    ///
    /// # Errors
    /// What the engine says of an inconsistent start.
    pub fn new(
        id: GroupId,
        me: NodeId,
        mut log: GroupLog,
        (machine, time): (Machine, GroupTime),
        members: ConfState,
        seed: u64,
        uncommitted_bytes_max: u64,
    ) -> Result<Self, raft::Error> {
        let (applied, durable_term) = (log.checkpoint(), log.hard_state().term);
        let config = Config {
            id: me.0,
            election_tick: limits::ELECTION_TICKS,
            // As seldom as Raft allows; see `tick`.
            heartbeat_tick: limits::ELECTION_TICKS - 1,
            min_election_tick: limits::ELECTION_TICKS,
            max_election_tick: limits::ELECTION_TICKS + limits::ELECTION_JITTER_TICKS,
            applied: applied.index,
            max_size_per_msg: limits::ENTRY_BYTES_MAX as u64,
            max_inflight_msgs: limits::APPENDS_IN_FLIGHT_MAX,
            max_uncommitted_size: uncommitted_bytes_max,
            max_committed_size_per_ready: limits::APPLY_BYTES_MAX,
            check_quorum: true,
            pre_vote: true,
            read_only_option: ReadOnlyOption::Safe,
            ..Config::default()
        };
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        log.withhold(id != CONTROL);
        let raw = RawNode::new(&config, log, &logger)?;
        let mut group = Group {
            id,
            me,
            committed_at_start: raw.raft.raft_log.committed,
            raw,
            level_written: level_of(&machine),
            machine,
            time,
            members,
            shown: BTreeMap::new(),
            committed_elsewhere: Position::default(),
            applied,
            catch_up: CatchUp::default(),
            lasts: VecDeque::new(),
            reprobed: BTreeSet::new(),
            unpersisted: VecDeque::new(),
            installing: false,
            durable_term,
            written_commit: 0,
            leading: None,
            refused_at: None,
            jitter: Jitter::new(seed ^ (u64::from(id.0) << 32) ^ me.0.wrapping_mul(0x9E37_79B9_7F4A_7C15)),
            campaign_at: None,
            handed_term: 0,
            log_bytes: 0,
            copies: 0,
            checkpoint_underway: None,
            read_round: 0,
            rounds: VecDeque::new(),
            uncommitted_bytes_max,
        };
        group.apply_jitter();
        Ok(group)
    }

    /// Identity.
    pub fn id(&self) -> GroupId {
        self.id
    }

    /// The replicated state.
    pub fn machine(&self) -> &Machine {
        &self.machine
    }

    /// Leader, as far as known here.
    pub fn leader(&self) -> Option<NodeId> {
        match self.raw.raft.leader_id {
            0 => None,
            id => Some(NodeId(id)),
        }
    }

    /// Term.
    pub fn term(&self) -> u64 {
        self.raw.raft.term
    }

    /// Commit index.
    pub fn committed(&self) -> LogIndex {
        LogIndex(self.raw.raft.raft_log.committed)
    }

    /// Applied index.
    pub fn applied(&self) -> LogIndex {
        LogIndex(self.applied.index)
    }

    /// Term of the last entry that was applied.
    pub fn applied_term(&self) -> u64 {
        self.applied.term
    }

    /// Whether more is committed here and not applied than what is underway.
    pub fn is_behind(&self, now: Duration) -> bool {
        self.catch_up.is_behind(self.committed().0, self.applied().0, now)
    }

    /// Membership as applied.
    pub fn members(&self) -> &ConfState {
        &self.members
    }

    /// The leadership, once an entry of this term is applied.
    pub fn leading(&mut self) -> Option<&mut Leading> {
        self.leading.as_mut()
    }

    /// Whether this node leads and has applied an entry of its term.
    pub fn is_leading(&self) -> bool {
        self.leading.is_some()
    }

    /// Both the leadership and the state, for callers that need them together.
    pub fn leading_and_machine(&mut self) -> Option<(&mut Leading, &Machine)> {
        let machine = &self.machine;
        self.leading.as_mut().map(|leading| (leading, machine))
    }

    /// The bytes of a message.
    pub fn message(&self, message: MessageRef) -> Option<Bytes> {
        let location = self.machine.locate(message.index)?;
        let (offset, bytes) = location.window.unwrap_or((0, u32::MAX));
        let start = offset as usize + message.offset as usize;
        let is_within = message.offset.checked_add(message.bytes)? <= bytes;
        is_within
            .then(|| self.raw.store().body_part(location.index, &(start..start + message.bytes as usize)))?
    }

    /// Up to `count` entries of the log, and about `bytes_max`; none if the first is gone.
    pub fn entries(&self, first: LogIndex, count: u64, bytes_max: u64) -> Vec<Entry> {
        let context = GetEntriesContext::empty(false);
        self.raw.store().entries(first.0, first.0 + count, bytes_max, context).unwrap_or_default()
    }

    /// Whether [`Group::body`] has an entry without reading the disk.
    pub fn has_in_memory(&self, position: LogIndex) -> bool {
        self.machine.locate(position).is_some_and(|location| self.raw.store().has_in_memory(location.index))
    }

    /// The data of the entries that are in the log and not applied.
    pub fn unapplied(&self) -> impl Iterator<Item = Bytes> {
        let indexes = self.applied.index + 1..=self.raw.raft.raft_log.last_index();
        indexes.filter_map(|index| self.raw.store().body(LogIndex(index)))
    }

    /// Progress of the members as the leader knows it: member and the last index known to be equal there.
    pub fn progress(&self) -> Vec<(NodeId, LogIndex)> {
        let mut progress: Vec<_> = self
            .raw
            .raft
            .prs()
            .iter()
            .map(|(id, progress)| (NodeId(*id), LogIndex(progress.matched)))
            .collect();
        progress.sort_unstable();
        progress
    }

    /// Whether it waits for neither a leader nor the disk.
    pub fn is_calm(&self) -> bool {
        let is_led = self.leader().is_some() && self.raw.raft.election_elapsed <= limits::ELECTION_TICKS / 2;
        (self.is_leading() || is_led) && !self.transferring() && !self.waits_for_disk()
    }

    /// One Raft tick.
    pub fn tick(&mut self, heartbeat: Heartbeat, now: Duration) {
        self.reprobed.clear();
        self.catch_up.look(self.committed().0, self.applied().0, now);
        if self.installing {
            return;
        }
        if self.campaign_at.is_some_and(|at| now >= at) {
            self.campaign_at = None;
            if self.is_leaderless() {
                self.campaign();
            }
        }
        // Raft counts heartbeats from each election. By the node's beat, those of all groups leave in one write.
        let earlier = self.raw.raft.msgs.len();
        self.raw.tick();
        self.withdraw(earlier, |message| message.get_msg_type() == MessageType::MsgHeartbeat);
        if heartbeat == Heartbeat::All || (heartbeat == Heartbeat::UnlessQuiet && !self.is_quiet()) {
            self.raw.ping();
        }
        let raft = &self.raw.raft;
        if self.jitter.is_heir
            && raft.state == StateRole::PreCandidate
            && limits::PRE_VOTE_AGAIN_TICKS.contains(&raft.election_elapsed)
        {
            self.campaign();
        }
        self.apply_jitter();
        self.end_lost_leadership();
        self.note_last(now);
    }

    /// Takes back messages that Raft has made after the first `earlier` ones. To Raft they are lost on their way.
    fn withdraw(&mut self, earlier: usize, is_needless: impl Fn(&Message) -> bool) {
        self.raw.raft.msgs.extract_if(earlier.., |message| is_needless(message)).for_each(drop);
    }

    /// As leader of a partition: whether nothing was written lately, and nobody lacks or awaits anything.
    fn is_quiet(&self) -> bool {
        let raft = &self.raw.raft;
        let last = raft.raft_log.last_index();
        self.id != CONTROL
            && self.last_before_hang() == last
            && raft.pending_read_count() == 0
            && raft.prs().iter().all(|(_, progress)| progress.matched == last)
    }

    /// Remembers where the log ended, to tell later which members have had the time to write it.
    fn note_last(&mut self, now: Duration) {
        if self.leading.is_none() {
            self.lasts.clear();
            return;
        }
        self.lasts.push_back((now, self.raw.raft.raft_log.last_index()));
        while self.lasts.get(1).is_some_and(|(at, _)| now.saturating_sub(*at) >= limits::DISK_HANG) {
            self.lasts.pop_front();
        }
    }

    /// As leader: where the log ended `DISK_HANG` ago. A member that has not written so far has a disk that hangs, or no link.
    pub fn last_before_hang(&self) -> u64 {
        self.lasts.front().map_or(0, |(_, last)| *last)
    }

    /// The link to a member was reset: what was sent may be lost.
    pub fn peer_unreachable(&mut self, peer: NodeId) {
        self.time.forget(peer);
        self.raw.report_unreachable(peer.0);
    }

    /// How far a member has gone, as it has shown since this node started.
    pub fn shown_by(&self, member: NodeId) -> Shown {
        self.shown.get(&member.0).copied().unwrap_or_default()
    }

    /// Members that are gone show nothing: one that comes again begins anew.
    fn forget_shown(&mut self) {
        let members = &self.members;
        self.shown.retain(|id, _| is_member(members, *id));
    }

    /// Notes what a message from another member shows of it. To be called for each, whatever becomes of it.
    pub fn note_shown(&mut self, from: NodeId, message: &Message) {
        if let Some(shown) = Shown::of(message).filter(|_| is_member(&self.members, from.0)) {
            let known = self.shown.entry(from.0).or_default();
            *known = shown.max(*known);
        }
    }

    /// The leader counts on an entry that this replica does not have: a heartbeat never tells of more than what was acknowledged. The
    /// entry and the end of the log here.
    pub fn lacks_acknowledged(&self, message: &Message) -> Option<(u64, u64)> {
        let last = self.raw.raft.raft_log.last_index();
        let counts = message.get_msg_type() == MessageType::MsgHeartbeat
            && message.term >= self.raw.raft.term
            && last > 0
            && message.commit > last
            && !self.installing;
        counts.then_some((message.commit, last))
    }

    /// Committed here, with its term.
    pub fn committed_position(&self) -> Position {
        let log = &self.raw.raft.raft_log;
        // Compacted: then the checkpoint is committed too, and its term is known.
        let term = log.term(log.committed).ok().filter(|term| *term > 0);
        term.map_or(self.checkpoint(), |term| Position { term, index: log.committed })
    }

    /// Whether Raft would answer this message by sending an unanswered probe again, with up to `ENTRY_BYTES_MAX` of entries. A member that
    /// has just replayed its log answers seconds of heartbeats at once; a probe for each would stall the leader, so one per tick must do.
    fn repeats_probe(&self, message: &Message) -> bool {
        let raft = &self.raw.raft;
        let is_probed =
            |progress: &raft::Progress| progress.state == raft::ProgressState::Probe && progress.paused;
        message.get_msg_type() == MessageType::MsgHeartbeatResponse
            && message.term == raft.term
            && raft.prs().get(message.from).is_some_and(is_probed)
    }

    /// A Raft message from a peer. What Raft refuses is dropped: it is stale, or from a removed member.
    pub fn receive(&mut self, message: Message, now: Duration) {
        // Between a snapshot and its place in the log there is no log that entries could follow; one that was just received is not
        // `installing` yet.
        if self.installing || self.raw.raft.raft_log.unstable.snapshot.is_some() {
            return;
        }
        // A replica that knows nothing promises nothing: it may have been here before, and have voted.
        let asks_for_vote =
            matches!(message.get_msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote);
        // Nor has it acknowledged anything: what tells it so is meant for the replica that was here before.
        let is_stale = message.get_msg_type() == MessageType::MsgHeartbeat && message.commit > 0;
        if (asks_for_vote || is_stale) && self.raw.raft.raft_log.last_index() == 0 {
            return;
        }
        if self.elects_who_lacks(&message) {
            return;
        }
        if self.repeats_probe(&message) && !self.reprobed.insert(message.from) {
            return;
        }
        if let Some(stamp) = stamped_by_sender(&message) {
            if message.term < self.raw.raft.term {
                self.time.heard(stamp, now);
            } else {
                self.time.follow_stamp(stamp, now);
            }
        }
        let before = (message.get_msg_type() == MessageType::MsgTimeoutNow).then_some(self.raw.raft.term);
        let is_notice = message.get_msg_type() == MessageType::MsgAppend && message.entries.is_empty();
        let (earlier, committed) = (self.raw.raft.msgs.len(), self.committed());
        let _ = self.raw.step(message);
        if is_notice && self.committed() > committed {
            // The leader only tells of a commit, and has had its answer to the entries. If it was probing, it asks again.
            self.withdraw(earlier, |answer| {
                answer.get_msg_type() == MessageType::MsgAppendResponse && !answer.reject
            });
        }
        if before.is_some_and(|before| self.raw.raft.term > before) {
            self.handed_term = self.raw.raft.term;
        }
        self.apply_jitter();
        self.end_lost_leadership();
    }

    /// Replicated time now, as the leader stamps it; elsewhere that of the last entry.
    pub fn stamp(&self, now: Duration) -> Timestamp {
        let applied = self.machine.now();
        if self.leading.is_some() { self.time.now(now).max(applied) } else { applied }
    }

    /// Replicated time now, as far as this replica knows: only the leader's counts for what is to happen.
    pub fn clock(&self, now: Duration) -> Timestamp {
        self.time.now(now).max(self.machine.now())
    }

    /// Whether the wall clock was ever written for this group.
    pub fn has_clock_origin(&self) -> bool {
        self.time.has_origin()
    }

    /// What this node knows of the group's time, for others.
    pub fn tell_time(&self, now: Duration, wall: Option<WallTime>) -> ToldTime {
        self.time.tell(now, wall)
    }

    /// Whether the others have yet to hear that it has run since the last entry was stamped; said once.
    pub fn take_time_news(&mut self) -> bool {
        self.time.take_news()
    }

    /// Another member tells what it knows of the time.
    pub fn time_told(&mut self, from: NodeId, told: ToldTime, now: Duration) {
        if is_member(&self.members, from.0) {
            self.time.told(from, told, now);
            if told.ran && self.leader() == Some(from) {
                self.time.follow(told.time, now);
            }
        }
    }

    /// Whether only the other site's stamps move this group's time: nothing expires while no site is active.
    fn has_foreign_time(&self) -> bool {
        let progress = self.machine.partition().and_then(|partition| partition.progress());
        progress.is_some_and(|progress| progress.mode != Mode::Writing)
    }

    /// Starts a round that proves leadership; its number comes back in [`Turn::reads`] when it is proven and applied.
    pub fn prove_leadership(&mut self) -> Option<u64> {
        self.leading.as_ref()?;
        self.read_round += 1;
        self.raw.read_index(self.read_round.to_le_bytes().to_vec());
        Some(self.read_round)
    }

    /// Whether a member's word that it is in this term proves as much as a round that began when the word left: the two are a quorum, so
    /// no later leader had been elected then, and all that was committed is applied here.
    pub fn is_confirmed_by(&self, member: NodeId, term: u64) -> bool {
        self.leading.as_ref().is_some_and(|leading| leading.term == term)
            && self.applied() == self.committed()
            && self.raw.raft.prs().has_quorum(&[self.me.0, member.0].into_iter().collect())
    }
}

/// The last stamp in what a leader appends of its own term: it runs now, so time has gone on since.
fn stamped_by_sender(message: &Message) -> Option<Timestamp> {
    let appends = message.get_msg_type() == MessageType::MsgAppend;
    let mut entries = message.entries.iter().rev().filter(|_| appends);
    let own = entries.find(|entry| {
        entry.term == message.term
            && entry.get_entry_type() == EntryType::EntryNormal
            && entry.context.is_empty()
            && !entry.data.is_empty()
    })?;
    Some(quorate_state::BatchView::new(&own.data).ok()?.stamp())
}

/// The cluster's level, as far as control is asked; 0 of a partition.
fn level_of(machine: &Machine) -> u32 {
    machine.control().map_or(0, quorate_state::Control::level)
}
