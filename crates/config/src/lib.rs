//! The configuration of a node: one TOML file, read and checked whole before anything is opened.
//!
//! Owns: every key with its default and bounds (one file per section in `keys`), and the relations between keys.
//! Does not: open sockets or files other than the configuration itself.
//! Invariants: unknown keys are refused; all errors are reported, each with file, line and column; paths are taken
//! from the folder of the file. Settings of the whole cluster (`[cluster]`) count at the first start only and must be
//! equal on all nodes; all others belong to the node and are read at each start.
//! Limits: the file has at most `CONFIG_BYTES_MAX`.
#![cfg_attr(test, allow(clippy::unwrap_used, clippy::indexing_slicing))]

mod address;
pub mod definitions;
mod error;
mod keys;
pub mod limits;
pub mod log_filter;
mod mosquitto;
pub mod network;
mod reader;
mod suggestion;
mod syntax;
mod text;
pub mod units;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use toml::de::DeTable;

use crate::keys::cluster::read_cluster;
use crate::keys::limits::read_limits;
use crate::keys::log::read_log;
use crate::keys::node::read_node;
use crate::keys::peer::read_peer;
use crate::keys::secrets::read_secrets;
use crate::keys::site::read_site;
use crate::keys::storage::read_storage;
use crate::keys::sys::read_sys;
use crate::keys::telemetry::read_telemetry;
use crate::keys::{admin, listener};
use crate::limits::CONFIG_BYTES_MAX;
use crate::reader::{Place, Reader, Section};

pub use crate::error::ConfigError;
pub use crate::keys::admin::AdminSettings;
pub use crate::keys::cluster::{BootstrapNode, ClusterSettings};
pub use crate::keys::limits::LimitSettings;
pub use crate::keys::listener::{
    Bind, ClientCertificate, ListenerKind, ListenerLimits, ListenerSettings, PrincipalSource, ProxySettings,
    TlsSettings, TlsVersion,
};
pub use crate::keys::log::{LogFormat, LogSettings};
pub use crate::keys::node::NodeSettings;
pub use crate::keys::peer::PeerSettings;
pub use crate::keys::secrets::SecretSettings;
pub use crate::keys::site::SiteSettings;
pub use crate::keys::storage::StorageSettings;
pub use crate::keys::sys::SysSettings;
pub use crate::keys::telemetry::{Endpoint, TelemetrySettings};
pub use quorate_state::Overflow;

/// The whole configuration of a node.
#[derive(Clone, Debug, PartialEq)]
pub struct Config {
    /// `[node]`.
    pub node: NodeSettings,
    /// `[[listener]]`: where MQTT clients connect.
    pub listeners: Vec<ListenerSettings>,
    /// `[admin]`.
    pub admin: AdminSettings,
    /// `[peer]`; absent on a single node.
    pub peer: Option<PeerSettings>,
    /// `[cluster]`.
    pub cluster: ClusterSettings,
    /// `[limits]`.
    pub limits: LimitSettings,
    /// `[storage]`.
    pub storage: StorageSettings,
    /// `[sys]`.
    pub sys: SysSettings,
    /// `[log]`.
    pub log: LogSettings,
    /// `[telemetry]`.
    pub telemetry: TelemetrySettings,
    /// `[secrets]`.
    pub secrets: SecretSettings,
    /// `[site]`; absent unless the cluster is one of two sites.
    pub site: Option<SiteSettings>,
}

const LOOPBACK: [u8; 4] = [127, 0, 0, 1];

impl Default for Config {
    /// A single node for the local machine: `./quorate-data`, MQTT on 1883, WebSocket on 8083, admin on 9883.
    fn default() -> Self {
        Config {
            node: NodeSettings {
                name: "n1".to_owned(),
                data_dir: PathBuf::from("./quorate-data"),
                zone: String::new(),
                stop_grace: Duration::ZERO,
            },
            listeners: vec![
                ListenerSettings::plain(ListenerKind::Tcp, SocketAddr::from((LOOPBACK, 1883))),
                ListenerSettings::plain(ListenerKind::WebSocket, SocketAddr::from((LOOPBACK, 8083))),
            ],
            admin: AdminSettings {
                bind: SocketAddr::from((LOOPBACK, 9883)),
                insecure: false,
                token_file: None,
                host_names: Vec::new(),
                tls: None,
                advertise: None,
            },
            peer: None,
            site: None,
            secrets: SecretSettings::default(),
            cluster: ClusterSettings {
                name: "quorate".to_owned(),
                partitions: 16,
                bootstrap: Vec::new(),
                definitions: Vec::new(),
            },
            limits: LimitSettings::default(),
            storage: StorageSettings::default(),
            sys: SysSettings { interval: Duration::from_secs(10) },
            log: LogSettings { format: LogFormat::Text, level: "info".to_owned() },
            telemetry: TelemetrySettings { otlp_endpoint: None, sample_ratio: 0.0 },
        }
    }
}

/// Reads and checks a configuration file. Gives every error that it has, ordered by place.
pub fn load(path: &Path) -> Result<Config, Vec<ConfigError>> {
    let unreadable = |message: String, hint: &str| {
        vec![ConfigError { file: path.to_owned(), line: 0, column: 0, message, hint: hint.to_owned() }]
    };
    let length = std::fs::metadata(path).map_err(|error| {
        unreadable(format!("the file cannot be read: {error}"), "name an existing file with --config")
    })?;
    if length.len() > CONFIG_BYTES_MAX {
        return Err(unreadable(
            format!("the file has {} bytes", length.len()),
            "a configuration is at most 1 MiB: is this the right file?",
        ));
    }
    let bytes = std::fs::read(path).map_err(|error| {
        unreadable(format!("the file cannot be read: {error}"), "name a file that the node's user can read")
    })?;
    parse(path, &text::decoded(path, bytes).map_err(|error| vec![error])?)
}

