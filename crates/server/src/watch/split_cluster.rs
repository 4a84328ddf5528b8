//! Whether the cluster of this node is the one that its configuration and its peers speak of.
//!
//! A node that ran alone before it was configured has founded a cluster of its own, and so has each of several nodes that did. Given one
//! `cluster.bootstrap` afterwards they stay what they are: what is published on one never reaches a client of the other.
//!
//! Owns: asking the listed nodes, the judgement, what follows from it for the clients of this node. Does not: merge clusters, move data.
//! Invariants: of the clusters that the listed nodes are in, one is right for all that see the same: the one with most of them, else the
//! one with the name that comes first. Nodes of all others are not ready, and their listeners are shut.
//! Limits: `SPLIT_ASK_EVERY`, `SPLIT_WAIT_MAX`; at most `BOOTSTRAP_NODES_MAX` nodes are asked.
//! See: docs/operations/bootstrap.md.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use quorate_config::Config;
use tokio::task::JoinSet;

use crate::disk::founding::hex;
use crate::inbox::question::{Question, ask_own};
use crate::limits::{SPLIT_ASK_EVERY, SPLIT_WAIT_MAX};
use crate::net::hello::{Fingerprint, Hello};
use crate::status::split_cluster::{Side, Standing};
use crate::watch::context::WatchContext;
use crate::worker::drain::{Departure, DepartureCause};

/// What is judged.
struct Seen<'a> {
    /// Name and identity of the own cluster.
    own: (&'a str, Fingerprint),
    /// Names of the nodes in the configuration, this one too.
    listed: &'a [String],
    /// Those that are certainly in the own cluster: this node, and its peers with a link.
    here: &'a BTreeSet<String>,
    /// Members of the own cluster by its own account, whether there is a link or not.
    members: &'a BTreeSet<String>,
    /// What the others said of themselves.
    answers: &'a BTreeMap<String, Hello>,
}

/// Which cluster each listed node is in. One that does not answer is where others count it as a member, if only one cluster does.
fn sides(seen: &Seen<'_>) -> Vec<Side> {
    let (own_name, own) = seen.own;
    let mut names = BTreeMap::from([(own, own_name.to_owned())]);
    let mut sides: BTreeMap<Fingerprint, BTreeSet<String>> = BTreeMap::new();
    let started = || seen.answers.values().filter(|hello| !hello.is_fresh());
    for hello in started() {
        names.entry(hello.cluster_id).or_insert_with(|| hello.cluster.clone());
    }
    for name in seen.listed {
        let cluster = match seen.answers.get(name) {
            _ if seen.here.contains(name) => Some(own),
            Some(hello) => Some(hello.cluster_id).filter(|_| !hello.is_fresh()),
            None => {
                let counts = |hello: &&Hello| hello.members.iter().any(|member| member.name == *name);
                let mut clusters: BTreeSet<Fingerprint> =
                    started().filter(counts).map(|hello| hello.cluster_id).collect();
                if seen.members.contains(name) {
                    clusters.insert(own);
                }
                clusters.pop_first().filter(|_| clusters.is_empty())
            }
        };
        if let Some(cluster) = cluster {
            sides.entry(cluster).or_default().insert(name.clone());
        }
    }
    let side = |(id, nodes)| Side { cluster: names.get(&id).cloned().unwrap_or_default(), id, nodes };
    sides.into_iter().map(side).collect()
}

/// How the node stands. `patient`: listed nodes that do not answer may yet do so.
fn judge(seen: &Seen<'_>, patient: bool) -> Standing {
    let mut sides = sides(seen);
    sides.sort_by_key(|side| (Reverse(side.nodes.len()), side.nodes.first().cloned()));
    let own = sides.iter().position(|side| side.id == seen.own.1);
    let Some(own) = own.map(|place| sides.remove(place)) else { return Standing::Right(sides) };
    let most = sides.first().filter(|right| {
        (right.nodes.len(), Reverse(right.nodes.first())) > (own.nodes.len(), Reverse(own.nodes.first()))
    });
    if let Some(right) = most {
        return Standing::WrongCluster(Box::new((own, right.clone())));
    }
    let is_known = |name: &&String| seen.answers.contains_key(*name) || own.nodes.contains(*name);
    let unknown = seen.listed.iter().filter(|name| !is_known(name)).count();
    // Nodes that do not answer could only count for more than the own cluster if they are as many.
    if patient && unknown >= own.nodes.len() { Standing::Asking } else { Standing::Right(sides) }
}

/// What is asked, and what is done about it.
pub struct Watch {
    /// Name of this node.
    name: String,
    /// Name and identity of its cluster.
    own: (String, Fingerprint),
    /// Names and addresses of the nodes in the configuration, this one too.
    listed: Vec<(String, String)>,
    data_dir: PathBuf,
}

impl Watch {
    /// For a node of this configuration, in this cluster.
    pub fn new(config: &Config, own: (String, Fingerprint)) -> Watch {
        let listed = config.cluster.bootstrap.iter().map(|node| (node.name.clone(), node.peer.clone()));
        let data_dir = config.node.data_dir.clone();
        Watch { name: config.node.name.clone(), own, listed: listed.collect(), data_dir }
    }

