//! Finds out which top-level keys a JSON payload has, without building the document.
//!
//! Invariants: the whole payload must be one valid JSON object in UTF-8. Limits: one pass; nesting costs one byte per level
//! and no stack, because `serde_json` skips values in a loop.

use std::collections::BTreeSet;
use std::fmt;

use serde::de::{DeserializeSeed, Deserializer, IgnoredAny, MapAccess, Visitor};

/// Removes the payload's keys from `wanted`, and returns whether the payload is a JSON object.
pub(crate) fn strike_present(payload: &[u8], wanted: &mut BTreeSet<&str>) -> bool {
    // The parser does not check the encoding of the strings that it skips.
    let Ok(text) = std::str::from_utf8(payload) else { return false };
    let mut parser = serde_json::Deserializer::from_str(text);
    parser.deserialize_map(Object(wanted)).is_ok() && parser.end().is_ok()
}

struct Object<'a, 'k>(&'a mut BTreeSet<&'k str>);

impl<'de> Visitor<'de> for Object<'_, '_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while map.next_key_seed(Key(self.0))?.is_some() {
            map.next_value::<IgnoredAny>()?;
        }
        Ok(())
    }
}

struct Key<'a, 'k>(&'a mut BTreeSet<&'k str>);

impl<'de> DeserializeSeed<'de> for Key<'_, '_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for Key<'_, '_> {
    type Value = ();

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("a key")
    }

    fn visit_str<E>(self, key: &str) -> Result<(), E> {
        self.0.remove(key);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_top_level_keys_of_a_whole_object_count() {
        let check = |payload: &[u8], expected: Option<bool>| {
            let mut wanted = BTreeSet::from(["id"]);
            let found = strike_present(payload, &mut wanted).then_some(wanted.is_empty());
            assert_eq!(found, expected, "{}", payload.escape_ascii());
        };
        check(br#" {"x": [1, {}], "id": null} "#, Some(true));
        check(br#"{"\u0069d": 1}"#, Some(true));
        check(br#"{"x": {"id": 1}, "y": "id"}"#, Some(false));
        check(br#"{"id": 1"#, None);
        check(br#"{"id": 1} {}"#, None);
        check(br#"["id"]"#, None);
        check(b"{\"id\": \"\xff\"}", None);
        check(b"", None);
        check(format!("{{\"id\":{}{}}}", "[".repeat(1 << 20), "]".repeat(1 << 20)).as_bytes(), Some(true));
    }
}
