//! The HTTP server of the admin listener: accepts connections, shakes hands, and bounds their lifetime.
//!
//! Invariants: with a certificate, no route is reached without TLS; a plain request is told to use `https://`.
//! Limits: `ADMIN_CONNECTIONS_MAX`, `ADMIN_CONNECTION_TIMEOUT`, `ADMIN_HEAD_TIMEOUT`.

pub mod certificate;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::http::header::CONNECTION;
use axum::response::IntoResponse;
use hyper::Request;
use hyper::body::Incoming;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use parking_lot::RwLock;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::Handle;
use tokio::sync::{Semaphore, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, timeout};

use crate::admin::error::ApiError;
use crate::admin::http::certificate::AdminCertificate;
use crate::limits::{ACCEPT_PAUSE, ADMIN_CONNECTION_TIMEOUT, ADMIN_CONNECTIONS_MAX, ADMIN_HEAD_TIMEOUT};

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;

/// The routes in force.
type Routes = Arc<RwLock<Router>>;

/// Serves until it is dropped. One server spans the start and the run of a node, so that no probe finds a gap between them.
pub struct AdminServer {
    routes: Routes,
    task: JoinHandle<()>,
}

impl AdminServer {
    /// Starts to accept connections.
    pub fn start(
        listener: TcpListener,
        router: Router,
        certificate: Option<Arc<AdminCertificate>>,
        runtime: &Handle,
    ) -> AdminServer {
        let routes = Routes::new(router.into());
        AdminServer { task: runtime.spawn(listen(listener, routes.clone(), certificate)), routes }
    }

    /// Replaces the routes from the next request on, also on open connections.
    pub fn set_routes(&self, router: Router) {
        *self.routes.write() = router;
    }
}

impl Drop for AdminServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn listen(listener: TcpListener, routes: Routes, certificate: Option<Arc<AdminCertificate>>) {
    let places = Arc::new(Semaphore::new(ADMIN_CONNECTIONS_MAX));
    let mut connections: JoinSet<()> = JoinSet::new();
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            Some(_) = connections.join_next() => continue,
        };
        let (stream, from) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "admin listener cannot accept");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let Ok(place) = places.clone().try_acquire_owned() else { continue };
        let (routes, certificate) = (routes.clone(), certificate.clone());
        connections.spawn(async move {
            match certificate {
                None => serve_connection(stream, from, routes).await,
                Some(certificate) => serve_tls(stream, from, routes, &certificate).await,
            }
            drop(place);
        });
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

async fn serve_tls(stream: TcpStream, from: SocketAddr, routes: Routes, certificate: &AdminCertificate) {
    let mut first = [0];
    if !matches!(timeout(ADMIN_HEAD_TIMEOUT, stream.peek(&mut first)).await, Ok(Ok(1))) {
        return;
    }
    if first != [TLS_HANDSHAKE] {
        let refusal = Router::new().fallback(tls_required);
        return serve_connection(stream, from, Routes::new(refusal.into())).await;
    }
    // Without this, the answer would wait for the client to acknowledge the session tickets.
    let _only_slower = stream.set_nodelay(true);
    match timeout(ADMIN_HEAD_TIMEOUT, certificate.acceptor().accept(stream)).await {
        Ok(Ok(stream)) => serve_connection(stream, from, routes).await,
        Ok(Err(error)) => tracing::debug!(%error, %from, "an admin TLS handshake failed"),
        Err(_) => tracing::debug!(%from, "an admin TLS handshake took too long"),
    }
}

async fn tls_required() -> impl IntoResponse {
    let message = "this admin listener speaks TLS, but the request came as plain HTTP";
    let hint =
        "use https:// in the address, and --cafile if the system does not trust the certificate's authority";
    ([(CONNECTION, "close")], ApiError::bad_request("tls_required", message, hint))
}

async fn serve_connection(stream: impl AsyncRead + AsyncWrite + Unpin, from: SocketAddr, routes: Routes) {
    let deadline = ConnectionDeadline::new();
    let given = deadline.clone();
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(given.clone());
        request.extensions_mut().insert(ConnectInfo(from));
        let router = routes.read().clone();
        TowerToHyperService::new(router).call(request)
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
}
