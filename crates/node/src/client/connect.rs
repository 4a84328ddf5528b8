//! From CONNECT to CONNACK: the request for a session, and its answer.
//!
//! Owns: the checks of a CONNECT that hold in every mode, assigned client identifiers, the session expiry that is granted.
//! Does not: prove who the client is (see `authentication`), or apply the definitions (see `admission`).
//! Invariants: a node that takes no client now closes the connection without CONNACK.
//! Limits: CLIENT_ID_BYTES_MAX, `ClientConfig::session_expiry_max_s`. Spec: MQTT 5, 3.1 and 3.2.

use core::time::Duration;

use quorate_access::Mode;
use quorate_codec::{Connect, ProtocolVersion, ReasonCode, Text};
use quorate_connection::Accept;
use quorate_state::command::SessionExpiry;
use quorate_state::hash::client_hash;
use quorate_state::{Message, Owner, SubscriptionList, Will};

use super::claim::Claim;
use super::limits::CLIENT_ID_BYTES_MAX;
use super::publish::encode_properties;
use super::worker::{is_worker, note_property};
use super::{Client, Context, DurableSession, Phase, Pressure, Principal, positions, text};
use crate::durable::Durable;
use crate::edge::{ClientOutput, ClientRequest, ConnectRequest, Lineage};
use crate::system_topics::is_read_only;

impl Client {
    /// CONNECT was read.
    pub(super) fn connect(
        &mut self,
        connect: Box<Connect>,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        if self.turns_away(context, out, now) {
            return;
        }
        if let Some(reason) = self.refusal_of(&connect) {
            return self.refuse_connect(reason, out);
        }
        let certificate = match &self.phase {
            Phase::Opening(Principal::Certificate(None)) => {
                return self.refuse_connect(ReasonCode::NOT_AUTHORIZED, out);
            }
            Phase::Opening(Principal::Certificate(name)) => name.as_ref(),
            Phase::Opening(Principal::UserName | Principal::Node)
            | Phase::Proving(_)
            | Phase::Requested { .. }
            | Phase::Open { .. }
            | Phase::Closed => None,
        };
        let assigned = self.assigned_client_id(&connect);
        self.gate.claim = Claim::new(&connect, assigned.as_ref().unwrap_or(&connect.client_id), certificate);
        if matches!(self.phase, Phase::Opening(Principal::Node)) {
            self.admit_worker(&connect, None, context, out);
        } else if context.policy.mode() == Mode::Open && !is_worker(&connect) {
            self.request_session(&connect, context, out);
        } else if is_worker(&connect) || !self.ends_as_replaced(context, out) {
            self.log_in(connect, context, out, now);
        }
    }

    /// Ends the connection if the node takes no client now. These reasons pass: no CONNACK tells them, see
    /// `quorate_connection::Connection::refuse`.
    pub(super) fn turns_away(
        &mut self,
        context: &Context<'_>,
        out: &mut ClientOutput,
        now: Duration,
    ) -> bool {
        if context.draining {
            self.send_away(ReasonCode::SERVER_UNAVAILABLE, out);
        } else if self.fenced(context, now) {
            self.refuse_connect(ReasonCode::SERVER_UNAVAILABLE, out);
        } else if context.pressure == Pressure::Full {
            self.refuse_connect(ReasonCode::QUOTA_EXCEEDED, out);
        }
        self.is_over()
    }

    /// The client may connect: asks the node for its session.
    pub(super) fn request_session(
        &mut self,
        connect: &Connect,
        context: &Context<'_>,
        out: &mut ClientOutput,
    ) {
        // Also after a login: the flow may have been defined while the proof was checked.
        if self.ends_as_replaced(context, out) {
            return;
        }
        self.meet_bridge(connect);
        let principal = match self.principal_of(connect) {
            Ok(principal) => principal,
            Err(reason) => return self.refuse_connect(reason, out),
        };
        let assigned = self.assigned_client_id(connect);
        let client_id = assigned.clone().unwrap_or_else(|| connect.client_id.copied());
        self.client_hash = client_hash(client_id.as_str());
        let expiry = self.capped(requested_expiry(connect));
        // Messages of a transient session are in no log.
        let positions = positions::are_wanted(connect) && expiry != SessionExpiry::AtClose;
        let inflight_max = if positions { u16::MAX } else { self.config.inflight_max };
        let request = ConnectRequest {
            will: connect.will.as_ref().map(|will| self.will(will)),
            client_id,
            clean_start: connect.clean_start,
            expiry,
            receive_max: connect.receive_max.map_or(u16::MAX, u16::from).min(inflight_max),
            principal,
            positions,
        };
        self.ask_for_session(request, assigned, context, out);
    }

