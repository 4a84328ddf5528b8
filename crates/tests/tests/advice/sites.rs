//! Two sites: the tour of the manual, and every `quorate site` command in the state that it is meant for.
//!
//! Invariants: the tour's lines run unchanged; only its ports and its directory are the test's own.
//! Does not: reach Redis or Route 53; `echo` stands in for their programs.

use std::net::TcpListener;
use std::path::Path;
use std::sync::atomic::{AtomicU32, Ordering};

use quorate_api::site::{SiteRole, SiteState};
use quorate_tests::fault::lacking;
use quorate_tests::sites::{Plan, Sites};
use quorate_tests::{Serve, wait_for};

use crate::command::Command;
use crate::foreign::{Shell, excerpt};
use crate::operator::{Operator, Running, assert_message_survived, store_message};
use crate::{Scenario, sources};

pub const SITES: Scenario =
    Scenario { test: "every_command_about_sites_has_its_effect", commands: &["arbiter", "site"] };

pub const TOUR: Scenario =
    Scenario { test: "manual_switches_promotes_and_rejoins", commands: &["kill -CONT", "kill -STOP"] };

const EAST: usize = 0;
const WEST: usize = 1;

/// A first MQTT port for `quorate dev --sites 2`, whose first admin port is 4 higher. Two sites need more than a cluster's stretch.
pub fn dev_port() -> u16 {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let stretch = || (std::process::id() * 2 + NEXT.fetch_add(1, Ordering::Relaxed)) % 32;
    let is_free = |port: u16| {
        [0, 1_000, 10_000, 11_000, 12_000]
            .iter()
            .all(|by| TcpListener::bind(("127.0.0.1", port + by)).is_ok())
    };
    let mut firsts = (0..32).map(|_| 8_200 + 20 * u16::try_from(stretch()).unwrap());
    firsts.find(|first| (*first..first + 20).all(is_free)).expect("a free stretch of ports")
}

/// A frozen node, which could not stop by itself after a failure.
struct Frozen(String);

impl Drop for Frozen {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let _ = std::process::Command::new("kill").args(["-CONT", &self.0]).status();
        }
    }
}

/// Repeats a line until it prints all that the page shows.
fn expect(shell: &mut Shell, line: &str, mut printed: String, shown: &str) {
    let is_shown = wait_for("the page's output", || {
        let is_shown = shown.lines().all(|line| printed.lines().any(|printed| printed == line));
        if !is_shown {
            assert!(line.contains("site status"), "the page shows\n{shown}but {line} printed\n{printed}");
            printed = shell.run(line);
        }
        is_shown.then_some(())
    });
    assert!(is_shown.is_ok(), "the page shows\n{shown}but {line} printed\n{printed}");
}

#[test]
fn manual_switches_promotes_and_rejoins() {
    if lacking("the tour of sites", &["pgrep"]) {
        return;
    }
    let (serve, port) = (Serve::new("advice-site-tour").unwrap(), dev_port());
    let page = sources::read(Path::new("docs/operations/sites.md"));
    // The page's pattern could match a developer's cluster.
    let tour = excerpt(&page, "## Try it", "\n## ")
        .replace("-p 1883", &format!("-p {port}"))
        .replace("-p 1893", &format!("-p {}", port + 10))
        .replace(":9893", &format!(":{}", port + 14))
        .replace("quorate-dev", &serve.dir().join("dev").display().to_string());
    let admin = format!("--admin http://127.0.0.1:{}", port + 4);
    let mut shell = Shell::new(&TOUR, serve.dir());
    let (mut terminals, mut frozen) = (Vec::<Running>::new(), Vec::new());
    let (mut last, mut printed) = (String::new(), String::new());
    for (language, text) in sources::blocks(&tour) {
        if language == "text" {
            expect(&mut shell, &last, std::mem::take(&mut printed), text);
            continue;
        }
        for line in text.lines() {
            let command = Command::parse(line);
            if command.is("quorate dev") {
                let flags = format!("--mqtt-port {port} --admin-port {} --dir \"$PWD/dev\"", port + 4);
                let mut dev = shell.start(&format!("exec {line} {flags}"));
                dev.until("the welcome", |dev| dev.stdout().contains("Ctrl-C"));
                terminals.push(dev);
            } else if command.is("quorate serve") {
                let mut node = shell.start(&format!("exec {line}"));
                let status = format!("quorate site status {admin}");
                node.until("an answer", |_| shell.start(&status).wait().success());
                terminals.push(node);
            } else {
                if command.is("kill -STOP") {
                    frozen.push(Frozen(shell.run(excerpt(line, "pgrep", ")")).trim().to_owned()));
                }
                last = match line {
                    _ if command.is("quorate flow") => format!("{line} {admin} --broker 127.0.0.1:{port}"),
                    _ if command.is("quorate site") && !command.has("--admin") => format!("{line} {admin}"),
                    _ => line.to_owned(),
                };
                printed = shell.run(&last);
            }
        }
    }
    assert_eq!(terminals.len(), 2, "the tour starts the sites, and east once more");
}

