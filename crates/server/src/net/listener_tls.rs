//! TLS of one listener for clients: its certificate, key, authorities and revocation lists, read again when the files change.
//!
//! Owns: reading the files, the settings of TLS, noticing a change. Does not: shake hands.
//! Invariants: new files count only when all of them were read and fit together; until then the last ones that did stay in
//! force, and what is wrong is told once. Connections keep what they began with. Where clients are asked for certificates, each connection
//! checks one anew. The revocation lists are replaced independently, so a broken key delays no revocation, nor a broken list a renewal.
//! Limits: `TLS_FILE_BYTES_MAX` for each file, `REVOCATION_FILE_BYTES_MAX`; `TLS_LOOK_EVERY`. Spec: TLS 1.3, and 1.2 with AEAD ciphers on demand.

use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_config::{ClientCertificate, TlsSettings, TlsVersion};
use rustls::crypto::aws_lc_rs::Ticketer;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};

use crate::limits::{REVOCATION_FILE_BYTES_MAX, TLS_FILE_BYTES_MAX};
use crate::net::certificate_remedy::flaw_of;
use crate::net::revocation::{RevocationLists, RevocationVerifier, Revocations};
use crate::net::tls::{earliest_expiry_s, resume_nothing};

/// Why the files of a listener cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ListenerTlsError {
    /// A file cannot be read.
    #[error("read {what} from {file}: {problem}")]
    File {
        /// What was looked for.
        what: &'static str,
        /// Where.
        file: PathBuf,
        /// Why not.
        problem: String,
    },
    /// Certificate and key are not of each other, or of a kind that is not spoken.
    #[error("use the certificate {cert_file} with the key {key_file}: {problem}")]
    Pair {
        /// The certificate chain.
        cert_file: PathBuf,
        /// The key.
        key_file: PathBuf,
        /// Why not.
        problem: String,
    },
    /// The authorities cannot be used.
    #[error("verify client certificates with {file}: {problem}")]
    Authorities {
        /// The authorities.
        file: PathBuf,
        /// Why not.
        problem: String,
    },
}

/// What a look at the files came to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Look {
    /// As before.
    Same,
    /// New files are in force.
    Replaced,
    /// New files cannot be used; the old ones stay.
    Kept(ListenerTlsError),
}

/// TLS of a listener.
#[derive(Clone, Debug)]
pub struct ListenerTls {
    settings: TlsSettings,
    config: Arc<ServerConfig>,
    expires_at_s: u64,
    authorities: Arc<[CertificateDer<'static>]>,
    seen: Vec<Option<Stamp>>,
    failed: Option<ListenerTlsError>,
    /// Shared with the verifier in `config`.
    revocations: Revocations,
    lists_seen: Option<Stamp>,
    lists_failed: Option<ListenerTlsError>,
}

/// What the files other than the revocation lists give.
struct Loaded {
    config: Arc<ServerConfig>,
    /// When the chain expires.
    expires_at_s: u64,
    /// Those that client certificates are checked against.
    authorities: Arc<[CertificateDer<'static>]>,
}

/// What shows that a file is another one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stamp {
    modified: (i64, i64),
    bytes: u64,
    inode: (u64, u64),
}

impl ListenerTls {
    /// Reads the files for the first time.
    pub fn load(settings: &TlsSettings) -> Result<ListenerTls, ListenerTlsError> {
        // Before the files are read: a change meanwhile shows at the next look.
        let seen = stamps(settings);
        let lists_seen = settings.client_crl_file.as_deref().and_then(stamp);
        let revocations = Revocations::default();
        let Loaded { config, expires_at_s, authorities } = server_config(settings, &revocations)?;
        if let Some(file) = &settings.client_crl_file {
            revocations.replace(revocation_lists(file, &authorities)?);
        }
        Ok(ListenerTls {
            settings: settings.clone(),
            config,
            expires_at_s,
            authorities,
            seen,
            failed: None,
            revocations,
            lists_seen,
            lists_failed: None,
        })
    }

    /// The revocation lists in force.
    pub fn revocation_lists(&self) -> Arc<RevocationLists> {
        self.revocations.lists()
    }

    /// Whether the file of revocation lists could not be used at the last look.
    pub fn has_broken_lists(&self) -> bool {
        self.lists_failed.is_some()
    }

