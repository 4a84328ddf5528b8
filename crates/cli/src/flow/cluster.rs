//! What the commands ask the cluster about one flow.
//!
//! Owns: the routes, and reading a stored definition and the positions in a status. Does not: lay anything out.

use anyhow::{Context, anyhow};
use quorate_api::flows::{Ancestor, FlowStatus};
use quorate_flow::definition::Flow;
use quorate_flow::position::{History, Position};
use quorate_flow::writer::Cut;

use crate::access::store;
use crate::exit::{Failure, Outcome};
use crate::http::{self, Method};
use crate::table::printable;

/// The route of a flow.
pub fn path(name: &str) -> String {
    format!("/v1/flows/{}", http::percent_encoded(name))
}

/// What a flow is doing.
pub async fn status(admin: &str, name: &str) -> Outcome<FlowStatus> {
    http::ask(Method::Get, admin, &path(name), None).await
}

/// A flow as the cluster has defined it.
pub async fn definition(admin: &str, name: &str) -> Outcome<Flow> {
    let found = store::read_one(admin, store::FLOW, name).await?.definitions.pop();
    let found = found.ok_or_else(|| store::missing(store::FLOW, name))?;
    Flow::read(name, &found.document).map_err(|problems| {
        let problem = printable(problems.first().map(ToString::to_string).unwrap_or_default());
        Failure::from(anyhow!("cannot read the definition of flow {name:?}: {problem}"))
            .hint("use the same version as the nodes")
    })
}

/// The cluster's flows that this program can read.
pub async fn definitions(admin: &str) -> Outcome<Vec<Flow>> {
    let found = store::read(admin, Some(store::FLOW)).await?.definitions;
    Ok(found.iter().filter_map(|found| Flow::read(&found.name, &found.document).ok()).collect())
}

/// A history, as a status spells it.
pub fn history(text: &str) -> Outcome<History> {
    Ok(text.parse::<History>().context("read the cluster's history")?)
}

/// The last position that a worker has acknowledged. A database that lacks it is behind.
pub fn acknowledged(status: &FlowStatus) -> Option<(History, Position)> {
    let position = status.backlog.as_ref().and_then(|backlog| backlog.position.parse().ok());
    Some((status.history.parse().ok()?, position.unwrap_or(Position::START)))
}

/// The histories that a restore or a promotion has left, the parent first.
pub fn ancestors(status: &FlowStatus) -> Outcome<Vec<Cut>> {
    let cut = |ancestor: &Ancestor| {
        Ok(Cut {
            history: history(&ancestor.history)?,
            index: ancestor.index,
            is_switched: ancestor.switched,
        })
    };
    status.ancestors.iter().map(cut).collect()
}
