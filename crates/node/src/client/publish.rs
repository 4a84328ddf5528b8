//! The publishes of one connection: routed, made durable where they must be, handed over, acknowledged in order.
//!
//! Owns: the publishes of QoS 1 and 2 between their arrival and their PUBACK or PUBREC; PUBREL and PUBCOMP. Does not: match topics, replicate.
//! A QoS 2 message of a durable session goes to its home partition, which hands it on exactly once. The session of a
//! transient client ends with its connection, so its QoS 2 messages go to their partitions at once, as those of QoS 1 do,
//! and its packet identifiers are the connection's. See: docs/decisions/0014-exactly-once-publishing.md.
//! Invariants: PUBACK or PUBREC with success needs an [`Ack`], which only the report of a commit or the hand-over to the direct
//! receivers can make; they leave in the order of the publishes
//! [MQTT-4.6.0-2, MQTT-4.6.0-3]; a direct receiver sees a QoS 1
//! message only after all partitions that must store it have; nothing is routed or acknowledged while fenced, and nothing is acknowledged
//! before a lease covers it; a publish that its partition takes only once leaves after that: if this node is lost, and the routes that it
//! knows are old, nobody could make up for a target that was left out; without room on
//! the disk or in memory no message is taken in that needs it but one that may have been taken before; the gate is asked when a publish is
//! routed, so also about one that was held; a worker's note leaves only when all publishes before it are durable or refused.
//! Limits: PUBLISHES_PENDING_MAX, PRESSED_PAUSE. Spec: MQTT 5, 3.3 to 3.7, 4.3.

use core::time::Duration;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_access::DeniedV3;
use quorate_codec::{
    PacketId, ProtocolVersion, Publish, PublishProperties, QoS, ReasonCode, Text, ThinDeque, TopicName,
};
use quorate_connection::{Connection, Deadline, PublishToken};
use quorate_state::effect::DropReason;
use quorate_state::{Command, GroupId, Message, PublishTarget};

use super::gate::Ruling;
use super::limits::PRESSED_PAUSE;
use super::once::{Identifier, REPEATED};
use super::worker::{Errand, verdict_text};
use super::{Client, Context, DurableSession, Intake, Phase, Pressure};
use crate::durable::Durable;
use crate::edge::{ClientOutput, ClientRequest, DirectMessage, PublishNumber, PublishOutcome};
use crate::lease_requests::RequestNumber;
use crate::pending_retain::PendingRetain;
use crate::routing::{Draw, RouteCache, RouteMatch, retained_partition};
use crate::system_topics::is_read_only;

/// The publishes of one connection.
#[derive(Debug, Default)]
pub(super) struct Publishing {
    /// Number of the last publish that went to a partition or had to wait for one.
    last: PublishNumber,
    /// Publishes of QoS 1 and 2 that were routed, in order; numbers grow.
    pending: ThinDeque<Pending>,
    /// Publishes of QoS 1 and 2 that arrived while fenced, in order: the routes may be stale. And those of MQTT 3 that came while
    /// there was no room, or while their publisher was too far ahead of its quota.
    held: ThinDeque<(Publish, TopicName, PublishToken)>,
    /// Requests to the node that nobody could make up for if this node were lost already: each leaves when the request for the lease that
    /// it needs is granted. Also the notes of a worker, and what must not overtake them.
    unsent: ThinDeque<(RequestNumber, ClientRequest)>,
    /// PUBACKs, PUBRECs and PUBCOMPs that wait for nothing but the lease, in order.
    answers: ThinDeque<(RequestNumber, Answer)>,
    /// PUBRELs of a durable session without PUBCOMP.
    releasing: usize,
    cache: RouteCache,
    /// Messages that members of share groups were chosen for.
    drawn: u64,
}

/// A routed publish of QoS 1 or 2.
#[derive(Debug)]
struct Pending {
    number: PublishNumber,
    token: PublishToken,
    /// Partitions that have not answered yet.
    outstanding: usize,
    /// A partition's word that it has applied the publish.
    proof: Option<Durable<PublishNumber>>,
    /// A partition refused it, or the gate did.
    rejected: Option<ReasonCode>,
    /// What to hand over once all partitions have it.
    direct: Option<(Arc<RouteMatch>, Arc<DirectMessage>)>,
    /// Keeps flushes waiting for that hand-over, which follows the store.
    retain: Option<PendingRetain>,
    /// Reason for PUBACK or PUBREC when all went well. A failure, if what was routed is a dead letter.
    reason: ReasonCode,
    /// The request for the lease that covers it.
    needed: RequestNumber,
    /// The session's partition has taken an earlier copy, so no refusal counts.
    was_taken: bool,
    /// The Reason String of its answer.
    words: Option<Text>,
}