    /// As [`ListenerTls::look`], for the revocation lists. A large file takes a fraction of a second.
    pub fn look_at_lists(&mut self) -> Look {
        let Some(file) = &self.settings.client_crl_file else { return Look::Same };
        let now = stamp(file);
        if now.is_some() && now == self.lists_seen && self.lists_failed.is_none() {
            return Look::Same;
        }
        self.lists_seen = now;
        match revocation_lists(file, &self.authorities) {
            Ok(lists) => {
                self.revocations.replace(lists);
                self.lists_failed = None;
                Look::Replaced
            }
            Err(error) if self.lists_failed.as_ref() == Some(&error) => Look::Same,
            Err(error) => {
                self.lists_failed = Some(error.clone());
                Look::Kept(error)
            }
        }
    }

    /// When the first certificate of the chain in force expires, in seconds since 1970; 0 when that cannot be told.
    pub fn expires_at_s(&self) -> u64 {
        self.expires_at_s
    }

    /// What the next connection gets.
    pub fn config(&self) -> Arc<ServerConfig> {
        self.config.clone()
    }

    /// Reads the files again if they have changed, or could not be used the last time.
    pub fn look(&mut self) -> Look {
        let now = stamps(&self.settings);
        if now == self.seen && self.failed.is_none() {
            return Look::Same;
        }
        self.seen = now;
        self.read_again()
    }

