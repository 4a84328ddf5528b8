//! Moving streams: from this node and from the outboxes of the groups it leads, to the leaders of groups; and the
//! leader's side of both.
//!
//! Owns: who is sent what. Does not: hold the queues, or tell what is applied; see `stream` and `reports`.
//! Invariants: only a leading group takes commands.
//! See: docs/decisions/0007-streams-and-outbox.md.

use core::ops::RangeInclusive;
use core::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_state::command::{Command, LeaderCommand};
use quorate_state::{CONTROL, GroupId, Incarnation, NodeId, OutboxItem, StreamId, StreamSeq};

use super::Node;
use super::clients::Op;
use crate::action::{Action, Note};
use crate::consensus::group::Group;
use crate::peer::PeerMessage;
use crate::send_windows::Traffic;
use crate::stream::{NodeStream, Offer, OutboxStream, Piece, SEND_BYTES_MAX};

impl Node {
    /// This node's stream identity.
    pub(super) fn stream_id(&self) -> StreamId {
        StreamId::Node(self.id, self.incarnation)
    }

    /// Of this node's commands for a group: the last that is known to be applied, and the last of all.
    pub fn stream_span(&self, group: GroupId) -> (StreamSeq, StreamSeq) {
        self.streams.get(&group).map_or((StreamSeq(0), StreamSeq(0)), NodeStream::span)
    }

    /// Who to send a group's commands to.
    pub(super) fn leader_of(&self, group: GroupId) -> Option<NodeId> {
        let own = self.groups.get(&group);
        let votes = own.is_some_and(|own| own.members().voters.contains(&self.id.0));
        if votes && self.control().is_none_or(|control| control.placement(group).contains(&self.id)) {
            return own.and_then(Group::leader);
        }
        // A replica that comes or goes may not hear who leads.
        let hint = self.leader_hints.get(&group).filter(|node| self.peers_up.contains(node)).copied();
        hint.or_else(|| own.and_then(Group::leader)).or_else(|| self.replica_after(group, None))
    }

    /// The first replica of a group, after one of them, that has a link to this node.
    fn replica_after(&self, group: GroupId, after: Option<NodeId>) -> Option<NodeId> {
        let placement = self.control()?.placement(group);
        let next = after.and_then(|after| placement.iter().position(|node| *node == after));
        let (before, rest) = placement.split_at(next.map_or(0, |at| at + 1));
        rest.iter().chain(before).copied().find(|node| self.peers_up.contains(node))
    }

    /// As new leader of a partition: tells the nodes without a replica, which hear nothing of elections. If the old leader fell
    /// silent, they would keep sending to it until its link times out.
    pub(super) fn announce_leadership(&mut self, group: GroupId) {
        let Some(control) = self.control().filter(|_| group != CONTROL) else { return };
        let placement = control.placement(group);
        let outside: Vec<NodeId> =
            self.peers_up.iter().copied().filter(|node| !placement.contains(node)).collect();
        for node in outside {
            self.send_leader_hint(node, group, Some(self.id));
        }
    }

    /// Answers a question that is for a group's leader: an asker without a replica has nothing else to find the leader by.
    pub(super) fn refer_to_leader(&mut self, asker: NodeId, group: GroupId) {
        let leader = self.groups.get(&group).and_then(Group::leader).filter(|leader| *leader != self.id);
        self.send_leader_hint(asker, group, leader);
    }

    /// Tells a node who leads a group, by rejecting a stream that does not exist: every level understands that.
    pub(super) fn send_leader_hint(&mut self, to: NodeId, group: GroupId, leader: Option<NodeId>) {
        let stream = StreamId::Node(to, Incarnation(0));
        self.send(to, PeerMessage::StreamReject { group, stream, expected: StreamSeq(0), leader });
    }

    /// Appends a command to this node's stream into a group.
    pub(super) fn push(&mut self, group: GroupId, command: &Command, op: Op) -> StreamSeq {
        self.push_encoded(group, encode(command), op)
    }

    /// As [`Node::push`], for a command that can wait for the next one, or for the next tick.
    pub(super) fn push_unhurried(&mut self, group: GroupId, command: &Command, op: Op) -> StreamSeq {
        self.streams.entry(group).or_default().push_unhurried(encode(command), op)
    }

    /// Appends an encoded command.
    pub(super) fn push_encoded(&mut self, group: GroupId, command: Bytes, op: Op) -> StreamSeq {
        self.streams.entry(group).or_default().push(command, op)
    }

    /// Whether a leader is known to which something can be sent at once.
    fn reachable_leader(&self, group: GroupId) -> Option<NodeId> {
        let leader = self.leader_of(group)?;
        if leader == self.id {
            self.groups.get(&group).filter(|group| group.is_leading()).map(|_| leader)
        } else {
            Some(leader).filter(|leader| self.peers_up.contains(leader))
        }
    }