/// An answer that a lease has to cover.
#[derive(Debug)]
enum Answer {
    /// PUBACK or PUBREC.
    Publish { number: PublishNumber, token: PublishToken, ack: Ack, reason: ReasonCode, words: Option<Text> },
    /// PUBCOMP of a transient session.
    Complete(PacketId),
}

/// Why a publish may be acknowledged with success.
#[derive(Debug)]
enum Ack {
    /// Every partition that must store it has it.
    Durable(Durable<PublishNumber>),
    /// No partition must store it, and it was handed to its direct receivers.
    HandedOver(HandedOver),
}

/// The proof that a message was handed to its direct receivers.
#[derive(Debug)]
struct HandedOver(());

impl Publishing {
    /// Publishes that wait for their acknowledgement.
    pub(super) fn waiting(&self) -> usize {
        self.pending.len() + self.held.len() + self.answers.len() + self.releasing
    }

    /// Whether a PUBREL waits for its PUBCOMP.
    pub(super) fn is_releasing(&self) -> bool {
        self.releasing > 0
    }

    /// Whether publishes wait for the lease or for room before they are routed. Nothing more is read then: what came in one read is
    /// all that waits.
    pub(super) fn holds(&self) -> bool {
        !self.held.is_empty()
    }

    /// Whether something waits for the lease alone.
    pub(super) fn waits_for_lease(&self) -> bool {
        let pending = self.pending.front().is_some_and(|first| first.outstanding == 0);
        pending || !self.held.is_empty() || !self.answers.is_empty() || !self.unsent.is_empty()
    }

    /// The requests for the lease that unsent commands and finished answers need, each kind newest first.
    pub(super) fn grants_needed(&self) -> impl Iterator<Item = RequestNumber> {
        let unsent = self.unsent.iter().rev().map(|(needed, _)| *needed);
        unsent.chain(self.answers.iter().rev().map(|(needed, _)| *needed))
    }

    pub(super) fn release_buffers(&mut self) {
        self.pending.release_buffer();
        self.held.release_buffer();
        self.unsent.release_buffer();
        self.answers.release_buffer();
    }

    /// Drops everything: nothing will be acknowledged any more.
    pub(super) fn clear(&mut self) {
        self.pending.clear();
        self.held.clear();
        self.unsent.clear();
        self.answers.clear();
        self.releasing = 0;
    }

    /// Lets go the requests whose turn has come, in order.
    fn send_unsent(&mut self, context: &Context<'_>, out: &mut ClientOutput) {
        while self
            .unsent
            .front()
            .is_some_and(|(needed, request)| context.lease_requests.cover(*needed) && !self.is_early(request))
        {
            out.requests.extend(self.unsent.pop_front().map(|(_, request)| request));
        }
    }

    /// Whether a request is a note that has to wait: for earlier publishes, which go to other partitions, or for an earlier PUBREL,
    /// which the node may have to repeat and which would then free a packet identifier that is used again.
    fn is_early(&self, request: &ClientRequest) -> bool {
        let ClientRequest::Note { number, resets, .. } = request else { return false };
        let mut earlier = self.pending.iter().take_while(|publish| publish.number < *number);
        let later =
            self.unsent.iter().filter(|(_, request)| matches!(request, ClientRequest::Release { .. }));
        earlier.any(|publish| publish.outstanding > 0) || (*resets && self.releasing > later.count())
    }

    /// Whether every publish that was routed has its answer.
    fn is_settled(&self) -> bool {
        self.pending.is_empty() && self.answers.is_empty()
    }

    /// Numbers mostly have no gaps, so the distance from the first one saves the search.
    fn pending_mut(&mut self, number: PublishNumber) -> Option<&mut Pending> {
        let distance = usize::try_from(number.checked_sub(self.pending.front()?.number)?).ok()?;
        let at = match self.pending.get(distance) {
            Some(publish) if publish.number == number => distance,
            _ => self.pending.binary_search_by_key(&number, |publish| publish.number).ok()?,
        };
        self.pending.get_mut(at)
    }

