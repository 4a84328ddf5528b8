//! Three Patroni members in strict synchronous mode, and one etcd, on loopback.
//!
//! Invariants: each runs below a shell that kills it when its input closes, so none outlives the test's process. Patroni dies with
//! its PostgreSQL; otherwise it would only start that again, and no standby would be promoted.

use std::fs;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{Mutex, MutexGuard, PoisonError};

use anyhow::{Result, ensure};
use quorate_tests::flows::{Database, Folder, PASSWORD, Postgres};
use quorate_tests::{http, wait_at_most};
use serde_json::{Value, json};

use super::failover::Failover;
use super::plant::{PATIENCE, wait_seldom};
use super::{Stretch, program};

const MEMBERS: usize = 3;

/// Lines of each member's log that a failure shows.
const LOG_LINES: usize = 40;

/// Places in the stretch of ports. Those of PostgreSQL come first.
const REST_PORTS: usize = MEMBERS;
const ETCD_PORTS: usize = 2 * MEMBERS;

/// The end of a URL that chooses the primary among its hosts.
const WRITABLE: &str = "?target_session_attrs=read-write";

/// Runs its arguments until its input closes. Then it kills them, the PostgreSQL in `data` with all its processes, and
/// its own process group. The working directory shows that a number in a stale file has not passed to another process.
const KEEPER: &str = r#""$@" >>log 2>&1 & read line; kill -KILL $!
pid=$(head -n 1 data/postmaster.pid) && [ "/proc/$pid/cwd" -ef data ] && kill -STOP $pid && kill -KILL $(pgrep -P $pid) $pid
wait $!; kill -KILL 0"#;

pub struct Patroni {
    /// The shells of the members, and last that of etcd. A killed member has none.
    keepers: Mutex<Vec<Option<Child>>>,
    patroni: PathBuf,
    programs: PathBuf,
    /// In the same order.
    folders: Vec<Folder>,
    ports: Stretch,
}

impl Patroni {
    /// Returns when a standby is synchronous. Says "skipped" and returns `None` if a program is missing.
    pub fn start(test: &str) -> Option<Patroni> {
        let (patroni, etcd) = (program("patroni")?, program("etcd")?);
        let programs = Postgres::programs().expect("Patroni needs PostgreSQL");
        let folders = (0..=MEMBERS).map(|_| Folder::new(test, "patroni").unwrap()).collect();
        let group =
            Patroni { keepers: Mutex::default(), patroni, programs, folders, ports: Stretch::claim() };
        let [client, peer] =
            [0, 1].map(|at| format!("http://127.0.0.1:{}", group.ports.port(ETCD_PORTS + at)));
        let flags = format!(
            "--name etcd --data-dir etcd --listen-client-urls {client} --advertise-client-urls {client} \
             --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} --initial-cluster etcd={peer}"
        );
        let etcd = group.keep(MEMBERS, &etcd, &flags);
        let members = (0..MEMBERS).map(|place| {
            fs::write(group.home(place).join("patroni.yml"), group.configuration(place).to_string()).unwrap();
            group.start_member(place)
        });
        *group.keepers() = members.chain([etcd]).map(Some).collect();
        wait_seldom("a synchronous standby", || group.is_whole().then_some(()));
        let superuser = format!("postgres://postgres:{PASSWORD}@{}/postgres{WRITABLE}", group.hosts());
        group.psql(&superuser, &format!("CREATE ROLE flow LOGIN PASSWORD '{PASSWORD}'")).unwrap();
        group.psql(&superuser, "CREATE DATABASE plant OWNER flow").unwrap();
        // A standby that has not replayed the database yet refuses the login, and psql then tries no further host.
        for host in group.hosts().split(',') {
            let url = format!("postgres://flow:{PASSWORD}@{host}/plant");
            wait_seldom("every member to have the database", || group.psql(&url, "SELECT 1").ok());
        }
        group.sql("CREATE TABLE probes (number integer)").unwrap();
        fs::write(group.url_file(), group.url()).unwrap();
        Some(group)
    }

    /// JSON, which is also YAML.
    fn configuration(&self, place: usize) -> Value {
        let address = |place| format!("127.0.0.1:{}", self.ports.port(place));
        let login = |user| json!({ "username": user, "password": PASSWORD });
        json!({
            "scope": "plant",
            "name": format!("m{place}"),
            "restapi": { "listen": address(REST_PORTS + place), "connect_address": address(REST_PORTS + place) },
            "etcd3": { "hosts": [address(ETCD_PORTS)] },
            "watchdog": { "mode": "off" },
            "bootstrap": {
                "dcs": {
                    // The least that Patroni allows, and the most patience with etcd that fits into it.
                    "ttl": 20, "loop_wait": 2, "retry_timeout": 9,
                    "synchronous_mode": true, "synchronous_mode_strict": true,
                    "postgresql": { "use_pg_rewind": true, "parameters": { "wal_keep_size": "512MB" } },
                },
                "initdb": [{ "encoding": "UTF8" }, { "locale": "C" }, "no-sync"],
            },
            "postgresql": {
                "listen": address(place),
                "connect_address": address(place),
                "data_dir": self.home(place).join("data"),
                "bin_dir": self.programs,
                "pgpass": self.home(place).join("pgpass"),
                "authentication": { "superuser": login("postgres"), "replication": login("replicator") },
                "pg_hba": ["host all all 127.0.0.1/32 scram-sha-256", "host replication all 127.0.0.1/32 scram-sha-256"],
                // After kill -9, mapped files go with the folder, where shared memory would stay.
                "parameters": { "unix_socket_directories": "", "shared_buffers": "32MB", "dynamic_shared_memory_type": "mmap" },
                "basebackup": [{ "checkpoint": "fast" }, "no-sync"],
                "remove_data_directory_on_rewind_failure": true,
                "remove_data_directory_on_diverged_timelines": true,
            },
        })
    }