    /// As [`Node::reachable_leader`], for this node's own stream. Only the active site's nodes give partitions commands.
    fn stream_leader(&self, group: GroupId) -> Option<NodeId> {
        self.reachable_leader(group).filter(|_| group == CONTROL || self.is_at_active_site())
    }

    /// As leader of a group that this site writes: sends what it has for other groups.
    pub(super) fn resume_outboxes(&mut self, id: GroupId) {
        let group = self.groups.get(&id).filter(|group| group.is_leading() && self.writes(id));
        for to in group.map(|group| group.machine().outbox_destinations()).unwrap_or_default() {
            self.open_outbox(id, to);
        }
    }

    pub(super) fn open_outbox(&mut self, from: GroupId, to: GroupId) {
        self.outboxes.entry((from, to)).or_insert_with(|| {
            let mut outbox = OutboxStream::default();
            outbox.step_to((to == CONTROL).then_some(StreamSeq(0)));
            outbox
        });
    }

    /// A group has applied entries, which may have added to its outboxes.
    pub(super) fn wake_outboxes(&mut self, from: GroupId) {
        self.outboxes.range_mut(outboxes_of(from)).for_each(|(_, outbox)| outbox.is_drained = false);
    }

    /// A group has begun or ended a reign, or a fill.
    pub(super) fn turned(&mut self, id: GroupId) {
        if self.writes(id) {
            return self.resume_outboxes(id);
        }
        self.outboxes.retain(|(from, _), _| *from != id);
        self.forget_site_work(id);
        if let Some(leading) = self.groups.get_mut(&id).and_then(Group::leading) {
            leading.intake.retain(|stream| is_own(id, stream));
        }
    }

    /// A standby follows entries that depend on each other one commit after another, and so hardly gains on groups that exchange
    /// commands all the time. While it is behind, they do so once in a tick, and it follows each tick's worth together.
    /// Outboxes to control always move in steps: what nobody waits for is worth one entry in a tick, not one for each SUBSCRIBE.
    pub(super) fn tick_outboxes(&mut self) {
        let is_in_steps = self.standby_is_behind();
        for ((from, to), outbox) in &mut self.outboxes {
            let group = self.groups.get(from).filter(|_| is_in_steps || *to == CONTROL);
            outbox.step_to(group.map(|group| group.machine().outbox_last(*to)));
        }
    }

    pub(super) fn send_streams(&mut self, now: Duration) {
        let stream_id = self.stream_id();
        let mut targets: Vec<(GroupId, NodeId)> = self
            .streams
            .iter()
            .filter(|(_, stream)| stream.holds_commands())
            .filter_map(|(group, _)| self.stream_leader(*group).map(|leader| (*group, leader)))
            .collect();
        targets.sort_unstable_by_key(|&(group, leader)| self.stream_rank(leader, group, stream_id));
        for (group, leader) in targets {
            while self.may_stream(leader, group, stream_id)
                && let Some(piece) =
                    self.streams.get_mut(&group).and_then(|stream| stream.next_piece(leader, now))
            {
                self.send_piece(leader, group, stream_id, piece);
            }
        }
        self.send_outboxes(now);
    }

    /// Whether the link to a group's leader takes another piece. Control never waits for a send window.
    fn may_stream(&self, leader: NodeId, group: GroupId, stream: StreamId) -> bool {
        group == CONTROL || self.windows.is_open((leader, traffic_of(group, stream).0))
    }

    /// Sorts streams so that those on one link take turns.
    fn stream_rank(&self, leader: NodeId, group: GroupId, stream: StreamId) -> (bool, u64) {
        let (traffic, source) = traffic_of(group, stream);
        self.windows.rank((leader, traffic), source)
    }

    fn send_piece(&mut self, leader: NodeId, group: GroupId, stream: StreamId, piece: Piece) {
        let Piece { first, confirmed, commands } = piece;
        if group != CONTROL {
            let (traffic, source) = traffic_of(group, stream);
            self.windows.charge((leader, traffic), source, commands.iter().map(Bytes::len).sum());
        }
        self.send(leader, PeerMessage::StreamAppend { group, stream, first, confirmed, commands });
    }

