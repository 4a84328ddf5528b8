//! A worker: the process that takes a flow's session when it is free, and writes its messages or carries them over a bridge.
//!
//! Owns: asking for the session, at one broker after another. Does not: choose among workers; the session's partition gives it to
//! the first that asks while it has no connection.
//! Invariants: a worker knows nothing of a flow but what CONNACK has told it, so it never writes by an old definition.
//! Limits: see `limits`. Spec: contract D16. See: docs/decisions/0058-flow-sessions.md.

pub(crate) mod handshake;
mod inbox;
pub(crate) mod limits;
pub(crate) mod news;
mod turn;

use std::cell::RefCell;
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use quorate_client::{Backoff, CONNECT_WAIT_MAX, ClientError, ClientTls, Connection, Route, text, unique};
use quorate_codec::{ReasonCode, Text};
use tokio::time::{Instant, sleep};

use crate::bridge::{self, Copies, Memory};
use crate::definition::Work;
use limits::{ASK_AGAIN_MAX, ASK_AGAIN_MIN, STANDBY_PAUSE_FACTOR, STANDBY_STAY};
use news::News;

/// How to reach the cluster.
pub struct Settings {
    /// Brokers, which are tried in turn.
    pub routes: Vec<Route>,
    /// TLS for those reached over TCP.
    pub tls: Option<ClientTls>,
    /// The user that the flow names as its `worker`.
    pub user: Option<Text>,
    /// That user's password.
    pub password: Option<Bytes>,
}

/// The cluster will not let this process work the flow, however often it asks.
#[derive(Debug, thiserror::Error)]
#[error("cannot work flow {flow}: {why}")]
pub struct Refused {
    flow: String,
    why: String,
}

/// What the workers of one process share.
pub struct Process {
    settings: Settings,
    copies: Rc<RefCell<Copies>>,
    started_at: Instant,
}

impl Process {
    /// A process that works no flow yet.
    pub fn new(settings: Settings) -> Process {
        Process { settings, copies: Rc::default(), started_at: Instant::now() }
    }
}

/// Works a flow whenever no other process does, until the future is dropped.
///
/// # Errors
/// The flow is not defined, the login is refused, or this program cannot read the definition.
pub async fn run(process: &Process, flow: &str) -> Result<Infallible, Refused> {
    let Process { settings, copies, started_at } = process;
    let mut memory = Memory::new(flow, copies.clone());
    let refused = |why: String| Refused { flow: flow.to_owned(), why };
    let client_id = text(&format!("flow/{flow}")).map_err(refused)?;
    let connect = handshake::connect(client_id, settings.user.clone(), settings.password.clone());
    let mut backoff = Backoff::new(ASK_AGAIN_MIN, ASK_AGAIN_MAX, unique());
    let (mut news, mut unreached) = (News::new(flow, Instant::now()), 0);
    let (mut routes, mut moved_at) = (settings.routes.iter().cycle().peekable(), Instant::now());
    while let Some(&route) = routes.peek() {
        let asked_at = Instant::now();
        let opened = Connection::open_by(route, settings.tls.as_ref(), &connect, CONNECT_WAIT_MAX).await;
        let is_taken = matches!(
            opened,
            Err(ClientError::Refused { reason: ReasonCode::CLIENT_IDENTIFIER_NOT_VALID, .. })
        );
        unreached = if opened.is_ok() || is_taken { 0 } else { unreached + 1 };
        let pause = match opened {
            Ok((mut connection, connack)) => {
                connection.ping_in_step(*started_at);
                let assignment = handshake::assignment(flow, &connack).map_err(refused)?;
                let epoch = assignment.session.epoch;
                if news.is_calm() {
                    tracing::info!(flow, epoch, broker = %route, "this process works the flow");
                }
                let outcome = match &assignment.flow.work {
                    Work::Table(table) => {
                        Box::pin(turn::work(connection, (&assignment, Some(table)), &mut news)).await
                    }
                    Work::Archive => Box::pin(turn::work(connection, (&assignment, None), &mut news)).await,
                    Work::Bridge(bridge) => {
                        Box::pin(bridge::work(connection, (&assignment, bridge), &mut news, &mut memory))
                            .await
                    }
                };
                outcome.unwrap_or_else(|error| {
                    tracing::info!(flow, epoch, %error, "this process has lost the flow's session");
                    // A changed definition ends the connection too, and then the session is free.
                    backoff.pause(Duration::MAX)
                })
            }
            // The node has held this answer back until the session was free, or its wait was over.
            Err(_) if is_taken => {
                (backoff.pause(asked_at.elapsed()) * STANDBY_PAUSE_FACTOR).min(ASK_AGAIN_MAX)
            }
            Err(error @ ClientError::Refused { reason, .. }) if reason != ReasonCode::USE_ANOTHER_SERVER => {
                return Err(refused(format!(
                    "{error}; the flow must exist, and name this user as its `worker`"
                )));
            }
            Err(error) => {
                // Once, when no broker has answered for some rounds: a node that starts or stops turns everybody away.
                if unreached == 8 * settings.routes.len() {
                    let cause = std::error::Error::source(&error).map(ToString::to_string);
                    tracing::warn!(flow, %error, cause, "cannot reach a broker; still trying");
                }
                backoff.pause(Duration::ZERO)
            }
        };
        if !is_taken || moved_at.elapsed() >= STANDBY_STAY {
            routes.next();
            moved_at = Instant::now();
        }
        sleep(pause).await;
    }
    Err(refused("no broker is named".to_owned()))
}
