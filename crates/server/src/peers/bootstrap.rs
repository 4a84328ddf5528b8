//! Bootstrap: the first nodes agree on the members of a new cluster.
//!
//! Owns: the agreement. Does not: store it (`disk::founding`) or admit later nodes (`join`).
//! Invariants: a fresh node starts only when every listed node has shown a fresh disk with the same settings, or when a node
//! that has started names this disk as a member. See: docs/operations/bootstrap.md.

use std::time::Duration;

use quorate_state::NodeId;

use crate::disk::founding::{FoundingError, Settings};
use crate::net::hello::{self, Hello, Member};
use crate::net::peer::{Links, PeerError};
use crate::status::startup::StartupStatus;

/// What the answers of the other listed nodes amount to.
#[derive(Debug)]
enum Verdict {
    Wait,
    Start(Vec<Member>),
}

/// Judges the answers: one per other listed node, in any order; `None` for a node that did not answer.
fn judge(
    own: &Hello,
    settings: &Settings,
    answers: &[(String, Option<Hello>)],
) -> Result<Verdict, FoundingError> {
    let list = settings.bootstrap_list();
    let heard: Vec<&Hello> = answers.iter().filter_map(|(_, hello)| hello.as_ref()).collect();
    let started: Vec<&&Hello> = heard.iter().filter(|hello| !hello.is_fresh()).collect();
    let knows_me =
        |hello: &Hello| hello.members.iter().any(|member| member.name == own.name && member.disk == own.disk);
    if let Some(stranger) = started.iter().find(|hello| !knows_me(hello)) {
        let cluster = stranger.cluster.clone();
        return Err(match settings.restored().map(str::to_owned) {
            Some(backup) => FoundingError::Late { cluster, backup },
            None => FoundingError::Unknown { cluster },
        });
    }
    if let Some(other) =
        heard.iter().find(|hello| hello.agreement != own.agreement || hello.cluster != own.cluster)
    {
        let node = other.name.clone();
        return Err(match settings.restored().map(str::to_owned) {
            Some(backup) if settings.differ_by_restore(&other.agreement) => {
                FoundingError::NotRestored { node, backup }
            }
            _ => FoundingError::Disagree(node),
        });
    }
    if let Some(first) = started.first() {
        let genuine = hello::cluster_id(&own.agreement, &first.members) == first.cluster_id;
        let alone = started.iter().all(|hello| hello.cluster_id == first.cluster_id);
        return if genuine && alone {
            Ok(Verdict::Start(first.members.clone()))
        } else {
            Err(FoundingError::Disagree(first.name.clone()))
        };
    }
    let mut members = Vec::new();
    for (id, (name, _)) in (1..).zip(list) {
        let disk = if *name == own.name {
            Some(own.disk)
        } else {
            heard.iter().find(|hello| hello.name == *name).map(|hello| hello.disk)
        };
        let Some(disk) = disk else { return Ok(Verdict::Wait) };
        members.push(Member { id: NodeId(id), name: name.clone(), disk });
    }
    Ok(Verdict::Start(members))
}

/// The members of a single node's cluster.
pub fn alone(own: &Hello) -> Vec<Member> {
    vec![Member { id: NodeId(1), name: own.name.clone(), disk: own.disk }]
}

/// How long a node that has found other settings stays: the other one finds the same, and asks for them.
const DISAGREEMENT_PAUSE: Duration = Duration::from_secs(1);

/// The disagreement with a node, with what differs if that node tells its settings.
async fn disagreement(links: &Links, settings: &Settings, node: String) -> FoundingError {
    let listed = settings.bootstrap_list().iter().find(|(name, _)| *name == node);
    let Some((name, address)) = listed else { return FoundingError::Disagree(node) };
    let theirs = links.settings_of(name, address).await.ok();
    tokio::time::sleep(DISAGREEMENT_PAUSE).await;
    let theirs = theirs.and_then(|text| serde_json::from_str::<Settings>(&text).ok());
    let differences = theirs.map(|theirs| settings.differences(&theirs)).unwrap_or_default();
    if differences.is_empty() {
        return FoundingError::Disagree(node);
    }
    let told = differences.iter().map(|(key, here, there)| format!("{key} is {here} here and {there} there"));
    FoundingError::Differ { node, differences: told.collect::<Vec<_>>().join(", ") }
}

