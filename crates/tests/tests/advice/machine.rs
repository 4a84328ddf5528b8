//! Hints about the machine under a node: each is taken from the program's own output, and must end what it was given for.

use std::net::TcpListener;
use std::path::Path;

use quorate_tests::fault::lacking;
use quorate_tests::{Cluster, Serve};
use serde_json::Value;

use crate::foreign::{Shell, excerpt, quoted};
use crate::setup::tls_listener;
use crate::{Scenario, sources};

pub const PERMISSIONS: Scenario =
    Scenario { test: "chmod_ends_the_findings_about_exposed_files", commands: &["chmod o-"] };

pub const OWNER: Scenario = Scenario { test: "chown_gives_a_node_its_data_back", commands: &["chown"] };

pub const FILES: Scenario = Scenario { test: "ulimit_raises_the_limit_of_open_files", commands: &["ulimit"] };

pub const BACKLOG: Scenario =
    Scenario { test: "sysctl_raises_the_listen_backlog", commands: &["sysctl -w net.core.somaxconn"] };

pub const SWAPPINESS: Scenario =
    Scenario { test: "sysctl_for_swappiness_is_spelt_correctly", commands: &["sysctl -w vm.swappiness"] };

pub const READ_ONLY: Scenario =
    Scenario { test: "remount_makes_the_data_directory_writable", commands: &["mount"] };

pub const BIND: Scenario =
    Scenario { test: "ss_and_ip_explain_a_listener_that_cannot_bind", commands: &["ss", "ip"] };

const DOCTOR_PAGE: &str = "docs/operations/doctor.md";

/// Runs a program as the user `nobody`.
pub const AS_NOBODY: &str = "setpriv --reuid 65534 --regid 65534 --clear-groups";

/// Runs a script and then `doctor`. Returns the hint of the finding with this code, if there is one.
fn hint(shell: &mut Shell, wrapper: &str, script: &str, config: &str, code: &str) -> Option<String> {
    let script = format!("{script}\nquorate doctor --output json --config {config}");
    let mut doctor = shell.start_under(wrapper, &script);
    doctor.wait();
    let report: Value = serde_json::from_str(doctor.stdout().trim_start_matches(|c| c != '{'))
        .unwrap_or_else(|_| panic!("{}", doctor.transcript()));
    let finding = report["findings"].as_array().unwrap().iter().find(|finding| finding["code"] == code)?;
    Some(finding["hint"].as_str().unwrap().to_owned())
}

/// A directory with the configuration of a single node that has not started.
fn configured(test: &str, listener: &str) -> Serve {
    let serve = Serve::new(test).unwrap();
    serve.configure(&format!("[[listener]]\nbind = \"127.0.0.1:{}\"\n{listener}", serve.port)).unwrap();
    serve
}

/// Starts a node, and stops it again once it is ready.
fn assert_starts(shell: &mut Shell, wrapper: &str, serve: &Serve) {
    let mut node = shell.start_under(wrapper, "exec quorate serve --config quorate.toml");
    node.until("the node to be ready", |_| {
        quorate_tests::http::request(&serve.admin(), "GET /readyz", &[], "")
            .is_ok_and(|answer| answer.status == 200)
    });
}

/// Starts a node that must fail, and returns what it said.
fn refusal(shell: &mut Shell, wrapper: &str, script: &str) -> String {
    let mut node = shell.start_under(wrapper, &format!("{script}\nexec quorate serve --config quorate.toml"));
    assert!(!node.wait().success(), "{}", node.transcript());
    node.transcript()
}

#[test]
fn chmod_ends_the_findings_about_exposed_files() {
    let mut cluster = Cluster::start("advice-chmod", 1).unwrap();
    let mut shell = Shell::new(&PERMISSIONS, cluster.dir());
    tls_listener(&mut cluster);
    cluster.stop(0).unwrap();
    std::fs::write(cluster.dir().join("n1/token"), "0123456789abcdef".repeat(4)).unwrap();
    cluster.configure(0, |text| text.replace("[admin]\n", "[admin]\ntoken_file = \"token\"\n")).unwrap();
    for (code, file, advised) in [
        ("data_dir_world_writable", "n1/data", "chmod o-w"),
        ("key_file_exposed", "tls/n1.key", "chmod o-rwx"),
        ("token_file_exposed", "n1/token", "chmod o-rwx"),
    ] {
        let given = hint(&mut shell, "", &format!("chmod 777 {file}"), "n1/quorate.toml", code).expect(code);
        assert!(given.starts_with(&quoted(DOCTOR_PAGE, advised)), "{given}");
        assert_eq!(hint(&mut shell, "", &given, "n1/quorate.toml", code), None);
    }
}

#[test]
fn chown_gives_a_node_its_data_back() {
    if lacking("changing owners", &["setpriv"]) {
        return;
    }
    let serve = configured("advice-chown", "");
    let mut shell = Shell::new(&OWNER, serve.dir());
    assert_starts(&mut shell, "", &serve);
    let found = |shell: &mut Shell, wrapper, code| hint(shell, wrapper, "", "quorate.toml", code);

    // The node has run as root, and now starts as its own user.
    assert!(found(&mut shell, AS_NOBODY, "data_dir_not_writable").unwrap().contains("chown"));
    let said = refusal(&mut shell, AS_NOBODY, "");
    let given = excerpt(&said, "chown -R", "\n").replace("USER", "65534").replace("FOLDER", "data");
    shell.run(&given);
    assert_eq!(found(&mut shell, AS_NOBODY, "data_dir_not_writable"), None);
    assert_starts(&mut shell, AS_NOBODY, &serve);

    // Root has left a file in that user's directory.
    std::fs::write(serve.dir().join("data/left-by-root"), "").unwrap();
    let given = found(&mut shell, "", "data_dir_owner").unwrap();
    shell.run(excerpt(&given, &quoted(DOCTOR_PAGE, "chown -R"), "\n"));
    assert_eq!(found(&mut shell, "", "data_dir_owner"), None);
}

