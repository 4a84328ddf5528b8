//! kill -9 of the leading node, of another node, or of all nodes.
//!
//! Owns: choosing the victims. Proof: their processes are gone. Does not: touch their data.

use std::time::Duration;

use anyhow::Result;

use super::{Injected, Nemesis, other_than, proof_gone};
use crate::cluster::Cluster;
use crate::random::Random;

/// The nodes to kill.
#[derive(Clone, Copy)]
pub enum Target {
    /// The node that leads most partitions.
    Leader,
    /// Any other node.
    Follower,
    /// All nodes at once.
    All,
}

/// The nemesis.
pub struct Kill {
    target: Target,
    pids: Vec<u32>,
}

impl Kill {
    /// A nemesis that kills `target`.
    pub fn of(target: Target) -> Kill {
        Kill { target, pids: Vec::new() }
    }
}

impl Nemesis for Kill {
    fn name(&self) -> &'static str {
        match self.target {
            Target::Leader => "kill-leader",
            Target::Follower => "kill-follower",
            Target::All => "kill-all",
        }
    }

    fn what(&self) -> &'static str {
        match self.target {
            Target::Leader => "kill -9 of the node that leads most partitions",
            Target::Follower => "kill -9 of a node that does not lead most partitions",
            Target::All => "kill -9 of all nodes at once",
        }
    }

    fn lacking(&self) -> Option<String> {
        None
    }

    fn lasts(&self, random: &mut Random) -> Duration {
        random.between(Duration::from_millis(200), Duration::from_secs(10))
    }

    fn inject(&mut self, cluster: &mut Cluster, random: &mut Random) -> Result<Injected> {
        let victims = match self.target {
            Target::Leader => vec![cluster.leader()?],
            Target::Follower => vec![other_than(cluster.leader()?, cluster, random)],
            Target::All => (0..cluster.nodes.len()).collect(),
        };
        self.pids = cluster.kill(&victims)?;
        Ok(Injected { victims, ..Injected::default() })
    }

    fn proof(&mut self, _cluster: &mut Cluster) -> Result<String> {
        proof_gone(&self.pids)
    }

    fn heal(&mut self, cluster: &mut Cluster) -> Result<()> {
        cluster.run_all()
    }
}
