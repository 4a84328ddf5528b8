//! Commands of other programs in the manual and in hints: finding them, and running them for a scenario.
//!
//! Owns: the list of those that CI cannot run. Does not: cover `quorate` itself; that is `operator`.
//! Invariants: every such command belongs to a scenario in [`SCENARIOS`], whose [`Shell`] fails the test unless it has run the
//! command, or it is in [`PACKAGE_CHECKS`] or [`NOT_RUN`].
//! Limits: shell blocks are read completely. In prose and in hints a command is recognised by a name in [`PROGRAMS`], or by a
//! flag behind its name.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};
use std::process;
use std::sync::LazyLock;

use quorate_tests::binary;

use crate::operator::Running;
use crate::{
    Scenario, access, archive_tour, flow_tour, front_door, http_publish, machine, programs, publisher_tour,
    recovery, runs_by_default, setup, sites, sources, systemd, tour,
};

const SCENARIOS: &[&Scenario] = &[
    &access::WALK,
    &archive_tour::TOUR,
    &flow_tour::TOUR,
    &front_door::HAPROXY_CHECK,
    &front_door::NGINX_CHECK,
    &http_publish::EXAMPLE,
    &http_publish::LOAD,
    &machine::BACKLOG,
    &machine::BIND,
    &machine::FILES,
    &machine::OWNER,
    &machine::PERMISSIONS,
    &machine::READ_ONLY,
    &machine::SWAPPINESS,
    &programs::AUTHORITY,
    &programs::CERTIFICATES,
    &programs::KEEPALIVED,
    &programs::PASSWORDS,
    &programs::PROBE,
    &programs::PUBLIC_KEY,
    &programs::REVOCATION,
    &programs::SECRETS,
    &programs::SUBSCRIBER,
    &publisher_tour::TOUR,
    &recovery::DOWNLOAD,
    &recovery::SET_ASIDE,
    &setup::TOKEN,
    &sites::TOUR,
    &systemd::BALANCERS,
    &systemd::CLUSTER,
    &systemd::LOOKUP,
    &systemd::SERVICE,
    &tour::KILL,
];

/// Commands that need a built package, and the check of `cargo xtask deploy-check` that takes them from the page in CI.
const PACKAGE_CHECKS: [(&str, &str); 2] =
    [("apt install ./target", "debian-package"), ("tar -xf target", "tarball")];

/// Commands that CI cannot run, and why.
const NOT_RUN: [(&str, &str); 4] = [
    ("cargo", "builds, CI itself, and campaigns of minutes to hours"),
    ("docker", "needs a container daemon and a registry"),
    ("kubectl", "needs a Kubernetes cluster"),
    ("helm", "needs a Kubernetes cluster"),
];

/// Programs that are recognised in prose and in hints.
const PROGRAMS: &str = "apt apt-get cargo chgrp chmod chown chronyc cp curl df dig dmesg docker dpkg du fstrim haproxy helm \
    iostat ip iptables journalctl jq keepalived kill kubectl ln ls lsof mkdir mosquitto mosquitto_passwd mosquitto_pub \
    mosquitto_rr mosquitto_sub mount mv nc nft nginx npm npx openssl pg_ctl pgrep ping pip pkill podman prlimit promtool psql \
    python3 rm rsync scp setcap ss ssh sudoedit sysctl systemctl systemd-analyze tar timedatectl ulimit umount wget";

/// Words of the shell that begin no command, and programs that only pass text along.
const PLUMBING: &str = "cat cd cut done echo export fi for head printf sleep tail tr umask unset";

/// A command line of another program.
#[derive(PartialEq, Eq)]
struct Foreign(Vec<String>);

impl Foreign {
    fn begins_with(&self, start: &str) -> bool {
        let line = self.0.join(" ") + " ";
        line.starts_with(start) && (start.contains(' ') || self.0[0] == start)
    }

