//! Who may use the admin listener: named tokens, their roles, the mode `enforce`, and TLS.

use std::io::{BufRead, BufReader, Read};
use std::process::Output;

use anyhow::{Result, ensure};
use quorate_tests::access::Administer;
use quorate_tests::http::{self, Answer};
use quorate_tests::{Cluster, Serve, wait_for};
use serde_json::{Value, json};

const FILE_TOKEN: &str = "0123456789abcdef0123";

const TLS: &str = "cert_file = \"tls/n1.pem\"\nkey_file = \"tls/n1.key\"\n";

/// The keys of `[admin]`, followed by a listener on a free port.
fn sections(node: &Serve, admin: &str) -> String {
    format!("{admin}[[listener]]\nbind = \"127.0.0.1:{}\"\n", node.port)
}

fn start(test: &str) -> Result<Serve> {
    let mut node = Serve::new(test)?;
    node.start(&sections(&node, ""))?;
    Ok(node)
}

fn ask(address: &str, token: Option<&str>, line: &str, body: &str) -> Result<Answer> {
    let bearer = token.map(|token| format!("Bearer {token}"));
    let mut headers = vec![http::JSON];
    headers.extend(bearer.as_deref().map(|bearer| ("Authorization", bearer)));
    http::request(address, line, &headers, body)
}

/// The status and the error code that a token gets from `/metrics`.
fn scrape(address: &str, token: Option<&str>) -> Result<(u16, String)> {
    let answer = ask(address, token, "GET /metrics", "")?;
    Ok((answer.status, answer.code()))
}

