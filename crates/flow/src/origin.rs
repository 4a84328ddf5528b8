//! What tells a message that a promoted site passes on again from a new one.
//!
//! Owns: origins, how far a table has come with each partition's, and their texts. Does not: store them; see `database`.
//! Invariants: one partition's origins reach a flow in ascending order, also across promotions.
//! Spec: contract D16. See: docs/decisions/0063-second-site.md.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

/// Where a message stood while its publisher's partition passed it on to the flow's. Unlike the position, it survives a promotion.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Origin {
    /// The partition that has passed it on.
    pub partition: u32,
    /// The site term in which it did.
    pub term: u64,
    /// Its number among what that partition has passed on to the flow's.
    pub number: u64,
}

/// The last origin that a table has of each partition.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Origins(BTreeMap<u32, (u64, u64)>);

/// A text that is not an origin.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("expected PARTITION:TERM:NUMBER")]
pub struct NotAnOrigin;

impl Origins {
    /// Whether the table has the message of this origin.
    pub fn covers(&self, origin: Origin) -> bool {
        self.0.get(&origin.partition).is_some_and(|last| *last >= (origin.term, origin.number))
    }

    /// The last of each partition.
    pub fn iter(&self) -> impl Iterator<Item = Origin> {
        self.0.iter().map(|(&partition, &(term, number))| Origin { partition, term, number })
    }
}

impl FromIterator<Origin> for Origins {
    fn from_iter<I: IntoIterator<Item = Origin>>(all: I) -> Origins {
        let mut origins = Origins::default();
        for Origin { partition, term, number } in all {
            let last = origins.0.entry(partition).or_default();
            *last = (term, number).max(*last);
        }
        origins
    }
}

impl FromStr for Origin {
    type Err = NotAnOrigin;

    fn from_str(text: &str) -> Result<Origin, NotAnOrigin> {
        let read = || {
            let (partition, rest) = text.split_once(':')?;
            let (term, number) = rest.split_once(':')?;
            Some(Origin {
                partition: partition.parse().ok()?,
                term: term.parse().ok()?,
                number: number.parse().ok()?,
            })
        };
        read().ok_or(NotAnOrigin)
    }
}

impl fmt::Display for Origins {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (place, Origin { partition, term, number }) in self.iter().enumerate() {
            write!(formatter, "{}{partition}:{term}:{number}", if place == 0 { "" } else { " " })?;
        }
        Ok(())
    }
}

impl FromStr for Origins {
    type Err = NotAnOrigin;

    fn from_str(text: &str) -> Result<Origins, NotAnOrigin> {
        text.split_ascii_whitespace().map(str::parse::<Origin>).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_term_is_new_whatever_its_number() {
        let origins: Origins = "3:2:40 1:1:7 3:1:90".parse().unwrap();
        assert_eq!(origins.to_string(), "1:1:7 3:2:40");
        for (origin, is_covered) in
            [("3:1:95", true), ("3:2:40", true), ("3:2:41", false), ("3:3:1", false), ("2:1:1", false)]
        {
            assert_eq!(origins.covers(origin.parse().unwrap()), is_covered, "{origin}");
        }
    }

    #[test]
    fn other_texts_are_refused() {
        assert_eq!("".parse(), Ok(Origins::default()));
        for text in ["1:2", "1:2:3:4", "1:2:x", "-1:2:3", "1:2:3,4:5:6"] {
            assert_eq!(text.parse::<Origins>(), Err(NotAnOrigin), "{text}");
        }
    }
}