    /// The words that a test may not adapt: the program, its subcommand, and the names of flags and settings.
    fn fixed_words(&self) -> BTreeSet<&str> {
        let is_plain = |word: &str| word.starts_with(char::is_lowercase) && !word.contains(['/', '.', ':']);
        let fixed = self.0.iter().enumerate().filter(|(place, word)| {
            *place == 0 || word.starts_with('-') || word.contains('=') || (*place == 1 && is_plain(word))
        });
        fixed.filter_map(|(_, word)| word.split('=').next()).collect()
    }

    fn covers(&self, advised: &Foreign) -> bool {
        self.fixed_words().is_superset(&advised.fixed_words())
    }
}

/// A command, and the first file that has it.
struct Found(Foreign, PathBuf);

impl fmt::Debug for Found {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{}: {}", self.1.display(), self.0.0.join(" "))
    }
}

fn is_among(list: &str, word: &str) -> bool {
    list.split_whitespace().any(|listed| listed == word)
}

fn is_program(word: &str) -> bool {
    static NAMES: LazyLock<BTreeSet<&str>> = LazyLock::new(|| PROGRAMS.split_whitespace().collect());
    NAMES.contains(word)
}

/// Splits a line into the words of its commands, at pipes, lists and substitutions.
fn split(line: &str) -> Vec<Vec<String>> {
    let mut commands = vec![vec![String::new()]];
    let mut quote = None;
    for character in line.chars() {
        let words = commands.last_mut().unwrap();
        match (character, quote) {
            ('|' | '&' | ';' | '(' | ')', None) => commands.push(vec![String::new()]),
            ('#', None) if words.last().unwrap().is_empty() => break,
            (' ' | '\n', None) => words.push(String::new()),
            ('\'' | '"', None) => quote = Some(character),
            (_, Some(open)) if character == open => quote = None,
            _ => words.last_mut().unwrap().push(character),
        }
    }
    commands
}

/// The commands of other programs in a shell script.
fn in_script(script: &str) -> Vec<Foreign> {
    let mut found = Vec::new();
    let mut lines = script.lines();
    while let Some(line) = lines.next() {
        if let Some((_, rest)) = line.split_once("<<") {
            let end = rest.split_whitespace().next().unwrap_or_default().trim_matches(['\'', '"']);
            lines.by_ref().find(|line| line.trim() == end);
        }
        for words in split(line) {
            // A substitution between quotes is part of a word.
            let substitutions = words.iter().filter_map(|word| word.split_once("$("));
            found.extend(substitutions.flat_map(|(_, script)| in_script(script)));
            let is_prefix = |word: &String| is_among("! do exec if sudo then -u", word) || word.contains('=');
            let words = words.into_iter().filter(|word| !word.is_empty()).skip_while(is_prefix);
            let words: Vec<String> = words.take_while(|word| !word.starts_with(['>', '<'])).collect();
            let is_foreign = |program: &String| {
                program.starts_with(char::is_lowercase)
                    && !program.ends_with("quorate")
                    && !is_among(PLUMBING, program)
            };
            if words.first().is_some_and(is_foreign) {
                found.push(Foreign(words));
            }
        }
    }
    found
}

fn is_flag(word: &str) -> bool {
    word.starts_with('-') && word.trim_start_matches('-').starts_with(char::is_alphabetic)
}

/// The commands in a piece of code between backticks. `own` has the words of the project's commands, which prose abbreviates.
fn in_span(span: &str, own: &BTreeSet<String>) -> Vec<Foreign> {
    let mut found = in_script(&span.replace('\n', " "));
    found.retain(|Foreign(words)| match words.as_slice() {
        [program, _, ..] if is_program(program) => true,
        [program, next, ..] => is_flag(next) && !own.contains(program),
        _ => false,
    });
    found
}

