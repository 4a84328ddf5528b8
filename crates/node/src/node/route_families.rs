//! Filters that differ only in identifiers, such as `plant/17/cmd` and `plant/18/cmd`, and their summary, `plant/+/cmd`.
//!
//! Owns: which filters share one route of QoS 0. Does not: announce or withdraw routes; see `local_routes`.
//! Invariants: a summary matches every topic that its members match. While it is in use, no member gets a new route of its own, so all
//! subscriptions of one filter count for the same route.
//! Limits: `FAMILY_ROUTES_MAX`. See: docs/decisions/0090-summary-routes.md.

use std::collections::BTreeMap;

use quorate_codec::{Text, TopicFilter};

/// The families that have a member on this node.
#[derive(Debug, Default)]
pub(super) struct Families {
    by_summary: BTreeMap<Box<str>, Family>,
    /// The last summary, kept for its buffer.
    text: String,
}

#[derive(Debug, Default)]
struct Family {
    /// Members with a route of their own.
    routes: usize,
    /// Subscriptions that rely on the summary.
    summarised: usize,
}

impl Families {
    /// Counts a subscription whose filter has no route. Returns the summary that it relies on, or `None` if it is to get its own route.
    pub(super) fn join(&mut self, filter: &TopicFilter, routes_max: usize) -> Option<TopicFilter> {
        let summary = summarise(filter, &mut self.text)?;
        let family = match self.by_summary.get_mut(summary) {
            Some(family) => family,
            None => self.by_summary.entry(summary.into()).or_default(),
        };
        if family.summarised == 0 && family.routes < routes_max {
            family.routes += 1;
            return None;
        }
        family.summarised += 1;
        Some(as_filter(summary))
    }

    /// Ends a subscription whose filter has no route. Returns the summary that it relied on.
    pub(super) fn leave_summary(&mut self, filter: &TopicFilter) -> Option<TopicFilter> {
        self.leave(filter, |family| &mut family.summarised).map(as_filter)
    }

    /// A filter's own route has ended.
    pub(super) fn route_ended(&mut self, filter: &TopicFilter) {
        self.leave(filter, |family| &mut family.routes);
    }

    fn leave(&mut self, filter: &TopicFilter, counter: fn(&mut Family) -> &mut usize) -> Option<&str> {
        let summary = summarise(filter, &mut self.text)?;
        let family = self.by_summary.get_mut(summary)?;
        let count = counter(family);
        *count = count.checked_sub(1)?;
        if family.routes + family.summarised == 0 {
            self.by_summary.remove(summary);
        }
        Some(summary)
    }

    #[cfg(test)]
    pub(super) fn is_empty(&self) -> bool {
        self.by_summary.is_empty()
    }
}

/// Replaces each level that has a digit with `+`. `None` if there is no such level, or if no name would be left to narrow the summary.
fn summarise<'a>(filter: &TopicFilter, text: &'a mut String) -> Option<&'a str> {
    let (mut has_identifier, mut has_name) = (false, false);
    text.clear();
    for level in filter.levels() {
        // A leading wildcard matches no topic that begins with `$` [MQTT-4.7.2-1].
        let is_identifier = level.bytes().any(|byte| byte.is_ascii_digit()) && !level.starts_with('$');
        has_identifier |= is_identifier;
        has_name |= !is_identifier && !matches!(level, "" | "+" | "#");
        text.push_str(if is_identifier { "+" } else { level });
        text.push('/');
    }
    text.strip_suffix('/').filter(|_| has_identifier && has_name)
}

fn as_filter(summary: &str) -> TopicFilter {
    let filter = Text::parse(summary).ok().and_then(|text| TopicFilter::new(text).ok());
    filter.expect("a summary has the levels of its filter, and is no longer")
}

#[cfg(test)]
mod tests {
    use quorate_codec::TopicName;

    use super::*;

    fn summary(filter: &str) -> Option<String> {
        summarise(&as_filter(filter), &mut String::new()).map(str::to_owned)
    }

    #[test]
    fn summary_keeps_the_names_and_needs_one() {
        for (filter, expected) in [
            ("plant/17/cmd", Some("plant/+/cmd")),
            ("a4:cf:12/cmd/#", Some("+/cmd/#")),
            ("/größe/ü1/", Some("/größe/+/")),
            ("$v2/pump-1", Some("$v2/+")),
            ("plant/berlin/cmd", None),
            ("pump-1/#", None),
            ("/1/+/2", None),
        ] {
            assert_eq!(summary(filter).as_deref(), expected, "{filter}");
        }
    }

    #[test]
    fn summary_matches_all_that_its_member_does_and_has_no_summary_itself() {
        let levels = ["", "a", "1", "$1", "+", "#"];
        let longer = |paths: &[String]| -> Vec<String> {
            paths.iter().flat_map(|path| levels.map(|level| format!("{path}/{level}"))).collect()
        };
        let short = levels.map(String::from).to_vec();
        let paths = [longer(&longer(&short)), longer(&short), short].concat();
        let texts = || paths.iter().map(|path| Text::parse(path).unwrap());
        for member in texts().flat_map(TopicFilter::new) {
            let Some(wide) = summary(member.as_str()) else { continue };
            assert_eq!(summary(&wide), None);
            for topic in texts().flat_map(TopicName::new).filter(|topic| member.matches(topic)) {
                assert!(as_filter(&wide).matches(&topic), "{member:?} as {wide} misses {topic:?}");
            }
        }
    }
}
