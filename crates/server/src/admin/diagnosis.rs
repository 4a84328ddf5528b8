//! What is wrong with this node or one of its groups: the judgement over what it knows.
//!
//! Owns: the findings, their codes, sentences, hints and order. Does not: gather what it judges; see `why`.
//! Invariants: one finding for each cause: what follows from another finding is not told again; there is always one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use quorate_api::{Clause, Diagnosis, GroupState};
use quorate_node::client::Pressure;
use quorate_node::node::{GroupStatus, NodeStatus};
use quorate_state::command::Duty;
use quorate_state::control::NodeStatus as Membership;
use quorate_state::{CONTROL, GroupId, NodeId};

use crate::limits::{DISK_SLOW, REPLICA_BEHIND_ENTRIES};
use crate::status::headroom::Shortage;

/// The finding when there is no other.
pub const NOTHING_WRONG: &str = "nothing_wrong";

/// A peer without a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Silent {
    /// Its name.
    pub name: String,
    /// For how long.
    pub time: Duration,
    /// Where it was looked for.
    pub tried: Option<String>,
}

/// What is judged.
pub struct Situation<'a> {
    /// What the worker says; `None` when it does not answer.
    pub status: Option<&'a NodeStatus>,
    /// The clauses of readiness.
    pub clauses: &'a [Clause],
    /// The node was told to stop.
    pub stopping: bool,
    /// The node is in another cluster than the nodes of its configuration: what is wrong, and what helps.
    pub wrong_cluster: Option<(String, String)>,
    /// Nodes of its configuration that are in another cluster, which is the wrong one.
    pub strays: Vec<String>,
    /// Nodes without a link that answer all the same.
    pub unlinked: BTreeSet<String>,
    /// For how many seconds the certificate of the links between nodes is still good; `None` for a node without.
    pub peer_certificate_s: Option<i64>,
    /// The disk is full.
    pub disk_full: bool,
    /// The disk has so little room that no messages are taken in.
    pub disk_low: Option<Shortage>,
    /// How short memory is; bytes in use, and how many may be.
    pub memory: (Pressure, u64, u64),
    /// Why the node would not start again with the configuration on disk.
    pub configuration_fault: Option<String>,
    /// Folders with damaged state in the data folder.
    pub damaged_kept: u64,
    /// How long the append to the log that is underway has taken.
    pub sync_underway: Option<Duration>,
    /// 99 of 100 syncs of the log took at most this, lately.
    pub sync_p99: Option<Duration>,
    /// Messages dropped lately, and in which time.
    pub dropped: (u64, Duration),
    /// Listeners that let nobody in, each with its reason.
    pub closed_listeners: Vec<(String, String)>,
    /// Peers without a link, by their identity.
    pub silent: Vec<(NodeId, Silent)>,
}

fn diagnosis(code: &str, message: String, hint: &str) -> Diagnosis {
    Diagnosis { code: code.to_owned(), message, hint: hint.to_owned(), consequences: Vec::new() }
}

/// So many days before its end a certificate is spoken of, as in the alert QuoratePeerCertificateExpiresSoon.
const PEER_CERTIFICATE_DAYS: i64 = 30;

const CERTIFICATE_EXPIRED: &str = "peer_certificate_expired";
const HINT_CERTIFICATE: &str = "replace the files at cert_file and key_file in [peer]; the node loads them within seconds, without a \
     restart. quorate cert node creates a certificate; quorate reload checks it";

const HINT_DOWN: &str = "start it; if it is lost, see docs/operations/replace-node.md";
const HINT_SILENT: &str =
    "start these nodes, or repair the network to them; quorate events shows when the links went down";
const HINT_LOST: &str = "If a majority is permanently lost, delete nothing: `quorate rescue` recovers the state for a new \
     cluster from this node's data folder, see docs/operations/lost-majority.md";
const HINT_UNLINKED: &str = "the nodes answer, so the network works: another process runs as this node, with a copy of its data \
     folder or configuration. Run quorate status against one of them to see its address, and stop it. If \
     that process is the real node, stop this one instead, empty its folder and let it join under a new \
     name";
const HINT_WAIT: &str =
    "this normally clears within seconds; if it persists, check quorate events and the node's log";
const HINT_DISK: &str = "look for other load on the disk, and for errors in the kernel's log; quorate_log_sync_seconds has the history";