    fn send_outboxes(&mut self, now: Duration) {
        let mut unapplied = Vec::new();
        for (&(from, to), outbox) in self.outboxes.iter_mut().filter(|(_, outbox)| !outbox.is_drained) {
            let last = self.groups.get(&from).map(|group| group.machine().outbox_last(to));
            outbox.is_drained = last.is_none_or(|last| last <= outbox.applied());
            unapplied.extend((!outbox.is_drained).then_some((from, to)));
        }
        let reachable =
            unapplied.into_iter().filter_map(|(from, to)| Some((from, to, self.reachable_leader(to)?)));
        let mut reachable: Vec<(GroupId, GroupId, NodeId)> = reachable.collect();
        reachable
            .sort_unstable_by_key(|&(from, to, leader)| self.stream_rank(leader, to, StreamId::Group(from)));
        for (from, to, leader) in reachable {
            if !self.may_stream(leader, to, StreamId::Group(from)) {
                continue;
            }
            let Some(outbox) = self.outboxes.get_mut(&(from, to)) else { continue };
            let Some(group) = self.groups.get(&from) else { continue };
            // An earlier leader may have got further. A deposed leader of `to` that asks for those commands must not be answered in a loop.
            outbox.known_to_be_applied(group.machine().outbox_span(to).0, now);
            let Some(start) = outbox.read_from(leader, now) else { continue };
            let confirmed = outbox.applied();
            let last = group.machine().outbox_last(to);
            if start <= last && start > outbox.last_due(last, group.machine().outbox_awaited(to)) {
                continue;
            }
            let commands = group.machine().outbox(to, start, SEND_BYTES_MAX);
            let Some(first) = commands.first().map(|(first, _)| *first) else {
                continue;
            };
            let commands: Vec<Bytes> =
                commands.into_iter().map_while(|(_, item)| self.outbox_command(from, item)).collect();
            if commands.is_empty() {
                if let Some(outbox) = self.outboxes.get_mut(&(from, to)) {
                    outbox.pause(now);
                }
                continue;
            }
            let last = StreamSeq(first.0 + commands.len() as u64 - 1);
            if let Some(outbox) = self.outboxes.get_mut(&(from, to)) {
                outbox.sent_to(last);
            }
            self.send_piece(leader, to, StreamId::Group(from), Piece { first, confirmed, commands });
        }
    }

    /// The command as the destination gets it. `None`, and a note, when the message it ends with cannot be read here: what
    /// follows waits, and is tried again.
    fn outbox_command(&mut self, from: GroupId, item: OutboxItem) -> Option<Bytes> {
        let (head, message) = match item {
            OutboxItem::Command(command) => return Some(command),
            OutboxItem::Message { head, message } => (head, message),
        };
        let Some(body) = self.body(from, message) else {
            self.actions.push_back(Action::Note(Note::BodyUnreadable(from, message.index)));
            return None;
        };
        let mut command = BytesMut::with_capacity(head.len() + body.len());
        command.put_slice(&head);
        command.put_slice(&body);
        Some(command.freeze())
    }

    /// Whether a stream has something that could be sent now.
    pub(super) fn streams_waiting(&self, now: Duration) -> bool {
        let own = self.streams.iter().any(|(group, stream)| {
            stream.holds_commands()
                && self.stream_leader(*group).is_some_and(|leader| {
                    stream.has_unsent(leader, now) && self.may_stream(leader, *group, self.stream_id())
                })
        });
        own || self.outboxes.iter().filter(|(_, outbox)| !outbox.is_drained).any(|((from, to), outbox)| {
            let Some(machine) = self.groups.get(from).map(Group::machine) else { return false };
            let last = outbox.last_due(machine.outbox_last(*to), machine.outbox_awaited(*to));
            outbox.applied() < last
                && self.reachable_leader(*to).is_some_and(|leader| {
                    outbox.has_unsent(leader, last, now)
                        && self.may_stream(leader, *to, StreamId::Group(*from))
                })
        })
    }

    /// Whether a group that this node leads would take an entry now, and there is something for one.
    pub(super) fn proposals_waiting(&self, now: Duration) -> bool {
        let news = |group: &Group| {
            let id = group.id();
            let mut outboxes = self.outboxes.range(outboxes_of(id));
            outboxes.any(|((_, to), outbox)| outbox.has_news(group.machine().outbox_awaited(*to)))
                || (id == CONTROL && !self.losses.unproposed.is_empty())
        };
        let waits = |group: &Group| group.may_propose(now) && (group.has_proposals(now) || news(group));
        let mut groups = self.proposers().filter_map(|id| self.groups.get(&id));
        groups.any(|group| self.disk.admits_proposal(group, now) && waits(group))
    }

    /// The groups led here that may have something for an entry.
    fn proposers(&self) -> impl Iterator<Item = GroupId> {
        let has_news = self.outboxes.values().any(OutboxStream::has_unreported);
        self.leads.iter().copied().filter(move |&id| {
            self.groups.is_awake(id)
                || (has_news
                    && self.outboxes.range(outboxes_of(id)).any(|(_, outbox)| outbox.has_unreported()))
                || (id == CONTROL && !self.losses.unproposed.is_empty())
        })
    }

