//! One turn of a node: passes over its groups until nothing is left to do, and then the actions for the shell.
//!
//! Owns: the order of work in a pass, and what each effect of an entry leads to.
//! Invariants: most passes concern one message, so a part with nothing to do returns before it builds or walks anything.
//! Limits: `PASSES_PER_TURN_MAX`, one step of copies, `RETAINED_EXAMINED_PER_TURN_MAX`. See: docs/decisions/0076-copies-are-made-in-steps.md.

use core::time::Duration;

use quorate_state::{CONTROL, Effect, GroupId, LogIndex, NodeId};
use raft::eraftpb::MessageType;

use super::Node;
use super::lease::LeaseTable;
use crate::action::{Action, Note};
use crate::consensus::group::Group;
use crate::consensus::wire;
use crate::limits;
use crate::peer::PeerMessage;
use crate::send_windows::Traffic;

impl Node {
    /// Does what the events of this batch made possible. What is left when that takes long is for the next turn: see
    /// [`Node::has_work`].
    pub fn turn(&mut self, now: Duration) {
        self.now = now;
        self.turn.copies_left = self.copies_per_step();
        self.pace.begin_turn(self.copies_per_step());
        self.retained.begin_turn();
        // Each pass may hand this node messages to itself.
        for _ in 0..limits::PASSES_PER_TURN_MAX {
            self.move_line();
            self.send_streams(now);
            self.request_awaited_lease(now);
            self.deliver_to_self(now);
            self.replicate();
            self.propose(now);
            self.turn_site(now);
            self.start_rounds();
            self.move_barrier();
            let is_last = self.turn.copies_left == 0 || self.retained.has_searched_enough();
            self.collect(now);
            self.tell_time_news();
            self.finish_pass(now);
            // A change of membership may have added a follower, or an entry.
            self.replicate();
            self.is_settled = !self.has_work_for_a_pass();
            if self.is_settled {
                // The other site is fed from entries that are applied.
                if self.config.site.is_none() {
                    self.groups.awake_mut().for_each(Group::trim_log);
                }
                self.groups.settle();
                break;
            }
            if is_last {
                break;
            }
        }
        self.tell_granted();
        self.emit();
    }

    /// Serves the followers that are behind. This comes before new entries, which could otherwise take every window.
    fn replicate(&mut self) {
        let behind =
            self.groups.awake().flat_map(|group| group.followers_behind().map(|to| (group.id(), to)));
        let mut behind: Vec<(GroupId, NodeId)> = behind.collect();
        behind.sort_unstable_by_key(|&(id, to)| (to, self.windows.rank((to, Traffic::Entries), id.0)));
        for (id, to) in behind {
            if let Some(group) = self.groups.get_mut(&id) {
                group.replicate(to, &mut self.windows);
            }
        }
    }

    /// Takes what Raft has ready, from control first, and from the partitions in rotation.
    fn collect(&mut self, now: Duration) {
        let (wall, last) = (self.wall_time_for_pass(), self.copied_last);
        for first in [true, false] {
            let is_next = |group: &&mut Group| first == (group.id() == CONTROL || group.id() > last);
            for group in self.groups.awake_mut().filter(is_next) {
                let had_copies = self.turn.copies_left > 0;
                group.collect(now, wall, &mut self.turn);
                if had_copies && self.turn.copies_left == 0 {
                    self.copied_last = group.id();
                }
            }
        }
    }

    /// Whether another turn would do something although nothing has happened since the last: the shell is to call it as soon as it has
    /// carried out the actions, and taken in what has come meanwhile.
    pub fn has_work(&self) -> bool {
        debug_assert!(!(self.is_settled && self.has_work_for_a_pass()), "work without an event");
        !self.is_settled && self.has_work_for_a_pass()
    }

    fn has_work_for_a_pass(&self) -> bool {
        !self.to_self.is_empty()
            || self.groups.awake().any(Group::has_work)
            || self.line_can_move()
            || self.streams_waiting(self.now)
            || self.proposals_waiting(self.now)
            || self.rounds_waiting()
            || self.lease_awaited(self.now)
            || self.wall_clock_is_new()
            || self.connections.subscribes.has_work()
            || self.flushes.has_work()
            || self.retained_bounds.has_ready()
            || self.retained.has_work(&self.windows)
            || self.pace.has_work()
            || self.pulls_can_move()
            || self.site_has_work()
    }

    fn finish_pass(&mut self, now: Duration) {
        if let Some(reason) = self.turn.stop.take() {
            self.stop(&reason);
        }
        self.note_leadership(now);
        self.read_awaited_replies(now);
        if !self.turn.notes.is_empty() {
            self.actions.extend(self.turn.notes.drain(..).map(Action::Note));
        }
        let effects = std::mem::take(&mut self.turn.effects);
        for (group, effect) in effects {
            self.effect(group, effect);
        }
        self.resume_deliveries();
        self.flush_deliveries();
        self.send_pulls(now);
        if std::mem::take(&mut self.wills_due) {
            self.route_wills(now);
        }
        self.follow_hand_overs(now);
        for (group, round) in std::mem::take(&mut self.turn.reads) {
            self.round_done(group, round, now);
        }
        let mut applied = std::mem::take(&mut self.turn.applied);
        applied.sort_unstable();
        applied.dedup();
        for group in &applied {
            self.beat.stir(now);
            self.wake_outboxes(*group);
            self.tell_applied(*group);
            self.site_applied(*group);
        }
        if applied.contains(&CONTROL) {
            self.control_applied();
        }
        self.answer_retained();
        self.move_outbox_flushes(now);
        self.answer_flushes(now);
        self.move_subscribes(now);
        self.answer_definitions();
        self.answer_flows();
        self.resume_retained(now);
    }

