//! Tokens (JWT) on real nodes: logins, their end and renewal, keys from a JWKS URL, and shared secrets.
//!
//! See: docs/operations/tokens.md.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use aws_lc_rs::hmac;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use data_encoding::BASE64URL_NOPAD;
use quorate_tests::access::Administer;
use quorate_tests::raw::{Connect, Packet, Raw, auth_bytes};
use quorate_tests::{Cluster, binary, pause, wait_for};
use serde_json::{Value, json};

const OLD: &str = "marked-secret-old-0123456789abcdef";
const NEW: &str = "marked-secret-new-0123456789abcdef";
const NOT_AUTHORIZED: u8 = 0x87;
const REAUTHENTICATE: u8 = 0x19;

fn now_s() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

fn rfc_3339(seconds: u64) -> String {
    let time = rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(seconds);
    format!("{}T{:02}:{:02}:{:02}Z", time.date(), time.hour(), time.minute(), time.second())
}

fn claims(subject: &str) -> Value {
    json!({ "sub": subject, "exp": now_s() + 3_600 })
}

fn unsigned(header: &Value, claims: &Value) -> String {
    [header, claims].map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes())).join(".")
}

fn hs256(secret: &str, claims: &Value) -> String {
    let text = unsigned(&json!({ "alg": "HS256" }), claims);
    let mac = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes()), text.as_bytes());
    format!("{text}.{}", BASE64URL_NOPAD.encode(mac.as_ref()))
}

/// An Ed25519 key whose `kid` is this number.
struct Signer(u8);

impl Signer {
    fn pair(&self) -> Ed25519KeyPair {
        Ed25519KeyPair::from_seed_unchecked(&[self.0; 32]).unwrap()
    }

    fn jwk(&self) -> Value {
        let x = BASE64URL_NOPAD.encode(self.pair().public_key().as_ref());
        json!({ "kty": "OKP", "crv": "Ed25519", "kid": self.0.to_string(), "x": x })
    }

    fn sign(&self, claims: &Value) -> String {
        let text = unsigned(&json!({ "alg": "EdDSA", "kid": self.0.to_string() }), claims);
        format!("{text}.{}", BASE64URL_NOPAD.encode(self.pair().sign(text.as_bytes()).as_ref()))
    }
}

/// A cluster in `enforce` whose issuer `idp` may publish below each subject's name.
fn enforcing(test: &str, nodes: usize) -> Cluster {
    let cluster = Cluster::start(test, nodes).unwrap();
    cluster.add_role("device", &["allow publish %u/#"]).unwrap();
    cluster.apply(&[("grant", "issuer:idp", json!({ "roles": ["device"] }))]).unwrap();
    cluster.enforce().unwrap();
    cluster
}

fn define(cluster: &Cluster, issuer: Value) -> u64 {
    cluster.apply(&[("issuer", "idp", issuer)]).unwrap()
}

/// Writes the secrets to a file, and returns it with what `quorate issuer fingerprint` prints for it.
fn write_secrets(cluster: &Cluster, secrets: &[&str]) -> (PathBuf, Vec<String>) {
    let file = cluster.dir().join("secrets");
    std::fs::write(&file, secrets.join("\n")).unwrap();
    let mut command = Command::new(binary().unwrap());
    let output = command.args(["issuer", "fingerprint", "--secret-file"]).arg(&file).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    (file, String::from_utf8(output.stdout).unwrap().lines().map(str::to_owned).collect())
}

fn define_with_old_secret(cluster: &Cluster) {
    let (file, fingerprints) = write_secrets(cluster, &[OLD]);
    define(
        cluster,
        json!({ "algorithm": "HS256", "secret_file": file, "secrets": [{ "fingerprint": fingerprints[0] }] }),
    );
}

fn reason(cluster: &Cluster, place: usize, token: &str) -> u8 {
    Raw::reason(cluster.node(place).mqtt_port, &Connect::transient("probe").login("any", token)).unwrap()
}

fn connect(port: u16, client_id: &str, token: &str) -> Raw {
    Raw::connect(port, &Connect::transient(client_id).auth("JWT", token.as_bytes())).unwrap().0
}

fn renew(client: &mut Raw, token: &str) {
    client.send(&auth_bytes(REAUTHENTICATE, "JWT", token.as_bytes())).unwrap();
    assert_eq!(client.read().unwrap(), Some(Packet::Auth { reason: 0, data: Vec::new() }));
}

fn assert_closed(client: &mut Raw) {
    assert_eq!(client.read().unwrap(), Some(Packet::Disconnect { reason: NOT_AUTHORIZED }));
}

/// The value of a metric on each node.
fn metric(cluster: &Cluster, name: &str) -> Vec<f64> {
    (0..cluster.nodes.len()).map(|place| cluster.metric(place, name).unwrap()[""]).collect()
}

