//! `arbiter`: the third voter of two sites, as a process of its own.
//!
//! Owns: its socket and its file. Does not: decide; `quorate_node::site::Arbiter` does.
//! Invariants: a changed ballot is durable before its answer leaves; a write that fails ends the process.
//! Limits: `SITE_CONNECTIONS_MAX`. See: docs/operations/sites.md, docs/formats/site.md.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use quorate_config::Config;
use quorate_node::site::{Answer, Arbiter, Ask, Ballot, SiteMessage};
use quorate_state::field::Field;
use quorate_state::{SiteId, SiteTerm};
use quorate_storage::disk::os::OsDisk;
use quorate_storage::{IdentityError, identity, small_file};
use serde::{Deserialize, Serialize};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{JoinSet, spawn_blocking};

use crate::disk::founding::hex;
use crate::limits::{HELLO_BYTES_MAX, SITE_CONNECTIONS_MAX, SITE_DIAL_PAUSE, SITE_IDLE_MAX};
use crate::net::frame::FrameKind;
use crate::net::hello::fingerprint;
use crate::net::site::{ARBITER_NAME, Greeting, SiteConnection, SiteEnd, SiteError};
use crate::net::tls::{TlsError, TlsFiles};
use crate::process::clock::Clock;
use crate::process::exit::{ExitCode, stop_now};
use crate::process::logging::LogLevel;

const FILE: &str = "arbiter.json";
const FILE_VERSION: u32 = 1;

/// How to run an arbiter.
#[derive(Clone, Debug)]
pub struct ArbiterOptions {
    /// Where it listens.
    pub bind: SocketAddr,
    /// The folder of its file.
    pub data_dir: PathBuf,
    /// Its certificate, and the authorities of both sites.
    pub tls: TlsFiles,
    /// End when standard input is closed.
    pub exit_when_stdin_closes: bool,
}

/// Why an arbiter cannot start.
#[derive(Debug, thiserror::Error)]
pub enum ArbiterError {
    /// The system refuses something.
    #[error("{what}: {source}")]
    Io {
        /// What was attempted.
        what: String,
        /// Cause.
        source: std::io::Error,
    },
    /// The folder is in use.
    #[error("lock the data folder: {0}")]
    Lock(#[from] IdentityError),
    /// The certificates.
    #[error(
        "{0}; the arbiter needs a certificate for the name {ARBITER_NAME}, from an authority in --ca-file"
    )]
    Tls(#[from] TlsError),
    /// The file is not what was written.
    #[error("{0} is damaged: delete it and start again; the arbiter then votes when it has heard both sites")]
    Damaged(PathBuf),
}

#[derive(Serialize, Deserialize, PartialEq)]
#[serde(deny_unknown_fields)]
struct Stored {
    version: u32,
    sites: [u64; 2],
    term: u64,
    vote: Option<u64>,
    check: String,
}

struct Service {
    end: SiteEnd,
    disk: OsDisk,
    clock: Clock,
    arbiter: Mutex<Arbiter>,
}

impl ArbiterError {
    /// What the process is to end with.
    pub fn exit_code(&self) -> ExitCode {
        match self {
            ArbiterError::Io { .. } | ArbiterError::Lock(_) => ExitCode::Unavailable,
            ArbiterError::Tls(_) => ExitCode::Config,
            ArbiterError::Damaged(_) => ExitCode::Corrupt,
        }
    }
}

