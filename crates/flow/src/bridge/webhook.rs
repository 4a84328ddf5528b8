//! The courier to a URL.
//!
//! Owns: the order of requests, the size of batches, and when a connection is opened. Does not: write a request (see `request`), judge
//! an answer (see `answer`), or choose an address (see `address`).
//! Invariants: one request is open at a time, and none is sent before all earlier messages are taken or refused.
//! Limits: see `limits`. See: docs/operations/http.md.

mod address;
mod answer;
mod connection;
mod limits;
mod request;
mod signature;
mod site;

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::SystemTime;

use quorate_api::flows::Cause;

use self::answer::{Answer, Verdict};
use self::connection::{Connection, Silence};
use self::request::{Author, Parcel, Post};
use self::site::Site;
use super::courier::{Courier, Setback};
use super::outbox::Ticket;
use super::port::Port;
use super::relay::Fate;
use crate::definition::webhook::{Batch, Webhook};
use crate::worker::handshake::Assignment;

/// A server that takes messages by POST.
pub struct Remote<'a> {
    webhook: &'a Webhook,
    author: Author,
    /// Whether an attempt has failed. A connection alone then does not show that the flow runs.
    has_failed: bool,
}

/// Reads the secrets, connects and shakes hands. It posts nothing.
pub async fn check(webhook: &Webhook) -> Result<String, Setback> {
    let site = Site::prepare(webhook).await?;
    Connection::open(&site).await?;
    let how = if site.tls.is_some() { "has a trusted certificate" } else { "takes connections, without TLS" };
    Ok(format!("{} {how}; nothing was posted, so the path and the credentials are untested", webhook.url))
}

impl<'a> Remote<'a> {
    pub fn new(assignment: &Assignment, webhook: &'a Webhook) -> Remote<'a> {
        let author = Author::new(&assignment.flow.name, assignment.session, webhook.batch.is_some());
        Remote { webhook, author, has_failed: false }
    }

    async fn attempt(&mut self, port: &Port<'_>) -> Result<Infallible, Setback> {
        let site = Site::prepare(self.webhook).await?;
        let mut kept = Some(Connection::open(&site).await?);
        if !self.has_failed {
            port.connected();
        }
        let mut waiting = VecDeque::new();
        // The sizes of the parts of a refused batch, the next one last.
        let mut parts = Vec::new();
        loop {
            let count = parts.pop().unwrap_or_else(|| self.gather(&mut waiting, port));
            if count == 0 {
                port.connected();
                match &mut kept {
                    Some(connection) => connection.beside(port.changed()).await,
                    None => port.changed().await,
                }
                continue;
            }
            let parcels = waiting.iter().take(count).map(|(_, parcel)| parcel);
            let verdict = match self.author.post(&site, parcels, SystemTime::now()) {
                Ok(post) => send(&site, &mut kept, &post).await?.verdict(&site, SystemTime::now())?,
                Err(why) => Verdict::Refused(why),
            };
            port.connected();
            match verdict {
                Verdict::Taken => {
                    waiting.drain(..count).for_each(|(ticket, _)| port.settle(ticket, Fate::Taken))
                }
                Verdict::Refused(_) if count > 1 => parts.extend([count - count / 2, count / 2]),
                Verdict::Refused(why) => {
                    if let Some((ticket, _)) = waiting.pop_front() {
                        port.settle(ticket, Fate::Refused(Cause::Broker, why));
                    }
                }
            }
        }
    }

    /// Takes messages until the next request is full. Returns how many belong to it; one more may be waiting behind them.
    fn gather(&mut self, waiting: &mut VecDeque<(Ticket, Parcel)>, port: &Port<'_>) -> usize {
        let most = self.webhook.batch.unwrap_or(Batch { messages: 1, bytes: 0 });
        // The opening bracket; a comma or the closing one follows each message.
        let mut bytes = 1;
        for count in 0..most.messages {
            if waiting.len() == count {
                waiting.extend(port.next().map(|(ticket, message)| (ticket, self.author.parcel(message))));
            }
            let Some((_, parcel)) = waiting.get(count) else { return count };
            bytes += parcel.bytes() + 1;
            if count > 0 && bytes > most.bytes {
                return count;
            }
        }
        most.messages
    }
}

impl Courier for Remote<'_> {
    async fn carry(&mut self, port: &Port<'_>) -> Setback {
        let Err(setback) = self.attempt(port).await;
        self.has_failed = true;
        setback
    }
}

/// Sends a request on the kept connection, or on a new one if the server has closed that.
async fn send(site: &Site<'_>, kept: &mut Option<Connection>, post: &Post) -> Result<Answer, Setback> {
    let timeout = site.webhook.timeout;
    if let Some(connection) = kept {
        match connection.send(post, timeout).await {
            // A server may close an idle connection just as a request leaves.
            Err(Silence::Broken(_)) => {}
            outcome => return outcome.map_err(|silence| silence.setback(site)),
        }
    }
    *kept = None;
    let connection = kept.insert(Connection::open(site).await?);
    connection.send(post, timeout).await.map_err(|silence| silence.setback(site))
}
