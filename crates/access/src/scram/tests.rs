//! Exchanges recorded from RFC 7677 and from Python's `scramp` 1.5.0, and ways to get them wrong.

use super::*;
use crate::testing::{NOW, SALT, set_user, user_with};
use crate::user::User;
use crate::verifier::Verifier;

const DECOY: DecoyKey = DecoyKey([3; 32]);

/// `scramp` on both sides, for the user `a,b=c` and the secret of `secret(1)`.
const USER: &str = "a,b=c";
const CLIENT_FIRST: &str = "n,,n=a=2Cb=3Dc,r=fyko+d2lbbFgONRv9qkxdawL";
const SERVER_FIRST: &str =
    "r=fyko+d2lbbFgONRv9qkxdawLCQkJCQkJCQkJCQkJCQkJCQkJ,s=BwcHBwcHBwcHBwcHBwcHBw==,i=4096";
const CLIENT_FINAL: &str = "c=biws,r=fyko+d2lbbFgONRv9qkxdawLCQkJCQkJCQkJCQkJCQkJCQkJ,p=knnAhcq0sWz0W4B8SSeCF8h2H3azATCeBUKz2ze/vjE=";
const SERVER_FINAL: &str = "v=II7mfver6DWJVbePew8gQDHznoCvyzAC0ob0NJ42How=";

fn secret(random: u8) -> Verifier {
    Verifier::generate([random; 20], SALT).1
}

fn policy_with(name: &str, user: User) -> Policy {
    let mut policy = Policy::default();
    set_user(&mut policy, name, Some(user));
    policy
}

fn begin(policy: &Policy, message: &str) -> (Challenge, String) {
    ClientFirst::parse(message.as_bytes()).unwrap().challenge(policy, &DECOY, [9; 18])
}

#[test]
fn example_of_rfc_7677_is_answered_as_printed() {
    let keys = "SCRAM-SHA-256$4096:W22ZaJ0SNY7soEsUEjb6gQ==$WG5d8oPm3OtcPnkdi4Uo7BkeZkBFzpcXkuLmtbsT4qY=:\
                wfPLwcE6nTWhTAmQ7tl2KeoiWGPlZqQxSrmfPwDl2dU=";
    let verifier: Verifier = keys.parse().unwrap();
    assert!(verifier.verify(b"pencil"));
    let policy = policy_with("user", user_with(&[(&verifier, WallTime::NEVER)]));
    let nonce = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    let first = ClientFirst::parse(b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO").unwrap();
    let (challenge, message) = first.challenge_with(&policy, &DECOY, nonce);
    assert_eq!(message, format!("r=rOprNGfwEbeRWgbNEkqO{nonce},s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096"));
    let answer =
        format!("c=biws,r=rOprNGfwEbeRWgbNEkqO{nonce},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=");
    let (_, message) = challenge.finish(answer.as_bytes(), &policy, NOW).unwrap();
    assert_eq!(message, "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
}

#[test]
fn either_secret_of_a_rotation_is_accepted_and_identified() {
    let (ours, other) = (secret(1), secret(2));
    for order in [[&ours, &other], [&other, &ours]] {
        let policy = policy_with(USER, user_with(&order.map(|verifier| (verifier, WallTime::NEVER))));
        let (challenge, message) = begin(&policy, CLIENT_FIRST);
        assert_eq!(message, SERVER_FIRST);
        let identity = Identity::Password { user: USER.parse().unwrap(), credential: ours.fingerprint() };
        assert_eq!(
            challenge.finish(CLIENT_FINAL.as_bytes(), &policy, NOW),
            Ok((identity, SERVER_FINAL.to_owned()))
        );
    }
}

#[test]
fn user_who_lost_the_secret_during_the_exchange_gets_the_error_of_a_wrong_one() {
    let valid = user_with(&[(&secret(1), WallTime::NEVER)]);
    let before = policy_with(USER, valid.clone());
    for after in [
        Policy::default(),
        policy_with(USER, User { disabled: true, ..valid }),
        policy_with(USER, user_with(&[(&secret(1), NOW)])),
        policy_with(USER, user_with(&[(&secret(2), WallTime::NEVER)])),
    ] {
        let (challenge, _) = begin(&before, CLIENT_FIRST);
        assert_eq!(challenge.finish(CLIENT_FINAL.as_bytes(), &after, NOW), Err(ScramError::Proof));
    }
}

#[test]
fn challenge_reveals_neither_that_a_user_is_unknown_nor_that_it_is_disabled() {
    let disabled = User { disabled: true, ..user_with(&[(&secret(1), NOW)]) };
    assert_eq!(begin(&policy_with(USER, disabled), CLIENT_FIRST).1, SERVER_FIRST);
    let unknown = |message| begin(&Policy::default(), message).1;
    assert_eq!(unknown(CLIENT_FIRST).len(), SERVER_FIRST.len());
    assert_ne!(unknown("n,,n=one,r=x"), unknown("n,,n=two,r=x"));
}

#[test]
fn wrong_first_messages_are_refused() {
    let check = |message: &str, expected| {
        assert_eq!(ClientFirst::parse(message.as_bytes()).err(), expected, "{message}");
    };
    check("y,a=bob,n=bob,r=x,e=extension", None);
    for unsupported in ["p=tls-exporter,,n=bob,r=x", "n,a=root,n=bob,r=x", "n,,m=x,n=bob,r=x"] {
        check(unsupported, Some(ScramError::Unsupported));
    }
    let long = format!("n,,n=bob,r={}", "x".repeat(SCRAM_MESSAGE_BYTES_MAX));
    for malformed in ["", "x,,n=bob,r=x", "n,,n=,r=x", "n,,n=b=2cb,r=x", "n,,n=bob,r=", "n,,r=x,n=bob", &long]
    {
        check(malformed, Some(ScramError::Malformed));
    }
}

#[test]
fn proof_counts_only_in_its_own_exchange() {
    let policy = policy_with(USER, user_with(&[(&secret(1), WallTime::NEVER)]));
    let check = |first: &str, nonce, answer: &str, expected| {
        let (challenge, _) = ClientFirst::parse(first.as_bytes()).unwrap().challenge(&policy, &DECOY, nonce);
        assert_eq!(challenge.finish(answer.as_bytes(), &policy, NOW), Err(expected), "{answer}");
    };
    check(CLIENT_FIRST, [8; 18], CLIENT_FINAL, ScramError::Mismatch);
    check(&CLIENT_FIRST.replacen('n', "y", 1), [9; 18], CLIENT_FINAL, ScramError::Mismatch);
    check(CLIENT_FIRST, [9; 18], &CLIENT_FINAL.replace(",p=", "x,p="), ScramError::Mismatch);
    check(CLIENT_FIRST, [9; 18], &CLIENT_FINAL.replace(",p=", ",e=x,p="), ScramError::Proof);
    check(CLIENT_FIRST, [9; 18], &CLIENT_FINAL.replace("knnA", ""), ScramError::Malformed);
}
