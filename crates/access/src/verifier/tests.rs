//! Verifiers check passwords as the programs that wrote them do.

use super::*;
use crate::testing::{PASSWORD, PBKDF2, SALT};

/// Written by `mosquitto_passwd -H sha512`.
const SHA512: &str = "$6$k+uyav/TPqIIus+Z$gic9Cu3UDw6mcFJQsUtbEp8dBCpzPeA3agjcauzgC4CrTfP1D41UCBuRRVO6nMfdfmCg0RqV04gzlW8huisEKQ==";
/// Written by the reference implementation, through Python's `argon2-cffi`.
const ARGON2: &str =
    "$argon2id$v=19$m=64,t=2,p=2$djWW0KN4kfc0KPAdwY5jqg$rBiLmQO/F1HhTkX64vP/d7zBWOI1k/FFHZPx+v29EE4";

fn check(verifier: &Verifier, password: &str) {
    assert!(verifier.verify(password.as_bytes()), "{verifier:?}");
    for wrong in ["", &password[1..], &format!("{password} "), &verifier.encode()] {
        assert!(!verifier.verify(wrong.as_bytes()), "{verifier:?} accepts {wrong:?}");
    }
    assert_eq!(verifier.encode().parse().as_ref(), Ok(verifier));
}

#[test]
fn hashes_of_other_programs_verify_and_keep_their_text() {
    for text in [PBKDF2, SHA512, ARGON2] {
        let verifier: Verifier = text.parse().unwrap();
        check(&verifier, PASSWORD);
        assert_eq!(verifier.encode(), text);
    }
}

#[test]
fn generated_secret_is_quick_to_check() {
    let (secret, verifier) = Verifier::generate([1; 20], SALT);
    check(&verifier, &secret);
    assert!(!verifier.is_slow());
    assert_ne!(verifier.fingerprint(), Verifier::generate([2; 20], SALT).1.fingerprint());
}

#[test]
fn chosen_password_is_slow_to_check() {
    let verifier = Verifier::argon2id(PASSWORD, SALT).unwrap();
    assert!(verifier.verify(PASSWORD.as_bytes()));
    assert!(verifier.encode().starts_with("$argon2id$v=19$m=19456,t=2,p=1$"));
    assert_eq!((verifier.is_slow(), verifier.memory_bytes()), (true, 19 << 20));
}

#[test]
fn scram_takes_only_passwords_that_need_no_normalisation() {
    check(&Verifier::scram("pencil 1", SALT).unwrap(), "pencil 1");
    assert_eq!(Verifier::scram(PASSWORD, SALT), None);
}

#[test]
fn unusable_hashes_are_refused_with_their_cause() {
    let check = |text: &str, expected| assert_eq!(text.parse::<Verifier>(), Err(expected), "{text}");
    check("hunter2", VerifierError::Format);
    check(&ARGON2.replace("argon2id", "argon2i"), VerifierError::Format);
    check(&format!("{PBKDF2}$more"), VerifierError::Format);
    check(&PBKDF2[..60], VerifierError::Bytes);
    check("$argon2id$v=19$m=64,t=2,p=2$djWW0KN4kfc0KPAdwY5jqg$", VerifierError::Bytes);
    check(&PBKDF2.replace("101", "0"), VerifierError::Cost);
    check(&PBKDF2.replace("101", "1000001"), VerifierError::TooExpensive);
    check(&ARGON2.replace("m=64", "m=65537"), VerifierError::TooExpensive);
    check(&ARGON2.replace("t=2", "t=17"), VerifierError::TooExpensive);
}

#[test]
fn debug_output_shows_only_the_scheme() {
    assert_eq!(format!("{:?}", PBKDF2.parse::<Verifier>().unwrap()), "Verifier(sha512-pbkdf2)");
}
