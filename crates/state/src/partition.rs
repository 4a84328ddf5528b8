//! A partition: sessions by client identifier with their subscriptions, queues and inflight messages, and the
//! retained messages of some topics.
//!
//! Owns: applying commands to all of these together, and reading them.
//! Does not: hold message bodies, replicate or send. What leaves is an effect.
//! Invariants: see `invariants`, which checks them. Equal entries give equal states and effects on every replica.
//! Limits: [`PartitionConfig`], `limits`. See: docs/formats/entry.md.

use std::collections::BTreeSet;

use quorate_codec::{PacketId, TopicFilter};

use crate::command::{Command, SessionExpiry};
use crate::config::PartitionConfig;
use crate::delivery::{Delivery, Totals};
use crate::dirty_keys::DirtyKeys;
use crate::displaced::Displaced;
use crate::effect::{Deliver, DropReason, Effect, Reply};
use crate::encode::CommandView;
use crate::group_state::{Apply, GroupState, Place};
use crate::ids::{
    DeliverySeq, Epoch, Incarnation, LogIndex, MessageRef, NodeId, Owner, SessionId, StreamSeq, Timestamp,
    WillId,
};
use crate::joined_shares::ShareNews;
use crate::limits::{ONCE_IDENTIFIERS_MAX, RETAINED_EXPIRED_AT_ONCE_MAX, SHARE_WINDOW_MAX};
use crate::live::Live;
use crate::owed::{LeavingWills, Owed};
use crate::parted::PartedWills;
use crate::retained::Retained;
use crate::session::{DirtySessions, Presence, Session, Sessions};
use crate::share::{Shares, Terms};
use crate::site::Takeover;
use crate::subscription::Subscribers;
use crate::taken::Taken;
use crate::topic_trie::TopicTrie;
use crate::will::DueWills;
use crate::wire::Reader;

mod checkpoint;
mod copies;
mod expire;
mod explain;
mod fit;
mod flow;
mod invariants;
mod limits;
mod publish;
mod publish_once;
mod purge;
mod resource;
mod rewind;
mod share;
mod share_member;
mod site;
mod subscribe;
mod takeover;
mod walk;
mod will;

use will::DisplacedEnd;

pub use purge::{FLOW_SESSION, NO_SESSION, NO_SUCH_RETAINED};
pub use share::{ShareInfo, ShareMemberInfo};

pub use explain::{FlowDetail, InflightDetail, OldestInflight, SessionDetail};
pub use walk::SessionRef;

/// The replicated state of a partition.
#[derive(Clone, Debug)]
pub struct Partition {
    pub(crate) config: PartitionConfig,
    /// The session limits in `config` are not those that the cluster began with.
    limits_were_set: bool,
    /// Set while the latest limits have not reached every queue.
    sweep: Option<limits::Sweep>,
    /// The limits or the sweep differ from the checkpoint.
    dirty_limits: bool,
    pub(crate) state: GroupState,
    sessions: Sessions,
    /// The sessions of flows.
    flows: BTreeSet<SessionId>,
    filters: TopicTrie<Subscribers>,
    retained: Retained,
    displaced: Displaced,
    shares: Shares,
    /// Identifiers of messages that are taken only once.
    taken: Taken,
    live: Live,
    totals: Totals,
    last_session: SessionId,
    last_epoch: Epoch,
    last_will: WillId,
    due_wills: DueWills,
    parted: PartedWills,
    leaving: LeavingWills,
    /// Counts again what `displaced`, `due_wills` and `leaving` have.
    owed: Owed,
    /// Subscriptions that differ from the checkpoint.
    dirty_subscriptions: DirtyKeys<(SessionId, TopicFilter)>,
    /// Filters whose route position differs from the checkpoint.
    dirty_routes: DirtyKeys<TopicFilter>,
    /// Keys of records that have ended, and that the checkpoint may still have.
    ended: Vec<Vec<u8>>,
    matched: Vec<publish::Matched>,
    /// See [`Partition::copies_made`]. Replicas may differ in it.
    copies_made: u64,
}

