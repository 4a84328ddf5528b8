//! Configuration keys, as the program's own parser knows them.
//!
//! `quorate config check` answers an unknown key with the keys that its table accepts, so placing one in each table
//! lists them all.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::tree::write;

/// Resembles no real key, so the hint lists all keys instead of suggesting one.
const UNKNOWN: &str = "zzzzzzzzzzzz";

/// One entry for each key below the top-level tables.
pub fn entries(binary: &Path, scratch: &Path) -> Result<Vec<String>> {
    let file = scratch.join("keys.toml");
    let keys_below = |header: &str| -> Result<Vec<String>> {
        write(&file, &format!("{header}\n{UNKNOWN} = 1\n"))?;
        let mut check = Command::new(binary);
        check.args(["config", "check", "--config"]).arg(&file).env_clear();
        Ok(hinted_keys(&String::from_utf8_lossy(&check.output().context("start config check")?.stderr)))
    };
    let mut entries = Vec::new();
    let mut paths = keys_below("")?;
    ensure!(!paths.is_empty(), "`quorate config check` no longer lists the known keys in its hint");
    while let Some(path) = paths.pop() {
        for header in [format!("[{path}]"), format!("[[{path}]]")] {
            for key in keys_below(&header)? {
                entries.push(format!("key {path}.{key}"));
                paths.push(format!("{path}.{key}"));
            }
        }
    }
    Ok(entries)
}

/// The list at the end of the hint for the unknown key.
fn hinted_keys(errors: &str) -> Vec<String> {
    let error = errors.lines().find(|line| line.contains(&format!("{UNKNOWN}`")));
    let hint = error.and_then(|line| line.rsplit(": ").next());
    hint.into_iter().flat_map(|list| list.split(", ")).map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_come_from_the_hint_for_the_unknown_key() {
        let other = "x.toml:1:1: `peer.bind` is missing; add it\n";
        let unknown = format!("x.toml:2:1: unknown key `peer.{UNKNOWN}`; known here: bind, ca_file\n");
        assert_eq!(hinted_keys(&format!("{other}{unknown}{other}")), ["bind", "ca_file"]);
        assert!(hinted_keys(other).is_empty());
    }
}
