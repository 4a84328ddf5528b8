//! The status of a flow, from its definition and from what all nodes know.
//!
//! Invariants: the connected worker's word counts before that of one that has left; a flow that stands still has a reason.

use std::collections::BTreeMap;

use quorate_api::flows::{Ancestor, Cause, FlowKind, FlowState, FlowStatus, Trouble, WorkerReport};
use quorate_codec::TopicFilter;
use quorate_flow::definition::{Bridge, Engine, Flow, Work};
use quorate_node::edge::Lineage;
use quorate_node::routing::home_partition;
use quorate_state::{GroupId, NodeId};

use crate::access::documents::flow::{client_id, dead_name};
use crate::admin::error::ApiError;
use crate::admin::gather::{ask_all, no_leader};
use crate::admin::state::AdminState;
use crate::inbox::question::look;
use crate::inquiry::context::{Names, names};
use crate::inquiry::message::{Answer, FlowSession, FlowsSeen, Inquiry};

/// What the nodes that answer know of flows.
#[derive(Default)]
pub struct Survey {
    seen: Vec<(NodeId, FlowsSeen)>,
    names: Names,
    partitions: u32,
    lineages: BTreeMap<GroupId, Lineage>,
}

impl Survey {
    /// Asks this node and every peer that it has a link to.
    pub async fn take(admin: &AdminState) -> Result<Survey, ApiError> {
        let partitions = admin.router.partitions;
        let (names, lineages) = look(&admin.inbox, move |node, _| {
            let lineages =
                (1..=partitions).map(GroupId).filter_map(|group| Some((group, node.lineage(group)?)));
            (names(node), lineages.collect())
        })
        .await?;
        let nodes = admin.links.iter().flat_map(|links| links.connected()).chain([admin.node]);
        let questions: Vec<_> = nodes.map(|node| (node, node, Inquiry::Flows)).collect();
        let answers = ask_all(&admin.inquiry, questions.into_iter()).await.into_iter();
        let seen = answers.filter_map(|(node, answer)| match answer {
            Some(Answer::Flows(seen)) => Some((node, seen)),
            _ => None,
        });
        Ok(Survey { seen: seen.collect(), names, partitions, lineages })
    }

    /// What the leader of a flow's partition says of its session; `None` if no leader has answered.
    pub fn session(&self, name: &str) -> Option<Option<FlowSession>> {
        // A deposed leader may not know that yet.
        let told = self.seen.iter().filter_map(|(_, seen)| seen.sessions.get(name));
        told.max_by_key(|session| session.as_ref().map(|session| session.applied)).cloned()
    }

    /// How many dead letters a bridge has.
    pub fn count_letters(&self, name: &str) -> Result<u64, ApiError> {
        let dead = dead_name(name);
        let session = self
            .session(&dead)
            .ok_or_else(|| no_leader(home_partition(client_id(&dead).as_str(), self.partitions)))?;
        Ok(session.map_or(0, |session| session.backlog.messages))
    }

