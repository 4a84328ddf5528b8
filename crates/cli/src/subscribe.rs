//! `quorate sub`: print messages as they come, with the flags of mosquitto_sub.
//!
//! Owns: subscribing, answering, printing, connecting again when the connection is lost.
//! Does not: interpret payloads beyond the output format.
//! Invariants: a message is acknowledged after it was written to standard output.
//! A broker that ends the first connection because of the subscriptions is not asked again.
//! Limits: the pause before connecting again grows to SUB_RECONNECT_PAUSE_MAX, and only a connection of use makes it short.

use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::Args;
use quorate_client::{self as client, Backoff, ClientError, Connection, Inbound, Progress, Random};
use quorate_codec::{
    Packet, PacketId, ProtocolVersion, Publish, ReasonCode, RetainHandling, SubAck, Subscribe,
    SubscriptionOptions, TopicFilter, Unsubscribe,
};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::time::Instant;

use crate::exit::{Exit, Failure, Outcome};
use crate::limits::{RECONNECT_PAUSE_MIN, SUB_RECONNECT_PAUSE_MAX};
use crate::message_printer::{FormatFlags, Printer};
use crate::mqtt_flags::{ConnectFlags, Target};
use crate::mqtt_property::Command;

/// Flags of `quorate sub`.
#[derive(Args, Debug)]
#[command(disable_help_flag = true, args_override_self = true)]
pub struct SubscribeArgs {
    #[command(flatten)]
    connect: ConnectFlags,
    /// Topic filter to subscribe to. May be repeated
    #[arg(short, long, required_unless_present_any = ["url", "unsubscribe"], allow_hyphen_values = true)]
    topic: Vec<String>,
    /// Hide messages that match this filter. May be repeated
    #[arg(short = 'T', long, value_name = "FILTER", allow_hyphen_values = true)]
    filter_out: Vec<String>,
    /// Topic filter to unsubscribe from after subscribing. May be repeated
    #[arg(short = 'U', long, value_name = "FILTER", allow_hyphen_values = true)]
    unsubscribe: Vec<String>,
    #[command(flatten)]
    format: FormatFlags,
    /// Exit after this many messages
    #[arg(short = 'C', value_name = "COUNT")]
    count: Option<u64>,
    /// Exit with code 27 after this many seconds
    #[arg(short = 'W', value_name = "SECONDS")]
    timeout_s: Option<u64>,
    /// Exit once the subscriptions are acknowledged
    #[arg(short = 'E')]
    exit_after_subscribe: bool,
    /// Hide previously retained messages
    #[arg(short = 'R')]
    no_stale: bool,
    /// Print retained messages and exit at the first live one
    #[arg(long)]
    retained_only: bool,
    /// Delete the retained messages received
    #[arg(long)]
    remove_retained: bool,
    /// Keep the publisher's retain flag (MQTT 5)
    #[arg(long)]
    retain_as_published: bool,
    /// Print a random percentage of messages: 0.1 to 100
    #[arg(long, value_name = "PERCENT", value_parser = percentage)]
    random_filter: Option<u64>,
    /// Do not reconnect
    #[arg(long)]
    no_reconnect: bool,
}

/// Why a connection is over.
enum End {
    /// Everything asked for is done.
    Done,
    /// SIGINT or SIGTERM.
    Interrupted,
    /// `-W` ran out.
    TimedOut,
}

/// Runs the command.
pub async fn run(args: SubscribeArgs) -> Outcome {
    let quiet = args.connect.quiet;
    ConnectFlags::hush(quiet, subscribe(args).await)
}

