//! Finds the topics that match a filter, among topics in byte order.
//!
//! Where a literal level differs, the topics up to the next place where it can be equal are skipped. That place is often the very next
//! topic, as for `plant/+/alarm`, and a search from the root of the tree costs several steps.
//! Owns: matching, and the choice between stepping and seeking. Does not: know about time or pages.
//! Invariants: no matching topic is skipped; each item costs at most one seek. Spec: MQTT 5, 4.7.

use std::ops::Bound;

use super::RetainedMessage;
use super::registers::{Iter, Registers};

/// Steps towards the end of a skip, before the search seeks it.
const PATIENCE_MAX: usize = 16;

/// The same after long skips. One step is left, so that a short skip is noticed.
const PATIENCE_MIN: usize = 1;

/// Yields each topic that it looks at, with the message if the topic matches.
pub(super) struct Search<'a> {
    registers: &'a Registers,
    filter: &'a str,
    topics: Iter<'a>,
    /// No topic before this one matches.
    skip_to: String,
    /// Topics that may yet be passed on the way there. `None` outside a skip.
    steps_left: Option<usize>,
    patience: usize,
}

impl<'a> Search<'a> {
    pub(super) fn new(registers: &'a Registers, filter: &'a str, after: Option<&str>) -> Self {
        let from = after.map_or_else(|| Bound::Included(literal_start(filter)), Bound::Excluded);
        let topics = registers.iter_from(from);
        Search { registers, filter, topics, skip_to: String::new(), steps_left: None, patience: PATIENCE_MIN }
    }

    /// Passes a topic before `skip_to`.
    fn pass(&mut self, steps_left: usize) {
        self.steps_left = steps_left.checked_sub(1);
        if self.steps_left.is_none() {
            self.topics = self.registers.iter_from(Bound::Included(&self.skip_to));
            self.patience = (self.patience / 2).max(PATIENCE_MIN);
        }
    }
}

impl<'a> Iterator for Search<'a> {
    type Item = (&'a str, Option<RetainedMessage>);

    fn next(&mut self) -> Option<Self::Item> {
        let (topic, message) = self.topics.next()?;
        if let Some(steps_left) = self.steps_left.take() {
            if topic < self.skip_to.as_str() {
                self.pass(steps_left);
                return Some((topic, None));
            }
            self.patience = PATIENCE_MAX;
        }
        match compare(self.filter, topic) {
            Comparison::Match => return Some((topic, Some(message))),
            Comparison::Next => (),
            Comparison::SkipTo(parts) => {
                self.skip_to.clear();
                self.skip_to.extend(parts);
                self.steps_left = Some(self.patience);
            }
            Comparison::End => return None,
        }
        Some((topic, None))
    }
}

/// How a topic stands to a filter, and where the next one that can match is.
enum Comparison<'a> {
    Match,
    /// No match; the next topic may be one.
    Next,
    /// No match before the topic that these parts spell.
    SkipTo([&'a str; 3]),
    /// No match here or later.
    End,
}

/// What all topics begin with that match the filter: no other topic before it does.
fn literal_start(filter: &str) -> &str {
    let start = filter.split_once(['+', '#']).map_or(filter, |(start, _)| start);
    // `a/#` matches `a` too [MQTT-4.7.1-2].
    if filter.get(start.len()..) == Some("#") { start.strip_suffix('/').unwrap_or(start) } else { start }
}

/// The first level, and what follows its separator.
fn split_level(levels: &str) -> (&str, Option<&str>) {
    let end = levels.bytes().position(|byte| byte == b'/').unwrap_or(levels.len());
    (levels.get(..end).unwrap_or_default(), levels.get(end + 1..))
}

/// Compares level by level [MQTT-4.7.1-1].
fn compare<'a>(filter: &'a str, topic: &'a str) -> Comparison<'a> {
    if topic.starts_with('$') && filter.starts_with(['+', '#']) {
        // Topics with `$` are together: go on behind them [MQTT-4.7.2-1].
        return Comparison::SkipTo(["%", "", ""]);
    }
    let before = |rest: &str| topic.get(..topic.len() - rest.len()).unwrap_or_default();
    let (mut filter, mut rest, mut wildcard_before) = (Some(filter), Some(topic), false);
    while let Some((wanted, deeper)) = filter.map(split_level) {
        if wanted == "#" {
            return Comparison::Match;
        }
        let Some(levels) = rest else { return Comparison::Next };
        let (level, below) = split_level(levels);
        if wanted == "+" {
            wildcard_before = true;
        } else if !wanted.bytes().eq(level.bytes()) {
            return differing(before(levels), wanted, levels, wildcard_before);
        }
        (filter, rest) = (deeper, below);
    }
    // The filter is used up: a match when the topic is too. Else nothing below matches either.
    rest.map_or(Comparison::Match, |rest| leave(before(rest), wildcard_before))
}

/// `rest` is the topic after `prefix`; its first level is not `wanted`.
fn differing<'a>(prefix: &'a str, wanted: &'a str, rest: &str, wildcard_before: bool) -> Comparison<'a> {
    if rest.bytes().lt(wanted.bytes()) {
        Comparison::SkipTo([prefix, wanted, ""])
    } else if rest.bytes().lt(wanted.bytes().chain(*b"/")) {
        Comparison::SkipTo([prefix, wanted, "/"])
    } else {
        leave(prefix, wildcard_before)
    }
}

/// No further topic matches that begins with these levels.
fn leave(prefix: &str, wildcard_before: bool) -> Comparison<'_> {
    match prefix.strip_suffix('/').filter(|_| wildcard_before) {
        // `0` is the character after `/`.
        Some(parent) => Comparison::SkipTo([parent, "0", ""]),
        None => Comparison::End,
    }
}