    /// Asks until the task is dropped.
    pub async fn run(self, context: Arc<WatchContext>) {
        *context.health.split.remedy.lock() = remedy(&self.data_dir, &self.own.1);
        if context.links.is_none() || self.listed.len() < 2 {
            return context.health.split.settle();
        }
        let mut unlinked = BTreeSet::new();
        loop {
            let patient = context.clock.now() < SPLIT_WAIT_MAX;
            let looked = self.look(&context, patient).await;
            *context.health.split.unlinked.lock() =
                looked.unlinked.intersection(&unlinked).cloned().collect();
            unlinked = looked.unlinked;
            let before = context.health.split.standing.lock().clone();
            let standing = after(&before, looked.standing, &looked.heard);
            if before != standing {
                *context.health.split.standing.lock() = standing.clone();
                tell(&context, &standing);
                if matches!(before, Standing::WrongCluster(_)) {
                    take_clients_again(&context).await;
                }
            }
            let pause = if standing == Standing::Asking { SPLIT_ASK_EVERY / 10 } else { SPLIT_ASK_EVERY };
            tokio::time::sleep(pause).await;
        }
    }

    async fn look(&self, context: &WatchContext, patient: bool) -> Looked {
        let Some(links) = &context.links else { return Looked::default() };
        let mut here = links.names_connected();
        here.insert(self.name.clone());
        let mut members: BTreeSet<String> = links.places().into_iter().map(|(name, _)| name).collect();
        members.insert(self.name.clone());
        let mut asked = JoinSet::new();
        for (name, address) in self.listed.iter().filter(|(name, _)| !here.contains(name)).cloned() {
            let links = links.clone();
            asked.spawn(async move {
                let answer = links.probe(&name, &address).await;
                (name, answer)
            });
        }
        let answers = asked.join_all().await.into_iter();
        let answers: BTreeMap<String, Hello> =
            answers.filter_map(|(name, answer)| Some((name, answer.ok()?))).collect();
        let connected = links.names_connected();
        let unlinked = answers
            .iter()
            .filter(|(name, hello)| hello.cluster_id == self.own.1 && !connected.contains(*name));
        let unlinked = unlinked.map(|(name, _)| name.clone()).collect();
        let listed: Vec<String> = self.listed.iter().map(|(name, _)| name.clone()).collect();
        let own = (self.own.0.as_str(), self.own.1);
        let seen = Seen { own, listed: &listed, here: &here, members: &members, answers: &answers };
        let heard = here.iter().chain(answers.keys()).cloned().collect();
        Looked { standing: judge(&seen, patient), unlinked, heard }
    }
}

/// What one look at the listed nodes came to.
#[derive(Default)]
struct Looked {
    standing: Standing,
    /// Who of the own cluster answers without a link.
    unlinked: BTreeSet<String>,
    /// Who has a link or answers.
    heard: BTreeSet<String>,
}

/// How the node stands after this look. Who is known to be apart stays so until one of the other side is heard again: that those are down makes
/// no cluster right.
fn after(before: &Standing, looked: Standing, heard: &BTreeSet<String>) -> Standing {
    match before {
        Standing::WrongCluster(sides) if sides.1.nodes.is_disjoint(heard) => before.clone(),
        _ => looked,
    }
}

/// The node is not apart any more: what its operators want of it counts again.
async fn take_clients_again(context: &WatchContext) {
    tracing::info!("this node is in its configured cluster");
    let status = ask_own(&context.inbox, Question::Status).await;
    let duty = status
        .and_then(|status| status.duties.iter().find(|duty| duty.node == status.id).map(|duty| duty.duty));
    context.health.drain.duty_changed(duty.unwrap_or_default());
}

/// Clients of the wrong cluster are sent away: what they publish reaches nobody whom they mean.
fn tell(context: &WatchContext, standing: &Standing) {
    match standing {
        Standing::WrongCluster(_) => {
            let reason = context.health.split.trouble().unwrap_or_default();
            tracing::error!(reason, "this node is outside its configured cluster and takes no clients");
            let connections = context.metrics.connections();
            context.health.drain.departure.send_if_modified(|departure| {
                let stays = *departure == Departure::Off;
                if stays {
                    *departure = Departure::paced(context.clock.now(), connections, DepartureCause::Drain);
                }
                stays
            });
        }
        Standing::Right(others) => {
            for other in others {
                tracing::warn!(%other, "some nodes in cluster.bootstrap are in a different cluster from this node");
            }
        }
        Standing::Asking => (),
    }
}

/// What to do on a node that is in the wrong cluster.
fn remedy(data_dir: &Path, own: &Fingerprint) -> String {
    let folder = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    let folder = folder.display();
    let kept = hex(own);
    format!(
        "to make it join, stop it, move its data away (mv {folder} {folder}.{}) and start it again: its old \
         data stays there and is not carried over; to keep it separate, remove the other nodes from its \
         cluster.bootstrap",
        kept.get(..8).unwrap_or_default()
    )
}

