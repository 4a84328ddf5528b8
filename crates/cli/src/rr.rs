//! `quorate rr`: publish a request and print the response, with the flags of mosquitto_rr.
//!
//! Owns: the order of things: subscribe to the response topic, publish, wait for one message on it, for each request.
//! Does not: connect again. A lost connection may have taken the response with it, so it is an error.
//! Invariants: nothing is published before the response topic is subscribed to, so no response is missed.
//! Limits: one request at a time. Spec: MQTT 5, 4.10.

use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::Args;
use quorate_client::{self as client, Connection, Inbound, Progress, Window};
use quorate_codec::{
    Packet, PacketId, ProtocolVersion, Publish, PublishProperties, PublishQoS, QoS, ReasonCode,
    RetainHandling, Subscribe, SubscriptionOptions, TopicName,
};
use tokio::time::Instant;

use crate::exit::{Exit, Failure, Outcome};
use crate::message_printer::{FormatFlags, Printer};
use crate::mqtt_flags::{ConnectFlags, Target};
use crate::mqtt_property::Command;
use crate::publish::{Source, SourceFlags, publish_properties};

/// Flags of `quorate rr`.
#[derive(Args, Debug)]
#[command(disable_help_flag = true, args_override_self = true)]
pub struct RequestArgs {
    #[command(flatten)]
    connect: ConnectFlags,
    /// Request topic
    #[arg(short, long, required_unless_present = "url", allow_hyphen_values = true)]
    topic: Option<String>,
    /// Response topic; MQTT 5 also sends it in the request
    #[arg(short = 'e', long, value_name = "TOPIC", allow_hyphen_values = true)]
    response_topic: String,
    #[command(flatten)]
    source: SourceFlags,
    #[command(flatten)]
    format: FormatFlags,
    /// Ignore a previously retained response
    #[arg(short = 'R')]
    no_stale: bool,
    /// Exit with code 27 after this many seconds without a response
    #[arg(short = 'W', value_name = "SECONDS")]
    timeout_s: Option<u64>,
}

/// What is awaited.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Phase {
    Subscribing,
    /// Nothing: the next request can go.
    Ready,
    Responding,
}

struct Requester {
    args: RequestArgs,
    request: Publish,
    subscribe: Subscribe,
    phase: Phase,
    inbound: Inbound,
    window: Window<()>,
    printer: Printer,
}

/// Runs the command.
pub async fn run(args: RequestArgs) -> Outcome {
    let quiet = args.connect.quiet;
    ConnectFlags::hush(quiet, request(args).await)
}

async fn request(args: RequestArgs) -> Outcome {
    let target = args.connect.target("rr", ProtocolVersion::V5)?;
    let source = args.source.open(1, Duration::ZERO)?;
    let mut requester = Requester::new(args, &target)?;
    let deadline = requester.args.timeout_s.map(|seconds| Instant::now() + Duration::from_secs(seconds));
    let (mut connection, _) = target.open().await?;
    let ended = requester.ask_all(source, deadline, &mut connection).await;
    requester.printer.flush()?;
    ended?;
    // The response is printed: what the broker makes of the farewell no longer matters.
    let _ = connection.close(target.disconnect).await;
    Ok(())
}

impl Requester {
    fn new(args: RequestArgs, target: &Target) -> Outcome<Requester> {
        let topic = args.topic.clone().or_else(|| target.topic.clone()).unwrap_or_default();
        let topic = client::topic_name(&topic).map_err(Failure::usage)?;
        let response: TopicName = client::topic_name(&args.response_topic).map_err(Failure::usage)?;
        let filter = client::topic_filter(&args.response_topic).map_err(Failure::usage)?;
        let options = SubscriptionOptions {
            qos: args.connect.qos,
            no_local: false,
            retain_as_published: false,
            retain_handling: RetainHandling::Always,
        };
        let mut subscribe = Subscribe {
            packet_id: PacketId::MAX,
            identifier: None,
            user_properties: Vec::new(),
            filters: vec![(filter, options)],
        };
        for property in target.properties.iter().filter(|property| property.command == Command::Subscribe) {
            property.apply_subscribe(&mut subscribe).map_err(Failure::usage)?;
        }
        let mut request = client::publish_packet(topic, bytes::Bytes::new(), PublishQoS::AtMostOnce);
        if target.connect.version == ProtocolVersion::V5 {
            let named = publish_properties(&target.properties)?;
            request.properties =
                Some(Box::new(PublishProperties { response_topic: Some(response), ..named }));
        }
        let printer = args.format.printer(args.connect.quiet)?;
        Ok(Requester {
            args,
            request,
            subscribe,
            phase: Phase::Subscribing,
            inbound: Inbound::default(),
            window: Window::new(1),
            printer,
        })
    }

