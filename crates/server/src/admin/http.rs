//! The HTTP server of the admin listener: accepts connections and bounds their lifetime.
//!
//! Limits: `ADMIN_CONNECTIONS_MAX`, `ADMIN_CONNECTION_TIMEOUT`, `ADMIN_HEAD_TIMEOUT`.

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::limits::{ACCEPT_PAUSE, ADMIN_CONNECTION_TIMEOUT, ADMIN_CONNECTIONS_MAX, ADMIN_HEAD_TIMEOUT};

/// Serves until the task is dropped.
pub async fn serve(listener: TcpListener, router: Router) {
    let places = Arc::new(Semaphore::new(ADMIN_CONNECTIONS_MAX));
    let mut connections: JoinSet<()> = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = connections.join_next() => continue,
        };
        let stream = match accepted {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "admin listener cannot accept");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(place) = places.clone().try_acquire_owned() else { continue };
        connections.spawn(serve_connection(stream, router.clone(), place));
    }
}

/// When a connection is closed at the latest. A request whose answer takes its time may move it.
#[derive(Clone)]
pub struct ConnectionDeadline(watch::Sender<Instant>);

impl ConnectionDeadline {
    fn new() -> ConnectionDeadline {
        ConnectionDeadline(watch::Sender::new(Instant::now() + ADMIN_CONNECTION_TIMEOUT))
    }

    /// The answer that is begun now takes so long.
    pub fn extend(&self, time: Duration) {
        self.0.send_replace(Instant::now() + time + ADMIN_CONNECTION_TIMEOUT);
    }

    /// Waits until it has come.
    async fn passed(&self) {
        loop {
            let at = *self.0.borrow();
            if at <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(at).await;
        }
    }
}

async fn serve_connection(stream: TcpStream, router: Router, place: OwnedSemaphorePermit) {
    let deadline = ConnectionDeadline::new();
    let routes = TowerToHyperService::new(router);
    let given = deadline.clone();
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(given.clone());
        routes.call(request)
    });
    let connection = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(ADMIN_HEAD_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service);
    tokio::select! {
        ended = connection => {
            if let Err(error) = ended {
                tracing::debug!(%error, "admin connection failed");
            }
        }
        () = deadline.passed() => tracing::debug!("an admin connection was open for too long"),
    }
    drop(place);
}
