//! A partition whose state is from another moment than that of others, or not whole.
//!
//! Owns: what its share groups and their members in another partition have to tell each other again; leaving out messages that are lost.
//! Does not: decide when; see `crate::fit`. Invariants: those of `share` and `joined_shares`.

use std::collections::{BTreeMap, BTreeSet};

use quorate_codec::TopicFilter;

use super::checkpoint::filter_of;
use super::share_member::LAST_VERSION;
use crate::command::{Command, ShareMember};
use crate::encode::{ShareDispatch, tag};
use crate::group_state::Place;
use crate::hash::partition_of_share;
use crate::ids::{
    GroupId, Incarnation, LogIndex, NodeId, SessionId, ShareId, ShareVersion, StreamId, StreamSeq,
};
use crate::outbox::OutboxItem;
use crate::partition::Partition;
use crate::queue::{Queue, Queued};
use crate::record::RestoreError;
use crate::session::dirty;
use crate::share::{Presence, Terms};
use crate::wire::Reader;

/// A message of a share group, as its partition numbers it.
type Numbered = (ShareId, u64);

/// What a session asks of a share group.
struct Wish {
    filter: TopicFilter,
    member: ShareMember,
    terms: Terms,
    online: bool,
}

impl Partition {
    /// Filters that somebody here subscribes to: publishers everywhere are to find them.
    pub(crate) fn routed_filters(&self) -> Vec<TopicFilter> {
        let plain = self.filters.to_sorted().into_iter().filter_map(|(filter, _)| filter_of(&filter));
        plain.chain(self.shares.iter().map(|share| share.filter.clone())).collect()
    }

    /// Nodes that hold something here, with their last incarnations.
    pub(crate) fn nodes_named(&self) -> BTreeMap<NodeId, Incarnation> {
        let sessions = self.sessions.iter_by_id().filter_map(crate::session::Session::owner);
        let owners = sessions.chain(self.displaced.owners()).map(|owner| (owner.node, owner.incarnation));
        let mut named = BTreeMap::new();
        for (node, incarnation) in owners.chain(self.leaving.nodes()) {
            let last: &mut Incarnation = named.entry(node).or_default();
            *last = incarnation.max(*last);
        }
        named
    }

    /// Makes the share groups that are at home here fit the sessions of another partition, which is the authority on who takes part.
    pub(crate) fn fit_members(&mut self, members: &mut Partition) {
        let (here, there) = (self.config.group, members.config.group);
        let known = self.numbers_known(members);
        for (share, number) in &known {
            self.shares.last = self.shares.last.max(*share);
            if let Some(share) = self.shares.get_mut(*share) {
                share.skip_numbers(*number);
            }
        }
        let shares = members.sessions.iter_by_id().flat_map(|session| session.joined_shares.groups_at(here));
        self.shares.last = shares.max().unwrap_or_default().max(self.shares.last);

        let wishes = members.share_wishes(here);
        let wanted: BTreeSet<(&TopicFilter, ShareMember)> =
            wishes.iter().map(|wish| (&wish.filter, wish.member)).collect();
        let mut effects = Vec::new();
        for (filter, member) in self.members_at(there) {
            if !wanted.contains(&(&filter, member)) {
                self.share_leave(&filter, (member, LAST_VERSION), &mut effects);
            }
        }
        // An answer to it goes nowhere: no node of this number runs.
        let stream = StreamId::Node(NodeId(0), Incarnation(0));
        let place = Place { stream, seq: StreamSeq(0), index: self.state.applied };
        for wish in &wishes {
            let Some((session, marks)) = members.sessions.get_mut(wish.member.session) else { continue };
            let version = session.joined_shares.next_version();
            marks.mark(session, dirty::SHARED);
            if let Some(share) = self.shares.id_of(&wish.filter).and_then(|id| self.shares.get_mut(id)) {
                // What it heard of the session last may be something that the session knows nothing of.
                share.change(wish.member, |member| member.version = ShareVersion(0));
            }
            self.share_join(place, &wish.filter, (wish.member, version), wish.terms, &mut effects);
            if !wish.online {
                self.share_offline(&wish.filter, (wish.member, version), &mut effects);
            }
        }
        self.take_back(there, &known);
    }

    /// Messages of share groups at home here that the other partition has, has answered, or will get.
    fn numbers_known(&self, members: &Partition) -> BTreeSet<Numbered> {
        let (here, there) = (self.config.group, members.config.group);
        // What was applied there is still in the outbox until its source hears of it.
        let next = |to: &Partition, from| StreamSeq(to.state.streams.applied(StreamId::Group(from)).0 + 1);
        let underway = self.state.outboxes.from(there, next(members, here));
        let underway = underway.filter_map(|(_, item)| dispatched(&item));
        let answers = members.state.outboxes.from(here, next(self, there));
        let answers = answers.flat_map(|(_, item)| answered(&item));
        let held = members.sessions.iter_by_id().flat_map(|session| session.joined_shares.origins());
        let held = held.filter(|origin| origin.home == here).map(|origin| (origin.share, origin.number));
        underway.chain(answers).chain(held).collect()
    }

