//! Secrets are used in every way, rightly and wrongly, with all diagnostics on. None may be found in anything that the
//! program writes: logs, metrics, traces, records, data files, backups, answers, error messages and argument lists.
//!
//! Owns: the search. Each place is also searched for a harmless word that must be there, so that an empty or unreadable place
//! cannot pass. Does not: search the one answer that hands a new secret to its owner.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Output};
use std::sync::{Arc, Mutex};

use data_encoding::{BASE64_NOPAD, HEXLOWER, HEXUPPER};
use quorate_tests::access::{Administer, change};
use quorate_tests::credentials::{self, add_issuer, claims, scram_login};
use quorate_tests::raw::{Connect, Packet, Raw, Will, auth_bytes};
use quorate_tests::{Cluster, http, wait_for};
use serde_json::{Value, json};

/// Part of every secret that the test chooses.
const MARK: &str = "mArKeDsEcReT";

/// The client identifier of all logins, which the traces follow.
const CLIENT: &str = "traced-client";

fn marked(purpose: &str) -> String {
    format!("{MARK}-{purpose}-0123456789abcdef0123456789")
}

/// The secrets so far, and what must not contain them.
struct Search<'a> {
    cluster: &'a Cluster,
    secrets: Vec<(String, String)>,
    places: Vec<(String, Vec<u8>)>,
}

impl Search<'_> {
    fn secret(&mut self, name: &str, secret: &str) -> String {
        assert!(secret.len() >= MARK.len(), "{name} is {secret:?}");
        self.secrets.push((name.to_owned(), secret.to_owned()));
        secret.to_owned()
    }

    fn place(&mut self, name: &str, content: impl Into<Vec<u8>>, must_have: &str) {
        let content = content.into();
        let text = String::from_utf8_lossy(&content);
        assert!(text.contains(must_have), "{name} lacks {must_have:?}: {text:.3000}");
        self.places.push((name.to_owned(), content));
    }

    fn file(&self, name: &str, text: &str) {
        std::fs::write(self.cluster.dir().join(name), text).unwrap();
    }

    fn start(&mut self, line: &str) -> Child {
        let is_local = ["pub", "sub", "doctor", "issuer", "config"].iter().any(|name| line.starts_with(name));
        let admin =
            if is_local { String::new() } else { format!("--admin http://{}", self.cluster.node(0).admin) };
        self.cluster.spawn(&format!("{line} {admin}")).unwrap()
    }

    fn run(&mut self, line: &str) -> Output {
        let output = self.start(line).wait_with_output().unwrap();
        self.place(&format!("the messages of `{line}`"), output.stderr.clone(), "");
        output
    }

    fn succeed(&mut self, line: &str) {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {output:?}");
        self.place(&format!("the output of `{line}`"), output.stdout, "");
    }

    fn fail(&mut self, line: &str) {
        let output = self.run(line);
        assert!(!output.status.success() && !output.stderr.is_empty(), "{line}: {output:?}");
        self.place(&format!("the output of `{line}`"), output.stdout, "");
    }

    /// Runs a command whose output is a new secret.
    fn obtain(&mut self, line: &str) -> String {
        let output = self.run(line);
        assert!(output.status.success(), "{line}: {output:?}");
        self.secret(&format!("the secret from `{line}`"), String::from_utf8(output.stdout).unwrap().trim())
    }

    fn findings(&self) -> Vec<String> {
        let mut findings = Vec::new();
        for (place, content) in &self.places {
            let text = String::from_utf8_lossy(content);
            for (name, secret) in &self.secrets {
                let Some(at) = spellings(secret).iter().find_map(|spelling| text.find(spelling)) else {
                    continue;
                };
                let before = (at.saturating_sub(200)..at).find(|at| text.is_char_boundary(*at)).unwrap_or(at);
                findings.push(format!("{name} is in {place}: {:?}", format!("{:.300}", &text[before..])));
            }
        }
        findings
    }
}

