//! Against the buffered client of rustls, over pipes that cut its records anywhere.

use std::io::Write;
use std::sync::LazyLock;

use futures_util::FutureExt;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use quorate_config::{ClientCertificate, TlsSettings, TlsVersion};
use rustls::crypto::cipher::OutboundPlainMessage;
use rustls::crypto::{CipherSuiteCommon, CryptoProvider, aws_lc_rs};
use rustls::{
    AlertDescription, ClientConfig, ConnectionTrafficSecrets, ProtocolVersion, SupportedProtocolVersion,
    Tls13CipherSuite,
};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio_rustls::TlsConnector;

use super::*;
use crate::net::listener_tls::ListenerTls;
use crate::testing::{Authority, TestFolder};

type Server = TlsStream<DuplexStream>;
type Client = tokio_rustls::client::TlsStream<DuplexStream>;

const TLS13: &SupportedProtocolVersion = &rustls::version::TLS13;
const WIDE: usize = 1 << 20;

fn configs(
    version: &'static SupportedProtocolVersion,
    asks: ClientCertificate,
) -> (Arc<ServerConfig>, ClientConfig) {
    let (folder, authority) = (TestFolder::new(), Authority::new());
    authority.write(folder.path(), "localhost");
    let server = ListenerTls::load(&TlsSettings {
        cert_file: folder.path().join("cert.pem"),
        key_file: folder.path().join("key.pem"),
        client_ca_file: Some(folder.path().join("ca.pem")),
        client_crl_file: None,
        client_certificate: asks,
        version_min: TlsVersion::Tls12,
    });
    let mut roots = rustls::RootCertStore::empty();
    roots.add(authority.0.as_ref().der().clone()).unwrap();
    let provider = Arc::new(aws_lc_rs::default_provider());
    let client = ClientConfig::builder_with_provider(provider).with_protocol_versions(&[version]).unwrap();
    (server.unwrap().config(), client.with_root_certificates(roots).with_no_client_auth())
}

async fn shake_hands(server: &mut Server) -> io::Result<()> {
    assert!(!server.has_begun());
    while server.await_step().await? {
        server.step();
    }
    assert!(server.has_begun());
    Ok(())
}

/// The pipe takes `pipe_bytes` at a time. The client reads as soon as it has shaken hands, because its ticket may not fit.
async fn connect(server: Arc<ServerConfig>, client: ClientConfig, pipe_bytes: usize) -> (Server, Client) {
    let (near, far) = duplex(pipe_bytes);
    let mut server = TlsStream::new(near, server).unwrap();
    let greet = async {
        shake_hands(&mut server).await.unwrap();
        server.write_all(b"!").await.unwrap();
        server.flush().await.unwrap();
    };
    let dial = async {
        let connecting = TlsConnector::from(Arc::new(client)).connect("localhost".try_into().unwrap(), far);
        let mut client = connecting.await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), b'!');
        client
    };
    let ((), client) = tokio::join!(greet, dial);
    (server, client)
}

async fn pair(pipe_bytes: usize) -> (Server, Client) {
    let (server, client) = configs(TLS13, ClientCertificate::Off);
    connect(server, client, pipe_bytes).await
}

fn pattern(bytes: usize) -> Vec<u8> {
    Vec::from_iter((0..=250).cycle().take(bytes))
}

/// The records for `plain`, which the test delivers itself.
fn records(client: &mut Client, plain: &[u8]) -> Vec<u8> {
    let (session, mut wire) = (client.get_mut().1, Vec::new());
    session.writer().write_all(plain).unwrap();
    while session.wants_write() {
        session.write_tls(&mut wire).unwrap();
    }
    wire
}

fn cause(error: &io::Error) -> &rustls::Error {
    error.get_ref().unwrap().downcast_ref().unwrap()
}

#[tokio::test]
async fn bytes_arrive_both_ways_however_records_and_reads_are_cut_and_leave_no_buffer() {
    for version in rustls::ALL_VERSIONS {
        for (pipe_bytes, fragment, read_bytes, bytes) in [
            (7, Some(32), 3, 2000),
            (100, None, 1, 20_000),
            (5000, Some(500), 70_000, 100_000),
            (20_000, None, 1000, 300_000),
            (WIDE, None, 70_000, 300_000),
        ] {
            let (server, mut client) = configs(version, ClientCertificate::Optional);
            client.max_fragment_size = fragment;
            let (mut server, client) = connect(server, client, pipe_bytes).await;
            let ((mut from, mut to), sent) = (tokio::io::split(client), pattern(bytes));
            let (mut buffer, mut echoed) = (vec![0; read_bytes], vec![0; bytes]);
            let echo = async {
                let mut left = bytes;
                while left > 0 {
                    let count = server.read(&mut buffer).await.unwrap();
                    let (head, body) = buffer[..count].split_at(count / 3);
                    server.write_all_buf(&mut Buf::chain(head, body)).await.unwrap();
                    left -= count;
                }
                server.flush().await.unwrap();
            };
            let send = async {
                to.write_all(&sent).await.unwrap();
                to.flush().await.unwrap();
            };
            let ((), (), read) = tokio::join!(echo, send, from.read_exact(&mut echoed));
            assert!(read.is_ok() && echoed == sent, "{version:?}, a pipe of {pipe_bytes}");
            assert_eq!(server.incomplete.capacity(), 0);
            assert!(!server.unread.try_reclaim(1) && !server.unsent.try_reclaim(1));
        }
    }
}

