//! The client side of the TLS handshake.
//!
//! Owns: the server name to verify. Does not: read files or choose trust roots; the caller configures rustls.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// TLS 1.2 or 1.3 as a client, ready for use.
#[derive(Clone)]
pub struct ClientTls(TlsConnector);

impl ClientTls {
    /// TLS with the trust roots, client certificate and ciphers of `config`.
    pub fn new(config: ClientConfig) -> ClientTls {
        ClientTls(Arc::new(config).into())
    }

    /// Shakes hands with the broker at `HOST:PORT`; its certificate must be for HOST.
    pub(crate) async fn connect(
        &self,
        stream: TcpStream,
        address: &str,
    ) -> std::io::Result<TlsStream<TcpStream>> {
        let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
        let host = host.trim_start_matches('[').trim_end_matches(']');
        let name = ServerName::try_from(host.to_owned()).map_err(std::io::Error::other)?;
        self.0.connect(name, stream).await
    }
}

impl std::fmt::Debug for ClientTls {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClientTls")
    }
}
