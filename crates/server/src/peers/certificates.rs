//! The certificate of the links between nodes, from the first moment of a start.
//!
//! Owns: reading its files again when they have changed, and on `reload`. Does not: end links that stand; the next ones use what is new.
//! Invariants: what other nodes would refuse is never put in force: key, authority, name and time are checked first.
//! Limits: looks every `TLS_LOOK_EVERY`. See: docs/operations/tls.md.

use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_config::PeerSettings;

use crate::limits::TLS_LOOK_EVERY;
use crate::net::listener_tls::{Stamp, stamp};
use crate::net::peer::Links;
use crate::net::tls::{PeerTls, TlsError};
use crate::process::clock::until_beat;
use crate::status::diagnostics::Diagnostics;
use crate::status::events::NodeEvent;
use crate::status::metrics::Metrics;
use crate::status::metrics::listeners::PEER;

/// The files behind the certificate of the links.
pub struct PeerCertificates {
    settings: PeerSettings,
    node_name: String,
    links: Arc<Links>,
    seen: Mutex<Seen>,
}

/// What the last look found.
#[derive(Default, PartialEq, Eq)]
struct Seen {
    stamps: [Option<Stamp>; 3],
    /// Why the files could not be used.
    failed: Option<String>,
}

/// News of the files.
#[derive(Debug, PartialEq, Eq)]
enum News {
    Replaced,
    Kept(String),
}

impl PeerCertificates {
    /// For links whose certificate was read after `stamps` were taken.
    pub fn new(
        settings: PeerSettings,
        node_name: &str,
        links: Arc<Links>,
        stamps: [Option<Stamp>; 3],
    ) -> PeerCertificates {
        let seen = Mutex::new(Seen { stamps, failed: None });
        PeerCertificates { settings, node_name: node_name.to_owned(), links, seen }
    }

    /// Reads the files and checks that other nodes would accept them.
    ///
    /// # Errors
    /// When they would not.
    pub fn read(&self) -> Result<PeerTls, TlsError> {
        let tls = PeerTls::load(&self.settings)?;
        tls.check(&self.node_name)?;
        Ok(tls)
    }

    /// From now on links begin with this.
    pub fn put(&self, tls: PeerTls, metrics: &Metrics) {
        metrics.listeners.register(PEER, None).certificate_expiry_s.set(tls.expires_at_s());
        self.links.set_tls(tls);
    }

    /// Puts changed files in force if they can be used.
    fn look(&self, metrics: &Metrics) -> Option<News> {
        let mut seen = self.seen.lock();
        let stamps = stamps(&self.settings);
        if stamps == seen.stamps && seen.failed.is_none() {
            return None;
        }
        seen.stamps = stamps;
        match self.read() {
            Ok(tls) => {
                seen.failed = None;
                self.put(tls, metrics);
                Some(News::Replaced)
            }
            Err(error) => {
                let error = error.to_string();
                let is_news = seen.failed.as_ref() != Some(&error);
                seen.failed = Some(error.clone());
                is_news.then_some(News::Kept(error))
            }
        }
    }
}

/// The present state of the files.
pub fn stamps(settings: &PeerSettings) -> [Option<Stamp>; 3] {
    [&settings.ca_file, &settings.cert_file, &settings.key_file].map(|file| stamp(Path::new(file)))
}

/// Looks again and again, until the task is dropped.
pub async fn watch(
    certificates: Arc<PeerCertificates>,
    metrics: Arc<Metrics>,
    diagnostics: Arc<Diagnostics>,
) {
    loop {
        tokio::time::sleep(until_beat(TLS_LOOK_EVERY)).await;
        let (files, counters) = (certificates.clone(), metrics.clone());
        let news = tokio::task::spawn_blocking(move || files.look(&counters)).await.ok().flatten();
        match news {
            None => (),
            Some(News::Replaced) => {
                metrics.certificates_replaced.add(1);
                diagnostics.events.note(&NodeEvent::CertificatesReplaced(PEER.to_owned()));
                tracing::info!("new links between nodes now use the new certificate");
            }
            Some(News::Kept(error)) => {
                metrics.certificates_kept.add(1);
                diagnostics.events.note(&NodeEvent::CertificatesKept(PEER.to_owned(), error.clone()));
                tracing::warn!(
                    error,
                    "the links between nodes keep their old certificate: correct the files in [peer]"
                );
            }
        }
    }
}
