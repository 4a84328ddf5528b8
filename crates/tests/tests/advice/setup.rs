//! Certificates, configurations, and starting nodes.

use std::path::Path;

use quorate_tests::fault::lacking;
use quorate_tests::raw::{Connect, Raw};
use quorate_tests::{Cluster, Serve, publisher};
use serde_json::Value;

use crate::command::Command;
use crate::foreign::Shell;
use crate::operator::{Operator, Running};
use crate::{Scenario, sources};

pub const SETUP: Scenario = Scenario {
    test: "nodes_are_prepared_checked_and_started",
    commands: &["cert", "completions", "config check", "dev", "doctor", "help", "man", "serve"],
};

pub const TOKEN: Scenario = Scenario {
    test: "token_file_made_by_the_manual_guards_the_admin_listener",
    commands: &["openssl rand -hex", "chgrp quorate", "chmod 640"],
};

/// Tables of a file of definitions, which is no configuration.
pub const DEFINITIONS: [&str; 9] =
    ["[ban.", "[flow.", "[grant.", "[issuer.", "[policy", "[role.", "[token.", "[topic.", "[user."];

/// Restarts a single node with one more listener.
pub fn add_listener(cluster: &mut Cluster, port: u16, keys: &str) {
    cluster.kill(0).unwrap();
    cluster
        .configure(0, |text| format!("{text}\n[[listener]]\nbind = \"127.0.0.1:{port}\"\n{keys}\n"))
        .unwrap();
    cluster.restart(0).unwrap();
    cluster.wait_ready(0).unwrap();
}

/// Gives a single node a TLS listener, and the client `pump-7` a certificate for it. Returns the port.
pub fn tls_listener(cluster: &mut Cluster) -> u16 {
    for subject in ["ca", "node n1", "client pump-7"] {
        cluster.run(&format!("cert {subject} --dir tls")).unwrap();
    }
    let port = cluster.node(0).mqtt_port + 1;
    let keys = "kind = \"tls\"\ncert_file = \"../tls/n1.pem\"\nkey_file = \"../tls/n1.key\"\n\
                client_certificate = \"optional\"\nclient_ca_file = \"../tls/ca.pem\"";
    add_listener(cluster, port, keys);
    port
}

fn make_certificates(operator: &mut Operator, cluster: &Cluster) {
    let hinted = [
        "cert node n1 --address HOST",
        "cert node n1 --address HOST --dir DIR",
        "cert client NAME --dir DIR",
    ];
    let commands = hinted.map(Command::parse).into_iter().chain(operator.advised("cert"));
    for (number, command) in commands.enumerate() {
        let dir = format!("certificates-{number}");
        let command = command.filling(&[("NAME", "n1"), ("$pod", "quorate-0"), ("HOST", "localhost")]);
        let mut name = "ca";
        if !command.is("cert ca") {
            operator.run(Command::parse("cert ca").with("--dir", &dir));
            name = &command.words[2];
        }
        operator.run(command.clone().with("--dir", &dir));
        for (ending, label) in [("pem", "CERTIFICATE"), ("key", "PRIVATE KEY")] {
            let file = cluster.dir().join(format!("{dir}/{name}.{ending}"));
            assert!(std::fs::read_to_string(file).unwrap().contains(label), "{command:?}");
        }
    }
}

fn assert_accepts_clients(mut node: Running, port: u16) {
    node.until("a CONNACK", |_| Raw::connect(port, &Connect::transient("first")).is_ok());
}

#[test]
fn nodes_are_prepared_checked_and_started() {
    let mut cluster = Cluster::start("advice-setup", 1).unwrap();
    let mut operator = Operator::new(&SETUP, &cluster);
    make_certificates(&mut operator, &cluster);
    for command in ["help", "man", "completions bash", "completions fish", "completions zsh"] {
        operator.expect(command, "rescue");
    }
    operator.run("config check --config n1/quorate.toml");
    // Findings depend on the machine; tests/broker/doctor.rs checks them.
    let mut doctor = operator.start("doctor --config n1/quorate.toml");
    assert!(matches!(doctor.wait().code(), Some(0 | 4)), "{}", doctor.transcript());
    let port = cluster.node(0).mqtt_port;
    publisher::add_server(&cluster, port, &Value::Null).unwrap();
    cluster.wait_flow(publisher::FLOW, "to connect", |status| status.connected).unwrap();
    operator.expect("doctor --flow server-1", "no problems found");

    cluster.stop(0).unwrap();
    assert_accepts_clients(operator.start("serve --config n1/quorate.toml"), port);
    for (number, command) in operator.advised("dev").into_iter().chain(["dev".into()]).enumerate() {
        let port = if command.has("--sites") { crate::sites::dev_port() } else { port };
        let command = command.with("--mqtt-port", port).with("--admin-port", port + 4);
        assert_accepts_clients(operator.start(command.with("--dir", format!("dev-{number}"))), port);
    }
}

#[test]
fn token_file_made_by_the_manual_guards_the_admin_listener() {
    if lacking("making an admin token", &["openssl"]) {
        return;
    }
    let mut serve = Serve::new("advice-token").unwrap();
    let page = sources::read(Path::new("docs/operations/observe.md"));
    let (_, script) = sources::blocks(&page).find(|(_, text)| text.contains("openssl rand")).unwrap();
    let script = script.replace("/etc/quorate/", "");
    // The group exists only where the package is installed.
    let script = format!("chgrp() {{ command chgrp \"$(id -g)\" \"$2\"; }}\n{script}");
    Shell::new(&TOKEN, serve.dir()).run(&script);
    let listener = format!("[[listener]]\nbind = \"127.0.0.1:{}\"\n", serve.port);
    serve.start(&format!("token_file = \"admin-token\"\n{listener}")).unwrap();
    let status =
        |flags| serve.run(&format!("status --admin http://{} {flags}", serve.admin())).unwrap().status;
    assert!(!status("").success());
    assert!(status("--token-file admin-token").success());
}

#[test]
fn every_configuration_in_the_manual_is_accepted() {
    let serve = Serve::new("advice-configurations").unwrap();
    let mut count = 0;
    for page in sources::pages() {
        for (_, text) in sources::blocks(&sources::read(&page)).filter(|(language, _)| *language == "toml") {
            let first_table =
                text.lines().map(str::trim_start).find(|line| line.starts_with('[')).unwrap_or_default();
            if DEFINITIONS.iter().any(|table| first_table.starts_with(table)) {
                continue;
            }
            std::fs::write(serve.dir().join("page.toml"), text).unwrap();
            let output = serve.run("config check --config page.toml").unwrap();
            assert!(output.status.success(), "{}: {output:?}\n{text}", page.display());
            count += 1;
        }
    }
    assert!(count > 3, "only {count} configurations were found");
}
