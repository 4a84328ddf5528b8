//! What comes from other nodes, on its way to the worker or to the connections of this node.
//!
//! Owns: decoding of peer messages. Does not: open links, act on messages of the node.
//! Invariants: a frame that does not decode closes its link; direct messages, counters and inquiries come on the routing link only, all others
//! on the raft link only. Limits: the inbox makes a link wait.

use std::sync::{Arc, OnceLock, Weak};

use futures_util::future::BoxFuture;
use parking_lot::RwLock;
use quorate_node::Event;
use quorate_node::peer::PeerMessage;
use quorate_state::NodeId;
use quorate_state::effect::DropReason;

use crate::disk::backup::views::{self, BackupViews, PartReader};
use crate::disk::founding::Founding;
use crate::disk::snapshots::{SnapshotReceiver, SnapshotSource};
use crate::inbox::Inbox;
use crate::inbox::joins::Joins;
use crate::inbox::question::Question;
use crate::net::frame::{Frame, FrameKind};
use crate::net::hello::{Hello, LinkKind};
use crate::net::peer::{Incoming, LinkReceiver, Links, PeerConnection, PeerError};
use crate::peers::inquiries::Inquiries;
use crate::peers::join;
use crate::peers::repair::{self, ServedLog};
use crate::process::clock::Clock;
use crate::status::diagnostics::Diagnostics;
use crate::status::events::NodeEvent;
use crate::status::figures::Figures;
use crate::status::metrics::Metrics;
use crate::worker::pace::LINK;
use crate::worker::router::{PacedLink, Router};

/// The parts of a running node that messages from peers reach.
pub struct PeerContext {
    /// Monotonic time.
    pub clock: Clock,
    /// Links to peers; `None` on a single node.
    pub links: Option<Arc<Links>>,
    /// Counters.
    pub metrics: Arc<Metrics>,
    /// Routes and mailboxes.
    pub router: Arc<Router>,
    /// Inquiries in flight between nodes.
    pub inquiries: Arc<Inquiries>,
    /// Join requests that wait for control's decision.
    pub joins: Arc<Joins>,
    /// This node's parts of a running backup.
    pub backup_views: Arc<BackupViews>,
    /// Records kept for operators.
    pub diagnostics: Arc<Diagnostics>,
}

/// Receives from the links of this node.
pub struct PeerReceiver {
    inbox: Arc<Inbox<Question>>,
    /// Weak, because the links own this receiver and the context owns the links.
    context: OnceLock<Weak<PeerContext>>,
    snapshots: OnceLock<Arc<SnapshotReceiver>>,
    state: OnceLock<SnapshotSource>,
    parts: OnceLock<PartReader>,
    log: RwLock<Option<ServedLog>>,
    founding: OnceLock<Founding>,
}

impl PeerReceiver {
    /// Gives messages to this inbox.
    pub fn new(inbox: Arc<Inbox<Question>>) -> Self {
        PeerReceiver {
            inbox,
            context: OnceLock::new(),
            snapshots: OnceLock::new(),
            state: OnceLock::new(),
            parts: OnceLock::new(),
            log: RwLock::default(),
            founding: OnceLock::new(),
        }
    }

    /// From now on direct messages reach connections and snapshots are taken. Call once, before peers are set.
    pub fn attach(
        &self,
        context: &Arc<PeerContext>,
        snapshots: Arc<SnapshotReceiver>,
        state: SnapshotSource,
        parts: PartReader,
        founding: Founding,
    ) {
        let _attached_once = self.state.set(state);
        let _attached_once = self.parts.set(parts);
        let _attached_once = self.founding.set(founding);
        let _attached_once = self.context.set(Arc::downgrade(context));
        let _attached_once = self.snapshots.set(snapshots);
    }

    /// From now on other nodes get records from this log that are damaged there; from none if there is none.
    pub fn serve_repairs(&self, log: Option<ServedLog>) {
        *self.log.write() = log;
    }

