//! `[site]`: the other site and the arbiter.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::address::{check_host_port, check_name, read_address};
use crate::limits::SITE_PEERS_MAX;
use crate::reader::{Reader, Section};

const GIB: u64 = 1 << 30;
const HOUR: Duration = Duration::from_secs(3600);

/// A cluster that is one of two sites. Its links use the certificate of `[peer]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteSettings {
    /// This site's name.
    pub name: String,
    /// Where this node listens for the other site.
    pub bind: SocketAddr,
    /// `site.bind` of every node of the other site, `host:port`.
    pub peers: Vec<String>,
    /// The arbiter, `host:port`.
    pub arbiter: Option<String>,
    /// Authorities of the other site and the arbiter, besides `peer.ca_file` (PEM).
    pub ca_file: Option<PathBuf>,
    /// Acknowledgements wait for the standby.
    pub waits_for_both: bool,
    /// A standby promotes itself when the active site has been silent for so long.
    pub automatic: Option<Duration>,
    /// How long the wills of the old site's connections wait for their clients.
    pub return_time: Duration,
    /// Bytes of log that are kept for the standby, at most.
    pub keep_bytes: u64,
}

pub(crate) fn read_site(
    reader: &mut Reader<'_>,
    mut section: Section<'_, '_>,
    base: &Path,
) -> Option<SiteSettings> {
    if section.is_present() {
        for key in ["name", "bind", "peers"] {
            if section.place_of(key) == *section.place() {
                section.missing(reader, key, "a site needs name, bind and peers");
            }
        }
    }
    let [name_place, peers_place, arbiter_place, automatic_place] =
        ["name", "peers", "arbiter", "automatic"].map(|key| section.place_of(key));
    let name = section.string(reader, "name");
    let bind = read_address(reader, &mut section, "bind");
    let listed = section.strings(reader, "peers");
    let arbiter = section.string(reader, "arbiter");
    let ca_file = section.path(reader, "ca_file", base);
    let waits_for_both = section.choice(reader, "acknowledge", &[("local", false), ("both", true)]);
    let automatic = section.duration(reader, "automatic", Duration::from_secs(12), HOUR);
    let return_time = section.duration(reader, "return", Duration::from_secs(1), HOUR);
    let keep_bytes = section.bytes(reader, "keep", 0, 1 << 45);
    section.finish(reader);
    name.iter().for_each(|name| check_name(reader, &name_place, "site.name", name));
    arbiter.iter().for_each(|arbiter| check_host_port(reader, &arbiter_place, "site.arbiter", arbiter));
    if automatic.is_some() && arbiter.is_none() {
        let hint = "set site.arbiter: two sites alone cannot tell a lost site from a cut link";
        reader.error(&automatic_place, "`site.automatic` needs an arbiter", hint);
    }
    let mut peers = Vec::new();
    for (peer, place) in listed? {
        check_host_port(reader, &place, "site.peers", &peer);
        if bind.is_some_and(|bind| bind.to_string() == peer) {
            reader.error(
                &place,
                format!("{peer} is this node's own `site.bind`"),
                "list the nodes of the other site",
            );
        } else if peers.contains(&peer) || arbiter.as_ref() == Some(&peer) {
            reader.error(
                &place,
                format!("the address {peer} is listed twice"),
                "give each node its own address",
            );
        }
        peers.push(peer);
    }
    if !(1..=SITE_PEERS_MAX).contains(&peers.len()) {
        let hint = format!("list each node of the other site, 1 to {SITE_PEERS_MAX}");
        reader.error(&peers_place, format!("`site.peers` has {} addresses", peers.len()), hint);
    }
    Some(SiteSettings {
        name: name?,
        bind: bind?,
        peers,
        arbiter,
        ca_file,
        waits_for_both: waits_for_both.unwrap_or(false),
        automatic,
        return_time: return_time.unwrap_or(Duration::from_secs(30)),
        keep_bytes: keep_bytes.unwrap_or(20 * GIB),
    })
}