    async fn ask_all(
        &mut self,
        mut source: Source,
        deadline: Option<Instant>,
        connection: &mut Connection,
    ) -> Outcome {
        let lost = |error| {
            Failure::new(Exit::Failed, error).hint("the broker may or may not have accepted the request")
        };
        connection.queue(&Packet::Subscribe(self.subscribe.clone())).map_err(lost)?;
        loop {
            while let Some(packet) = connection.next_packet().map_err(lost)? {
                self.receive(packet, connection)?;
            }
            self.printer.flush()?;
            if self.phase == Phase::Ready && self.window.is_empty() {
                if let Some(payload) = source.take(Instant::now()) {
                    self.ask(payload, connection)?;
                } else if source.is_done() {
                    return Ok(());
                }
            }
            tokio::select! {
                progress = connection.exchange(deadline) => {
                    if progress.map_err(lost)? == Progress::Deadline {
                        return Err(Failure::new(Exit::TimedOut, anyhow!("no response within the -W timeout")));
                    }
                }
                line = source.wait() => line?,
            }
        }
    }

    fn ask(&mut self, payload: bytes::Bytes, connection: &mut Connection) -> Outcome {
        self.request.payload = payload;
        self.request.qos = match self.args.connect.qos {
            QoS::AtMostOnce => PublishQoS::AtMostOnce,
            qos => client::publish_qos(qos, self.window.push(())),
        };
        connection.queue(&Packet::Publish(self.request.clone())).context("publish the request")?;
        self.phase = Phase::Responding;
        Ok(())
    }

    fn receive(&mut self, packet: Packet, connection: &mut Connection) -> Outcome {
        if self.args.connect.debug {
            eprintln!("received {}", client::name(&packet));
        }
        let answer = match packet {
            Packet::SubAck(suback) => {
                if let Some(reason) = suback.reasons.iter().find(|reason| reason.is_failure()) {
                    let topic = &self.args.response_topic;
                    let problem = anyhow!("the broker refused the subscription to {topic}: {reason}");
                    return Err(Failure::new(Exit::Usage, problem).hint("choose another response topic"));
                }
                self.phase = Phase::Ready;
                None
            }
            Packet::Publish(publish) => {
                let (deliver, answer) = self.inbound.publish(&publish);
                if deliver && self.phase == Phase::Responding && !(self.args.no_stale && publish.retain) {
                    if let Some(topic) = &publish.topic {
                        self.printer.print(&publish, topic)?;
                    }
                    self.phase = Phase::Ready;
                }
                answer
            }
            Packet::PubRel(release) => Some(self.inbound.release(release.packet_id)),
            Packet::PubRec(ack) if !ack.reason.is_failure() => {
                self.window.release(ack.packet_id);
                self.heard(ack.reason);
                Some(Packet::PubRel(client::acknowledgement(ack.packet_id)))
            }
            Packet::PubAck(ack) | Packet::PubRec(ack) | Packet::PubComp(ack) => {
                self.window.complete(ack.packet_id);
                if ack.reason.is_failure() {
                    return Err(anyhow!("the broker refused the request: {}", ack.reason).into());
                }
                self.heard(ack.reason);
                None
            }
            _ => None,
        };
        if let Some(answer) = answer {
            connection.queue(&answer).context("answer the broker")?;
        }
        Ok(())
    }

    /// The broker has the request. If nobody gets it, no response will come, and the user should know.
    fn heard(&self, reason: ReasonCode) {
        if reason == ReasonCode::NO_MATCHING_SUBSCRIBERS && !self.args.connect.quiet {
            eprintln!("the request topic has no subscribers");
        }
    }
}