/// Waits until the listed nodes agree; gives the members. `own` is this node's Hello on a fresh disk. Tells what it waits for.
pub async fn agree(
    links: &Links,
    own: &Hello,
    settings: &Settings,
    waiting: &StartupStatus,
) -> Result<Vec<Member>, FoundingError> {
    let list = settings.bootstrap_list();
    if list.len() <= 1 {
        return Ok(alone(own));
    }
    let mut pause = Duration::from_millis(50);
    let mut missing_before: Vec<String> = Vec::new();
    loop {
        let mut answers = Vec::new();
        let mut silent = Vec::new();
        for (name, peer) in list.iter().filter(|(name, _)| *name != own.name) {
            let answer: Result<Hello, PeerError> = links.probe(name, peer).await;
            if let Err(error) = &answer {
                tracing::debug!(peer = %name, address = %peer, %error, "listed node does not answer yet");
                silent.push(format!("{name} at {peer} ({error})"));
            }
            answers.push((name.clone(), answer.ok()));
        }
        match judge(own, settings, &answers) {
            Ok(Verdict::Start(members)) => return Ok(members),
            Ok(Verdict::Wait) => (),
            Err(FoundingError::Disagree(node)) => return Err(disagreement(links, settings, node).await),
            Err(error) => return Err(error),
        }
        waiting.tell(format!("first start waits for the other listed nodes: {}", silent.join(", ")));
        let missing: Vec<String> =
            answers.iter().filter(|(_, hello)| hello.is_none()).map(|(name, _)| name.clone()).collect();
        if missing != missing_before {
            tracing::info!(waiting_for = %missing.join(", "), "first start waits for the other listed nodes");
            missing_before = missing;
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(Duration::from_millis(500));
    }
}

#[cfg(test)]
mod tests {
    use quorate_state::Incarnation;

    use super::*;
    use crate::net::hello::LinkKind;
    use crate::testing::{three_members, three_node_config};

    fn settings() -> Settings {
        Settings::of(&three_node_config())
    }

    fn fresh(name: &str, disk: u8) -> Hello {
        Hello {
            link: LinkKind::Probe,
            cluster: settings().cluster().to_owned(),
            agreement: settings().fingerprint(),
            cluster_id: [0; 16],
            name: name.to_owned(),
            id: NodeId(0),
            disk: [disk; 16],
            incarnation: Incarnation(1),
            members: Vec::new(),
        }
    }

    fn started(name: &str, disks: [u8; 3]) -> Hello {
        let members = three_members(disks);
        let mut hello = fresh(name, 9);
        hello.cluster_id = hello::cluster_id(&hello.agreement, &members);
        hello.members = members;
        hello
    }

    fn judged(answers: Vec<(&str, Option<Hello>)>) -> Result<Verdict, FoundingError> {
        let answers: Vec<_> = answers.into_iter().map(|(name, hello)| (name.to_owned(), hello)).collect();
        judge(&fresh("n1", 1), &settings(), &answers)
    }

    #[test]
    fn fresh_nodes_start_only_when_all_are_heard() {
        assert!(matches!(judged(vec![("n2", Some(fresh("n2", 2))), ("n3", None)]), Ok(Verdict::Wait)));
        let verdict = judged(vec![("n3", Some(fresh("n3", 3))), ("n2", Some(fresh("n2", 2)))]);
        let Ok(Verdict::Start(members)) = verdict else { panic!("{verdict:?}") };
        let seen: Vec<_> = members.iter().map(|member| (member.id.0, member.disk[0])).collect();
        assert_eq!(seen, [(1, 1), (2, 2), (3, 3)]);
    }

    #[test]
    fn started_node_decides_for_those_it_names() {
        let verdict = judged(vec![("n2", Some(started("n2", [1, 2, 3]))), ("n3", None)]);
        assert!(matches!(verdict, Ok(Verdict::Start(members)) if members.len() == 3));
        let verdict = judged(vec![("n2", Some(started("n2", [7, 2, 3]))), ("n3", Some(fresh("n3", 3)))]);
        assert!(matches!(verdict, Err(FoundingError::Unknown { .. })), "a wiped disk must not vote");
        let mut forged = started("n2", [1, 2, 3]);
        forged.cluster_id = [5; 16];
        assert!(matches!(judged(vec![("n2", Some(forged)), ("n3", None)]), Err(FoundingError::Disagree(_))));
    }

    #[test]
    fn other_settings_are_refused() {
        let mut other = fresh("n2", 2);
        other.agreement = [4; 16];
        assert!(
            matches!(judged(vec![("n2", Some(other))]), Err(FoundingError::Disagree(name)) if name == "n2")
        );
    }

    #[test]
    fn nodes_found_a_cluster_together_only_from_the_same_backup() {
        let restored = |backup: &str| settings().restored_as(backup, &three_node_config());
        let hello = |name: &str, disk: u8, settings: &Settings| Hello {
            agreement: settings.fingerprint(),
            ..fresh(name, disk)
        };
        let judged = |own: &Settings, others: [&Settings; 2]| {
            let answers = [(2, others[0]), (3, others[1])].map(|(disk, settings)| {
                let name = format!("n{disk}");
                (name.clone(), Some(hello(&name, disk, settings)))
            });
            judge(&hello("n1", 1, own), own, &answers)
        };
        let (one, two, none) = (restored("0000000000000001"), restored("0000000000000002"), settings());
        assert!(matches!(judged(&one, [&one, &one]), Ok(Verdict::Start(_))));
        let Err(error) = judged(&one, [&one, &none]) else { panic!("n3 begins empty") };
        assert!(matches!(&error, FoundingError::NotRestored { node, .. } if node == "n3"), "{error}");
        assert!(error.to_string().contains("0000000000000001"), "{error}");
        for (own, other) in [(&one, &two), (&none, &one)] {
            let Err(error) = judged(own, [own, other]) else { panic!("{own:?} and {other:?}") };
            assert!(matches!(&error, FoundingError::Disagree(_)), "{error}");
            assert!(error.to_string().contains("backup"), "{error}");
        }
        let answers = [("n2".to_owned(), Some(started("n2", [7, 2, 3])))];
        let late = judge(&hello("n1", 1, &one), &one, &answers);
        assert!(matches!(late, Err(FoundingError::Late { .. })), "what was restored never joins");
    }
}
