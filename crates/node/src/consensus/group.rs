//! One Raft group on this node: the engine, its log view and the replicated state it drives.
//!
//! Owns: the cycle of Raft's `Ready`: persist, then send, apply what is committed. Does not: act on effects, route.
//! Invariants: a message that Raft wants sent after persistence leaves only in `persisted`, unless it only confirms a leader; entries are applied in
//! order, each once; only a leader that has applied an entry of its own term is `leading`.
//! Limits: `UNPERSISTED_ENTRIES_MAX`, `ENTRY_BYTES_MAX`. Spec: Raft, chapters 3, 4, 6 and 9.6.
//! See: docs/decisions/0002-consensus-engine.md.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::{Bytes, BytesMut};
use quorate_state::command::LeaderCommand;
use quorate_state::field::Field;
use quorate_state::site::{Mode, Step};
use quorate_state::{BackupId, BatchBuilder, CONTROL, Effect, GroupId, LogIndex, NodeId, Timestamp};
use raft::eraftpb::{ConfChangeV2, ConfState, Entry, EntryType, HardState, Message, MessageType};
use raft::{Config, GetEntriesContext, RawNode, ReadOnlyOption, SnapshotStatus, StateRole, Storage};

use crate::action::{Action, LogRecord, Note};
use crate::consensus::catch_up::CatchUp;
use crate::consensus::log::{GroupLog, Position};
use crate::consensus::time::{GroupTime, ToldTime, WallTime};
use crate::consensus::{membership, wire};
use crate::copies::{self, Budget};
use crate::limits;
use crate::machine::Machine;
use crate::stream::Intake;
use crate::witness::Shown;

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

struct Unpersisted {
    number: u64,
    ticket: u64,
    last_entry: Option<u64>,
    /// The term when it was made.
    term: u64,
    messages: Vec<Message>,
}

/// State of this node as leader of the group. Ends with the leadership.
pub struct Leading {
    /// Term.
    pub term: u64,
    /// Commands waiting to be proposed.
    pub intake: Intake,
    copies: Budget,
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

/// Election jitter from a seed, so that a run repeats.
struct Jitter {
    state: u64,
    term: u64,
    is_heir: bool,
}

impl Jitter {
    fn new(seed: u64) -> Self {
        Jitter { state: seed | 1, term: u64::MAX, is_heir: false }
    }

