//! The flags of `quorate bench`.
//!
//! Owns: the flags and the list of load shapes. Does not: measure.

use std::time::Duration;

use clap::{Args, ValueEnum};
use quorate_codec::{ProtocolVersion, QoS};

use crate::mqtt_flags;
use crate::output::Output;
use crate::tls_flags::TlsFlags;

/// Flags of `quorate bench`.
#[derive(Args, Debug, Clone)]
#[command(after_help = "\
Shapes:
  one-to-one   N publishers, each with its own topic and subscriber (N = --publishers, default 1)
  fan-in       --publishers (default 10) to --subscribers (default 1), which get everything
  fan-out      --publishers (default 1) to --subscribers (default 100), which get everything
  queue-drain  persistent subscribers go offline, messages are queued, then drained; needs --messages
  idle         --connections that do nothing for --duration; memory per connection with --server-pids
  storm        --connections that are lost at the same moment and come back at once; with sessions to resume when --persistent
  subscribe    one client subscribes to --filters filters at once, --times times; with --retained, until their messages are there

At a --rate, a message that leaves more than 5 ms late counts from when it was due: a pause of the broker shows in all \
messages that it held up. Figures of the servers cover the whole run, connecting and removing sessions included.")]
pub struct BenchArgs {
    /// Shape of the load
    #[arg(value_enum)]
    pub shape: Shape,
    /// MQTT addresses; clients spread over them
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', default_value = "127.0.0.1:1883")]
    pub brokers: Vec<String>,
    #[command(flatten)]
    pub tls: TlsFlags,
    /// Quality of service of publishes and subscriptions
    #[arg(long, value_parser = mqtt_flags::qos, default_value = "1")]
    pub qos: QoS,
    /// Number of publishers
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub publishers: Option<u32>,
    /// Number of subscribers
    #[arg(long, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    pub subscribers: Option<u32>,
    /// Messages to publish, over all publishers; --duration does not count then
    #[arg(long)]
    pub messages: Option<u64>,
    /// How long to publish, or to hold idle connections
    #[arg(long, value_parser = crate::duration::parse, default_value = "10s")]
    pub duration: Duration,
    /// Payload size in bytes, at least 8
    #[arg(long, value_name = "BYTES", default_value_t = 128)]
    pub payload: usize,
    /// Most messages that one publisher has in flight
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u16).range(1..))]
    pub window: u16,
    /// Messages per second over all publishers; 0 for as many as the windows allow
    #[arg(long, default_value_t = 0)]
    pub rate: u64,
    /// Subscribe with persistent sessions; they are removed at the end
    #[arg(long)]
    pub persistent: bool,
    /// Number of connections of idle and storm
    #[arg(long, default_value_t = 1000)]
    pub connections: u32,
    /// Filters of subscribe
    #[arg(long, default_value_t = 500, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    pub filters: u32,
    /// Of those, in one SUBSCRIBE packet
    #[arg(long, value_name = "FILTERS", default_value_t = 250, value_parser = clap::value_parser!(u32).range(1..))]
    pub per_packet: u32,
    /// Subscribe to filters with a wildcard, each of which matches one topic
    #[arg(long)]
    pub wildcards: bool,
    /// Each topic has a retained message; they are deleted at the end
    #[arg(long)]
    pub retained: bool,
    /// How often to subscribe, each time with another client
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    pub times: u32,
    /// Process ids of the servers on this machine: shows their CPU seconds, also per million deliveries, and memory
    #[arg(long, visible_alias = "server-pid", value_name = "PID,…", value_delimiter = ',')]
    pub server_pids: Vec<u32>,
    /// Admin addresses of all servers: shows the syncs of their logs and the messages per sync
    #[arg(long, value_name = "URL,…", value_delimiter = ',')]
    pub server_admin: Vec<String>,
    /// MQTT version: mqttv311 or mqttv5
    #[arg(long, value_parser = mqtt_flags::version, default_value = "mqttv5")]
    pub protocol_version: ProtocolVersion,
    /// Form of the result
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
    QueueDrain,
    Idle,
    Storm,
    Subscribe,
}