/// The ways in which a program might write a secret: as text, as numbers, and in Base64 at any offset.
fn spellings(secret: &str) -> Vec<String> {
    let bytes = secret.as_bytes();
    let numbers: Vec<String> = bytes.iter().map(u8::to_string).collect();
    let whole_triples =
        |skipped: usize| BASE64_NOPAD.encode(&bytes[skipped..][..(bytes.len() - skipped) / 3 * 3]);
    let plain = [
        secret.to_owned(),
        HEXLOWER.encode(bytes),
        HEXUPPER.encode(bytes),
        numbers.join(", "),
        numbers.join(","),
    ];
    plain.into_iter().chain((0..3).map(whole_triples)).collect()
}

/// Starts a trace collector that keeps all it gets. Its thread ends with the test's process.
fn collector() -> (u16, Arc<Mutex<Vec<u8>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, collected) = (listener.local_addr().unwrap().port(), Arc::<Mutex<Vec<u8>>>::default());
    let kept = Arc::clone(&collected);
    let take = move |mut stream: TcpStream| -> Option<()> {
        let (mut reader, mut head) = (BufReader::new(&stream), String::new());
        while !head.ends_with("\r\n\r\n") {
            reader.read_line(&mut head).ok().filter(|count| *count > 0)?;
        }
        let length = head
            .to_lowercase()
            .lines()
            .find_map(|line| line.strip_prefix("content-length: ")?.parse().ok())?;
        let mut request = head.into_bytes();
        reader.take(length).read_to_end(&mut request).ok()?;
        kept.lock().unwrap().extend(request);
        stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n").ok()
    };
    std::thread::spawn(move || listener.incoming().flatten().for_each(|stream| _ = take(stream)));
    (port, collected)
}

fn talkative_cluster(collector_port: u16) -> Cluster {
    let mut cluster = Cluster::start("secrets", 3).unwrap();
    (0..3).for_each(|place| cluster.stop(place).unwrap());
    let telemetry =
        format!("[telemetry]\notlp_endpoint = \"http://127.0.0.1:{collector_port}\"\nsample_ratio = 1.0\n");
    for place in 0..3 {
        let change = |text: String| text.replace("[log]\n", "[log]\nlevel = \"trace\"\n") + &telemetry;
        cluster.configure(place, change).unwrap();
        cluster.restart(place).unwrap();
    }
    (0..3).for_each(|place| cluster.wait_ready(place).unwrap());
    cluster
}

