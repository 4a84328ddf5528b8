//! The worker thread: steps the node and carries out its actions.
//!
//! Owns: the [`Node`]. Does not: wait for sockets or files; other threads and tasks do, over bounded queues.
//! Invariants: actions are carried out in their order, except that events for client connections leave last in a
//! turn (or before a cut), together, and that what the checkpoint writer cannot take yet leaves later; a route is in force here before anything says so to a peer, a client or an operator.
//! Limits: the inbox bounds what comes; `log_queue` bounds what goes: the worker waits for a while, then the node takes less in.
//! See: docs/decisions/0006-threads-and-runtime.md.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{SyncSender, TrySendError};
use std::time::{Duration, Instant};

use quorate_node::action::{Note, PeerAddress};
use quorate_node::edge::{ClientEvent, ClientRequest};
use quorate_node::node::Node;
use quorate_node::node::stored_rights::permits_will;
use quorate_node::ticker::Ticker;
use quorate_node::{Action, Event};
use quorate_state::command::Duty;
use quorate_state::{ConnId, LogIndex};

use crate::access::{Access, wall_time};
use crate::disk::backup::views::BackupViews;
use crate::disk::checkpoint_writer::CheckpointJob;
use crate::disk::log_queue::LogQueue;
use crate::disk::log_writer::LogJob;
use crate::inbox::heartbeat::Heartbeat;
use crate::inbox::joins::Joins;
use crate::inbox::operations::Operations;
use crate::inbox::question::{LIVE_BLOCK_ENTRIES, Question};
use crate::inbox::{Batch, Haste, Heed, Inbox};
use crate::limits::{NOTICES_PER_TICK_MIN, STOP_TRANSFER_TIMEOUT};
use crate::net::peer::{Links, PeerPlace, Urgency};
use crate::net::site::links::SiteLinks;
use crate::process::clock::{Clock, since_epoch};
use crate::process::scheduler;
use crate::status::diagnostics::Diagnostics;
use crate::status::events::NodeEvent;
use crate::status::metrics::Metrics;
use crate::status::resources::Resources;
use crate::worker::client_settings::ClientSettings;
use crate::worker::drain::Drain;
use crate::worker::gathering::Gathering;
use crate::worker::lease::Lease;
use crate::worker::router::Router;
use crate::worker::waiter::Waiter;

/// The parts that the worker carries the node's actions out on.
pub struct WorkerContext {
    /// Who may do what.
    pub access: Arc<Access>,
    /// Monotonic time.
    pub clock: Clock,
    /// Inbox of the worker.
    pub inbox: Arc<Inbox<Question>>,
    /// Links to peers; `None` on a single node.
    pub links: Option<Arc<Links>>,
    /// Links to the other site and the arbiter.
    pub site_links: Arc<SiteLinks>,
    /// Counters.
    pub metrics: Arc<Metrics>,
    /// Free memory and disk space.
    pub resources: Arc<Resources>,
    /// The worker's sign of life.
    pub heartbeat: Arc<Heartbeat>,
    /// Routes and mailboxes.
    pub router: Arc<Router>,
    /// The node's lease.
    pub lease: Arc<Lease>,
    /// Whether client connections may stay.
    pub drain: Arc<Drain>,
    /// Settings for new client connections.
    pub client_settings: Arc<ClientSettings>,
    /// This node's parts of a running backup.
    pub backup_views: Arc<BackupViews>,
    /// Join requests that wait for control's decision.
    pub joins: Arc<Joins>,
    /// Operator requests that wait for the cluster's decision.
    pub operations: Arc<Operations>,
    /// Records kept for operators.
    pub diagnostics: Arc<Diagnostics>,
}