    /// The status of a flow.
    pub fn status(&self, flow: &Flow) -> FlowStatus {
        let session = self.session(&flow.name);
        let worker_at = session.as_ref().and_then(|session| session.as_ref()?.worker_at).map(NodeId);
        let report = self.report(&flow.name, worker_at);
        let (state, reason) = state(flow, session.as_ref().map(Option::as_ref), report);
        let letters = flow.bridge().and_then(|_| self.session(&dead_name(&flow.name)));
        let lost = "its dead letters have no session, and would be lost; apply its definition again";
        let reason = reason.or_else(|| matches!(letters, Some(None)).then(|| lost.to_owned()));
        let ending = if flow.ending { "it is being removed, and takes no new messages; " } else { "" };
        let reason = reason.map(|reason| format!("{ending}{reason}"));
        let partition = home_partition(client_id(&flow.name).as_str(), self.partitions);
        let lineage = self.lineages.get(&partition);
        let switched = lineage.as_ref().map_or(0, |lineage| lineage.switched);
        let ancestors = lineage.iter().flat_map(|lineage| &lineage.ancestors);
        let (kind, target) = other_end(flow);
        let texts =
            |filters: &[TopicFilter]| filters.iter().map(|filter| filter.as_str().to_owned()).collect();
        let mut status = FlowStatus {
            name: flow.name.clone(),
            state,
            reason,
            kind,
            target,
            archive: flow.archive.as_ref().map(|archive| archive.url.clone()),
            topics: texts(&flow.topics),
            inbound_topics: texts(&flow.bridge().map(Bridge::inbound_filters).unwrap_or_default()),
            node: worker_at.and_then(|node| self.names.get(&node).cloned()),
            partition: partition.0,
            history: lineage.map(|lineage| lineage.history.to_string()).unwrap_or_default(),
            ancestors: ancestors
                .enumerate()
                .map(|(generation, (history, cut))| Ancestor {
                    history: history.to_string(),
                    index: cut.0,
                    switched: generation < switched,
                })
                .collect(),
            backlog: session.flatten().map(|session| session.backlog),
            messages_per_second: report
                .filter(|report| report.state == FlowState::Running)
                .map_or(0, |report| report.messages_per_second),
            dead_letters: match flow.bridge() {
                Some(_) => letters.flatten().map(|session| session.backlog.messages),
                None if flow.work == Work::Archive => Some(0),
                None => report.and_then(|report| report.dead_letters),
            },
            replica_differences: report.map(|report| report.replica_differences.clone()).unwrap_or_default(),
            connected: report.is_some_and(|report| report.connected),
            overdue: report.map_or(0, |report| report.overdue),
            troubles: report.map(|report| report.troubles.clone()).unwrap_or_default(),
            ..FlowStatus::default()
        };
        status.troubles.extend(self.cluster_troubles(flow, &status));
        for heard in self.seen.iter().filter_map(|(_, seen)| seen.heard.get(&flow.name)) {
            status.counts.add(heard.counts);
            // Text order is the order of positions.
            status.gap = status
                .gap
                .take()
                .into_iter()
                .chain(heard.gap.clone())
                .max_by(|a, b| a.through.cmp(&b.through));
        }
        status
    }

    /// What keeps messages from reaching a flow's queue.
    fn cluster_troubles(&self, flow: &Flow, status: &FlowStatus) -> Vec<Trouble> {
        let full = status.backlog.as_ref().filter(|backlog| backlog.percent >= 100);
        let full = full.map(|backlog| format!("its backlog is full, with {} messages", backlog.messages));
        let short = self.seen.iter().filter_map(|(node, seen)| {
            Some(format!("node {} takes no messages: {}", self.names.get(node)?, seen.shortage.as_ref()?))
        });
        let template = self.seen.iter().find_map(|(_, seen)| seen.template_faults.get(&flow.name));
        let resources =
            full.into_iter().chain(short).map(|message| Trouble { cause: Cause::Resources, message });
        resources
            .chain(template.map(|why| Trouble { cause: Cause::Template, message: why.clone() }))
            .collect()
    }

    /// The report of the connected worker or, until that has reached the other end, the latest of trouble.
    fn report(&self, name: &str, worker_at: Option<NodeId>) -> Option<&WorkerReport> {
        let reports = self.seen.iter().filter_map(|(node, seen)| {
            let heard = seen.heard.get(name)?;
            let report = heard.report.as_ref()?;
            let rank = match heard.left_ms {
                None if worker_at != Some(*node) => return None,
                None if report.state == FlowState::Waiting => u64::MAX,
                None => 0,
                Some(left_ms) => left_ms.saturating_add(1),
            };
            Some((rank, report))
        });
        reports.min_by_key(|(rank, _)| *rank).map(|(_, report)| report)
    }
}

/// The answer for a name that no flow has.
pub fn no_flow(name: &str) -> ApiError {
    ApiError::not_found(
        "flow_unknown",
        format!("there is no flow {name:?}"),
        "`quorate flow list` shows the flows",
    )
}

