//! The state of a partition as records, whole or what has changed, and back.
//!
//! Owns: which record holds what. Does not: store. Invariants: a state restored from its records, or from all changes
//! put together, is equal to the original, and so is its hash. See: `record`.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::{Text, TopicFilter};

use crate::changes::Changes;
use crate::config::PartitionConfig;
use crate::deferred::Deferred;
use crate::drops::Drops;
use crate::flow::Flow;
use crate::group_state::put_meta_head;
use crate::hash::records_hash;
use crate::identifiers::IdentifierSets;
use crate::ids::{Epoch, GroupId, LogIndex, SessionId, ShareId, StreamSeq, Timestamp, WillId};
use crate::inbound::Inbound;
use crate::inflight::Inflight;
use crate::joined_shares::JoinedShares;
use crate::partition::limits::Sweep;
use crate::partition::{NO_ROUTE, Partition};
use crate::queue::Queue;
use crate::record::{Key, KeyReader, RECORD_VERSION, RestoreError, kind};
use crate::resource::Mark;
use crate::retained::{Retained, RetainedMessage};
use crate::session::{Session, dirty};
use crate::session_subscriptions::Subscription;
use crate::share::Share;
use crate::subscription::Subscribers;
use crate::taken::BlockKey;
use crate::wire::{DecodeError, Reader, options_byte, put_optional_u32};

impl Partition {
    /// Records that changed since the last call, or since the restore: key, and content or `None` for deletion.
    pub fn changes(&mut self) -> Changes {
        let mut changes = Changes::default();
        if self.state.moved {
            changes.push((meta_key(), Some(self.meta())));
        }
        self.state.changes(&mut changes);
        self.limits_changes(&mut changes);
        changes.extend(std::mem::take(&mut self.ended).into_iter().map(|key| (key, None)));
        for id in self.sessions.take_dirty() {
            if let Some((session, _)) = self.sessions.get_mut(id) {
                session_changes(session, &mut changes);
            }
        }
        for filter in self.dirty_routes.take() {
            let content =
                self.filters.get(filter.as_str()).map(|subscribers| route_content(subscribers.route));
            changes.push((Key::new(kind::ROUTE_POSITION).text(filter.as_str()).finish(), content));
        }
        for (id, filter) in self.dirty_subscriptions.take() {
            let subscription = self.sessions.get(id).and_then(|session| session.subscriptions.get(&filter));
            changes.push((subscription_key(id, filter.as_str()), subscription.map(|found| found.encode())));
        }
        let retained = self.retained.changes();
        changes.extend(
            retained.map(|(topic, content)| (Key::new(kind::RETAINED).text(&topic).finish(), content)),
        );
        changes.extend(self.due_wills.changes().map(|(will, content)| (will_key(will), content)));
        changes.extend(self.leaving.changes().map(|(will, content)| (leaving_key(will), content)));
        let parted = self.parted.changes();
        changes.extend(parted.map(|(client_id, content)| (parted_key(client_id.as_str()), content)));
        changes.extend(self.displaced.changes().map(|(epoch, content)| (displaced_key(epoch), content)));
        self.shares.changes(&mut changes);
        changes.extend(self.taken.changes().map(|(block, content)| (taken_key(block), content)));
        match self.state.replaced.take() {
            Some(keys) => Changes::rewritten(keys, self.records()),
            None => changes,
        }
    }

    /// About how many records [`Partition::changes`] would give: those of the kinds that take only a few bytes of log each.
    /// A subscription and its route count as one, so that a single full session causes no checkpoint while it waits for its SUBACKs.
    #[must_use]
    pub fn changed_records(&self) -> usize {
        self.dirty_routes.len().max(self.dirty_subscriptions.len()) + self.retained.changed()
    }

    /// All records, in byte order of their keys: a whole snapshot.
    pub fn records(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        self.records_alive(Timestamp(0))
    }