/// The worker.
pub struct Worker {
    node: Node,
    context: WorkerContext,
    log: LogQueue,
    /// Whether the node was last told that the log takes nothing more.
    log_full: bool,
    checkpoint_writer: SyncSender<CheckpointJob>,
    /// What the checkpoint writer cannot take yet, in its order. At most what `CHECKPOINT_JOBS_MAX` names for each group.
    checkpoint_jobs: VecDeque<CheckpointJob>,
    ticker: Ticker,
    gathering: Gathering,
    /// When the links must write what waits for company.
    next_flush: Option<Instant>,
    /// Commit notices sent since the last tick.
    notices: usize,
    /// Whether they wait for company.
    gathers_notices: bool,
    events: Vec<(ConnId, ClientEvent)>,
    stopping_since: Option<Instant>,
    /// The node was given events after its turn: it has another one to take, without waiting for more.
    unturned: bool,
    /// What operators wanted of this node when they last said so.
    duty: Duty,
}

impl Worker {
    /// A worker for this node.
    pub fn new(
        node: Node,
        context: WorkerContext,
        log: SyncSender<LogJob>,
        checkpoint_writer: SyncSender<CheckpointJob>,
    ) -> Self {
        let beat = &context.heartbeat;
        let log = LogQueue::new(log, beat.clone());
        Worker {
            node,
            context,
            log,
            log_full: false,
            checkpoint_writer,
            checkpoint_jobs: VecDeque::new(),
            ticker: Ticker::default(),
            gathering: Gathering::default(),
            next_flush: None,
            notices: 0,
            gathers_notices: false,
            events: Vec::new(),
            stopping_since: None,
            unturned: false,
            duty: Duty::Full,
        }
    }

    /// Runs until the inbox says stop and leadership has moved away.
    pub fn run(mut self, mut waiter: Waiter) {
        let mut batch = Batch::default();
        loop {
            self.wait(&mut waiter);
            self.take(&mut batch);
            let began = Instant::now();
            let now = self.context.clock.now();
            self.context.heartbeat.beat();
            self.step_all(&mut batch, now);
            self.node.turn(now);
            self.act();
            if !self.context.access.is_known() {
                if self.node.knows_definitions() {
                    self.context.access.set_restored();
                }
                self.context.access.set_blank(self.node.is_blank());
            }
            if !batch.questions.is_empty() {
                for question in batch.questions.drain(..) {
                    self.answer(question, now);
                }
                self.act();
            }
            self.context.metrics.worker_turns.add(1);
            self.context.metrics.worker_turn_time.observe(began.elapsed());
            if batch.stop && self.stopping_since.is_none() {
                self.stopping_since = Some(began);
                self.node.step(Event::Leave, now);
                self.node.turn(now);
                self.act();
            }
            self.log.offer();
            self.offer_checkpoint_jobs();
            let full = self.log.is_full();
            if full != self.log_full {
                self.log_full = full;
                self.node.step(Event::LogFull(full), now);
                self.unturned = true;
            }
            if self.may_end() {
                // What is left for the checkpoint writer is lost as by a crash: the next start does it again.
                self.log.flush();
                self.context.inbox.close();
                return;
            }
        }
    }

    /// Waits until there is something for a turn. What has come in the meantime has its turn too, and nobody sleeps while there is work.
    fn wait(&mut self, waiter: &mut Waiter) {
        let (clock, now) = (self.context.clock, self.context.clock.now());
        let awake = std::mem::take(&mut self.unturned) || self.node.has_work();
        let rests_until = self.node.rests_until();
        let tick = self.ticker.plan(rests_until);
        let due = if awake { now } else { self.gathering.holds_until(now).map_or(tick, |end| end.min(tick)) };
        let due = self.next_flush.into_iter().fold(clock.instant(due), Instant::min);
        // At rest, the next turn may be more than a tick away.
        let least = if rests_until.is_some() { Haste::Unhurried } else { Haste::Patient };
        waiter.wait(&self.context.inbox, self.heed(least, now), due);
    }

