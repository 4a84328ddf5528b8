//! Logins on the real binary: passwords, SCRAM and tokens, the quota of connections, and what operators see of refusals.

use std::time::{Duration, Instant};

use quorate_tests::access::Administer;
use quorate_tests::raw::{Connect, Packet, Raw, auth_bytes};
use quorate_tests::{Cluster, Serve, wait_for};
use serde_json::{Value, json};

const SCRAM: &str = "SCRAM-SHA-256";

const PUBLIC_KEY: &str = "-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEAes0zVfSB6Cb+6wAAP9kiw+iA0m0HAz6gxJLaPxxYivQ=\n-----END PUBLIC KEY-----\n";

/// `{"alg":"EdDSA"}` and `{"sub":"ada","exp":4102444800}`.
const CLAIMS: &str = "eyJhbGciOiJFZERTQSJ9.eyJzdWIiOiJhZGEiLCJleHAiOjQxMDI0NDQ4MDB9";

/// Of `CLAIMS`, by `openssl pkeyutl -sign -rawin`.
const SIGNATURE: &str =
    "pwwj7KAFHKioAA_amnbp3JitLfRQSFO9-75XnsnbzrzrEmye5y2MvdNAbav7DqngXJQsEMuCwSctsjfeNKXFBg";

/// Of `CLAIMS` followed by 8,150 times three spaces.
const LARGE_SIGNATURE: &str =
    "C9FyLyx1TEA3ToYIPDz8-NLZ27VuBNb2Q-CL3o_-VUF5kkE32rvK2-o_YX5gorz2S58Q9Gb31j1pU2VHPrKBDw";

/// A node in this mode, with the role `sensor`.
fn node(test: &str, mode: &str) -> Serve {
    let mut serve = Serve::new(test).unwrap();
    serve.start(&format!("[[listener]]\nbind = \"127.0.0.1:{}\"\n", serve.port)).unwrap();
    serve.add_role("sensor", &["allow publish plant/%u/#"]).unwrap();
    serve.set_mode(mode).unwrap();
    serve
}

fn login(user: &str, password: &str) -> Connect {
    Connect::transient(&format!("of-{user}")).login(user, password)
}

fn metric(serve: &Serve, series: &str) -> u64 {
    let text = serve.call("GET /metrics", &Value::Null).unwrap().body;
    let value = text.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("no {series} in {text}")).parse().unwrap()
}

/// The rows of `policy report`, sorted: user, action, topic, whether enforced, count.
fn refusals(serve: &Serve) -> Vec<String> {
    let report = serve.demand("GET /v1/policy/report", &Value::Null).unwrap();
    let line = |row: &Value| ["user", "action", "topic", "enforced", "count"].map(|key| row[key].to_string());
    let rows = report["refusals"].as_array().unwrap().iter();
    let mut lines: Vec<String> = rows.map(|row| line(row).join(" ").replace('"', "")).collect();
    lines.sort();
    lines
}

fn wait_for_log(serve: &Serve, words: &str) {
    wait_for(words, || serve.log().unwrap().contains(words).then_some(())).unwrap();
}