/// Runs an arbiter until SIGTERM or SIGINT. Must not be called from a task.
pub fn arbitrate(options: ArbiterOptions) -> Result<(), ArbiterError> {
    let failed = |what: String| move |source| ArbiterError::Io { what, source };
    let _log = LogLevel::start(&Config::default().log);
    let end = SiteEnd::new(options.tls)?;
    end.check(ARBITER_NAME)?;
    let file = options.data_dir.join(FILE);
    let disk =
        OsDisk::new(&options.data_dir).map_err(failed(format!("open {}", options.data_dir.display())))?;
    let _lock = identity::lock(&disk)?;
    let bytes =
        small_file::read(&disk, FILE, HELLO_BYTES_MAX).map_err(failed(format!("read {}", file.display())))?;
    let ballot = bytes.map(|bytes| Stored::read(&bytes).ok_or(ArbiterError::Damaged(file))).transpose()?;
    if ballot.is_none() {
        tracing::info!(
            "the arbiter has no file: it gives no lease and no vote until it has heard both sites"
        );
    }
    let clock = Clock::start();
    let service =
        Arc::new(Service { end, disk, clock, arbiter: Mutex::new(Arbiter::new(ballot, clock.now())) });
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(failed("set up the process".to_owned()))?;
    let stop = super::watch_for_stop(&runtime, options.exit_when_stdin_closes);
    let mut stop = stop.map_err(failed("set up the process".to_owned()))?;
    runtime.block_on(async {
        let listener = TcpListener::bind(options.bind).await.map_err(failed(format!("listen on {}", options.bind)))?;
        tracing::info!(address = %options.bind, term = ballot.map(|ballot| ballot.term.0), "arbiter is listening");
        tokio::select! {
            () = service.accept(listener) => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
        Ok(())
    })
}

impl Service {
    async fn accept(self: Arc<Self>, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            let Ok((socket, _)) = listener.accept().await else {
                tokio::time::sleep(SITE_DIAL_PAUSE).await;
                continue;
            };
            while connections.try_join_next().is_some() {}
            if connections.len() < SITE_CONNECTIONS_MAX {
                // The node that dials reports why it has no link.
                connections.spawn(self.clone().serve(socket));
            }
        }
    }

    async fn serve(self: Arc<Self>, socket: TcpStream) -> Result<(), SiteError> {
        let SiteConnection { other, mut input, mut output } =
            self.end.accept(socket, &Greeting::Arbiter).await?;
        let Greeting::Link(node) = other else { return Err(SiteError::Stranger) };
        loop {
            let frame = input.read(SITE_IDLE_MAX).await?;
            if frame.kind == FrameKind::KeepAlive {
                output.write(FrameKind::KeepAlive, &[], SITE_IDLE_MAX).await?;
                continue;
            }
            let Ok(SiteMessage::Ask(ask)) = SiteMessage::of_bytes(&frame.payload) else {
                return Err(SiteError::Stranger);
            };
            let this = self.clone();
            let answer =
                spawn_blocking(move || this.answer(node.site, ask)).await.map_err(|_| SiteError::Closed)?;
            output
                .write(FrameKind::SiteMessage, &SiteMessage::Answer(answer).to_bytes(), SITE_IDLE_MAX)
                .await?;
        }
    }

    fn answer(&self, from: SiteId, ask: Ask) -> Answer {
        let mut arbiter = self.arbiter.lock();
        let before = arbiter.ballot();
        let answer = arbiter.answer(from, ask, self.clock.now());
        if let Some(ballot) = arbiter.ballot().filter(|ballot| Some(*ballot) != before) {
            let bytes = serde_json::to_vec_pretty(&Stored::of(ballot)).expect("a ballot has only numbers");
            if let Err(error) = small_file::write(&self.disk, FILE, &bytes) {
                stop_now(ExitCode::Disk, &format!("write {FILE}: {error}"));
            }
            tracing::info!(
                term = ballot.term.0,
                has_voted = ballot.vote.is_some(),
                "the arbiter has stored a term"
            );
        }
        answer
    }
}

impl Stored {
    fn of(ballot: Ballot) -> Stored {
        let (sites, term, vote) =
            (ballot.sites.map(|site| site.0), ballot.term.0, ballot.vote.map(|site| site.0));
        let mut stored = Stored { version: FILE_VERSION, sites, term, vote, check: String::new() };
        stored.check = hex(&fingerprint(&serde_json::to_string(&stored).unwrap_or_default()));
        stored
    }

    fn read(bytes: &[u8]) -> Option<Ballot> {
        let stored: Stored = serde_json::from_slice(bytes).ok()?;
        let ballot = Ballot {
            sites: stored.sites.map(SiteId),
            term: SiteTerm(stored.term),
            vote: stored.vote.map(SiteId),
        };
        (Stored::of(ballot) == stored).then_some(ballot)
    }
}
