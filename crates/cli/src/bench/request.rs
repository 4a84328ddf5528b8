//! Requests that are answered one at a time: how long does a round trip through the broker take?
//!
//! Owns: the pairs of requester and responder. Does not: use MQTT 5's response topic, so that any version can be measured.
//! Invariants: with several brokers, the two of a pair never share one. Limits: `RESPONSE_WAIT_MAX`.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Context;
use bytes::Bytes;
use hdrhistogram::Histogram;
use quorate_client::{self as client, ClientError, Connection, Inbound, Window};
use quorate_codec::{Packet, PublishQoS, QoS, TopicName};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::histogram::{latency_histogram, record_duration};
use super::load::share_of;
use super::measurement::{Bench, failed};
use super::summary::{Rounds, Summary};
use super::{session, subscribe};
use crate::exit::Outcome;

/// A request or its response counts as lost after this.
const RESPONSE_WAIT_MAX: Duration = Duration::from_secs(10);

/// A requester or a responder. It subscribes to the topic with its name, and publishes to the other one's.
struct Party {
    name: String,
    connection: Connection,
    to: TopicName,
    qos: QoS,
    window: Window<()>,
    inbound: Inbound,
}

/// Connects all pairs, and then lets them talk.
pub async fn run(bench: &Arc<Bench>) -> Outcome<Summary> {
    let count = usize::try_from(bench.args.publishers.unwrap_or(1)).unwrap_or(1);
    let mut pairs = Vec::new();
    for at in 0..count {
        let (asks, answers) = (format!("q{at}"), format!("a{at}"));
        let pair = tokio::try_join!(
            Party::open(bench, &asks, &answers, at),
            Party::open(bench, &answers, &asks, at + 1)
        );
        pairs.push(pair.map_err(|error| failed("connect", error))?);
    }
    let (mut talking, began) = (JoinSet::new(), Instant::now());
    for (at, pair) in pairs.into_iter().enumerate() {
        talking.spawn(talk(bench.clone(), pair, share_of(bench.args.messages, at, count), began));
    }
    let (mut latency, mut lasted) = (latency_histogram(), Duration::ZERO);
    while let Some(talked) = talking.join_next().await {
        let (own, ended) = talked.context("request")?.map_err(|error| failed("request", error))?;
        // Both histograms have the same bounds, so nothing can fall outside.
        let _ = latency.add(&own);
        lasted = lasted.max(ended);
    }
    Ok(Summary::of_rounds(&bench.args, Rounds::of(&latency, Some(lasted))))
}

/// Makes so many round trips, or as many as fit the duration. Returns their times, and when the last one ended.
async fn talk(
    bench: Arc<Bench>,
    (mut requester, mut responder): (Party, Party),
    count: Option<u64>,
    began: Instant,
) -> Result<(Histogram<u64>, Duration), ClientError> {
    let (payload, mut latency) = (Bytes::from(vec![b'.'; bench.args.payload]), latency_histogram());
    while count.map_or(began.elapsed() < bench.args.duration, |count| latency.len() < count) {
        let sent_at = Instant::now();
        requester.send(payload.clone())?;
        timeout(RESPONSE_WAIT_MAX, round_trip(&mut requester, &mut responder))
            .await
            .map_err(|_| ClientError::Timeout { what: "response", waited: RESPONSE_WAIT_MAX })??;
        record_duration(&mut latency, sent_at.elapsed());
    }
    let ended = began.elapsed();
    for party in [requester, responder] {
        session::close(party.connection).await?;
        session::remove(&bench, &party.name, 0).await?;
    }
    Ok((latency, ended))
}

async fn round_trip(requester: &mut Party, responder: &mut Party) -> Result<(), ClientError> {
    loop {
        tokio::select! {
            request = responder.receive() => responder.send(request?)?,
            response = requester.receive() => return response.map(drop),
        }
    }
}

impl Party {
    async fn open(bench: &Bench, name: &str, other: &str, at: usize) -> Result<Party, ClientError> {
        let topic = |name: &str| format!("quorate/bench/{:x}/{name}", bench.id);
        let (mut connection, _) = session::open(bench, name, at, bench.args.persistent).await?;
        subscribe::all_at_once(&bench.args, &mut connection, &[topic(name)], 0).await?;
        Ok(Party {
            name: name.to_owned(),
            connection,
            to: client::topic_name(&topic(other)).map_err(|problem| ClientError::Encode { problem })?,
            qos: bench.args.qos,
            window: Window::new(u16::MAX),
            inbound: Inbound::default(),
        })
    }

    fn send(&mut self, payload: Bytes) -> Result<(), ClientError> {
        let qos = match self.qos {
            QoS::AtMostOnce => PublishQoS::AtMostOnce,
            qos if self.window.has_room() => client::publish_qos(qos, self.window.push(())),
            _ => return Err(ClientError::Protocol { problem: "messages are not acknowledged".to_owned() }),
        };
        self.connection.queue(&Packet::Publish(client::publish_packet(self.to.clone(), payload, qos)))
    }

    /// The payload of the next message. Nothing is lost when the future is dropped.
    async fn receive(&mut self) -> Result<Bytes, ClientError> {
        loop {
            match self.connection.next_packet()? {
                None => _ = self.connection.exchange(None).await?,
                Some(Packet::Publish(publish)) => {
                    let (is_new, answer) = self.inbound.publish(&publish);
                    answer.map_or(Ok(()), |answer| self.connection.queue(&answer))?;
                    if is_new {
                        return Ok(publish.payload);
                    }
                }
                Some(Packet::PubAck(ack) | Packet::PubRec(ack)) if ack.reason.is_failure() => {
                    return Err(ClientError::Refused { reason: ack.reason, text: "a message".into() });
                }
                Some(Packet::PubRec(ack)) => {
                    self.window.release(ack.packet_id);
                    self.connection.queue(&Packet::PubRel(client::acknowledgement(ack.packet_id)))?;
                }
                Some(Packet::PubAck(ack) | Packet::PubComp(ack)) => _ = self.window.complete(ack.packet_id),
                Some(Packet::PubRel(ack)) => self.connection.queue(&self.inbound.release(ack.packet_id))?,
                Some(_) => {}
            }
        }
    }
}