    /// Notes that the link to a peer is up or down.
    fn contact(&self, peer: NodeId, up: bool) {
        let Some(context) = self.context.get().and_then(Weak::upgrade) else { return };
        if context.diagnostics.history.contact(peer, up, context.clock.now()) {
            let event = if up { NodeEvent::PeerReachable(peer) } else { NodeEvent::PeerUnreachable(peer) };
            context.diagnostics.events.note(&event);
        }
    }

    fn direct(&self, peer: NodeId, frames: Vec<Frame>) -> bool {
        let Some(context) = self.context.get().and_then(Weak::upgrade) else { return false };
        let (mut deliveries, mut marked, mut answers) = (Vec::new(), Vec::new(), Vec::new());
        let mut flushed = Vec::new();
        {
            let mut routing = context.router.routing.read();
            for frame in frames {
                match PeerMessage::decode(frame.payload) {
                    Ok(PeerMessage::Forward(message)) => {
                        context.metrics.forwards_in.add(1);
                        let before = deliveries.len();
                        let early = routing.forwarded_deliveries(peer, &message, &mut deliveries);
                        if early == 0 && deliveries.len() == before {
                            context.metrics.forwards_unmatched.add(1);
                        }
                        context.metrics.dropped_moved.add(early);
                    }
                    Ok(PeerMessage::ForwardShared { draw, shares, message }) => {
                        context.metrics.forwards_in.add(1);
                        let drops = routing.forwarded_share_deliveries(
                            peer,
                            &message,
                            &shares,
                            draw,
                            &mut deliveries,
                        );
                        context.metrics.dropped_moved.add(drops.early);
                        context.metrics.dropped(DropReason::SessionEnded, drops.deserted);
                    }
                    Ok(PeerMessage::Mark { conn, number }) => {
                        answers.push(PeerMessage::MarkAnswer { conn, number });
                    }
                    Ok(PeerMessage::MarkAnswer { conn: LINK, number }) => {
                        context.router.with_pace(peer, |pace, now| pace.answer(number, now));
                    }
                    Ok(PeerMessage::GiveWay(pauses)) => {
                        context.router.with_pace(peer, |pace, now| pace.press(&pauses, now));
                    }
                    Ok(PeerMessage::MarkAnswer { conn, number }) => {
                        drop(routing);
                        if context.router.routing.write().mark_answered(conn, number, peer) {
                            marked.push((conn, number));
                        }
                        routing = context.router.routing.read();
                    }
                    Ok(answer @ PeerMessage::Flushed { .. }) => flushed.push(answer),
                    Ok(PeerMessage::Counters { values }) => {
                        context.diagnostics.peer_figures.lock().note(
                            peer,
                            Figures::of_peer(values),
                            context.clock.now(),
                        );
                    }
                    Ok(PeerMessage::Inquiry { number, body }) => context.inquiries.came(peer, number, body),
                    Ok(PeerMessage::InquiryAnswer { number, body }) => {
                        context.inquiries.answered(peer, number, body);
                    }
                    _ => return false,
                }
            }
        }
        context.router.marks_answered(marked);
        context.router.deliver_forwarded(peer, &mut deliveries);
        flushed.into_iter().for_each(|answer| self.inbox.report(Event::Peer(peer, answer)));
        // Who gets the answer may rely on what came before the mark being with its receivers.
        if let Some(links) = &context.links {
            for answer in answers {
                if matches!(answer, PeerMessage::MarkAnswer { conn: LINK, .. }) {
                    // It says nothing about the messages in this direction, and publishers wait for it.
                    links.forward_first(peer, |out| answer.encode(out));
                } else {
                    // When there is no room for it, the other side asks again.
                    links.forward(peer, |out| answer.encode(out));
                }
            }
        }
        true
    }