/// A session as operators and connections see it.
#[derive(Clone, PartialEq, Debug)]
pub struct SessionInfo {
    /// Number.
    pub session: SessionId,
    /// Client identifier.
    pub client_id: quorate_codec::Text,
    /// Principal, empty when anonymous.
    pub principal: quorate_codec::Text,
    /// The principal with what vouches for it.
    pub identity: crate::command::Identity,
    /// Epoch of the last CONNECT.
    pub epoch: Epoch,
    /// Connection that holds it.
    pub owner: Option<Owner>,
    /// Since when no connection holds it, in replicated time.
    pub offline_since: Option<Timestamp>,
    /// Session expiry in force.
    pub expiry: SessionExpiry,
    /// Made to outlive its connection: its subscriptions and queue are here.
    pub durable: bool,
    /// Number of subscriptions here.
    pub subscriptions: usize,
    /// Queued messages.
    pub queued_messages: u64,
    /// Queued bytes.
    pub queued_bytes: u64,
    /// Unacknowledged messages.
    pub inflight: usize,
}

/// Sums over a partition.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Counts {
    /// Sessions.
    pub sessions: u64,
    /// Sessions held by a connection.
    pub online: u64,
    /// Subscriptions.
    pub subscriptions: u64,
    /// Topics with a retained message.
    pub retained: u64,
    /// Queued messages of all sessions.
    pub queued_messages: u64,
    /// Their bytes.
    pub queued_bytes: u64,
    /// Unacknowledged messages of all sessions.
    pub inflight: u64,
    /// Identifiers of messages that are taken only once.
    pub once_identifiers: u64,
    /// How many of those this partition and the others may hold together.
    pub once_identifiers_max: u64,
}

impl Partition {
    /// An empty partition, before its first entry.
    #[must_use]
    pub fn new(config: PartitionConfig) -> Self {
        Self {
            config,
            limits_were_set: false,
            sweep: None,
            dirty_limits: false,
            state: GroupState::default(),
            sessions: Sessions::default(),
            flows: BTreeSet::new(),
            filters: TopicTrie::new(),
            retained: Retained::default(),
            displaced: Displaced::default(),
            shares: Shares::default(),
            taken: Taken::default(),
            live: Live::default(),
            totals: Totals::default(),
            last_session: SessionId(0),
            last_epoch: Epoch(0),
            last_will: WillId(0),
            due_wills: DueWills::default(),
            parted: PartedWills::default(),
            leaving: LeavingWills::default(),
            owed: Owed::default(),
            dirty_subscriptions: DirtyKeys::default(),
            dirty_routes: DirtyKeys::default(),
            ended: Vec::new(),
            matched: Vec::new(),
            copies_made: 0,
        }
    }

    /// The settings in force.
    #[must_use]
    pub fn config(&self) -> &PartitionConfig {
        &self.config
    }

