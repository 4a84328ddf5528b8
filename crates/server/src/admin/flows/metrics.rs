//! The metrics of flows.
//!
//! Invariants: only the leader of a flow's partition has its backlog, so a sum over the nodes counts it once. Every node has every
//! counter from the start, so that the first event shows as an increase.

use std::time::Duration;

use quorate_api::flows::FlowState;

use crate::admin::state::AdminState;
use crate::inquiry::flows::{Lag, heard, sessions};
use crate::inquiry::message::FlowSession;
use crate::status::flows::Heard;
use crate::status::metrics::Text;
use crate::status::metrics::catalog::{self, Metric};

/// Writes them.
pub async fn render(admin: &AdminState, text: &mut Text) {
    let led = sessions(&admin.inquiry, Lag::Wanted).await.unwrap_or_default();
    let led: Vec<(&str, &FlowSession)> =
        led.iter().filter_map(|(flow, session)| Some((flow.as_str(), session.as_ref()?))).collect();
    backlogs(text, &led);
    let paused: Vec<_> = {
        let definitions = admin.access.definitions.read();
        led.iter()
            .filter_map(|(flow, _)| Some((*flow, u64::from(definitions.flows.get(*flow)?.paused))))
            .collect()
    };
    text.by(&catalog::FLOW_PAUSED, paused);
    let heard = heard(&admin.inquiry);
    workers(text, &heard.iter().map(|(flow, heard)| (flow.as_str(), heard)).collect::<Vec<_>>());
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

fn workers(text: &mut Text, heard: &[(&str, &Heard)]) {
    text.head(&catalog::FLOW_MESSAGES);
    for (flow, Heard { counts, .. }) in heard {
        for (outcome, count) in [
            ("row", counts.rows),
            ("dead", counts.dead),
            ("left_out", counts.left_out),
            ("repeated", counts.repeated),
        ] {
            text.sample(&catalog::FLOW_MESSAGES, &[flow, outcome], count);
        }
    }
    text.head(&catalog::FLOW_QOS0);
    for (flow, Heard { counts, .. }) in heard {
        text.sample(&catalog::FLOW_QOS0, &[flow, "written"], counts.qos0_written);
        text.sample(&catalog::FLOW_QOS0, &[flow, "dropped"], counts.qos0_dropped);
    }
    text.by(&catalog::FLOW_GAPS, heard.iter().map(|(flow, heard)| (*flow, heard.gaps)));
    let reports = || heard.iter().filter_map(|(flow, heard)| Some((*flow, heard.report.as_ref()?)));
    text.head(&catalog::FLOW_WORKER_STATE);
    for (flow, report) in reports() {
        for state in [FlowState::Running, FlowState::Retrying, FlowState::Stopped] {
            text.sample(
                &catalog::FLOW_WORKER_STATE,
                &[flow, state.as_str()],
                u64::from(report.state == state),
            );
        }
    }
    text.by(
        &catalog::FLOW_DEAD_LETTERS,
        reports().filter_map(|(flow, report)| Some((flow, report.dead_letters?))),
    );
    text.by(
        &catalog::FLOW_REPLICA_DIFFERENCES,
        reports().map(|(flow, report)| (flow, report.replica_differences.len() as u64)),
    );
}
