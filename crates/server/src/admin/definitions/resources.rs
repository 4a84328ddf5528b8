//! Whether the publisher's resources and servers still fit together after a change.
//!
//! Invariants: a stored resource names only servers that take events, and its templates have passed their trial at each of them.
//! Limits: `RESOURCES_MAX`.

use std::collections::BTreeMap;

use quorate_api::definitions::Problem;
use quorate_api::publisher::Resource;
use quorate_flow::definition::Flow;
use quorate_flow::definition::limits::RESOURCES_MAX;
use quorate_flow::definition::publisher::{flow_name, server_id};
use quorate_flow::publisher::{Fault, faults};

use crate::access::definitions::Definitions;
use crate::access::documents::fields::Flaw;
use crate::access::documents::problems::of_flaw;
use crate::access::documents::{flow, resource};
use crate::admin::definitions::plan::Plan;

/// Why a plan is refused.
pub fn problems(plan: &Plan, definitions: &Definitions) -> Vec<Problem> {
    let (mut problems, mut servers) = (Vec::new(), BTreeMap::new());
    let before = |id| definitions.flows.get(&flow_name(id)).and_then(forbidden);
    for (name, new) in &plan.meanings.flows {
        let new = new.as_ref().map(|new| &new.flow);
        if new
            .zip(definitions.flows.get(name))
            .is_some_and(|(new, old)| new.publisher().is_some() != old.publisher().is_some())
        {
            let flaw = Flaw::new(
                "a flow cannot become a publisher, or cease to be one",
                "give the new flow a new name",
            );
            problems.push(of_flaw(flow::KIND, name, flaw));
        }
        let now = new.and_then(forbidden);
        servers.extend(server_id(name).filter(|id| before(*id) != now).map(|id| (id, now)));
    }
    let changed = &plan.meanings.resources;
    if servers.is_empty() && changed.is_empty() {
        return problems;
    }
    let kept = || definitions.resources.iter().filter(|(id, _)| !changed.contains_key(id));
    let written = || changed.iter().filter_map(|(id, resource)| Some((id, resource.as_ref()?)));
    if let Some((id, _)) = written().nth(RESOURCES_MAX.saturating_sub(kept().count())) {
        let flaw = Flaw::new(format!("the cluster has {RESOURCES_MAX} resources"), "remove one");
        problems.push(of_flaw(resource::KIND, &id.to_string(), flaw));
    }
    let is_affected =
        |resource: &Resource| resource.servers.iter().any(|entry| servers.contains_key(&entry.server_id));
    for (id, resource) in written().chain(kept().filter(|(_, resource)| is_affected(resource))) {
        let found =
            faults(*id, resource, |server| servers.get(&server).copied().unwrap_or_else(|| before(server)));
        let problem = |Fault { path, message, hint }| {
            of_flaw(resource::KIND, &id.to_string(), Flaw { path, message, hint })
        };
        problems.extend(found.into_iter().map(problem));
    }
    problems
}

/// The forbidden fields of a publisher that takes events; `None` for any other flow.
pub fn forbidden(flow: &Flow) -> Option<&[String]> {
    flow.publisher().filter(|_| !flow.ending).map(|(_, publisher)| &publisher.forbidden_fields[..])
}