fn stdout(output: Output) -> Result<String> {
    ensure!(output.status.success(), "{}: {}", output.status, String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn check_failure(output: &Output, exit: i32, words: &str) {
    let said = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(exit), "{said}");
    assert!(said.contains(words), "{words}: {said}");
}

#[test]
fn token_commands_lead_from_open_to_enforce() -> Result<()> {
    let node = start("token-commands")?;
    let run = |command: &str| node.run(&format!("{command} --admin http://{}", node.admin()));
    let printed = stdout(run("token add ada --role admin")?)?;
    assert_eq!((printed.lines().count(), printed.trim().len()), (1, 68), "only the token is printed");
    std::fs::write(node.dir().join("ada.token"), &printed)?;
    check_failure(&run("token add ada --role viewer")?, 1, "token_exists");
    stdout(run("policy mode enforce --token-file ada.token")?)?;
    check_failure(&run("token list")?, 1, "--token-file");
    stdout(run("status --check ready")?)?;

    let bob = stdout(run("token add bob --role viewer --for 1h --token-file ada.token")?)?;
    let listed = stdout(run("token list --output json --token-file ada.token")?)?;
    let tokens = &serde_json::from_str::<Value>(&listed)?["tokens"];
    assert_eq!(tokens[0], json!({ "name": "ada", "role": "admin" }));
    let whoami = ask(&node.admin(), Some(bob.trim()), "GET /v1/whoami", "")?.json()?;
    let until = &tokens[1]["until"];
    assert_eq!(
        whoami,
        json!({ "name": "bob", "role": "viewer", "by_token": true, "mode": "enforce", "until": until })
    );

    // The refusal comes while the command is still sending.
    std::fs::write(node.dir().join("bob.token"), &bob)?;
    let roles: String = (0..4000)
        .map(|n| format!("[role.r{n}]\nrules = [\"allow publish {}\"]\n", "x".repeat(200)))
        .collect();
    std::fs::write(node.dir().join("large.toml"), roles)?;
    check_failure(&run("apply large.toml --token-file bob.token")?, 1, "role_too_low");

    check_failure(&run("token remove bbo --token-file ada.token")?, 1, "there is no token");
    stdout(run("token remove bob --token-file ada.token")?)?;
    assert_eq!(scrape(&node.admin(), Some(bob.trim()))?, (401, "token_wrong".to_owned()));

    // The old token is gone before the answer is sent, and the answer must still arrive.
    let renewed = stdout(run("token add ada --role admin --replace --token-file ada.token")?)?;
    assert_eq!(scrape(&node.admin(), Some(printed.trim()))?.0, 401);
    let shown = ask(&node.admin(), Some(renewed.trim()), "GET /v1/definitions", "")?.body;
    assert!(shown.contains("ada") && !shown.contains("sha256"), "{shown}");
    let log = node.log()?;
    assert!(!log.contains("qat_") && !log.contains("sha256:"), "{log}");
    Ok(())
}

#[test]
fn every_described_route_refuses_those_below_its_role() -> Result<()> {
    let node = start("token-roles")?;
    let (viewer, operator) = (node.add_token("vic", "viewer")?, node.add_token("olga", "operator")?);
    let poster = node.add_token("door", "events")?;
    node.enforce()?;
    let described = node.demand("GET /v1/openapi.json", &Value::Null)?;
    let for_admins =
        ["backup", "finalize", "limits", "definitions", "remove", "tokens", "users", "mqtt", "site"];
    for (route, methods) in described["paths"].as_object().unwrap() {
        for method in methods.as_object().unwrap().keys().map(|method| method.to_uppercase()) {
            // The names are unknown and the bodies missing, so that requests which pass change nothing.
            let line = format!("{method} {}", route.replace(['{', '}'], ""));
            let status = |token| ask(&node.admin(), token, &line, "").map(|answer| answer.status);
            let is_probe = route == "/livez" || route.starts_with("/readyz");
            assert_eq!(status(None)? == 401, !is_probe, "{line} without a token");
            let has_payloads = ["/v1/retained/message", "/v1/flows/{name}/dead"].contains(&route.as_str());
            let reads = (method == "GET" && !has_payloads) || route == "/v1/policy/test";
            assert_eq!(status(Some(&viewer))? == 403, !reads, "{line} as a viewer");
            let administers = line == "DELETE /v1/flows/name"
                || !reads
                    && !["POST /mqtt/servers/id/test", "POST /v1/site/switch"].contains(&line.as_str())
                    && route.split('/').any(|segment| for_admins.contains(&segment));
            assert_eq!(status(Some(&operator))? == 403, administers, "{line} as an operator");
            let posts = is_probe || line == "POST /resources/id/events";
            assert_eq!(status(Some(&poster))? == 403, !posts, "{line} with the role events");
        }
    }
    Ok(())
}

#[test]
fn outside_enforce_a_token_counts_with_its_role_and_none_is_needed() -> Result<()> {
    let node = start("token-open")?;
    let viewer = node.add_token("vic", "viewer")?;
    assert_eq!(ask(&node.admin(), None, "POST /v1/reload", "")?.status, 200);
    assert_eq!(ask(&node.admin(), Some(&viewer), "POST /v1/reload", "")?.code(), "role_too_low");
    assert_eq!(scrape(&node.admin(), Some(FILE_TOKEN))?, (401, "token_wrong".to_owned()));
    let past = json!({ "name": "old", "role": "admin", "until": "2001-01-01T00:00:00Z" });
    assert_eq!(node.call("POST /v1/tokens", &past)?.code(), "until_invalid");
    assert_eq!(node.call("POST /v1/tokens", &json!({ "name": "(anonymous)", "role": "admin" }))?.status, 400);
    Ok(())
}

#[test]
fn trace_ends_when_its_token_is_removed_or_expires() -> Result<()> {
    let node = start("token-trace")?;
    let ends = [Value::Null, json!({ "role": "operator", "until": "2001-01-01T00:00:00Z" })];
    for (name, document) in ["removed", "expired"].into_iter().zip(ends) {
        let bearer = format!("Bearer {}", node.add_token(name, "operator")?);
        let headers = [http::JSON, ("Authorization", &bearer)];
        let wanted = r##"{"filter":"#","seconds":600}"##;
        let (status, _, mut lines) = http::open(&node.admin(), "POST /v1/trace", &headers, wanted)?;
        assert_eq!(status, 200);
        node.apply(&[("token", name, document)])?;
        stdout(node.run(&format!("pub -h 127.0.0.1 -p {} -t after -m x -q 1", node.port))?)?;
        let mut seen = String::new();
        lines.read_to_string(&mut seen)?;
        assert_eq!(seen, "", "{name}");
    }
    Ok(())
}

#[test]
fn token_file_is_the_way_back_in_when_all_tokens_are_lost() -> Result<()> {
    let node = start("token-lost")?;
    node.enforce()?;
    std::fs::write(node.dir().join("admin-token"), FILE_TOKEN)?;
    assert_eq!(scrape(&node.admin(), Some(FILE_TOKEN))?.0, 401);
    node.configure(&sections(&node, "token_file = \"admin-token\"\n"))?;
    node.signal("HUP")?;
    wait_for("the token file to count", || {
        (scrape(&node.admin(), Some(FILE_TOKEN)).ok()?.0 == 200).then_some(())
    })?;
    let added = ask(&node.admin(), Some(FILE_TOKEN), "POST /v1/tokens", r#"{"name":"ada","role":"admin"}"#)?;
    assert_eq!((added.status, added.header("cache-control")), (200, Some("no-store")));
    Ok(())
}

/// Asks without a token, as fast as possible, until `is_done`, and for one more round.
fn check_never_open(address: &str, is_done: impl Fn() -> bool) -> Result<()> {
    wait_for("the node to start", || {
        let is_last = is_done();
        for _ in 0..200 {
            let status = scrape(address, None).map(|(status, _)| status);
            assert!(matches!(status, Err(_) | Ok(401 | 503)), "{status:?}");
        }
        is_last.then_some(())
    })
}

#[test]
fn restarted_or_wiped_node_is_never_open() -> Result<()> {
    let mut cluster = Cluster::start("token-restart", 3)?;
    cluster.enforce()?;
    let token = cluster.become_administrator()?;
    let (first, third) = (cluster.node(0).admin.clone(), cluster.node(2).admin.clone());
    let takes_token = |address: &str| scrape(address, Some(&token)).is_ok_and(|(status, _)| status == 200);
    // Killed this soon, a node may have the change in its log without knowing that it is committed.
    cluster.kill_all()?;
    cluster.restart(0)?;
    check_never_open(&first, || cluster.get(0, "/readyz").is_ok_and(|(_, body)| body.contains("\"lease\"")))?;
    cluster.restart(1)?;
    cluster.wipe(2)?;
    cluster.restart(2)?;
    check_never_open(&third, || takes_token(&third))?;
    // Without a quorum the node goes by its own disk, so that monitoring works during an outage.
    cluster.wait_ready(0)?;
    cluster.kill_all()?;
    cluster.restart(0)?;
    check_never_open(&first, || takes_token(&first))
}

#[test]
fn admin_listener_speaks_tls_and_renews_its_certificate() -> Result<()> {
    let mut node = Serve::new("admin-tls")?;
    for dir in ["tls", "next"] {
        stdout(node.run(&format!("cert ca --dir {dir}"))?)?;
        stdout(node.run(&format!("cert node n1 --address 127.0.0.1 --dir {dir}"))?)?;
    }
    node.start(&sections(&node, ""))?;
    let (plain, secure) =
        (format!("--admin http://{}", node.admin()), format!("--admin https://{}", node.admin()));
    check_failure(&node.run(&format!("status {secure} --cafile tls/ca.pem"))?, 3, "does not speak TLS");
    node.enforce()?;
    node.signal("TERM")?;
    node.wait()?;

    node.configure(&sections(&node, &TLS.replace("n1.key", "absent.key")))?;
    check_failure(&node.run("serve --config quorate.toml")?, 69, "absent.key");
    node.configure(&sections(&node, TLS))?;
    let _running = Running(node.spawn("serve --config quorate.toml")?);
    let is_ready = |ca: &str| {
        node.run(&format!("status --check ready {secure} --cafile {ca}")).ok()?.status.success().then_some(())
    };
    wait_for("the node to be ready over TLS", || is_ready("tls/ca.pem"))?;

    check_failure(&node.run(&format!("status {plain}"))?, 1, "use https://");
    check_failure(&node.run(&format!("status {secure} --cafile next/ca.pem"))?, 3, "--cafile");
    check_failure(&node.run(&format!("status {secure} --cafile absent.pem"))?, 2, "absent.pem");
    let by_name = secure.replace("127.0.0.1", "localhost");
    check_failure(&node.run(&format!("status {by_name} --cafile tls/ca.pem"))?, 3, "admin.advertise");
    let run = |command: &str| stdout(node.run(&format!("{command} {secure} --cafile tls/ca.pem"))?);
    assert!(run("status --output json")?.contains(&format!("https://{}", node.admin())));
    assert!(run("config front-door haproxy")?.contains("check-ssl verify required ca-file /"));
    assert!(run("reload")?.contains("admin.certificate"));
    run("backup whole.backup")?;
    let examined = node.run("doctor --config quorate.toml --cafile tls/ca.pem --output json")?;
    assert_eq!(serde_json::from_slice::<Value>(&examined.stdout)?["skipped"], json!([]));

    let renew =
        |file: &str| std::fs::copy(node.dir().join("next").join(file), node.dir().join("tls").join(file));
    renew("n1.pem")?;
    check_failure(&node.run(&format!("reload {secure} --cafile tls/ca.pem"))?, 1, "[admin]");
    renew("n1.key")?;
    wait_for("the new certificate", || is_ready("next/ca.pem"))
}

#[test]
fn operator_turns_on_tls_with_a_rolling_restart() -> Result<()> {
    let mut cluster = Cluster::start("admin-tls-rolling", 3)?;
    cluster.enforce()?;
    let token_file = cluster.dir().join("operator.token");
    std::fs::write(&token_file, cluster.add_token("olga", "operator")?)?;
    let tls = cluster.dir().join("admin-tls");
    let tls = tls.display();
    cluster.run(&format!("cert ca --dir {tls}"))?;
    cluster.run(&format!("cert node any --dir {tls}"))?;
    let keys = format!("[admin]\ncert_file = \"{tls}/any.pem\"\nkey_file = \"{tls}/any.key\"\n");
    for place in 0..3 {
        cluster.configure(place, |text| text.replace("[admin]\n", &keys))?;
    }
    let (admin, dir) = (cluster.node(0).admin.clone(), cluster.dir().to_owned());
    let flags = format!("--cafile {tls}/ca.pem --token-file {}", token_file.display());
    let progress = dir.join("progress");
    let command = format!(
        "cluster rolling-restart --wait --grace 0s --gate-timeout 60s --admin http://{admin} --progress {} {flags}",
        progress.display()
    );
    let mut rolling = Running(cluster.spawn(&command)?);
    let mut said = String::new();
    for line in BufReader::new(rolling.0.stderr.take().unwrap()).lines() {
        let line = line?;
        if let Some(place) = (0..3).find(|place| line.trim() == format!("restart n{} now", place + 1)) {
            cluster.stop(place)?;
            cluster.restart(place)?;
        }
        said.push_str(&format!("{line}\n"));
    }
    assert!(rolling.0.wait()?.success(), "{said}");
    let state = cluster.run(&format!("status --output json --admin https://{admin} {flags}"))?;
    assert_eq!(state.matches("\"https://").count(), 3, "{state}");
    Ok(())
}

/// A process that ends with the test.
struct Running(std::process::Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
