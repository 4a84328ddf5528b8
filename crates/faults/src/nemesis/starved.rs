//! The node that leads most partitions gets a fifth of a processor, or less if that is enough for it.
//!
//! Owns: the control group that sees to it. Proof: the system counted periods in which the node had to wait. Does not: limit memory.
//! Limits: version 1 of control groups, with the controller `cpu`.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use quorate_tests::wait_at_most;

use super::{Injected, Nemesis};
use crate::cluster::Cluster;
use crate::group::{self, Group};
use crate::random::Random;

/// The controller.
const CONTROLLER: &str = "cpu";

/// The period of the limit and what of it the node gets at first, in microseconds.
const PERIOD_QUOTA_US: (u64, u64) = (100_000, 20_000);

/// The system takes no smaller quota.
const QUOTA_MIN_US: u64 = 1000;

/// A node that has too little work to wait for its processor gets half of that after so long, and so on.
const HALVED_EVERY: Duration = Duration::from_secs(1);

/// It waits by then.
const PROOF_MAX: Duration = Duration::from_secs(10);

/// The nemesis.
#[derive(Default)]
pub struct Starved {
    victim: usize,
    group: Option<Group>,
}

impl Nemesis for Starved {
    fn name(&self) -> &'static str {
        "starved"
    }

    fn what(&self) -> &'static str {
        "the node that leads most partitions is limited to 20 % of a CPU"
    }

    fn lacking(&self) -> Option<String> {
        group::why_none(CONTROLLER, "cpu.shares")
    }

    fn lasts(&self, random: &mut Random) -> Duration {
        random.between(Duration::from_secs(2), Duration::from_secs(20))
    }

    fn inject(&mut self, cluster: &mut Cluster, _random: &mut Random) -> Result<Injected> {
        self.victim = cluster.leader()?;
        let group = self.group.insert(Group::make(CONTROLLER)?);
        let (period, quota) = PERIOD_QUOTA_US;
        group.write("cpu.cfs_period_us", &period.to_string())?;
        group.write("cpu.cfs_quota_us", &quota.to_string())?;
        group.take(cluster.pid(self.victim)?)?;
        Ok(Injected { victims: vec![self.victim], ..Injected::default() })
    }

    fn proof(&mut self, _cluster: &mut Cluster) -> Result<String> {
        let group = self.group.as_ref().context("a group")?;
        let (mut quota, mut halved_at) = (PERIOD_QUOTA_US.1, Instant::now());
        let throttled = wait_at_most(PROOF_MAX, "the node to wait for its processor", || {
            let throttled = group.number("cpu.stat", "nr_throttled").ok().filter(|throttled| *throttled > 0);
            if throttled.is_none() && halved_at.elapsed() > HALVED_EVERY {
                (quota, halved_at) = ((quota / 2).max(QUOTA_MIN_US), Instant::now());
                // Without it the proof fails, and says so.
                let _tried = group.write("cpu.cfs_quota_us", &quota.to_string());
            }
            throttled
        })?;
        Ok(format!("had to wait in {throttled} periods of 100 ms"))
    }

    fn heal(&mut self, _cluster: &mut Cluster) -> Result<()> {
        self.group = None;
        Ok(())
    }
}
