//! Mosquitto's password file: one `USER:HASH` per line.
//!
//! Invariants: hashes are kept as they are, so every password keeps working. A line that Mosquitto skips gives no password.

use std::collections::BTreeMap;

use super::report::{Fault, File, Note, Report, lines};
use crate::name::Name;
use crate::verifier::Verifier;

pub(super) type Passwords = BTreeMap<Name, Entry>;

pub(super) struct Entry {
    pub(super) line: usize,
    /// `None` if the hash is unusable.
    pub(super) verifier: Option<Verifier>,
}

pub(super) fn parse(text: &str, report: &mut Report) -> Passwords {
    let mut passwords = Passwords::new();
    for (line, text) in lines(text) {
        let Some((user, rest)) = text.split_once(':') else {
            report.note(File::Passwords, line, Note::NoColon);
            continue;
        };
        let user: Name = match user.trim_ascii().parse() {
            Ok(user) => user,
            Err(error) => {
                report.fault(File::Passwords, line, Fault::Name(error));
                continue;
            }
        };
        if let Some(earlier) = passwords.get(&user) {
            report.fault(File::Passwords, line, Fault::Duplicate(earlier.line));
            continue;
        }
        // Mosquitto ignores further fields.
        let hash = rest.split_once(':').map_or(rest, |(hash, _)| hash).trim_ascii();
        let verifier =
            hash.parse().map_err(|error| report.note(File::Passwords, line, Note::Hash(user.clone(), error)));
        passwords.insert(user, Entry { line, verifier: verifier.ok() });
    }
    passwords
}