async fn subscribe(args: SubscribeArgs) -> Outcome {
    let target = args.connect.target("sub", ProtocolVersion::V311)?;
    let mut subscriber = Subscriber::new(args, target)?;
    let mut backoff = Backoff::new(RECONNECT_PAUSE_MIN, SUB_RECONNECT_PAUSE_MAX, client::unique());
    loop {
        let error = match subscriber.connect_once().await {
            Ok(end) => return subscriber.conclude(&end),
            Err(failure) if !subscriber.connected_once => return Err(failure),
            Err(failure) if failure.exit == Exit::Usage || subscriber.args.no_reconnect => {
                return Err(failure);
            }
            // Another connection does not fix standard output.
            Err(failure) if !failure.error.as_ref().is_some_and(|error| error.is::<ClientError>()) => {
                return Err(failure);
            }
            Err(failure) => failure.error,
        };
        let of_use = subscriber.subscribed_at.take().map_or(Duration::ZERO, |since| since.elapsed());
        let pause = backoff.pause(of_use);
        if let Some(error) = error.filter(|_| !subscriber.args.connect.quiet) {
            eprintln!("{error:#}; connecting again in {} ms", pause.as_millis());
        }
        if let Some(end) = subscriber.pause(pause).await {
            return subscriber.conclude(&end);
        }
    }
}

struct Subscriber {
    args: SubscribeArgs,
    target: Target,
    subscribe: Subscribe,
    unsubscribe: Option<Unsubscribe>,
    filter_out: Vec<TopicFilter>,
    printer: Printer,
    inbound: Inbound,
    random: Random,
    printed: u64,
    deadline: Option<Instant>,
    connected_once: bool,
    /// The session has the subscriptions.
    subscribed: bool,
    /// Since when this connection has them.
    subscribed_at: Option<Instant>,
    interrupt: Signal,
    terminate: Signal,
}

const SUBSCRIBE_ID: PacketId = PacketId::MIN;
const UNSUBSCRIBE_ID: PacketId = PacketId::MAX;

impl Subscriber {
    fn new(args: SubscribeArgs, target: Target) -> Outcome<Subscriber> {
        let filters = |texts: &mut dyn Iterator<Item = &String>| {
            texts
                .map(|text| client::topic_filter(text))
                .collect::<Result<Vec<_>, _>>()
                .map_err(Failure::usage)
        };
        let options = SubscriptionOptions {
            qos: args.connect.qos,
            no_local: false,
            retain_as_published: args.retain_as_published,
            retain_handling: RetainHandling::Always,
        };
        let wanted = filters(&mut args.topic.iter().chain(&target.topic))?;
        let mut subscribe = Subscribe {
            packet_id: SUBSCRIBE_ID,
            identifier: None,
            user_properties: Vec::new(),
            filters: wanted.into_iter().map(|filter| (filter, options)).collect(),
        };
        let unwanted = filters(&mut args.unsubscribe.iter())?;
        let mut unsubscribe = (!unwanted.is_empty()).then(|| Unsubscribe {
            packet_id: UNSUBSCRIBE_ID,
            user_properties: Vec::new(),
            filters: unwanted,
        });
        for property in &target.properties {
            match (property.command, &mut unsubscribe) {
                (Command::Subscribe, _) => property.apply_subscribe(&mut subscribe),
                (Command::Unsubscribe, Some(unsubscribe)) => property.apply_unsubscribe(unsubscribe),
                // Those of the connection are in the target; the others belong to packets that are not sent.
                _ => Ok(()),
            }
            .map_err(Failure::usage)?;
        }
        let printer = args.format.printer(args.connect.quiet)?;
        let filter_out = filters(&mut args.filter_out.iter())?;
        let deadline = args.timeout_s.map(|seconds| Instant::now() + Duration::from_secs(seconds));
        Ok(Subscriber {
            target,
            subscribe,
            unsubscribe,
            filter_out,
            printer,
            inbound: Inbound::default(),
            random: Random::new(client::unique()),
            printed: 0,
            deadline,
            connected_once: false,
            subscribed: false,
            subscribed_at: None,
            interrupt: signal(SignalKind::interrupt()).context("listen for SIGINT")?,
            terminate: signal(SignalKind::terminate()).context("listen for SIGTERM")?,
            args,
        })
    }

