//! What a change of the definitions means for flows: their sessions, and the wait until those are in force.
//!
//! Invariants: only `DELETE /v1/flows/{name}` removes a flow, so no file and no `--prune` drops a backlog. Naming a flow restates its
//! session, even if its document is unchanged. Limits: `FLOWS_MAX`. Spec: contract D16.

use quorate_api::definitions::Problem;
use quorate_codec::Text;
use quorate_flow::definition::limits::FLOWS_MAX;
use quorate_node::node::Operation;
use quorate_state::flow::FlowSession;

use crate::access::definitions::Definitions;
use crate::access::documents::fields::Flaw;
use crate::access::documents::flow::{KIND, client_id, terms};
use crate::access::documents::problems::of_flaw;
use crate::admin::definitions::plan::{Plan, Request};
use crate::admin::error::ApiError;
use crate::admin::state::AdminState;

/// Why the flows of a plan are refused.
pub fn problems(plan: &Plan, request: &Request, definitions: &Definitions) -> Vec<Problem> {
    let mut count = definitions.flows.len();
    let mut problems = Vec::new();
    for (name, flow) in &plan.meanings.flows {
        let flaw = match (flow, definitions.flows.contains_key(name)) {
            (None, true) if !request.removes_flows => {
                let hint = format!("`quorate flow remove {name}` removes it once it has written them");
                Flaw::new("removing the flow would drop the messages that wait for it", hint)
            }
            (Some(_), false) if count >= FLOWS_MAX => Flaw::new(
                format!("the cluster has {FLOWS_MAX} flows"),
                "remove one, or give a flow several topics",
            ),
            (flow, is_known) => {
                count += usize::from(flow.is_some() && !is_known);
                continue;
            }
        };
        problems.push(of_flaw(KIND, name, flaw));
    }
    problems
}

/// The sessions of the flows that a request names, as they are after its plan.
pub fn sessions(plan: &Plan, request: &Request, definitions: &Definitions) -> Vec<FlowSession> {
    let named = request.written.keys().filter(|key| key.kind.as_str() == KIND).map(|key| key.name.as_str());
    let session = |name: &str| {
        let flow = match plan.meanings.flows.iter().find(|(changed, _)| changed == name) {
            Some((_, changed)) => changed.as_ref().map(|changed| &changed.flow),
            None => definitions.flows.get(name),
        };
        (flow.is_some() || request.removes_flows)
            .then(|| FlowSession { client_id: client_id(name), terms: flow.map(terms) })
    };
    named.filter_map(session).collect()
}

/// Waits until these sessions are as the definitions say, and every node routes their topics.
pub async fn settle(admin: &AdminState, client_ids: Vec<Text>) -> Result<(), ApiError> {
    if client_ids.is_empty() {
        return Ok(());
    }
    let operations = client_ids.into_iter().map(Operation::SettleFlow).collect();
    match admin.operations.carry_out_each(&admin.inbox, operations).await {
        Ok(outcomes) if outcomes.iter().all(Result::is_ok) => Ok(()),
        Ok(_) | Err(_) => Err(ApiError::unavailable(
            "undecided",
            "the definitions are stored, but a flow's partition did not confirm its topics in time",
            "do not rely on the flow yet: repeat the request when `quorate status` shows a leader for every partition",
        )),
    }
}