    fn next_number(&mut self) -> PublishNumber {
        self.last += 1;
        self.last
    }
}

impl Client {
    /// PUBLISH was read. `token` is the promise of a PUBACK or PUBREC, for QoS 1 and 2.
    pub(super) fn publish(
        &mut self,
        mut publish: Publish,
        topic: TopicName,
        token: Option<PublishToken>,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        if context.pressure != Pressure::None {
            self.rests_until = Deadline::at(now + PRESSED_PAUSE);
        }
        if token.is_none() {
            // QoS 0 is never sent again, so its identifier only has to go.
            let _ = self.take_identifier(&mut publish);
        }
        match token {
            None if is_read_only(topic.as_str()) => out.dropped.push((DropReason::ReadOnlyTopic, 1)),
            None if context.pressure == Pressure::Full => out.dropped.push((DropReason::MemoryLow, 1)),
            None if self.gate.is_shut => out.dropped.push((DropReason::Fenced, 1)),
            None => match self.ruling(&publish, &topic, context, out, now) {
                Ruling::Take(_) => self.publish_at_most_once(publish, topic, context, out),
                Ruling::Refuse(_, reason) => out.dropped.push((reason, 1)),
                Ruling::Divert(_, letter) => self.publish_at_most_once(letter.0, letter.1, context, out),
            },
            Some(token) => self.route_or_hold(publish, topic, token, context, out, now),
        }
    }

    /// Routes a publish of QoS 1 or 2, unless it or one before it has to wait.
    pub(super) fn route_or_hold(
        &mut self,
        publish: Publish,
        topic: TopicName,
        token: PublishToken,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        if self.holds_back(context, now) || self.publishing.holds() {
            self.publishing.held.push_back((publish, topic, token));
        } else {
            self.publish_acknowledged(publish, topic, token, context, out, now);
        }
    }

    /// What becomes of a message: its flow decides for a worker, and the gate for all others.
    fn ruling(
        &mut self,
        publish: &Publish,
        topic: &TopicName,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) -> Ruling {
        self.worker_ruling(publish, topic, out)
            .unwrap_or_else(|| self.gate.publish(publish, topic, context.policy, &mut out.denials, now))
    }

    /// A partition has applied or refused a publish.
    pub(super) fn publish_applied(&mut self, number: Durable<PublishNumber>, outcome: PublishOutcome) {
        // Publishes of QoS 0 that were to be retained have a number but nobody who waits for it.
        let Some(publish) = self.publishing.pending_mut(*number.get()) else { return };
        assert!(publish.outstanding > 0, "a partition answers a publish once");
        publish.outstanding -= 1;
        publish.proof = Some(number);
        match outcome {
            PublishOutcome::Applied => {}
            PublishOutcome::Duplicate => publish.was_taken = true,
            PublishOutcome::Repeated => {
                (publish.words, publish.reason) = (Some(REPEATED), ReasonCode::SUCCESS)
            }
            PublishOutcome::Claimed(verdict) => publish.words = Some(verdict_text(verdict)),
            PublishOutcome::Rejected(reason) => {
                assert!(reason.is_failure(), "a partition refuses with a failure");
                publish.rejected = publish.rejected.or(Some(reason));
            }
        }
    }

    /// Whether a publish that comes now must wait: for the lease, or for room or quota when its publisher cannot be told that
    /// there is none.
    fn holds_back(&self, context: &Context<'_>, now: Duration) -> bool {
        let tells = self.connection.version() == ProtocolVersion::V5;
        self.fenced(context, now) || (!tells && (takes_none(context) || self.gate.is_overdrawn(now)))
    }

    /// Routes what was held and acknowledges what is complete, in order. Does nothing while fenced.
    pub(super) fn settle_publishes(&mut self, context: &Context<'_>, out: &mut ClientOutput, now: Duration) {
        if self.fenced(context, now) {
            return;
        }
        while !self.holds_back(context, now)
            && let Some((publish, topic, token)) = self.publishing.held.pop_front()
        {
            self.publish_acknowledged(publish, topic, token, context, out, now);
        }
        self.publishing.send_unsent(context, out);
        self.settle_pending(context, out);
        while self.answer_next(context) {
            self.settle_pending(context, out);
        }
    }

