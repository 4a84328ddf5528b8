//! The certificate of a node for the links with the others expires, the node is started again, and gets a new one while it runs.
//!
//! Owns: that. Proof: the node runs and is not ready, although nothing else ails it. Does not: touch the authority.
//! Invariants: the certificate was good when the node took it: what is in force expires, as when nobody looks after it.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result, ensure};
use quorate_tests::{http, let_pass, wait_for};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, Issuer, KeyPair, SanType, date_time_ymd};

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

/// Writes a certificate that will expire soon in place of the node's own.
fn sign(cluster: &Cluster, place: usize) -> Result<()> {
    let tls = cluster.folder().join("tls");
    let read = |file: &str| std::fs::read_to_string(tls.join(file)).with_context(|| format!("read {file}"));
    let issuer = Issuer::from_ca_cert_pem(&read("ca.pem")?, KeyPair::from_pem(&read("ca.key")?)?)?;
    let name = cluster.node(place)?.name.clone();
    let mut params = CertificateParams::new(Vec::new())?;
    params.subject_alt_names = vec![SanType::DnsName(name.as_str().try_into()?)];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let now = date_time_ymd(1970, 1, 1) + SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    params.not_before = now - Duration::from_secs(60);
    params.not_after = now + VALID;
    let key = KeyPair::generate()?;
    let certificate = params.signed_by(&key, &issuer)?;
    std::fs::write(tls.join(format!("{name}.key")), key.serialize_pem())?;
    std::fs::write(tls.join(format!("{name}.pem")), certificate.pem())?;
    Ok(())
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
        sign(cluster, self.victim)?;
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
