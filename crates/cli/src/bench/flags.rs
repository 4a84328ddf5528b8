//! The flags of `quorate bench`.
//!
//! Owns: the flags and the list of load shapes. Does not: measure.

use std::num::NonZeroU16;
use std::time::Duration;

use clap::{Args, ValueEnum};
use quorate_codec::{ProtocolVersion, QoS};

use crate::login::LoginFlags;
use crate::mqtt_flags;
use crate::output::Output;
use crate::tls_flags::TlsFlags;

/// Flags of `quorate bench`.
#[derive(Args, Debug, Clone)]
#[command(after_help = "\
Shapes:
  one-to-one        --publishers (default 1), each with its own topic and subscriber
  fan-in            --publishers (default 10) to --subscribers (default 1); each subscriber gets every message
  fan-out           --publishers (default 1) to --subscribers (default 100); each subscriber gets every message
  shared            --publishers (default 4) to a share group of --subscribers (default 4)
  light             one-to-one with persistent sessions at --rate (default 200); --server-pids reports the cost
  request-response  --publishers (default 1), each waiting for its own responder's answer before the next request
  queue-drain       queue --messages for offline subscribers, then drain the queues
  idle              hold --connections open for --duration; --server-pids reports memory per connection
  connect           connect and disconnect one client, --connections times; --persistent resumes its session
  resume            reconnect a persistent session that has --filters
  storm             drop --connections at once and reconnect them; --persistent resumes their sessions
  subscribe         subscribe one client to --filters at once; --retained also waits for the retained messages
  retained          retain --messages (default 1000) on as many topics, then read them with one wildcard filter

With --rate, all publishers send at the same moments. A message sent more than 5 ms late is timed from when it was \
due, so a broker stall shows in every message it delayed. Server figures cover the whole run, \
including setup and cleanup.

With --peer, each turn measures both brokers. The report has the medians of their figures and of each turn's ratio, and \
from six turns on a confidence interval. The peer gets the same login and TLS settings.")]
pub struct BenchArgs {
    /// Load shape
    #[arg(value_enum)]
    pub shape: Shape,
    /// MQTT addresses to spread the clients over
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', default_value = "127.0.0.1:1883")]
    pub brokers: Vec<String>,
    /// MQTT addresses of another broker to compare with
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',')]
    pub peer: Vec<String>,
    /// Process IDs of the peer, to compare CPU time and memory
    #[arg(long, value_name = "PID,…", value_delimiter = ',', requires_all = ["peer", "server_pids"])]
    pub peer_pids: Vec<u32>,
    /// How often each of the two brokers is measured
    #[arg(long, default_value_t = 3, requires = "peer", value_parser = clap::value_parser!(u32).range(1..=1000))]
    pub turns: u32,
    #[command(flatten)]
    pub tls: TlsFlags,
    #[command(flatten)]
    pub login: LoginFlags,
    /// QoS for publishing and subscribing
    #[arg(long, value_parser = mqtt_flags::qos, default_value = "1")]
    pub qos: QoS,
    /// Number of publishers
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub publishers: Option<u32>,
    /// Number of subscribers
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub subscribers: Option<u32>,
    /// Total messages to publish; overrides --duration
    #[arg(long)]
    pub messages: Option<u64>,
    /// How long to publish, or to hold idle connections
    #[arg(long, value_parser = crate::duration::parse, default_value = "10s")]
    pub duration: Duration,
    /// Payload size in bytes, at least 8
    #[arg(long, value_name = "BYTES", default_value_t = 128)]
    pub payload: usize,
    /// Maximum inflight messages per publisher
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u16).range(1..))]
    pub window: u16,
    /// Maximum inflight messages per subscriber (MQTT 5)
    #[arg(long, value_name = "MESSAGES", default_value_t = NonZeroU16::MAX)]
    pub receive_maximum: NonZeroU16,
    /// Total messages per second; 0 for unlimited
    #[arg(long, default_value_t = 0)]
    pub rate: u64,
    /// Use persistent sessions and remove them afterwards
    #[arg(long)]
    pub persistent: bool,
    /// Number of connections (idle, connect, storm)
    #[arg(long, default_value_t = 1000)]
    pub connections: u32,
    /// Number of filters (subscribe, resume)
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub filters: u32,
    /// Filters per SUBSCRIBE packet
    #[arg(long, value_name = "FILTERS", default_value_t = 250, value_parser = clap::value_parser!(u32).range(1..))]
    pub per_packet: u32,
    /// Use wildcard filters that match one topic each
    #[arg(long)]
    pub wildcards: bool,
    /// Retain the messages, and delete them afterwards (not for request-response)
    #[arg(long)]
    pub retained: bool,
    /// Number of rounds (subscribe, retained, resume)
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub times: u32,
    /// Process IDs of local servers, to report their CPU time and memory
    #[arg(long, visible_alias = "server-pid", value_name = "PID,…", value_delimiter = ',')]
    pub server_pids: Vec<u32>,
    /// Admin addresses of all servers, to report log syncs and messages per sync
    #[arg(long, value_name = "URL,…", value_delimiter = ',')]
    pub server_admin: Vec<String>,
    /// MQTT version: mqttv311 or mqttv5
    #[arg(long, value_parser = mqtt_flags::version, default_value = "mqttv5")]
    pub protocol_version: ProtocolVersion,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    pub output: Output,
}

/// A shape of load.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
#[allow(missing_docs)] // Described in the help of the command.
pub enum Shape {
    OneToOne,
    FanIn,
    FanOut,
    Shared,
    Light,
    RequestResponse,
    QueueDrain,
    Idle,
    Connect,
    Resume,
    Storm,
    Subscribe,
    Retained,
}

/// Messages per second of the shape `light`, unless `--rate` says it.
const LIGHT_RATE: u64 = 200;

impl BenchArgs {
    /// The flags with those that the shape implies.
    pub fn completed(mut self) -> BenchArgs {
        self.persistent |= matches!(self.shape, Shape::Light | Shape::Resume);
        if self.shape == Shape::Light && self.rate == 0 {
            self.rate = LIGHT_RATE;
        }
        self
    }

    /// The same measurement of the peer.
    pub fn at_peer(&self) -> BenchArgs {
        let (brokers, server_pids) = (self.peer.clone(), self.peer_pids.clone());
        BenchArgs { brokers, server_pids, server_admin: Vec::new(), ..self.clone() }
    }
}
