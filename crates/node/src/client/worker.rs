//! The connection of a flow's worker: who may work a flow, and what such a connection may do.
//!
//! Owns: its admission, in every mode; telling it the definition; its reports. Does not: apply topic rules or roles: a flow's
//! definition is its right to its topics.
//! Invariants: nothing is delivered to a worker whose flow has changed, whose user is no longer admitted, or whose node has no lease;
//! a worker publishes nothing and changes no subscription. Spec: contract D16, D18. See: docs/decisions/0058-flow-sessions.md.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_access::{Identity, WallTime};
use quorate_codec::{Connect, Publish, QoS, ReasonCode, Text};
use quorate_state::Voucher;
use quorate_state::command::SessionExpiry;
use quorate_state::flow::CLIENT_ID_PREFIX;

use super::admission::Rejection;
use super::denial::Denial;
use super::limits::FLOW_REPORT_BYTES_MAX;
use super::{Client, Context, Phase, own_text, positions};
use crate::edge::{ClientOutput, ConnectRequest};

/// In CONNECT it says that the client wants to work a flow; in CONNACK it holds the definition.
const PROPERTY: &str = "quorate-flow";

/// The defined flows, by name.
pub type Flows = BTreeMap<Box<str>, FlowEntry>;

/// What a connection needs to know of a flow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FlowEntry {
    /// Its definition, as JSON.
    pub document: Text,
    /// The user whose processes work it; `None` if the nodes' own do.
    pub worker: Option<Box<str>>,
}

/// What a worker was admitted with.
#[derive(Debug)]
pub(super) struct Worker {
    document: Text,
    /// `None` for a process of the node.
    identity: Option<Identity>,
    /// When its credential ends.
    until: WallTime,
}

/// Whether a CONNECT asks to work a flow.
pub(super) fn is_worker(connect: &Connect) -> bool {
    positions::has_flag(connect, PROPERTY)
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
        let client_id = own_text(&connect.client_id);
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

    /// A worker's PUBLISH is a report to its node, whatever its topic.
    pub(super) fn take_report(&mut self, publish: Publish, out: &mut ClientOutput) {
        if publish.qos.level() != QoS::AtMostOnce || publish.payload.len() > FLOW_REPORT_BYTES_MAX {
            return self.close(ReasonCode::NOT_AUTHORIZED, out);
        }
        out.flow_reports.push(publish.payload);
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
        Ok(Worker { document: flow.document.clone(), identity, until })
    }
}
