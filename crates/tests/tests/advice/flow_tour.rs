//! The tour of flows, from an empty directory to rows in a PostgreSQL that the tour itself makes.
//!
//! Invariants: the page's blocks run unchanged; only the cluster's ports are the test's own.

use std::os::unix::fs::{MetadataExt, chown};
use std::path::Path;

use quorate_tests::fault::lacking;
use quorate_tests::flows::Postgres;
use quorate_tests::{Serve, wait_for};

use crate::foreign::Shell;
use crate::machine::AS_NOBODY;
use crate::operator::Running;
use crate::{Scenario, sources};

pub const TOUR: Scenario = Scenario {
    test: "manual_leads_from_an_empty_directory_to_rows",
    commands: &["initdb", "pg_config", "pg_ctl", "psql", "sed -i.old"],
};

const NOBODY: u32 = 65_534;

/// A reader's terminal. Each block gets a shell of its own, so this keeps what a terminal would remember.
struct Terminal {
    shell: Shell,
    /// Leaves the account of root, which PostgreSQL refuses.
    wrapper: &'static str,
    remembered: String,
}

impl Terminal {
    fn start(&mut self, script: &str) -> Running {
        let running = self.shell.start_under(self.wrapper, &format!("{}{script}", self.remembered));
        self.remembered.extend(script.split_inclusive('\n').filter(|line| line.starts_with("export ")));
        running
    }

    /// Repeats a query until it shows what the page does, since a row follows its acknowledgement.
    fn expect(&mut self, query: &str, shown: &str) {
        let mut printed = String::new();
        let is_shown = wait_for("the page's output", || {
            printed = self.start(query).succeed().lines().flat_map(|line| [line.trim_end(), "\n"]).collect();
            printed.contains(shown.trim_end()).then_some(())
        });
        assert!(is_shown.is_ok(), "the page shows\n{shown}but {query} printed\n{printed}");
    }
}

impl Drop for Terminal {
    /// `pg_ctl` detaches its server, which would outlive a failed tour.
    fn drop(&mut self) {
        if std::thread::panicking() {
            let mut stop = self.start("pg_ctl stop -D pg -m immediate");
            let _ = wait_for("PostgreSQL to stop", || stop.has_exited().then_some(()));
        }
    }
}

#[test]
fn manual_leads_from_an_empty_directory_to_rows() {
    if Postgres::programs().is_none() {
        eprintln!("the tour of flows: skipped, PostgreSQL is not installed");
        return;
    }
    let serve = Serve::new("advice-flow-tour").unwrap();
    let empty = serve.dir().join("tour");
    std::fs::create_dir(&empty).unwrap();
    let is_root = empty.metadata().unwrap().uid() == 0;
    if is_root {
        if lacking("the tour of flows", &["setpriv"]) {
            return;
        }
        chown(&empty, Some(NOBODY), Some(NOBODY)).unwrap();
    }
    let (port, admin_port) = (serve.port, serve.port + 4);
    let mut terminal = Terminal {
        shell: Shell::new(&TOUR, serve.dir()),
        wrapper: if is_root { AS_NOBODY } else { "" },
        // A developer's own settings must not lead `psql` to another server.
        remembered: format!(
            "cd tour; export HOME=\"$PWD\"; unset PGHOSTADDR PGPORT PGSERVICE PGUSER PSQLRC\n\
             quorate() {{ case \"$1 $2\" in\n\
             'flow tables') command quorate \"$@\" ;;\n\
             pub*) command quorate \"$@\" -h 127.0.0.1 -p {port} ;;\n\
             *) command quorate \"$@\" --admin http://127.0.0.1:{admin_port} ;;\n\
             esac; }}\n"
        ),
    };

    let page = sources::read(Path::new("docs/operations/flows.md"));
    let section = page.split("\n## ").find(|section| section.starts_with("Ten minutes")).unwrap();
    assert!(section.contains("```text"), "the tour shows no output to compare");
    let mut blocks = sources::blocks(section);
    let first = blocks.next().unwrap().1.trim();
    let mut dev = terminal.start(&format!("exec {first} --mqtt-port {port} --admin-port {admin_port}"));
    dev.until("the welcome", |dev| dev.stdout().contains("Ctrl-C"));
    let mut last_line = "";
    for (language, text) in blocks {
        if language == "text" {
            terminal.expect(last_line, text);
        } else {
            terminal.start(text).succeed();
            last_line = text.lines().last().unwrap();
        }
    }
    assert!(!empty.join("pg/postmaster.pid").exists(), "the tour leaves its database running");
}