#[tokio::test]
async fn server_writes_within_a_record_of_the_client_and_across_new_keys() {
    let (mut server, mut client) = pair(WIDE).await;
    client.get_mut().1.refresh_traffic_keys().unwrap();
    let mut heard = Vec::new();
    for byte in records(&mut client, b"under new keys") {
        client.get_mut().0.write_u8(byte).await.unwrap();
        tokio::task::yield_now().await;
        server.read_buf(&mut heard).now_or_never().transpose().unwrap();
        server.write_u8(byte).await.unwrap();
        assert_eq!(client.read_u8().await.unwrap(), byte);
    }
    assert_eq!(heard, b"under new keys");
}

#[tokio::test]
async fn long_connection_changes_its_keys_between_any_two_records() {
    let rustls::SupportedCipherSuite::Tls13(usual) = aws_lc_rs::cipher_suite::TLS13_AES_256_GCM_SHA384 else {
        panic!("it is one of TLS 1.3");
    };
    let authority = Authority::new();
    let ((chain, key), client) = (authority.issue("localhost"), ClientConfig::clone(&authority.client(None)));
    for confidentiality_limit in 4..12 {
        let common = CipherSuiteCommon { confidentiality_limit, ..usual.common };
        let brief: &Tls13CipherSuite = Box::leak(Box::new(Tls13CipherSuite { common, ..*usual }));
        let provider = CryptoProvider { cipher_suites: vec![brief.into()], ..aws_lc_rs::default_provider() };
        let server = ServerConfig::builder_with_provider(Arc::new(provider)).with_protocol_versions(&[TLS13]);
        let server = server.unwrap().with_no_client_auth().with_single_cert(chain.clone(), key.clone_key());
        let (mut server, mut client) = connect(Arc::new(server.unwrap()), client.clone(), WIDE).await;
        let (sent, mut heard) = (pattern(40_000), vec![0; 40_000]);
        for _ in 0..20 {
            let (large, small) = sent.split_at(39_990);
            server.write_all_buf(&mut Buf::chain(large, small)).await.unwrap();
            client.read_exact(&mut heard).await.unwrap();
            assert!(heard == sent);
        }
    }
}

#[tokio::test]
async fn forged_record_ends_the_stream_after_the_genuine_ones_and_the_client_is_told() {
    let (mut server, mut client) = pair(WIDE).await;
    let mut wire = [records(&mut client, b"genuine"), records(&mut client, b"forged")].concat();
    *wire.last_mut().unwrap() ^= 1;
    wire.extend(records(&mut client, b"later"));
    client.get_mut().0.write_all(&wire).await.unwrap();
    let mut heard = Vec::new();
    for _ in 0..2 {
        let error = server.read_to_end(&mut heard).await.unwrap_err();
        assert_eq!((cause(&error), &heard[..]), (&rustls::Error::DecryptError, &b"genuine"[..]));
    }
    assert!(server.write_u8(0).await.is_err());
    server.shutdown().await.unwrap();
    let told = client.read_u8().await.unwrap_err();
    assert_eq!(cause(&told), &rustls::Error::AlertReceived(AlertDescription::BadRecordMac));
}

#[tokio::test]
async fn client_that_has_closed_is_read_no_further_and_still_gets_its_answer() {
    let (mut server, mut client) = pair(WIDE).await;
    let mut wire = records(&mut client, b"question");
    client.get_mut().1.send_close_notify();
    wire.extend(records(&mut client, b"too late"));
    client.get_mut().0.write_all(&wire).await.unwrap();
    let (mut question, mut answer) = (String::new(), String::new());
    server.read_to_string(&mut question).await.unwrap();
    server.write_all(b"answer").await.unwrap();
    server.shutdown().await.unwrap();
    server.shutdown().await.unwrap();
    // This fails without the server's close_notify.
    client.read_to_string(&mut answer).await.unwrap();
    assert_eq!([question, answer], ["question", "answer"]);
}

#[tokio::test]
async fn socket_that_ends_within_a_record_gives_nothing_of_it() {
    let (mut server, mut client) = pair(WIDE).await;
    let wire = [records(&mut client, b"whole"), records(&mut client, b"torn")].concat();
    client.get_mut().0.write_all(&wire[..wire.len() - 1]).await.unwrap();
    drop(client);
    let mut heard = String::new();
    server.read_to_string(&mut heard).await.unwrap();
    assert_eq!(heard, "whole");
}