    /// One connection, from CONNECT to its end.
    async fn connect_once(&mut self) -> Outcome<End> {
        let (mut connection, connack) = tokio::select! {
            opened = self.target.open() => opened?,
            end = ended(&mut self.interrupt, &mut self.terminate, self.deadline) => return Ok(end),
        };
        self.connected_once = true;
        if !connack.session_present {
            self.inbound.clear();
            self.subscribed = false;
        }
        if self.subscribed {
            self.subscribed_at = Some(Instant::now());
        }
        let end = self.receive_all(&mut connection).await;
        self.printer.flush()?;
        let end = end?;
        // The messages are printed: what the broker makes of the farewell no longer matters.
        let _ = connection.close(self.target.disconnect.clone()).await;
        Ok(end)
    }

    async fn receive_all(&mut self, connection: &mut Connection) -> Outcome<End> {
        if !self.subscribed {
            if !self.subscribe.filters.is_empty() {
                connection.queue(&Packet::Subscribe(self.subscribe.clone())).map_err(lost)?;
            }
            if let Some(unsubscribe) = &self.unsubscribe {
                connection.queue(&Packet::Unsubscribe(unsubscribe.clone())).map_err(lost)?;
            }
        }
        loop {
            while let Some(packet) =
                connection.next_packet().map_err(|error| self.end_of_connection(error))?
            {
                if let Some(end) = self.receive(packet, connection)? {
                    return Ok(end);
                }
            }
            self.printer.flush()?;
            tokio::select! {
                progress = connection.exchange(self.deadline) => {
                    if progress.map_err(lost)? == Progress::Deadline {
                        return Ok(End::TimedOut);
                    }
                }
                end = ended(&mut self.interrupt, &mut self.terminate, None) => return Ok(end),
            }
        }
    }

    fn receive(&mut self, packet: Packet, connection: &mut Connection) -> Outcome<Option<End>> {
        match packet {
            Packet::Publish(publish) => {
                let (deliver, answer) = self.inbound.publish(&publish);
                let end = if deliver { self.print(&publish, connection)? } else { None };
                if let Some(answer) = answer {
                    connection.queue(&answer).map_err(lost)?;
                }
                return Ok(end);
            }
            Packet::PubRel(release) => {
                let answer = self.inbound.release(release.packet_id);
                connection.queue(&answer).map_err(lost)?;
            }
            Packet::SubAck(suback) => {
                self.check_suback(&suback)?;
                self.subscribed = true;
                self.subscribed_at = Some(Instant::now());
                return Ok(self.args.exit_after_subscribe.then_some(End::Done));
            }
            Packet::UnsubAck(_) if self.subscribe.filters.is_empty() => {
                self.subscribed = true;
                self.subscribed_at = Some(Instant::now());
                return Ok(self.args.exit_after_subscribe.then_some(End::Done));
            }
            _ => {}
        }
        Ok(None)
    }

    /// The failure when the broker ends the connection. If it says why before it has ever taken the subscriptions, they
    /// are the reason, and asking again is of no use; unless the reason is the broker's own state.
    fn end_of_connection(&self, error: ClientError) -> Failure {
        match &error {
            ClientError::Disconnected { reason, .. } if !self.subscribed && !is_passing(*reason) => {
                Failure::new(Exit::Usage, anyhow::Error::from(error).context("subscribe"))
                    .hint("the broker does not accept these subscriptions; try fewer per command")
            }
            _ => lost(error),
        }
    }

    fn check_suback(&self, suback: &SubAck) -> Outcome {
        let mut granted = 0;
        for ((filter, _), reason) in self.subscribe.filters.iter().zip(&suback.reasons) {
            if reason.is_failure() {
                eprintln!("the broker refused the subscription to {}: {reason}", filter.as_str());
            } else {
                granted += 1;
            }
            if self.args.connect.debug {
                eprintln!("subscribed to {}: {reason}", filter.as_str());
            }
        }
        match granted {
            0 => Err(Failure::new(Exit::Usage, anyhow!("the broker refused every subscription"))
                .hint("see the reasons above")),
            _ => Ok(()),
        }
    }