fn in_page(page: &str, own: &BTreeSet<String>) -> Vec<Foreign> {
    let spans = page.split("```").step_by(2).flat_map(|prose| prose.split('`').skip(1).step_by(2));
    let scripts = sources::blocks(page).filter(|(language, _)| is_among("sh bash shell console", language));
    let in_spans = spans.flat_map(|span| in_span(span, own));
    in_spans.chain(scripts.flat_map(|(_, script)| in_script(script))).collect()
}

/// The commands in the strings of source code. Without backticks, a flag or a value must follow the program closely.
fn in_source(source: &str, own: &BTreeSet<String>) -> Vec<Foreign> {
    let source = source.split("#[cfg(test)]\nmod tests {").next().unwrap().replace("\\n", " ");
    let mut found = Vec::new();
    for line in
        source.lines().filter(|line| line.contains(['"', '`', '-']) && !line.trim_start().starts_with("//"))
    {
        found.extend(line.split('`').skip(1).step_by(2).flat_map(|span| in_span(span, own)));
        for clause in line.split('`').step_by(2).flat_map(|text| text.split(['"', ';', '(', ')'])) {
            for clause in clause.split(", ") {
                let words: Vec<&str> = clause.split_whitespace().collect();
                let begins = |place: &usize| {
                    let (before, program) = (place.checked_sub(1).map(|place| words[place]), words[*place]);
                    let mut next = words.iter().skip(place + 1).take(2);
                    match is_program(program) {
                        _ if before == Some("front-door") => false,
                        true => next.any(|word| is_flag(word) || (word.starts_with('{') && word.len() > 1)),
                        false => {
                            let is_known = own.contains(program) || program == "quorate";
                            before == Some("run")
                                && !is_known
                                && next.next().is_some_and(|word| is_flag(word))
                        }
                    }
                };
                if let Some(place) = (0..words.len()).find(begins) {
                    found.push(Foreign(words[place..].iter().map(|word| (*word).to_owned()).collect()));
                }
            }
        }
    }
    found
}

/// Every distinct command. The files are scanned once for all tests.
fn advice() -> Vec<&'static Found> {
    static FOUND: LazyLock<Vec<Found>> = LazyLock::new(scan);
    FOUND.iter().collect()
}

fn scan() -> Vec<Found> {
    let names = sources::advice().into_iter().flat_map(|advice| advice.command.words.into_iter().take(3));
    let own = names.chain(["faults", "sim"].map(str::to_owned)).collect();
    let mut all: Vec<Found> = Vec::new();
    for file in sources::scanned() {
        let find = if file.extension().unwrap() == "md" { in_page } else { in_source };
        for command in find(&sources::read(&file), &own) {
            if all.iter().all(|known| known.0 != command) {
                all.push(Found(command, file.clone()));
            }
        }
    }
    all
}

/// The code in a page that begins with these words: a span between backticks, or a line of a block.
pub fn quoted(page: &str, start: &str) -> String {
    let text = sources::read(Path::new(page));
    let spans = text.split("```").step_by(2).flat_map(|prose| prose.split('`').skip(1).step_by(2));
    let lines = sources::blocks(&text).flat_map(|(_, block)| block.lines());
    let found = lines.chain(spans).map(str::trim).find(|code| code.starts_with(start));
    found.unwrap_or_else(|| panic!("{page} has no {start}")).replace('\n', " ")
}

/// The part of a message from `start` up to `end`, or up to its own end.
pub fn excerpt<'a>(message: &'a str, start: &str, end: &str) -> &'a str {
    let at = message.find(start).unwrap_or_else(|| panic!("no {start:?} in {message}"));
    message[at..].split(end).next().unwrap()
}

/// Runs scripts in a directory, with `quorate` in the search path. Dropping it fails the test if a command of its scenario
/// has not been run.
pub struct Shell {
    dir: PathBuf,
    untried: Vec<&'static Found>,
}