/// Logs in by every method, with right and wrong secrets.
fn log_in(search: &mut Search, generated: &str, expects_refusals: bool) {
    let port = search.cluster.node(0).mqtt_port;
    let will = Will { topic: "plant/will".into(), payload: b"gone".to_vec(), delay_s: 0 };
    let base = Connect { will: Some(will), ..Connect::transient(CLIENT) };
    let token = credentials::token(&marked("shared"), &claims("device"));
    let forged = credentials::token(&marked("forged"), &claims("device"));
    for token in [&token, &forged] {
        search.secret("the signature of a token", token.rsplit('.').next().unwrap());
    }
    for connect in [
        base.clone().login("chosen", &marked("password")),
        base.clone().login("from-file", &marked("password-file")),
        base.clone().login("generated", generated),
        base.clone().login("device", &token),
        base.clone().auth("JWT", token.as_bytes()),
    ] {
        // The identifier belongs to the previous user until the node has seen that connection end.
        let (mut raw, _) = wait_for("a login", || Raw::connect(port, &connect).ok()).unwrap();
        raw.publish_acked("plant/state", b"harmless-payload", true).unwrap();
        assert_eq!(raw.publish_acked("forbidden", b"", false).is_err(), expects_refusals);
        if connect.auth.is_some() {
            raw.send(&auth_bytes(0x19, "JWT", token.as_bytes())).unwrap();
            assert!(matches!(raw.read().unwrap(), Some(Packet::Auth { reason: 0, .. })));
            raw.send(&auth_bytes(0x19, "JWT", forged.as_bytes())).unwrap();
            raw.read().unwrap();
        }
    }
    let wrong = marked("wrong");
    let mistakes = [
        base.clone().login("chosen", &wrong),
        base.clone().login("generated", &wrong),
        base.clone().login("unknown", &wrong),
        base.clone().login("device", &forged),
        base.clone().auth("JWT", forged.as_bytes()),
        base.clone().auth("JWT", wrong.as_bytes()),
        base.clone().auth("PLAIN", wrong.as_bytes()),
        base.clone().auth(credentials::SCRAM, wrong.as_bytes()),
    ];
    for connect in mistakes.iter().filter(|_| expects_refusals) {
        search.place("a refusing CONNACK", Raw::refusal(port, connect).unwrap(), " ");
    }
    for connect in mistakes.iter().filter(|_| !expects_refusals) {
        Raw::reason(port, connect).unwrap();
    }
    // A byte too many makes the CONNECT malformed.
    let mut malformed = Connect::transient(CLIENT).login("chosen", &marked("password")).encode();
    malformed[1] += 1;
    malformed.push(0);
    let mut raw = Raw::open(port).unwrap();
    raw.send(&malformed).unwrap();
    raw.wait_for_end(|| false);
    for (password, is_right) in [(generated, true), (&wrong, false)] {
        let (reason, proof) = wait_for("the identifier to be free", || {
            Some(scram_login(port, CLIENT, "generated", password).unwrap())
                .filter(|(reason, _)| *reason != 0x85)
        })
        .unwrap();
        assert!(!expects_refusals || (reason == 0) == is_right, "SCRAM gave {reason:#04x}");
        search.secret("a SCRAM proof", &proof);
    }
}

/// Puts secrets where people put them by mistake: into files, requests and headers.
fn make_mistakes(search: &mut Search) {
    let secret = marked("mistake");
    for text in [
        format!("[user.a]\npassword = \"{secret}\"\n"),
        format!("[user.a]\npassword = \"{secret}\n"),
        format!("[user.a]\npassword = {secret}\n"),
        format!("[user.a]\npasword = \"{secret}\"\n"),
        format!("[user.a]\npassword_file = \"{secret}\"\n"),
        format!("[user.a]\npassword_variable = \"{secret}\"\n"),
        format!("[user.a]\ncredentials = [\"{secret}\"]\n"),
        format!("[user.a]\ncredentials = [{{ verifier = \"{secret}\" }}]\n"),
        format!("[user.a]\ncredentials = [{{ verifier = \"$7$101${secret}\", until = 5 }}]\n"),
        format!("[issuer.a]\nalgorithm = \"HS256\"\nsecret = \"{secret}\"\n"),
        format!("[issuer.a]\nalgorithm = \"HS256\"\nsecrets = [\"{secret}\"]\n"),
        format!("[issuer.a]\nalgorithm = \"HS256\"\nsecrets = [{{ fingerprint = \"{secret}\" }}]\n"),
        format!("[issuer.a]\nalgorithm = \"RS256\"\nkeys = [\"{secret}\"]\n"),
        format!("[issuer.a]\nalgorithm = \"RS256\"\njwks_url = \"http://a:{secret}@127.0.0.1/\"\n"),
        format!("[token.a]\nrole = \"admin\"\nhash = \"{secret}\"\n"),
        format!("{secret}\n"),
    ] {
        let name = format!("broken-{}.toml", search.places.len());
        search.file(&name, &text);
        search.fail(&format!("apply {name}"));
    }
    search.file("plain.passwords", &format!("plain:{secret}\n{secret}\n"));
    let imported = search.run("policy import mosquitto --password-file plain.passwords --dry-run");
    search.place("the report of an import", imported.stdout, "");
    search.file("wrong.token", &secret);
    search.fail("status --token-file wrong.token");
    search.file("short.secret", MARK);
    search.fail("issuer fingerprint --secret-file short.secret");

    for (line, body) in [
        ("POST /v1/users", json!({ "names": ["chosen"], "password": secret })),
        ("POST /v1/users", json!({ "names": ["a"], "password": [secret] })),
        ("POST /v1/users", json!({ "names": ["a"], "pasword": secret })),
        ("POST /v1/users/unknown/rotate", json!({ "overlap_s": 0, "password": secret })),
        ("POST /v1/definitions", change(&[("user", "a", json!({ "password": secret, "roles": 5 }))])),
        ("POST /v1/definitions", change(&[("user", "a", json!({ "password": { "is": secret } }))])),
    ] {
        let answer = search.cluster.call(line, &body).unwrap();
        assert!(answer.status >= 400, "{line} {body}: {answer:?}");
        search.place(&format!("the refusal of {line}"), answer.head + &answer.body, "error");
    }
    let admin = &search.cluster.node(0).admin;
    let cut_short = format!("{{\"names\": [\"a\"], \"password\": \"{secret}");
    let answer = search.cluster.request(0, "POST", "/v1/users", &cut_short).unwrap();
    search.place("the refusal of half a body", answer.1, "error");
    for value in [format!("Bearer {secret}"), format!("Basic {secret}"), secret] {
        let answer = http::request(admin, "GET /v1/definitions", &[("Authorization", &value)], "").unwrap();
        search.place("the refusal of a wrong token", answer.head + &answer.body, " 401 ");
    }
}