    fn take(&mut self, batch: &mut Batch<Question>) {
        let now = self.context.clock.now();
        self.context.inbox.take(batch, self.heed(Haste::Unhurried, now));
        if !batch.clients.is_empty() && self.gathering.pays(now) {
            self.gathering.begin_period(since_epoch(), now);
            self.context.metrics.worker_gatherings.add(1);
        }
        let delay = self.gathering.delays_sync_until(now).filter(|_| self.context.links.is_some());
        self.log.delay_until(delay.map(|until| self.context.clock.instant(until)));
    }

    /// The requests of clients that count now: those of the `least` haste, unless the node is busy.
    fn heed(&self, least: Haste, now: Duration) -> Heed {
        match self.gathering.holds_until(now) {
            _ if self.node.congested() => Heed::None,
            Some(_) => Heed::From(Haste::Urgent),
            None => Heed::From(least),
        }
    }

    fn step_all(&mut self, batch: &mut Batch<Question>, now: Duration) {
        while self.ticker.take_slept(now) {
            self.tick(now);
        }
        for event in batch.reports.drain(..) {
            if let Event::Incarnation(_) = event {
                tracing::info!("a new incarnation is durable");
            }
            self.node.step(event, now);
        }
        for event in batch.peers.drain(..) {
            self.node.step(event, now);
        }
        for (conn, request) in batch.clients.drain(..) {
            match &request {
                ClientRequest::Publish { .. }
                | ClientRequest::PublishOnce { .. }
                | ClientRequest::PublishIdentified { .. } => self.context.metrics.publishes_durable.add(1),
                ClientRequest::Acknowledged { packet_ids } => {
                    self.context.metrics.acknowledgements.add_len(packet_ids.len());
                }
                ClientRequest::Connect(_)
                | ClientRequest::Subscribe { .. }
                | ClientRequest::Unsubscribe { .. }
                | ClientRequest::Recall { .. }
                | ClientRequest::Note { .. }
                | ClientRequest::Claim { .. }
                | ClientRequest::Release { .. }
                | ClientRequest::Declined { .. }
                | ClientRequest::Received { .. }
                | ClientRequest::HandedOver(_)
                | ClientRequest::RouteResumed
                | ClientRequest::RetainedTaken
                | ClientRequest::DeliveriesWritten { .. }
                | ClientRequest::SentAway
                | ClientRequest::Closed { .. } => (),
            }
            self.node.step(Event::Client(conn, request), now);
        }
        if self.ticker.take_due(now) {
            self.tick(now);
        }
    }

    fn tick(&mut self, now: Duration) {
        // At a standby, one group waits for what the followers of another have applied.
        self.gathers_notices =
            std::mem::take(&mut self.notices) >= NOTICES_PER_TICK_MIN && self.node.is_at_active_site();
        self.node.step(Event::WallClock(crate::process::clock::wall_time()), now);
        self.node.step(Event::SpareMemory(self.context.resources.memory.spare_bytes()), now);
        self.node.step(Event::Tick, now);
        self.context.router.sweep();
        self.gathering.look(self.context.metrics.publish_time.counts(), scheduler::cpu_wait, now);
    }

    /// Carries out what the node wants.
    fn act(&mut self) {
        loop {
            while let Some(action) = self.node.poll_action() {
                self.act_on(action);
            }
            if !std::mem::take(&mut self.unturned) {
                break;
            }
            self.node.turn(self.context.clock.now());
        }
        self.context.router.mailboxes.deliver_events(&mut self.events);
        if let Some(links) = &self.context.links {
            self.next_flush = links.flush();
        }
    }

    /// Hands a job to the checkpoint writer, as soon as it takes it.
    fn queue_checkpoint_job(&mut self, job: CheckpointJob) {
        self.checkpoint_jobs.push_back(job);
        self.offer_checkpoint_jobs();
    }

