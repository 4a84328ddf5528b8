//! Mutual TLS between nodes: TLS 1.3 only, own certificate authority, the subject name is the node name.
//!
//! Owns: loading the files, the client and server side of the handshake, the check of the peer's name.
//! Does not: know what is spoken inside. Invariants: each connection checks the certificates anew. Limits: the handshake is bounded by the
//! caller's timeout.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_config::PeerSettings;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{Resumption, WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, ServerConfig, SignatureScheme};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsConnector, TlsStream};

use crate::net::certificate_remedy::flaw_of;

/// Both sides of mutual TLS, ready for use.
#[derive(Clone)]
pub struct PeerTls {
    client: TlsConnector,
    server: TlsAcceptor,
    expires_at_s: u64,
    chain: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
}

/// The files of mutual TLS.
#[derive(Clone, Debug)]
pub struct TlsFiles {
    /// Certificates that the other side is checked against.
    pub authorities: Vec<PathBuf>,
    /// The own certificate chain.
    pub cert: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

type Certificates = Vec<CertificateDer<'static>>;

/// Accepts a server with any name from a trusted authority.
#[derive(Debug)]
struct AnyName {
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Why TLS could not be set up, or a peer was refused.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A file could not be read or holds nothing usable.
    #[error("read {what} from {file}: {source}")]
    File {
        /// What was looked for.
        what: &'static str,
        /// Where.
        file: PathBuf,
        /// Cause.
        source: rustls::pki_types::pem::Error,
    },
    /// The files do not fit together.
    #[error("set up mutual TLS between nodes: {0}")]
    Setup(String),
    /// The handshake failed: unknown authority, wrong name, no certificate.
    #[error("TLS handshake with a peer: {0}")]
    Handshake(#[source] std::io::Error),
    /// The certificate is for another node.
    #[error("the peer's certificate is not for node {0}")]
    Name(String),
}

impl TlsFiles {
    /// The files of `[peer]`, and perhaps one more authority.
    pub fn of(peer: &PeerSettings, authority: Option<&Path>) -> TlsFiles {
        let authorities = [peer.ca_file.as_path()].into_iter().chain(authority).map(Path::to_owned).collect();
        TlsFiles { authorities, cert: peer.cert_file.clone(), key: peer.key_file.clone() }
    }

    fn read(&self) -> Result<(Certificates, Certificates, PrivateKeyDer<'static>), TlsError> {
        let mut authorities = Vec::new();
        for file in &self.authorities {
            authorities.extend(certificates("certificate authorities", file)?);
        }
        let chain = certificates("a certificate chain", &self.cert)?;
        let key = PrivateKeyDer::from_pem_file(&self.key).map_err(|source| TlsError::File {
            what: "a private key",
            file: self.key.clone(),
            source,
        })?;
        Ok((authorities, chain, key))
    }
}

impl ServerCertVerifier for AnyName {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let own = ParsedCertificate::try_from(own)?;
        verify_server_cert_signed_by_trust_anchor(
            &own,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl PeerTls {
    /// Loads certificate authority, certificate chain and key.
    pub fn load(settings: &PeerSettings) -> Result<PeerTls, TlsError> {
        let (authorities, chain, key) = TlsFiles::of(settings, None).read()?;
        PeerTls::new(authorities, chain, key)
    }

    /// For connections that leave the site. They are dialled by address, so the name is checked only by [`check_name`].
    pub fn for_sites(files: &TlsFiles) -> Result<PeerTls, TlsError> {
        let (authorities, chain, key) = files.read()?;
        let mut tls = PeerTls::new(authorities, chain, key)?;
        let mut client = ClientConfig::clone(tls.client.config());
        let algorithms = client.crypto_provider().signature_verification_algorithms;
        client
            .dangerous()
            .set_certificate_verifier(Arc::new(AnyName { roots: tls.roots.clone(), algorithms }));
        client.enable_sni = false;
        tls.client = Arc::new(client).into();
        Ok(tls)
    }

    /// Sets up both sides from parsed certificates.
    pub fn new(
        authorities: Vec<CertificateDer<'static>>,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<PeerTls, TlsError> {
        let setup = |error: &dyn std::fmt::Display| TlsError::Setup(error.to_string());
        let mut roots = RootCertStore::empty();
        for authority in authorities {
            roots.add(authority).map_err(|error| setup(&error))?;
        }
        let roots = Arc::new(roots);
        let mut provider = rustls::crypto::aws_lc_rs::default_provider();
        // The cheapest suite comes first. See: docs/decisions/0072-large-entries-are-not-copied.md.
        provider
            .cipher_suites
            .sort_by_key(|suite| suite.suite() != rustls::CipherSuite::TLS13_AES_128_GCM_SHA256);
        let provider = Arc::new(provider);
        let verifier = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .map_err(|error| setup(&error))?;
        let versions = [&rustls::version::TLS13];
        let expires_at_s = earliest_expiry_s(&chain);
        if let Some(flaw) = flaw_of(&chain) {
            return Err(setup(&format_args!("the certificate of this node cannot be used: {flaw}")));
        }
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&versions)
            .map_err(|error| setup(&error))?
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(|error| setup(&error))?;
        resume_nothing(&mut server);
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)
            .map_err(|error| setup(&error))?
            .with_root_certificates(roots.clone())
            .with_client_auth_cert(chain.clone(), key)
            .map_err(|error| setup(&error))?;
        client.resumption = Resumption::disabled();
        let (client, server) = (Arc::new(client).into(), Arc::new(server).into());
        Ok(PeerTls { client, server, expires_at_s, chain, roots })
    }

