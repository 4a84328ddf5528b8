//! Whether the configuration on disk would be taken at the next start.
//!
//! Owns: looking again when the file has changed, and while it is wrong. Does not: put anything in force; a reload does.
//! Invariants: looking changes nothing. Limits: looks every `CONFIG_LOOK_EVERY`. See: docs/operations/observe.md.

use std::path::Path;
use std::sync::Arc;

use crate::admin::guard::Rules;
use crate::limits::CONFIG_LOOK_EVERY;
use crate::net::listener_tls::{Stamp, stamp};
use crate::process::clock::until_beat;
use crate::status::diagnostics::Diagnostics;
use crate::status::metrics::Metrics;

/// What is wrong with a configuration file, or with the token that it names; `None` for one that a node would start with. Certificates
/// are looked after by those who use them.
fn fault(file: &Path) -> Option<String> {
    match quorate_config::load(file) {
        Err(errors) => {
            let first = errors.first().map(ToString::to_string).unwrap_or_default();
            Some(if errors.len() > 1 { format!("{first} (and {} more)", errors.len() - 1) } else { first })
        }
        Ok(config) => Rules::load(&config.admin).err().map(|error| error.to_string()),
    }
}

/// Looks again and again, until the task is dropped.
pub async fn watch(file: Arc<Path>, metrics: Arc<Metrics>, diagnostics: Arc<Diagnostics>) {
    let mut seen: Option<Stamp> = stamp(&file);
    loop {
        tokio::time::sleep(until_beat(CONFIG_LOOK_EVERY)).await;
        let now = stamp(&file);
        let is_wrong = diagnostics.configuration_fault.lock().is_some();
        if now == seen && !is_wrong {
            continue;
        }
        seen = now;
        let read = file.clone();
        let Ok(found) = tokio::task::spawn_blocking(move || fault(&read)).await else { continue };
        if let (Some(fault), false) = (&found, is_wrong) {
            tracing::warn!(
                fault,
                "the configuration on disk is invalid: the node would not start again with it"
            );
        }
        metrics.configuration_broken.set(u64::from(found.is_some()));
        *diagnostics.configuration_fault.lock() = found;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestFolder;

    #[test]
    fn what_a_node_would_not_start_with_is_told() {
        let folder = TestFolder::new();
        let file = folder.path().join("quorate.toml");
        std::fs::write(&file, "[node]\nname = \"n1\"\n").unwrap();
        assert_eq!(fault(&file), None);
        std::fs::write(&file, "[node]\nnmae = \"n1\"\nzone = 3\n").unwrap();
        let told = fault(&file).unwrap();
        assert!(told.contains("nmae") && told.contains("(and 1 more)"), "{told}");
        std::fs::write(&file, "[admin]\ntoken_file = \"none\"\n").unwrap();
        assert!(fault(&file).is_some(), "the file of the token is not there");
        std::fs::remove_file(&file).unwrap();
        assert!(fault(&file).unwrap().contains("cannot be read"));
    }
}
