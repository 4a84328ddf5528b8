//! An index of patterns, level by level: finds those that cover or overlap a topic filter.
//!
//! Owns: matching with placeholders. A topic name is a filter without wildcards, so one search serves both.
//! Invariants: a wildcard in the first level never matches a level that starts with `$` [MQTT-4.7.2-1]; `%u` matches
//! nothing for a client without a user name.
//! Limits: a search visits each node at most once, and recurses once per level, so at most `LEVELS_MAX` deep.

use crate::pattern::{Level, Pattern};

/// Values, each filed under a pattern.
#[derive(Debug)]
pub(crate) struct PatternTree<T> {
    /// Values of the patterns that end here.
    values: Vec<T>,
    /// Sorted by level.
    children: Vec<(Level, PatternTree<T>)>,
}

/// The values of the placeholders. Neither contains a wildcard or a slash if a pattern in the tree uses it.
#[derive(Clone, Copy, Default)]
pub(crate) struct Placeholders<'a> {
    pub(crate) user: Option<&'a str>,
    pub(crate) client: Option<&'a str>,
}

/// How the patterns that a search finds relate to its filter.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Relation {
    /// The pattern matches every topic of the filter.
    Covers,
    /// The pattern matches at least one topic of the filter.
    Overlaps,
}

#[derive(Clone, Copy)]
struct Search<'a> {
    relation: Relation,
    placeholders: Placeholders<'a>,
    is_first_level: bool,
}

impl<T> Default for PatternTree<T> {
    fn default() -> Self {
        PatternTree { values: Vec::new(), children: Vec::new() }
    }
}

impl<T> PatternTree<T> {
    /// Files a value. Inserting patterns in ascending order moves no memory.
    pub(crate) fn insert(&mut self, pattern: &Pattern, value: T) {
        let mut node = self;
        let mut levels = pattern.levels().iter();
        // `/#` would also match its parent, the empty topic, which does not exist.
        if let [first @ Level::Literal(text), Level::Rest] = pattern.levels()
            && text.is_empty()
        {
            levels.next();
            node = node.child(first).child(&Level::Any);
        }
        push_sparingly(&mut levels.fold(node, PatternTree::child).values, value);
    }

    /// Calls `visit` with the value of each pattern that has this relation to a topic name or an unshared filter.
    pub(crate) fn search<'a>(
        &'a self,
        relation: Relation,
        filter: &str,
        placeholders: Placeholders<'_>,
        visit: &mut impl FnMut(&'a T),
    ) {
        // These two match no parent level, because a topic is never empty [MQTT-4.7.3-1].
        let filter = match filter {
            "#" => "+/#",
            "/#" => "/+/#",
            other => other,
        };
        self.walk(Some(filter), Search { relation, placeholders, is_first_level: true }, visit);
    }

    fn child(&mut self, level: &Level) -> &mut PatternTree<T> {
        let position = self.children.binary_search_by(|(key, _)| key.cmp(level)).unwrap_or_else(|position| {
            push_sparingly(&mut self.children, (level.clone(), PatternTree::default()));
            self.children.split_at_mut(position).1.rotate_right(1);
            position
        });
        &mut self.children.get_mut(position).expect("found or inserted above").1
    }

    /// `rest` holds the levels of the filter that remain, if any do.
    fn walk<'a>(&'a self, rest: Option<&str>, search: Search<'_>, visit: &mut impl FnMut(&'a T)) {
        let Some(rest) = rest else {
            self.values.iter().for_each(&mut *visit);
            // `a/#` also matches `a` [MQTT-4.7.1-1].
            if let Some((Level::Rest, child)) = self.children.first() {
                child.values.iter().for_each(visit);
            }
            return;
        };
        let (level, mut below) =
            rest.split_once('/').map_or((rest, None), |(level, below)| (level, Some(below)));
        if level == "#" && search.relation == Relation::Overlaps {
            self.values.iter().for_each(&mut *visit);
            below = Some(level);
        }
        for (key, child) in self.candidates(level, search.relation).filter(|(key, _)| search.fits(key, level))
        {
            if *key == Level::Rest {
                child.values.iter().for_each(&mut *visit);
            } else {
                child.walk(below, Search { is_first_level: false, ..search }, visit);
            }
        }
    }

    /// The children that may fit a level, without looking at every literal.
    fn candidates(&self, level: &str, relation: Relation) -> impl Iterator<Item = &(Level, PatternTree<T>)> {
        let special = self.children.iter().take_while(|(key, _)| !matches!(key, Level::Literal(_))).count();
        let (special, mut literals) = self.children.split_at(special);
        if relation == Relation::Covers || !is_wildcard(level) {
            let is_before = |(key, _): &(Level, _)| matches!(key, Level::Literal(text) if **text < *level);
            let position = literals.partition_point(is_before);
            literals = literals.get(position..=position).unwrap_or_default();
        }
        special.iter().chain(literals)
    }
}

impl Search<'_> {
    /// Whether a level of a pattern has the wanted relation to a level of the filter.
    fn fits(&self, key: &Level, level: &str) -> bool {
        let is_hidden = |text: &str| self.is_first_level && text.starts_with('$');
        let text = match key {
            Level::Rest => return !is_hidden(level),
            Level::Any => return !is_hidden(level) && (level != "#" || self.relation == Relation::Overlaps),
            Level::User => self.placeholders.user,
            Level::Client => self.placeholders.client,
            Level::Literal(text) => Some(&**text),
        };
        text.is_some_and(|text| {
            if is_wildcard(level) {
                self.relation == Relation::Overlaps && !is_hidden(text)
            } else {
                text == level
            }
        })
    }
}

fn is_wildcard(level: &str) -> bool {
    matches!(level, "+" | "#")
}

/// Most nodes have one child or one value, and a plain `push` would make room for four.
fn push_sparingly<T>(items: &mut Vec<T>, item: T) {
    if items.is_empty() {
        items.reserve_exact(1);
    }
    items.push(item);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_cover_or_overlap_filters_by_the_topics_that_both_match() {
        let check = |pattern: &str, filter: &str, expected: (bool, bool)| {
            let mut tree = PatternTree::default();
            tree.insert(&pattern.parse().unwrap(), ());
            let holds = |relation| {
                let mut count = 0;
                tree.search(relation, filter, Placeholders { user: None, client: Some("c1") }, &mut |()| {
                    count += 1
                });
                assert!(count <= 1, "{pattern} was found twice for {filter}");
                count == 1
            };
            assert_eq!(
                (holds(Relation::Covers), holds(Relation::Overlaps)),
                expected,
                "{pattern} and {filter}"
            );
        };
        let (covers, overlaps, apart) = ((true, true), (false, true), (false, false));
        check("a/#", "a", covers);
        check("a/#", "a/+/#", covers);
        check("a/+/#", "a/#", overlaps);
        check("a", "a/#", overlaps);
        check("a/+", "a", apart);
        check("+/#", "#", covers);
        check("/+/#", "/#", covers);
        check("/#", "+", apart);
        check("#", "$SYS/#", apart);
        check("$SYS/#", "#", apart);
        check("a/+", "a/$x", covers);
        check("d/%c/#", "d/c1/+", covers);
        check("d/%c/#", "d/+/x", overlaps);
        check("d/%c/#", "d/%c/x", apart);
        check("d/%u", "#", apart);
    }
}