fn other_end(flow: &Flow) -> (FlowKind, String) {
    match &flow.work {
        Work::Archive => {
            (FlowKind::Archive, flow.archive.iter().map(|archive| archive.url.as_str()).collect())
        }
        Work::Table(table) => {
            let target = &table.target;
            let kind = match target.engine {
                Engine::Postgres => FlowKind::Postgres,
                Engine::SqlServer => FlowKind::Mssql,
            };
            (kind, target.schema.iter().chain([&target.table]).cloned().collect::<Vec<_>>().join("."))
        }
        Work::Bridge(bridge) => {
            let kind = match **bridge {
                Bridge::Mqtt(_) if flow.publisher().is_some() => FlowKind::Publisher,
                Bridge::Mqtt(_) => FlowKind::Mqtt,
                Bridge::AmqpOut(_) | Bridge::AmqpIn(_) => FlowKind::Amqp,
                Bridge::Webhook(_) => FlowKind::Http,
            };
            (kind, bridge.remote())
        }
    }
}

/// `session` is as [`Survey::session`] gives it.
fn state(
    flow: &Flow,
    session: Option<Option<&FlowSession>>,
    report: Option<&WorkerReport>,
) -> (FlowState, Option<String>) {
    let name = &flow.name;
    let (state, reason) = match (session, report.map(|report| report.state)) {
        (None, _) => (
            FlowState::Waiting,
            "no leader of its partition answers; `quorate status` shows which nodes are down".to_owned(),
        ),
        (Some(None), _) => {
            (FlowState::Stopped, "its partition has no session for it; apply its definition again".to_owned())
        }
        _ if flow.paused => (
            FlowState::Paused,
            format!("an operator has paused it; `quorate flow resume {name}` continues it"),
        ),
        (_, Some(state @ (FlowState::Retrying | FlowState::Stopped))) => {
            return (state, report.and_then(|report| report.reason.clone()));
        }
        (_, Some(FlowState::Running)) => {
            return (if flow.ending { FlowState::Ending } else { FlowState::Running }, None);
        }
        (Some(Some(session)), _) => (
            FlowState::Waiting,
            match (session.worker_at, &flow.worker) {
                (Some(_), _) if flow.bridge().is_some() => {
                    "its worker is connecting to the remote".to_owned()
                }
                (Some(_), _) if flow.work == Work::Archive => "its worker is opening the archive".to_owned(),
                (Some(_), _) => "its worker is connecting to the database".to_owned(),
                (None, Some(user)) => format!("no worker is connected; start one that logs in as {user:?}"),
                (None, None) => {
                    "no worker is connected; if that lasts, the logs of the nodes say why".to_owned()
                }
            },
        ),
    };
    (state, Some(reason))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::status::flows::Heard;

    /// The state of a flow whose worker is at node 1, when nodes 1, 2 and so on have heard this.
    fn check(heard: &[(FlowState, Option<u64>)], expected: FlowState) {
        let document = json!({ "from": { "topics": ["a"] }, "to": { "postgres": "env:A", "table": "t" }, "columns": { "c": "topic" } });
        let seen = (1..).zip(heard).map(|(node, (state, left_ms))| {
            let report = Some(WorkerReport {
                state: *state,
                reason: Some("why".to_owned()),
                ..WorkerReport::default()
            });
            let session = FlowSession { worker_at: Some(1), ..FlowSession::default() };
            let heard = Heard { report, left_ms: *left_ms, ..Heard::default() };
            (
                NodeId(node),
                FlowsSeen {
                    sessions: [("f".to_owned(), Some(session))].into(),
                    heard: [("f".to_owned(), heard)].into(),
                    ..FlowsSeen::default()
                },
            )
        });
        let status = Survey { seen: seen.collect(), partitions: 1, ..Survey::default() }
            .status(&Flow::read("f", &document).unwrap());
        assert_eq!(status.state, expected, "{heard:?}");
        assert_eq!(status.reason.is_none(), expected == FlowState::Running);
    }

    #[test]
    fn connected_worker_counts_first_and_then_the_latest_trouble() {
        use FlowState::{Retrying, Running, Stopped, Waiting};
        check(&[(Running, None), (Stopped, Some(0))], Running);
        check(&[(Waiting, None), (Stopped, Some(900)), (Retrying, Some(10))], Retrying);
        // Node 2 has not noticed yet that its worker has lost the session.
        check(&[(Waiting, None), (Running, None)], Waiting);
        check(&[], Waiting);
    }
}
