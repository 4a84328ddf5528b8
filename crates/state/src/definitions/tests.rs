//! The definitions: revisions, bounds, and checkpoints.

use super::*;
use crate::command::{Command, NodeRecord};
use crate::control::{ClusterConfig, Control};
use crate::effect::{Effect, Reply};
use crate::testing::{Driven, Random, Store, node_record, read_records, replies, text, write_changes};

fn edit(kind: &str, name: &str, document: Option<&str>) -> Edit {
    let document = document.map(|document| Bytes::copy_from_slice(document.as_bytes()));
    (DefinitionKey { kind: text(kind), name: text(name) }, document)
}

fn proposal(revision: u64, edits: Vec<Edit>) -> Proposal {
    let record = ChangeRecord { revision: Revision(revision), who: text("ada"), ..ChangeRecord::default() };
    Proposal { record, edits, flows: Vec::new() }
}

fn control(level: u32) -> Driven<Control> {
    let config = ClusterConfig { cluster_id: [7; 16], name: text("lab"), partitions: 1, replication: 3 };
    let node = NodeRecord { level, ..node_record(1, "n1", 1, 1) };
    let mut group = Driven::new(Control::bootstrap(config, std::slice::from_ref(&node)));
    group.one(Command::NodeUp { node });
    group
}

fn define(group: &mut Driven<Control>, revision: u64, edits: Vec<Edit>) -> Vec<Effect> {
    group.one(Command::Define(Box::new(proposal(revision, edits))))
}

#[test]
fn change_is_taken_only_on_the_revision_that_it_has_seen() {
    let mut definitions = Definitions::default();
    let first = vec![edit("role", "r", Some("1")), edit("user", "bob", Some("2"))];
    assert_eq!(definitions.apply(&proposal(1, first.clone())).unwrap().unwrap().edits, first);
    assert_eq!(definitions.apply(&proposal(1, vec![edit("user", "bob", None)])), Err(CONFLICT));
    assert!(
        definitions.apply(&proposal(3, vec![edit("user", "bob", None)])).is_err_and(|why| why != CONFLICT)
    );
    assert_eq!(definitions.whole().edits, first);

    assert_eq!(
        definitions.apply(&proposal(1, vec![])),
        Err(CONFLICT),
        "a stale node learns that it is stale"
    );
    assert_eq!(definitions.apply(&proposal(2, vec![])), Ok(None));
    assert_eq!(definitions.revision(), Revision(1));
}

#[test]
fn change_beyond_a_bound_changes_nothing() {
    let fine = edit("role", "r", Some("1"));
    let large = "x".repeat(DEFINITION_CHANGE_BYTES_MAX);
    let many = (0..=DEFINITION_EDITS_MAX).map(|number| edit("user", &format!("{number:06}"), None));
    for edits in [
        vec![fine.clone(), edit("user", "bob", Some(&large))],
        vec![fine.clone(), edit("user", &"n".repeat(DEFINITION_KEY_BYTES_MAX), None)],
        vec![fine.clone(), fine.clone()],
        many.collect(),
    ] {
        let mut definitions = Definitions::default();
        assert!(definitions.apply(&proposal(1, edits)).is_err());
        assert_eq!(definitions.whole(), Definitions::default().whole());
    }

    let mut full = Definitions::default();
    full.apply(&proposal(1, vec![fine])).unwrap();
    full.bytes = DEFINITIONS_BYTES_MAX;
    assert!(full.apply(&proposal(2, vec![edit("role", "r", Some("12"))])).is_err());
    assert!(full.apply(&proposal(2, vec![edit("role", "r", None)])).is_ok(), "removing always works");
}

#[test]
fn nothing_is_defined_before_level_3() {
    let effects = define(&mut control(2), 1, vec![edit("user", "bob", Some("{}"))]);
    assert!(matches!(replies(&effects)[..], [Reply::Refused(_)]));
    let effects = define(&mut control(3), 1, vec![edit("user", "bob", Some("{}"))]);
    assert!(matches!(effects[..], [Effect::Defined(_)]));
}

#[test]
fn checkpoints_follow_the_changes_and_keep_the_latest_records() {
    let (mut group, mut store, mut random) = (control(3), Store::new(), Random(5));
    let last = CHANGE_RECORDS_MAX as u64 + 50;
    for revision in 1..=last {
        // One kind begins as the other does, which must not disturb the order of the keys.
        let kind = ["user", "user-group"][random.below(2) as usize];
        let (name, document) = (format!("n{}", random.below(20)), revision.to_string());
        define(&mut group, revision, vec![edit(kind, &name, (random.below(3) > 0).then_some(&document))]);
        if revision % 999 == 0 || revision == last {
            write_changes(&mut store, group.machine.changes());
        }
    }
    assert!(store.clone().into_iter().eq(group.machine.records()));
    let restored = Control::restore(group.machine.applied(), read_records(&store)).unwrap();
    let whole = restored.definitions().whole();
    assert_eq!(whole, group.machine.definitions().whole());
    assert_eq!((whole.revision, whole.records[0].revision), (Revision(last), Revision(51)));
    assert_eq!(restored.definitions().bytes, group.machine.definitions().bytes);
}
