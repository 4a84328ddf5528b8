//! One client connects again and again: how long until CONNACK, with a new session or with one that has many filters?
//!
//! Owns: the shapes `connect` and `resume`. Does not: connect many clients at once; see `storm`.
//! Invariants: a time includes the handshakes of TCP and TLS; a persistent session that is gone ends the measurement.

use std::time::Duration;

use quorate_client::ClientError;
use tokio::time::Instant;

use super::flags::Shape;
use super::histogram::{latency_histogram, record_duration};
use super::measurement::{Bench, failed};
use super::summary::{Rounds, Summary};
use super::{session, subscribe};
use crate::exit::Outcome;

/// How long a session with filters stays offline, so that the broker's work after a disconnect is not timed.
const OFFLINE: Duration = Duration::from_millis(300);

const CLIENT: &str = "c";

/// Measures the connections one after another.
pub async fn run(bench: &Bench) -> Outcome<Summary> {
    let rounds = reconnect(bench).await;
    let removed = session::remove(bench, CLIENT, 0).await;
    let rounds = rounds.and_then(|rounds| removed.map(|()| rounds));
    Ok(Summary::of_rounds(&bench.args, rounds.map_err(|error| failed("connect", error))?))
}

async fn reconnect(bench: &Bench) -> Result<Rounds, ClientError> {
    let args = &bench.args;
    let has_filters = args.shape == Shape::Resume;
    let (mut first, _) = session::open(bench, CLIENT, 0, args.persistent).await?;
    if has_filters {
        let filters = subscribe::filters(args, &format!("quorate/bench/{:x}", bench.id));
        subscribe::all_at_once(args, &mut first, &filters, 0).await?;
    }
    session::close(first).await?;
    let (mut latency, began) = (latency_histogram(), Instant::now());
    for _ in 0..if has_filters { args.times } else { args.connections } {
        if has_filters {
            tokio::time::sleep(OFFLINE).await;
        }
        let dialled_at = Instant::now();
        let (connection, connack) = session::open(bench, CLIENT, 0, args.persistent).await?;
        record_duration(&mut latency, dialled_at.elapsed());
        session::close(connection).await?;
        if args.persistent && !connack.session_present {
            return Err(ClientError::Protocol { problem: "the session no longer exists".to_owned() });
        }
    }
    Ok(Rounds::of(&latency, (!has_filters).then(|| began.elapsed())))
}
