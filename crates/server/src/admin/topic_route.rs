//! `/v1/route`: who would receive a message of a topic, and why nobody, if so.
//!
//! Owns: the translation of a route match into the API's types, and its findings. Does not: match; `Routing` does.
//! Invariants: changes nothing. Limits: `ADMIN_PEER_TIMEOUT` for the nodes that it asks.

use axum::extract::State;
use axum::response::Json;
use quorate_api::{Diagnosis, ErrorBody, RouteExplanation};
use quorate_codec::{Text, TopicName};
use quorate_node::routing::{RouteMatch, retained_partition};
use quorate_node::system_topics::is_read_only;
use quorate_state::NodeId;
use serde::Deserialize;

use crate::admin::error::{ApiError, ApiQuery};
use crate::admin::gather::ask_all;
use crate::admin::state::AdminState;
use crate::inquiry::message::{Answer, Inquiry};

/// Which topic.
#[derive(Debug, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub struct RouteQuery {
    /// Topic name, without wildcards.
    topic: String,
}

/// The recipients of a message that a client of this node would publish to a topic.
#[utoipa::path(get, path = "/v1/route", tag = "route", params(RouteQuery), responses(
    (status = 200, description = "The recipients of a message on this topic", body = RouteExplanation),
    (status = 400, description = "`topic` is not a valid topic name", body = ErrorBody)
))]
pub async fn route(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<RouteQuery>,
) -> Result<Json<RouteExplanation>, ApiError> {
    let Some(topic) = Text::parse(&query.topic).ok().and_then(|text| TopicName::new(text).ok()) else {
        let message = format!("`topic` is {:?}, which is not a valid topic name", query.topic);
        let hint = "give the topic that clients publish to, without + or #";
        return Err(ApiError::bad_request("topic_invalid", message, hint));
    };
    let found = admin.router.routing.read().matches(topic.as_str());
    let nodes_qos0 = nodes_qos0(&admin, &topic, &found).await;
    let name = |nodes: &[NodeId]| nodes.iter().map(|node| admin.diagnostics.history.name(*node)).collect();
    let mut explanation = RouteExplanation {
        node: admin.node_name.to_string(),
        topic: topic.as_str().to_owned(),
        retained_partition: retained_partition(topic.as_str(), admin.router.partitions).0,
        partitions: found.partitions.iter().map(|partition| partition.0).collect(),
        nodes: name(&found.nodes),
        nodes_qos0: name(&nodes_qos0),
        connections: found.local.len() as u64,
        shares: found.shares.iter().map(|share| share.share.as_str().to_owned()).collect(),
        findings: Vec::new(),
    };
    explanation.findings = findings(&explanation, &found, is_read_only(topic.as_str()));
    Ok(Json(explanation))
}

/// A route of QoS 0 may be a summary, or outlast its connection, so its node is asked. A node that cannot say stays in the list.
async fn nodes_qos0(admin: &AdminState, topic: &TopicName, found: &RouteMatch) -> Vec<NodeId> {
    // These routes serve subscriptions that a partition has too.
    let mut nodes = if found.partitions.is_empty() { Vec::new() } else { found.nodes_qos0.clone() };
    let question = |node| (node, node, Inquiry::HasSubscriber { topic: topic.as_str().to_owned() });
    for (asked, answer) in ask_all(&admin.inquiry, nodes.clone().into_iter().map(question)).await {
        if let Some(Answer::HasSubscriber(false)) = answer {
            nodes.retain(|node| *node != asked);
        }
    }
    nodes
}

fn findings(explanation: &RouteExplanation, found: &RouteMatch, read_only: bool) -> Vec<Diagnosis> {
    let mut findings = Vec::new();
    let mut add = |code: &str, message: String, hint: &str| {
        findings.push(Diagnosis {
            code: code.to_owned(),
            message,
            hint: hint.to_owned(),
            ..Diagnosis::default()
        });
    };
    if read_only {
        let text = "Clients may not publish to this topic: only the broker does.".to_owned();
        add("read_only_topic", text, "publish to a topic that does not begin with $SYS/");
        return findings;
    }
    if !found.partitions.is_empty() {
        let partitions: Vec<String> = explanation.partitions.iter().map(u32::to_string).collect();
        let text = format!(
            "QoS 1 and 2 are stored in partitions {}: durable sessions or share groups there match.",
            partitions.join(", ")
        );
        add("stored", text, "quorate explain session CLIENT_ID shows one session");
    }
    if explanation.connections > 0 {
        let text = format!(
            "{} connections on {} have a matching subscription.",
            explanation.connections, explanation.node
        );
        add("connections", text, "quorate trace topic shows deliveries as they happen");
    }
    let others: Vec<&str> =
        explanation.nodes.iter().chain(&explanation.nodes_qos0).map(String::as_str).collect();
    if !others.is_empty() {
        let text = format!("Connections on {} have a matching subscription.", others.join(", "));
        add("other_nodes", text, "ask these nodes for the number of connections");
    }
    if !explanation.shares.is_empty() {
        let text =
            format!("Share groups match, and one member of each gets it: {}.", explanation.shares.join(", "));
        add("shares", text, "GET /v1/shares lists the members");
    }
    if findings.is_empty() {
        let text = "Nobody is subscribed: a message is dropped, unless it is retained.".to_owned();
        findings.push(Diagnosis {
            code: "no_receivers".to_owned(),
            message: text,
            hint:
                "compare the topic with the clients' filters, character by character; a filter that begins \
                 with + or # matches no topic that begins with $"
                    .to_owned(),
            ..Diagnosis::default()
        });
    }
    findings
}

#[cfg(test)]
mod tests {
    use quorate_state::GroupId;

    use super::*;

    fn check(
        change: impl FnOnce(&mut RouteMatch, &mut RouteExplanation),
        read_only: bool,
        expected: &[&str],
    ) {
        let mut found = RouteMatch {
            version: 1,
            partitions: Vec::new(),
            nodes: Vec::new(),
            nodes_qos0: Vec::new(),
            local: Vec::new(),
            shares: Vec::new(),
        };
        let mut explanation = RouteExplanation::default();
        change(&mut found, &mut explanation);
        let findings = findings(&explanation, &found, read_only);
        assert_eq!(findings.iter().map(|finding| finding.code.as_str()).collect::<Vec<_>>(), expected);
    }

    #[test]
    fn every_way_of_a_message_is_told() {
        check(|_, _| {}, false, &["no_receivers"]);
        check(|_, _| {}, true, &["read_only_topic"]);
        check(|found, _| found.partitions = vec![GroupId(3)], false, &["stored"]);
        check(|_, explanation| explanation.connections = 2, false, &["connections"]);
        let nodes = |found: &mut RouteMatch, explanation: &mut RouteExplanation| {
            found.nodes_qos0 = vec![NodeId(2)];
            explanation.nodes_qos0 = vec!["n2".to_owned()];
        };
        check(nodes, false, &["other_nodes"]);
        check(|_, explanation| explanation.shares = vec!["$share/g/a".to_owned()], false, &["shares"]);
    }
}
