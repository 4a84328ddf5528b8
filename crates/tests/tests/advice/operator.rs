//! Runs commands for a scenario and keeps track of the advice that it has not tried yet.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{self, Child, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use quorate_tests::raw::{Connect, Raw};
use quorate_tests::{Cluster, binary, wait_for};

use crate::Scenario;
use crate::command::Command;
use crate::sources::{self, Advice, VALUE};

/// Commands that do not use the admin API.
const WITHOUT_ADMIN: [&str; 20] = [
    "arbiter",
    "bench",
    "cert",
    "completions",
    "config",
    "dev",
    "doctor",
    "flow import",
    "flow run",
    "flow tables",
    "help",
    "issuer",
    "man",
    "pub",
    "rescue",
    "restore",
    "rr",
    "serve",
    "sub",
    "verify",
];

/// Commands that ask for confirmation.
const ASKING: [&str; 16] = [
    "cluster limits",
    "cluster remove",
    "cluster replace",
    "flow adopt",
    "flow dead drop",
    "flow prune",
    "flow remove",
    "flow replay",
    "retained delete",
    "role remove",
    "sessions purge",
    "site leave",
    "site promote",
    "site rejoin",
    "site switch",
    "user remove",
];

/// Works in a cluster's directory and talks to its first node. Dropping it fails the test if any advice is untried.
pub struct Operator {
    dir: PathBuf,
    admin: String,
    advised: Vec<Command>,
    untried: Vec<Advice>,
}

impl Operator {
    pub fn new(scenario: &Scenario, cluster: &Cluster) -> Operator {
        let mut untried = sources::advice();
        untried.retain(|advice| scenario.owns(&advice.command));
        Operator {
            dir: cluster.dir().to_owned(),
            admin: format!("http://{}", cluster.node(0).admin),
            advised: untried.iter().map(|advice| advice.command.clone()).collect(),
            untried,
        }
    }

    /// Talks to another cluster's first node from now on.
    pub fn turn_to(&mut self, cluster: &Cluster) {
        self.admin = format!("http://{}", cluster.node(0).admin);
    }

    /// The advised commands of this name, except mentions and hints with values still to be filled in.
    pub fn advised(&self, name: &str) -> Vec<Command> {
        let complete = |command: &&Command| command.is(name) && !command.is_mention() && !command.has(VALUE);
        self.advised.iter().filter(complete).cloned().collect()
    }

    pub fn start(&mut self, command: impl Into<Command>) -> Running {
        let mut command = command.into();
        self.untried.retain(|advice| !command.covers(&advice.command));
        if command.is("doctor --flow") || !WITHOUT_ADMIN.iter().any(|name| command.is(name)) {
            command = command.with("--admin", &self.admin);
        }
        if ASKING.iter().any(|name| command.is(name)) && !command.has("--yes") {
            command.words.push("--yes".to_owned());
        }
        Running::start(process::Command::new(binary().unwrap()).args(&command.words), &self.dir)
    }

    /// Runs a command that must succeed, and returns its standard output.
    pub fn run(&mut self, command: impl Into<Command>) -> String {
        self.start(command).succeed()
    }

    /// Runs a command that must succeed and print `expected`.
    pub fn expect(&mut self, command: impl Into<Command>, expected: &str) {
        let mut running = self.start(command);
        assert!(running.succeed().contains(expected), "no {expected:?} from {}", running.transcript());
    }
}

impl Drop for Operator {
    fn drop(&mut self) {
        assert!(
            std::thread::panicking() || self.untried.is_empty(),
            "this test must also run: {:#?}",
            self.untried
        );
    }
}

/// A process that is stopped when dropped. Its output goes to files, so that it never blocks on a pipe.
pub struct Running {
    child: Child,
    line: String,
    output: PathBuf,
}

impl Running {
    pub fn start(command: &mut process::Command, dir: &Path) -> Running {
        static NEXT: AtomicU32 = AtomicU32::new(0);
        let output = dir.join(format!("command-{}", NEXT.fetch_add(1, Ordering::Relaxed)));
        let file = |stream| File::create(output.with_extension(stream)).unwrap();
        command.current_dir(dir).stdin(Stdio::null()).stdout(file("stdout")).stderr(file("stderr"));
        Running { child: command.spawn().unwrap(), line: format!("{command:?}"), output }
    }

    fn read(&self, stream: &str) -> String {
        String::from_utf8_lossy(&std::fs::read(self.output.with_extension(stream)).unwrap()).into_owned()
    }

    pub fn stdout(&self) -> String {
        self.read("stdout")
    }

    pub fn transcript(&self) -> String {
        format!("{}\n{}{}", self.line, self.stdout(), self.read("stderr"))
    }

    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().unwrap().is_some()
    }

    /// Waits for a condition. Fails at once if the process exits without having met it.
    pub fn until(&mut self, what: &str, mut condition: impl FnMut(&mut Running) -> bool) {
        let met = wait_for(what, || {
            let exited = self.has_exited();
            let met = condition(self);
            (met || exited).then_some(met)
        });
        assert!(met.unwrap_or(false), "waited in vain for {what}: {}", self.transcript());
    }

    pub fn wait(&mut self) -> ExitStatus {
        self.until("the command to exit", Running::has_exited);
        self.child.wait().unwrap()
    }

    /// Waits for exit code 0 and returns the standard output.
    pub fn succeed(&mut self) -> String {
        let status = self.wait();
        assert!(status.success(), "{status}: {}", self.transcript());
        self.stdout()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        if !self.has_exited() {
            // SIGTERM first: SIGKILL would orphan the children of nginx and of `quorate dev`.
            let _ = process::Command::new("kill").arg(self.child.id().to_string()).status();
            let _ = wait_for("the process to stop", || self.has_exited().then_some(()));
            let _ = self.child.kill();
            let _ = self.child.wait();
        }
    }
}

/// Connects to a node as soon as it accepts clients.
pub fn connect(cluster: &Cluster, place: usize, connect: &Connect) -> Raw {
    wait_for("a CONNACK", || Raw::connect(cluster.node(place).mqtt_port, connect).ok()).unwrap().0
}

/// Stores a retained message and queues it for an offline session.
pub fn store_message(cluster: &Cluster) {
    let mut subscriber = connect(cluster, 0, &Connect::durable("offline"));
    subscriber.subscribe("stored").unwrap();
    subscriber.disconnect().unwrap();
    connect(cluster, 0, &Connect::transient("writer")).publish_acked("stored", b"kept", true).unwrap();
}

/// Checks that a node delivers both copies of the message of [`store_message`].
pub fn assert_message_survived(cluster: &Cluster, place: usize) {
    assert_eq!(connect(cluster, place, &Connect::durable("offline")).receive().unwrap().payload, b"kept");
    let mut reader = connect(cluster, place, &Connect::transient("reader"));
    reader.subscribe("stored").unwrap();
    assert_eq!(reader.receive().unwrap().payload, b"kept");
}
