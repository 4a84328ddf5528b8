//! The connection of a flow's worker: who may work a flow, and what such a connection may do.
//!
//! Owns: its admission, in every mode; telling it the definition; its reports, notes, claims and publishes. Does not: apply topic rules or roles: a flow's
//! definition is its right to its topics.
//! Invariants: nothing is delivered to a worker whose flow has changed, whose user is no longer admitted, or whose node has no lease;
//! a worker publishes only to the topics of its flow, and changes no subscription.
//! Limits: `FLOW_REPORT_BYTES_MAX`, `FLOW_NOTE_BYTES_MAX`. Spec: contract D16, D18. See: docs/decisions/0058-flow-sessions.md.

use core::time::Duration;

use quorate_access::{Identity, WallTime};
use quorate_codec::{Connect, Publish, QoS, ReasonCode, Text, TopicFilter, TopicName};
use quorate_connection::PublishToken;
use quorate_state::command::SessionExpiry;
use quorate_state::effect::DropReason;
use quorate_state::flow::CLIENT_ID_PREFIX;
use quorate_state::hash::client_hash;
use quorate_state::resource::{MessageClaim, Verdict};
use quorate_state::{LogIndex, MessagePosition, Voucher};

use super::admission::Rejection;
use super::denial::{Attempt, Denial};
use super::gate::Ruling;
use super::limits::{FLOW_NOTE_BYTES_MAX, FLOW_REPORT_BYTES_MAX};
use super::{Client, Context, Phase, positions};
use crate::edge::{ClientOutput, ConnectRequest};

/// In CONNECT it says that the client wants to work a flow; in CONNACK it holds the definition.
const PROPERTY: &str = "quorate-flow";

/// In CONNACK it holds the note of the session.
const NOTE_PROPERTY: &str = "quorate-note";

/// With QoS 0: a report to the node.
const REPORT_TOPIC: &str = "$flow/report";

/// With QoS 1: the payload becomes the note of the session.
const NOTE_TOPIC: &str = "$flow/note";

/// As `NOTE_TOPIC`, and the session forgets the QoS 2 publishes that were not released.
const RESET_TOPIC: &str = "$flow/reset";

/// With QoS 1: the payload is `RESOURCE POSITION REPLACEABLE`, and the Reason String of PUBACK is the verdict.
const CLAIM_TOPIC: &str = "$flow/claim";

/// What a worker tells the partition of its session.
#[derive(Debug)]
pub(super) enum Errand {
    /// It leaves a note for the next one.
    Note { text: Text, resets: bool },
    /// It is about to send a publisher's message.
    Claim(MessageClaim),
}

/// What a worker was admitted with.
#[derive(Debug)]
pub(super) struct Worker {
    document: Text,
    publishes: Vec<TopicFilter>,
    /// `None` for a process of the node.
    identity: Option<Identity>,
    /// When its credential ends.
    until: WallTime,
}

/// Whether a CONNECT asks to work a flow.
pub(super) fn is_worker(connect: &Connect) -> bool {
    positions::has_flag(connect, PROPERTY)
}

/// The property of CONNACK with a note, unless that is empty.
pub(super) fn note_property(note: &Text) -> Option<(Text, Text)> {
    (!note.is_empty()).then(|| (Text::from_static(NOTE_PROPERTY), note.clone()))
}

/// The Reason String of the answer to a claim.
pub(super) fn verdict_text(verdict: Verdict) -> Text {
    Text::from_static(match verdict {
        Verdict::Newest => "newest",
        Verdict::Followed => "followed",
        Verdict::Passed => "passed",
    })
}

fn read_claim(text: &str) -> Option<MessageClaim> {
    let (resource, rest) = text.split_once(' ')?;
    let (position, is_replaceable) = rest.split_once(' ')?;
    let (index, offset) = position.split_at_checked(16)?;
    let position = MessagePosition {
        index: LogIndex(u64::from_str_radix(index, 16).ok()?),
        offset: u32::from_str_radix(offset, 16).ok()?,
    };
    Some(MessageClaim {
        resource: resource.parse().ok()?,
        position,
        is_replaceable: is_replaceable.parse().ok()?,
    })
}

impl Worker {
    /// The property of CONNACK with the definition.
    pub(super) fn definition(&self) -> (Text, Text) {
        (Text::from_static(PROPERTY), self.document.clone())
    }
}

impl Client {
    /// Whether the client asked to work a flow, and was entitled to.
    #[must_use]
    pub fn works_flow(&self) -> bool {
        self.worker.is_some()
    }

    /// Decides the CONNECT of a worker. `proof` is who it has proved to be; `None` for a process of the node.
    pub(super) fn admit_worker(
        &mut self,
        connect: &Connect,
        proof: Option<Result<Identity, Rejection>>,
        context: &Context<'_>,
        out: &mut ClientOutput,
    ) {
        match proof.transpose().and_then(|identity| self.entitle(identity, context)) {
            Ok(worker) => self.worker = Some(Box::new(worker)),
            Err(rejection) => {
                // This code tells a worker to wait for its turn.
                let is_ambiguous = rejection.reason == ReasonCode::CLIENT_IDENTIFIER_NOT_VALID;
                let reason = if is_ambiguous { ReasonCode::NOT_AUTHORIZED } else { rejection.reason };
                out.denials.push(Denial { enforced: true, ..self.connect_denial(rejection) });
                return self.refuse_connect(reason, out);
            }
        }
        // A stopped worker keeps all others out.
        self.connection.hold_output_to_keep_alive();
        let client_id = connect.client_id.copied();
        self.client_hash = client_hash(client_id.as_str());
        let request = ConnectRequest {
            principal: quorate_state::Identity::new(client_id.clone(), Voucher::Flow),
            client_id,
            clean_start: false,
            expiry: SessionExpiry::Never,
            receive_max: connect.receive_max.map_or(u16::MAX, u16::from),
            positions: true,
            will: None,
        };
        self.ask_for_session(request, None, context, out);
    }