/// Checks the text of a configuration; `path` is for messages and for relative paths.
pub fn parse(path: &Path, text: &str) -> Result<Config, Vec<ConfigError>> {
    let mut reader = Reader::new(path, text);
    let (document, syntax) = DeTable::parse_recoverable(text);
    if !syntax.is_empty() {
        if let Some(errors) = mosquitto::errors(path, text) {
            return Err(errors);
        }
        for error in &syntax {
            let place = error.span().unwrap_or(0..0);
            let said = error.message().replace('\n', ", ");
            let slip = syntax::explained(text, place.start, &said);
            reader.error(&place, slip.message.unwrap_or(said), slip.hint);
        }
        return Err(reader.into_errors_by_line());
    }
    let base = path.parent().unwrap_or_else(|| Path::new("")).to_owned();
    let mut root = Section::new("", 0..0, Some(document.get_ref()));
    let config = read_root(&mut reader, &mut root, &base);
    root.finish(&mut reader);
    if reader.is_clean() { Ok(config) } else { Err(reader.into_errors()) }
}

fn read_root(reader: &mut Reader<'_>, root: &mut Section<'_, '_>, base: &Path) -> Config {
    let defaults = Config::default();
    let section = root.section(reader, "node");
    let node = read_node(reader, section, base, defaults.node);
    let section = root.section(reader, "admin");
    let admin_place = section.place_of("bind");
    let admin = admin::read_admin(reader, section, base, defaults.admin);
    let section = root.section(reader, "limits");
    let limits = read_limits(reader, section, defaults.limits);
    let listeners = match root.sections(reader, "listener") {
        None => defaults.listeners,
        Some(sections) => listener::read_listeners(reader, sections, base, &limits),
    };
    let peer_section = root.section(reader, "peer");
    let peer_place = peer_section.place().clone();
    let peer_bind_place = peer_section.place_of("bind");
    let peer = read_peer(reader, peer_section, base);
    let cluster_section = root.section(reader, "cluster");
    let cluster_place = cluster_section.place().clone();
    let cluster = read_cluster(reader, cluster_section, base, defaults.cluster);
    let section = root.section(reader, "storage");
    let storage = read_storage(reader, section, defaults.storage);
    let section = root.section(reader, "sys");
    let sys = read_sys(reader, section, defaults.sys);
    let section = root.section(reader, "log");
    let log = read_log(reader, section, defaults.log);
    let section = root.section(reader, "telemetry");
    let telemetry = read_telemetry(reader, section);
    let section = root.section(reader, "secrets");
    let secrets = read_secrets(reader, section, base);
    let section = root.section(reader, "site");
    let site_place = section.place_of("bind");
    let site = read_site(reader, section, base);
    if site.is_some() && peer.is_none() {
        reader.error(
            &site_place,
            "[site] needs the certificate of [peer]",
            "add [peer], even on a single node",
        );
    }
    let config =
        Config { node, listeners, admin, peer, cluster, limits, storage, sys, log, telemetry, secrets, site };
    check_relations(reader, &config, &cluster_place, &peer_place);
    check_ports(reader, &config, [&admin_place, &peer_bind_place, &site_place]);
    config
}

fn check_relations(reader: &mut Reader<'_>, config: &Config, cluster: &Place, peer: &Place) {
    let listed = &config.cluster.bootstrap;
    if !listed.is_empty() && !listed.iter().any(|node| node.name == config.node.name) {
        reader.error(
            cluster,
            format!("node \"{}\" is not in `cluster.bootstrap`", config.node.name),
            "add it to the list, or correct node.name",
        );
    }
    if listed.len() > 1 && config.peer.is_none() {
        reader.error(
            cluster,
            format!("`cluster.bootstrap` names {} nodes, but there is no complete [peer]", listed.len()),
            "add [peer] with bind, ca_file, cert_file and key_file",
        );
    }
    if let Some(settings) = &config.peer
        && listed.is_empty()
    {
        reader.error(
            peer,
            format!("[peer] binds {}, but `cluster.bootstrap` is empty", settings.bind),
            "list the first nodes in cluster.bootstrap, or leave [peer] out on a single node",
        );
    }
}

/// Each port belongs to one socket. Those of listeners among themselves are checked with them.
fn check_ports(reader: &mut Reader<'_>, config: &Config, [admin, peer, site]: [&Place; 3]) {
    let listeners = config.listeners.iter();
    let mut taken: Vec<(String, SocketAddr)> = listeners
        .filter_map(|listener| Some((format!("listener {}", listener.name), listener.bind.address()?)))
        .collect();
    let peer_bind = config.peer.as_ref().map(|settings| settings.bind);
    for (name, bind, place) in [
        ("admin.bind", Some(config.admin.bind), admin),
        ("peer.bind", peer_bind, peer),
        ("site.bind", config.site.as_ref().map(|site| site.bind), site),
    ] {
        let Some(bind) = bind else { continue };
        if let Some((other, address)) = taken.iter().find(|(_, other)| listener::collide(bind, *other)) {
            reader.error(
                place,
                format!("`{name}` ({bind}) and {other} ({address}) use the same port"),
                "give each its own port",
            );
        }
        taken.push((name.to_owned(), bind));
    }
}

#[cfg(test)]
mod tests;
