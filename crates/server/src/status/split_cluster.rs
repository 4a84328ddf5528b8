//! The latest verdict on whether the configured nodes form one cluster.
//!
//! Owns: [`SplitCluster`] and its messages. Does not: probe or judge; `watch::split_cluster` does.

use std::collections::BTreeSet;

use data_encoding::HEXLOWER;
use parking_lot::Mutex;

use crate::net::hello::Fingerprint;

/// A cluster and those of the listed nodes that are in it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Side {
    /// Its name.
    pub cluster: String,
    /// Its identity.
    pub id: Fingerprint,
    /// Names of the listed nodes in it.
    pub nodes: BTreeSet<String>,
}

/// How the node stands to the others of its list.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub enum Standing {
    /// The listed nodes were not asked yet, or these have not answered and might be in another cluster.
    #[default]
    Asking,
    /// It is in the right cluster; listed nodes may be in others.
    Right(Vec<Side>),
    /// It is in the first one, and should be in the second.
    WrongCluster(Box<(Side, Side)>),
}

/// What the node knows of it, and tells.
#[derive(Default)]
pub struct SplitCluster {
    /// The verdict.
    pub standing: Mutex<Standing>,
    /// How to leave the wrong cluster.
    pub remedy: Mutex<String>,
    /// Nodes of this cluster that answer and have no link with this node, at two looks in a row.
    pub unlinked: Mutex<BTreeSet<String>>,
}

impl SplitCluster {
    /// For a node that has nobody to ask.
    pub fn settle(&self) {
        *self.standing.lock() = Standing::Right(Vec::new());
    }

    /// Whether the node must serve no clients, because they belong to another cluster.
    pub fn is_in_wrong_cluster(&self) -> bool {
        matches!(*self.standing.lock(), Standing::WrongCluster(_))
    }

    /// Names of nodes of this cluster that can be reached and take no link from this node: it is not whom they know under its name.
    pub fn unlinked(&self) -> BTreeSet<String> {
        self.unlinked.lock().clone()
    }

    /// Why the node is not ready; `None` when this keeps it from nothing.
    pub fn trouble(&self) -> Option<String> {
        if *self.standing.lock() == Standing::Asking {
            return Some(
                "the node is asking the other nodes in cluster.bootstrap which cluster they are in"
                    .to_owned(),
            );
        }
        self.finding().map(|(message, remedy)| format!("{message}; {remedy}"))
    }

    /// What is wrong and what helps, when the node is apart.
    pub fn finding(&self) -> Option<(String, String)> {
        let standing = self.standing.lock();
        let Standing::WrongCluster(sides) = &*standing else { return None };
        let (own, right) = sides.as_ref();
        let message = format!(
            "this node is in {own}, but the nodes in its configuration are in {right}: it takes no clients, \
             because messages do not pass between clusters"
        );
        Some((message, self.remedy.lock().clone()))
    }

    /// Listed nodes that are in another cluster than this one, which is the right one: a sentence for each cluster.
    pub fn strays(&self) -> Vec<String> {
        match &*self.standing.lock() {
            Standing::Right(others) => {
                others.iter().map(|side| format!("Some nodes in cluster.bootstrap are in {side}.")).collect()
            }
            Standing::Asking | Standing::WrongCluster(_) => Vec::new(),
        }
    }
}

impl std::fmt::Display for Side {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let nodes: Vec<&str> = self.nodes.iter().map(String::as_str).collect();
        let id = HEXLOWER.encode(&self.id);
        write!(f, "cluster {} ({}) with {}", self.cluster, id.get(..8).unwrap_or_default(), nodes.join(", "))
    }
}