    /// When a `Tick` is worth proposing: the first will, or end of a session, a retained message, a hold or identifiers; at once while new
    /// limits are being applied. `None` while nothing happens by time.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Timestamp> {
        if self.sweep.is_some() {
            return Some(self.state.now);
        }
        let timers = [
            self.next_expiry().map(|(at, _)| at),
            self.retained.next_expiry(),
            self.sessions.next_will(),
            self.parted.next(),
            self.state.hold.ends(),
            self.taken.next_end(),
        ];
        timers.into_iter().flatten().min()
    }

    /// The first delivery that is inflight on each connection of a node's incarnation and of later ones.
    pub fn oldest_inflight_of(&self, node: NodeId, since: Incarnation) -> impl Iterator<Item = Deliver> {
        let sessions = self.sessions.owned_since(node, since);
        sessions.filter_map(|session| self.inflight_of_session(session, DeliverySeq(1)).next())
    }

    /// What is inflight on the session's present connection, from a delivery on. Empty while nobody holds it.
    pub fn inflight_of_session(
        &self,
        session: SessionId,
        from: DeliverySeq,
    ) -> impl Iterator<Item = Deliver> {
        let now = self.state.now;
        let held = self.sessions.get(session).and_then(|session| Some((session, session.owner()?)));
        held.into_iter().flat_map(move |(session, owner)| {
            let sent = session.inflight.sent_from(from);
            sent.map(move |message| Delivery::delivery(now, session, owner, message))
        })
    }

    /// Connections of a node that have lost their sessions and may still be open.
    pub fn displaced_at(&self, node: NodeId) -> impl Iterator<Item = Owner> {
        self.displaced.owners().filter(move |owner| owner.node == node)
    }

    /// The subscription identifiers of a set that a delivery names; empty for an unknown session or set.
    #[must_use]
    pub fn identifiers(&self, session: SessionId, set: u16) -> &[u32] {
        self.sessions.get(session).map_or(&[], |session| session.identifiers.set(set))
    }

    /// The session of a client identifier.
    #[must_use]
    pub fn session_by_client(&self, client_id: &str) -> Option<SessionInfo> {
        self.sessions.by_client(client_id).map(session_info)
    }

    /// A session by its number.
    #[must_use]
    pub fn session(&self, session: SessionId) -> Option<SessionInfo> {
        self.sessions.get(session).map(session_info)
    }

    /// Up to `max` sessions in byte order of client identifiers, after one of them.
    #[must_use]
    pub fn sessions(&self, after: Option<&str>, max: usize) -> Vec<SessionInfo> {
        self.sessions.iter_after(after).take(max).map(session_info).collect()
    }

    /// The subscriptions of a durable session, in byte order of the filters.
    #[must_use]
    pub fn subscriptions(&self, session: SessionId) -> Vec<crate::command::SubscribeFilter> {
        self.sessions.get(session).map_or_else(Vec::new, Session::subscribe_filters)
    }

    /// Sums, kept up to date: reading them costs nothing.
    #[must_use]
    pub fn counts(&self) -> Counts {
        Counts {
            sessions: self.sessions.len() as u64,
            online: self.totals.online,
            subscriptions: self.totals.subscriptions,
            retained: self.retained.len() as u64,
            queued_messages: self.totals.queued_messages,
            queued_bytes: self.totals.queued_bytes,
            inflight: self.totals.inflight,
            once_identifiers: self.taken.len(),
            once_identifiers_max: ONCE_IDENTIFIERS_MAX,
        }
    }

    /// Wills that are due, and those that will be unless their clients come back to the cluster.
    #[must_use]
    pub fn wills_due(&self) -> usize {
        self.due_wills.len() + self.parted.len()
    }

    /// Share groups that have their home here.
    #[must_use]
    pub fn share_groups(&self) -> usize {
        self.shares.len()
    }

    /// The highest incarnation of any node that this state names; 0 when it names none.
    #[must_use]
    pub fn incarnation_max(&self) -> Incarnation {
        let named = [
            self.state.streams.incarnation_max(),
            self.sessions.incarnation_max(),
            self.displaced.incarnation_max(),
            self.leaving.incarnation_max(),
        ];
        named.into_iter().flatten().max().unwrap_or_default()
    }

    /// Works on one session with everything that moving its messages needs.
    fn with_session<R>(
        &mut self,
        id: SessionId,
        effects: &mut Vec<Effect>,
        work: impl FnOnce(&mut Delivery<'_>, &mut Session, &mut DirtySessions) -> R,
    ) -> Option<R> {
        let (session, marks) = self.sessions.get_mut(id)?;
        let (live, totals) = (&mut self.live, &mut self.totals);
        let (now, is_sweeping, news) = (self.state.now, self.sweep.is_some(), ShareNews::default());
        let mut delivery = Delivery { now, config: &self.config, is_sweeping, live, totals, effects, news };
        let result = work(&mut delivery, session, marks);
        let news = delivery.news;
        if !news.settled.is_empty() || !news.returned.is_empty() {
            self.post_share_news(news);
        }
        Some(result)
    }

    /// Whether the command comes from the connection that holds the session; otherwise it is answered.
    fn is_current(&mut self, place: Place, id: SessionId, epoch: Epoch, effects: &mut Vec<Effect>) -> bool {
        let current = self.is_connected(id, epoch);
        if !current {
            self.state.reply(place, Reply::Fenced, effects);
        }
        current
    }

    fn is_connected(&self, id: SessionId, epoch: Epoch) -> bool {
        self.sessions.get(id).is_some_and(|session| session.epoch == epoch && session.owner().is_some())
    }

    /// The client has answered deliveries: `each` says what that means for one packet identifier. What has room now is sent.
    fn answered(
        &mut self,
        place: Place,
        (session, epoch): (SessionId, Epoch),
        packet_ids: impl Iterator<Item = PacketId>,
        effects: &mut Vec<Effect>,
        each: impl Fn(&mut Delivery<'_>, &mut Session, &mut DirtySessions, PacketId),
    ) {
        if !self.is_current(place, session, epoch, effects) {
            return;
        }
        self.with_session(session, effects, |delivery, session, marks| {
            for packet_id in packet_ids {
                each(delivery, session, marks, packet_id);
            }
            delivery.fill_window(session, marks);
        });
    }

    /// The connection is closed: the session waits for the next one, or ends.
    fn close(&mut self, id: SessionId, effects: &mut Vec<Effect>) {
        let Some(session) = self.sessions.get(id) else { return };
        if session.owner().is_none() {
            return;
        }
        let expiry = session.expiry;
        if expiry == SessionExpiry::AtClose {
            self.end_session(id, DropReason::SessionEnded, effects);
            return;
        }
        self.totals.online -= 1;
        self.sessions.set_presence(id, Presence::Offline { since: self.state.now }, expiry);
        self.with_session(id, effects, |delivery, session, marks| delivery.resume_live(session, marks));
        self.share_closed(id, effects);
        self.fire_undelayed_will(id, effects);
    }

    fn disconnect(
        &mut self,
        id: SessionId,
        epoch: Epoch,
        (expiry, normal): (Option<SessionExpiry>, bool),
        effects: &mut Vec<Effect>,
    ) {
        // A connection that lost its session closes too: nobody waits for an answer, but perhaps for its end.
        let end = if normal { DisplacedEnd::Normal } else { DisplacedEnd::Lost };
        self.displaced_closed(epoch, end, effects);
        let Some(session) = self.sessions.get(id).filter(|session| session.epoch == epoch) else { return };
        // A session that was to end with its connection cannot be prolonged [MQTT-3.14.2-2].
        if let Some(expiry) = expiry
            && session.expiry != SessionExpiry::AtClose
            && session.flow.is_none()
            && session.owner().is_some()
        {
            let presence = session.presence;
            let expiry = crate::expiry::capped(expiry, self.config.session_expiry_max_s);
            self.sessions.set_presence(id, presence, expiry);
        }
        if normal {
            self.delete_will(id);
        }
        self.close(id, effects);
    }

    /// The cluster itself has ended the connection of this epoch.
    fn sent_away(&mut self, id: SessionId, epoch: Epoch, effects: &mut Vec<Effect>) {
        self.displaced_closed(epoch, DisplacedEnd::ByCluster, effects);
        let held = |session: &&Session| session.epoch == epoch && session.owner().is_some();
        if self.sessions.get(id).filter(held).is_some() {
            self.part_will(id, effects);
            self.close(id, effects);
        }
    }

    fn node_down(&mut self, node: NodeId, incarnation: Incarnation, effects: &mut Vec<Effect>) {
        self.state.streams.down(node, incarnation);
        self.wills_of_dead_node(node, incarnation, effects);
        for dead in self.sessions.incarnations_to(node, incarnation) {
            let owned: Vec<SessionId> = self.sessions.owned_by(node, dead).collect();
            for session in owned {
                self.part_will(session, effects);
                self.close(session, effects);
            }
        }
    }

    /// Ends a session with all it has.
    fn end_session(&mut self, id: SessionId, reason: DropReason, effects: &mut Vec<Effect>) {
        let Some(mut session) = self.sessions.remove(id) else { return };
        if let Some(will) = session.will.take() {
            self.will_is_due(will.into(), effects);
        }
        if session.stored {
            self.ended.extend(checkpoint::session_keys(&session));
        }
        self.flows.remove(&id);
        self.share_ended(&session);
        self.totals.online -= u64::from(session.owner().is_some());
        self.count_subscriptions(session.subscriptions.len());
        for (filter, subscription) in std::mem::take(&mut *session.subscriptions) {
            self.totals.subscriptions -= 1;
            if subscription.is_fed_here(&filter) {
                self.unlink(id, &filter);
            }
            self.dirty_subscriptions.delete((id, filter));
        }
        let queued = self.totals.queued_messages;
        let (live, totals) = (&mut self.live, &mut self.totals);
        let (now, is_sweeping, news) = (self.state.now, self.sweep.is_some(), ShareNews::default());
        let mut delivery = Delivery { now, config: &self.config, is_sweeping, live, totals, effects, news };
        delivery.give_back(&mut session);
        delivery.discard(&mut session, reason);
        let news = delivery.news;
        self.count_dropped(queued);
        self.post_share_news(news);
    }

    /// Refers to a message of the entry being applied; `None` beyond what an entry can hold.
    fn message_ref(index: LogIndex, offset: usize, bytes: usize) -> Option<MessageRef> {
        Some(MessageRef { index, offset: u32::try_from(offset).ok()?, bytes: u32::try_from(bytes).ok()? })
    }

    fn other(&mut self, place: Place, command: Command, effects: &mut Vec<Effect>) {
        match command {
            Command::Disconnect { session, epoch, expiry, normal } => {
                self.disconnect(session, epoch, (expiry, normal), effects)
            }
            Command::PublishWill { will, targets } => self.publish_will(place, will, &targets, effects),
            Command::WillsHandedOver { wills } => self.wills_handed_over(&wills, effects),
            Command::AwaitWills { session, epoch } => self.await_wills(place, session, epoch, effects),
            Command::SentAway { session, epoch } => self.sent_away(session, epoch, effects),
            Command::Subscribe { session, epoch, filters, routed_after } => {
                self.subscribe(place, (session, epoch), &filters, routed_after, effects);
            }
            Command::CheckRoute { filter } => self.check_route(filter),
            Command::Unsubscribe { session, epoch, filters } => {
                self.unsubscribe(place, session, epoch, &filters, effects);
            }
            Command::DeferLive { session, epoch, defer } => {
                self.defer_live(place, (session, epoch), defer, effects);
            }
            Command::PurgeOffline { client_id, seconds } => {
                self.purge_offline(place, client_id.as_str(), seconds, effects);
            }
            Command::PurgeRetained { topic, index } => {
                self.purge_retained(place, topic.as_str(), index, effects)
            }
            Command::PurgeOwned { client_id, principal } => {
                self.purge_owned(place, client_id.as_str(), principal.as_str(), effects);
            }
            Command::Purge { client_id } => self.purge(place, client_id.as_str(), effects),
            Command::NodeDown { node, incarnation } => self.node_down(node, incarnation, effects),
            Command::Release { session, epoch, packet_id } => {
                self.release_packet_id(place, (session, epoch, packet_id), effects);
            }
            Command::Recall { session, epoch, packet_id } => {
                self.recall_packet_id(place, (session, epoch, packet_id), effects);
            }
            Command::Prefetch { session, epoch } => {
                if self.is_current(place, session, epoch, effects) {
                    self.with_session(session, effects, |delivery, session, marks| {
                        delivery.prefetch(session, marks)
                    });
                }
            }
            Command::Decline { session, epoch, packet_ids } => {
                let packet_ids = packet_ids.into_iter();
                self.answered(
                    place,
                    (session, epoch),
                    packet_ids,
                    effects,
                    |delivery, session, marks, id| {
                        delivery.decline(session, marks, id);
                    },
                );
            }
            Command::ShareJoin { filter, member, version, qos, identifier, retain_as_published, window } => {
                let window = window.clamp(1, SHARE_WINDOW_MAX);
                let terms = Terms { qos, identifier, retain_as_published, window };
                self.share_join(place, &filter, (member, version), terms, effects);
            }
            Command::ShareOffline { filter, member, version } => {
                self.share_offline(&filter, (member, version), effects);
            }
            Command::ShareLeave { filter, member, version } => {
                self.share_leave(&filter, (member, version), effects);
            }
            Command::ShareConfirm { session, filter, share } => {
                self.share_confirm(place, session, &filter, share);
            }
            Command::ShareSettled { share, dispatches } => {
                self.share_settled(place, share, &dispatches, effects);
            }
            Command::ShareReturn { share, dispatches } => {
                self.share_return(place, share, &dispatches, effects);
            }
            Command::SetFlow(session) => self.set_flow(*session, effects),
            Command::AwaitFlow { client_id, posted } => {
                self.await_flow(place, client_id.as_str(), posted, effects)
            }
            Command::FlowSeeded { session, epoch } => self.flow_seeded(place, session, epoch, effects),
            Command::FlowNote { session, epoch, note, resets } => {
                self.set_flow_note(place, (session, epoch), &note, resets, effects);
            }
            Command::ClaimMessage { session, epoch, claim } => {
                self.claim_message(place, (session, epoch), claim, effects);
            }
            Command::AskOutbox { to } => {
                let (applied, _) = self.state.outboxes.span(to);
                self.state.reply(place, Reply::OutboxApplied(applied), effects);
            }
            Command::Backup { backup, step } => self.state.backup(place, backup, step, effects),
            Command::SetLimits { limits, .. } => self.set_limits(limits, effects),
            Command::Connect { .. }
            | Command::Publish { .. }
            | Command::Forward { .. }
            | Command::PublishOnce { .. }
            | Command::PublishIdentified { .. }
            | Command::Acknowledge { .. }
            | Command::Receive { .. }
            | Command::Enqueue { .. }
            | Command::EnqueueShared { .. }
            | Command::TakeEvent { .. }
            | Command::ShareDeliver { .. } => {
                unreachable!("read as a view of its own")
            }
            Command::RouteAdd { .. }
            | Command::RouteRemove { .. }
            | Command::NodeUp { .. }
            | Command::NodeJoin { .. }
            | Command::NodeLost { .. }
            | Command::Place { .. }
            | Command::NodeForget { .. }
            | Command::NodeDuty { .. }
            | Command::NodeListeners { .. }
            | Command::NodeRemove { .. }
            | Command::Members { .. }
            | Command::Define(_)
            | Command::Site(_)
            | Command::Finalize { .. } => {
                self.state.reply(place, Reply::refused("not a command for a partition"), effects);
            }
        }
    }
}

impl Apply for Partition {
    fn group_state(&mut self) -> &mut GroupState {
        &mut self.state
    }

    fn advance(&mut self, effects: &mut Vec<Effect>) {
        let now = self.state.now;
        self.fire_delayed_wills(effects);
        self.expire_sessions(effects);
        let earlier = effects.len();
        self.sweep_queues(effects);
        self.count_sent(effects, earlier);
        self.taken.sweep(now);
        self.expire_retained(RETAINED_EXPIRED_AT_ONCE_MAX);
    }

    fn released(&mut self, messages: &[MessageRef], effects: &mut Vec<Effect>) {
        messages.iter().for_each(|message| self.live.release(message.index));
        self.wills_applied(messages, effects);
    }

    fn node_lost(&mut self, _node: NodeId, _incarnation: Incarnation, _effects: &mut Vec<Effect>) {
        // Control alone knows nodes, and tells partitions by commands.
    }

    fn taken_over(&mut self, takeover: &Takeover, effects: &mut Vec<Effect>) {
        self.take_over(takeover, effects);
    }

    fn first_alive(&self, from: LogIndex) -> Option<LogIndex> {
        self.live.first_from(from)
    }

    fn has_own_part(&self) -> bool {
        false
    }

    fn shares_entries(&self) -> bool {
        true
    }

    fn command(&mut self, place: Place, command: Reader<'_>, effects: &mut Vec<Effect>) {
        let earlier = effects.len();
        match CommandView::read(command) {
            Ok(CommandView::Publish { message, store_retained, fan_out, has_origin }) => {
                return self.publish(place, (&message, has_origin), store_retained, fan_out, effects);
            }
            Ok(CommandView::Acknowledge { session, epoch, packet_ids }) => {
                self.answered(
                    place,
                    (session, epoch),
                    packet_ids.packet_ids(),
                    effects,
                    |delivery, session, marks, id| delivery.acknowledge(session, marks, id),
                );
            }
            Ok(CommandView::Connect { connect, will }) => self.connect(place, connect, will, effects),
            Ok(CommandView::Receive { session, epoch, packet_ids }) => {
                self.answered(
                    place,
                    (session, epoch),
                    packet_ids.packet_ids(),
                    effects,
                    |delivery, session, marks, id| delivery.receive(session, marks, id),
                );
            }
            Ok(CommandView::PublishOnce { session, epoch, packet_id, targets, message }) => {
                self.publish_once(place, (session, epoch, packet_id), &targets, &message, effects);
            }
            Ok(CommandView::PublishIdentified { once, targets, message }) => {
                self.publish_identified(place, &once, &targets, &message, effects);
            }
            Ok(CommandView::Enqueue { session, epoch, messages }) => {
                if self.is_current(place, session, epoch, effects) {
                    self.enqueue(place, session, &messages, effects);
                }
            }
            Ok(CommandView::EnqueueShared { receivers, message }) => {
                self.enqueue_shared(place, &receivers, message, effects);
            }
            Ok(CommandView::TakeEvent { event, messages }) => {
                self.take_event(place, &event, &messages, effects)
            }
            Ok(CommandView::ShareDeliver { deliver, message }) => {
                self.share_deliver(place, deliver, &message, effects);
            }
            Ok(CommandView::Other(command)) => self.other(place, command, effects),
            Err(_) => self.state.reply(place, Reply::refused("the command cannot be read"), effects),
        }
        self.count_sent(effects, earlier);
    }
}

fn session_info(session: &Session) -> SessionInfo {
    let identity = session.identity();
    SessionInfo {
        session: session.id,
        client_id: session.client_text(),
        principal: identity.name.clone(),
        identity,
        epoch: session.epoch,
        owner: session.owner(),
        offline_since: match session.presence {
            Presence::Online(_) => None,
            Presence::Offline { since } => Some(since),
        },
        expiry: session.expiry,
        durable: session.durable,
        subscriptions: session.subscriptions.len(),
        queued_messages: session.unsent_messages(),
        queued_bytes: session.unsent_bytes(),
        inflight: session.inflight.len(),
    }
}

/// Position of a route that was never announced.
const NO_ROUTE: StreamSeq = StreamSeq(0);

#[cfg(test)]
mod tests;
