//! Any texts as Mosquitto's files: an import that succeeds can be applied, written as text, and repeated without effect.
//!
//! Input: the password file, a zero byte, the ACL file.
#![cfg_attr(not(test), no_main)]

use quorate_access::mosquitto::{Files, import};
use quorate_access::{Policy, WallTime};

#[cfg(not(test))]
libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz(input));

pub(crate) fn fuzz(input: &[u8]) {
    let Ok(text) = std::str::from_utf8(input) else { return };
    let mut parts = text.splitn(2, '\0');
    let files = Files { passwords: parts.next(), acl: parts.next() };
    let mut policy = Policy::default();
    let Ok(first) = import(files, &policy) else { return };
    policy.apply(first.changes.clone()).unwrap();
    assert_eq!(import(files, &policy).unwrap().changes, first.changes);
    for rule in first.changes.roles.values().flatten().flat_map(|role| &role.rules) {
        assert_eq!(rule.to_string().parse().as_ref(), Ok(rule));
    }
    for verifier in policy.users().flat_map(|(_, user)| user.verifiers(WallTime(0))) {
        assert_eq!(verifier.encode().parse().as_ref(), Ok(verifier));
        assert!(verifier.is_slow() || !verifier.verify(b"a password that no input has a hash of"));
    }
}