    /// Hands over what all its partitions have, in order; the answers wait for the lease. A refusal promises nothing, but takes its turn, and
    /// nothing behind it is handed over before: the connection of a client of MQTT 3 ends with it.
    fn settle_pending(&mut self, context: &Context<'_>, out: &mut ClientOutput) {
        while let Some(first) = self.publishing.pending.front().filter(|first| first.outstanding == 0) {
            let may_be_refused =
                first.rejected.is_some() || first.reason.is_failure() || first.token.is_repeated();
            if may_be_refused && !self.publishing.answers.is_empty() {
                return;
            }
            let Some(mut first) = self.publishing.pending.pop_front() else { return };
            out.requests.extend(first.retain.take().map(ClientRequest::HandedOver));
            let Pending { number, token, proof, rejected, direct, reason, needed, was_taken, words, .. } =
                first;
            let rejected = rejected.or_else(|| self.refused_before(&token));
            let handed_over = self.hand_over(direct.filter(|_| rejected.is_none()), context, out);
            let reason = match rejected.unwrap_or(reason) {
                refusal if refusal.is_failure() && was_taken => ReasonCode::SUCCESS,
                reason => reason,
            };
            if reason.is_failure() {
                // A refusal promises nothing, so it needs neither a proof nor a lease.
                self.connection.acknowledge(token, reason);
                if !self.connection.takes_answers() {
                    // MQTT 3 has no word for it; nothing more is handed over or acknowledged.
                    return self.publishing.clear();
                }
                continue;
            }
            let ack = proof.map_or(Ack::HandedOver(handed_over), Ack::Durable);
            self.publishing
                .answers
                .push_back((needed, Answer::Publish { number, token, ack, reason, words }));
        }
    }

    /// Gives the next answer, if a lease covers it.
    fn answer_next(&mut self, context: &Context<'_>) -> bool {
        let answers = &mut self.publishing.answers;
        if !answers.front().is_some_and(|(needed, _)| context.lease_requests.cover(*needed)) {
            return false;
        }
        match answers.pop_front() {
            Some((_, Answer::Publish { number, token, ack, reason, words })) => {
                acknowledge(&mut self.connection, number, token, &ack, reason, words);
            }
            Some((_, Answer::Complete(packet_id))) => {
                let found = self.connection.is_unreleased(packet_id);
                self.connection.complete(packet_id, found);
            }
            None => return false,
        }
        true
    }

    fn publish_at_most_once(
        &mut self,
        publish: Publish,
        topic: TopicName,
        context: &Context<'_>,
        out: &mut ClientOutput,
    ) {
        let route = self.publishing.cache.lookup(context.routing, topic.as_str());
        let stores = publish.retain && context.intake == Intake::Open;
        if publish.retain && !stores {
            out.dropped.push((DropReason::DiskLow, 1));
        }
        if !stores && !route.has_direct(QoS::AtMostOnce) {
            return;
        }
        let message = self.message(publish, topic, QoS::AtMostOnce);
        if stores {
            let group = retained_partition(message.topic.as_str(), self.config.partitions);
            let command = encode_publish(&message, true, false);
            let number = self.publishing.next_number();
            let retain = context.routing.begin_retain(&message);
            out.requests.push(ClientRequest::Publish { number, targets: vec![(group, command)], retain });
        }
        if route.has_direct(QoS::AtMostOnce) {
            self.hand_over(Some((route, Arc::new(DirectMessage::new(message)))), context, out);
        }
    }

    /// A transient client repeats a QoS 2 PUBLISH that was refused meanwhile: what was not kept is not acknowledged.
    fn refused_before(&self, token: &PublishToken) -> Option<ReasonCode> {
        let refused =
            self.is_transient() && token.is_repeated() && !self.connection.is_unreleased(token.packet_id());
        refused.then_some(ReasonCode::UNSPECIFIED_ERROR)
    }

    /// PUBREL was read.
    pub(super) fn release_publish(
        &mut self,
        packet_id: PacketId,
        context: &Context<'_>,
        out: &mut ClientOutput,
    ) {
        let needed = self.needs_lease(context);
        if self.is_transient() {
            self.publishing.answers.push_back((needed, Answer::Complete(packet_id)));
        } else {
            self.publishing.releasing += 1;
            self.send_in_order(needed, ClientRequest::Release { packet_id }, out);
        }
    }

