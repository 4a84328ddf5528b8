//! A front door, independent of the load balancer that implements it.
//!
//! Owns: the settings and the header comment of a generated file. Does not: parse flags.

use std::time::Duration;

use clap::ValueEnum;

use super::backend::{Backend, Endpoint};

/// Where TLS ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, ValueEnum)]
pub enum Pattern {
    /// At the node: the balancer passes bytes on, the node sees the client's certificate
    #[default]
    Passthrough,
    /// At the balancer, which tells the node address and certificate of the client with the PROXY protocol
    TlsAtBalancer,
}

/// TLS at the balancer.
#[derive(Clone, Debug)]
pub struct Tls {
    pub cert: String,
    pub key: String,
    pub client_ca: Option<String>,
}

/// A front door.
#[derive(Clone, Debug)]
pub struct Door {
    pub pattern: Pattern,
    pub backends: Vec<Backend>,
    pub listen: Endpoint,
    pub check_interval: Duration,
    /// How long a connection may be silent.
    pub idle: Duration,
    pub connections_max: u32,
    pub tls: Option<Tls>,
    pub send_proxy: bool,
    pub keep_connections: bool,
}

impl Door {
    /// The first lines: what made the file, how to check it, and the listener that the nodes need.
    pub fn head(&self, balancer: &str, check: &str) -> String {
        let port = self.backends.first().map_or(8883, |node| node.mqtt.port);
        let proxied = self.pattern == Pattern::TlsAtBalancer || self.send_proxy;
        let mut lines = vec![
            format!("Front door of a Quorate cluster, made by: quorate config front-door {balancer}"),
            format!("Check it with: {check}"),
            "The nodes need a listener like this one:".to_owned(),
            "  [[listener]]".to_owned(),
        ];
        match self.pattern {
            Pattern::Passthrough => lines.extend([
                "  kind = \"tls\"".to_owned(),
                format!("  bind = \"0.0.0.0:{port}\""),
                "  cert_file, key_file, and for certificates of clients client_ca_file and client_certificate".to_owned(),
            ]),
            Pattern::TlsAtBalancer => lines.extend([
                "  kind = \"tcp\"".to_owned(),
                format!("  bind = \"ADDRESS:{port}\"  # where only the balancer comes"),
                "  insecure = true".to_owned(),
            ]),
        }
        if proxied {
            lines.extend([
                "  proxy_protocol = true".to_owned(),
                "  proxy_trusted = [\"ADDRESS OF THE BALANCER\"]".to_owned(),
            ]);
        }
        if self.tls.as_ref().is_some_and(|tls| tls.client_ca.is_some()) {
            lines.push("  principal = \"certificate\"".to_owned());
        }
        lines.push(
            "and an admin listener that the balancer reaches. See docs/operations/front-door.md.".to_owned(),
        );
        lines.iter().map(|line| format!("# {line}\n")).collect()
    }
}

/// Whole seconds, never fewer than it lasts.
pub fn seconds_up(time: Duration) -> u64 {
    time.as_secs() + u64::from(time.subsec_nanos() > 0)
}