    fn print(&mut self, publish: &Publish, connection: &mut Connection) -> Outcome<Option<End>> {
        let Some(topic) = &publish.topic else { return Ok(None) };
        if self.args.retained_only && !publish.retain {
            return Ok(Some(End::Done));
        }
        let hidden = (self.args.no_stale && publish.retain)
            || self.filter_out.iter().any(|filter| filter.matches(topic));
        if hidden {
            return Ok(None);
        }
        if self.args.remove_retained && publish.retain {
            let qos = quorate_codec::PublishQoS::AtMostOnce;
            let mut deletion = client::publish_packet(topic.clone(), bytes::Bytes::new(), qos);
            deletion.retain = true;
            connection.queue(&Packet::Publish(deletion)).map_err(lost)?;
        }
        if self.args.random_filter.is_some_and(|share| self.random.below(SHARES) >= share) {
            return Ok(None);
        }
        self.printer.print(publish, topic)?;
        self.printed += 1;
        Ok(self.args.count.filter(|count| self.printed >= *count).map(|_| End::Done))
    }

    /// Waits before the next attempt; returns early if the command ends first.
    async fn pause(&mut self, pause: Duration) -> Option<End> {
        tokio::select! {
            () = tokio::time::sleep(pause) => None,
            end = ended(&mut self.interrupt, &mut self.terminate, self.deadline) => Some(end),
        }
    }

    fn conclude(&self, end: &End) -> Outcome {
        match end {
            End::Done => Ok(()),
            // Without -C there is no other way to end: interrupting is the regular one.
            End::Interrupted if self.args.count.is_none() => Ok(()),
            End::Interrupted => Err(Failure::silent(Exit::Interrupted)),
            End::TimedOut if self.args.connect.quiet => Err(Failure::silent(Exit::TimedOut)),
            End::TimedOut => Err(Failure::new(Exit::TimedOut, anyhow!("the -W timeout expired"))
                .hint("`quorate explain session CLIENT_ID` shows why a client receives nothing")),
        }
    }
}

/// Reasons of a DISCONNECT that say nothing about the client and may be gone in a moment.
fn is_passing(reason: ReasonCode) -> bool {
    matches!(
        reason,
        ReasonCode::UNSPECIFIED_ERROR
            | ReasonCode::SERVER_BUSY
            | ReasonCode::SERVER_SHUTTING_DOWN
            | ReasonCode::KEEP_ALIVE_TIMEOUT
            | ReasonCode::SESSION_TAKEN_OVER
            | ReasonCode::ADMINISTRATIVE_ACTION
            | ReasonCode::USE_ANOTHER_SERVER
            | ReasonCode::SERVER_MOVED
            | ReasonCode::CONNECTION_RATE_EXCEEDED
    )
}

/// A tenth of a percent is one of so many.
const SHARES: u64 = 1000;

/// A percentage from 0.1 to 100, in tenths.
fn percentage(text: &str) -> Result<u64, String> {
    let (whole, rest) = text.split_once('.').unwrap_or((text, ""));
    let tenth = rest.chars().next().unwrap_or('0').to_digit(10);
    let share = whole
        .parse::<u64>()
        .ok()
        .zip(tenth)
        .map(|(whole, tenth)| whole.saturating_mul(10).saturating_add(tenth.into()));
    share
        .filter(|share| (1..=SHARES).contains(share))
        .ok_or_else(|| "expected a number from 0.1 to 100".to_owned())
}

fn lost(error: ClientError) -> Failure {
    Failure::new(Exit::Failed, error)
        .hint("check the node's log; `quorate status` shows whether it is running")
}

/// Resolves at a signal or at `deadline`.
async fn ended(interrupt: &mut Signal, terminate: &mut Signal, deadline: Option<Instant>) -> End {
    let deadline = async {
        match deadline {
            Some(deadline) => tokio::time::sleep_until(deadline).await,
            None => std::future::pending().await,
        }
    };
    tokio::select! {
        _ = interrupt.recv() => End::Interrupted,
        _ = terminate.recv() => End::Interrupted,
        () = deadline => End::TimedOut,
    }
}