fn assert_clean_log(cluster: &Cluster) {
    cluster.check_log().unwrap();
    let log = cluster.log().unwrap();
    assert!(!log.contains("marked-secret") && !log.contains("eyJ"), "{log}");
}

#[test]
fn good_token_gets_its_subjects_rights_and_a_bad_one_is_not_authorized() {
    let cluster = enforcing("tokens-login", 1);
    define_with_old_secret(&cluster);
    let (port, good) = (cluster.node(0).mqtt_port, hs256(OLD, &claims("pump")));
    let by_password = Raw::connect(port, &Connect::transient("a").login("oven", &good)).unwrap().0;
    for mut client in [by_password, connect(port, "b", &good)] {
        client.publish_acked("pump/state", b"on", false).unwrap();
        assert!(client.publish_acked("oven/state", b"on", false).is_err());
    }
    let later = now_s() + 3_600;
    for (what, token) in [
        ("alg none", format!("{}.", unsigned(&json!({ "alg": "none" }), &claims("pump")))),
        ("another algorithm", Signer(1).sign(&claims("pump"))),
        ("another secret", hs256(NEW, &claims("pump"))),
        ("exp as text", hs256(OLD, &json!({ "sub": "pump", "exp": later.to_string() }))),
        ("no exp", hs256(OLD, &json!({ "sub": "pump" }))),
        ("expired", hs256(OLD, &json!({ "sub": "pump", "exp": now_s() - 1 }))),
        ("no sub", hs256(OLD, &json!({ "exp": later }))),
        ("too long", hs256(OLD, &json!({ "sub": "pump", "exp": later, "padding": "x".repeat(25 << 10) }))),
    ] {
        assert_eq!(reason(&cluster, 0, &token), NOT_AUTHORIZED, "{what}");
        let by_auth = Connect::transient("c").auth("JWT", token.as_bytes());
        assert_eq!(Raw::reason(port, &by_auth).unwrap(), NOT_AUTHORIZED, "{what}");
    }
    assert_clean_log(&cluster);
}

#[test]
fn connection_ends_with_its_token_unless_it_is_renewed() {
    let cluster = enforcing("tokens-end", 1);
    define(&cluster, json!({ "algorithm": "EdDSA", "keys": [Signer(1).jwk()] }));
    let (port, end) = (cluster.node(0).mqtt_port, now_s() + 8);
    let short = Signer(1).sign(&json!({ "sub": "pump", "exp": end }));
    let [mut idle, mut renewed, mut changeling] = ["a", "b", "c"].map(|id| connect(port, id, &short));
    renew(&mut renewed, &Signer(1).sign(&claims("pump")));
    changeling.send(&auth_bytes(REAUTHENTICATE, "JWT", Signer(1).sign(&claims("oven")).as_bytes())).unwrap();
    assert_closed(&mut changeling);
    assert!(matches!(idle.read().unwrap(), Some(Packet::Disconnect { reason: 0x80.. })));
    assert!(now_s() >= end);
    renewed.publish_acked("pump/state", b"on", false).unwrap();
    define(&cluster, Value::Null);
    assert_closed(&mut renewed);
    assert_clean_log(&cluster);
}

/// A JWKS server on loopback.
struct KeyServer {
    port: u16,
    state: Arc<KeyServerState>,
    thread: Option<JoinHandle<()>>,
}

#[derive(Default)]
struct KeyServerState {
    /// The whole HTTP response. With an empty one the server keeps the connection open and says nothing.
    response: Mutex<String>,
    requests: AtomicUsize,
    has_ended: AtomicBool,
}

impl KeyServer {
    fn start() -> KeyServer {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let (port, state) = (listener.local_addr().unwrap().port(), Arc::<KeyServerState>::default());
        let shared = state.clone();
        let thread = thread::spawn(move || {
            let mut silent = Vec::new();
            for mut stream in
                listener.incoming().flatten().take_while(|_| !shared.has_ended.load(Ordering::SeqCst))
            {
                BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
                let response = shared.response.lock().unwrap().clone();
                shared.requests.fetch_add(1, Ordering::SeqCst);
                // The node hangs up on an answer that is too long.
                let _ = stream.write_all(response.as_bytes());
                silent.extend(response.is_empty().then_some(stream));
            }
        });
        KeyServer { port, state, thread: Some(thread) }
    }

    fn answer(&self, status: &str, body: &str) {
        *self.state.response.lock().unwrap() =
            format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}", body.len());
    }

    fn offer(&self, signers: &[Signer]) {
        self.answer(
            "200 OK",
            &json!({ "keys": signers.iter().map(Signer::jwk).collect::<Vec<_>>() }).to_string(),
        );
    }

    /// Waits until a node has fetched the present answer and come back for the next.
    fn wait_fetched(&self) {
        let before = self.state.requests.load(Ordering::SeqCst);
        wait_for("two fetches", || (self.state.requests.load(Ordering::SeqCst) >= before + 2).then_some(()))
            .unwrap();
    }
}

