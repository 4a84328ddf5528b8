//! `[peer]`: the address and certificates of the links between nodes.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use crate::address::{check_host_port, read_address};
use crate::reader::{Reader, Section};

/// Links between nodes: always mutual TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerSettings {
    /// Address and port.
    pub bind: SocketAddr,
    /// What other nodes dial, `host:port`; `bind` unless given.
    pub advertise: String,
    /// Certificates that peers are checked against (PEM).
    pub ca_file: PathBuf,
    /// This node's certificate chain (PEM); its subject name is the node name.
    pub cert_file: PathBuf,
    /// Its private key (PEM).
    pub key_file: PathBuf,
}

pub(crate) fn read_peer(
    reader: &mut Reader<'_>,
    mut section: Section<'_, '_>,
    base: &Path,
) -> Option<PeerSettings> {
    let present = section.is_present();
    let bind = read_address(reader, &mut section, "bind");
    let advertise_place = section.place_of("advertise");
    let advertise = section.string(reader, "advertise");
    let ca_file = section.path(reader, "ca_file", base);
    let cert_file = section.path(reader, "cert_file", base);
    let key_file = section.path(reader, "key_file", base);
    if present {
        for key in ["bind", "ca_file", "cert_file", "key_file"] {
            if section.place_of(key) == *section.place() {
                section.missing(reader, key, "peers need bind, ca_file, cert_file and key_file");
            }
        }
    }
    section.finish(reader);
    if let Some(address) = &advertise {
        check_host_port(reader, &advertise_place, "peer.advertise", address);
    }
    let bind = bind?;
    if bind.ip().is_unspecified() && advertise.is_none() {
        reader.error(
            &advertise_place,
            format!("other nodes cannot dial {bind}"),
            "set peer.advertise to the host:port that they can reach",
        );
    }
    let advertise = advertise.unwrap_or_else(|| bind.to_string());
    Some(PeerSettings { bind, advertise, ca_file: ca_file?, cert_file: cert_file?, key_file: key_file? })
}
