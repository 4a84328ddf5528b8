//! Any bytes as a client's two SCRAM messages: nobody gets in without the secret.
//!
//! Input: the first message, a zero byte, the second.
#![cfg_attr(not(test), no_main)]

use std::sync::LazyLock;

use quorate_access::scram::{ClientFirst, DecoyKey};
use quorate_access::{Changes, Credential, Policy, Salt, User, Verifier, WallTime};

static POLICY: LazyLock<Policy> = LazyLock::new(|| {
    let credential =
        Credential { verifier: Verifier::generate([5; 20], Salt([7; 16])).1, until: WallTime::NEVER };
    let user = User { credentials: [credential].into(), ..User::default() };
    let mut policy = Policy::default();
    policy
        .apply(Changes { users: [("bob".parse().unwrap(), Some(user))].into(), ..Changes::default() })
        .unwrap();
    policy
});

#[cfg(not(test))]
libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz(input));

pub(crate) fn fuzz(input: &[u8]) {
    let mut messages = input.splitn(2, |byte| *byte == 0);
    let Some(Ok(first)) = messages.next().map(ClientFirst::parse) else { return };
    let (challenge, message) = first.challenge(&POLICY, &DecoyKey([3; 32]), [9; 18]);
    // The client's nonce must not smuggle attributes into the server's message.
    assert_eq!(message.split(',').count(), 3);
    assert!(challenge.finish(messages.next().unwrap_or_default(), &POLICY, WallTime(0)).is_err());
}
