//! Sending spans to a collector: OTLP over HTTP, in batches.
//!
//! Owns: the receiving end of the queue, the connection to the collector. Does not: make spans, or keep what the collector
//! does not take.
//! Invariants: nothing waits for it; what cannot be sent is dropped and counted, and told once until it works again. A collector that asks for
//! patience gets the batch again.
//! Limits: `SPANS_BATCH_MAX`, `SPANS_BATCH_WAIT`, `EXPORT_TIMEOUT`, `EXPORT_TRIES_MAX`, `EXPORT_ANSWER_BYTES_MAX`.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::Request;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use quorate_config::Endpoint;
use tokio::net::TcpStream;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::limits::{
    EXPORT_ANSWER_BYTES_MAX, EXPORT_TIMEOUT, EXPORT_TRIES_MAX, SPANS_BATCH_MAX, SPANS_BATCH_WAIT,
};
use crate::status::metrics::Metrics;
use crate::status::opentelemetry::answer::{self, Refused};
use crate::status::opentelemetry::otlp::{Span, request};

/// Why a batch did not reach the collector.
#[derive(Debug, thiserror::Error)]
enum ExportError {
    #[error("connect: {0}")]
    Connect(#[from] std::io::Error),
    #[error("HTTP: {0}")]
    Http(#[from] hyper::Error),
    #[error("cannot build a request for the endpoint: {0}")]
    Request(#[from] hyper::http::Error),
    #[error("the collector answered {status}")]
    Status {
        status: hyper::StatusCode,
        /// As the collector wrote it.
        retry_after: Option<String>,
    },
    #[error("no answer within {EXPORT_TIMEOUT:?}")]
    Timeout,
}

/// Takes spans from the queue and sends them.
pub struct Exporter {
    /// The queue.
    pub spans: mpsc::Receiver<Span>,
    /// The collector.
    pub endpoint: Endpoint,
    /// What is said of this process.
    pub resource: Vec<(&'static str, String)>,
    /// Counters.
    pub metrics: Arc<Metrics>,
}

impl Exporter {
    /// Runs until it is told that no more spans come, or nobody is left who could make one; what waits then is sent.
    pub async fn run(mut self, mut no_more: watch::Receiver<bool>) {
        let mut told = false;
        loop {
            let first = tokio::select! {
                biased;
                first = self.spans.recv() => first,
                _ = no_more.wait_for(|told| *told) => self.spans.try_recv().ok(),
            };
            let Some(first) = first else { return };
            let batch = self.gather(first).await;
            let count = u64::try_from(batch.len()).unwrap_or(u64::MAX);
            match self.deliver(&batch, &mut no_more).await {
                Ok(refused) => {
                    let dropped = refused.spans.min(count);
                    self.metrics.spans_exported.add(count - dropped);
                    self.metrics.spans_not_exported.add(dropped);
                    if dropped > 0 && !told {
                        let why = refused.why.as_str();
                        tracing::warn!(endpoint = %self.endpoint, dropped, why, "the collector refused spans");
                    }
                    told = dropped > 0;
                }
                Err(error) => {
                    self.metrics.spans_not_exported.add(count);
                    if !told {
                        tracing::warn!(endpoint = %self.endpoint, %error, "spans cannot be sent and are dropped");
                        told = true;
                    }
                }
            }
        }
    }

    /// This span and those that come shortly after it.
    async fn gather(&mut self, first: Span) -> Vec<Span> {
        let mut batch = vec![first];
        let deadline = Instant::now() + SPANS_BATCH_WAIT;
        while batch.len() < SPANS_BATCH_MAX {
            match timeout_at(deadline, self.spans.recv()).await {
                Ok(Some(span)) => batch.push(span),
                Ok(None) | Err(_) => break,
            }
        }
        batch
    }

    /// Sends a batch, again if the collector asks for that. A node that stops has no patience.
    async fn deliver(
        &self,
        batch: &[Span],
        no_more: &mut watch::Receiver<bool>,
    ) -> Result<Refused, ExportError> {
        let mut attempt = 0;
        loop {
            let error = match self.send(batch).await {
                Ok(refused) => return Ok(refused),
                Err(error) => error,
            };
            attempt += 1;
            let pause = match &error {
                ExportError::Status { status, retry_after } if attempt < EXPORT_TRIES_MAX => {
                    answer::pause(*status, retry_after.as_deref(), attempt - 1)
                }
                _ => None,
            };
            let Some(pause) = pause else { return Err(error) };
            tracing::debug!(%error, pause_s = pause.as_secs(), "span export has resumed");
            tokio::select! {
                () = sleep(pause) => (),
                _ = no_more.wait_for(|told| *told) => return Err(error),
            }
        }
    }

    async fn send(&self, batch: &[Span]) -> Result<Refused, ExportError> {
        timeout(EXPORT_TIMEOUT, self.post(request(&self.resource, batch)))
            .await
            .map_err(|_| ExportError::Timeout)?
    }

    /// A connection for each batch: once a second at most while there is little to tell.
    async fn post(&self, body: Vec<u8>) -> Result<Refused, ExportError> {
        let stream = TcpStream::connect((self.endpoint.host.as_str(), self.endpoint.port)).await?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
        let request = Request::post(self.endpoint.path.as_str())
            .header("host", self.endpoint.authority())
            .header("content-type", "application/x-protobuf")
            .header("connection", "close")
            .body(Full::new(Bytes::from(body)))?;
        // The connection ends when the sender goes, or the collector closes: either may come first.
        let answered = async move {
            let answer = sender.send_request(request).await?;
            let retry_after = answer.headers().get("retry-after");
            let retry_after = retry_after.and_then(|value| value.to_str().ok()).map(str::to_owned);
            let status = answer.status();
            // One that is too long, or breaks off, says nothing more than its status.
            let body = Limited::new(answer.into_body(), EXPORT_ANSWER_BYTES_MAX).collect().await;
            Ok::<_, hyper::Error>((status, retry_after, body.map(|body| body.to_bytes()).unwrap_or_default()))
        };
        let (answered, ended) = tokio::join!(answered, connection);
        let (status, retry_after, body) = answered?;
        if let Err(error) = ended {
            tracing::debug!(%error, "the connection to the collector broke after the response");
        }
        if status.is_success() {
            Ok(answer::refused(&body))
        } else {
            Err(ExportError::Status { status, retry_after })
        }
    }
}