    /// Hands over what the checkpoint writer takes. A job that comes after what was given to the log waits until that is on its way, and the jobs
    /// behind it wait with it. The thread ends only after the worker, or takes the process with it.
    fn offer_checkpoint_jobs(&mut self) {
        while let Some(job) = self.checkpoint_jobs.pop_front() {
            if job.comes_after_log() && !self.log.is_empty() {
                self.checkpoint_jobs.push_front(job);
                return;
            }
            match self.checkpoint_writer.try_send(job) {
                Ok(()) => (),
                Err(TrySendError::Full(job)) => {
                    self.checkpoint_jobs.push_front(job);
                    return;
                }
                Err(TrySendError::Disconnected(_)) => {
                    let reason = "a thread of the node ended before its worker";
                    crate::process::exit::stop_now(crate::process::exit::ExitCode::Internal, reason)
                }
            }
        }
    }

    fn act_on(&mut self, action: Action) {
        match action {
            Action::Send(to, message) => {
                self.notices += usize::from(message.is_commit_notice());
                let urgency = if message.is_urgent() {
                    Urgency::Urgent
                } else if self.gathers_notices && message.is_commit_notice() {
                    Urgency::Unhurried
                } else {
                    Urgency::Plain
                };
                let encode = |out: &mut _| message.encode(out);
                let sent = self.context.links.as_ref().is_some_and(|links| links.send(to, urgency, encode));
                if !sent {
                    self.context.metrics.peer_messages_lost.add(1);
                }
            }
            // The notices of this turn follow it. The next tick decides anew.
            Action::HurryNotices => self.gathers_notices = false,
            Action::AwaitLink(peer) => {
                let inbox = self.context.inbox.clone();
                let tell = move || inbox.report(Event::LinkDrained(peer));
                match &self.context.links {
                    Some(links) => links.when_drained(peer, tell),
                    None => tell(),
                }
            }
            Action::SendBehindForwards(to, message) => {
                let encode = |out: &mut _| message.encode(out);
                if !self.context.links.as_ref().is_some_and(|links| links.forward(to, encode)) {
                    self.context.metrics.peer_messages_lost.add(1);
                }
            }
            Action::Persist { ticket, records, sync } => {
                self.log.append(ticket, records, sync);
            }
            Action::Client(conn, event) => self.events.push((conn, event)),
            Action::RouteWill { group, will, message, author } => {
                let definitions = &self.context.access.definitions;
                let event =
                    if permits_will(&definitions.read().policy, &author, &message.message, wall_time()) {
                        let (targets, retain) = self.context.router.routing.read().targets(&message.message);
                        Event::WillRouted { group, will, targets, retain }
                    } else {
                        Event::WillDenied { group, will }
                    };
                self.node.step(event, self.context.clock.now());
                self.unturned = true;
            }
            Action::FollowHandOvers(number) => {
                if !self.context.router.follow_hand_overs(number) {
                    self.node.step(Event::HandOversArrived(number), self.context.clock.now());
                    self.unturned = true;
                }
            }
            Action::CutRetains { from, query } => {
                // A connection that is to defer live messages must know that before one that is not in the cut reaches it.
                self.context.router.mailboxes.deliver_events(&mut self.events);
                let cut = self.context.router.routing.read().cut_retains();
                self.node.step(Event::RetainsCut { from, query, cut }, self.context.clock.now());
                self.unturned = true;
            }
            Action::HandOver(message) => {
                self.context.router.hand_over(&message);
            }
            Action::Route { filter, target, added } => {
                let mut routing = self.context.router.routing.write();
                routing.route_changed(&filter, target, added);
                while let Some((filter, target, added)) = self.node.poll_route() {
                    routing.route_changed(&filter, target, added);
                }
            }
            Action::RoutesReplaced(routes) => self.context.router.routing.write().replace_routes(routes),
            Action::Absent(nodes) => self.context.router.routing.write().set_absent(nodes),
            Action::LeaseUntil(until) => {
                let now = self.context.clock.now();
                let mut lease = self.context.lease.state.write();
                let had = !lease.until.is_zero();
                if had && (until.is_zero() || lease.until < now) && self.node.is_at_active_site() {
                    self.context.metrics.lease_lapses.add(1);
                }
                (lease.until, lease.incarnation) = (until, self.node.incarnation());
            }
            Action::LeaseRequested(number) => self.context.lease.state.write().requests.sent = number,
            Action::LeaseGranted(number) => {
                self.context.lease.state.write().requests.granted = number;
                let mut waiters = self.context.lease.waiters.lock();
                self.events.extend(waiters.granted(number).map(|conn| (conn, ClientEvent::LeaseGranted)));
            }
            Action::Peers(peers) => self.set_peers(peers),
            Action::Checkpoint { group, index, term, conf_state, changes, keep_for } => {
                if let Some(backup) = keep_for {
                    self.context.backup_views.expect(backup);
                }
                let checkpoint =
                    CheckpointJob::Checkpoint { group, index, term, conf_state, changes, keep_for };
                self.queue_checkpoint_job(checkpoint);
            }
            Action::SendSnapshot { to, group, message } => {
                self.queue_checkpoint_job(CheckpointJob::SendSnapshot { to, group, message });
            }
            Action::InstallSnapshot { group, index, term } => {
                self.queue_checkpoint_job(CheckpointJob::InstallSnapshot { group, index, term });
            }
            Action::NewIncarnation { above } => {
                self.queue_checkpoint_job(CheckpointJob::NewIncarnation { above })
            }
            Action::SendSite(to, message) => self.context.site_links.send(to, &message),
            Action::Site { history, is_passive } => {
                self.context.router.history.store(history.0, Ordering::Relaxed);
                self.context.drain.set_passive(is_passive);
            }
            Action::RestRead { number, rest } => self.context.operations.rest_read(number, rest),
            Action::Joined { disk, decision, peers } => self.context.joins.decided(disk, (decision, peers)),
            Action::RemoveGroup(group) => self.queue_checkpoint_job(CheckpointJob::RemoveGroup(group)),
            Action::Dead(node, incarnation) => {
                if let Some(links) = &self.context.links {
                    links.declare_dead(node, incarnation);
                    let marked = self.context.router.routing.write().node_gone(node);
                    self.context.router.marks_answered(marked);
                }
            }
            Action::Gone(gone) => {
                if let Some(links) = &self.context.links {
                    links.set_gone(gone);
                }
            }
            Action::Removed => crate::process::exit::stop_removed(),
            Action::Elsewhere(elsewhere) => *self.context.drain.elsewhere.write() = elsewhere,
            Action::Level(level) => self.context.router.level.store(level, Ordering::Relaxed),
            Action::Definitions(update) => self.context.access.update(*update),
            Action::Limits(limits) => self.context.client_settings.limit_sessions(limits),
            Action::Duty(duty) => {
                self.context.drain.duty_changed(duty);
                let before = std::mem::replace(&mut self.duty, duty);
                NodeEvent::of_duty(before, duty)
                    .iter()
                    .for_each(|event| self.context.diagnostics.events.note(event));
            }
            Action::Operated { number, outcome } => self.context.operations.decided(number, outcome),
            Action::Dropped(reason, count) => self.context.metrics.dropped(reason, count),
            Action::EventTaken { number, outcome } => self.context.operations.event_taken(number, outcome),
            Action::FlowDropped { client_id, position } => {
                self.context.diagnostics.flows.dropped(client_id.as_str(), position)
            }
            Action::Stop(reason) => {
                crate::process::exit::stop_now(crate::process::exit::ExitCode::Unavailable, &reason)
            }
            Action::Lost(reason) => {
                let reason = format!(
                    "{reason}; check the addresses in cluster.bootstrap and restart the node, which then rejoins"
                );
                crate::process::exit::stop_now(crate::process::exit::ExitCode::Disk, &reason)
            }
            Action::Note(note) => {
                log_note(&note);
                if let (Note::NodeUp(node, incarnation), Some(links)) = (&note, &self.context.links) {
                    links.declare_live(*node, *incarnation);
                }
                if let Note::Leading { handed_over: false, .. } = note {
                    self.context.metrics.elections.add(1);
                }
                if let Some(event) = event_of(note) {
                    self.context.diagnostics.events.note(&event);
                }
            }
        }
    }

