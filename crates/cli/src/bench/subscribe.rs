//! One client subscribes to many filters at once: how long until all are acknowledged, and until their retained messages are there?
//!
//! Owns: the shapes `subscribe` and `retained`: the retained messages and their end, the subscriptions, the times.
//! Does not: publish anything else.
//! Invariants: each time is measured with a new client and new topics; nothing is left behind.
//! Limits: packets that fit their identifiers; `SUBSCRIBE_WAIT_MAX` for one time.

use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use quorate_client::{self as client, ClientError, Connection, Inbound};
use quorate_codec::{Packet, PacketId, RetainHandling, Subscribe, SubscriptionOptions};
use tokio::time::{Instant, timeout};

use super::flags::{BenchArgs, Shape};
use super::histogram::{latency_histogram, record_duration};
use super::measurement::{Bench, failed};
use super::summary::{Latency, Subscribed, Summary, rate_over};
use super::{retain, session};
use crate::exit::Outcome;

/// How long subscriptions may take until the measurement gives up.
const SUBSCRIBE_WAIT_MAX: Duration = Duration::from_secs(120);

/// Topics of the shape `retained`, unless `--messages` says it.
const RETAINED_TOPICS: u32 = 1000;

/// Payload of the retained messages.
const PAYLOAD: &[u8] = br#"{"state":"ON"}"#;

/// How long subscriptions took.
pub struct Took {
    subacks: Duration,
    messages: Option<Duration>,
}

/// Subscribes again and again, each time with another client.
pub async fn run(bench: &Arc<Bench>) -> Outcome<Summary> {
    let args = &bench.args;
    let (filters, retained) = match args.shape {
        Shape::Retained => {
            (1, args.messages.map_or(RETAINED_TOPICS, |count| u32::try_from(count).unwrap_or(u32::MAX)))
        }
        _ => (args.filters, if args.retained { args.filters } else { 0 }),
    };
    let (mut subacks, mut messages, mut storing) = (latency_histogram(), latency_histogram(), Duration::ZERO);
    for time in 0..args.times {
        let took = timeout(SUBSCRIBE_WAIT_MAX, once(bench, time, retained)).await;
        let took = took.map_err(|_| anyhow!("not finished within {} s", SUBSCRIBE_WAIT_MAX.as_secs()))?;
        let (stored, took) = took.map_err(|error| failed("subscribe", error))?;
        storing += stored;
        record_duration(&mut subacks, took.subacks);
        if let Some(given) = took.messages {
            record_duration(&mut messages, given);
        }
    }
    let subscribed = Subscribed {
        filters,
        packets: filters.div_ceil(args.per_packet),
        times: args.times,
        subacks: Latency::of(&subacks),
        messages: (retained > 0).then(|| Latency::of(&messages)),
        retained_rate: (retained > 0)
            .then(|| rate_over(u64::from(retained) * u64::from(args.times), storing)),
    };
    Ok(Summary::of_subscribed(args, subscribed))
}

/// The filters that the flags ask for, below a prefix.
pub fn filters(args: &BenchArgs, prefix: &str) -> Vec<String> {
    if args.shape == Shape::Retained {
        return vec![format!("{prefix}/#")];
    }
    let last = if args.wildcards { "+" } else { "state" };
    (0..args.filters).map(|number| format!("{prefix}/{number}/{last}")).collect()
}

/// Returns how long it took to retain so many messages, and to subscribe.
async fn once(bench: &Bench, time: u32, retained: u32) -> Result<(Duration, Took), ClientError> {
    let (prefix, name) = (format!("quorate/bench/{:x}-{time}", bench.id), format!("s{time}"));
    let topic = |number: u32| format!("{prefix}/{number}/state");
    let (mut publisher, mut stored) = (None, Duration::ZERO);
    if retained > 0 {
        let (mut connection, _) = session::open(bench, &format!("p{time}"), 0, false).await?;
        let began = Instant::now();
        retain::publish(&mut connection, retained, topic, PAYLOAD).await?;
        (publisher, stored) = (Some(connection), began.elapsed());
    }
    let (mut connection, _) = session::open(bench, &name, 0, bench.args.persistent).await?;
    let took = all_at_once(&bench.args, &mut connection, &filters(&bench.args, &prefix), retained).await?;
    session::close(connection).await?;
    if let Some(mut connection) = publisher {
        retain::publish(&mut connection, retained, topic, b"").await?;
        session::close(connection).await?;
    }
    session::remove(bench, &name, 0).await?;
    Ok((stored, took))
}

/// Sends all SUBSCRIBE packets at once, and waits for all answers and for so many retained messages.
pub async fn all_at_once(
    args: &BenchArgs,
    connection: &mut Connection,
    names: &[String],
    mut messages: u32,
) -> Result<Took, ClientError> {
    let options = SubscriptionOptions {
        qos: args.qos,
        no_local: false,
        retain_as_published: false,
        retain_handling: RetainHandling::Always,
    };
    let chunks = names.chunks(usize::try_from(args.per_packet).unwrap_or(usize::MAX));
    let mut missing = chunks.len();
    for (packet_id, names) in (1..=u16::MAX).zip(chunks) {
        let mut filters = Vec::with_capacity(names.len());
        for name in names {
            let filter = client::topic_filter(name).map_err(|problem| ClientError::Encode { problem })?;
            filters.push((filter, options));
        }
        let packet_id = PacketId::new(packet_id).unwrap_or(PacketId::MIN);
        let (identifier, user_properties) = (None, Vec::new());
        connection.queue(&Packet::Subscribe(Subscribe {
            packet_id,
            identifier,
            user_properties,
            filters,
        }))?;
    }
    let began = Instant::now();
    let mut inbound = Inbound::default();
    let mut took = Took { subacks: Duration::ZERO, messages: None };
    while missing > 0 || messages > 0 {
        connection.exchange(None).await?;
        while let Some(packet) = connection.next_packet()? {
            match packet {
                Packet::SubAck(suback) => {
                    if let Some(reason) = suback.reasons.iter().copied().find(|reason| reason.is_failure()) {
                        return Err(ClientError::Refused { reason, text: "a subscription".into() });
                    }
                    missing = missing.saturating_sub(1);
                    took.subacks = began.elapsed();
                }
                Packet::Publish(publish) => {
                    let (is_new, answer) = inbound.publish(&publish);
                    messages = messages.saturating_sub(u32::from(is_new));
                    took.messages = Some(began.elapsed());
                    if let Some(answer) = answer {
                        connection.queue(&answer)?;
                    }
                }
                Packet::PubRel(release) => connection.queue(&inbound.release(release.packet_id))?,
                _ => {}
            }
        }
    }
    Ok(took)
}
