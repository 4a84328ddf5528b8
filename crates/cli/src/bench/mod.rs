//! `quorate bench`: throughput, latency and memory for the usual shapes of load.
//!
//! Owns: the shapes, the order of a measurement, the report. Does not: start brokers or judge results.
//! Invariants: every subscription is acknowledged before the first publish; send times travel in the payload
//! and are read in the same process, so that no clock is compared with another.

mod comparison;
mod connect;
mod flags;
mod histogram;
mod idle;
mod load;
mod log_use;
mod measurement;
mod plan;
mod process;
mod publisher;
mod request;
mod retain;
mod session;
mod storm;
mod subscribe;
mod subscriber;
mod summary;

use std::sync::Arc;

use anyhow::{Context, anyhow};

use crate::exit::{Exit, Failure, Outcome};
use crate::output::{self, Output};
use comparison::Comparison;
pub use flags::BenchArgs;
use flags::Shape;
use measurement::Bench;
use summary::Summary;

/// Runs the command.
pub async fn run(args: BenchArgs) -> Outcome {
    if args.shape == Shape::QueueDrain && args.messages.is_none() {
        return Err(Failure::usage("queue-drain needs --messages")
            .hint("set the number to queue, for example --messages 100000"));
    }
    let packets = args.filters.div_ceil(args.per_packet);
    if matches!(args.shape, Shape::Subscribe | Shape::Resume) && packets > u32::from(u16::MAX) {
        return Err(anyhow!("{packets} packets need more packet identifiers than MQTT allows").into());
    }
    let args = args.completed();
    let tls = args.tls.load().map_err(|error| Failure::new(Exit::Usage, error))?;
    let login = args.login.load(args.protocol_version)?;
    let of = |args: BenchArgs| measure(Bench::new(args, tls.clone(), login.clone()));
    let lost = if args.peer.is_empty() {
        let summary = of(args.clone()).await?;
        report(args.output, &summary, &summary.render())?;
        summary.lost()
    } else {
        let (mut runs, mut peer_runs) = (Vec::new(), Vec::new());
        let at_peer = |failure: Failure| Failure {
            error: failure.error.map(|error| error.context("at the peer")),
            hint: failure.hint.or_else(|| Some("check --peer and that broker's log".to_owned())),
            ..failure
        };
        // Each goes first in every other turn, so a machine that drifts favours neither.
        for is_peers in [false, true, true, false].into_iter().cycle().take(2 * args.turns as usize) {
            if is_peers {
                peer_runs.push(of(args.at_peer()).await.map_err(at_peer)?);
            } else {
                runs.push(of(args.clone()).await?);
            }
        }
        let comparison = Comparison::of(runs, peer_runs);
        report(args.output, &comparison, &comparison.render())?;
        comparison.runs.iter().filter_map(Summary::lost).reduce(u64::saturating_add)
    };
    match lost {
        Some(lost) => Err(Failure::from(anyhow!("{lost} messages were not delivered"))
            .hint("check quorate_messages_dropped_total on the nodes; QoS 0 may be dropped under load")),
        None => Ok(()),
    }
}

/// One measurement of one broker.
async fn measure(bench: Arc<Bench>) -> Outcome<Summary> {
    let before =
        process::usage_of(&bench.args.server_pids).map_err(|error| Failure::new(Exit::Usage, error))?;
    let log_before = log_use::counters_of(&bench.args.server_admin)
        .await
        .map_err(|error| Failure::new(Exit::Unreachable, error))?;
    let own_before = process::own_usage()?;
    let work = async {
        match bench.args.shape {
            Shape::Idle => idle::run(&bench, &before).await,
            Shape::Connect | Shape::Resume => connect::run(&bench).await,
            Shape::Storm => storm::run(&bench).await,
            Shape::Subscribe | Shape::Retained => subscribe::run(&bench).await,
            Shape::RequestResponse => request::run(&bench).await,
            Shape::QueueDrain => load::queue_drain(&bench).await,
            Shape::OneToOne | Shape::FanIn | Shape::FanOut | Shape::Shared | Shape::Light => {
                load::flow(&bench).await
            }
        }
    };
    let mut summary: Summary = tokio::select! {
        summary = work => summary?,
        _ = tokio::signal::ctrl_c() => return Err(Failure::silent(Exit::Interrupted)),
    };
    let after = process::usage_of(&bench.args.server_pids).context("after the measurement")?;
    summary.load_cpu_s = process::own_usage()?.cpu_s - own_before.cpu_s;
    summary.add_servers(&before, &after, bench.started.elapsed());
    summary.add_log(&log_before, &log_use::counters_of(&bench.args.server_admin).await?);
    Ok(summary)
}

fn report(output: Output, result: &impl serde::Serialize, text: &str) -> Outcome {
    match output {
        Output::Json => output::print_json(result)?,
        Output::Text => output::print(text)?,
    }
    Ok(())
}
