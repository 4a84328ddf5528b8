//! Another machine comes with the configuration and the certificate of a member that is down for a while, as after a copied template.
//!
//! Owns: that. Proof: the stranger says why it does not get in. Invariants: the member keeps its identity: it is the same node when it is
//! back, and the stranger never became one.

use std::process::Child;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use quorate_tests::wait_for;

use super::{Injected, Nemesis};
use crate::cluster::Cluster;
use crate::random::Random;

/// What the log of a stranger says.
const REFUSED: &str = "was at another peer address";

/// The nemesis.
#[derive(Default)]
pub struct Stranger {
    victim: usize,
    identity: u64,
    stranger: Option<Child>,
    problems: Vec<String>,
}

impl Stranger {
    /// Ends the other machine.
    fn send_home(&mut self) -> Result<()> {
        if let Some(mut stranger) = self.stranger.take() {
            stranger.kill().context("end the stranger")?;
            stranger.wait().context("wait for the stranger")?;
        }
        Ok(())
    }
}

impl Drop for Stranger {
    fn drop(&mut self) {
        let _left_behind = self.send_home();
    }
}

impl Nemesis for Stranger {
    fn name(&self) -> &'static str {
        "stranger"
    }

    fn what(&self) -> &'static str {
        "a machine starts with the files of a member that is down; it must not replace that member"
    }

    fn lacking(&self) -> Option<String> {
        None
    }

    fn lasts(&self, random: &mut Random) -> Duration {
        random.between(Duration::from_millis(100), Duration::from_secs(3))
    }

    fn problems(&mut self) -> Vec<String> {
        std::mem::take(&mut self.problems)
    }

    fn inject(&mut self, cluster: &mut Cluster, random: &mut Random) -> Result<Injected> {
        self.victim = random.below(cluster.nodes.len());
        self.identity = cluster.state(self.victim, false)?.node_id;
        cluster.kill(&[self.victim])?;
        self.stranger = Some(cluster.run_stranger(self.victim)?);
        Ok(Injected { victims: vec![self.victim], ..Injected::default() })
    }

    fn proof(&mut self, cluster: &mut Cluster) -> Result<String> {
        let said =
            || cluster.log_of_stranger(self.victim).ok().filter(|log| log.contains(REFUSED)).map(|_| ());
        wait_for("the stranger to be refused", said)?;
        let stranger = self.stranger.as_mut().context("the stranger was started")?;
        ensure!(
            stranger.try_wait()?.is_none_or(|status| !status.success()),
            "the stranger ended as if all were well"
        );
        Ok("it was told that the member may come back".to_owned())
    }

    fn heal(&mut self, cluster: &mut Cluster) -> Result<()> {
        self.send_home()?;
        cluster.run_all()?;
        let identity = wait_for("the member to know itself", || {
            cluster.state(self.victim, false).ok().map(|state| state.node_id)
        })?;
        if identity != self.identity {
            self.problems.push(format!(
                "the member was node {} and is {identity} after a stranger came with its files",
                self.identity
            ));
        }
        Ok(())
    }
}
