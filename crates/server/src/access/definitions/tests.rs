//! Following control, and failing closed on documents that cannot be read.

use quorate_access::{Holder, Refusal};
use serde_json::json;

use super::*;

const HASH: &str = "sha256:9f9f5111f7b27a781f1f1ddde5ebc2dd2b796bfc7365c9c28b548e564176929f";

fn update(definitions: &mut Definitions, whole: bool, edits: &[(&str, &str, Value)]) {
    let edit = |(kind, name, document): &(&str, &str, Value)| {
        (key(kind, name).unwrap(), (!document.is_null()).then(|| Bytes::from(document.to_string())))
    };
    let revision = definitions.revision.next();
    let records = vec![ChangeRecord { revision, ..ChangeRecord::default() }];
    definitions.update(DefinitionsUpdate {
        revision,
        whole,
        edits: edits.iter().map(edit).collect(),
        records,
    });
}

fn enforcing() -> Definitions {
    let mut definitions = Definitions::default();
    let edits = [
        ("policy", "settings", json!({ "mode": "enforce" })),
        ("role", "reader", json!({ "rules": ["allow subscribe #"] })),
        ("token", "ada", json!({ "role": "admin", "hash": HASH })),
        ("user", "bob", json!({ "roles": ["reader"] })),
    ];
    update(&mut definitions, false, &edits);
    definitions
}

fn roles_of_bob(definitions: &Definitions, address: &str) -> Result<usize, Refusal> {
    let bob = Holder::Certificate("bob".parse().unwrap());
    let rights = definitions.policy.rights_of(&bob, "c", address.parse().ok(), WallTime(0))?;
    Ok(rights.roles().count())
}

#[test]
fn whole_update_replaces_everything() {
    let mut definitions = enforcing();
    assert_eq!(roles_of_bob(&definitions, "192.0.2.1"), Ok(1));
    update(&mut definitions, true, &[("role", "other", json!({}))]);
    assert_eq!(definitions.policy.mode(), Mode::Open);
    assert!(definitions.policy.user("bob").is_none() && definitions.admin_tokens.is_empty());
    assert_eq!((definitions.documents(Bound::Unbounded).count(), definitions.records().count()), (1, 1));
}

#[test]
fn unreadable_document_admits_nobody_until_it_is_removed() {
    for (kind, name, document) in [
        ("role", "new", json!({ "rules": ["forbid publish #"] })),
        ("ban", "user:eve", json!({ "since": 1 })),
        ("ban", "network:192.0.2.1/24", json!({})),
        ("user", "eve", json!({ "roles": ["undefined"] })),
        ("user", "eve", json!({ "password": "in the clear" })),
        ("site", "out", json!({})),
    ] {
        let mut definitions = enforcing();
        update(&mut definitions, false, &[(kind, name, document)]);
        assert_eq!(definitions.unreadable().len(), 1, "{kind} {name}");
        assert_eq!(definitions.policy.mode(), Mode::Enforce);
        for address in ["192.0.2.1", "2001:db8::1"] {
            assert!(matches!(roles_of_bob(&definitions, address), Err(Refusal::Banned(_))));
        }
        assert_eq!(roles_of_bob(&definitions, "unknown"), Ok(0));
        assert!(definitions.admin_tokens.find("0123456789abcdef").is_some());

        update(&mut definitions, false, &[(kind, name, Value::Null)]);
        assert_eq!(definitions.unreadable(), []);
        assert_eq!(roles_of_bob(&definitions, "192.0.2.1"), Ok(1));
    }
}

#[test]
fn unreadable_mode_is_enforce() {
    let mut definitions = Definitions::default();
    update(&mut definitions, true, &[("policy", "settings", json!({ "mode": "strict" }))]);
    assert_eq!(definitions.policy.mode(), Mode::Enforce);
}

#[test]
fn only_the_latest_records_are_kept() {
    let mut definitions = Definitions::default();
    for _ in 0..=CHANGE_RECORDS_MAX {
        update(&mut definitions, false, &[]);
    }
    assert_eq!(definitions.records().count(), CHANGE_RECORDS_MAX);
    assert_eq!(definitions.records().next().unwrap().revision, Revision(2));
}