    /// The same without the retained messages that have expired at `now`.
    fn records_alive(&self, now: Timestamp) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let meta = std::iter::once((meta_key(), self.meta()));
        let sessions =
            self.sessions.iter_by_id().map(|session| (session_key(kind::SESSION, session.id), core(session)));
        let mut routes: Vec<_> = self.filters.to_sorted();
        // Byte order of filters is the order of their keys already.
        let routes = routes.drain(..).map(|(filter, subscribers)| {
            (Key::new(kind::ROUTE_POSITION).text(&filter).finish(), route_content(subscribers.route))
        });
        let routes: Vec<_> = routes.collect();
        let subscriptions = self.sessions.iter_by_id().flat_map(|session| {
            let all = session.subscriptions.iter();
            all.map(|(filter, found)| (subscription_key(session.id, filter.as_str()), found.encode()))
        });
        let identifiers = self.sessions.iter_by_id().filter(|session| !session.identifiers.is_empty());
        let identifiers = identifiers
            .map(|session| (session_key(kind::IDENTIFIERS, session.id), identifiers_content(session)));
        let delivery = self.sessions.iter_by_id();
        let delivery =
            delivery.map(|session| (session_key(kind::DELIVERY, session.id), delivery_content(session)));
        let blocks = self.sessions.iter_by_id().flat_map(|session| {
            session.queue.records().map(|(number, content)| (block_key(session.id, number), content))
        });
        let retained = self.retained.records(now);
        let retained =
            retained.map(|(topic, content)| (Key::new(kind::RETAINED).text(topic).finish(), content));
        let inbound = self.sessions.iter_by_id().filter(|session| !session.inbound.is_empty());
        let inbound =
            inbound.map(|session| (session_key(kind::INBOUND, session.id), inbound_content(session)));
        let shared = self.sessions.iter_by_id().filter(|session| !session.joined_shares.is_unused());
        let shared =
            shared.map(|session| (session_key(kind::SHARED, session.id), session.joined_shares.encode()));
        let drops = self.sessions.iter_by_id().filter(|session| !session.drops.is_empty());
        let drops = drops.map(|session| (session_key(kind::DROPS, session.id), drops_content(session)));
        let displaced = self.displaced.records().map(|(epoch, content)| (displaced_key(epoch), content));
        let flows = || self.flows.iter().filter_map(|id| Some((*id, self.sessions.get(*id)?.flow.as_ref()?)));
        let covered =
            flows().flat_map(|(id, flow)| flow.covered().map(move |topic| (covered_key(id, topic), vec![1])));
        meta.chain(self.state.records())
            .chain(sessions)
            .chain(routes)
            .chain(subscriptions)
            .chain(identifiers)
            .chain(delivery)
            .chain(blocks)
            .chain(retained)
            .chain(displaced)
            .chain(inbound)
            .chain(self.due_wills.records().map(|(will, content)| (will_key(will), content)))
            .chain(drops)
            .chain(shared)
            .chain(self.shares.records())
            .chain(self.leaving.records().map(|(will, content)| (leaving_key(will), content)))
            .chain(self.parted.records().map(|(client_id, content)| (parted_key(client_id), content)))
            .chain(self.limits_record())
            .chain(flows().map(|(id, flow)| (session_key(kind::FLOW, id), flow.record())))
            .chain(covered)
            .chain(
                flows()
                    .filter_map(|(id, flow)| Some((session_key(kind::FLOW_NOTE, id), flow.note_record()?))),
            )
            .chain(self.taken.records().map(|(block, content)| (taken_key(block), content)))
            .chain(flows().flat_map(|(id, flow)| {
                flow.resources
                    .iter()
                    .map(move |(resource, mark)| (resource_key(id, *resource), mark.record()))
            }))
            .chain(self.sweep_record())
    }

    /// A number that is equal for equal states, whatever checkpoints they went through. Reads the whole state.
    #[must_use]
    pub fn hash(&self) -> u64 {
        records_hash(self.records_alive(self.state.now))
    }

    /// The state that was checkpointed after the entry `applied`. The records come in byte order of their keys.
    ///
    /// # Errors
    /// When the records are not those of this partition, or are damaged.
    pub fn restore(
        config: PartitionConfig,
        applied: LogIndex,
        records: impl IntoIterator<Item = (Bytes, Bytes)>,
    ) -> Result<Self, RestoreError> {
        let mut partition = Self::new(config);
        partition.state.applied = applied;
        let mut records = records.into_iter().peekable();
        if records.peek().is_none_or(|(key, _)| **key != *meta_key()) {
            return Err(RestoreError::HeadMissing);
        }
        let mut retained = Vec::new();
        for (key, content) in records {
            let mut key = KeyReader::new(&key)?;
            if key.kind() == kind::RETAINED {
                retained.push(RetainedMessage::of_record(key.text()?, &content).map_err(key.content())?);
            } else {
                partition.restore_record(key, &content)?;
            }
        }
        partition.retained = Retained::restore(retained);
        partition.recount()?;
        Ok(partition)
    }

    fn meta(&self) -> Vec<u8> {
        let mut out = BytesMut::new();
        put_meta_head(&mut out, self.state.now);
        out.put_u32_le(self.config.group.0);
        out.put_u64_le(self.last_session.0);
        out.put_u64_le(self.last_epoch.0);
        out.put_u64_le(self.last_will.0);
        out.put_u64_le(self.shares.last.0);
        out.into()
    }

    fn restore_meta(&mut self, content: &Bytes) -> Result<(), RestoreError> {
        let bad = |source| RestoreError::Content { kind: kind::META, source };
        let mut reader = Reader::new(content);
        let version = reader.u8().map_err(bad)?;
        if version != RECORD_VERSION {
            return Err(RestoreError::Version(version));
        }
        self.state.now = Timestamp(reader.u64().map_err(bad)?);
        let found = GroupId(reader.u32().map_err(bad)?);
        if found != self.config.group {
            return Err(RestoreError::OtherGroup { expected: self.config.group, found });
        }
        self.last_session = SessionId(reader.u64().map_err(bad)?);
        self.last_epoch = Epoch(reader.u64().map_err(bad)?);
        self.last_will = WillId(reader.u64().map_err(bad)?);
        self.shares.last = ShareId(reader.u64().map_err(bad)?);
        reader.done().map_err(bad)
    }

    fn restore_record(&mut self, mut key: KeyReader<'_>, content: &Bytes) -> Result<(), RestoreError> {
        let bad = key.content();
        match key.kind() {
            kind::META => self.restore_meta(content)?,
            kind::SESSION => {
                let session = Session::decode(SessionId(key.u64()?), content).map_err(bad)?;
                self.sessions.insert(session);
            }
            kind::ROUTE_POSITION => {
                let mut reader = Reader::new(content);
                let route = StreamSeq(reader.u64().map_err(bad)?);
                self.filters.insert(key.text()?, Subscribers::new(route));
            }
            kind::SUBSCRIPTION => {
                let id = SessionId(key.u64()?);
                let filter = filter_of(key.text()?).ok_or(RestoreError::Key { kind: key.kind() })?;
                let subscription = Subscription::decode(content).map_err(bad)?;
                self.restore_subscription(id, filter, subscription)?;
            }
            kind::IDENTIFIERS => {
                let mut reader = Reader::new(content);
                let identifiers = IdentifierSets::decode(&mut reader);
                let identifiers = identifiers.and_then(|sets| reader.done().map(|()| sets)).map_err(bad)?;
                self.owner_of(kind::IDENTIFIERS, SessionId(key.u64()?))?.identifiers = identifiers;
            }
            kind::DELIVERY => {
                let session = self.owner_of(kind::DELIVERY, SessionId(key.u64()?))?;
                restore_delivery(session, content).map_err(bad)?;
            }
            kind::INBOUND => {
                let mut reader = Reader::new(content);
                let inbound = Inbound::decode(&mut reader);
                let inbound = inbound.and_then(|inbound| reader.done().map(|()| inbound)).map_err(bad)?;
                self.owner_of(kind::INBOUND, SessionId(key.u64()?))?.inbound = inbound.into();
            }
            kind::DROPS => {
                let mut reader = Reader::new(content);
                let drops = Drops::decode(&mut reader);
                let drops = drops.and_then(|drops| reader.done().map(|()| drops)).map_err(bad)?;
                self.owner_of(kind::DROPS, SessionId(key.u64()?))?.drops = drops;
            }
            kind::QUEUE_BLOCK => {
                let session = self.owner_of(kind::QUEUE_BLOCK, SessionId(key.u64()?))?;
                key.u64()?;
                session.queue.restore_block(content).map_err(bad)?;
            }
            kind::DUE_WILL => self.due_wills.restore(WillId(key.u64()?), content).map_err(bad)?,
            kind::LEAVING_WILL => self.leaving.restore(WillId(key.u64()?), content).map_err(bad)?,
            kind::PARTED_WILL => {
                let client_id =
                    Text::parse(key.text()?).map_err(|_| RestoreError::Key { kind: key.kind() })?;
                self.parted.restore(client_id, content).map_err(bad)?;
            }
            kind::SHARED => {
                let joined_shares = JoinedShares::decode(content).map_err(bad)?;
                self.owner_of(kind::SHARED, SessionId(key.u64()?))?.joined_shares = joined_shares.into();
            }
            kind::SHARE..=kind::SHARE_BLOCK => self.shares.restore(&mut key, content)?,
            kind::DISPLACED => self.displaced.restore(Epoch(key.u64()?), content).map_err(bad)?,
            kind::FLOW => {
                let id = SessionId(key.u64()?);
                self.owner_of(kind::FLOW, id)?.flow = Some(Box::new(Flow::of_record(content).map_err(bad)?));
                self.flows.insert(id);
            }
            kind::FLOW_COVERED => {
                let (kind, session) = (kind::FLOW_COVERED, SessionId(key.u64()?));
                let flow = self.owner_of(kind, session)?.flow.as_mut();
                flow.ok_or(RestoreError::Orphan { kind, session })?.restore_covered(key.text()?);
            }
            kind::FLOW_NOTE => {
                let (kind, session) = (kind::FLOW_NOTE, SessionId(key.u64()?));
                let note = Text::new(Bytes::copy_from_slice(content))
                    .map_err(|_| bad(DecodeError::Text { at: 0 }))?;
                let flow = self.owner_of(kind, session)?.flow.as_mut();
                flow.ok_or(RestoreError::Orphan { kind, session })?.note = note;
            }
            kind::RESOURCE => {
                let (kind, session) = (kind::RESOURCE, SessionId(key.u64()?));
                let flow = self.owner_of(kind, session)?.flow.as_mut();
                let resources = &mut flow.ok_or(RestoreError::Orphan { kind, session })?.resources;
                resources.insert(key.u64()?, Mark::of_record(content).map_err(bad)?);
            }
            kind::TAKEN => {
                if !self.taken.restore(BlockKey { end_s: key.u64()?, number: key.u32()? }, content) {
                    return Err(bad(DecodeError::Order { at: 0 }));
                }
            }
            kind::LIMITS => self.restore_limits(content).map_err(bad)?,
            kind::SWEEP => self.sweep = Some(Sweep::of_record(content).map_err(bad)?),
            _ => return self.state.restore_record(&mut key, content),
        }
        key.done()
    }

    fn owner_of(&mut self, kind: u8, session: SessionId) -> Result<&mut Session, RestoreError> {
        let found = self.sessions.get_mut(session);
        found.map(|(session, _)| session).ok_or(RestoreError::Orphan { kind, session })
    }

    fn restore_subscription(
        &mut self,
        id: SessionId,
        filter: TopicFilter,
        subscription: Subscription,
    ) -> Result<(), RestoreError> {
        if subscription.is_fed_here(&filter) {
            let subscribers = self.filters.entry(filter.as_str(), || Subscribers::new(NO_ROUTE));
            subscribers.sessions.insert(id, subscription.into());
        }
        let session = self.owner_of(kind::SUBSCRIPTION, id)?;
        session.subscriptions.insert(filter, subscription);
        Ok(())
    }

    /// Counts again what is not in the records.
    fn recount(&mut self) -> Result<(), RestoreError> {
        self.state.outboxes.messages().for_each(|message| self.live.add(message.index, 1));
        self.due_wills.iter().for_each(|(_, will)| self.live.add(will.message.index, 1));
        self.displaced.wills().for_each(|will| self.live.add(will.message.index, 1));
        self.parted.messages().for_each(|message| self.live.add(message.index, 1));
        self.retained.iter().for_each(|(_, retained)| self.live.add(retained.message.index, 1));
        self.taken.restored();
        self.owed = self.count_owed();
        self.shares.is_sound()?;
        self.shares.iter().flat_map(Share::messages).for_each(|message| self.live.add(message.index, 1));
        let ids: Vec<SessionId> = self.sessions.iter_by_id().map(|session| session.id).collect();
        for id in ids {
            let Some((session, _)) = self.sessions.get_mut(id) else { continue };
            if !session.queue.is_whole() {
                return Err(RestoreError::QueueBroken { session: id });
            }
            let totals = &mut self.totals;
            totals.online += u64::from(session.owner().is_some());
            totals.subscriptions += session.subscriptions.len() as u64;
            totals.queued_messages += session.unsent_messages();
            totals.queued_bytes += session.unsent_bytes();
            totals.inflight += session.inflight.len() as u64;
            if let Some(will) = session.will {
                self.live.add(will.message.index, 1);
            }
            let inflight = session.inflight.iter().map(|message| &message.queued);
            let inflight = inflight.filter(|queued| !queued.is_received());
            let mut shared = 0;
            let deferred = session.deferred.iter().flat_map(|deferred| deferred.messages());
            for queued in session.queue.iter().chain(deferred).chain(inflight) {
                if queued.identifiers != 0 && session.identifiers.set(queued.identifiers).is_empty() {
                    let source = DecodeError::Order { at: 0 };
                    return Err(RestoreError::Content { kind: kind::IDENTIFIERS, source });
                }
                session.identifiers.hold(queued.identifiers);
                if !session.joined_shares.is_ghost(queued) {
                    self.live.add(queued.message.index, 1);
                    shared += usize::from(queued.is_shared());
                }
            }
            if shared != session.joined_shares.messages() {
                let source = DecodeError::Order { at: 0 };
                return Err(RestoreError::Content { kind: kind::SHARED, source });
            }
        }
        Ok(())
    }
}

