//! Any bytes as values of AMQP: reading ends, takes bytes from the front, and finds no more items than there are bytes.
#![cfg_attr(not(test), no_main)]

// The module is private to the bridge, and needs nothing else of it.
#[allow(dead_code)]
#[path = "../../crates/flow/src/bridge/amqp/value.rs"]
mod value;

use value::Value;

/// Bounds the work on one input: each level of a nested value reads its bytes again.
const VISITS_MAX: usize = 10_000;

#[cfg(not(test))]
libfuzzer_sys::fuzz_target!(|input: &[u8]| fuzz(input));

pub(crate) fn fuzz(input: &[u8]) {
    walk(input);
}

fn walk(input: &[u8]) {
    let mut rest = input;
    let mut waiting = Vec::new();
    loop {
        let before = rest.len();
        let Some(value) = Value::read(&mut rest) else { break };
        assert!(rest.len() < before && input.ends_with(rest));
        waiting.push(value);
    }
    for _ in 0..VISITS_MAX {
        let Some(value) = waiting.pop() else { return };
        assert!(value.symbols().len() <= input.len());
        let _ = (value.text(), value.whole::<u32>(), value.is_true());
        waiting.extend(value.described().map(|(_, inner)| inner));
        waiting.extend(value.fields::<8>().into_iter().flatten().filter(|field| *field != Value::Null));
        let entries = value.entries(64).unwrap_or_default();
        assert!(entries.len() <= 64);
        waiting.extend(entries.into_iter().flat_map(|(key, entry)| [key, entry]));
    }
}