    /// The election timeout in ticks for a term: a new draw for each.
    fn ticks(&mut self, term: u64) -> usize {
        if self.term != term {
            self.term = term;
            self.state ^= self.state << 13;
            self.state ^= self.state >> 7;
            self.state ^= self.state << 17;
        }
        let others = limits::HEIR_JITTER_TICKS + 1;
        let (first, many) = match self.is_heir {
            true => (0, limits::HEIR_JITTER_TICKS),
            false => (others, limits::ELECTION_JITTER_TICKS - others),
        };
        let drawn = usize::try_from(self.state % many as u64).unwrap_or(0);
        limits::ELECTION_TICKS + first + drawn
    }
}

impl Group {
    /// A group that starts now from what the shell recovered. It refuses proposals with so many bytes that are not committed.
    ///
    /// # Errors
    /// What the engine says of an inconsistent start.
    pub fn new(
        id: GroupId,
        me: NodeId,
        log: GroupLog,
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

    /// Data of the entry at a position, for a message body.
    pub fn body(&self, position: LogIndex) -> Option<Bytes> {
        let location = self.machine.locate(position)?;
        let data = self.raw.store().body(location.index)?;
        let Some((offset, bytes)) = location.window else { return Some(data) };
        let window = offset as usize..offset as usize + bytes as usize;
        (window.end <= data.len()).then(|| data.slice(window))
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

    /// Durable checkpoint.
    pub fn checkpoint(&self) -> Position {
        self.raw.store().checkpoint()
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

    /// As leader: members that are being sent a snapshot.
    pub fn sent_snapshots(&self) -> Vec<NodeId> {
        let prs = self.raw.raft.prs().iter();
        let sent = prs.filter(|(_, progress)| progress.state == raft::ProgressState::Snapshot);
        sent.map(|(id, _)| NodeId(*id)).collect()
    }

    fn apply_jitter(&mut self) {
        let ticks = self.jitter.ticks(self.raw.raft.term);
        if self.raw.raft.randomized_election_timeout() != ticks {
            self.raw.raft.set_randomized_election_timeout(ticks);
        }
    }

    /// Whether this replica is to be elected when the leader falls silent: it waits less long for it than the others.
    pub fn set_heir(&mut self, is_heir: bool) {
        self.jitter.is_heir = is_heir;
    }

    /// Whether the leader's heartbeat is overdue.
    pub fn misses_heartbeat(&self) -> bool {
        self.raw.raft.election_elapsed > limits::QUIET_HEARTBEAT_TICKS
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
            if self.raw.raft.leader_id == 0 && self.raw.raft.state == StateRole::Follower {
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

    /// Starts an election now.
    pub fn campaign(&mut self) {
        if self.raw.raft.promotable() {
            // A refused campaign is as good as none: the timeout starts the next.
            let _ = self.raw.campaign();
            self.apply_jitter();
        }
    }

    /// The link to the leader was reset: forget it, so that others' pre-votes are heard, and campaign after `delay`.
    pub fn leader_lost(&mut self, leader: NodeId, delay: Duration, now: Duration) {
        let raft = &mut self.raw.raft;
        if raft.leader_id == leader.0 && raft.state == StateRole::Follower && !self.installing {
            raft.become_follower(raft.term, 0);
            self.apply_jitter();
            self.campaign_at = Some(now + delay);
        }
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

    /// From now on this replica votes for nobody who lacks this committed entry, and does not become leader while it lacks it itself: it
    /// may have been among those that made it committed, and have lost it.
    pub fn elect_none_without(&mut self, committed: Position) {
        self.committed_elsewhere = committed;
    }

    /// Committed here, with its term.
    pub fn committed_position(&self) -> Position {
        let log = &self.raw.raft.raft_log;
        // Compacted: then the checkpoint is committed too, and its term is known.
        let term = log.term(log.committed).ok().filter(|term| *term > 0);
        term.map_or(self.checkpoint(), |term| Position { term, index: log.committed })
    }

    /// What would help somebody to be elected who lacks what is known to be committed.
    fn elects_who_lacks(&self, message: &Message) -> bool {
        let committed = self.committed_elsewhere;
        match message.get_msg_type() {
            MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => {
                Position { term: message.log_term, index: message.index } < committed
            }
            MessageType::MsgRequestPreVoteResponse | MessageType::MsgTimeoutNow => {
                let log = &self.raw.raft.raft_log;
                Position { term: log.last_term(), index: log.last_index() } < committed
            }
            _ => false,
        }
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

    /// Whether this node leads because the leader before it handed leadership over, and not because a leader was missed.
    pub fn was_handed_over(&self) -> bool {
        self.leading.as_ref().is_some_and(|leading| leading.term == self.handed_term)
    }

    /// Raft may have stepped down since the last `collect`; it would forward a proposal made now, under a stamp that
    /// is no longer ours to give.
    fn end_lost_leadership(&mut self) {
        let raft = &self.raw.raft;
        if self
            .leading
            .as_ref()
            .is_some_and(|leading| raft.state != StateRole::Leader || leading.term != raft.term)
        {
            self.leading = None;
            self.rounds.clear();
        }
        if raft.state != StateRole::Leader {
            self.time.leads_no_more();
        }
    }

    /// How a snapshot sent to a member ended.
    pub fn snapshot_sent(&mut self, to: NodeId, delivered: bool) {
        let status = if delivered { SnapshotStatus::Finish } else { SnapshotStatus::Failure };
        self.raw.report_snapshot(to.0, status);
    }

    /// Moves leadership to a member.
    pub fn transfer(&mut self, to: NodeId) {
        self.raw.transfer_leader(to.0);
    }

    /// Whether a transfer is underway.
    pub fn transferring(&self) -> bool {
        self.raw.raft.lead_transferee.is_some()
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

    /// Whether there is room for one more entry of this leader. After a refusal, it is tried again with the next tick.
    pub fn may_propose(&self, now: Duration) -> bool {
        let unpersisted = self.unpersisted.iter().filter(|ready| ready.last_entry.is_some());
        self.leading.as_ref().is_some_and(|leading| !leading.copies.is_spent(self.applied.index))
            && unpersisted.count() < limits::UNPERSISTED_ENTRIES_MAX
            && (self.id != CONTROL
                || self.raw.raft.uncommitted_size() < limits::CONTROL_UNCOMMITTED_BYTES_MAX)
            && !self.transferring()
            && self.refused_at.is_none_or(|at| now.saturating_sub(at) >= limits::TICK)
    }

    /// Whether every entry of this replica is on its disk.
    pub fn has_persisted_all(&self) -> bool {
        let log = &self.raw.raft.raft_log;
        log.persisted == log.last_index()
    }

    /// Whether there is something for an entry.
    pub fn has_proposals(&self, now: Duration) -> bool {
        self.leading.as_ref().is_some_and(|leading| !leading.intake.is_empty()) || self.is_due(now)
    }

    /// Whether replicated time has come to something that is to happen, and no entry that is underway brings it there.
    fn is_due(&self, now: Duration) -> bool {
        let stamp = self.stamp(now);
        self.machine.next_deadline().is_some_and(|deadline| deadline <= stamp)
            && self.raw.raft.raft_log.last_index() == self.applied.index
            && !self.has_foreign_time()
    }

    /// Whether only the other site's stamps move this group's time: nothing expires while no site is active.
    fn has_foreign_time(&self) -> bool {
        let progress = self.machine.partition().and_then(|partition| partition.progress());
        progress.is_some_and(|progress| progress.mode != Mode::Writing)
    }

    /// Proposes what waits in the intake and what the leader itself adds, as one entry, if there is room. The entry ends with the command
    /// that completes a `step` of copies.
    pub fn propose(
        &mut self,
        leader_commands: Vec<LeaderCommand>,
        step: u64,
        now: Duration,
    ) -> Result<(), Vec<LeaderCommand>> {
        if !self.may_propose(now) {
            return Err(leader_commands);
        }
        let (stamp, due) = (self.stamp(now), self.is_due(now));
        let Some(leading) = self.leading.as_mut() else { return Err(leader_commands) };
        if leading.intake.is_empty() && leader_commands.is_empty() && !due {
            return Ok(());
        }
        // Raft would refuse a large command beside others, and its sender would have to send it again. It has its turn when they are
        // committed.
        let largest = leading.intake.largest_next();
        let uncommitted = self.raw.raft.uncommitted_size();
        if largest > limits::ENTRY_BYTES_MAX
            && uncommitted > 0
            && (uncommitted + largest) as u64 > self.uncommitted_bytes_max
        {
            return Err(leader_commands);
        }
        let mut builder = BatchBuilder::new(stamp);
        let bytes_max =
            if self.id == CONTROL { limits::CONTROL_ENTRY_BYTES_MAX } else { limits::ENTRY_BYTES_MAX };
        let (estimator, mut copies) = (copies::estimator(&self.machine, step), 0);
        let admits = |command: &Bytes| {
            let has_room = copies < step;
            if has_room {
                copies += estimator.map_or(0, |partition| partition.copies_of(command));
            }
            has_room
        };
        for (stream, first, confirmed, commands) in leading.intake.take(bytes_max, admits) {
            builder.segment(stream, first, confirmed, commands.len(), &commands);
        }
        for command in &leader_commands {
            builder.leader(command.clone());
        }
        let entry = Entry { data: builder.finish(), ..Entry::default() };
        if self.raw.step(proposal(self.me, vec![entry])).is_err() {
            // Dropped: too much is uncommitted, or leadership is going. Senders go back to what was applied.
            leading.intake = Intake::default();
            self.refused_at = Some(now);
            return Err(leader_commands);
        }
        leading.copies.charge(copies, self.raw.raft.raft_log.last_index(), step);
        Ok(())
    }

    /// Proposes entries that concern sites, each with its data; false if there is no room for them now.
    pub fn propose_steps(&mut self, steps: impl IntoIterator<Item = (Step, Bytes)>, now: Duration) -> bool {
        if !self.may_propose(now) {
            return false;
        }
        let entries = steps.into_iter().map(|(step, data)| Entry {
            data,
            context: step.to_bytes(),
            ..Entry::default()
        });
        let is_taken = self.raw.step(proposal(self.me, entries.collect())).is_ok();
        if !is_taken {
            self.refused_at = Some(now);
        }
        is_taken
    }

    /// Proposes a membership change; false when one is underway or Raft refuses.
    pub fn propose_membership(&mut self, change: &ConfChangeV2) -> bool {
        let pending = self.raw.raft.has_pending_conf();
        !pending && self.raw.propose_conf_change(membership::encode(change), change.clone()).is_ok()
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

    /// Whether [`Group::persisted`] has something to release.
    pub fn waits_for_disk(&self) -> bool {
        !self.unpersisted.is_empty()
    }

    /// Readies up to this ticket are on disk.
    pub fn persisted(&mut self, ticket: u64, turn: &mut Turn) {
        let mut number = None;
        while self.unpersisted.front().is_some_and(|ready| ready.ticket <= ticket) {
            let Some(ready) = self.unpersisted.pop_front() else { break };
            number = Some(ready.number);
            self.durable_term = self.durable_term.max(ready.term);
            if let Some(index) = ready.last_entry {
                self.raw.mut_store().persisted_to(index);
            }
            turn.messages.extend(ready.messages.into_iter().map(|message| (self.id, message)));
        }
        if let Some(number) = number {
            self.raw.on_persist_ready(number);
        }
    }

    /// Everything Raft has ready: records to write, messages to send, entries to apply.
    pub fn collect(&mut self, now: Duration, wall: Option<WallTime>, turn: &mut Turn) {
        while self.has_work()
            && let Some(bytes) = self.bytes_to_apply(turn.copies_left)
        {
            self.raw.raft.set_max_committed_size_per_ready(bytes);
            let mut ready = self.raw.ready();
            turn.messages.extend(ready.take_messages().into_iter().map(|message| (self.id, message)));
            for read in ready.take_read_states() {
                if let Ok(round) = <[u8; 8]>::try_from(read.request_ctx.as_slice()) {
                    self.rounds.push_back((u64::from_le_bytes(round), read.index));
                }
            }
            let snapshot = ready.snapshot().clone();
            let committed_before = self.raw.store().hard_state().commit;
            if !snapshot.is_empty() {
                self.raw.mut_store().restore(&snapshot);
                self.members = snapshot.get_metadata().get_conf_state().clone();
                self.forget_shown();
                self.checkpoint_underway = None;
            }
            let committed = ready.take_committed_entries();
            // Until the snapshot is installed, a restart finds the log before it: an entry there that was never committed must not count
            // as committed because the snapshot goes further.
            let commit_max = if snapshot.is_empty() { u64::MAX } else { committed_before };
            let settled = self.write(&mut ready, commit_max, turn);
            let number = ready.number();
            if !snapshot.is_empty() {
                let metadata = snapshot.get_metadata();
                self.installing = true;
                turn.installs.push((self.id, Position { index: metadata.index, term: metadata.term }));
            }
            self.raw.advance_append_async(ready);
            if settled {
                self.raw.on_persist_ready(number);
            }
            self.apply(committed, turn);
            if !self.installing {
                self.raw.advance_apply_to(self.applied.index);
            }
        }
        self.time.reached(self.machine.now(), now);
        self.update_leading(now, wall);
        self.finish_rounds(turn);
        if self.has_foreign_time() {
            self.time.stand_at(self.machine.now(), now);
        } else if let Some((origin, at_once)) = self.time.origin_to_write(now, wall) {
            turn.records.push(LogRecord::ClockOrigin { group: self.id, origin });
            turn.sync |= at_once;
        }
    }

    /// How much the next ready may bring to apply; Raft gives one entry at least. `None` if the ready must wait for another turn.
    fn bytes_to_apply(&self, copies_left: u64) -> Option<u64> {
        // A node that replays its log has no lease to lose.
        let Some(partition) =
            self.machine.partition().filter(|_| self.applied.index >= self.committed_at_start)
        else {
            return Some(limits::APPLY_BYTES_MAX);
        };
        (copies_left > 0 || self.applied() >= self.committed())
            .then(|| copies::bytes_for(partition, copies_left))
    }

    /// Hands over what is to be written; true when nothing of it waits for the disk.
    fn write(&mut self, ready: &mut raft::Ready, commit_max: u64, turn: &mut Turn) -> bool {
        let entries = ready.take_entries();
        self.raw.mut_store().append(&entries);
        if let Some(first) = entries.first() {
            // These may replace entries that are still being written. When that write ends, the log has only the old ones.
            let underway = self.unpersisted.iter_mut().filter_map(|ready| ready.last_entry.as_mut());
            underway.for_each(|last| *last = (*last).min(first.index - 1));
        }
        let last_entry = entries.last().map(|entry| entry.index);
        for entry in entries {
            turn.records.push(LogRecord::Entry {
                group: self.id,
                index: LogIndex(entry.index),
                term: entry.term,
                entry_type: wire::entry_type_code(entry.get_entry_type()),
                data: entry.data,
                context: entry.context,
            });
        }
        self.keep_hard_state(ready.hs(), ready.must_sync(), commit_max, turn);
        let mut messages = ready.take_persisted_messages();
        let (number, term) = (ready.number(), self.raw.raft.term);
        // Who confirms a leader says nothing of the entries that it is writing, only that it knows no later term than one that it will not
        // forget. Leases and reads of retained messages wait for that.
        let confirms = |message: &mut Message| {
            message.get_msg_type() == MessageType::MsgHeartbeatResponse && message.term <= self.durable_term
        };
        turn.messages.extend(messages.extract_if(.., confirms).map(|message| (self.id, message)));
        if !ready.snapshot().is_empty() {
            // Released by `installed`, whatever is persisted before.
            self.unpersisted.push_back(Unpersisted { number, ticket: u64::MAX, last_entry, term, messages });
        } else if ready.must_sync() {
            turn.sync = true;
            self.unpersisted.push_back(Unpersisted {
                number,
                ticket: turn.ticket,
                last_entry,
                term,
                messages,
            });
        } else if let Some(last) = self.unpersisted.back_mut() {
            // It has no entries: those would have to be synced.
            last.number = number;
            last.messages.extend(messages);
            let surplus = last.messages.len().saturating_sub(limits::HELD_MESSAGES_MAX);
            last.messages.drain(..surplus);
        } else {
            // Nothing of this ready needs the disk, and nothing before it waits for it.
            turn.messages.extend(messages.into_iter().map(|message| (self.id, message)));
            return true;
        }
        false
    }

    /// Hands the hard state over if something is written anyway. A commit index alone is not worth a sync: it is learned again after
    /// a restart. But it goes with every entry, for memberships take effect when they are applied: whoever has the entry that leaves a
    /// joint membership in its log must know after a restart that the one that entered it is committed, or it could be elected by a
    /// majority of the membership before, beside a leader elected by one of the membership after. What is written says of no entry beyond
    /// `commit_max` that it is committed.
    fn keep_hard_state(
        &mut self,
        changed: Option<&HardState>,
        must_sync: bool,
        commit_max: u64,
        turn: &mut Turn,
    ) {
        let mut hard_state = changed.unwrap_or_else(|| self.raw.store().hard_state()).clone();
        hard_state.commit = hard_state.commit.max(self.raw.raft.raft_log.committed);
        if must_sync && (changed.is_some() || hard_state.commit > self.written_commit) {
            let commit = hard_state.commit.min(commit_max);
            self.write_hard_state(&HardState { commit, ..hard_state.clone() }, turn);
        }
        self.raw.mut_store().set_hard_state(hard_state);
    }

    fn write_hard_state(&mut self, hard_state: &HardState, turn: &mut Turn) {
        self.written_commit = hard_state.commit;
        turn.records.push(LogRecord::HardState {
            group: self.id,
            term: hard_state.term,
            vote: hard_state.vote,
            commit: hard_state.commit,
        });
    }

    /// Hands the commit index over now. Whoever has applied that a member has left must know so after a restart: in the joint membership
    /// before, it would need a majority of members that may be gone for good by then.
    fn write_commit(&mut self, turn: &mut Turn) {
        let mut hard_state = self.raw.store().hard_state().clone();
        hard_state.commit = hard_state.commit.max(self.raw.raft.raft_log.committed);
        if hard_state.commit > self.written_commit {
            turn.sync = true;
            self.write_hard_state(&hard_state, turn);
            self.raw.mut_store().set_hard_state(hard_state);
        }
    }

    fn apply(&mut self, committed: Vec<Entry>, turn: &mut Turn) {
        if committed.is_empty() {
            return;
        }
        let mut effects = Vec::new();
        let mut has_defined = false;
        let copies_before = copies::made(&self.machine);
        for entry in committed {
            assert!(entry.index == self.applied.index + 1, "an entry applied out of order");
            let index = LogIndex(entry.index);
            let is_news = entry.index > self.committed_at_start;
            self.log_bytes += entry.data.len() as u64;
            match entry.get_entry_type() {
                EntryType::EntryNormal => {
                    if let Err(error) = self.machine.apply(index, (&entry.context, &entry.data), &mut effects)
                    {
                        // Skipped here and applied elsewhere, it would make replicas differ for ever.
                        turn.stop =
                            Some(format!("entry {index} of group {} cannot be read: {error}", self.id));
                        break;
                    }
                }
                EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => {
                    self.machine.skip(index);
                    if self.apply_membership(entry.context, turn) && is_news {
                        let ConfState { voters, learners, .. } = &self.members;
                        turn.notes.push(Note::Membership(
                            self.id,
                            format!("voters {voters:?}, learners {learners:?}"),
                        ));
                    }
                }
            }
            self.applied = Position { index: entry.index, term: entry.term };
            for effect in &effects {
                has_defined |= matches!(effect, Effect::Defined(_));
                if let Effect::NodeDown { node, incarnation } = effect
                    && is_news
                    && *node != self.me
                {
                    turn.notes.push(Note::NodeDown(*node, *incarnation));
                }
                // Now and not after the turn: the entries that follow are not part of it.
                if let Effect::Cut { backup, node } = effect
                    && *node == self.me
                {
                    turn.checkpoints.push(self.checkpoint_now(Some(*backup)));
                }
            }
            turn.effects.extend(effects.drain(..).map(|effect| (self.id, effect)));
        }
        // A standby's fill replaces the partition, and its count begins anew.
        let copies = copies::made(&self.machine).saturating_sub(copies_before);
        self.copies += copies;
        turn.copies_left = turn.copies_left.saturating_sub(copies);
        if has_defined {
            // A node that restarts without a quorum needs this to know its definitions.
            self.write_commit(turn);
        }
        turn.applied.push(self.id);
    }

    /// False if Raft refuses the change because it does not fit its state, which it does on every replica alike.
    fn apply_membership(&mut self, context: Bytes, turn: &mut Turn) -> bool {
        let change = membership::decode(context).expect("a checksummed entry that this code encoded");
        let Ok(members) = self.raw.apply_conf_change(&change) else { return false };
        let raft = &mut self.raw.raft;
        if !is_member(&members, self.me.0) && raft.state == StateRole::Leader {
            // It was elected while the change was underway. Raft counts on a leader being a member.
            raft.become_follower(raft.term, 0);
        }
        self.members = members;
        self.forget_shown();
        self.write_commit(turn);
        true
    }

    fn update_leading(&mut self, now: Duration, wall: Option<WallTime>) {
        self.end_lost_leadership();
        let raft = &self.raw.raft;
        let voters = [self.members.voters.as_slice(), self.members.voters_outgoing.as_slice()];
        if self.leading.is_none()
            && raft.state == StateRole::Leader
            && self.applied.term == raft.term
            && self.time.may_lead(self.me, voters, now, wall)
        {
            self.leading =
                Some(Leading { term: raft.term, intake: Intake::default(), copies: Budget::default() });
        }
    }

    fn finish_rounds(&mut self, turn: &mut Turn) {
        while self.rounds.front().is_some_and(|(_, index)| *index <= self.applied.index) {
            if let Some((round, _)) = self.rounds.pop_front() {
                turn.reads.push((self.id, round));
            }
        }
    }

    /// Whether a snapshot is being installed.
    pub fn is_installing(&self) -> bool {
        self.installing
    }

    /// Whether there is something for `collect` to do.
    pub fn has_work(&self) -> bool {
        !self.installing && self.raw.has_ready()
    }

    /// The snapshot is installed, after everything handed over before it was persisted: this is the state now.
    pub fn installed(&mut self, machine: Machine, turn: &mut Turn) {
        if !std::mem::take(&mut self.installing) {
            return;
        }
        let position = self.raw.store().checkpoint();
        assert!(machine.applied().0 == position.index, "a snapshot of another index was installed");
        self.machine = machine;
        self.applied = position;
        (self.log_bytes, self.copies) = (0, 0);
        self.persisted(u64::MAX, turn);
        self.raw.advance_apply_to(position.index);
    }

    /// Whether a checkpoint is due: the log has grown, or a snapshot needs a newer one.
    pub fn checkpoint_due(&self) -> bool {
        let entries = self.applied.index.saturating_sub(self.checkpoint().index);
        // A program that does not speak a new level is to find it here, before it finds records of that level in the checkpoints of partitions.
        let wanted = self.raw.store().take_snapshot_wanted()
            || self.log_bytes >= limits::CHECKPOINT_LOG_BYTES
            || self.copies >= limits::CHECKPOINT_COPIES
            || entries >= limits::CHECKPOINT_ENTRIES
            || self.machine.changed_records() >= limits::CHECKPOINT_RECORDS
            || level_of(&self.machine) > self.level_written;
        self.checkpoint_underway.is_none() && !self.installing && entries > 0 && wanted
    }

    /// Takes a checkpoint of what changed since the last one; `None` when one is underway or nothing is new.
    pub fn take_checkpoint(&mut self) -> Option<Action> {
        if self.checkpoint_underway.is_some()
            || self.installing
            || self.raw.store().checkpoint().index >= self.applied.index
        {
            return None;
        }
        Some(self.checkpoint_now(None))
    }

    /// A checkpoint of what is applied, also while an earlier one is being written: they are written in order, and the
    /// last one counts.
    fn checkpoint_now(&mut self, keep_for: Option<BackupId>) -> Action {
        (self.log_bytes, self.copies) = (0, 0);
        self.level_written = level_of(&self.machine);
        self.checkpoint_underway = Some((self.applied, self.members.clone()));
        let mut conf_state = BytesMut::new();
        wire::encode_conf_state(&self.members, &mut conf_state);
        Action::Checkpoint {
            group: self.id,
            index: LogIndex(self.applied.index),
            term: self.applied.term,
            conf_state: conf_state.to_vec(),
            changes: self.machine.changes(),
            keep_for,
        }
    }

    /// The checkpoint is durable.
    pub fn checkpointed(&mut self, index: LogIndex) {
        if let Some((position, members)) = self.checkpoint_underway.take_if(|(p, _)| p.index == index.0) {
            self.raw.mut_store().set_checkpoint(position, members);
        }
    }

    /// Frees the entries in memory that are applied, that no message refers to, and that no follower lacks.
    pub fn trim_log(&mut self) {
        let raft = &self.raw.raft;
        let followed = (raft.state == StateRole::Leader).then(|| raft.prs().iter()).into_iter().flatten();
        let done = followed.map(|(_, progress)| progress.matched).fold(self.applied.index, u64::min);
        self.raw.mut_store().trim(|index| index.0 > done || self.machine.live(index));
    }

    /// The shell shortened the log.
    pub fn compacted(&mut self, position: Position) {
        self.raw.mut_store().compacted(position);
    }
}

fn proposal(me: NodeId, entries: Vec<Entry>) -> Message {
    let mut message = Message::default();
    message.set_msg_type(MessageType::MsgPropose);
    message.from = me.0;
    message.set_entries(entries.into());
    message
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
