//! Somebody removes the data folder of a running node.
//!
//! Owns: that. Proof: the folder is empty, and the node ends by itself with the code of a disk that fails.
//! Does not: keep what was removed; the node joins anew.

use std::fs;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use super::{Injected, Nemesis};
use crate::cluster::Cluster;
use crate::random::Random;

/// Exit code of a node that cannot count on its disk.
const DISK: i32 = 74;

/// The nemesis.
#[derive(Default)]
pub struct FolderGone {
    said: String,
}

impl Nemesis for FolderGone {
    fn name(&self) -> &'static str {
        "folder-gone"
    }

    fn what(&self) -> &'static str {
        "the data folder of a running node is removed; the node must exit, then rejoins"
    }

    fn lacking(&self) -> Option<String> {
        None
    }

    fn lasts(&self, random: &mut Random) -> Duration {
        random.between(Duration::from_millis(200), Duration::from_secs(5))
    }

    fn inject(&mut self, cluster: &mut Cluster, random: &mut Random) -> Result<Injected> {
        let victim = random.below(cluster.nodes.len());
        let data = cluster.data(victim)?;
        let mut removed = 0;
        // The folder itself may be where a volume is mounted.
        for entry in fs::read_dir(&data)? {
            let path = entry?.path();
            if path.is_dir() {
                fs::remove_dir_all(&path)?
            } else {
                fs::remove_file(&path)?
            }
            removed += 1;
        }
        let status = cluster.wait_ended(victim).context("a node whose data is gone must end")?;
        ensure!(status.code() == Some(DISK), "the node ended with {status}");
        self.said = format!("{removed} entries removed, {status}");
        Ok(Injected { victims: vec![victim], ..Injected::default() })
    }

    fn proof(&mut self, _cluster: &mut Cluster) -> Result<String> {
        Ok(self.said.clone())
    }

    fn heal(&mut self, cluster: &mut Cluster) -> Result<()> {
        cluster.run_all()
    }
}
