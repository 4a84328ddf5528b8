//! All clients lose their connections at the same moment and come back at once: how long until all are served again?
//!
//! Owns: the first connections, their end, the return. Does not: publish.
//! Invariants: every client keeps its identifier; a client that is refused or gets no answer retries with backoff.
//! Limits: file descriptors, as for `idle`; `STORM_WAIT_MAX` for the whole return.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, anyhow};
use quorate_client::{self as client, Backoff, ClientError, Connection};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::histogram::{latency_histogram, record_duration};
use super::idle::raise_descriptor_limit;
use super::measurement::{Bench, failed};
use super::session;
use super::summary::{Latency, Storm, Summary};
use crate::exit::Outcome;
use crate::limits::{RECONNECT_PAUSE_MAX, RECONNECT_PAUSE_MIN};

/// How long the return may take until the measurement gives up.
const STORM_WAIT_MAX: Duration = Duration::from_secs(120);

/// A client that is back.
struct Returned {
    connection: Connection,
    took: Duration,
    resumed: bool,
    failures: u64,
}

/// Connects all clients, ends all connections, and measures how they come back.
pub async fn run(bench: &Arc<Bench>) -> Outcome<Summary> {
    raise_descriptor_limit(bench.args.connections)?;
    let mut opening = JoinSet::new();
    for at in 0..bench.args.connections {
        opening.spawn(first(bench.clone(), at));
    }
    let mut connections = Vec::new();
    while let Some(opened) = opening.join_next().await {
        connections.push(opened.context("connect")?.map_err(|error| failed("connect", error))?);
    }
    drop(connections);
    let began = Instant::now();
    let mut returning = JoinSet::new();
    for at in 0..bench.args.connections {
        returning.spawn(again(bench.clone(), at, began));
    }
    let mut latency = latency_histogram();
    let mut storm = Storm { connections: bench.args.connections, ..Storm::default() };
    let mut held = Vec::new();
    let all = async {
        while let Some(returned) = returning.join_next().await {
            let Returned { connection, took, resumed, failures } = returned.context("reconnect")??;
            record_duration(&mut latency, took);
            storm.resumed += u32::from(resumed);
            storm.failures += failures;
            // Until all are back, nobody goes.
            held.push(connection);
        }
        anyhow::Ok(())
    };
    let ended = timeout(STORM_WAIT_MAX, all).await;
    storm.latency = Latency::of(&latency);
    let back = held.len();
    drop(held);
    if bench.args.persistent {
        remove_sessions(bench).await?;
    }
    match ended {
        Ok(ended) => ended?,
        Err(_) => {
            let all = bench.args.connections;
            return Err(
                anyhow!("{back} of {all} clients were back after {} s", STORM_WAIT_MAX.as_secs()).into()
            );
        }
    }
    Ok(Summary::of_storm(&bench.args, storm))
}

/// The first connection of a client.
async fn first(bench: Arc<Bench>, at: u32) -> Result<Connection, ClientError> {
    let place = usize::try_from(at).unwrap_or(0);
    Ok(session::open(&bench, &format!("r{at}"), place, bench.args.persistent).await?.0)
}

/// Tries until the client is back; each time at the next broker, as clients with a list of them do.
async fn again(bench: Arc<Bench>, at: u32, began: Instant) -> Result<Returned, ClientError> {
    let connect = session::connect_of(&bench, &format!("r{at}"), bench.args.persistent)?;
    let seed = client::unique().wrapping_add(at.into());
    let (mut backoff, mut failures) = (Backoff::new(RECONNECT_PAUSE_MIN, RECONNECT_PAUSE_MAX, seed), 0_u64);
    loop {
        let place = u64::from(at).saturating_add(failures);
        let broker = bench.broker(usize::try_from(place).unwrap_or(0));
        if let Ok((connection, connack)) = Connection::open(broker, bench.tls.as_ref(), &connect).await {
            let (took, resumed) = (began.elapsed(), connack.session_present);
            return Ok(Returned { connection, took, resumed, failures });
        }
        failures += 1;
        tokio::time::sleep(backoff.pause(Duration::ZERO)).await;
    }
}

/// Removes what the storm leaves behind.
async fn remove_sessions(bench: &Arc<Bench>) -> anyhow::Result<()> {
    let mut removing = JoinSet::new();
    for at in 0..bench.args.connections {
        let bench = bench.clone();
        removing.spawn(async move {
            session::remove(&bench, &format!("r{at}"), usize::try_from(at).unwrap_or(0)).await
        });
    }
    while let Some(removed) = removing.join_next().await {
        removed.context("remove the sessions")?.context("remove the sessions")?;
    }
    Ok(())
}
