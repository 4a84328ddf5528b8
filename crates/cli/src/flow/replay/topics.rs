//! The broker through which a replay publishes: into topics, or back to a bridge.
//!
//! Owns: the connection, and the refusal of a replay that would feed its own archive. Does not: remember how far a replay has come.
//! Invariants: messages keep their order; none is retained, because an old value must not replace the present one.

use anyhow::{Context, anyhow};
use clap::Args;
use quorate_client::{
    Connection, Window, disconnect_packet, publish_packet, text, topic_filter, topic_name, unique,
};
use quorate_codec::{
    Packet, ProtocolVersion, Publish, PublishProperties, PublishQoS, ReasonCode, TopicFilter, TopicName,
};
use quorate_flow::definition::Flow;
use quorate_flow::definition::rule::overlap;
use quorate_flow::letter::{self, Letter};
use quorate_flow::message::Message;
use quorate_flow::property::{LINK, VIA};

use crate::exit::{Exit, Failure, Outcome};
use crate::flow::archive::Archived;
use crate::flow::cluster;
use crate::login::LoginFlags;
use crate::table::printable;
use crate::tls_flags::TlsFlags;

/// How to reach the broker.
#[derive(Args, Debug)]
#[command(next_help_heading = "Into topics or a remote")]
pub struct BrokerArgs {
    /// MQTT address of any node
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:1883", value_parser = crate::flow::run::broker)]
    broker: String,
    #[command(flatten)]
    login: LoginFlags,
    #[command(flatten)]
    tls: TlsFlags,
}

/// Where messages are published.
#[derive(Clone, Copy)]
pub enum Way<'a> {
    /// On their topics, behind this prefix.
    Prefix(&'a str),
    /// To the bridge of this name, as its dead letters return to it. No subscriber sees them again.
    Bridge(&'a str),
}

pub struct Broker {
    packet_bytes_max: u32,
    connection: Connection,
    /// The topics of the messages in flight.
    window: Window<String>,
}

/// Refuses if a replayed message could reach a flow that writes into the same archive.
pub async fn check_no_loop(
    admin: &str,
    archived: &Archived,
    (prefix, filters): (&str, &[TopicFilter]),
) -> Outcome {
    let url = |flow: &Flow| flow.archive.as_ref().map(|archive| archive.url.clone());
    // The archive may have topics that its flow no longer takes.
    let chosen = if filters.is_empty() { vec!["#"] } else { filters.iter().map(|it| it.as_str()).collect() };
    let replayed =
        chosen.iter().map(|filter| topic_filter(&format!("{prefix}{filter}")).map_err(Failure::usage));
    let replayed = replayed.collect::<Outcome<Vec<_>>>()?;
    for flow in cluster::definitions(admin).await?.iter().filter(|it| url(it) == url(&archived.flow)) {
        if let Some(taken) =
            flow.topics.iter().find(|taken| replayed.iter().any(|filter| overlap(taken, filter)))
        {
            let why =
                format!("flow {} takes {}, and would archive the messages again", flow.name, taken.as_str());
            return Err(Failure::usage(printable(why))
                .hint("choose a prefix that it does not take: --into topics:replay/"));
        }
    }
    Ok(())
}

impl Broker {
    pub async fn connect(args: &BrokerArgs) -> Outcome<Broker> {
        let tls = args.tls.load().map_err(|error| Failure::new(Exit::Usage, error))?;
        let client_id = text(&format!("quorate-replay-{:08x}", unique() >> 32)).map_err(Failure::usage)?;
        let connect = args.login.load(ProtocolVersion::V5)?.connect(client_id);
        let opened = Connection::open(&args.broker, tls.as_ref(), &connect).await;
        let (connection, connack) = opened.with_context(|| format!("connect to {}", args.broker))?;
        Ok(Broker {
            connection,
            packet_bytes_max: connack.properties.packet_bytes_max.unwrap_or(u32::MAX),
            window: Window::new(connack.properties.receive_max.map_or(u16::MAX, u16::from)),
        })
    }

    /// Publishes with QoS 1, and returns when the broker has acknowledged all.
    pub async fn publish(&mut self, messages: Vec<Message>, way: Way<'_>) -> Outcome {
        let again = |error| Failure::from(anyhow::Error::new(error)).hint("repeat the command to continue");
        let mut messages = messages.into_iter().peekable();
        loop {
            while self.window.has_room()
                && !self.connection.is_congested()
                && let Some(message) = messages.next()
            {
                let publish = self.packet(message, way).map_err(|why| anyhow!(printable(why)))?;
                let topic = publish.topic.iter().map(TopicName::as_str).collect();
                let publish = Publish { qos: PublishQoS::AtLeastOnce(self.window.push(topic)), ..publish };
                self.connection.queue(&Packet::Publish(publish)).map_err(again)?;
            }
            if self.window.is_empty() && messages.peek().is_none() {
                return Ok(());
            }
            self.connection.exchange(None).await.map_err(again)?;
            while let Some(packet) = self.connection.next_packet().map_err(again)? {
                let Packet::PubAck(ack) = packet else { continue };
                if let Some(topic) = self.window.complete(ack.packet_id).filter(|_| ack.reason.is_failure()) {
                    let refusal = anyhow!(printable(format!(
                        "the broker refused a message on {topic}: {}",
                        ack.reason
                    )));
                    return Err(Failure::from(refusal)
                        .hint("check the user's rights, or lower --rate; then repeat the command"));
                }
            }
        }
    }

    fn packet(
        &self,
        Message { topic, mut properties, more, payload, .. }: Message,
        way: Way<'_>,
    ) -> Result<Publish, String> {
        // It is a new message, which no bridge has carried yet.
        properties.retain(|(name, _)| ![LINK, VIA].contains(&name.as_str()));
        let (topic, properties) =
            (topic.as_str(), PublishProperties { user_properties: properties, ..*more.unwrap_or_default() });
        match way {
            Way::Prefix(prefix) => {
                let publish =
                    publish_packet(topic_name(&format!("{prefix}{topic}"))?, payload, PublishQoS::AtMostOnce);
                Ok(Publish { properties: Some(Box::new(properties)), ..publish })
            }
            Way::Bridge(flow) => {
                let (reason, id, retain) = ("replayed".to_owned(), None, false);
                let letter = Letter {
                    topic: topic.to_owned(),
                    reason,
                    is_inbound: false,
                    id,
                    retain,
                    is_cut: false,
                    properties,
                    payload,
                };
                let publish =
                    letter.into_publish(&topic_name(&letter::retry_topic(flow))?, self.packet_bytes_max);
                let read =
                    Letter::read(*publish.properties.clone().unwrap_or_default(), publish.payload.clone());
                let too_large = || {
                    format!(
                        "a message on {topic} is too large to go back to the bridge; leave it out with --filter"
                    )
                };
                read.filter(|letter| !letter.is_cut).map(|_| publish).ok_or_else(too_large)
            }
        }
    }

    pub async fn close(self) {
        // Everything is acknowledged.
        let _ = self.connection.close(disconnect_packet(ReasonCode::NORMAL_DISCONNECTION)).await;
    }
}