const HINT_ROOM: &str = "free space on the file system of node.data_dir, or make it larger";
const HINT_SOFT: &str =
    "free space on the file system of node.data_dir, or lower storage.disk_soft_bytes and run quorate reload";
const HINT_MEMORY: &str =
    "give the node more memory, or empty some queues: quorate queues shows the longest; see docs/limits.md";

/// What keeps the node from being well, most important first.
pub fn of_node(situation: &Situation<'_>) -> Vec<Diagnosis> {
    let mut found = Vec::new();
    // Clauses of readiness that a finding explains.
    let mut explained: BTreeSet<&str> = BTreeSet::new();
    if situation.stopping {
        let text = "The node was told to stop and is disconnecting its clients.";
        found.push(diagnosis("stopping", text.to_owned(), "start it again after it has exited"));
        explained.extend(["running", "draining"]);
    }
    if let Some((message, remedy)) = &situation.wrong_cluster {
        found.push(diagnosis("other_cluster", sentence(message), remedy));
        explained.insert("cluster");
    }
    let mut certificate = of_certificate(situation);
    // It may be why links are missing; one that is only near its end is not.
    found.extend(certificate.take_if(|finding| finding.code == CERTIFICATE_EXPIRED));
    match situation.status {
        None => {
            let text = "The node's worker does not answer in time.";
            let hint = "check GET /livez: if that fails too, the worker is stuck; otherwise it is waiting for the disk";
            found.push(diagnosis("worker_silent", text.to_owned(), hint));
            explained.insert("worker");
        }
        Some(status) => {
            of_duty(status, &mut found, &mut explained);
            of_quorums(situation, status, &mut found, &mut explained);
            of_replicas(situation, status, &mut found);
            of_placement(situation, status, &mut found);
        }
    }
    let before = found.len();
    of_disk(situation, &mut found);
    if found.len() > before {
        explained.insert("disk");
    }
    if of_memory(situation, &mut found) {
        explained.insert("memory");
    }
    if !situation.closed_listeners.is_empty() {
        explained.insert("listeners");
    }
    for clause in
        situation.clauses.iter().filter(|clause| !clause.ok && !explained.contains(clause.name.as_str()))
    {
        let hint = match clause.name.as_str() {
            "site" => "`quorate site status` shows both sites, and what to do",
            _ => "see docs/operations/failure-behaviour.md; GET /readyz names every condition",
        };
        found.push(diagnosis(&clause.name, sentence(&clause.reason), hint));
    }
    for (name, reason) in &situation.closed_listeners {
        let hint =
            "raise the limit in the configuration and send POST /v1/reload, or look at GET /readyz/NAME";
        found.push(diagnosis(
            "listener_closed",
            format!("Listener {name} accepts no connections: {reason}."),
            hint,
        ));
    }
    found.extend(certificate);
    for stray in &situation.strays {
        let hint = "run quorate explain node against one of those nodes to see how it can join this cluster";
        found.push(diagnosis("nodes_apart", stray.clone(), hint));
    }
    if let Some(fault) = &situation.configuration_fault {
        let text = format!("The node would not start again with the configuration now on disk: {fault}.");
        let hint = "correct the file; `quorate config check --config FILE` reads it as the node will";
        found.push(diagnosis("configuration_broken", text, hint));
    }
    if situation.damaged_kept > 0 {
        let text = "The node rejoined the cluster after its state was damaged; the damaged state is still in the \
             data folder.";
        let hint = "check the disk; inspect the folder damaged-*, then remove it: see docs/operations/replace-node.md";
        found.push(diagnosis("damaged_state_kept", text.to_owned(), hint));
    }
    let (dropped, time) = situation.dropped;
    if dropped > 0 {
        found.push(diagnosis(
            "messages_dropped",
            format!("{dropped} messages were dropped in the last {} s.", time.as_secs().max(1)),
            "quorate_messages_dropped_total says why; quorate explain session says for whom",
        ));
    }
    if found.is_empty() {
        let text = "Nothing is wrong with this node.";
        found.push(diagnosis(NOTHING_WRONG, text.to_owned(), "quorate status shows the whole cluster"));
    }
    found
}