#[tokio::test]
async fn writes_grow_only_while_the_socket_takes_them_and_one_at_most_stays_behind() {
    let (mut server, mut client) = pair(400_000).await;
    let (large, mut writes) = (pattern(WIDE), Vec::new());
    while let Some(count) = server.write(&large).now_or_never() {
        writes.push(count.unwrap());
    }
    assert_eq!(writes, [&[TLS_OUTPUT_BYTES_MAX; 16][..], &[TLS_BULK_OUTPUT_BYTES_MAX; 3]].concat());
    assert!(server.unsent.len() < TLS_BULK_OUTPUT_BYTES_MAX);
    client.read_exact(&mut vec![0; 200_000]).await.unwrap();
    assert_eq!(server.write(&large).await.unwrap(), TLS_OUTPUT_BYTES_MAX);
}

#[tokio::test]
async fn failed_handshake_names_its_cause_on_both_sides() {
    let (server, client) = configs(TLS13, ClientCertificate::Required);
    let (near, far) = duplex(WIDE);
    let mut server = TlsStream::new(near, server).unwrap();
    let dial = async {
        let connecting = TlsConnector::from(Arc::new(client)).connect("localhost".try_into().unwrap(), far);
        connecting.await?.read_u8().await
    };
    let (refused, told) = tokio::join!(shake_hands(&mut server), dial);
    assert_eq!(cause(&refused.unwrap_err()), &rustls::Error::NoCertificatesPresented);
    assert_eq!(
        cause(&told.unwrap_err()),
        &rustls::Error::AlertReceived(AlertDescription::CertificateRequired)
    );
}

#[tokio::test]
async fn handshake_ends_when_its_message_is_torn_or_endless() {
    let begun = b"\x16\x03\x01\0\x04\x01\0\xff\xff";
    for (fragments, kind) in [(10, io::ErrorKind::UnexpectedEof), (60_000, io::ErrorKind::InvalidData)] {
        let (near, mut far) = duplex(WIDE);
        let mut server = TlsStream::new(near, configs(TLS13, ClientCertificate::Off).0).unwrap();
        far.write_all(&[&begun[..], &b"\x16\x03\x01\0\x01\x03".repeat(fragments)].concat()).await.unwrap();
        far.shutdown().await.unwrap();
        assert_eq!(shake_hands(&mut server).await.unwrap_err().kind(), kind);
    }
}

/// A content type, and bytes that mean something in one of them: alerts, and parts of a KeyUpdate.
fn odd_record() -> impl Strategy<Value = (u8, Vec<u8>)> {
    let known: &[&[u8]] =
        &[b"", b"\x01", b"\x01\0", b"\x01\x5a", b"\x18", b"\0\0\x01", b"\x18\0\0\x01\x01", b"\x01\0\x10\0"];
    let body = prop_oneof![4 => select(known).prop_map(<[u8]>::to_vec), 1 => vec(any::<u8>(), 0..40)];
    (select(&[20, 21, 22, 22, 22, 23, 23, 23, 24][..]), body)
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(25), failure_persistence: None, ..ProptestConfig::default() })]

    /// rustls keeps places in `incomplete`, and would panic if the two disagreed. The reads must not matter, nor writes between them.
    #[test]
    fn client_with_the_keys_may_send_any_records(odd in vec(odd_record(), 1..8), cut in 1..60_usize) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let outcomes = [cut, WIDE].map(|cut| runtime.block_on(tokio::task::unconstrained(hear(&odd, cut))));
        prop_assert_eq!(&outcomes[0], &outcomes[1]);
    }
}

/// What the server reads of these records when they come in pieces of `cut` bytes, and how that ends.
async fn hear(records: &[(u8, Vec<u8>)], cut: usize) -> (Vec<u8>, Option<String>) {
    static CONFIGS: LazyLock<(Arc<ServerConfig>, ClientConfig)> =
        LazyLock::new(|| configs(TLS13, ClientCertificate::Off));
    let (server, mut client) = CONFIGS.clone();
    client.enable_secret_extraction = true;
    let (mut server, client) = connect(server, client, WIDE).await;
    let (mut socket, session) = client.into_inner();
    let suite = session.negotiated_cipher_suite().unwrap().tls13().unwrap();
    let (first, ConnectionTrafficSecrets::Aes256Gcm { key, iv }) =
        session.dangerous_extract_secrets().unwrap().tx
    else {
        panic!("another cipher: {suite:?}");
    };
    let (mut encrypter, mut wire, mut heard) = (suite.aead_alg.encrypter(key, iv), Vec::new(), Vec::new());
    for (number, (kind, body)) in (first..).zip(records) {
        let plain = OutboundPlainMessage {
            typ: (*kind).into(),
            version: ProtocolVersion::TLSv1_2,
            payload: body[..].into(),
        };
        wire.extend(encrypter.encrypt(plain, number).unwrap().encode());
    }
    for piece in wire.chunks(cut) {
        socket.write_all(piece).await.unwrap();
        let _more_or_the_end = server.read_buf(&mut heard).now_or_never();
        assert_eq!(server.write_u8(0).await.is_ok(), server.check().is_ok());
    }
    socket.shutdown().await.unwrap();
    let end = server.read_to_end(&mut heard).await.err().map(|error| error.to_string());
    server.shutdown().await.unwrap();
    (heard, end)
}
