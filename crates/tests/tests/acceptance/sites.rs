//! A second site. Each scenario runs at full size when asked for, and briefly in CI. Spec: contract D17.
#![allow(clippy::print_stdout)]

mod fenced;
mod figures;
mod flow;
mod link;
mod lost;
mod mirror;
mod refusals;
mod switch;
mod traffic;
mod upgrade;

use quorate_tests::sites::Plan;
use quorate_tests::{Cluster, wait_for};

const FULL: Plan = Plan { nodes: 3, partitions: 16, has_arbiter: true };
const SMALL: Plan = Plan { partitions: 4, ..FULL };
const SINGLE: Plan = Plan { nodes: 1, ..SMALL };

/// The place of the node that leads a group. The numbers wrap around, and 0 is control.
fn leader(cluster: &Cluster, group: usize) -> usize {
    wait_for("a leader", || {
        let state = cluster.state(0, false).ok()?;
        let id = state.groups.get(group % state.groups.len().max(1))?.leader?;
        let name = &state.nodes.iter().find(|node| node.id == id)?.name;
        cluster.nodes.iter().position(|node| node.name == *name)
    })
    .unwrap()
}

/// Removes `[site]` from the configuration of a node, and returns it.
fn take_site_section(cluster: &Cluster, place: usize) -> String {
    let mut text = std::fs::read_to_string(cluster.config_file(place)).unwrap();
    let section = text.split_off(text.find("[site]").unwrap());
    cluster.configure(place, |_| text).unwrap();
    section
}
