//! From requests to edits.

use quorate_state::definitions::DefinitionsUpdate;

use super::*;

const HASH: &str = "sha256:9f9f5111f7b27a781f1f1ddde5ebc2dd2b796bfc7365c9c28b548e564176929f";

fn store(definitions: &mut Definitions, edits: Vec<Edit>) {
    let revision = definitions.revision.next();
    definitions.update(DefinitionsUpdate { revision, whole: false, edits, records: Vec::new() });
}

/// The changes that were made, or the places of the problems.
fn apply(
    definitions: &mut Definitions,
    prune: &[&str],
    written: &[(&str, &str, Value)],
) -> Result<String, String> {
    let written = written
        .iter()
        .map(|(kind, name, document)| json!({ "kind": kind, "name": name, "document": document }));
    let change = json!({ "prune": prune, "definitions": written.collect::<Vec<_>>() });
    let request = Request::new(serde_json::from_value(change).unwrap());
    let base = Base::of(definitions, &request);
    let plan = Plan::new(&request, &base, &Hashed::new());
    let problems = plan.problems(&request, &base, &definitions.policy);
    if !problems.is_empty() {
        let place =
            |problem: &Problem| format!("{} {}: {}", problem.kind, problem.name, problem.path.join("."));
        return Err(problems.iter().map(place).collect::<Vec<_>>().join("; "));
    }
    let changes = plan.edits.iter().map(|edit| base.changed(edit));
    let changes: Vec<_> =
        changes.map(|Changed { kind, name, change }| format!("{change} {kind} {name}")).collect();
    store(definitions, plan.edits);
    assert_eq!(definitions.unreadable(), []);
    Ok(changes.join("; "))
}

fn plant() -> (Definitions, Vec<(&'static str, &'static str, Value)>) {
    let written = vec![
        ("user", "bob", json!({ "roles": ["sensor"] })),
        ("role", "sensor", json!({ "rules": ["allow publish a/#"] })),
        ("policy", "settings", json!({ "mode": "report" })),
        ("token", "ada", json!({ "role": "admin", "hash": HASH })),
    ];
    let mut definitions = Definitions::default();
    let added = "added policy settings; added role sensor; added token ada; added user bob";
    assert_eq!(apply(&mut definitions, &[], &written).unwrap(), added);
    (definitions, written)
}

#[test]
fn same_request_again_changes_nothing_and_neither_does_removing_what_is_absent() {
    let (mut definitions, mut written) = plant();
    written.extend([("user", "eve", Value::Null), ("grant", "everyone", json!({ "roles": [] }))]);
    assert_eq!(apply(&mut definitions, &KINDS, &written).unwrap(), "");
}

#[test]
fn prune_removes_only_the_kinds_that_it_names() {
    let (mut definitions, _) = plant();
    assert_eq!(apply(&mut definitions, &["role"], &[]).unwrap_err(), "role sensor: ");
    assert_eq!(apply(&mut definitions, &["users"], &[]).unwrap_err(), "users : ");
    let changes = apply(&mut definitions, &["user", "role"], &[("role", "sensor", json!({}))]);
    assert_eq!(changes.unwrap(), "changed role sensor; removed user bob");
    assert!(
        definitions.admin_tokens.named("ada").is_some()
            && definitions.document("policy", "settings").is_some()
    );
}

#[test]
fn all_problems_are_listed_where_they_were_written() {
    let (mut definitions, _) = plant();
    let written = [
        ("ban", "network:192.0.2.0/24", json!({})),
        ("ban", "network:192.0.2.9/24", json!({})),
        ("role", "new", json!({ "rules": ["allow"] })),
        ("user", "amy", json!({ "roles": ["sensor", "new", "absent"] })),
        ("topic", "a/#", json!({ "dead_letter": "a/dead" })),
        ("site", "out", Value::Null),
    ];
    let places = "ban network:192.0.2.9/24: ; role new: rules.0; site out: ; user amy: roles.2; topic a/#: dead_letter";
    assert_eq!(apply(&mut definitions, &[], &written).unwrap_err(), places);
}

#[test]
fn change_has_to_repair_an_unreadable_document() {
    let (mut definitions, _) = plant();
    store(&mut definitions, vec![(key("site", "out").unwrap(), Some(Bytes::from("{}")))]);
    let amy = ("user", "amy", json!({ "roles": ["sensor"] }));
    assert_eq!(apply(&mut definitions, &[], std::slice::from_ref(&amy)).unwrap_err(), "site out: ");
    let changes = apply(&mut definitions, &[], &[amy, ("site", "out", Value::Null)]);
    assert_eq!(changes.unwrap(), "removed site out; added user amy");
}