#[cfg(test)]
mod tests {
    use quorate_state::{Incarnation, NodeId};

    use super::*;
    use crate::net::hello::{LinkKind, Member};

    fn names(text: &str) -> BTreeSet<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    /// What a node says that is in the cluster of this number, which these nodes began; 0: in none yet.
    fn hello(name: &str, cluster: u8, founders: &str) -> Hello {
        let member = |name| Member { id: NodeId(1), name, disk: [9; 16] };
        Hello {
            link: LinkKind::Probe,
            cluster: "plant".to_owned(),
            agreement: [0; 16],
            cluster_id: [cluster; 16],
            name: name.to_owned(),
            id: NodeId(1),
            disk: [9; 16],
            incarnation: Incarnation(1),
            members: names(founders).into_iter().map(member).collect(),
        }
    }

    /// How a node of cluster 1 stands: `here` has links, `members` are counted by its cluster, and the others say this.
    fn check(
        listed: &str,
        (here, members): (&str, &str),
        others: &[(&str, u8, &str)],
        patient: bool,
    ) -> (&'static str, String) {
        let listed: Vec<String> = listed.split_whitespace().map(str::to_owned).collect();
        let answers =
            others.iter().map(|(name, cluster, began)| ((*name).to_owned(), hello(name, *cluster, began)));
        let standing = judge(
            &Seen {
                own: ("plant", [1; 16]),
                listed: &listed,
                here: &names(here),
                members: &names(members),
                answers: &answers.collect(),
            },
            patient,
        );
        let joined = |side: &Side| side.nodes.iter().map(String::as_str).collect::<Vec<_>>().join(" ");
        match &standing {
            Standing::Asking => ("asking", String::new()),
            Standing::Right(others) => ("right", others.iter().map(joined).collect::<Vec<_>>().join("; ")),
            Standing::WrongCluster(sides) => ("apart", joined(&sides.1)),
        }
    }

    #[test]
    fn one_of_the_clusters_of_the_listed_nodes_is_right_and_all_see_the_same() {
        let three = "n1 n2 n3";
        // Nodes that each ran alone: the third joined n1.
        assert_eq!(
            check(three, ("n2", "n2"), &[("n1", 2, "n1"), ("n3", 2, "n1")], true),
            ("apart", "n1 n3".into())
        );
        assert_eq!(check(three, ("n1 n3", "n1 n3"), &[("n2", 2, "n2")], true), ("right", "n2".into()));
        // One of them is away: who began its cluster counts.
        assert_eq!(check(three, ("n2", "n2"), &[("n3", 2, "n1")], true), ("apart", "n1 n3".into()));
        // All three are alone.
        assert_eq!(
            check(three, ("n1", "n1"), &[("n2", 2, "n2"), ("n3", 3, "n3")], true),
            ("right", "n2; n3".into())
        );
        assert_eq!(
            check(three, ("n3", "n3"), &[("n2", 2, "n2"), ("n1", 3, "n1")], true),
            ("apart", "n1".into())
        );
        // Two clusters of two; the order of a list says nothing.
        let four = "n4 n3 n2 n1";
        let [one, two] = [[("n1", 2, "n1 n2"), ("n2", 2, "n1 n2")], [("n3", 2, "n3 n4"), ("n4", 2, "n3 n4")]];
        assert_eq!(check(four, ("n3 n4", "n3 n4"), &one, true), ("apart", "n1 n2".into()));
        assert_eq!(check(four, ("n1 n2", "n1 n2"), &two, true), ("right", "n3 n4".into()));
        // A member that is down is in both, as each cluster sees it: it counts for none.
        assert_eq!(check(three, ("n3", "n2 n3"), &[("n1", 2, "n1 n2")], false), ("apart", "n1".into()));
    }

    #[test]
    fn node_that_is_apart_stays_so_while_the_other_side_is_away() {
        let side = |nodes| Side { cluster: "plant".to_owned(), id: [1; 16], nodes: names(nodes) };
        let apart = Standing::WrongCluster(Box::new((side("n2"), side("n1 n3"))));
        let right = Standing::Right(Vec::new());
        assert_eq!(after(&apart, right.clone(), &names("n2")), apart);
        assert_eq!(after(&apart, right.clone(), &names("n2 n3")), right);
        assert_eq!(after(&right, apart.clone(), &names("n2")), apart);
    }

    #[test]
    fn node_that_grows_or_has_lost_others_stays_what_it_is() {
        let three = "n1 n2 n3";
        assert_eq!(
            check(three, ("n1", "n1"), &[("n2", 0, ""), ("n3", 0, "")], true),
            ("right", String::new())
        );
        assert_eq!(check(three, ("n1 n2", "n1 n2 n3"), &[], true), ("right", String::new()));
        // All members of a cluster that had a power cut.
        assert_eq!(check(three, ("n1", three), &[], true), ("right", String::new()));
        // Nodes that do not answer may be in a cluster of their own: for a while.
        assert_eq!(check(three, ("n1", "n1"), &[], true), ("asking", String::new()));
        assert_eq!(check(three, ("n1", "n1"), &[], false), ("right", String::new()));
    }
}