    /// Closes the connection of a worker that would not be admitted now, or whose definition is out of date.
    pub(super) fn review_worker(&mut self, context: &Context<'_>, out: &mut ClientOutput, now: Duration) {
        self.gate.is_shut = self.fenced(context, now);
        let Some(worker) = &self.worker else { return };
        let is_current = self.gate.revision == context.revision && context.wall < worker.until;
        if is_current || !matches!(self.phase, Phase::Requested { .. } | Phase::Open { .. }) {
            return;
        }
        self.gate.revision = context.revision;
        match self.entitle(worker.identity.clone(), context) {
            Ok(again) if again.document == worker.document => self.worker = Some(Box::new(again)),
            // If it has lost its right, it hears that when it connects again.
            Ok(_) | Err(_) => self.close(ReasonCode::ADMINISTRATIVE_ACTION, out),
        }
    }

    /// A worker's PUBLISH was read: a report, an errand or a message.
    pub(super) fn worker_publishes(
        &mut self,
        publish: Publish,
        topic: TopicName,
        token: Option<PublishToken>,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        match (topic.as_str(), token) {
            (REPORT_TOPIC, None) if publish.payload.len() > FLOW_REPORT_BYTES_MAX => {
                self.close(ReasonCode::NOT_AUTHORIZED, out);
            }
            (REPORT_TOPIC, None) => {
                self.connection.discount(&publish);
                out.flow_reports.push(publish.payload);
            }
            (_, Some(token)) if self.is_errand(&topic, &token) => {
                self.connection.discount(&publish);
                self.route_or_hold(publish, topic, token, context, out, now);
            }
            (_, token) => self.publish(publish, topic, token, context, out, now),
        }
    }

    /// The errand in a PUBLISH, or why it is refused; `None` for a message.
    pub(super) fn errand_in(
        &self,
        publish: &Publish,
        topic: &TopicName,
        token: &PublishToken,
    ) -> Option<Result<Errand, ReasonCode>> {
        self.is_errand(topic, token).then(|| {
            if publish.payload.len() > FLOW_NOTE_BYTES_MAX {
                return Err(ReasonCode::IMPLEMENTATION_SPECIFIC_ERROR);
            }
            let text = Text::new(publish.payload.clone()).map_err(|_| ReasonCode::PAYLOAD_FORMAT_INVALID)?;
            match topic.as_str() {
                CLAIM_TOPIC => {
                    read_claim(text.as_str()).map(Errand::Claim).ok_or(ReasonCode::PAYLOAD_FORMAT_INVALID)
                }
                topic => Ok(Errand::Note { text, resets: topic == RESET_TOPIC }),
            }
        })
    }

    /// Decides a worker's message by the topics of its flow; `None` for other clients.
    pub(super) fn worker_ruling(
        &self,
        publish: &Publish,
        topic: &TopicName,
        out: &mut ClientOutput,
    ) -> Option<Ruling> {
        if self.worker.as_ref()?.publishes.iter().any(|filter| filter.matches(topic)) {
            return Some(Ruling::Take(publish.qos.level()));
        }
        let why = "the definition of the flow brings in no messages on this topic".to_owned();
        out.denials
            .push(Denial { enforced: true, ..self.gate.denial(Attempt::Publish, Some(topic.as_str()), why) });
        Some(Ruling::Refuse(ReasonCode::NOT_AUTHORIZED, DropReason::NotAuthorized))
    }

    fn is_errand(&self, topic: &TopicName, token: &PublishToken) -> bool {
        self.works_flow()
            && token.qos() == QoS::AtLeastOnce
            && matches!(topic.as_str(), NOTE_TOPIC | RESET_TOPIC | CLAIM_TOPIC)
    }

    fn entitle(&self, identity: Option<Identity>, context: &Context<'_>) -> Result<Worker, Rejection> {
        let refused = |why: &str| Rejection::new(ReasonCode::NOT_AUTHORIZED, why);
        let name = self.gate.claim.client_id().and_then(|client_id| client_id.strip_prefix(CLIENT_ID_PREFIX));
        let flow = name
            .and_then(|name| context.flows.get(name))
            .ok_or_else(|| refused("no such flow is defined"))?;
        let until = match (&identity, flow.worker.as_deref()) {
            (None, None) => WallTime::NEVER,
            (
                Some(identity @ (Identity::Password { user, .. } | Identity::Certificate { name: user })),
                Some(worker),
            ) if user.as_str() == worker => self.rights_as(identity, context)?.until(),
            (Some(_), None) => {
                return Err(refused("the nodes work this flow, because its definition names no `worker`"));
            }
            (_, Some(_)) => {
                return Err(refused("only the user that the flow names as its `worker` may work it"));
            }
        };
        Ok(Worker { document: flow.document.clone(), publishes: flow.publishes.clone(), identity, until })
    }
}