/// Keys of what the checkpoint has of a session, other than its subscriptions.
pub(super) fn session_keys(session: &Session) -> Vec<Vec<u8>> {
    let id = session.id;
    let kinds = [kind::SESSION, kind::IDENTIFIERS, kind::DELIVERY, kind::INBOUND, kind::DROPS, kind::SHARED];
    let single = kinds.into_iter().map(|kind| session_key(kind, id));
    let flow = session.flow.iter().flat_map(|flow| {
        let single = [kind::FLOW, kind::FLOW_NOTE].map(|kind| session_key(kind, id));
        let resources = flow.resources.keys().map(|resource| resource_key(id, *resource));
        flow.covered().map(|topic| covered_key(id, topic)).chain(single).chain(resources)
    });
    single.chain(session.queue.stored_blocks().map(|number| block_key(id, number))).chain(flow).collect()
}

fn session_changes(session: &mut Session, changes: &mut Changes) {
    let what = std::mem::take(&mut session.dirty);
    let id = session.id;
    session.stored = true;
    if what & dirty::SESSION != 0 {
        changes.push((session_key(kind::SESSION, id), Some(core(session))));
    }
    if what & dirty::IDENTIFIERS != 0 {
        let content = (!session.identifiers.is_empty()).then(|| identifiers_content(session));
        changes.push((session_key(kind::IDENTIFIERS, id), content));
    }
    if what & dirty::DELIVERY != 0 {
        changes.push((session_key(kind::DELIVERY, id), Some(delivery_content(session))));
    }
    if what & dirty::INBOUND != 0 {
        let content = (!session.inbound.is_empty()).then(|| inbound_content(session));
        changes.push((session_key(kind::INBOUND, id), content));
    }
    // Messages of share groups come and go together with their places.
    if what & (dirty::SHARED | dirty::DELIVERY | dirty::QUEUE) != 0 && !session.joined_shares.is_unused() {
        changes.push((session_key(kind::SHARED, id), Some(session.joined_shares.encode())));
    }
    if what & dirty::DROPS != 0 {
        changes.push((session_key(kind::DROPS, id), Some(drops_content(session))));
    }
    if what & dirty::FLOW != 0
        && let Some(flow) = &mut session.flow
    {
        changes.push((session_key(kind::FLOW, id), Some(flow.record())));
        if std::mem::take(&mut flow.note_is_unsaved) {
            changes.push((session_key(kind::FLOW_NOTE, id), flow.note_record()));
        }
        changes.extend(flow.take_unsaved().iter().map(|topic| (covered_key(id, topic), Some(vec![1]))));
        for resource in std::mem::take(&mut flow.unsaved_resources) {
            changes.push((resource_key(id, resource), flow.resources.get(&resource).map(Mark::record)));
        }
    }
    if what & dirty::QUEUE != 0 {
        session.queue.changes(|number, block| changes.push_block(block_key(id, number), block));
        session.queue.release_buffer();
    }
}