    fn set_peers(&self, peers: Vec<PeerAddress>) {
        let Some(links) = &self.context.links else { return };
        let places =
            peers.into_iter().map(|peer| PeerPlace { id: peer.node, name: peer.name, address: peer.address });
        links.set_peers(places.collect());
    }

    fn answer(&mut self, question: Question, now: Duration) {
        // Whoever asked may have gone; the answer is then for nobody.
        match question {
            Question::Floors { wanted, answer } => {
                let floors: Vec<LogIndex> =
                    wanted.iter().map(|(group, _)| self.node.checkpointed(*group)).collect();
                for ((group, index), floor) in wanted.iter().zip(&floors) {
                    if floor < index {
                        self.node.step(Event::CheckpointWanted(*group), now);
                    }
                }
                drop(answer.send(floors));
            }
            Question::Confirmed { groups, answer } => {
                drop(answer.send(groups.into_iter().map(|group| self.node.confirmed_index(group)).collect()));
            }
            Question::Installing { group, answer } => drop(answer.send(self.node.is_installing(group))),
            Question::LiveBlock { group, first, answer } => {
                let block = first.0..first.0 + LIVE_BLOCK_ENTRIES;
                drop(answer.send(block.map(|index| self.node.live(group, LogIndex(index))).collect()));
            }
            Question::Status(answer) => drop(answer.send(self.node.status(false, now))),
            Question::Session { client_id, answer } => drop(answer.send(self.node.session(&client_id, now))),
            Question::Look(look) => look(&self.node, now),
            Question::Kick { incarnation, conn, answer } => {
                let _gone = answer.send(self.node.kick(incarnation, conn));
            }
            Question::Shares { after, max, answer } => {
                drop(answer.send(self.node.shares(after.as_ref(), max)));
            }
            Question::Sample(answer) => {
                let names = self.node.names().map(|(id, name)| (id, name.as_str().to_owned())).collect();
                drop(answer.send((self.node.readiness(now), names)));
            }
            Question::Readiness(answer) => drop(answer.send(self.node.readiness(now))),
        }
    }