impl Shell {
    pub fn new(scenario: &Scenario, dir: &Path) -> Shell {
        let mut untried = advice();
        untried.retain(|found| scenario.commands.iter().any(|start| found.0.begins_with(start)));
        // Not a symbolic link: another user may be unable to reach the target folder.
        let program = dir.join("bin/quorate");
        std::fs::create_dir_all(dir.join("bin")).unwrap();
        if !program.exists() && std::fs::hard_link(binary().unwrap(), &program).is_err() {
            std::fs::copy(binary().unwrap(), &program).unwrap();
        }
        Shell { dir: dir.to_owned(), untried }
    }

    /// Starts a script behind a program that changes its user or its namespaces, such as `unshare --net`.
    pub fn start_under(&mut self, wrapper: &str, script: &str) -> Running {
        let commands = in_script(script);
        self.untried.retain(|found| !commands.iter().any(|command| command.covers(&found.0)));
        let path = format!("{}/bin:{}", self.dir.display(), std::env::var("PATH").unwrap());
        let mut command = process::Command::new("env");
        command.args(wrapper.split_whitespace()).args(["sh", "-ec", script]);
        Running::start(command.env("PATH", path).env("no_proxy", "*"), &self.dir)
    }

    /// Starts a script. One that is stopped by dropping it must `exec` its last command.
    pub fn start(&mut self, script: &str) -> Running {
        self.start_under("", script)
    }

    /// Runs a script that must succeed, and returns its standard output.
    pub fn run(&mut self, script: &str) -> String {
        self.start(script).succeed()
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        assert!(
            std::thread::panicking() || self.untried.is_empty(),
            "this test must also run: {:#?}",
            self.untried
        );
    }
}

#[test]
fn every_command_of_another_program_is_run_or_listed_with_a_reason() {
    let mut found = advice();
    let run = SCENARIOS.iter().flat_map(|scenario| scenario.commands.iter().copied());
    let starts: Vec<&str> =
        run.chain(PACKAGE_CHECKS.iter().chain(&NOT_RUN).map(|(start, _)| *start)).collect();
    let unused: Vec<_> =
        starts.iter().filter(|start| !found.iter().any(|found| found.0.begins_with(start))).collect();
    found.retain(|found| !starts.iter().any(|start| found.0.begins_with(start)));
    assert!(found.is_empty(), "no scenario runs these commands: {found:#?}");
    assert!(unused.is_empty(), "no page or hint has these commands any more: {unused:?}");
    for Scenario { test, commands } in SCENARIOS {
        assert!(runs_by_default(test), "{test} is missing or ignored, so CI does not run {commands:?}");
    }
    let ci = sources::read(Path::new("crates/xtask/src/ci.rs"));
    for (command, check) in PACKAGE_CHECKS {
        assert!(ci.contains(&format!("\"{check}\"")), "CI does not run {check}, and so not {command}");
    }
}

#[test]
fn every_xtask_in_the_manual_exists() {
    let tasks = sources::read(Path::new("crates/xtask/src/main.rs"));
    for found in advice().iter().filter(|found| found.0.begins_with("cargo xtask ")) {
        let task = found.0.0.get(2).filter(|task| task.starts_with(char::is_lowercase));
        assert!(task.is_none_or(|task| tasks.contains(&format!("\"{task}\""))), "{found:?}");
    }
}

#[test]
fn commands_of_other_programs_are_found_in_pages_and_hints() {
    let own = BTreeSet::from(["sub".to_owned()]);
    let lines = |found: Vec<Foreign>| found.iter().map(|command| command.0.join(" ")).collect::<Vec<_>>();
    let page = "Use `sub -c`, `rate = 5`, `frob -x` or `ip address`.\n\
                ```sh\nsudo new a | quorate pub -m $(other) > f # why\ncat > f <<END\ntext\nEND\n```\n";
    assert_eq!(lines(in_page(page, &own)), ["frob -x", "ip address", "new a", "other"]);
    let source = r#"hint("mount a volume; chmod o-w {place}, then run frob --all; see `ss -l`")"#;
    assert_eq!(lines(in_source(source, &own)), ["ss -l", "chmod o-w {place}", "frob --all"]);
}