#[test]
fn wrong_password_unknown_user_and_disabled_user_get_the_same_late_answer() {
    let serve = node("same-answer", "enforce");
    let secret = serve.add_user("bob", &["sensor"]).unwrap();
    let former = serve.add_user("eve", &["sensor"]).unwrap();
    serve.apply(&[("user", "eve", json!({ "disabled": true }))]).unwrap();
    assert_eq!(Raw::reason(serve.port, &login("bob", &secret)).unwrap(), 0);
    let answers = [login("bob", &former), login("nobody", &secret), login("eve", &former)].map(|connect| {
        let began = Instant::now();
        let answer = Raw::refusal(serve.port, &connect).unwrap();
        assert!(began.elapsed() >= Duration::from_millis(500), "{}", connect.client_id);
        answer
    });
    assert_eq!(answers[0][3], 0x86);
    assert!(answers.iter().all(|answer| *answer == answers[0]), "{answers:?}");

    assert_eq!(refusals(&serve), ["bob connect  true 1", "eve connect  true 1", "nobody connect  true 1"]);
    assert_eq!(metric(&serve, r#"quorate_logins_total{method="password",result="failed"}"#), 3);
    assert_eq!(metric(&serve, r#"quorate_access_mode{mode="enforce"}"#), 1);
    for cause in ["the password is wrong", "the user does not exist", "the user is disabled"] {
        wait_for_log(&serve, cause);
    }
    let log = serve.log().unwrap();
    assert!(!log.contains(&secret) && !log.contains(&former), "{log}");
}

#[test]
fn chosen_password_is_hashed_once_until_it_changes() {
    let serve = node("hashed-once", "enforce");
    serve.add_user_with_password("bob", &["sensor"], "correct horse").unwrap();
    let last_use =
        || serve.demand("GET /v1/users/bob", &Value::Null).unwrap()["credentials"][0]["last_used"].clone();
    assert_eq!(last_use(), Value::Null);
    let mut clients: Vec<Raw> = (0..20).map(|_| Raw::open(serve.port).unwrap()).collect();
    for (number, client) in clients.iter_mut().enumerate() {
        client
            .send(&Connect::transient(&format!("c{number}")).login("bob", "correct horse").encode())
            .unwrap();
    }
    for client in &mut clients {
        assert_eq!(client.read().unwrap(), Some(Packet::Connack { present: false, reason: 0 }));
    }
    assert_eq!(Raw::reason(serve.port, &login("bob", "correct horse")).unwrap(), 0);
    assert_eq!(metric(&serve, "quorate_slow_password_hashes_total"), 1);
    assert!(last_use().is_string());

    serve.add_user_with_password("bob", &["sensor"], "battery staple").unwrap();
    assert_eq!(Raw::reason(serve.port, &login("bob", "correct horse")).unwrap(), 0x86);
    assert_eq!(Raw::reason(serve.port, &login("bob", "battery staple")).unwrap(), 0);
}

#[test]
fn idle_connection_of_a_disabled_user_is_closed_with_its_cause() {
    let serve = node("idle", "enforce");
    let [mut bob, mut ada] = ["bob", "ada"].map(|user| {
        let secret = serve.add_user(user, &["sensor"]).unwrap();
        Raw::connect(serve.port, &login(user, &secret)).unwrap().0
    });
    let revision = serve.apply(&[("user", "bob", json!({ "disabled": true }))]).unwrap();
    assert_eq!(bob.read().unwrap(), Some(Packet::Disconnect { reason: 0x87 }));
    ada.publish_acked("plant/ada/state", b"on", false).unwrap();
    wait_for_log(&serve, "access control ended it with 0x87 (Not authorized): the user is disabled");
    assert_eq!(metric(&serve, r#"quorate_disconnects_total{cause="denied"}"#), 1);
    assert_eq!(metric(&serve, "quorate_definitions_revision"), revision);
}

#[test]
fn quota_of_connections_counts_open_ones_and_allows_a_takeover() {
    let serve = node("quota", "enforce");
    let secret = serve.add_user("bob", &["sensor"]).unwrap();
    let client = |client_id| Connect::transient(client_id).login("bob", &secret);
    let mut first = Raw::connect(serve.port, &client("a")).unwrap().0;
    let limited = json!({ "rules": ["allow publish plant/%u/#"], "connections_max": 1 });
    serve.apply(&[("role", "sensor", limited)]).unwrap();
    first.publish_acked("plant/bob/state", b"on", false).unwrap();
    assert!(Raw::is_turned_away(serve.port, &client("b")));
    assert_eq!(refusals(&serve), ["bob connect  true 1"]);
    let successor = Raw::connect(serve.port, &client("a")).unwrap().0;
    assert!(Raw::is_turned_away(serve.port, &client("b")));
    successor.disconnect().unwrap();
    wait_for("the seat to be free", || Raw::connect(serve.port, &client("b")).ok()).unwrap();
}

/// Each change makes every connection check its rights again, also one that has just logged in.
#[test]
fn quota_of_connections_holds_while_the_definitions_change() {
    let serve = node("quota-changes", "enforce");
    serve.apply(&[("role", "sensor", json!({ "connections_max": 1 }))]).unwrap();
    let secret = serve.add_user("bob", &["sensor"]).unwrap();
    let client = |client_id| Connect::transient(client_id).login("bob", &secret);
    let _first = Raw::connect(serve.port, &client("a")).unwrap();
    std::thread::scope(|scope| {
        let logins = scope.spawn(|| (0..1_000).all(|_| Raw::is_turned_away(serve.port, &client("b"))));
        for number in (0..u32::MAX).take_while(|_| !logins.is_finished()) {
            serve.add_role("other", &[&format!("allow publish other/{number}")]).unwrap();
        }
        assert!(logins.join().unwrap(), "a second client was not turned away");
    });
    assert!(refusals(&serve)[0].starts_with("bob connect  true "));
}

#[test]
fn report_refuses_nothing_and_lists_and_logs_what_enforce_would_refuse() {
    let serve = node("report", "report");
    let secret = serve.add_user("bob", &["sensor"]).unwrap();
    assert_eq!(Raw::reason(serve.port, &login("nobody", "x")).unwrap(), 0);
    let mut bob = Raw::connect(serve.port, &login("bob", &secret)).unwrap().0;
    for topic in ["plant/bob/state", "plant/ada/state", "plant/ada/state"] {
        bob.publish_acked(topic, b"on", false).unwrap();
    }
    assert_eq!(refusals(&serve), ["bob publish plant/ada/state false 2", "nobody connect  false 1"]);
    assert_eq!(metric(&serve, r#"quorate_access_denials_total{action="publish",outcome="reported"}"#), 2);
    wait_for_log(&serve, "the access policy denied actions");
    assert!(!serve.log().unwrap().contains("plant/ada"));
}

#[test]
fn token_up_to_32_kib_counts_as_password_and_by_auth() {
    let serve = node("tokens", "enforce");
    let issuer = json!({ "algorithm": "EdDSA", "keys": [PUBLIC_KEY] });
    serve
        .apply(&[("issuer", "corp", issuer), ("grant", "issuer:corp", json!({ "roles": ["sensor"] }))])
        .unwrap();
    let small = format!("{CLAIMS}.{SIGNATURE}");
    let large = format!("{CLAIMS}{}.{LARGE_SIGNATURE}", "ICAg".repeat(8_150));
    let by_auth = |token: &str| Connect::transient("by-auth").auth("JWT", token.as_bytes());
    for connect in [login("any", &small), login("any", &large), by_auth(&large)] {
        Raw::connect(serve.port, &connect).unwrap().0.publish_acked("plant/ada/state", b"on", false).unwrap();
    }
    let forged = format!("{CLAIMS}.{LARGE_SIGNATURE}");
    let oversized = format!("{CLAIMS}{}.{SIGNATURE}", "ICAg".repeat(9_000));
    for connect in [login("any", &forged), login("any", &oversized), by_auth(&forged)] {
        assert_eq!(Raw::reason(serve.port, &connect).unwrap(), 0x87);
    }

    let mut client = Raw::connect(serve.port, &by_auth(&small)).unwrap().0;
    client.send(&auth_bytes(0x19, "JWT", large.as_bytes())).unwrap();
    assert!(matches!(client.read().unwrap(), Some(Packet::Auth { reason: 0, .. })));
    client.send(&auth_bytes(0x19, "JWT", forged.as_bytes())).unwrap();
    assert_eq!(client.read().unwrap(), Some(Packet::Disconnect { reason: 0x87 }));
}

#[test]
fn scram_gives_an_unknown_user_the_same_salt_on_every_node() {
    let cluster = Cluster::start("decoys", 3).unwrap();
    cluster.enforce().unwrap();
    let salts = [0, 1, 2].map(|place| {
        let mut client = Raw::open(cluster.node(place).mqtt_port).unwrap();
        client.send(&Connect::transient("c").auth(SCRAM, b"n,,n=nobody,r=abc").encode()).unwrap();
        let Some(Packet::Auth { reason: 0x18, data }) = client.read().unwrap() else {
            panic!("no challenge")
        };
        let challenge = String::from_utf8(data).unwrap();
        let (nonce, salt) = challenge.split_once(',').unwrap();
        let last = format!("c=biws,{nonce},p={}=", "A".repeat(43));
        client.send(&auth_bytes(0x18, SCRAM, last.as_bytes())).unwrap();
        assert_eq!(client.read().unwrap(), Some(Packet::Connack { present: false, reason: 0x86 }));
        salt.to_owned()
    });
    assert!(salts.iter().all(|salt| *salt == salts[0]), "{salts:?}");
    cluster.check_log().unwrap();
}

#[test]
fn flapping_client_becomes_an_event() {
    let serve = node("flapping", "open");
    for _ in 0..15 {
        let mut client = Raw::connect(serve.port, &Connect::transient("pump-7")).unwrap().0;
        client.send(b"\xe0\0").unwrap();
        assert_eq!(client.read().unwrap(), None);
    }
    let events = || serve.call("GET /v1/events", &Value::Null).unwrap().body;
    let events =
        wait_for("the event", || Some(events()).filter(|body| body.contains("client_flapping"))).unwrap();
    assert!(events.contains("pump-7") && events.contains("from 127.0.0.1:"), "{events}");
}