    /// Sends a request now, or behind those that wait for the lease.
    fn send_in_order(&mut self, needed: RequestNumber, request: ClientRequest, out: &mut ClientOutput) {
        if self.publishing.unsent.is_empty() {
            out.requests.push(request);
        } else {
            self.publishing.unsent.push_back((needed, request));
        }
    }

    /// Sends a request in order, as soon as a lease covers it.
    fn send_under_lease(
        &mut self,
        needed: RequestNumber,
        request: ClientRequest,
        context: &Context<'_>,
        out: &mut ClientOutput,
    ) {
        if context.lease_requests.cover(needed) {
            self.send_in_order(needed, request, out);
        } else {
            self.publishing.unsent.push_back((needed, request));
        }
    }

    /// The session's partition has freed the packet identifier: PUBCOMP.
    pub(super) fn released(&mut self, packet_id: &Durable<PacketId>, found: bool) {
        self.publishing.releasing = self.publishing.releasing.saturating_sub(1);
        self.connection.complete(*packet_id.get(), found);
    }

    fn publish_acknowledged(
        &mut self,
        mut publish: Publish,
        topic: TopicName,
        token: PublishToken,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        let identifier = match self.take_identifier(&mut publish) {
            Ok(identifier) => identifier,
            Err(reason) => return self.refuse_in_order(token, reason),
        };
        match self.errand_in(&publish, &topic, &token) {
            Some(Ok(errand)) => return self.run_errand(errand, token, context, out),
            Some(Err(reason)) => return self.refuse_in_order(token, reason),
            None => {}
        }
        if is_read_only(topic.as_str()) {
            return self.refuse_in_order(token, ReasonCode::NOT_AUTHORIZED);
        }
        if takes_none(context) && !may_be_repeated(&publish, &token) {
            return self.refuse_in_order(token, ReasonCode::QUOTA_EXCEEDED);
        }
        let ruling = if self.is_transient() && token.is_repeated() {
            // Its answer is that of the first.
            Ruling::Take(token.qos())
        } else {
            self.ruling(&publish, &topic, context, out, now)
        };
        let is_told = self.connection.version() == ProtocolVersion::V5
            || context.policy.denied_v3() != DeniedV3::Acknowledge;
        let may_be_taken = is_told && !self.is_transient() && may_be_repeated(&publish, &token);
        match ruling {
            Ruling::Take(qos) => {
                let message = self.message(publish, topic, qos);
                return self.route_acknowledged((message, identifier), token, None, context, out);
            }
            Ruling::Refuse(reason, _) if is_told => self.refuse_in_order(token, reason),
            Ruling::Refuse(_, reason) => {
                out.dropped.push((reason, 1));
                self.answer_in_order(token, None);
            }
            Ruling::Divert(reason, letter) => {
                let message = self.message(letter.0, letter.1, token.qos());
                self.route_acknowledged((message, None), token, is_told.then_some(reason), context, out);
            }
        }
        if may_be_taken {
            self.recall_last(context, out);
        }
    }

    /// It goes to the partition of the session. A note goes behind all that the worker has published and acknowledged before it.
    fn run_errand(
        &mut self,
        errand: Errand,
        token: PublishToken,
        context: &Context<'_>,
        out: &mut ClientOutput,
    ) {
        self.report_acknowledged(out);
        if matches!(errand, Errand::Note { resets: true, .. }) {
            self.connection.forget_unreleased();
        }
        self.answer_in_order(token, None);
        let Some(number) = self.await_partition(context).map(|publish| publish.number) else { return };
        // The epoch keeps it from a session that was lost, so only its answer needs the lease.
        let request = match errand {
            Errand::Note { text, resets } => ClientRequest::Note { number, note: text, resets },
            Errand::Claim(claim) => ClientRequest::Claim { number, claim },
        };
        self.publishing.unsent.push_back((RequestNumber::default(), request));
        self.publishing.send_unsent(context, out);
    }

    /// Has the answer to the last publish wait for the word of the session's partition, and for a lease.
    fn await_partition(&mut self, context: &Context<'_>) -> Option<&Pending> {
        let needed = self.needs_lease(context);
        let publish = self.publishing.pending.back_mut()?;
        (publish.needed, publish.outstanding) = (needed, publish.outstanding + 1);
        Some(publish)
    }