/// Reads everything that a node tells an administrator.
fn ask_everything(search: &mut Search) {
    for place in 0..3 {
        for (path, must_have) in [
            ("/metrics", "quorate_logins_total"),
            ("/readyz", ""),
            ("/v1/why", ""),
            ("/v1/events", ""),
            ("/v1/sessions", ""),
            ("/v1/definitions", "chosen"),
            ("/v1/definitions/log", "chosen"),
            ("/v1/users/generated", "credentials"),
            ("/v1/policy/report", "forbidden"),
            ("/v1/whoami", "admin"),
        ] {
            let (status, body) = search.cluster.get(place, path).unwrap();
            assert_eq!(status, 200, "{path}: {body}");
            search.place(path, body, must_have);
        }
    }
    for line in [
        "status",
        "events",
        "policy show",
        "policy log",
        "policy report",
        "user list",
        "user show chosen",
        "token list",
    ] {
        search.succeed(line);
    }
    let doctor = search.run("doctor --config n1/quorate.toml");
    search.place("the findings of doctor", doctor.stdout, "");
    search.succeed("backup all.backup");
    search.place("a backup", std::fs::read(search.cluster.dir().join("all.backup")).unwrap(), "from-file");
}

fn arguments(search: &mut Search, pid: u32) {
    let read = || std::fs::read(format!("/proc/{pid}/cmdline")).ok().filter(|line| !line.is_empty());
    search.place("an argument list", wait_for("an argument list", read).unwrap(), "quorate");
}

fn end(search: &mut Search, name: &str, child: Child, must_have: &str) {
    arguments(search, child.id());
    assert!(Command::new("kill").arg(child.id().to_string()).status().unwrap().success());
    let output = child.wait_with_output().unwrap();
    search.place(name, [output.stdout, output.stderr].concat(), must_have);
}

fn files_below(folder: &Path) -> Vec<u8> {
    let read =
        |path: &Path| if path.is_dir() { files_below(path) } else { std::fs::read(path).unwrap_or_default() };
    let mut bytes = Vec::new();
    for entry in std::fs::read_dir(folder).into_iter().flatten().flatten() {
        let mut content = read(&entry.path());
        // Log segments are allocated in advance.
        content.truncate(
            content
                .rchunks(4096)
                .position(|chunk| *chunk != [0; 4096])
                .map_or(0, |empty| content.len() - empty * 4096),
        );
        bytes.extend(content);
    }
    bytes
}

