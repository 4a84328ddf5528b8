//! `acknowledge = "both"`: what leaves the active site only when the standby has it too.
//!
//! Owns: held answers and deliveries, and the way of the rule from control into every group. Does not: hear the standby; see `feed`.
//! Invariants: a leader follows the rule in its group's own log, because its replica of control may be behind; the standing says that
//! the site is mirrored only when the standby has that entry of every group; no subscriber sees a QoS 2 packet identifier that the
//! standby lacks.
//! Limits: `SITE_HELD_MAX` answers of a group; one record for a session, whose messages stay in its partition.
//! Spec: contract D17. See: docs/decisions/0080-each-group-logs-the-mirror-rule.md.

use std::collections::{BTreeMap, VecDeque};

use quorate_codec::QoS;
use quorate_state::effect::Deliver;
use quorate_state::site::{MirrorEpoch, Mode, Role, SiteCommand, Standing};
use quorate_state::{DeliverySeq, GroupId, LogIndex, NodeId, Owner, SessionId};

use super::Node;
use crate::limits::SITE_HELD_MAX;
use crate::peer::PeerMessage;

/// What the leader of one group holds until the standby has reached a position. The queues are in the order of positions.
#[derive(Default)]
pub(super) struct Held {
    /// When full the oldest are dropped, and asked for again.
    answers: VecDeque<(LogIndex, NodeId, PeerMessage)>,
    /// Sessions, each with its last delivery at that position.
    sessions: VecDeque<(LogIndex, SessionId, Last)>,
    /// The first delivery of each of them that was not sent.
    unsent: BTreeMap<SessionId, DeliverySeq>,
    /// Released sessions whose deliveries are still to be sent, and the last one that the standby has.
    confirmed: BTreeMap<SessionId, Last>,
}

/// Each connection counts its deliveries from 1.
type Last = (Owner, DeliverySeq);

impl Node {
    /// Sends a message that acknowledges what a group has applied: at once, or when the standby has that too.
    pub(in crate::node) fn send_mirrored(&mut self, group: GroupId, to: NodeId, message: PeerMessage) {
        let Some(position) = self.awaited_position(group) else {
            self.release_held(group);
            return self.send(to, message);
        };
        let answers = &mut self.site.held.entry(group).or_default().answers;
        if answers.len() >= SITE_HELD_MAX {
            answers.pop_front();
        }
        answers.push_back((position, to, message));
    }

    /// Holds a QoS 2 delivery that the standby may lack, and those behind it; says whether it did. After a promotion another message
    /// would get the same packet identifier, and the subscriber would drop that one as a repeat.
    pub(in crate::node) fn hold_for_standby(&mut self, group: GroupId, deliver: &Deliver) -> bool {
        let Deliver { session, owner, seq, qos, .. } = *deliver;
        if let Some(held) = self.site.held.get_mut(&group) {
            if let Some(first) = held.unsent.get_mut(&session) {
                *first = seq.min(*first);
                return true;
            }
            if held.confirmed.get(&session).is_some_and(|&(of, last)| of == owner && seq <= last) {
                return false;
            }
        }
        let Some(position) = (qos == QoS::ExactlyOnce).then(|| self.awaited_position(group)).flatten() else {
            return false;
        };
        // Without one, a later entry has ended the connection.
        if let Some(last) =
            self.read_led(group, |partition| partition.inflight_of_session(session, seq).last())
        {
            let held = self.site.held.entry(group).or_default();
            held.sessions.push_back((position, session, (last.owner, last.seq)));
            held.unsent.insert(session, seq);
        }
        true
    }

    /// Nothing of a session is postponed any more.
    pub(in crate::node) fn forget_confirmed(&mut self, group: GroupId, session: SessionId) {
        if let Some(held) = self.site.held.get_mut(&group) {
            held.confirmed.remove(&session);
        }
    }

    /// Lets go of what the standby has, and of everything if the group no longer waits for it.
    pub(super) fn release_held(&mut self, group: GroupId) {
        let Some(mut held) = self.site.held.remove(&group) else { return };
        let has_ended = self.written(group).is_some_and(|here| !here.mirror.is_on());
        let there = self.standby_has(group);
        let is_due =
            |position: &LogIndex| has_ended || there.is_some_and(|there| *position <= there.position);
        let due = held.sessions.partition_point(|(position, ..)| is_due(position));
        for (_, session, last) in held.sessions.drain(..due) {
            held.confirmed.insert(session, last);
            if let Some(first) = held.unsent.remove(&session) {
                self.pace.postpone((group, session), first);
            }
        }
        let due = held.answers.partition_point(|(position, ..)| is_due(position));
        let answers: Vec<_> = held.answers.drain(..due).collect();
        if !has_ended {
            self.site.held.insert(group, held);
        }
        for (_, to, message) in answers {
            self.send(to, message);
        }
    }

    /// As leader of the active site's control: the next step towards the configured rule.
    pub(super) fn next_mirror_command(&self, ours: &Standing, waits_for_both: bool) -> Option<SiteCommand> {
        if ours.mirror.is_on() != waits_for_both {
            return (!waits_for_both || self.standby_is_close())
                .then_some(SiteCommand::Mirror(waits_for_both));
        }
        let has_rule =
            |group| self.standby_has(GroupId(group)).is_some_and(|there| there.mirror == ours.mirror);
        (waits_for_both && !ours.is_mirrored && (0..=self.config.cluster.partitions).all(has_rule))
            .then_some(SiteCommand::Mirrored(ours.mirror))
    }

    /// Control's rule, if a group's log does not have it yet. Epochs of different reigns do not compare.
    pub(super) fn unlogged_epoch(&self, group: GroupId) -> Option<MirrorEpoch> {
        let (ours, here) = (self.standing()?, self.written(group)?);
        let is_in_reign =
            ours.role == Role::Active && here.mode == Mode::Writing && here.reign.term == ours.term;
        (is_in_reign && here.mirror < ours.mirror).then_some(ours.mirror)
    }

    /// The group's position, if it waits for the standby and that is not there yet.
    fn awaited_position(&self, group: GroupId) -> Option<LogIndex> {
        let here = self.written(group).filter(|here| here.mirror.is_on())?;
        self.standby_has(group).is_none_or(|there| there.position < here.position).then_some(here.position)
    }
}
