//! A machine stands still for some seconds, and its clocks with it: a virtual machine that is paused, or moved to another host.
//!
//! Owns: that: the node is cut off from the others and stopped; its clocks go on where they stood; it goes on before it hears the others
//! again, while clients publish to it. Proof: the process was stopped, and the time that it writes in its log is behind.
//! Invariants: by its own clocks nothing has happened, so its lease seems to hold: it must not acknowledge anything on that.
//! Limits: the nodes must be in networks of their own; a C compiler makes a library that is preloaded. A node that was started without it
//! is started again first.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use quorate_tests::wait_for;

use super::{Injected, Nemesis, clock, other_than};
use crate::client::standstill::Clients;
use crate::cluster::{Around, Cluster};
use crate::machine::{self, process_state};
use crate::network;
use crate::random::Random;

/// What the library is made of.
const SOURCE: &str = include_str!("stopped_clock.c");

/// The cluster is whole again within so long after a node was started with the library.
const WHOLE_MAX: Duration = Duration::from_secs(60);

/// The nemesis.
#[derive(Default)]
pub struct Standstill {
    victim: usize,
    /// Processes that have the library, with how far their clocks are behind.
    prepared: Vec<(u32, Duration)>,
    stopped_at: Option<Instant>,
    clients: Option<Clients>,
    probe: u64,
}

/// The file that the library of a node reads.
fn file(cluster: &Cluster, place: usize) -> PathBuf {
    cluster.folder().join(format!("clock-behind-{}", place + 1))
}

/// Sets how far the wall clock of a node is behind, and its other clocks.
fn set(cluster: &Cluster, place: usize, wall: Duration, others: Duration) -> Result<()> {
    let file = File::options().create(true).truncate(false).write(true).open(file(cluster, place))?;
    for (at, behind) in [(0, wall), (8, others)] {
        let nanoseconds = i64::try_from(behind.as_nanos())?;
        file.write_all_at(&nanoseconds.to_ne_bytes(), at).context("set the clocks of a node")?;
    }
    Ok(())
}

/// Makes the library, once for a run.
fn library(cluster: &Cluster) -> Result<PathBuf> {
    let (source, library) = (cluster.folder().join("clock.c"), cluster.folder().join("clock.so"));
    if !library.exists() {
        std::fs::write(&source, SOURCE)?;
        let (source, library) = (source.display().to_string(), library.display().to_string());
        machine::run("cc", &["-O2", "-shared", "-fPIC", "-o", &library, &source, "-ldl"])?;
    }
    Ok(library)
}

impl Standstill {
    /// Starts the victim again with the library, unless it has it.
    fn prepare(&mut self, cluster: &mut Cluster) -> Result<()> {
        let pid = cluster.pid(self.victim)?;
        if self.prepared.iter().any(|(prepared, _)| *prepared == pid) {
            return Ok(());
        }
        let library = library(cluster)?;
        set(cluster, self.victim, Duration::ZERO, Duration::ZERO)?;
        cluster.kill(&[self.victim])?;
        let variable = |name: &str, value: PathBuf| (name.to_owned(), value.display().to_string());
        let variables =
            vec![variable("LD_PRELOAD", library), variable("QUORATE_CLOCK_FILE", file(cluster, self.victim))];
        cluster.run_around(self.victim, &Around { variables, ..Around::default() })?;
        cluster.wait_whole(WHOLE_MAX)?;
        self.prepared.push((cluster.pid(self.victim)?, Duration::ZERO));
        Ok(())
    }

    /// The process goes on, and its clocks where they stood.
    fn go_on(&mut self, cluster: &Cluster) -> Result<()> {
        let stood = self.stopped_at.take().context("it stands still")?.elapsed();
        let pid = cluster.pid(self.victim)?;
        let known = self.prepared.iter_mut().find(|(prepared, _)| *prepared == pid);
        let (_, behind) = known.context("a process with the library")?;
        *behind += stood;
        set(cluster, self.victim, stood, *behind)?;
        cluster.signal(self.victim, "CONT")
    }
}

impl Nemesis for Standstill {
    fn name(&self) -> &'static str {
        "standstill"
    }

    fn what(&self) -> &'static str {
        "a machine is paused with its clocks frozen, and resumes before its link is up"
    }

    fn lacking(&self) -> Option<String> {
        network::why_none().or_else(|| machine::missing(&["cc"]))
    }

    fn lasts(&self, random: &mut Random) -> Duration {
        random.between(Duration::from_millis(100), Duration::from_secs(4))
    }

    fn inject(&mut self, cluster: &mut Cluster, random: &mut Random) -> Result<Injected> {
        let leader = cluster.leader()?;
        self.victim = if random.below(2) == 0 { leader } else { other_than(leader, cluster, random) };
        self.prepare(cluster)?;
        self.probe += 1;
        let mut clients = Clients::connect(cluster.ground()?, self.victim, self.probe)?;
        let others = (0..cluster.nodes.len()).filter(|other| *other != self.victim);
        for other in others {
            cluster.network()?.drop_from(self.victim, other)?;
            cluster.network()?.drop_from(other, self.victim)?;
        }
        cluster.signal(self.victim, "STOP")?;
        let pid = cluster.pid(self.victim)?;
        wait_for("the process to stop", || (process_state(pid) == Some('T')).then_some(()))?;
        self.stopped_at = Some(Instant::now());
        clients.subscribe(other_than(self.victim, cluster, random))?;
        self.clients = Some(clients);
        Ok(Injected { victims: vec![self.victim], silenced: vec![self.victim] })
    }

    fn proof(&mut self, cluster: &mut Cluster) -> Result<String> {
        let state = process_state(cluster.pid(self.victim)?);
        ensure!(state == Some('T'), "the process is in state {state:?}");
        let stood = self.stopped_at.context("it stands still")?.elapsed();
        let mut clients = self.clients.take().context("clients of the node")?;
        let acknowledged = clients.publish_while(|| self.go_on(cluster))?;
        self.clients = Some(clients);
        let off = clock::off(cluster, self.victim)?;
        ensure!(off < -stood.as_secs_f64() / 2.0, "its clock is off by {off:.1} s after {stood:?}");
        Ok(format!(
            "stood still for {} ms, clock off by {off:.1} s, {acknowledged} acknowledged",
            stood.as_millis()
        ))
    }

    fn heal(&mut self, cluster: &mut Cluster) -> Result<()> {
        // As after a migration: the wall clock is set, the others stay behind.
        let pid = cluster.pid(self.victim)?;
        let behind = self.prepared.iter().find(|(prepared, _)| *prepared == pid).map(|(_, behind)| *behind);
        set(cluster, self.victim, Duration::ZERO, behind.unwrap_or_default())?;
        for place in 0..cluster.nodes.len() {
            cluster.network()?.clear(place)?;
        }
        self.clients.take().context("clients of the node")?.fetch()
    }
}