    fn read_again(&mut self) -> Look {
        match server_config(&self.settings, &self.revocations) {
            Ok(Loaded { config, expires_at_s, authorities }) => {
                if authorities != self.authorities {
                    // The lists may have lost their signer.
                    self.lists_seen = None;
                }
                self.authorities = authorities;
                self.config = config;
                self.expires_at_s = expires_at_s;
                self.failed = None;
                Look::Replaced
            }
            Err(error) if self.failed.as_ref() == Some(&error) => Look::Same,
            Err(error) => {
                self.failed = Some(error.clone());
                Look::Kept(error)
            }
        }
    }
}

fn stamps(settings: &TlsSettings) -> Vec<Option<Stamp>> {
    let files = [Some(&settings.cert_file), Some(&settings.key_file), settings.client_ca_file.as_ref()];
    files.into_iter().flatten().map(|file| stamp(file)).collect()
}

/// What shows that a file was changed; `None` when it is not there.
pub fn stamp(file: &Path) -> Option<Stamp> {
    let metadata = std::fs::metadata(file).ok()?;
    Some(Stamp {
        modified: (metadata.mtime(), metadata.mtime_nsec()),
        bytes: metadata.len(),
        inode: (metadata.dev(), metadata.ino()),
    })
}

fn revocation_lists(
    file: &Path,
    authorities: &[CertificateDer<'_>],
) -> Result<Arc<RevocationLists>, ListenerTlsError> {
    let what = "revoked certificates";
    let lists = RevocationLists::parse(&read(what, file, REVOCATION_FILE_BYTES_MAX)?, authorities);
    lists.map(Arc::new).map_err(|error| ListenerTlsError::File {
        what,
        file: file.to_owned(),
        problem: error.to_string(),
    })
}

fn server_config(settings: &TlsSettings, revocations: &Revocations) -> Result<Loaded, ListenerTlsError> {
    let chain = certificates("a certificate chain", &settings.cert_file)?;
    let expires_at_s = earliest_expiry_s(&chain);
    let key_text = read("a private key", &settings.key_file, TLS_FILE_BYTES_MAX)?;
    let key = PrivateKeyDer::from_pem_slice(&key_text).map_err(|error| ListenerTlsError::File {
        what: "a private key",
        file: settings.key_file.clone(),
        problem: describe(error),
    })?;
    let pair = |problem: String| ListenerTlsError::Pair {
        cert_file: settings.cert_file.clone(),
        key_file: settings.key_file.clone(),
        problem,
    };
    let versions: &[&rustls::SupportedProtocolVersion] = match settings.version_min {
        TlsVersion::Tls13 => &[&rustls::version::TLS13],
        // The provider has no cipher of TLS 1.2 but ECDHE with AEAD.
        TlsVersion::Tls12 => &[&rustls::version::TLS13, &rustls::version::TLS12],
    };
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ServerConfig::builder_with_provider(provider.clone())
        .with_protocol_versions(versions)
        .map_err(|error| pair(error.to_string()))?;
    let mut authorities = Vec::new();
    let builder = match &settings.client_ca_file {
        Some(file) if settings.client_certificate != ClientCertificate::Off => {
            let failed = |problem: String| ListenerTlsError::Authorities { file: file.clone(), problem };
            let mut roots = RootCertStore::empty();
            authorities = certificates("certificate authorities", file)?;
            for authority in &authorities {
                roots.add(authority.clone()).map_err(|error| failed(error.to_string()))?;
            }
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider);
            let verifier = match settings.client_certificate {
                ClientCertificate::Optional => verifier.allow_unauthenticated(),
                ClientCertificate::Off | ClientCertificate::Required => verifier,
            };
            let chains = verifier.build().map_err(|error| failed(error.to_string()))?;
            builder.with_client_cert_verifier(match settings.client_crl_file {
                Some(_) => Arc::new(RevocationVerifier { chains, revocations: revocations.clone() }),
                None => chains,
            })
        }
        _ => builder.with_no_client_auth(),
    };
    let flaw = flaw_of(&chain);
    let failed = |error: rustls::Error| pair(flaw.map_or_else(|| error.to_string(), str::to_owned));
    let mut config = builder.with_single_cert(chain, key).map_err(failed)?;
    if settings.client_certificate == ClientCertificate::Off {
        // The default is a cache of 256 sessions, which a fleet overruns. With tickets, the clients keep their sessions.
        config.ticketer = Ticketer::new().map_err(failed)?;
        // A client has one connection, and gets a new ticket with each.
        config.send_tls13_tickets = 1;
    } else {
        resume_nothing(&mut config);
    }
    Ok(Loaded { config: Arc::new(config), expires_at_s, authorities: authorities.into() })
}

fn certificates(what: &'static str, file: &Path) -> Result<Vec<CertificateDer<'static>>, ListenerTlsError> {
    let failed = |problem: String| ListenerTlsError::File { what, file: file.to_owned(), problem };
    let text = read(what, file, TLS_FILE_BYTES_MAX)?;
    let found: Vec<_> = CertificateDer::pem_slice_iter(&text)
        .collect::<Result<_, _>>()
        .map_err(|error| failed(describe(error)))?;
    if found.is_empty() {
        return Err(failed("it contains no PEM certificate".to_owned()));
    }
    Ok(found)
}

fn describe(error: pem::Error) -> String {
    match error {
        pem::Error::NoItemsFound => "the file contains none in PEM format".to_owned(),
        error => error.to_string(),
    }
}

fn read(what: &'static str, file: &Path, bytes_max: u64) -> Result<Vec<u8>, ListenerTlsError> {
    let failed = |problem: String| ListenerTlsError::File { what, file: file.to_owned(), problem };
    let opened = std::fs::File::open(file).map_err(|error| failed(error.to_string()))?;
    let mut text = Vec::new();
    opened.take(bytes_max + 1).read_to_end(&mut text).map_err(|error| failed(error.to_string()))?;
    if u64::try_from(text.len()).unwrap_or(u64::MAX) > bytes_max {
        return Err(failed(format!("it is longer than {bytes_max} bytes")));
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use rustls::HandshakeKind;

    use super::*;
    use crate::net::revocation::tests::list_of;
    use crate::testing::{Authority, StandingClock, TestFolder, shake_hands};

    fn settings(folder: &TestFolder) -> TlsSettings {
        TlsSettings {
            cert_file: folder.path().join("cert.pem"),
            key_file: folder.path().join("key.pem"),
            client_ca_file: Some(folder.path().join("ca.pem")),
            client_crl_file: None,
            client_certificate: ClientCertificate::Required,
            version_min: TlsVersion::Tls13,
        }
    }

    /// Gives all files another time: two writes within a tick of the file system's clock would look alike.
    fn touch(folder: &TestFolder) {
        static SECONDS: std::sync::atomic::AtomicU64 = std::sync::atomic::AtomicU64::new(1);
        let seconds = SECONDS.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        for entry in std::fs::read_dir(folder.path()).unwrap() {
            let file = std::fs::File::options().append(true).open(entry.unwrap().path()).unwrap();
            file.set_modified(std::time::UNIX_EPOCH + std::time::Duration::from_secs(seconds)).unwrap();
        }
    }

    fn same(one: &Arc<ServerConfig>, other: &ListenerTls) -> bool {
        Arc::ptr_eq(one, &other.config())
    }

    #[test]
    fn session_is_resumed_only_where_no_certificate_is_asked_for() {
        let folder = TestFolder::new();
        let authority = Authority::new();
        authority.write(folder.path(), "n1");
        let kinds = |client_certificate, version_min, shown: bool| {
            let settings = TlsSettings { client_certificate, version_min, ..settings(&folder) };
            let server = ListenerTls::load(&settings).unwrap().config();
            let client = authority.client(shown.then(|| authority.issue("pump-7")));
            [(); 2].map(|()| shake_hands(&client, "n1", &server).unwrap())
        };
        let (full, resumed) = (HandshakeKind::Full, HandshakeKind::Resumed);
        for version in [TlsVersion::Tls12, TlsVersion::Tls13] {
            assert_eq!(kinds(ClientCertificate::Off, version, false), [full, resumed]);
            assert_eq!(kinds(ClientCertificate::Optional, version, true), [full, full]);
            assert_eq!(kinds(ClientCertificate::Required, version, true), [full, full]);
        }
    }

    #[test]
    fn session_is_resumed_however_many_other_clients_have_come() {
        let folder = TestFolder::new();
        let authority = Authority::new();
        authority.write(folder.path(), "n1");
        let settings = TlsSettings { client_certificate: ClientCertificate::Off, ..settings(&folder) };
        let server = ListenerTls::load(&settings).unwrap().config();
        let fleet = Vec::from_iter((0..300).map(|_| authority.client(None)));
        for kind in [HandshakeKind::Full, HandshakeKind::Resumed, HandshakeKind::Resumed] {
            fleet.iter().for_each(|client| assert_eq!(shake_hands(client, "n1", &server).unwrap(), kind));
        }
        let reloaded = ListenerTls::load(&settings).unwrap().config();
        assert_eq!(shake_hands(&fleet[0], "n1", &reloaded).unwrap(), HandshakeKind::Full);
    }

    #[test]
    fn certificate_that_has_expired_since_the_last_connection_is_refused() {
        let folder = TestFolder::new();
        let authority = Authority::new();
        authority.write(folder.path(), "n1");
        // When 2030 begins.
        let expires_s = 1_893_456_000;
        let server = |shows_s: u64| {
            let config = ListenerTls::load(&settings(&folder)).unwrap().config();
            let mut config = ServerConfig::clone(&config);
            config.time_provider = Arc::new(StandingClock(shows_s));
            config
        };
        let before = server(expires_s - 10);
        let mut after = server(expires_s + 10);
        // The same listener, a little later.
        after.session_storage = before.session_storage.clone();
        let client = authority.client(Some(authority.issue_until("pump-7", 2030)));
        assert!(shake_hands(&client, "n1", &Arc::new(before)).is_ok());
        let refused = shake_hands(&client, "n1", &Arc::new(after)).unwrap_err();
        assert!(matches!(refused, rustls::Error::InvalidCertificate(_)), "{refused}");
    }

    #[test]
    fn revocation_takes_effect_despite_a_broken_key_and_outlasts_a_broken_list() {
        let folder = TestFolder::new();
        let authority = Authority::new();
        authority.write(folder.path(), "n1");
        let file = folder.path().join("crl.pem");
        let settings = TlsSettings { client_crl_file: Some(file.clone()), ..settings(&folder) };
        assert!(ListenerTls::load(&settings).unwrap_err().to_string().contains("crl.pem"));
        std::fs::write(&file, list_of(&authority, &[])).unwrap();
        let mut tls = ListenerTls::load(&settings).unwrap();
        let (chain, key) = authority.issue("pump-7");
        let revoking = list_of(&authority, &[&chain[0]]);
        let client = authority.client(Some((chain, key)));
        assert_eq!(tls.look_at_lists(), Look::Same);
        assert!(shake_hands(&client, "n1", &tls.config()).is_ok());

        std::fs::write(folder.path().join("key.pem"), "").unwrap();
        std::fs::write(&file, revoking).unwrap();
        assert!(matches!(tls.look(), Look::Kept(_)));
        assert_eq!(tls.look_at_lists(), Look::Replaced);
        std::fs::remove_file(&file).unwrap();
        assert!(matches!(tls.look_at_lists(), Look::Kept(_)));
        assert_eq!(tls.look_at_lists(), Look::Same, "told once");
        assert!(tls.has_broken_lists());
        let refused = shake_hands(&client, "n1", &tls.config()).unwrap_err();
        assert_eq!(refused, rustls::CertificateError::Revoked.into());
    }

    #[test]
    fn files_are_read_again_when_they_change() {
        let folder = TestFolder::new();
        Authority::new().write(folder.path(), "n1");
        let mut tls = ListenerTls::load(&settings(&folder)).unwrap();
        let first = tls.config();
        assert_eq!(tls.look(), Look::Same);
        // The certificates of tests expire in the year 4096.
        assert!(tls.expires_at_s() > 60_000_000_000, "{}", tls.expires_at_s());
        Authority::new().write(folder.path(), "n1");
        touch(&folder);
        assert_eq!(tls.look(), Look::Replaced);
        assert!(!same(&first, &tls));
        assert_eq!(tls.look(), Look::Same);
    }

    #[test]
    fn broken_files_leave_the_old_ones_in_force_and_are_told_once() {
        let folder = TestFolder::new();
        let authority = Authority::new();
        authority.write(folder.path(), "n1");
        let mut tls = ListenerTls::load(&settings(&folder)).unwrap();
        let first = tls.config();
        let good = std::fs::read(folder.path().join("key.pem")).unwrap();
        for broken in [&b""[..], b"no PEM", &good[..good.len() / 2]] {
            std::fs::write(folder.path().join("key.pem"), broken).unwrap();
            touch(&folder);
            let look = tls.look();
            assert!(matches!(&look, Look::Kept(_)), "{look:?}");
            assert_eq!(tls.look(), Look::Same, "told once");
            assert!(same(&first, &tls));
            std::fs::write(folder.path().join("key.pem"), &good).unwrap();
            assert_eq!(tls.look(), Look::Replaced);
            tls.config = first.clone();
        }
        // A new certificate before its key.
        let other = TestFolder::new();
        authority.write(other.path(), "n1");
        std::fs::copy(other.path().join("cert.pem"), folder.path().join("cert.pem")).unwrap();
        touch(&folder);
        assert!(matches!(tls.look(), Look::Kept(ListenerTlsError::Pair { .. })));
        assert!(same(&first, &tls));
        std::fs::copy(other.path().join("key.pem"), folder.path().join("key.pem")).unwrap();
        assert_eq!(tls.look(), Look::Replaced);
        std::fs::remove_file(folder.path().join("ca.pem")).unwrap();
        let Look::Kept(error) = tls.look() else { panic!("used without its authorities") };
        assert!(error.to_string().contains("ca.pem"), "{error}");
    }

    #[test]
    fn files_that_could_not_be_used_are_read_again_although_they_look_the_same() {
        let folder = TestFolder::new();
        Authority::new().write(folder.path(), "n1");
        let mut tls = ListenerTls::load(&settings(&folder)).unwrap();
        let key = folder.path().join("key.pem");
        let good = std::fs::read(&key).unwrap();
        let write = |text: &[u8]| {
            std::fs::write(&key, text).unwrap();
            let file = std::fs::File::options().append(true).open(&key).unwrap();
            file.set_modified(std::time::UNIX_EPOCH).unwrap();
        };
        write(&vec![b'x'; good.len()]);
        assert!(matches!(tls.look(), Look::Kept(_)));
        // As a change of permissions, or one within a tick of the clock.
        write(&good);
        assert_eq!(tls.look(), Look::Replaced);
    }

    #[test]
    fn first_start_with_broken_files_says_what_is_wrong() {
        let folder = TestFolder::new();
        let message = || ListenerTls::load(&settings(&folder)).err().unwrap().to_string();
        assert!(message().starts_with("read a certificate chain from "), "{}", message());
        Authority::new().write(folder.path(), "n1");
        std::fs::write(folder.path().join("ca.pem"), "").unwrap();
        assert!(message().contains("certificate authorities"), "{}", message());
        std::fs::write(folder.path().join("cert.pem"), vec![b'x'; 2 * 1024 * 1024]).unwrap();
        assert!(message().contains("longer than"), "{}", message());
    }
}