impl Drop for KeyServer {
    fn drop(&mut self) {
        self.state.has_ended.store(true, Ordering::SeqCst);
        let _ = TcpStream::connect(("127.0.0.1", self.port));
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

#[test]
fn fetched_keys_reach_every_node_and_stay_while_the_server_is_wrong() {
    let (mut cluster, server) = (enforcing("tokens-jwks", 3), KeyServer::start());
    server.offer(&[Signer(1)]);
    let url = format!("http://127.0.0.1:{}/jwks", server.port);
    let issuer = json!({ "algorithm": "EdDSA", "jwks_url": url, "jwks_every": "1s" });
    let revision = define(&cluster, issuer.clone());
    let [first, second] = [1, 2].map(|id| Signer(id).sign(&claims("pump")));
    for place in 0..3 {
        wait_for("the first key", || (reason(&cluster, place, &first) == 0).then_some(())).unwrap();
    }
    let mut client = connect(cluster.node(1).mqtt_port, "a", &first);
    server.wait_fetched();
    assert_eq!(define(&cluster, issuer), revision + 1, "only the first fetch changes anything");

    let oversized = json!({ "keys": [Signer(2).jwk()], "padding": "x".repeat(256 << 10) }).to_string();
    for (status, body, logged) in [
        ("500 Internal Server Error", "", "answered 500"),
        ("200 OK", "<html>", "is not JSON"),
        ("200 OK", r#"{"keys":[]}"#, "no public key for EdDSA"),
        ("200 OK", &oversized, "is longer than"),
        ("", "", "no complete answer"),
    ] {
        match status {
            "" => server.state.response.lock().unwrap().clear(),
            _ => server.answer(status, body),
        }
        wait_for(logged, || cluster.log().unwrap().contains(logged).then_some(())).unwrap();
        assert_eq!(reason(&cluster, 2, &first), 0, "{logged}");
    }
    assert_eq!(reason(&cluster, 2, &second), NOT_AUTHORIZED);
    client.publish_acked("pump/state", b"on", false).unwrap();
    let failing = |cluster: &Cluster| metric(cluster, "quorate_jwks_fetches_failing");
    wait_for("one node to fail", || (failing(&cluster).iter().sum::<f64>() == 1.0).then_some(())).unwrap();

    server.offer(&[Signer(2)]);
    assert_closed(&mut client);
    assert_eq!([reason(&cluster, 1, &first), reason(&cluster, 1, &second)], [NOT_AUTHORIZED, 0]);
    wait_for("no node to fail", || (failing(&cluster) == [0.0; 3]).then_some(())).unwrap();
    assert_clean_log(&cluster);

    let fetcher =
        metric(&cluster, "quorate_jwks_failures_total").iter().position(|count| *count > 0.0).unwrap();
    cluster.stop(fetcher).unwrap();
    server.offer(&[Signer(1)]);
    let login = Connect::transient("b").login("any", &first);
    let port = cluster.node((fetcher + 1) % 3).mqtt_port;
    wait_for("the next leader to fetch", || Raw::reason(port, &login).ok().filter(|reason| *reason == 0))
        .unwrap();
}

/// Publishes until `stop`, on one connection that renews its token and on a new connection each time. Any failure panics.
fn publish_all_along(port: u16, secret: &Mutex<&str>, stop: &AtomicBool, rounds: &AtomicUsize) {
    let token = || hs256(*secret.lock().unwrap(), &claims("pump"));
    let mut lasting = connect(port, &format!("lasting-{port}"), &token());
    while !stop.load(Ordering::SeqCst) {
        renew(&mut lasting, &token());
        let mut brief = connect(port, &format!("brief-{port}"), &token());
        for client in [&mut lasting, &mut brief] {
            (0..10).for_each(|_| client.publish_acked("pump/state", b"on", false).unwrap());
        }
        brief.disconnect().unwrap();
        rounds.fetch_add(1, Ordering::SeqCst);
        pause();
    }
}

/// Ends the load, also when an assertion fails.
struct StopOnDrop<'a>(&'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

#[test]
fn rotation_under_load_fails_no_publish_and_ends_the_old_secret() {
    let cluster = enforcing("tokens-rotation", 3);
    define_with_old_secret(&cluster);
    let (signing, stop, rounds) = (Mutex::new(OLD), AtomicBool::new(false), [0; 3].map(AtomicUsize::new));
    let old = hs256(OLD, &claims("pump"));
    let under_load = || {
        for (place, done) in rounds.iter().enumerate() {
            let before = done.load(Ordering::SeqCst);
            wait_for("publishes", || (done.load(Ordering::SeqCst) >= before + 3).then_some(())).unwrap();
            assert_eq!(cluster.get(place, "/readyz").unwrap().0, 200);
        }
    };
    thread::scope(|scope| {
        let _stop = StopOnDrop(&stop);
        for (node, rounds) in cluster.nodes.iter().zip(&rounds) {
            scope.spawn(|| publish_all_along(node.mqtt_port, &signing, &stop, rounds));
        }
        let mut stragglers: Vec<Raw> =
            cluster.nodes.iter().map(|node| connect(node.mqtt_port, &node.name, &old)).collect();
        under_load();
        let (file, fingerprints) = write_secrets(&cluster, &[OLD, NEW]);
        let issuer =
            |secrets: Value| json!({ "algorithm": "HS256", "secret_file": file, "secrets": secrets });
        let new = json!({ "fingerprint": fingerprints[1] });
        define(&cluster, issuer(json!([{ "fingerprint": fingerprints[0] }, new])));
        *signing.lock().unwrap() = NEW;
        under_load();
        for straggler in &mut stragglers {
            straggler.publish_acked("pump/state", b"on", false).unwrap();
        }
        let end = now_s() + 2;
        define(&cluster, issuer(json!([{ "fingerprint": fingerprints[0], "until": rfc_3339(end) }, new])));
        for (place, straggler) in stragglers.iter_mut().enumerate() {
            assert!(matches!(straggler.read().unwrap(), Some(Packet::Disconnect { reason: 0x80.. })));
            assert!(now_s() >= end);
            assert_eq!(reason(&cluster, place, &old), NOT_AUTHORIZED);
        }
        write_secrets(&cluster, &[NEW]);
        under_load();
        define(&cluster, issuer(json!([new])));
        under_load();
    });
    assert_eq!(metric(&cluster, "quorate_token_secrets_differing"), [0.0; 3]);
    assert_clean_log(&cluster);
}

/// Starts a node again with this `JWT_SECRET`.
fn restart_with_secret(cluster: &mut Cluster, place: usize, secret: &str) {
    let (text, script) = (cluster.dir().join("script.txt"), cluster.dir().join(format!("start-{place}")));
    let program: &Path = binary().unwrap();
    std::fs::write(&text, format!("#!/bin/sh\nJWT_SECRET={secret} exec '{}' \"$@\"\n", program.display()))
        .unwrap();
    cluster.stop(place).unwrap();
    // If this process wrote the script, a child of another test could inherit it open, and it could not be run.
    assert!(Command::new("install").arg(&text).arg(&script).status().unwrap().success());
    cluster.restart_with(place, &script).unwrap();
}

#[test]
fn node_with_another_secret_is_not_ready_unless_no_node_has_the_right_one() {
    let mut cluster = enforcing("tokens-differing", 3);
    let (_, fingerprints) = write_secrets(&cluster, &[OLD]);
    define(&cluster, json!({ "algorithm": "HS256", "secrets": [{ "fingerprint": fingerprints[0] }] }));
    let differing = |cluster: &Cluster| metric(cluster, "quorate_token_secrets_differing");
    wait_for("all nodes to lack the secret", || (differing(&cluster) == [1.0; 3]).then_some(())).unwrap();
    (0..3).for_each(|place| cluster.wait_ready(place).unwrap());

    for place in 0..2 {
        restart_with_secret(&mut cluster, place, OLD);
        cluster.wait_ready(place).unwrap();
    }
    restart_with_secret(&mut cluster, 2, NEW);
    let failed = wait_for("only the secret to be wrong", || {
        let (status, body) = cluster.get(2, "/readyz").ok()?;
        assert_eq!(status, 503, "{body}");
        let readiness: quorate_api::Readiness = serde_json::from_str(&body).ok()?;
        let failed: Vec<_> = readiness.failed().cloned().collect();
        failed.iter().map(|clause| clause.name.as_str()).eq(["token_secrets"]).then_some(failed)
    });
    let said = failed.unwrap().remove(0).reason;
    assert!(said.contains(&fingerprints[0]) && said.contains("JWT_SECRET"), "{said}");
    assert_eq!(differing(&cluster), [0.0, 0.0, 1.0]);
    let [old, new] = [OLD, NEW].map(|secret| hs256(secret, &claims("pump")));
    assert_eq!(reason(&cluster, 0, &old), 0);
    assert_eq!([reason(&cluster, 2, &old), reason(&cluster, 2, &new)], [NOT_AUTHORIZED; 2]);

    restart_with_secret(&mut cluster, 2, OLD);
    cluster.wait_ready(2).unwrap();
    assert_eq!(reason(&cluster, 2, &old), 0);
    assert_clean_log(&cluster);
}
