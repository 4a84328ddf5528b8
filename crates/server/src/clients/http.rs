//! One connection to an HTTP listener: each `POST /publish/TOPIC` becomes a PUBLISH of an ordinary MQTT session.
//!
//! Owns: the order of the steps of a request, and the life of the connection. Does not: decide who may publish what; the
//! session's `Client` does.
//! Invariants: no body is read before the login has succeeded; an answer that leaves no session closes the connection, so each
//! guess of a password passes the listener's limits; the session has ended before the connection's place is free.
//! Limits: `HTTP_HEAD_BYTES_MAX`, `HTTP_IDLE_MAX`; the first request must come within the deadline of CONNECT.
//! See: docs/operations/http-publish.md.

mod answer;
mod body;
mod request;
mod session;
mod stream;

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use quorate_codec::Publish;
use quorate_node::client::ClientConfig;
use tokio::io::AsyncWriteExt;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until, timeout};

use crate::clients::connection::Arrival;
use crate::clients::connection_limits::Place;
use crate::clients::context::ClientContext;
use crate::clients::http::answer::{Failure, Response, Taken, respond};
use crate::clients::http::request::Order;
use crate::clients::http::session::Session;
use crate::clients::http::stream::QuickAckStream;
use crate::limits::{CLIENT_CLOSE_TIMEOUT, HTTP_HEAD_BYTES_MAX, HTTP_IDLE_MAX};
use crate::net::carrier::Carrier;
use crate::status::client_log::Who;
use crate::status::metrics::http::HttpResult;
use crate::status::metrics::listeners::ListenerFigures;

/// A request, and where its answer goes.
type Asked = (Request<Incoming>, oneshot::Sender<Response>);

/// Serves one connection until it ends. `once` is how long the listener remembers an `Idempotency-Key`.
pub async fn serve(
    shared: Arc<ClientContext>,
    config: Arc<ClientConfig>,
    mut stream: Carrier,
    arrival: Box<Arrival>,
    _place: Place,
    figures: Arc<ListenerFigures>,
    once: Option<Duration>,
) {
    let config = shared.for_its_level(config);
    let (address, listener) = (arrival.origin.address, figures.clone());
    let first_by =
        Instant::from_std(shared.clock.instant(arrival.accepted_at + config.connection.connect_deadline));
    let session = Session::new(shared.clone(), config.clone(), arrival, figures);
    let mut caller = Caller { shared: shared.clone(), config, once, session };
    if let Err(error) = caller.converse(&mut stream, first_by).await {
        if error.is_parse() {
            let reason = match error.is_parse_too_large() {
                true => "the request line and headers are too large",
                false => {
                    "the client sent something other than HTTP/1.1: this listener takes only POST /publish/TOPIC"
                }
            };
            let who = Who { client_id: None, address, listener: &listener.name };
            shared.diagnostics.client_log.refused(who, "protocol_error", reason, shared.clock.now());
            shared.metrics.http_requests.count(HttpResult::Invalid);
        } else {
            tracing::debug!(%error, "HTTP connection failed");
        }
    }
    tokio::join!(caller.session.end(), hang_up(stream, &shared));
}

/// Closes the stream so that a client that is still sending a refused body can read the answer.
async fn hang_up(mut stream: Carrier, shared: &ClientContext) {
    let mut stopping = shared.stopping.subscribe();
    if matches!(timeout(CLIENT_CLOSE_TIMEOUT, stream.shutdown()).await, Ok(Ok(()))) {
        tokio::select! {
            () = shared.lingering.wait(stream.socket()) => (),
            _ = stopping.wait_for(|stopping| *stopping) => (),
        }
    }
}

/// What a connection keeps from one request to the next.
struct Caller {
    shared: Arc<ClientContext>,
    config: Arc<ClientConfig>,
    once: Option<Duration>,
    session: Session,
}

impl Caller {
    /// Speaks HTTP until one side has had enough.
    async fn converse(&mut self, stream: &mut Carrier, first_by: Instant) -> hyper::Result<()> {
        // Never full: HTTP/1.1 has one request at a time.
        let (ask, asked) = mpsc::channel::<Asked>(1);
        let service = service_fn(move |request| {
            let ask = ask.clone();
            async move {
                let (answer, answered) = oneshot::channel();
                // Without a receiver, `answer` is dropped here.
                drop(ask.send((request, answer)).await);
                Ok::<_, Infallible>(
                    answered.await.unwrap_or_else(|_| respond(Err(Failure::unknown()), false).1),
                )
            }
        });
        let mut stopping = self.shared.stopping.subscribe();
        let connection = http1::Builder::new()
            .half_close(true)
            .header_read_timeout(None)
            .max_header_size(HTTP_HEAD_BYTES_MAX)
            .max_buf_size(HTTP_HEAD_BYTES_MAX)
            .serve_connection(TokioIo::new(QuickAckStream::new(stream)), service);
        let mut connection = pin!(connection);
        tokio::select! {
            ended = connection.as_mut() => return ended,
            () = self.answer_all(asked, first_by) => (),
            _ = stopping.wait_for(|stopping| *stopping) => (),
        }
        connection.as_mut().graceful_shutdown();
        timeout(CLIENT_CLOSE_TIMEOUT, connection).await.unwrap_or(Ok(()))
    }

    /// Answers requests until the connection should be closed.
    async fn answer_all(&mut self, mut asked: mpsc::Receiver<Asked>, mut next_by: Instant) {
        loop {
            let (request, answer) = tokio::select! {
                biased;
                Some(next) = asked.recv() => next,
                () = self.session.until_closed(), if self.session.is_open() => {
                    // The session of a node that is drained ends at its turn, and the connection goes with it.
                    if self.shared.drain.departure.borrow().is_on() {
                        return;
                    }
                    continue;
                }
                () = sleep_until(next_by) => return,
            };
            let outcome = self.take(request).await;
            let (result, response) = respond(outcome, self.session.is_open());
            self.shared.metrics.http_requests.count(result);
            if answer.send(response).is_err() || !self.session.is_open() {
                return;
            }
            next_by = Instant::now() + HTTP_IDLE_MAX;
        }
    }

    async fn take(&mut self, request: Request<Incoming>) -> Result<Taken, Failure> {
        let (head, body) = request.into_parts();
        let connection = &self.config.connection;
        let order = Order::read(&head, self.once, &connection.limits)?;
        body::check_length(&body, order.payload_bytes_max)?;
        self.session.open(&order.credentials).await?;
        let (payload, _room) =
            body::read(body, order.payload_bytes_max, connection.packet_deadline, &self.shared.large_packets)
                .await?;
        self.session.confirm(&order.credentials).await?;
        if order.has_left(self.shared.history()) {
            return Ok(Taken::Looped);
        }
        self.session.publish(Publish { payload, ..order.publish }).await
    }
}
