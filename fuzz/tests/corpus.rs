//! Every fuzz target passes its committed inputs. This needs no fuzzer, and keeps the targets in step with the code.
#![allow(clippy::unwrap_used, clippy::indexing_slicing, clippy::cast_possible_truncation)]

use std::collections::BTreeSet;
use std::fs;
use std::panic::catch_unwind;
use std::path::{Path, PathBuf};

macro_rules! targets {
    ($($name:ident),*) => {
        #[path = "../fuzz_targets"]
        mod targets {
            $(pub mod $name;)*
        }

        const NAMES: &[&str] = &[$(stringify!($name)),*];

        $(
            #[test]
            fn $name() {
                replay(stringify!($name), targets::$name::fuzz);
            }
        )*
    };
}

targets!(
    amqp_value,
    connection_ops,
    decode_packet,
    flow_map,
    mosquitto_files,
    packet_round_trip,
    policy,
    scram,
    site_message,
    state_ops,
    template,
    tokens,
    topic_filter,
    topic_trie,
    websocket
);

fn files_in(folder: &str) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)).expect(folder);
    entries.map(|entry| entry.unwrap().path()).collect()
}

fn replay(name: &str, fuzz: fn(&[u8])) {
    let inputs = files_in(&format!("corpus/{name}"));
    assert!(!inputs.is_empty(), "{name} has no inputs");
    for path in inputs {
        let input = fs::read(&path).unwrap();
        assert!(catch_unwind(|| fuzz(&input)).is_ok(), "failed on {}", path.display());
    }
}

#[test]
fn every_target_is_listed() {
    for path in files_in("fuzz_targets") {
        let name = path.file_stem().unwrap().to_str().unwrap();
        assert!(NAMES.contains(&name), "add {name} to the list in this file");
    }
}