    /// Stopping, and nothing is led that another node could lead, or it took too long.
    fn may_end(&self) -> bool {
        let Some(since) = self.stopping_since else { return false };
        let alone = self.context.links.is_none();
        alone || since.elapsed() >= STOP_TRANSFER_TIMEOUT || !self.node.leads_for_others()
    }
}

fn event_of(note: Note) -> Option<NodeEvent> {
    match note {
        Note::Leading { group, term, .. } => Some(NodeEvent::LeadershipGained(group, term)),
        Note::NotLeading(group, term) => Some(NodeEvent::LeadershipLost(group, term)),
        Note::NodeDown(node, _) => Some(NodeEvent::NodeDown(node)),
        Note::NodeUp(node, _) => Some(NodeEvent::NodeUp(node)),
        Note::Membership(group, members) => Some(NodeEvent::MembersChanged(group, members)),
        // An error of one message, which the log tells of.
        Note::BodyUnreadable(..) => None,
    }
}

fn log_note(note: &Note) {
    match note {
        Note::Leading { group, term, handed_over } => {
            tracing::info!(group = group.0, term, handed_over, "leading a group");
        }
        Note::NotLeading(group, term) => tracing::info!(group = group.0, term, "no longer leading a group"),
        Note::NodeDown(node, incarnation) => {
            tracing::warn!(node_id = node.0, incarnation = incarnation.0, "node was declared down");
        }
        Note::NodeUp(node, incarnation) => {
            tracing::info!(node_id = node.0, incarnation = incarnation.0, "node is up");
        }
        Note::BodyUnreadable(group, index) => {
            tracing::error!(
                group = group.0,
                log_index = index.0,
                "body of a message in flight cannot be read"
            );
        }
        Note::Membership(group, members) => tracing::info!(group = group.0, members, "membership changed"),
    }
}
