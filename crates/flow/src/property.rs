//! The user properties that flows give a meaning.
//!
//! Owns: their names, and the list in `quorate-via`. See: docs/operations/bridges.md.

use quorate_codec::Text;

use crate::limits::VIA_CLUSTERS_MAX;

/// A message's place in the log. The cluster puts it first.
pub const POSITION: &str = "quorate-position";
/// A message's identity towards a remote: history, partition and position.
pub const ID: &str = "quorate-id";
/// The clusters that a message has left.
pub const VIA: &str = "quorate-via";
/// In CONNECT it asks a Quorate for its name in `quorate-via`, which CONNACK then gives.
pub const CLUSTER: &str = "quorate-cluster";
/// The link over which a message entered the cluster.
pub const LINK: &str = "quorate-link";
/// Asks the cluster to take a message only once.
pub const ONCE: &str = "quorate-once";
/// What a publisher's worker needs to know of a message; see `publisher::Tag`.
pub const EVENT: &str = "quorate-event";

/// Removes every property with this name, and returns the last value.
pub fn take(properties: &mut Vec<(Text, Text)>, wanted: &str) -> Option<Text> {
    properties.extract_if(.., |(name, _)| name.as_str() == wanted).last().map(|(_, value)| value)
}

/// The first value of a property.
pub fn find<'a>(properties: &'a [(Text, Text)], wanted: &str) -> Option<&'a Text> {
    properties.iter().find(|(name, _)| name.as_str() == wanted).map(|(_, value)| value)
}

/// Whether a value of `quorate-via` names a cluster.
pub fn has_passed(via: &str, cluster: &str) -> bool {
    via.split(',').any(|passed| passed.trim() == cluster)
}

/// A value of `quorate-via` that ends with this cluster. Whatever is not the name of a cluster is left out.
pub fn passing(via: Option<&Text>, cluster: &Text) -> Text {
    let Some(via) = via else { return cluster.clone() };
    let is_other = |name: &&str| {
        name.len() == cluster.len()
            && name.bytes().all(|byte| byte.is_ascii_hexdigit())
            && *name != cluster.as_str()
    };
    let mut passed: Vec<&str> =
        via.as_str().rsplit(',').map(str::trim).filter(is_other).take(VIA_CLUSTERS_MAX - 1).collect();
    passed.reverse();
    passed.push(cluster.as_str());
    text(&passed.join(","), usize::from(u16::MAX))
}

/// Any string as the value of a property, cut to so many bytes. Control characters, which a broker may refuse, become spaces.
pub fn text(string: &str, bytes_max: usize) -> Text {
    let mut kept = String::new();
    for character in string.chars().map(|character| if character.is_control() { ' ' } else { character }) {
        if kept.len() + character.len_utf8() > bytes_max {
            break;
        }
        kept.push(character);
    }
    Text::parse(&kept).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn via_names_each_cluster_once_and_nothing_else() {
        let via = Text::from_static("bb, x\r\n,aa,cc");
        let passed = passing(Some(&via), &Text::from_static("aa"));
        assert_eq!(passed.as_str(), "bb,cc,aa");
        assert!(has_passed("bb, aa", "aa") && !has_passed("aab", "aa"));
    }

    #[test]
    fn text_is_cut_between_characters() {
        assert_eq!(text("a\0éé", 5).as_str(), "a é");
    }
}