    /// Handles frames in order, waiting while the inbox is full. Returns false if the link must be closed.
    async fn frames(&self, peer: NodeId, link: LinkKind, frames: Vec<Frame>) -> bool {
        if link == LinkKind::Routing {
            return self.direct(peer, frames);
        }
        let bytes = frames.iter().map(|frame| frame.payload.len()).sum();
        let mut events = Vec::with_capacity(frames.len());
        for frame in frames {
            match PeerMessage::decode(frame.payload) {
                Ok(
                    PeerMessage::Forward(_)
                    | PeerMessage::ForwardShared { .. }
                    | PeerMessage::Mark { .. }
                    | PeerMessage::MarkAnswer { .. }
                    | PeerMessage::GiveWay(_)
                    | PeerMessage::Counters { .. }
                    | PeerMessage::Inquiry { .. }
                    | PeerMessage::InquiryAnswer { .. },
                ) => return false,
                Ok(message) => events.push(Event::Peer(peer, message)),
                Err(error) => {
                    tracing::warn!(peer = peer.0, %error, "peer sent a malformed message");
                    return false;
                }
            }
        }
        self.inbox.post_peer(events, bytes).await;
        true
    }
}

impl LinkReceiver for PeerReceiver {
    fn read<'a>(
        &'a self,
        peer: NodeId,
        link: LinkKind,
        mut incoming: Incoming<'a>,
    ) -> BoxFuture<'a, PeerError> {
        Box::pin(async move {
            let context = self.context.get().and_then(Weak::upgrade).filter(|_| link == LinkKind::Routing);
            let _paced = context.map(|context| PacedLink::open(context.router.clone(), peer));
            loop {
                let frames = match incoming.frames().await {
                    Ok(frames) => frames,
                    Err(error) => return error,
                };
                if !self.frames(peer, link, frames).await {
                    return PeerError::Refused("it sent an invalid message");
                }
            }
        })
    }

    fn up(&self, peer: NodeId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.contact(peer, true);
            if let Some(context) = self.context.get().and_then(Weak::upgrade) {
                context.router.send_marks(None);
            }
            self.inbox.post_peer(vec![Event::PeerUp(peer)], 0).await;
        })
    }

    fn down(&self, peer: NodeId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.contact(peer, false);
            self.inbox.post_peer(vec![Event::PeerDown(peer)], 0).await;
        })
    }

    fn refused(&self, peer: NodeId) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.inbox.post_peer(vec![Event::PeerRefused(peer)], 0).await;
        })
    }

    fn snapshot(&self, peer: NodeId, connection: PeerConnection) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            match self.snapshots.get() {
                Some(snapshots) => snapshots.receive(peer, connection).await,
                None => connection.close().await,
            }
        })
    }

    fn backup(&self, peer: NodeId, mut connection: PeerConnection) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let context = self.context.get().and_then(Weak::upgrade);
            let (Some(context), Some(parts)) = (context, self.parts.get()) else { return };
            if let Err(error) = views::serve_peer(&context.backup_views, parts, &mut connection).await {
                tracing::warn!(peer = peer.0, %error, "cannot send a complete backup part to a peer");
                let _told_if_it_listens =
                    connection.write(FrameKind::BackupRefused, error.to_string().as_bytes()).await;
            }
            connection.close().await;
        })
    }

    fn repair(&self, from: NodeId, mut connection: PeerConnection) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let log = self.log.read().clone();
            let context = self.context.get().and_then(Weak::upgrade);
            if let Some(log) = log
                && let Err(error) = repair::serve(
                    &log,
                    context.as_ref().map(|_| &*self.inbox),
                    self.state.get(),
                    from,
                    &mut connection,
                )
                .await
            {
                tracing::debug!(%error, "cannot answer a request for damaged records");
            }
            connection.close().await;
        })
    }

    fn gone(&self) {
        crate::process::exit::stop_removed();
    }

    fn join(&self, hello: Hello, connection: PeerConnection) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let context = self.context.get().and_then(Weak::upgrade);
            let (Some(context), Some(founding)) = (context, self.founding.get()) else { return };
            let name = hello.name.clone();
            if let Err(error) = join::answer(
                &context.joins,
                hello,
                connection,
                &self.inbox,
                founding,
                context.links.as_deref(),
            )
            .await
            {
                tracing::warn!(%name, %error, "cannot answer a join request");
            }
        })
    }
}