/// The certificate of the links between nodes, when its end is near or past: links stand when it expires, and do not come back once they
/// break.
fn of_certificate(situation: &Situation<'_>) -> Option<Diagnosis> {
    const DAY_S: i64 = 86_400;
    let left_s = situation.peer_certificate_s.filter(|left_s| *left_s < PEER_CERTIFICATE_DAYS * DAY_S)?;
    let (code, text) = if left_s <= 0 {
        let text = "The certificate for links between nodes has expired: existing links stay up, but no broken \
             link comes back.";
        (CERTIFICATE_EXPIRED, text.to_owned())
    } else {
        let days = left_s / DAY_S;
        let text = format!(
            "The certificate for links between nodes expires in {days} days: after that, no broken link comes back."
        );
        ("peer_certificate_expires", text)
    };
    Some(diagnosis(code, text, HINT_CERTIFICATE))
}

/// What an operator wants of the node, when it is not all.
fn of_duty(status: &NodeStatus, found: &mut Vec<Diagnosis>, explained: &mut BTreeSet<&str>) {
    let own = status.duties.iter().find(|duty| duty.node == status.id);
    let name = name_of(status, status.id);
    let member = status.membership.members.iter().find(|member| member.node == status.id);
    if let Some(removal) = member.and_then(|member| member.removal.as_ref()) {
        let text = match &removal.successor {
            Some(successor) => {
                format!("This node will be removed from the cluster when {} has joined.", successor.as_str())
            }
            None => {
                "An operator is removing this node from the cluster: its replicas move to other nodes, its \
                 clients are disconnected, and then it exits."
                    .to_owned()
            }
        };
        let hint = format!(
            "quorate cluster members shows the progress; quorate cluster remove {name} --cancel cancels the removal"
        );
        found.push(diagnosis("leaving", text, &hint));
        if removal.successor.is_none() {
            explained.insert("draining");
        }
    }
    match own.map_or(Duty::Full, |own| own.duty) {
        Duty::Full => (),
        Duty::Follow => {
            let text = "An operator has told this node to lead no group.".to_owned();
            let hint = format!("quorate cluster transfer --to {name} lets it lead again");
            found.push(diagnosis("leads_nothing", text, &hint));
        }
        Duty::Drain { .. } if explained.contains("draining") => (),
        Duty::Drain { .. } => {
            let text = "An operator has taken this node out of service: it takes no clients, and leads no group that another node can lead.";
            let hint = format!("quorate cluster undrain {name} puts it back into service");
            found.push(diagnosis("draining", text.to_owned(), &hint));
            explained.insert("draining");
        }
    }
}