    /// The last publish is refused, unless its partition has taken an earlier copy: see [`may_be_repeated`]. The answer waits for its word.
    fn recall_last(&mut self, context: &Context<'_>, out: &mut ClientOutput) {
        let Some(publish) = self.await_partition(context) else { return };
        let needed = publish.needed;
        let request = ClientRequest::Recall { number: publish.number, packet_id: publish.token.packet_id() };
        self.send_in_order(needed, request, out);
    }

    /// Routes a message of QoS 1 or 2. With a `refusal` it is a dead letter, and its publisher hears that once it is durable.
    fn route_acknowledged(
        &mut self,
        (message, identifier): (Message, Option<Identifier>),
        token: PublishToken,
        refusal: Option<ReasonCode>,
        context: &Context<'_>,
        out: &mut ClientOutput,
    ) {
        let route = self.publishing.cache.lookup(context.routing, message.topic.as_str());
        let retain = context.routing.begin_retain(&message);
        let unhanded = retain.clone();
        let number = self.publishing.next_number();
        // [MQTT-3.4.2-1] 0x10 tells the publisher that nobody has subscribed.
        let unmatched = route.is_empty() && !message.retain;
        let reason = if unmatched { ReasonCode::NO_MATCHING_SUBSCRIBERS } else { ReasonCode::SUCCESS };
        let needed = self.needs_lease(context);
        let (outstanding, direct) = match (&self.phase, identifier) {
            // Of a transient session's packet identifier this connection knows all: the message was handed on.
            (Phase::Open { durable: None }, _) if token.is_repeated() => (0, None),
            (_, Some(identifier)) => {
                let publish = Box::new(self.identified(&identifier, (message, retain), &route, &token));
                self.send_under_lease(
                    needed,
                    ClientRequest::PublishIdentified { number, publish },
                    context,
                    out,
                );
                (1, None)
            }
            // A refusal frees the packet identifier, so the partition must not hold it.
            (Phase::Open { durable: Some(session) }, None)
                if token.qos() == QoS::ExactlyOnce && refusal.is_none() =>
            {
                let request = self.publish_once(number, *session, (message, retain), &route, &token);
                self.send_under_lease(needed, request, context, out);
                (1, None)
            }
            // The dead letter of a repeated PUBLISH has gone already.
            (Phase::Open { .. }, None) if token.is_repeated() => (0, None),
            (
                Phase::Open { .. }
                | Phase::Opening(_)
                | Phase::Proving(_)
                | Phase::Requested { .. }
                | Phase::Closed,
                None,
            ) => {
                let targets = self.commands(&message, &route);
                if targets.is_empty()
                    && refusal.is_none()
                    && self.publishing.is_settled()
                    && context.lease_requests.cover(needed)
                {
                    // It waits for no partition, no lease and no earlier publish, so it skips their queues.
                    // A fenced node does not get here: see `holds_back`.
                    let direct =
                        route.has_direct(message.qos).then(|| (route, Arc::new(DirectMessage::new(message))));
                    let ack = Ack::HandedOver(self.hand_over(direct, context, out));
                    return acknowledge(&mut self.connection, number, token, &ack, reason, None);
                }
                let outstanding = targets.len();
                if !targets.is_empty() {
                    out.requests.push(ClientRequest::Publish { number, targets, retain });
                }
                let direct = route.has_direct(message.qos);
                (outstanding, direct.then(|| (route, Arc::new(DirectMessage::new(message)))))
            }
        };
        self.publishing.pending.push_back(Pending {
            number,
            token,
            outstanding,
            proof: None,
            rejected: None,
            retain: unhanded.filter(|_| direct.is_some()),
            direct,
            reason: refusal.unwrap_or(reason),
            needed,
            was_taken: false,
            words: None,
        });
    }

    /// Refuses a publish here, after those before it are answered.
    fn refuse_in_order(&mut self, token: PublishToken, reason: ReasonCode) {
        self.answer_in_order(token, Some(reason));
    }

    /// Answers a publish that is not routed, after those before it.
    fn answer_in_order(&mut self, token: PublishToken, rejected: Option<ReasonCode>) {
        let number = self.publishing.next_number();
        let (outstanding, proof, direct, was_taken) = (0, None, None, false);
        let (reason, needed) = (ReasonCode::SUCCESS, RequestNumber::default());
        let unrouted = Pending {
            number,
            token,
            outstanding,
            proof,
            rejected,
            direct,
            retain: None,
            reason,
            needed,
            was_taken,
            words: None,
        };
        self.publishing.pending.push_back(unrouted);
    }