fn start_an_arbiter(operator: &mut Operator) {
    for command in operator.advised("arbiter") {
        let mut command = command.with("--bind", "127.0.0.1:0").with("--data-dir", "second-arbiter");
        for word in &mut command.words {
            *word = word.replace("peers/", "tls/").replace("west-ca.pem", "tls/ca.pem");
        }
        operator
            .start(command)
            .until("it to listen", |arbiter| arbiter.transcript().contains("is listening"));
    }
}

fn tell_other_systems(operator: &mut Operator) {
    for mut command in operator.advised("site watch") {
        let expected = if command.has("aws") { "route53" } else { "SET active_dc east PX " };
        for word in &mut command.words {
            *word = word.replace("redis-cli", "echo").replace("aws", "echo");
        }
        operator.start(command).until("its command to run", |watch| watch.stdout().contains(expected));
    }
}

/// Kills a site's only node, and waits until the other site misses it.
fn lose(sites: &mut Sites, site: usize) {
    sites.site_mut(site).kill_all().unwrap();
    sites.wait(1 - site, "to miss the other site", |state| state.other.is_none()).unwrap();
}

fn bring_back_fenced(sites: &mut Sites, site: usize) {
    sites.restart(site).unwrap();
    let term = sites.state(1 - site, 0, false).unwrap().term;
    let is_fenced = |state: &SiteState| {
        (state.role, state.term) == (SiteRole::Fenced, term) && state.has_quorum && state.other.is_some()
    };
    sites.wait(site, "to be fenced", is_fenced).unwrap();
}

#[test]
fn every_command_about_sites_has_its_effect() {
    let mut sites =
        Sites::start("advice-sites", Plan { nodes: 1, partitions: 4, has_arbiter: true }).unwrap();
    let mut operator = Operator::new(&SITES, sites.site(EAST));
    start_an_arbiter(&mut operator);
    tell_other_systems(&mut operator);
    store_message(sites.site(EAST));
    operator.expect("site status", "east: active, term 1");
    operator.expect("site switch", "west: active, term 2");
    sites.wait_paired(WEST).unwrap();

    lose(&mut sites, WEST);
    operator.expect("site promote", "east is active in term 3");
    bring_back_fenced(&mut sites, WEST);
    operator.turn_to(sites.site(WEST));
    operator.expect("site rejoin --rest rest.jsonl", "saved 0 messages");
    sites.wait_paired(EAST).unwrap();

    sites.kill_arbiter();
    lose(&mut sites, EAST);
    operator.expect("site promote --old-site-is-off", "west is active in term 4");
    bring_back_fenced(&mut sites, EAST);
    operator.turn_to(sites.site(EAST));
    operator.expect("site rejoin --discard-rest", "this site is the standby");

    lose(&mut sites, EAST);
    operator.turn_to(sites.site(WEST));
    operator.expect("site leave --standby-is-gone", "other site    none");
    assert_message_survived(sites.site(WEST), 0);
}