#[test]
fn ulimit_raises_the_limit_of_open_files() {
    if lacking("raising a limit", &["prlimit"]) {
        return;
    }
    let serve = configured("advice-ulimit", "connections_max = 500\n");
    let mut shell = Shell::new(&FILES, serve.dir());
    // A node raises its soft limit itself, so the hard one is what counts. Raising that takes a capability.
    let low = "prlimit --nofile=300:300";
    let given = hint(&mut shell, low, "", "quorate.toml", "files_limit_low").unwrap();
    let command = excerpt(&given, &quoted("docs/operations/alerts.md", "ulimit -n"), " before");
    let may_raise = shell.start_under(low, "ulimit -n 301").wait().success();
    let wrapper = if may_raise { low } else { "" };
    assert_eq!(hint(&mut shell, wrapper, command, "quorate.toml", "files_limit_low"), None);

    let mut node =
        shell.start_under(wrapper, &format!("{command}\nexec quorate serve --config quorate.toml"));
    let limit = format!("process_max_fds {}\n", command.rsplit(' ').next().unwrap());
    node.until("the limit that the alert reads", |_| {
        quorate_tests::http::request(&serve.admin(), "GET /metrics", &[], "")
            .is_ok_and(|answer| answer.body.contains(&limit))
    });
}

#[test]
fn sysctl_raises_the_listen_backlog() {
    if lacking("a network namespace", &["unshare", "sysctl"]) {
        return;
    }
    let serve = configured("advice-sysctl", "");
    let mut shell = Shell::new(&BACKLOG, serve.dir());
    // The setting belongs to the namespace, which ends with each script.
    let mut after = |script: &str| {
        let script = format!("echo 128 > /proc/sys/net/core/somaxconn\n{script}");
        hint(&mut shell, "unshare --net", &script, "quorate.toml", "backlog_limit_low")
    };
    let given = after("").unwrap();
    assert_eq!(after(&given), None);
}

/// Checks the spelling and no more: no namespace confines this setting, so a file takes its place, and no node is swapped out.
#[test]
fn sysctl_for_swappiness_is_spelt_correctly() {
    if lacking("a mount namespace", &["unshare", "mount", "sysctl"]) {
        return;
    }
    let serve = Serve::new("advice-swappiness").unwrap();
    let mut shell = Shell::new(&SWAPPINESS, serve.dir());
    let source = sources::read(Path::new("crates/cli/src/doctor/resources.rs"));
    let given = excerpt(&source, "sysctl -w vm.", ",");
    // The mount fails unless the kernel has the setting. Every other setting is read-only.
    let cover = "touch setting\n\
                 mount --bind -o ro /proc/sys /proc/sys\n\
                 mount --bind setting /proc/sys/vm/swappiness";
    shell.start_under("unshare --mount --propagation private", &format!("{cover}\n{given}")).succeed();
    assert_eq!(std::fs::read_to_string(serve.dir().join("setting")).unwrap().trim(), "1");
}

#[test]
fn remount_makes_the_data_directory_writable() {
    if lacking("a mount namespace", &["unshare", "mount"]) {
        return;
    }
    let serve = configured("advice-remount", "");
    let mut shell = Shell::new(&READ_ONLY, serve.dir());
    std::fs::create_dir(serve.dir().join("data")).unwrap();
    let mut after = |script: &str| {
        let script = format!("mount -t tmpfs -o ro none data\n{script}");
        hint(&mut shell, "unshare --mount", &script, "quorate.toml", "data_dir_not_writable")
    };
    let given = after("").unwrap();
    assert_eq!(after(&format!("{} data", excerpt(&given, "mount -o", " on "))), None);
}

#[test]
fn ss_and_ip_explain_a_listener_that_cannot_bind() {
    if lacking("looking at sockets", &["ss", "ip", "unshare"]) {
        return;
    }
    let mut serve = configured("advice-bind", "");
    let mut shell = Shell::new(&BIND, serve.dir());
    let occupant = TcpListener::bind(("127.0.0.1", serve.port)).unwrap();
    let said = refusal(&mut shell, "", "");
    let shown = shell.run(excerpt(&said, "ss -", "`"));
    assert!(shown.contains(&format!("pid={},", std::process::id())), "{shown}");
    drop(occupant);

    serve.start(&format!("[[listener]]\nbind = \"127.0.0.1:{}\"\n", serve.port)).unwrap();
    let shown = shell.run(&quoted("docs/operations/exposure.md", "ss "));
    for address in [format!("127.0.0.1:{} ", serve.port), serve.admin()] {
        assert!(shown.lines().any(|line| line.contains(&address) && line.contains("quorate")), "{address}");
    }
    serve.signal("TERM").unwrap();
    serve.wait().unwrap();

    // In a namespace whose loopback interface has lost its IPv6 address.
    let state = "ip link set lo up; ip -6 address flush dev lo";
    serve.configure(&format!("[[listener]]\nbind = \"[::1]:{}\"\n", serve.port)).unwrap();
    if !Path::new("/proc/net/if_inet6").exists() {
        eprintln!("an address that is missing: skipped, this machine has no IPv6");
        shell.run("ip address");
        return;
    }
    let said = refusal(&mut shell, "unshare --net", state);
    let given = excerpt(said.split_once("no such address").unwrap().1, "ip ", "`");
    let shown = shell.start_under("unshare --net", &format!("{state}\n{given}")).succeed();
    assert!(shown.contains("inet 127.0.0.1") && !shown.contains("inet6"), "{shown}");
}