    pub(super) fn ask_for_session(
        &mut self,
        request: ConnectRequest,
        assigned: Option<Text>,
        context: &Context<'_>,
        out: &mut ClientOutput,
    ) {
        self.gate.revision = context.revision;
        self.phase = Phase::Requested { assigned };
        self.needs_lease(context);
        out.requests.push(ClientRequest::Connect(Box::new(request)));
    }

    /// The will as a message of this client.
    fn will(&self, will: &quorate_codec::Will) -> Will {
        let message = Message {
            topic: will.topic.clone(),
            qos: will.qos,
            retain: will.retain,
            expiry_s: will.properties.message_expiry_s,
            publisher: self.client_hash,
            properties: encode_properties(&will.properties),
            payload: will.payload.clone(),
        };
        Will { delay_s: will.delay_s.unwrap_or(0), message }
    }

    /// Why a CONNECT is against the policy; `None` when it is not.
    fn refusal_of(&self, connect: &Connect) -> Option<ReasonCode> {
        let client_id = connect.client_id.as_str();
        if client_id.len() > CLIENT_ID_BYTES_MAX || client_id.chars().any(char::is_control) {
            return Some(ReasonCode::CLIENT_IDENTIFIER_NOT_VALID);
        }
        if connect.will.as_ref().is_some_and(|will| is_read_only(will.topic.as_str())) {
            return Some(ReasonCode::NOT_AUTHORIZED);
        }
        None
    }

    /// [MQTT-3.1.3-6, MQTT-3.1.3-7] unique, because no connection ever has the same owner.
    fn assigned_client_id(&self, connect: &Connect) -> Option<Text> {
        let Owner { node, incarnation, conn } = self.owner;
        connect.client_id.is_empty().then(|| text(&format!("auto-{node}-{incarnation}-{conn}")))
    }

    /// The session is this connection's: CONNACK.
    pub(super) fn connected(
        &mut self,
        session_present: &Durable<bool>,
        (session, lineage): (DurableSession, Option<Box<Lineage>>),
        expiry: SessionExpiry,
        subscriptions: SubscriptionList,
        out: &mut ClientOutput,
        now: Duration,
    ) {
        let Phase::Requested { assigned } = &mut self.phase else { return };
        let assigned = assigned.take();
        // A session that was made to outlive its connection stays with its partition, even when it ends now with this
        // one; a session made to end with its connection is never present.
        let transient = expiry == SessionExpiry::AtClose && !session_present.get();
        self.phase = Phase::Open { durable: (!transient).then_some(session) };
        if *session_present.get() {
            self.subscribing.fence(out);
        }
        self.resume_subscriptions(subscriptions, out);
        self.review_subscriptions(None, out);
        let accept = Accept {
            session_present: *session_present.get(),
            session_expiry_s: Some(seconds_of_expiry(expiry)),
            assigned_client_id: assigned,
            user_properties: (lineage.iter().map(|lineage| positions::session_property(lineage, session)))
                .chain(self.cluster_property())
                .chain(self.worker.iter().map(|worker| worker.definition()))
                .chain(lineage.iter().filter_map(|lineage| note_property(&lineage.note)))
                .collect(),
        };
        self.connection.accept(accept, now);
    }

    pub(super) fn refuse_connect(&mut self, reason: ReasonCode, out: &mut ClientOutput) {
        self.connection.refuse(reason);
        self.finish(None, out);
    }

    pub(super) fn capped(&self, expiry: SessionExpiry) -> SessionExpiry {
        match (expiry, self.config.session_expiry_max_s) {
            (SessionExpiry::AtClose, _) | (_, 0) => SessionExpiry::AtClose,
            (expiry, u32::MAX) => expiry,
            (SessionExpiry::After(seconds), max) => SessionExpiry::After(seconds.min(max)),
            (SessionExpiry::Never, max) => SessionExpiry::After(max),
        }
    }
}

/// How long the client wants its session to live [MQTT-3.1.2-23].
fn requested_expiry(connect: &Connect) -> SessionExpiry {
    match connect.version {
        ProtocolVersion::V5 => expiry_of_seconds(connect.session_expiry_s.unwrap_or(0)),
        // Clean Session 0 asks for a session that outlives the connection, without saying how long.
        ProtocolVersion::V31 | ProtocolVersion::V311 if connect.clean_start => SessionExpiry::AtClose,
        ProtocolVersion::V31 | ProtocolVersion::V311 => SessionExpiry::Never,
    }
}

pub(super) fn expiry_of_seconds(seconds: u32) -> SessionExpiry {
    match seconds {
        0 => SessionExpiry::AtClose,
        u32::MAX => SessionExpiry::Never,
        seconds => SessionExpiry::After(seconds),
    }
}

fn seconds_of_expiry(expiry: SessionExpiry) -> u32 {
    match expiry {
        SessionExpiry::AtClose => 0,
        SessionExpiry::After(seconds) => seconds,
        SessionExpiry::Never => u32::MAX,
    }
}