    /// Whether other nodes accept this certificate from the node of this name, now.
    ///
    /// # Errors
    /// Why they do not.
    pub fn check(&self, name: &str) -> Result<(), TlsError> {
        let unusable = |error: &dyn std::fmt::Display| {
            TlsError::Setup(format!("other nodes do not accept the certificate of this node: {error}"))
        };
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let verifier = WebPkiServerVerifier::builder_with_provider(self.roots.clone(), provider)
            .build()
            .map_err(|error| unusable(&error))?;
        let name = ServerName::try_from(name.to_owned()).map_err(|error| unusable(&error))?;
        let (own, others) = self.chain.split_first().ok_or_else(|| unusable(&"there is none"))?;
        verifier
            .verify_server_cert(own, others, &name, &[], UnixTime::now())
            .map(|_| ())
            .map_err(|error| unusable(&error))
    }

    /// When the first certificate of the chain expires, in seconds since 1970; 0 when that cannot be told.
    pub fn expires_at_s(&self) -> u64 {
        self.expires_at_s
    }

    /// Dials: the other side must present a certificate for `name`.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
        name: &str,
    ) -> Result<TlsStream<S>, TlsError> {
        let server_name =
            ServerName::try_from(name.to_owned()).map_err(|_| TlsError::Name(name.to_owned()))?;
        let stream = self.client.connect(server_name, stream).await.map_err(TlsError::Handshake)?;
        Ok(TlsStream::Client(stream))
    }

    /// Accepts: the other side must present a certificate of our authority. Its name is checked with
    /// [`check_name`] once Hello has told it.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        stream: S,
    ) -> Result<TlsStream<S>, TlsError> {
        Ok(TlsStream::Server(self.server.accept(stream).await.map_err(TlsError::Handshake)?))
    }
}

/// Lets no client go on with the session of an earlier connection: its certificate would not be looked at again, and may have expired.
pub fn resume_nothing(config: &mut ServerConfig) {
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
}

/// When the first certificate of a chain expires, in seconds since 1970; 0 when none of them can be read.
pub fn earliest_expiry_s(chain: &[CertificateDer<'_>]) -> u64 {
    let expiry = |der: &CertificateDer<'_>| {
        let (_, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        u64::try_from(certificate.validity().not_after.timestamp()).ok()
    };
    chain.iter().filter_map(expiry).min().unwrap_or(0)
}

/// Checks that the peer's certificate is for the node called `name`; an exact subject alternative name.
pub fn check_name<S>(stream: &TlsStream<S>, name: &str) -> Result<(), TlsError> {
    let refused = || TlsError::Name(name.to_owned());
    let (_, session) = stream.get_ref();
    let certificate = session.peer_certificates().and_then(|chain| chain.first()).ok_or_else(refused)?;
    let parsed = ParsedCertificate::try_from(certificate).map_err(|_| refused())?;
    let server_name = ServerName::try_from(name).map_err(|_| refused())?;
    rustls::client::verify_server_name(&parsed, &server_name).map_err(|_| refused())
}

fn certificates(what: &'static str, file: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let failed = |source| TlsError::File { what, file: file.to_owned(), source };
    let found: Vec<_> =
        CertificateDer::pem_file_iter(file).map_err(failed)?.collect::<Result<_, _>>().map_err(failed)?;
    if found.is_empty() {
        return Err(failed(rustls::pki_types::pem::Error::NoItemsFound));
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use rustls::HandshakeKind;

    use super::*;
    use crate::testing::{Authority, shake_hands};

    #[test]
    fn link_between_nodes_checks_the_certificates_each_time() {
        let authority = Authority::new();
        let node = |name| {
            let (chain, key) = authority.issue(name);
            PeerTls::new(vec![authority.0.as_ref().der().clone()], chain, key).unwrap()
        };
        let (one, other) = (node("n1"), node("n2"));
        // Neither a node nor a client that would resume if it could.
        for client in [one.client.config().clone(), authority.client(Some(authority.issue("n1")))] {
            for _ in 0..2 {
                assert_eq!(shake_hands(&client, "n2", other.server.config()).unwrap(), HandshakeKind::Full);
            }
        }
    }

    #[tokio::test]
    async fn nodes_agree_on_the_cheapest_cipher() {
        let authority = Authority::new();
        let (chain, key) = authority.issue("n1");
        let tls = PeerTls::new(vec![authority.0.as_ref().der().clone()], chain, key).unwrap();
        let (near, far) = tokio::io::duplex(1 << 16);
        let (stream, _accepted) = tokio::try_join!(tls.connect(near, "n1"), tls.accept(far)).unwrap();
        let suite = stream.get_ref().1.negotiated_cipher_suite().unwrap().suite();
        assert_eq!(suite, rustls::CipherSuite::TLS13_AES_128_GCM_SHA256);
    }
}