    fn effect(&mut self, group: GroupId, effect: Effect) {
        let leading = self.groups.get(&group).is_some_and(Group::is_leading);
        match effect {
            // Told by `tell_applied`, from the state, so that none is forgotten.
            Effect::Reply { .. } => {}
            Effect::Deliver(deliver) if leading => self.deliver(group, deliver),
            Effect::Close { owner, reason, .. } if leading => self.close_displaced(owner, reason),
            Effect::WillsDue if leading => self.wills_due = true,
            Effect::WillsSettled { client } => {
                self.actions.extend(leading.then_some(Action::HurryNotices));
                self.wills_settled(group, client);
            }
            Effect::Outbox { to } if leading && self.writes(group) => self.open_outbox(group, to),
            Effect::HoldEnded if leading => {
                // What was confirmed meanwhile was not forgotten.
                self.outboxes
                    .iter_mut()
                    .filter(|((from, _), _)| *from == group)
                    .for_each(|(_, outbox)| outbox.keep_news());
            }
            Effect::Dropped { reason, count } if leading => {
                self.actions.push_back(Action::Dropped(reason, count));
            }
            Effect::FlowDropped { session, position } if leading => {
                self.flow_dropped(group, session, position)
            }
            Effect::Deliver(_)
            | Effect::FlowDropped { .. }
            | Effect::Close { .. }
            | Effect::WillsDue
            | Effect::Outbox { .. }
            | Effect::HoldEnded
            | Effect::Dropped { .. } => {}
            // Carried out when it was applied.
            Effect::Cut { .. } => {}
            Effect::RouteChanged { filter, target, added } => {
                self.actions.push_back(Action::Route { filter, target, added });
            }
            Effect::Defined(update) => self.actions.push_back(Action::Definitions(update)),
            Effect::Turned => self.turned(group),
            Effect::Replaced => {
                self.publish_routes();
                self.publish_definitions();
                self.heed_control();
            }
            Effect::MembershipChanged => {
                self.publish_peers();
                self.adopt_groups();
                self.heed_control();
            }
            Effect::NodeDown { node, incarnation } => self.node_down(node, incarnation),
        }
    }

    /// Leaderships that began or ended in this pass.
    fn note_leadership(&mut self, now: Duration) {
        if self.groups.awake().all(|group| group.is_leading() == self.leads.contains(&group.id()))
            && self.leads.iter().all(|id| self.groups.contains_key(id))
        {
            return;
        }
        let leads = self.groups.values().filter(|group| group.is_leading()).map(Group::id).collect();
        let before = std::mem::replace(&mut self.leads, leads);
        for group in before.difference(&self.leads.clone()) {
            self.outboxes.retain(|(from, _), _| from != group);
            self.retained.leadership_ended(*group);
            self.forget_site_work(*group);
            if *group == CONTROL {
                self.lease_table = None;
            }
            let term = self.groups.get(group).map_or(0, Group::term);
            self.actions.push_back(Action::Note(Note::NotLeading(*group, term)));
        }
        for group in self.leads.clone().difference(&before) {
            self.leadership_began(*group, now);
        }
    }

    fn leadership_began(&mut self, id: GroupId, now: Duration) {
        let Some(group) = self.groups.get(&id) else { return };
        let (term, handed_over) = (group.term(), group.was_handed_over());
        self.resume_outboxes(id);
        if id == CONTROL {
            self.lease_table = Some(LeaseTable::new(now));
            self.losses.leadership_began();
            self.review_routes();
            self.declare_lost(now);
            self.ask_site_lease_now(now);
        }
        self.announce_leadership(id);
        // What was sent to an earlier leadership of this node is lost with it.
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.rewind();
        }
        self.outboxes.iter_mut().filter(|((_, to), _)| *to == id).for_each(|(_, outbox)| outbox.rewind());
        self.resync_group(id);
        self.actions.push_back(Action::Note(Note::Leading { group: id, term, handed_over }));
    }

    /// Hands over what this turn made: messages that may leave now, then what is to be written, then what must come
    /// after the writing.
    fn emit(&mut self) {
        let ticket = self.turn.ticket;
        self.turn.ticket += 1;
        let mut messages = std::mem::take(&mut self.turn.messages);
        for (group, message) in messages.drain(..) {
            let to = NodeId(message.to);
            if message.get_msg_type() == MessageType::MsgSnapshot {
                self.actions.push_back(Action::SendSnapshot { to, group, message: Box::new(message) });
            } else if wire::travels(message.get_msg_type()) {
                self.send(to, PeerMessage::Raft(group, Box::new(message)));
            }
        }
        self.turn.messages = messages;
        while let Some(peer) = self.windows.next_to_await() {
            self.actions.push_back(Action::AwaitLink(peer));
        }
        let (records, sync) = (std::mem::take(&mut self.turn.records), std::mem::take(&mut self.turn.sync));
        if !records.is_empty() || sync {
            if sync {
                self.disk.begun(ticket, self.now);
            }
            self.actions.push_back(Action::Persist { ticket, records, sync });
        }
        if !self.turn.checkpoints.is_empty() {
            self.actions.extend(self.turn.checkpoints.drain(..));
        }
        for (group, position) in self.turn.installs.drain(..) {
            let index = LogIndex(position.index);
            self.actions.push_back(Action::InstallSnapshot { group, index, term: position.term });
        }
    }
}