    fn home(&self, place: usize) -> &Path {
        &self.folders[place].path
    }

    fn keepers(&self) -> MutexGuard<'_, Vec<Option<Child>>> {
        self.keepers.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn start_member(&self, place: usize) -> Child {
        self.keep(place, &self.patroni, "patroni.yml")
    }

    fn keep(&self, place: usize, program: &Path, arguments: &str) -> Child {
        let mut shell = self.folders[place].command("/bin/sh");
        shell.args(["-c", KEEPER, "sh"]).arg(program).args(arguments.split(' '));
        shell.env("PATH", "/usr/bin:/bin").env("HOME", self.home(place));
        shell
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap()
    }

    /// What a member's Patroni answers.
    fn ask(&self, place: usize, path: &str) -> Option<Value> {
        let address = format!("127.0.0.1:{}", self.ports.port(REST_PORTS + place));
        http::request(&address, &format!("GET {path}"), &[], "")
            .ok()
            .filter(|answer| answer.status == 200)?
            .json()
            .ok()
    }

    /// The member that leads, and what it says of itself.
    fn primary(&self) -> Option<(usize, Value)> {
        (0..MEMBERS).find_map(|place| Some((place, self.ask(place, "/primary")?)))
    }

    fn hosts(&self) -> String {
        (0..MEMBERS)
            .map(|place| format!("127.0.0.1:{}", self.ports.port(place)))
            .collect::<Vec<_>>()
            .join(",")
    }

    fn psql(&self, url: &str, statements: &str) -> Result<Vec<String>> {
        let mut psql = Command::new(self.programs.join("psql"));
        let output =
            psql.env_clear().args(["-XqAt", "-P", "null=NULL", "-d", url, "-c", statements]).output()?;
        ensure!(output.status.success(), "{statements}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(String::from_utf8(output.stdout)?.lines().map(str::to_owned).collect())
    }
}

impl Failover for Patroni {
    fn is_whole(&self) -> bool {
        let Some((_, primary)) = self.primary() else { return false };
        let standbys = primary["replication"].as_array().map(Vec::as_slice).unwrap_or_default();
        // A base backup streams too, under another name.
        let member = |standby: &Value| {
            let place: usize = standby["application_name"].as_str()?.strip_prefix('m')?.parse().ok()?;
            (standby["state"] == "streaming").then_some((place, standby["sync_state"] == "sync"))
        };
        let streaming: Vec<(usize, bool)> = standbys.iter().filter_map(member).collect();
        // Patroni promotes only a standby that it has recorded as synchronous in etcd.
        streaming.len() == MEMBERS - 1
            && streaming.iter().any(|(place, is_sync)| *is_sync && self.ask(*place, "/synchronous").is_some())
    }

    fn kill_primary(&self) {
        let (place, _) = wait_seldom("a primary", || self.primary());
        // Waiting closes the input first.
        self.keepers()[place].take().expect("the primary runs").wait().unwrap();
    }

    fn wait_promoted(&self) {
        let running: Vec<usize> = (0..MEMBERS).filter(|place| self.keepers()[*place].is_some()).collect();
        let is_promoted = |place: &usize| !self.home(*place).join("data/standby.signal").exists();
        wait_at_most(PATIENCE, "a promotion", || running.iter().any(is_promoted).then_some(())).unwrap();
        // In strict mode a commit returns only once the new primary has a synchronous standby.
        wait_seldom("the new primary to take writes", || self.sql("INSERT INTO probes VALUES (1)").ok());
    }

    fn rejoin(&self) {
        for (place, keeper) in self.keepers().iter_mut().enumerate() {
            keeper.get_or_insert_with(|| self.start_member(place));
        }
    }

    fn evidence(&self) -> String {
        let (_, primary) = wait_seldom("a primary", || self.primary());
        format!("{} promotions", primary["timeline"].as_u64().expect("a timeline") - 1)
    }
}

impl Database for Patroni {
    fn engine(&self) -> &'static str {
        "postgres"
    }

    fn url(&self) -> String {
        format!("postgres://flow:{PASSWORD}@{}/plant{WRITABLE}", self.hosts())
    }

    fn url_file(&self) -> PathBuf {
        self.home(MEMBERS).join("url")
    }

    fn sql(&self, statements: &str) -> Result<Vec<String>> {
        self.psql(&self.url(), statements)
    }

    fn kill(&mut self) -> Result<()> {
        self.kill_primary();
        Ok(())
    }

    fn restart(&mut self) -> Result<()> {
        self.wait_promoted();
        self.rejoin();
        Ok(())
    }
}

impl Drop for Patroni {
    fn drop(&mut self) {
        for keeper in self.keepers().iter_mut().flatten() {
            let _ = keeper.wait();
        }
        // The folders go with the value, so a failure shows the ends of the logs.
        for place in (0..MEMBERS).filter(|_| std::thread::panicking()) {
            let log = fs::read_to_string(self.home(place).join("log")).unwrap_or_default();
            let lines: Vec<&str> = log.lines().filter(|line| !line.contains("no action")).collect();
            eprintln!("Patroni m{place}:\n{}", lines[lines.len().saturating_sub(LOG_LINES)..].join("\n"));
        }
    }
}