#[test]
fn marked_secrets_are_found_nowhere() {
    let (collector_port, spans) = collector();
    let cluster = talkative_cluster(collector_port);
    let mut search = Search { cluster: &cluster, secrets: Vec::new(), places: Vec::new() };
    search.secret("a marked secret", MARK);
    search.secret("the harness's token", &cluster.become_administrator().unwrap());
    let viewer = search.obtain("token add vera --role viewer");
    search.file("vera.token", &viewer);
    search.succeed("status --token-file vera.token");
    search.fail("user disable nobody --token-file vera.token");

    let traces = [format!("trace client {CLIENT}"), "trace topic #".to_owned()]
        .map(|line| search.start(&format!("{line} --seconds 600 --payload-bytes-max 256")));
    wait_for("both traces to run", || {
        let (_, events) = cluster.get(0, "/v1/events").ok()?;
        (events.matches("\"trace\"").count() >= 2).then_some(())
    })
    .unwrap();

    cluster.add_role("plant", &["allow publish plant/#", "allow subscribe plant/#"]).unwrap();
    add_issuer(&cluster, "corp", &marked("shared"), "plant").unwrap();
    search.file("chosen.password", &marked("password"));
    search.succeed("user add chosen --role plant --password-file chosen.password --scram");
    search.file("other.password", &marked("password-file"));
    search.file("users.toml", "[user.from-file]\nroles = [\"plant\"]\npassword_file = \"other.password\"\n");
    search.succeed("apply users.toml");
    let first = search.obtain("user add generated --role plant");
    search.succeed("policy mode report");
    log_in(&mut search, &first, false);
    let second = search.obtain("user rotate generated --overlap 1h");
    search.succeed("policy mode enforce");
    log_in(&mut search, &second, true);
    make_mistakes(&mut search);

    let client = format!("-h 127.0.0.1 -p {} -u chosen -d -q 1 -t plant/state", cluster.node(1).mqtt_port);
    let subscriber = search.start(&format!("sub {client} -i listening --password-file chosen.password"));
    search.succeed(&format!("pub {client} -m harmless --password-file chosen.password"));
    search.fail(&format!("pub {client} -m harmless --password-file other.password"));
    wait_for("the subscriber", || cluster.demand("GET /v1/sessions/listening", &Value::Null).ok()).unwrap();
    search.succeed("explain session listening");
    ask_everything(&mut search);
    end(&mut search, "the output of sub -d", subscriber, "subscribed");
    let [of_client, of_topic] = traces;
    end(&mut search, "the trace of the client", of_client, "CONNECT");
    end(&mut search, "the trace of all topics", of_topic, &HEXLOWER.encode(b"harmless-payload"));
    cluster.nodes.iter().for_each(|node| arguments(&mut search, node.pid));
    wait_for("spans", || String::from_utf8_lossy(&spans.lock().unwrap()).contains(CLIENT).then_some(()))
        .unwrap();

    // A clean stop writes checkpoints and flushes the spans.
    (0..3).for_each(|place| cluster.signal(place, "TERM").unwrap());
    wait_for("the nodes to stop", || {
        (cluster.log().ok()?.matches("node stopped").count() >= 6).then_some(())
    })
    .unwrap();
    search.place("the exported spans", spans.lock().unwrap().clone(), CLIENT);
    // The level is trace, but DEBUG is the lowest that anything logs at.
    search.place("the log", cluster.log().unwrap(), " DEBUG ");
    for node in &cluster.nodes {
        search.place(
            "the data files",
            files_below(&cluster.dir().join(&node.name).join("data")),
            "from-file",
        );
    }
    let findings = search.findings();
    assert!(findings.is_empty(), "{findings:#?}");
}

#[test]
fn search_knows_the_usual_encodings() {
    let secret = marked("any");
    let encoded =
        (0..3).map(|shift| BASE64_NOPAD.encode(format!("{}{secret}", "x".repeat(shift)).as_bytes()));
    for text in encoded.chain([format!("{:?}", secret.as_bytes()), HEXLOWER.encode(secret.as_bytes())]) {
        assert!(spellings(MARK).iter().any(|spelling| text.contains(spelling)), "{text}");
    }
}