    /// What sessions here ask of the share groups of another partition.
    fn share_wishes(&self, home: GroupId) -> Vec<Wish> {
        let mut wishes = Vec::new();
        for session in self.sessions.iter_by_id() {
            let filters = session.share_filters();
            for filter in filters.filter(|filter| partition_of_share(filter, self.config.partitions) == home)
            {
                let Some(found) = session.subscriptions.get(filter) else { continue };
                let terms = Terms {
                    qos: found.options.qos,
                    identifier: found.identifier,
                    retain_as_published: found.options.retain_as_published,
                    // The node of its next connection says how many it may have.
                    window: 1,
                };
                let member = ShareMember { group: self.config.group, session: session.id };
                let online = session.owner().is_some();
                wishes.push(Wish { filter: filter.clone(), member, terms, online });
            }
        }
        wishes
    }

    /// Members of share groups at home here whose sessions are in another partition.
    fn members_at(&self, there: GroupId) -> Vec<(TopicFilter, ShareMember)> {
        let mut found = Vec::new();
        for share in self.shares.iter() {
            let there = share
                .members()
                .filter(|(key, member)| key.group == there && member.presence != Presence::Left);
            found.extend(there.map(|(key, _)| (share.filter.clone(), *key)));
        }
        found
    }

    /// Takes what was sent to members in another partition back, unless it is known there.
    fn take_back(&mut self, there: GroupId, known: &BTreeSet<Numbered>) {
        let place = Place { stream: StreamId::Group(there), seq: StreamSeq(0), index: self.state.applied };
        let mut unknown: BTreeMap<ShareId, Vec<u64>> = BTreeMap::new();
        for share in self.shares.iter() {
            for (_, member) in share.members().filter(|(key, _)| key.group == there) {
                let numbers =
                    member.dispatched.keys().filter(|number| !known.contains(&(share.id, **number)));
                unknown.entry(share.id).or_default().extend(numbers);
            }
        }
        for (share, mut numbers) in unknown {
            numbers.sort_unstable();
            self.share_return(place, share, &numbers, &mut Vec::new());
        }
    }

    /// The same state without the messages of these entries, which are lost, and how often one was waited for.
    ///
    /// # Errors
    /// When the state cannot be put together again.
    pub fn without(mut self, lost: &BTreeSet<LogIndex>) -> Result<(Partition, u64), RestoreError> {
        let alive = std::iter::successors(self.live.first_from(LogIndex(0)), |last| {
            self.live.first_from(LogIndex(last.0 + 1))
        });
        let lost: BTreeSet<LogIndex> = alive
            .filter(|position| self.locate(*position).is_none_or(|at| lost.contains(&at.index)))
            .collect();
        let is_lost = |queued: &Queued| !queued.is_received() && lost.contains(&queued.message.index);
        let mut count = 0;
        let sessions: Vec<SessionId> = self.sessions.iter_by_id().map(|session| session.id).collect();
        for id in sessions {
            let Some((session, _)) = self.sessions.get_mut(id) else { continue };
            let mut gone = session.inflight.take_where(is_lost);
            let mut kept = Queue::default();
            session.queue_deferred();
            while let Some(queued) = session.queue.pop() {
                if is_lost(&queued) {
                    gone.push(queued);
                } else {
                    kept.push(queued);
                }
            }
            session.queue = kept.into();
            for queued in gone.iter().filter(|queued| queued.is_shared()) {
                // Its group has it still, and gives it to somebody else.
                session.joined_shares.take(queued.message);
            }
            count += gone.len() as u64;
            if session.will.is_some_and(|will| lost.contains(&will.message.index)) {
                self.sessions.take_will(id);
                count += 1;
            }
        }
        let topics = self.retained.iter().filter(|(_, retained)| lost.contains(&retained.message.index));
        let topics: Vec<String> = topics.map(|(topic, _)| topic.to_owned()).collect();
        count += topics.len() as u64;
        for topic in topics {
            self.retained.remove(&topic);
        }
        count += self.shares.drop_where(is_lost);
        count += self.due_wills.drop_where(|message| lost.contains(&message.index));
        count += self.parted.drop_where(|message| lost.contains(&message.index));
        count += self.displaced.drop_wills_where(|message| lost.contains(&message.index));
        let dropped = self.state.outboxes.drop_where(|_, _, message| lost.contains(&message.index));
        count += dropped.len() as u64;
        self.wills_applied(&dropped, &mut Vec::new());
        let records = self.records().map(|(key, value)| (key.into(), value.into()));
        let whole = Self::restore(self.config.clone(), self.state.applied, records)?;
        Ok((whole, count))
    }
}

/// The message of a share group that a command in an outbox brings to a member.
fn dispatched(item: &OutboxItem) -> Option<Numbered> {
    let OutboxItem::Message { head, .. } = item else { return None };
    let mut reader = Reader::new(head);
    let is_share = reader.u8().ok()? == tag::SHARE_DELIVER;
    let dispatch = ShareDispatch::read(&mut reader).ok().filter(|_| is_share)?;
    Some((dispatch.share, dispatch.dispatch))
}

/// The messages of a share group that a command in an outbox settles or gives back.
fn answered(item: &OutboxItem) -> Vec<Numbered> {
    let OutboxItem::Command(command) = item else { return Vec::new() };
    match Command::decode(&mut command.clone()) {
        Ok(Command::ShareSettled { share, dispatches } | Command::ShareReturn { share, dispatches }) => {
            dispatches.into_iter().map(|number| (share, number)).collect()
        }
        _ => Vec::new(),
    }
}
