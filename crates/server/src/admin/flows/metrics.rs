//! The metrics of flows.
//!
//! Invariants: only the leader of a flow's partition has its backlog, and likewise for a bridge's dead letters, so a sum over the nodes counts it
//! once. Every node has every counter from the start, so that the first event shows as an increase.

use std::collections::BTreeMap;
use std::time::Duration;

use quorate_api::flows::FlowState;
use quorate_flow::definition::Flow;

use crate::access::documents::flow::dead_name;
use crate::admin::state::AdminState;
use crate::inquiry::flows::{Lag, heard, sessions};
use crate::inquiry::message::FlowSession;
use crate::status::flows::Heard;
use crate::status::metrics::Text;
use crate::status::metrics::catalog::{self, Metric};

/// What the metrics need of a definition.
#[derive(Clone, Copy)]
#[allow(clippy::struct_excessive_bools)] // They are independent facts.
struct Defined {
    is_paused: bool,
    is_bridge: bool,
    has_archive: bool,
    is_publisher: bool,
}

/// Writes them.
pub async fn render(admin: &AdminState, text: &mut Text) {
    let all = sessions(&admin.inquiry, Lag::Wanted).await.unwrap_or_default();
    let flows: BTreeMap<String, Defined> = {
        let definitions = admin.access.definitions.read();
        let defined = |flow: &Flow| Defined {
            is_paused: flow.paused,
            is_bridge: flow.bridge().is_some(),
            has_archive: flow.archive.is_some(),
            is_publisher: flow.publisher().is_some(),
        };
        definitions.flows.iter().map(|(name, flow)| (name.clone(), defined(flow))).collect()
    };
    let session = |name: &str| all.get(name).and_then(Option::as_ref);
    let led: Vec<_> = flows.keys().filter_map(|flow| Some((flow.as_str(), session(flow)?))).collect();
    backlogs(text, &led);
    let led = flows.iter().filter(|(flow, _)| session(flow).is_some());
    text.by(&catalog::FLOW_PAUSED, led.map(|(flow, defined)| (flow.as_str(), u64::from(defined.is_paused))));
    let heard = heard(&admin.inquiry);
    let heard: Vec<_> =
        heard.iter().filter_map(|(flow, heard)| Some((flow.as_str(), *flows.get(flow)?, heard))).collect();
    workers(text, &heard);
    remotes(text, &heard);
    let letters = heard.iter().filter_map(|(flow, defined, heard)| {
        let count = if defined.is_bridge {
            session(&dead_name(flow))?.backlog.messages
        } else {
            heard.report.as_ref()?.dead_letters?
        };
        Some((*flow, count))
    });
    text.by(&catalog::FLOW_DEAD_LETTERS, letters);
}

fn backlogs(text: &mut Text, led: &[(&str, &FlowSession)]) {
    let mut by = |metric: &Metric, figure: fn(&FlowSession) -> u64| {
        text.by(metric, led.iter().map(|(flow, session)| (*flow, figure(session))));
    };
    by(&catalog::FLOW_BACKLOG_MESSAGES, |session| session.backlog.messages);
    by(&catalog::FLOW_DROPPED, |session| session.backlog.dropped);
    by(&catalog::FLOW_REFUSED, |session| session.backlog.refused);
    by(&catalog::FLOW_HAS_WORKER, |session| u64::from(session.worker_at.is_some()));
    text.head(&catalog::FLOW_BACKLOG_RATIO);
    for (flow, session) in led {
        text.sample(&catalog::FLOW_BACKLOG_RATIO, &[flow], session.backlog.percent as f64 / 100.0);
    }
    text.head(&catalog::FLOW_LAG);
    for (flow, lag_ms) in led.iter().filter_map(|(flow, session)| Some((flow, session.backlog.lag_ms?))) {
        text.sample(&catalog::FLOW_LAG, &[flow], Duration::from_millis(lag_ms).as_secs_f64());
    }
}

fn workers(text: &mut Text, heard: &[(&str, Defined, &Heard)]) {
    text.head(&catalog::FLOW_MESSAGES);
    for (flow, defined, Heard { counts, .. }) in heard {
        let own: &[_] = if defined.is_bridge {
            &[("sent", counts.sent), ("received", counts.received), ("looped", counts.looped)]
        } else {
            &[("row", counts.rows)]
        };
        let shared = [("dead", counts.dead), ("left_out", counts.left_out), ("repeated", counts.repeated)];
        let archived = defined.has_archive.then_some(("archived", counts.archived));
        for (outcome, count) in own.iter().chain(&archived).chain(&shared) {
            text.sample(&catalog::FLOW_MESSAGES, &[flow, outcome], *count);
        }
    }
    text.head(&catalog::FLOW_QOS0);
    for (flow, defined, Heard { counts, .. }) in heard {
        if !defined.is_bridge {
            text.sample(&catalog::FLOW_QOS0, &[flow, "written"], counts.qos0_written);
        }
        text.sample(&catalog::FLOW_QOS0, &[flow, "dropped"], counts.qos0_dropped);
    }
    let tables = || heard.iter().filter(|(_, defined, _)| !defined.is_bridge);
    text.by(&catalog::FLOW_GAPS, tables().map(|(flow, _, heard)| (*flow, heard.gaps)));
    text.head(&catalog::FLOW_WORKER_STATE);
    for (flow, report) in heard.iter().filter_map(|(flow, _, heard)| Some((*flow, heard.report.as_ref()?))) {
        for state in [FlowState::Running, FlowState::Retrying, FlowState::Stopped] {
            text.sample(
                &catalog::FLOW_WORKER_STATE,
                &[flow, state.as_str()],
                u64::from(report.state == state),
            );
        }
    }
    text.by(
        &catalog::FLOW_REPLICA_DIFFERENCES,
        tables().filter_map(|(flow, _, heard)| {
            Some((*flow, heard.report.as_ref()?.replica_differences.len() as u64))
        }),
    );
}

fn remotes(text: &mut Text, heard: &[(&str, Defined, &Heard)]) {
    let publishers = || heard.iter().filter(|(_, defined, _)| defined.is_publisher);
    let mut by = |metric: &Metric, figure: fn(&Heard) -> u64| {
        text.by(metric, publishers().map(|(flow, _, heard)| (*flow, figure(heard))));
    };
    by(&catalog::PUBLISHER_CONNECTED, |heard| {
        heard.report.as_ref().is_some_and(|report| report.connected).into()
    });
    by(&catalog::PUBLISHER_ATTEMPTS, |heard| heard.counts.connects + heard.counts.connect_failures);
    by(&catalog::PUBLISHER_ATTEMPTS_FAILED, |heard| heard.counts.connect_failures);
    by(&catalog::PUBLISHER_PUBLISHES, |heard| heard.counts.sent + heard.counts.refusals);
    by(&catalog::PUBLISHER_PUBLISHES_FAILED, |heard| heard.counts.refusals);
    by(&catalog::PUBLISHER_OVERDUE, |heard| heard.report.as_ref().map_or(0, |report| report.overdue));
}
