//! Nodes get other addresses for each other: one whose move the files of the others do not know, or all at once.
//!
//! Owns: that. Proof: the members' addresses as the cluster tells them. Does not: move the listeners of clients.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::{Injected, Nemesis};
use crate::cluster::Cluster;
use crate::random::Random;

/// The nemesis.
#[derive(Default)]
pub struct Moved {
    victims: Vec<usize>,
}

impl Nemesis for Moved {
    fn name(&self) -> &'static str {
        "moved"
    }

    fn what(&self) -> &'static str {
        "one node restarts at a new peer address, or all are killed and restart at new ones"
    }

    fn lacking(&self) -> Option<String> {
        None
    }

    fn lasts(&self, random: &mut Random) -> Duration {
        random.between(Duration::from_millis(100), Duration::from_secs(3))
    }

    fn inject(&mut self, cluster: &mut Cluster, random: &mut Random) -> Result<Injected> {
        let count = cluster.nodes.len();
        self.victims = if random.below(3) == 0 { (0..count).collect() } else { vec![random.below(count)] };
        cluster.kill(&self.victims)?;
        cluster.move_peers(&self.victims)?;
        Ok(Injected { victims: self.victims.clone(), ..Injected::default() })
    }

    fn proof(&mut self, cluster: &mut Cluster) -> Result<String> {
        let moved = self.victims.iter().map(|place| cluster.configured_peer(*place));
        let moved = moved.collect::<Result<Vec<String>>>()?;
        ensure!(self.victims.iter().all(|place| !cluster.nodes.get(*place).is_some_and(|node| node.runs())));
        Ok(format!("now at {}", moved.join(", ")))
    }

    fn heal(&mut self, cluster: &mut Cluster) -> Result<()> {
        cluster.run_all()?;
        // Sooner or later somebody tells the files of the others, too: a node that loses its disk knows nothing else.
        (0..cluster.nodes.len()).try_for_each(|place| cluster.configure(place))
    }
}