/// What to do about peers without a link.
fn hint_silent(situation: &Situation<'_>) -> &'static str {
    let unlinked = situation.silent.iter().any(|(_, silent)| situation.unlinked.contains(&silent.name));
    if unlinked { HINT_UNLINKED } else { HINT_SILENT }
}

/// Lease and leaders, and what they need.
fn of_quorums(
    situation: &Situation<'_>,
    status: &NodeStatus,
    found: &mut Vec<Diagnosis>,
    explained: &mut BTreeSet<&str>,
) {
    let without: Vec<&GroupStatus> =
        status.groups.iter().filter(|group| lacks_quorum(status, situation, group)).collect();
    let silent = names_of(&situation.silent);
    if !without.is_empty() {
        let groups: Vec<GroupId> = without.iter().map(|group| group.group).collect();
        let code = "no_quorum";
        let mut text = format!(
            "{} no quorum: there is no link to {silent}. Writes to such a group are not acknowledged.",
            have(&groups)
        );
        let tried =
            |(_, silent): &(NodeId, Silent)| Some(format!("{} at {}", silent.name, silent.tried.as_ref()?));
        let tried: Vec<String> = situation.silent.iter().filter_map(tried).collect();
        if !tried.is_empty() {
            text.push_str(&format!(" This node is looking for {}.", tried.join("; ")));
        }
        found.push(diagnosis(code, text, &format!("{}. {HINT_LOST}", hint_silent(situation))));
        explained.extend(["lease", "leaders"]);
    } else if !situation.silent.is_empty() {
        let text = format!("There is no link to {silent}. All groups have a quorum without them.");
        found.push(diagnosis("peers_unreachable", text, hint_silent(situation)));
    }
    let lease_is_lost = status.lease_left.is_none() && !explained.contains("lease");
    if lease_is_lost {
        let control = status.groups.iter().find(|group| group.group == CONTROL);
        let leader = control.and_then(|group| group.leader).map_or_else(
            || "control has no known leader".to_owned(),
            |leader| format!("control is led by {}", name_of(status, leader)),
        );
        let text = format!(
            "The node holds no lease though a quorum of control can be reached ({leader}): it acknowledges nothing."
        );
        found.push(diagnosis("lease_lost", text, HINT_WAIT));
        explained.insert("lease");
    }
    let electing: Vec<GroupId> = status
        .groups
        .iter()
        .filter(|group| group.leader.is_none() && !without.iter().any(|other| other.group == group.group))
        .map(|group| group.group)
        .collect();
    if !electing.is_empty() {
        let text = format!("{} no known leader though a quorum can be reached.", have(&electing));
        found.push(diagnosis("electing", text, HINT_WAIT));
        explained.insert("leaders");
    }
    let behind =
        status.groups.iter().map(|group| (group.group, group.committed.0.saturating_sub(group.applied.0)));
    let behind: Vec<(GroupId, u64)> = behind.filter(|(_, entries)| *entries > 0).collect();
    if situation.clauses.iter().any(|clause| clause.name == "caught_up" && !clause.ok) && !behind.is_empty() {
        let total: u64 = behind.iter().map(|(_, entries)| entries).sum();
        let groups: Vec<GroupId> = behind.iter().map(|(group, _)| *group).collect();
        let text = format!("{} {total} committed entries that are not applied here yet.", have(&groups));
        found.push(diagnosis(
            "not_caught_up",
            text,
            "wait; quorate status shows whether the backlog is shrinking",
        ));
        explained.insert("caught_up");
    }
    if let Some(clause) = situation.clauses.iter().find(|clause| clause.name == "votes" && !clause.ok) {
        let hint = "wait until the replicas have caught up before you stop another node";
        found.push(diagnosis("not_voting", sentence(&clause.reason), hint));
        explained.insert("votes");
    }
}

/// Replicas that are missing. Those on nodes that are down follow from that, however many groups there are.
fn of_placement(situation: &Situation<'_>, status: &NodeStatus, found: &mut Vec<Diagnosis>) {
    for (record, _) in status.nodes.iter().filter(|(_, membership)| *membership == Membership::Down) {
        let name = record.name.as_str();
        let groups: Vec<GroupId> = status
            .groups
            .iter()
            .filter(|group| group.voters.contains(&record.id))
            .map(|group| group.group)
            .collect();
        let cause = found.iter_mut().find(|finding| {
            let silent = situation.silent.iter().any(|(node, _)| *node == record.id);
            silent && ["no_quorum", "peers_unreachable"].contains(&finding.code.as_str())
        });
        let mut down = diagnosis("node_down", format!("Control has declared {name} down."), HINT_DOWN);
        let missing = (!groups.is_empty()).then(|| {
            format!("{} one replica fewer until {name} is back", have(&groups).to_ascii_lowercase())
        });
        match cause {
            Some(cause) => cause.consequences.extend(missing),
            None => {
                down.consequences.extend(missing);
                found.push(down);
            }
        }
    }
    let mut others: BTreeMap<&str, Vec<GroupId>> = BTreeMap::new();
    let on_down = |text: &str| text.starts_with("its replica on ") && text.ends_with(" is down");
    for violation in status.violations.iter().filter(|violation| !on_down(&violation.text)) {
        others.entry(&violation.text).or_default().push(violation.group);
    }
    for (text, groups) in others {
        let text = format!("{}: {text}", list(&groups));
        found.push(diagnosis(
            "placement",
            sentence(&text),
            "quorate cluster members shows the nodes and their zones; add one, or wait while replicas move",
        ));
    }
}

/// Replicas of groups that this node leads and that lag, though their node can be reached.
fn of_replicas(situation: &Situation<'_>, status: &NodeStatus, found: &mut Vec<Diagnosis>) {
    let led = status.groups.iter().filter(|group| group.leader == Some(status.id));
    let mut worst: Vec<(NodeId, u64, Vec<GroupId>)> = Vec::new();
    for group in led {
        for (node, lag) in lagging(situation, status, group) {
            match worst.iter_mut().find(|(known, ..)| *known == node) {
                Some((_, most, groups)) => {
                    *most = lag.max(*most);
                    groups.push(group.group);
                }
                None => worst.push((node, lag, vec![group.group])),
            }
        }
    }
    for (node, lag, groups) in worst {
        let name = name_of(status, node);
        let text = format!("{name} is up to {lag} entries behind in {}.", list(&groups));
        let hint = "run quorate explain node against that node; until it catches up, the cluster tolerates one failure fewer";
        found.push(diagnosis("replica_behind", text, hint));
    }
}

fn lagging(situation: &Situation<'_>, status: &NodeStatus, group: &GroupStatus) -> Vec<(NodeId, u64)> {
    let is_silent = |node: &NodeId| situation.silent.iter().any(|(silent, _)| silent == node);
    let lags =
        group.progress.iter().map(|(node, matched)| (*node, group.committed.0.saturating_sub(matched.0)));
    lags.filter(|(node, lag)| *node != status.id && *lag >= REPLICA_BEHIND_ENTRIES && !is_silent(node))
        .collect()
}

fn of_disk(situation: &Situation<'_>, found: &mut Vec<Diagnosis>) {
    if situation.disk_full {
        let text = "The disk is full: nothing is acknowledged until space is freed.";
        found.push(diagnosis("disk_full", text.to_owned(), HINT_ROOM));
    } else if let Some(shortage) = situation.disk_low {
        let mut finding = diagnosis("disk_low", sentence(&shortage.to_string()), HINT_SOFT);
        finding.consequences = vec![
            "MQTT 5 publishes are refused with 0x97 (Quota exceeded)".to_owned(),
            "MQTT 3 publishes at QoS 1 and 2 wait without an answer: the protocol cannot refuse them"
                .to_owned(),
        ];
        found.push(finding);
    } else if let Some(time) = situation.sync_underway.filter(|time| *time >= DISK_SLOW) {
        let text = format!("An append to the log has been pending for {} ms.", time.as_millis());
        found.push(diagnosis("disk_slow", text, HINT_DISK));
    } else if let Some(time) = situation.sync_p99.filter(|time| *time >= DISK_SLOW) {
        let text = format!("The slowest 1 % of recent log syncs took {} ms or more.", time.as_millis());
        found.push(diagnosis("disk_slow", text, HINT_DISK));
    }
}

/// Whether memory is so short that clients are refused.
fn of_memory(situation: &Situation<'_>, found: &mut Vec<Diagnosis>) -> bool {
    let (pressure, used, budget) = situation.memory;
    let figures = format!("{} of {} MiB of memory are in use", used >> 20, budget >> 20);
    let (code, text) = match pressure {
        Pressure::None => return false,
        Pressure::High => ("memory_high", format!("{figures}: publishers are throttled.")),
        Pressure::Full => ("memory_full", format!("{figures}: clients and messages are refused.")),
    };
    found.push(diagnosis(code, text, HINT_MEMORY));
    pressure == Pressure::Full
}

/// What is to be said of a group with a replica here.
pub fn of_group(situation: &Situation<'_>, status: &NodeStatus, group: &GroupStatus) -> Vec<Diagnosis> {
    let mut found = Vec::new();
    let id = group.group;
    if lacks_quorum(status, situation, group) {
        let silent: Vec<_> =
            situation.silent.iter().filter(|(node, _)| group.voters.contains(node)).cloned().collect();
        let text = format!("Group {id} has no quorum: there is no link to {}.", names_of(&silent));
        found.push(diagnosis("no_quorum", text, &format!("{HINT_SILENT}. {HINT_LOST}")));
    } else if group.leader.is_none() {
        let text = format!("Group {id} has no known leader though a quorum can be reached.");
        found.push(diagnosis("electing", text, HINT_WAIT));
    }
    if group.learners.contains(&status.id) {
        let text = format!("This node receives the log of group {id} and has no vote in it yet.");
        found.push(diagnosis(
            "not_voting",
            text,
            "wait until it has caught up: it then becomes a voter automatically",
        ));
    }
    let behind = group.committed.0.saturating_sub(group.applied.0);
    if behind >= REPLICA_BEHIND_ENTRIES {
        let text = format!("This node has {behind} committed entries of group {id} to apply.");
        found.push(diagnosis(
            "not_caught_up",
            text,
            "wait; quorate status shows whether the backlog is shrinking",
        ));
    }
    for (node, lag) in lagging(situation, status, group) {
        let snapshot = if group.sent_snapshots.contains(&node) { "; it is receiving a snapshot" } else { "" };
        let text = format!("{} is {lag} entries behind{snapshot}.", name_of(status, node));
        found.push(diagnosis("replica_behind", text, "run quorate explain node against that node"));
    }
    let unheard = situation.silent.iter().filter(|(node, _)| group.voters.contains(node));
    for (_, silent) in unheard.filter(|_| group.leader.is_some()) {
        let text = format!("Its replica on {} cannot be reached ({} s).", silent.name, silent.time.as_secs());
        found.push(diagnosis("replica_unreachable", text, HINT_SILENT));
    }
    found.extend(role(status, group));
    found
}

/// Why the node leads the group, or does not.
fn role(status: &NodeStatus, group: &GroupStatus) -> Option<Diagnosis> {
    let (id, term) = (group.group, group.term);
    let leader = group.leader?;
    if leader == status.id {
        let text = format!("This node leads group {id}: a quorum elected it in term {term}.");
        return Some(diagnosis("leads", text, "no action is needed"));
    }
    let text = format!("{} leads group {id} in term {term}; this node follows.", name_of(status, leader));
    Some(diagnosis("follows", text, "no action is needed: a group has one leader"))
}

/// The group has too few voters that this node has a link to.
fn lacks_quorum(status: &NodeStatus, situation: &Situation<'_>, group: &GroupStatus) -> bool {
    let reachable =
        |node: &&NodeId| **node == status.id || !situation.silent.iter().any(|(silent, _)| *silent == **node);
    !group.voters.is_empty() && group.voters.iter().filter(reachable).count() * 2 <= group.voters.len()
}

/// Name of a node; its number when control does not know it.
pub fn name_of(status: &NodeStatus, node: NodeId) -> String {
    let record = status.nodes.iter().map(|(record, _)| record).find(|record| record.id == node);
    record.map_or_else(|| format!("#{}", node.0), |record| record.name.as_str().to_owned())
}

/// Members that this node has no link to.
pub fn silent_peers(
    status: &NodeStatus,
    now: Duration,
    silent_since: impl Fn(NodeId) -> Option<Duration>,
) -> Vec<(NodeId, Silent)> {
    let members = status.nodes.iter().filter(|(record, membership)| {
        record.id != status.id && *membership != Membership::Removed && !status.peers_up.contains(&record.id)
    });
    let silent = members.map(|(record, _)| {
        let time = now.saturating_sub(silent_since(record.id).unwrap_or(now));
        (record.id, Silent { name: record.name.as_str().to_owned(), time, tried: None })
    });
    silent.collect()
}

fn names_of(silent: &[(NodeId, Silent)]) -> String {
    let texts: Vec<String> = silent
        .iter()
        .map(|(_, silent)| format!("{} (for {} s)", silent.name, silent.time.as_secs()))
        .collect();
    texts.join(", ")
}

fn have(groups: &[GroupId]) -> String {
    let listed = list(groups);
    let (first, rest) = listed.split_at_checked(1).unwrap_or(("", ""));
    let verb = if groups.len() == 1 { "has" } else { "have" };
    format!("{}{rest} {verb}", first.to_ascii_uppercase())
}

/// `group 3`, `groups 0 to 4 and 7`.
fn list(groups: &[GroupId]) -> String {
    let mut spans: Vec<(u32, u32)> = Vec::new();
    let mut numbers: Vec<u32> = groups.iter().map(|group| group.0).collect();
    numbers.sort_unstable();
    for number in numbers {
        match spans.last_mut() {
            Some((_, last)) if *last + 1 == number => *last = number,
            _ => spans.push((number, number)),
        }
    }
    let texts: Vec<String> = spans
        .iter()
        .map(|(first, last)| match last - first {
            0 => first.to_string(),
            1 => format!("{first}, {last}"),
            _ => format!("{first} to {last}"),
        })
        .collect();
    format!("group{} {}", if groups.len() == 1 { "" } else { "s" }, texts.join(", "))
}

/// A reason with a capital letter and a full stop.
fn sentence(reason: &str) -> String {
    let mut characters = reason.chars();
    let first = characters.next().map(|first| first.to_ascii_uppercase());
    let rest = characters.as_str().trim_end_matches('.');
    first.map_or_else(String::new, |first| format!("{first}{rest}."))
}

/// What the replica here is.
pub(super) fn role_of(status: &NodeStatus, group: &GroupStatus) -> GroupState {
    match group.leader {
        Some(leader) if leader == status.id => GroupState::Leader,
        _ if group.learners.contains(&status.id) => GroupState::Learner,
        Some(_) => GroupState::Follower,
        None => GroupState::Candidate,
    }
}

#[cfg(test)]
mod tests;