    /// A QoS 2 publish goes to the home partition of its session, with its targets.
    fn publish_once(
        &self,
        number: PublishNumber,
        session: DurableSession,
        (message, retain): (Message, Option<PendingRetain>),
        route: &RouteMatch,
        token: &PublishToken,
    ) -> ClientRequest {
        let DurableSession { group, session, epoch } = session;
        let targets = route.targets(&message, self.config.partitions);
        let packet_id = token.packet_id();
        let direct = route.has_direct(message.qos).then(|| Arc::new(DirectMessage::new(message.clone())));
        let command = encode(&Command::PublishOnce { session, epoch, packet_id, targets, message });
        ClientRequest::PublishOnce { number, group, command, direct, retain }
    }

    /// The groups that must apply a message before it is acknowledged, each with its command. Encoded here, where many
    /// connections work at once, and once per kind of command.
    fn commands(&self, message: &Message, route: &RouteMatch) -> Vec<(GroupId, Bytes)> {
        let targets = route.targets(message, self.config.partitions);
        let mut plain = None;
        let commands = targets.into_iter().map(|PublishTarget { group, store_retained, fan_out }| {
            if store_retained {
                return (group, encode_publish(message, true, fan_out));
            }
            (group, plain.get_or_insert_with(|| encode_publish(message, false, true)).clone())
        });
        commands.collect()
    }

    /// Hands a message to its direct receivers, on this node and on others.
    fn hand_over(
        &mut self,
        direct: Option<(Arc<RouteMatch>, Arc<DirectMessage>)>,
        context: &Context<'_>,
        out: &mut ClientOutput,
    ) -> HandedOver {
        if let Some((route, message)) = direct {
            let draw = Draw::nth(self.client_hash, self.publishing.drawn);
            self.publishing.drawn += u64::from(!route.shares.is_empty());
            let deserted =
                route.hand_over(context.routing, message, draw, &mut out.direct, &mut out.forwards);
            if deserted > 0 {
                out.dropped.push((DropReason::SessionEnded, deserted));
            }
        }
        HandedOver(())
    }

    fn message(&self, publish: Publish, topic: TopicName, qos: QoS) -> Message {
        let properties = publish.properties.as_deref();
        Message {
            topic,
            qos,
            retain: publish.retain,
            expiry_s: properties.and_then(|properties| properties.message_expiry_s),
            publisher: self.client_hash,
            properties: properties.map(encode_properties).unwrap_or_default(),
            payload: publish.payload,
        }
    }
}

/// Whether no message of QoS 1 or 2 is taken in.
fn takes_none(context: &Context<'_>) -> bool {
    context.intake == Intake::Closed || context.pressure == Pressure::Full
}

/// Whether a QoS 2 message may have been taken before. To refuse it then would free its packet identifier for the publisher only:
/// the next message under it would pass for a copy of this one [MQTT-3.3.1-1, MQTT-4.3.3-4].
fn may_be_repeated(publish: &Publish, token: &PublishToken) -> bool {
    token.qos() == QoS::ExactlyOnce && (publish.dup || token.is_repeated())
}

/// The only way to a PUBACK with success.
fn acknowledge(
    connection: &mut Connection,
    number: PublishNumber,
    token: PublishToken,
    ack: &Ack,
    reason: ReasonCode,
    reason_string: Option<Text>,
) {
    match ack {
        Ack::Durable(proof) => assert!(*proof.get() == number, "the proof is of this publish"),
        Ack::HandedOver(HandedOver(())) => {}
    }
    connection.acknowledge_saying(token, reason, reason_string);
}

fn encode_publish(message: &Message, store_retained: bool, fan_out: bool) -> Bytes {
    // Cloning a message shares its bytes.
    encode(&Command::Publish { message: message.clone(), store_retained, fan_out })
}

fn encode(command: &Command) -> Bytes {
    let mut encoded = BytesMut::with_capacity(command.encoded_len());
    command.encode(&mut encoded);
    encoded.freeze()
}

/// The properties that go on to the receivers unchanged; empty for most messages.
pub(super) fn encode_properties(properties: &PublishProperties) -> Bytes {
    let mut encoded = BytesMut::new();
    properties.encode_forwarded(&mut encoded).expect("properties that were decoded can be encoded");
    encoded.freeze()
}