impl Subscription {
    fn encode(&self) -> Vec<u8> {
        let mut out = BytesMut::with_capacity(6);
        out.put_u8(options_byte(self.options));
        put_optional_u32(&mut out, self.identifier);
        out.into()
    }

    fn decode(content: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(content);
        let subscription = Self { options: reader.options()?, identifier: reader.optional_u32()? };
        reader.done()?;
        Ok(subscription)
    }
}

fn core(session: &Session) -> Vec<u8> {
    let mut out = BytesMut::new();
    session.encode(&mut out);
    out.into()
}

fn identifiers_content(session: &Session) -> Vec<u8> {
    let mut out = BytesMut::new();
    session.identifiers.encode(&mut out);
    out.into()
}

fn inbound_content(session: &Session) -> Vec<u8> {
    let mut out = BytesMut::new();
    session.inbound.encode(&mut out);
    out.into()
}

fn drops_content(session: &Session) -> Vec<u8> {
    let mut out = BytesMut::new();
    session.drops.encode(&mut out);
    out.into()
}

fn delivery_content(session: &Session) -> Vec<u8> {
    let mut out = BytesMut::new();
    let positions = session.queue.positions();
    out.put_u64_le(positions.start);
    out.put_u64_le(positions.end);
    session.inflight.encode(&mut out);
    if let Some(deferred) = &session.deferred {
        deferred.encode(&mut out);
    }
    out.into()
}

