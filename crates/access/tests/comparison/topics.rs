//! Seeded random topics and filters over so few words that they often match.

use quorate_codec::{Text, TopicFilter, TopicName};

/// SplitMix64.
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        usize::try_from((mixed ^ (mixed >> 31)) >> 32).unwrap() % bound
    }

    pub fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())]
    }

    /// One to three of these levels.
    pub fn topic(&mut self, levels: &[&str]) -> String {
        loop {
            let text = (0..=self.below(3)).map(|_| self.pick(levels)).collect::<Vec<_>>().join("/");
            if !text.is_empty() {
                return text;
            }
        }
    }

    /// As [`Random::topic`], with wildcards.
    pub fn filter(&mut self, levels: &[&str]) -> String {
        let text = self.topic(&[levels, &["+", "+"]].concat());
        match (self.below(3), text.rsplit_once('/')) {
            (0, Some((parent, _))) => format!("{parent}/#"),
            (0, None) => "#".to_owned(),
            _ => text,
        }
    }
}

pub fn topic(text: &str) -> TopicName {
    TopicName::new(Text::parse(text).unwrap()).unwrap()
}

pub fn filter(text: &str) -> TopicFilter {
    TopicFilter::new(Text::parse(text).unwrap()).unwrap()
}

/// The filter that a pattern means for one client; `None` if it needs a user name and there is none.
pub fn substitute(pattern: &str, user: Option<&str>, client_id: &str) -> Option<String> {
    let with_user = if pattern.contains("%u") { pattern.replace("%u", user?) } else { pattern.to_owned() };
    Some(with_user.replace("%c", client_id))
}
