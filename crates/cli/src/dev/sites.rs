//! `quorate dev --sites 2`: two development clusters and their arbiter.
//!
//! Owns: their ports and certificates, and the arbiter's command line.
//! Invariants: each site has an authority of its own, as real ones may; the first site becomes the active one.

use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use anyhow::Context;

use super::layout::{self, ARBITER, KEY_FILE, NodePlan, SITES, SitePlan};
use super::{cert, secure};

/// The second site's ports are this far above the first one's.
const WEST_ABOVE_EAST: u16 = 10;
/// A node listens for the other site this far above its peer port.
const SITE_ABOVE_PEER: u16 = 1000;
/// The arbiter listens this far above the first peer port.
const ARBITER_ABOVE_PEER: u16 = 2000;

/// The nodes of both sites, or the reason why there are none.
pub fn plan(nodes: u16, mqtt_port: u16, admin_port: u16) -> Result<Vec<NodePlan>, String> {
    let too_high = || "a port of the sites is above 65535; choose lower first ports".to_owned();
    let above = |port: u16, by: u16| port.checked_add(by).ok_or_else(too_high);
    let (mut plans, mut arbiter) = (Vec::new(), None);
    for (name, by) in SITES.into_iter().zip([0, WEST_ABOVE_EAST]) {
        // A site of one node has a certificate and a peer port too.
        let site =
            layout::plan(if nodes == 1 { 2 } else { nodes }, above(mqtt_port, by)?, above(admin_port, by)?)?;
        for node in site.into_iter().take(nodes.into()) {
            let peer = node.peer.ok_or_else(too_high)?;
            let arbiter =
                *arbiter.get_or_insert(SocketAddr::new(peer.ip(), above(peer.port(), ARBITER_ABOVE_PEER)?));
            let bind = SocketAddr::new(peer.ip(), above(peer.port(), SITE_ABOVE_PEER)?);
            plans.push(NodePlan { site: Some(SitePlan { name, bind, arbiter }), ..node });
        }
    }
    layout::distinct(plans)
}

/// Makes the certificates and the key that are missing.
pub fn ensure_secrets(dir: &Path, plans: &[NodePlan]) -> anyhow::Result<()> {
    secure::ensure_key(&dir.join(KEY_FILE))?;
    for name in SITES {
        let nodes = plans.iter().filter(|plan| plan.site_name() == Some(name)).map(|plan| plan.name.clone());
        let names: Vec<String> = nodes.chain((name == SITES[0]).then(|| ARBITER.to_owned())).collect();
        cert::ensure(&dir.join(name).join("tls"), &names)?;
        let key = dir.join(name).join(KEY_FILE);
        fs::copy(dir.join(KEY_FILE), &key).with_context(|| format!("write {}", key.display()))?;
    }
    Ok(())
}

/// The arguments that start the arbiter.
pub fn arbiter_arguments(dir: &Path, bind: SocketAddr) -> Vec<OsString> {
    let [east, west] = SITES.map(|name| dir.join(name).join("tls"));
    let files = [
        ("--data-dir", dir.join(ARBITER)),
        ("--ca-file", east.join("ca.pem")),
        ("--ca-file", west.join("ca.pem")),
        ("--cert-file", east.join("arbiter.pem")),
        ("--key-file", east.join("arbiter.key")),
    ];
    let words = [ARBITER.into(), "--bind".into(), bind.to_string().into()];
    words.into_iter().chain(files.into_iter().flat_map(|(flag, path)| [flag.into(), path.into()])).collect()
}
