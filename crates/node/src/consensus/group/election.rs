//! When a replica campaigns, whom it may elect, and when its leadership begins and ends.
//!
//! Owns: the election timeout. Does not: choose who should lead; see `node::leadership`.
//! Invariants: only a leader that has applied an entry of its own term is `leading`. Spec: Raft, chapters 3.4, 3.10 and 9.6.

use core::time::Duration;

use quorate_state::NodeId;
use raft::StateRole;
use raft::eraftpb::{Message, MessageType};

use super::{Group, Leading};
use crate::consensus::log::Position;
use crate::consensus::time::WallTime;
use crate::copies::Budget;
use crate::limits;
use crate::stream::Intake;

/// Election jitter from a seed, so that a run repeats.
pub(super) struct Jitter {
    state: u64,
    term: u64,
    pub(super) is_heir: bool,
}

impl Jitter {
    pub(super) fn new(seed: u64) -> Self {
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
    pub(super) fn apply_jitter(&mut self) {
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

    /// Campaigns at that time, if there is no leader now and none then.
    pub fn campaign_if_leaderless_at(&mut self, at: Duration) {
        if self.is_leaderless() {
            self.campaign_at = Some(at);
        }
    }

    /// A candidate does not count: another campaign would throw away the votes that it awaits.
    pub(super) fn is_leaderless(&self) -> bool {
        let raft = &self.raw.raft;
        raft.leader_id == 0 && matches!(raft.state, StateRole::Follower | StateRole::PreCandidate)
    }

    /// From now on this replica votes for nobody who lacks this committed entry, and does not become leader while it lacks it itself: it
    /// may have been among those that made it committed, and have lost it.
    pub fn elect_none_without(&mut self, committed: Position) {
        self.committed_elsewhere = committed;
    }

    /// What would help somebody to be elected who lacks what is known to be committed.
    pub(super) fn elects_who_lacks(&self, message: &Message) -> bool {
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

    pub(super) fn update_leading(&mut self, now: Duration, wall: Option<WallTime>) {
        self.end_lost_leadership();
        let raft = &self.raw.raft;
        let voters = [self.members.voters.as_slice(), self.members.voters_outgoing.as_slice()];
        if self.leading.is_none()
            && raft.state == StateRole::Leader
            && self.applied.term == raft.term
            && self.time.may_lead(self.me, voters, now, wall)
        {
            self.leading = Some(Leading {
                term: raft.term,
                intake: Intake::default(),
                copies: Budget::default(),
                successor: None,
            });
        }
    }

    /// Raft may have stepped down since the last `collect`; it would forward a proposal made now, under a stamp that
    /// is no longer ours to give.
    pub(super) fn end_lost_leadership(&mut self) {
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

    /// Whether this node leads because the leader before it handed leadership over, and not because a leader was missed.
    pub fn was_handed_over(&self) -> bool {
        self.leading.as_ref().is_some_and(|leading| leading.term == self.handed_term)
    }

    /// Asks the member that is to lead for a sign of life.
    pub fn ask_successor(&mut self, member: NodeId) {
        if let Some(leading) = &mut self.leading {
            leading.successor = Some(member);
            self.raw.ping();
        }
    }

    /// Whether this message is the first answer since [`Group::ask_successor`]. A request does not show that the member hears its leader.
    pub fn take_successors_answer(&mut self, message: &Message) -> bool {
        let is_answer = matches!(
            message.get_msg_type(),
            MessageType::MsgHeartbeatResponse | MessageType::MsgAppendResponse
        );
        let leading = self.leading.as_mut().filter(|leading| is_answer && leading.term == message.term);
        leading.and_then(|leading| leading.successor.take_if(|member| member.0 == message.from)).is_some()
    }

    /// Moves leadership to a member. Nothing is proposed until it leads, or an election timeout has passed.
    pub fn transfer(&mut self, to: NodeId) {
        self.raw.transfer_leader(to.0);
    }

    /// Gives up a transfer to this member, which Raft would do only after an election timeout.
    pub fn cancel_transfer(&mut self, to: NodeId) {
        if self.raw.raft.lead_transferee == Some(to.0) {
            self.raw.raft.abort_leader_transfer();
        }
    }

    /// Whether a transfer is underway.
    pub fn transferring(&self) -> bool {
        self.raw.raft.lead_transferee.is_some()
    }
}
