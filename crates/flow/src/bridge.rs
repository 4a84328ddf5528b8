//! Bridges: flows that carry messages to and from other brokers and services.
//!
//! A bridge has two connections. The one to the cluster is the same for every protocol, and is behind a [`Port`]. A [`Courier`] has the
//! one to the remote.
//! Owns: the attempts to reach the remote, and the pauses between them. Does not: ask for the session; see `worker`.
//! Invariants: neither side is acknowledged before the other has the message; a bridge keeps nothing that its successor would need,
//! except in its session's note. Limits: see `limits`. See: docs/decisions/0059-bridges.md.

mod amqp;
mod answers;
mod archiving;
mod copies;
mod courier;
mod lanes;
mod limits;
mod mqtt;
mod outbox;
mod port;
mod relay;
mod retries;
mod tls;
mod unarchived;
mod uplink;
mod webhook;

use std::cell::RefCell;
use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use quorate_api::flows::FlowState;
use quorate_client::{Backoff, ClientError, Connection, disconnect_packet, unique};
use quorate_codec::ReasonCode;
use tokio::time::{Instant, sleep, timeout};

pub use self::copies::Copies;
use self::copies::Link;
use self::courier::Courier;
pub use self::courier::Setback;
use self::limits::{ATTEMPT_PAUSE_MAX, ATTEMPT_PAUSE_MIN, PUBLISHER_PAUSE_MAX, PUBLISHER_PAUSE_MIN};
pub use self::mqtt::{Failure, check as check_broker};
use self::port::Port;
use crate::definition::Bridge;
use crate::worker::handshake::Assignment;
use crate::worker::limits::{GIVE_WAY, TROUBLE_TIME_MAX};
use crate::worker::news::News;

/// What a process remembers of one bridge from one turn to the next.
pub struct Memory {
    backoff: Backoff,
    publisher_backoff: Backoff,
    link: Link,
}

impl Memory {
    /// For a bridge that this process has not worked yet.
    pub fn new(flow: &str, copies: Rc<RefCell<Copies>>) -> Memory {
        let backoff = Backoff::new(2 * ATTEMPT_PAUSE_MIN, ATTEMPT_PAUSE_MAX, unique());
        let publisher_backoff = Backoff::new(2 * PUBLISHER_PAUSE_MIN, PUBLISHER_PAUSE_MAX, unique());
        Memory { backoff, publisher_backoff, link: Link::new(flow, copies) }
    }
}

/// Connects to the remote of a bridge as its worker would, without touching its session or any message. Returns what it found.
///
/// # Errors
/// Why the worker would fail.
pub async fn check(flow: &str, bridge: &Bridge) -> Result<String, Setback> {
    match bridge {
        Bridge::Mqtt(bridge) => check_broker(flow, bridge).await.map_err(|failure| failure.setback),
        Bridge::AmqpOut(target) => amqp::check(flow, amqp::Way::Out(target)).await,
        Bridge::AmqpIn(source) => amqp::check(flow, amqp::Way::In(source)).await,
        Bridge::Webhook(webhook) => webhook::check(webhook).await,
    }
}

/// Works a bridge. Returns how long to leave the session to others, or how the connection to the cluster ended.
pub(crate) async fn work(
    mut connection: Connection,
    (assignment, bridge): (&Assignment, &Bridge),
    news: &mut News,
    Memory { backoff, publisher_backoff, link }: &mut Memory,
) -> Result<Duration, ClientError> {
    news.begin(Instant::now());
    let backoff = if assignment.flow.publisher().is_some() { publisher_backoff } else { backoff };
    let port = Port::new(assignment, bridge, news);
    let carrying = async {
        match bridge {
            _ if assignment.flow.paused => pending().await,
            Bridge::Mqtt(bridge) => {
                Box::pin(attempt(mqtt::Remote::new(assignment, bridge, link), &port, backoff)).await
            }
            Bridge::AmqpOut(target) => {
                Box::pin(attempt(amqp::Remote::new(assignment, amqp::Way::Out(target)), &port, backoff)).await
            }
            Bridge::AmqpIn(source) => {
                Box::pin(attempt(amqp::Remote::new(assignment, amqp::Way::In(source)), &port, backoff)).await
            }
            Bridge::Webhook(webhook) => {
                Box::pin(attempt(webhook::Remote::new(assignment, webhook), &port, backoff)).await
            }
        }
    };
    let archiving = async {
        match assignment.flow.archive.as_ref().filter(|_| !assignment.flow.paused) {
            Some(archive) => Box::pin(archiving::run(assignment, archive, &port)).await,
            None => pending().await,
        }
    };
    let outcome = tokio::select! {
        error = port.exchange(&mut connection) => Err(error),
        () = carrying => Ok(GIVE_WAY),
        _ = archiving => Ok(GIVE_WAY),
    };
    port.end();
    let pause = outcome?;
    port.say_last(&mut connection)?;
    // If the broker does not hear it, it sees the socket close.
    let _ = timeout(GIVE_WAY, connection.close(disconnect_packet(ReasonCode::NORMAL_DISCONNECTION))).await;
    Ok(pause)
}

/// Lets a courier try again and again. Returns when another process should try.
async fn attempt(mut courier: impl Courier, port: &Port<'_>, backoff: &mut Backoff) {
    let mut away_since = None;
    loop {
        let began = Instant::now();
        let setback = courier.carry(port).await;
        let of_use = if port.rewind() { Duration::MAX } else { began.elapsed() };
        let mut pause = backoff.pause(of_use);
        if of_use > ATTEMPT_PAUSE_MAX {
            away_since = None;
        }
        let state =
            if matches!(setback, Setback::Lasting(_)) { FlowState::Stopped } else { FlowState::Retrying };
        port.stands(state, setback.to_string());
        if let Setback::Busy { retry_after, .. } = setback {
            (pause, away_since) = (pause.max(retry_after.unwrap_or_default()), None);
        } else if away_since.get_or_insert_with(Instant::now).elapsed() + pause > TROUBLE_TIME_MAX {
            // The session lies idle for the rest of the pause.
            return sleep(pause.saturating_sub(GIVE_WAY)).await;
        }
        sleep(pause).await;
    }
}
