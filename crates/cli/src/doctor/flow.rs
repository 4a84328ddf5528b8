//! `quorate doctor --flow`: why the messages of one flow do not arrive.
//!
//! Owns: the advice for each cause. Does not: find the cause; the flow's worker and the nodes meet it, and say so in its status.

use quorate_api::flows::{Cause, FlowKind, FlowState, FlowStatus, Trouble};

use super::finding::Finding;
use crate::access::store::counted;
use crate::table::printable;

/// What is wrong with a flow.
pub fn check(status: &FlowStatus) -> Vec<Finding> {
    let name = &status.name;
    let place = format!("flow {name}, {}", status.target);
    let trouble = |Trouble { cause, message }: &Trouble| {
        let (code, hint) = advice(*cause, status.kind);
        Finding::error(code, &place, printable(message.clone()), hint)
    };
    let mut findings: Vec<Finding> = status.troubles.iter().map(trouble).collect();
    let is_explained =
        |reason: &&String| status.troubles.iter().any(|trouble| reason.contains(&trouble.message));
    if let Some(reason) = status.reason.as_ref().filter(|reason| !is_explained(reason)) {
        let hint = format!("`quorate flow status {name}` shows more");
        findings.push(match status.state {
            FlowState::Paused | FlowState::Ending => {
                Finding::warning("flow_held_up", &place, printable(reason.clone()), hint)
            }
            _ => Finding::error("flow_held_up", &place, printable(reason.clone()), hint),
        });
    }
    if let Some(count) = status.dead_letters.filter(|count| *count > 0) {
        let hint = format!("`quorate flow dead list {name}` shows why");
        findings.push(Finding::warning(
            "flow_dead_letters",
            &place,
            format!("it has {}", counted(count, "dead letter")),
            hint,
        ));
    }
    findings
}

fn advice(cause: Cause, kind: FlowKind) -> (&'static str, &'static str) {
    match cause {
        Cause::Network => (
            "flow_network",
            "check that the broker runs and listens on this port, and that no firewall is between it and the nodes",
        ),
        Cause::Dns => (
            "flow_dns",
            "check the spelling of the host name and the resolver of the nodes, or use the broker's address",
        ),
        Cause::Credentials => (
            "flow_credentials",
            "check the user name, password and client identifier against the broker's users",
        ),
        Cause::Certificate if kind == FlowKind::Publisher => (
            "flow_certificate",
            "check that the port speaks TLS, that `host` is a name in the certificate, its end, and that `caFile` has its authority",
        ),
        Cause::Certificate => (
            "flow_certificate",
            "check that the port speaks TLS, the name and the end of its certificate, and `ca_file`",
        ),
        Cause::TopicPermission => (
            "flow_topic_permission",
            "give the user the right to this topic at the broker, or change the topic",
        ),
        Cause::Size => ("flow_size", "raise the broker's limit on messages, or shorten the message"),
        Cause::Template => {
            ("flow_template", "correct the template with PUT /resources/ID/mqtt, and post the event again")
        }
        Cause::Resources => {
            ("flow_resources", "free disk space or memory on the nodes, or raise the bound of the backlog")
        }
        Cause::Broker => (
            "flow_broker",
            "read the broker's log; check that this port speaks MQTT, and that no other client has the same identifier",
        ),
        Cause::RetrySettings => (
            "flow_retry_settings",
            "correct the variable in the environment of every node, and restart them one by one",
        ),
    }
}