fn restore_delivery(session: &mut Session, content: &Bytes) -> Result<(), DecodeError> {
    let mut reader = Reader::new(content);
    let start = reader.u64()?;
    let end = reader.u64()?;
    session.queue = Queue::restored(start..end.max(start)).into();
    session.inflight = Inflight::decode(&mut reader)?.into();
    if reader.at() < content.len() {
        session.deferred = Some(Box::new(Deferred::decode(&mut reader)?));
    }
    reader.done()
}

fn route_content(route: StreamSeq) -> Vec<u8> {
    route.0.to_le_bytes().to_vec()
}

pub(super) fn filter_of(filter: &str) -> Option<TopicFilter> {
    TopicFilter::new(Text::parse(filter).ok()?).ok()
}

fn meta_key() -> Vec<u8> {
    Key::new(kind::META).finish()
}

fn session_key(kind: u8, session: SessionId) -> Vec<u8> {
    Key::new(kind).u64(session.0).finish()
}

fn subscription_key(session: SessionId, filter: &str) -> Vec<u8> {
    Key::new(kind::SUBSCRIPTION).u64(session.0).text(filter).finish()
}

pub(super) fn covered_key(session: SessionId, topic: &str) -> Vec<u8> {
    Key::new(kind::FLOW_COVERED).u64(session.0).text(topic).finish()
}

fn resource_key(session: SessionId, resource: u64) -> Vec<u8> {
    Key::new(kind::RESOURCE).u64(session.0).u64(resource).finish()
}

fn taken_key(block: BlockKey) -> Vec<u8> {
    Key::new(kind::TAKEN).u64(block.end_s).u32(block.number).finish()
}

fn displaced_key(epoch: Epoch) -> Vec<u8> {
    Key::new(kind::DISPLACED).u64(epoch.0).finish()
}

fn will_key(will: WillId) -> Vec<u8> {
    Key::new(kind::DUE_WILL).u64(will.0).finish()
}

fn leaving_key(will: WillId) -> Vec<u8> {
    Key::new(kind::LEAVING_WILL).u64(will.0).finish()
}

fn parted_key(client_id: &str) -> Vec<u8> {
    Key::new(kind::PARTED_WILL).text(client_id).finish()
}

fn block_key(session: SessionId, number: u64) -> Vec<u8> {
    Key::new(kind::QUEUE_BLOCK).u64(session.0).u64(number).finish()
}
