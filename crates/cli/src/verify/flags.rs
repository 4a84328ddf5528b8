//! The flags of `quorate verify`.

use std::time::Duration;

use clap::Args;
use quorate_codec::ProtocolVersion;

use super::mix::Mix;
use crate::mqtt_flags;
use crate::output::Output;
use crate::tls_flags::TlsFlags;

/// Flags of `quorate verify`.
#[derive(Args, Debug, Clone)]
pub struct VerifyArgs {
    /// MQTT addresses of the nodes; clients spread over them and move on when one fails
    #[arg(long, value_name = "HOST:PORT,…", value_delimiter = ',', default_value = "127.0.0.1:1883")]
    pub brokers: Vec<String>,
    #[command(flatten)]
    pub tls: TlsFlags,
    /// How long to publish
    #[arg(long, value_parser = crate::duration::parse, default_value = "30s")]
    pub duration: Duration,
    /// Messages per second over all publishers; 0 for as many as the windows allow
    #[arg(long, default_value_t = 1000)]
    pub rate: u64,
    /// Quality of service of publishes and subscriptions: 0, 1, 2, or mixed for clients of QoS 1 and 2 in turn
    #[arg(long, value_parser = Mix::parse, default_value = "1")]
    pub qos: Mix,
    /// Number of publishers
    #[arg(long, default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub publishers: u32,
    /// Number of subscribers; each gets every message
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    pub subscribers: u32,
    /// Number of members of a share group that gets every message once; 0 for none
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=10_000))]
    pub sharers: u32,
    /// Number of clients that carry a will, whose connections are cut after the last publish; 0 for none
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u32).range(..=10_000))]
    pub wills: u32,
    /// Payload size in bytes, at least 32
    #[arg(long, value_name = "BYTES", default_value_t = 128)]
    pub payload: usize,
    /// Most messages that one publisher has in flight; also the Receive Maximum of the subscribers
    #[arg(long, default_value_t = 256, value_parser = clap::value_parser!(u16).range(1..))]
    pub window: u16,
    /// How long to wait for what is still under way after the last publish
    #[arg(long, value_parser = crate::duration::parse, default_value = "60s")]
    pub drain: Duration,
    /// How long a broker may be silent before a client gives the connection up
    #[arg(long, value_parser = crate::duration::parse, default_value = "2s")]
    pub silence: Duration,
    /// MQTT version: mqttv311 or mqttv5
    #[arg(long, value_parser = mqtt_flags::version, default_value = "mqttv5")]
    pub protocol_version: ProtocolVersion,
    /// Name every lost connection on standard error
    #[arg(long, short)]
    pub verbose: bool,
    /// Form of the report
    #[arg(long, value_enum, default_value_t)]
    pub output: Output,
}
