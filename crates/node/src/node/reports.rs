//! How the sender of a stream learns what is applied, and with which replies.
//!
//! Owns: the leader's reports, and reading the replies that they leave out from this node's replica. Does not: send commands; see `streams`.
//! Invariants: replies come from applied state; a sender takes nothing for applied before the leader has reported it.
//! Limits: `REPORTED_LISTS_PER_WINDOW`; a replica is awaited until the next tick. See: docs/decisions/0098-large-replies-stay-off-the-link.md.

use core::time::Duration;

use quorate_state::control::REPLIES_AFTER_LEVEL;
use quorate_state::{CONTROL, GroupId, NodeId, Reply, StreamId, StreamSeq};

use super::Node;
use crate::consensus::group::Group;
use crate::limits::REPORTED_LISTS_PER_WINDOW;
use crate::peer::PeerMessage;
use crate::stream::{News, Report};

impl Node {
    /// As leader: tells the senders of streams what is applied.
    pub(super) fn tell_applied(&mut self, id: GroupId) {
        let Some((leading, machine)) = self.groups.get_mut(&id).and_then(Group::leading_and_machine) else {
            return;
        };
        for news in leading.intake.take_news(|stream| machine.stream_applied(stream)) {
            let Some(group) = self.groups.get(&id) else { return };
            let (Report { after, applied, replies }, stream) = (self.report_of(group, news), news.stream);
            let message = PeerMessage::StreamApplied { group: id, stream, after, applied, replies };
            if matches!(stream, StreamId::Node(..)) && id != CONTROL {
                self.send_mirrored(id, news.via, message);
            } else {
                self.send(news.via, message);
            }
        }
    }

    fn report_of(&self, group: &Group, news: News) -> Report {
        let News { stream, via, after, applied, asks_again } = news;
        let replies = group.machine().stream_replies(stream, after);
        if self.control().is_none_or(|control| control.level() < REPLIES_AFTER_LEVEL) {
            return Report { after: None, applied, replies };
        }
        let is_large =
            listed_bytes(&replies) > self.config.memory.send_window_bytes / REPORTED_LISTS_PER_WINDOW;
        if is_large && !asks_again && via != self.id && keeps_up(group, via) {
            Report { after: Some(applied), applied, replies: Vec::new() }
        } else {
            Report { after: Some(after), applied, replies }
        }
    }

    pub(super) fn stream_applied(
        &mut self,
        from: NodeId,
        group: GroupId,
        stream: StreamId,
        report: Report,
        now: Duration,
    ) {
        match stream {
            StreamId::Group(source) => {
                if let Some(outbox) = self.outboxes.get_mut(&(source, group)) {
                    outbox.applied_to(report.applied, now);
                }
            }
            StreamId::Node(..) if stream == self.stream_id() => {
                self.leader_hints.insert(group, from);
                self.take_report(group, report, now);
                self.read_replies(group, now);
            }
            // An earlier incarnation of this node: nobody waits any more.
            StreamId::Node(..) => {}
        }
    }

    /// Reads the replies that the groups which have just applied entries were awaited for.
    pub(super) fn read_awaited_replies(&mut self, now: Duration) {
        for at in 0..self.turn.applied.len() {
            if let Some(group) = self.turn.applied.get(at).copied() {
                self.read_replies(group, now);
            }
        }
    }

    /// Takes the replies that the leader has left out from this node's replica, if that has got so far.
    fn read_replies(&mut self, id: GroupId, now: Duration) {
        let Some(sender) = self.streams.get(&id) else { return };
        let Some(applied) = sender.awaits_replica() else { return };
        let (stream, (after, _)) = (self.stream_id(), sender.span());
        let machine = self.groups.get(&id).map(Group::machine);
        if let Some(machine) = machine.filter(|machine| machine.stream_applied(stream) >= applied) {
            let replies = machine.stream_replies(stream, after);
            self.take_report(id, Report { after: Some(after), applied, replies }, now);
        }
    }

    fn take_report(&mut self, group: GroupId, report: Report, now: Duration) {
        let Some(sender) = self.streams.get_mut(&group) else { return };
        for done in sender.applied_to(report, now) {
            self.op_done(group, done, now);
        }
    }
}

/// The bytes that resumed sessions' subscriptions take in these replies. All other replies are small.
fn listed_bytes(replies: &[(StreamSeq, Reply)]) -> usize {
    let lists = replies.iter().filter_map(|(_, reply)| match reply {
        Reply::Connected { subscriptions, .. } => Some(subscriptions.bytes()),
        _ => None,
    });
    lists.sum()
}

/// Whether a node's replica lacks at most the last applied entry. The quorum's other follower may have been only a moment faster.
fn keeps_up(group: &Group, node: NodeId) -> bool {
    group.progress().iter().any(|(member, matched)| *member == node && matched.0 + 1 >= group.applied().0)
}
