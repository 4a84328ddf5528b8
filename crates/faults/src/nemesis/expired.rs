//! The certificate of a node for the links with the others expires, the node is started again, and gets a new one while it runs.
//!
//! Owns: that. Proof: the node runs and is not ready, although nothing else ails it. Does not: touch the authority.
//! Invariants: the certificate was good when the node took it: what is in force expires, as when nobody looks after it.

use std::time::{Duration, SystemTime};

use anyhow::{Result, ensure};
use quorate_tests::certificate::sign_until;
use quorate_tests::{http, let_pass, wait_for};

use super::{Injected, Nemesis};
use crate::cluster::Cluster;
use crate::random::Random;

/// How long the certificate can be used. The node looks for a new one every two seconds.
const VALID: Duration = Duration::from_secs(6);

/// Gauge of the time at which certificates expire.
const EXPIRY: &str = "quorate_certificate_expiry_timestamp_seconds";

/// The nemesis.
#[derive(Default)]
pub struct Expired {
    victim: usize,
}

impl Nemesis for Expired {
    fn name(&self) -> &'static str {
        "expired-certificate"
    }

    fn what(&self) -> &'static str {
        "a node's peer certificate expires; the node is killed and restarted, then the certificate is renewed"
    }

    fn lacking(&self) -> Option<String> {
        None
    }

    fn lasts(&self, random: &mut Random) -> Duration {
        random.between(Duration::from_secs(1), Duration::from_secs(6))
    }

    fn inject(&mut self, cluster: &mut Cluster, random: &mut Random) -> Result<Injected> {
        self.victim = random.below(cluster.nodes.len());
        let before = cluster.metric(self.victim, EXPIRY)?;
        sign_until(
            &cluster.folder().join("tls"),
            &cluster.node(self.victim)?.name,
            SystemTime::now() + VALID,
        )?;
        wait_for("the node to take its new certificate", || {
            cluster.metric(self.victim, EXPIRY).ok().filter(|expiry| *expiry < before).map(|_| ())
        })?;
        // To the next whole second, in which it has expired for everybody.
        let_pass(VALID + Duration::from_secs(1));
        cluster.kill(&[self.victim])?;
        cluster.run(self.victim)?;
        Ok(Injected { victims: vec![self.victim], silenced: vec![self.victim] })
    }

    fn proof(&mut self, cluster: &mut Cluster) -> Result<String> {
        let node = cluster.node(self.victim)?;
        ensure!(node.runs(), "{} does not run", node.name);
        let ready = http::request(&node.admin.to_string(), "GET /readyz", &[], "");
        ensure!(!ready.is_ok_and(|answer| answer.status == 200), "{} is ready without a link", node.name);
        Ok(format!("{} runs and is not ready", node.name))
    }

    fn heal(&mut self, cluster: &mut Cluster) -> Result<()> {
        cluster.renew_certificate(self.victim)
    }
}