    /// As leader: a piece of a stream arrives.
    pub(super) fn stream_append(&mut self, from: NodeId, id: GroupId, stream: StreamId, piece: Piece) {
        let leader = self.groups.get(&id).and_then(Group::leader).filter(|leader| *leader != self.id);
        let is_open = is_own(id, stream) || self.writes(id);
        let is_unhurried = self.is_unhurried(stream, &piece);
        let taken = self.groups.get_mut(&id).filter(|_| is_open).and_then(Group::leading_and_machine);
        let reject = match taken {
            None => Some((StreamSeq(0), leader)),
            Some((leading, machine)) => {
                let can_wait = is_unhurried && !leading.intake.is_due();
                match leading.intake.offer(stream, piece, machine.stream_applied(stream), from) {
                    Offer::Taken => {
                        if can_wait {
                            leading.intake.set_aside();
                        }
                        None
                    }
                    Offer::Known => {
                        self.tell_applied(id);
                        None
                    }
                    Offer::Gap(expected) => Some((expected, None)),
                }
            }
        };
        if let Some((expected, leader)) = reject {
            self.send(from, PeerMessage::StreamReject { group: id, stream, expected, leader });
        }
    }

    pub(super) fn stream_rejected(
        &mut self,
        from: NodeId,
        group: GroupId,
        stream: StreamId,
        expected: StreamSeq,
        leader: Option<NodeId>,
        now: Duration,
    ) {
        let hint = match leader {
            None if expected.0 != 0 => Some(from),
            // It does not lead and knows no leader: another one may.
            None => self.replica_after(group, Some(from)),
            leader => leader,
        };
        if let Some(hint) = hint {
            self.leader_hints.insert(group, hint);
        }
        match stream {
            StreamId::Group(source) => {
                if let Some(outbox) = self.outboxes.get_mut(&(source, group)) {
                    outbox.rejected(expected, now);
                }
            }
            StreamId::Node(..) if stream == self.stream_id() => {
                if let Some(sender) = self.streams.get_mut(&group) {
                    sender.rejected(expected, now);
                }
            }
            StreamId::Node(..) => {}
        }
    }

    /// As leader of groups: proposes what has gathered, one entry per group.
    pub(super) fn propose(&mut self, now: Duration) {
        let leads: Vec<GroupId> = self.proposers().collect();
        let step = self.copies_per_step();
        for id in leads {
            let Some(group) = self.groups.get_mut(&id) else { continue };
            if !self.disk.admits_proposal(group, now) {
                continue;
            }
            let mut news: Vec<LeaderCommand> = self
                .outboxes
                .range_mut(outboxes_of(id))
                .filter_map(|((_, to), outbox)| {
                    let seq = outbox.take_news(group.machine().outbox_awaited(*to))?;
                    Some(LeaderCommand::OutboxApplied { to: *to, seq })
                })
                .collect();
            if id == CONTROL {
                let lost = self.losses.unproposed.drain(..);
                news.extend(lost.map(|(node, incarnation)| LeaderCommand::NodeLost { node, incarnation }));
            }
            let Err(kept) = group.propose(news, step, &mut self.windows, now) else { continue };
            for command in kept {
                match command {
                    LeaderCommand::OutboxApplied { to, .. } => {
                        if let Some(outbox) = self.outboxes.get_mut(&(id, to)) {
                            outbox.keep_news();
                        }
                    }
                    LeaderCommand::NodeLost { node, incarnation } => {
                        self.losses.unproposed.push((node, incarnation));
                    }
                    LeaderCommand::Tick | LeaderCommand::Takeover(_) | LeaderCommand::Mirror(_) => {}
                }
            }
        }
    }
}

/// The send window of a stream into a group, and the stream's number among the sources there.
fn traffic_of(group: GroupId, stream: StreamId) -> (Traffic, u64) {
    match stream {
        StreamId::Node(..) => (Traffic::Commands, group.0.into()),
        StreamId::Group(from) => (Traffic::Outboxes, u64::from(from.0) << 32 | u64::from(group.0)),
    }
}

/// The keys of a group's outboxes.
fn outboxes_of(from: GroupId) -> RangeInclusive<(GroupId, GroupId)> {
    (from, CONTROL)..=(from, GroupId(u32::MAX))
}

pub(super) fn encode(command: &Command) -> Bytes {
    let mut encoded = BytesMut::with_capacity(command.encoded_len());
    command.encode(&mut encoded);
    encoded.freeze()
}

/// Whether a stream into a group concerns this site alone, so that a standby takes it too.
fn is_own(group: GroupId, stream: StreamId) -> bool {
    group == CONTROL && matches!(stream, StreamId::Node(..))
}
