//! Topic filters as a trie: from a topic name to everything that was stored under a matching filter.
//!
//! Owns: filters, split into levels, and one value per filter. Used for the subscriptions of a partition and for
//! the route table of a node, which holds a million filters.
//! Does not: check the rules of filters and topic names; `quorate_codec` has done it.
//! Invariants: no recursion, whatever the number of levels; the order of a match depends on the filters only, not on
//! the order in which they were inserted; a node without value and children does not exist, except the root.
//! Limits: 48 bytes per node of the trie, about 15 more if it has siblings, and the text of a long level.
//! Spec: MQTT 5, 4.7. See: docs/decisions/0105-a-match-follows-few-pointers.md.

mod branch;
mod label;
mod slab;

use std::hash::{BuildHasher, Hasher, RandomState};

use crate::limits::TOPIC_LEVELS_INLINE;
use branch::Branch;
use label::Label;
use slab::Slab;

/// "No node", "no value".
const NONE: u32 = u32::MAX;
const ROOT: u32 = 0;

/// Topic filters with a value each.
#[derive(Clone, Debug)]
pub struct TopicTrie<V> {
    nodes: Slab<Node>,
    values: Slab<V>,
    /// The children of each node with several. One table for the whole trie would stop the worker each time it grows.
    branches: Slab<Branch>,
    /// Levels come from clients, so it is seeded.
    hasher: RandomState,
}

/// One level of the filters that go through it. `#` is not a node but a value of the node before it.
#[derive(Clone, Debug)]
struct Node {
    parent: u32,
    label: Label,
    /// Child for the level `+`.
    plus: u32,
    /// Value of the filter that ends here.
    value: u32,
    /// Value of the filter that goes on with `#` and ends.
    hash: u32,
    /// Children other than `plus`.
    children: Children,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Children {
    None,
    /// This node. Most have one, and comparing its level is cheaper than hashing.
    One(u32),
    /// The nodes in this place of `branches`.
    Branch(u32),
}

impl Node {
    fn new(parent: u32, level: &str) -> Self {
        Self {
            parent,
            label: Label::new(level),
            plus: NONE,
            value: NONE,
            hash: NONE,
            children: Children::None,
        }
    }

    fn is_unused(&self) -> bool {
        self.plus == NONE && self.value == NONE && self.hash == NONE && self.children == Children::None
    }
}

impl<V> Default for TopicTrie<V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<V> TopicTrie<V> {
    /// A trie without filters.
    #[must_use]
    pub fn new() -> Self {
        let mut nodes = Slab::new();
        nodes.insert(Node::new(NONE, ""));
        Self { nodes, values: Slab::new(), branches: Slab::new(), hasher: RandomState::new() }
    }

    /// Number of filters.
    #[must_use]
    pub fn len(&self) -> usize {
        self.values.len()
    }

    /// Whether there are no filters.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.values.len() == 0
    }

    /// Calls `visit` with the value of every filter that matches `topic` [MQTT-4.7.1-2, MQTT-4.7.1-3].
    /// A filter that begins with a wildcard does not match a topic that begins with `$` [MQTT-4.7.2-1].
    pub fn match_topic<'t>(&'t self, topic: &str, mut visit: impl FnMut(&'t V)) {
        let mut inline = [Level::new(""); TOPIC_LEVELS_INLINE];
        let mut spilled = Vec::new();
        let levels = levels_of(topic, &mut inline, &mut spilled);
        let system = topic.starts_with('$');
        // Branches still to be walked: a node, and how many levels lead to it.
        let mut open: Vec<(u32, usize)> = Vec::new();
        let mut next = Some((ROOT, 0));
        while let Some((index, depth)) = next {
            let node = self.node(index);
            let wildcards = !(system && depth == 0);
            if wildcards && node.hash != NONE {
                visit(self.values.at(node.hash));
            }
            let Some(level) = levels.get_mut(depth) else {
                if node.value != NONE {
                    visit(self.values.at(node.value));
                }
                next = open.pop();
                continue;
            };
            let exact = self.child(index, level);
            let plus = (wildcards && node.plus != NONE).then_some(node.plus);
            next = match (exact, plus) {
                (Some(exact), Some(plus)) => {
                    open.push((plus, depth + 1));
                    Some((exact, depth + 1))
                }
                (Some(only), None) | (None, Some(only)) => Some((only, depth + 1)),
                (None, None) => open.pop(),
            };
        }
    }

    /// The value of a filter.
    #[must_use]
    pub fn get(&self, filter: &str) -> Option<&V> {
        let slot = self.slot(filter)?;
        Some(self.values.at(slot))
    }

    /// The value of a filter, to be changed.
    pub fn get_mut(&mut self, filter: &str) -> Option<&mut V> {
        let slot = self.slot(filter)?;
        Some(self.values.at_mut(slot))
    }

    /// Stores a value; returns the one that was there.
    pub fn insert(&mut self, filter: &str, value: V) -> Option<V> {
        let mut new = Some(value);
        let stored = self.entry(filter, || new.take().expect("called at most once"));
        new.map(|value| std::mem::replace(stored, value))
    }

    /// The value of a filter; `make` supplies it when there is none.
    pub fn entry(&mut self, filter: &str, make: impl FnOnce() -> V) -> &mut V {
        let (path, multi) = split_filter(filter);
        let mut at = ROOT;
        for level in path {
            at = self.child_or_new(at, level);
        }
        let node = self.node(at);
        let mut slot = if multi { node.hash } else { node.value };
        if slot == NONE {
            slot = self.values.insert(make());
            let node = self.nodes.at_mut(at);
            *(if multi { &mut node.hash } else { &mut node.value }) = slot;
        }
        self.values.at_mut(slot)
    }

    /// Takes a filter out; returns its value.
    pub fn remove(&mut self, filter: &str) -> Option<V> {
        self.remove_if(filter, |_| true)
    }

    /// Lets `is_spent` change the value of a filter, and takes the filter out if it says so; returns the value then.
    pub fn remove_if(&mut self, filter: &str, is_spent: impl FnOnce(&mut V) -> bool) -> Option<V> {
        let (at, multi) = self.find(filter)?;
        let node = self.nodes.at_mut(at);
        let field = if multi { &mut node.hash } else { &mut node.value };
        if *field == NONE || !is_spent(self.values.at_mut(*field)) {
            return None;
        }
        let slot = std::mem::replace(field, NONE);
        self.prune(at);
        Some(self.values.remove(slot))
    }

    /// All filters with their values, in byte order of the filters. Allocates for each: for people and for tests.
    #[must_use]
    pub fn to_sorted(&self) -> Vec<(String, &V)> {
        let mut all = Vec::with_capacity(self.len());
        for (index, node) in self.nodes.iter() {
            if node.value != NONE {
                all.push((self.path(index, None), self.values.at(node.value)));
            }
            if node.hash != NONE {
                all.push((self.path(index, Some("#")), self.values.at(node.hash)));
            }
        }
        all.sort_by(|left, right| left.0.cmp(&right.0));
        all
    }

    fn path(&self, mut index: u32, last: Option<&'static str>) -> String {
        let mut levels: Vec<&str> = last.into_iter().collect();
        while index != ROOT {
            let node = self.node(index);
            levels.push(node.label.as_str());
            index = node.parent;
        }
        levels.reverse();
        levels.join("/")
    }

    fn node(&self, index: u32) -> &Node {
        self.nodes.at(index)
    }

    fn child(&self, parent: u32, level: &mut Level<'_>) -> Option<u32> {
        let text = level.text.as_bytes();
        let is_wanted = |child| self.node(child).label.as_bytes() == text;
        match self.node(parent).children {
            Children::None => None,
            Children::One(only) => Some(only).filter(|only| is_wanted(*only)),
            Children::Branch(branch) => self.branches.at(branch).find(self.hash_of(level), is_wanted),
        }
    }

    fn hash_of(&self, level: &mut Level<'_>) -> u32 {
        *level.hash.get_or_insert_with(|| self.hash(level.text.as_bytes()))
    }

    fn hash(&self, level: &[u8]) -> u32 {
        let mut hasher = self.hasher.build_hasher();
        hasher.write(level);
        (hasher.finish() >> 32) as u32
    }

    /// Node of a filter, and whether the filter is that node's `#`.
    fn find(&self, filter: &str) -> Option<(u32, bool)> {
        let (path, multi) = split_filter(filter);
        let mut at = ROOT;
        for level in path {
            at = if level == "+" {
                Some(self.node(at).plus).filter(|plus| *plus != NONE)?
            } else {
                self.child(at, &mut Level::new(level))?
            };
        }
        Some((at, multi))
    }

    fn slot(&self, filter: &str) -> Option<u32> {
        let (at, multi) = self.find(filter)?;
        let node = self.node(at);
        Some(if multi { node.hash } else { node.value }).filter(|slot| *slot != NONE)
    }

    fn child_or_new(&mut self, parent: u32, level: &str) -> u32 {
        if level == "+" {
            let plus = self.node(parent).plus;
            if plus != NONE {
                return plus;
            }
            let new = self.nodes.insert(Node::new(parent, level));
            self.nodes.at_mut(parent).plus = new;
            return new;
        }
        let mut level = Level::new(level);
        if let Some(child) = self.child(parent, &mut level) {
            return child;
        }
        let new = self.nodes.insert(Node::new(parent, level.text));
        match self.node(parent).children {
            Children::None => self.nodes.at_mut(parent).children = Children::One(new),
            Children::One(only) => {
                let mut both = Branch::default();
                both.insert(self.hash(self.node(only).label.as_bytes()), only);
                both.insert(self.hash_of(&mut level), new);
                self.nodes.at_mut(parent).children = Children::Branch(self.branches.insert(both));
            }
            Children::Branch(branch) => {
                let hash = self.hash_of(&mut level);
                self.branches.at_mut(branch).insert(hash, new);
            }
        }
        new
    }

    /// Takes out `at` and its ancestors as far as nothing needs them any more.
    fn prune(&mut self, mut at: u32) {
        while at != ROOT && self.node(at).is_unused() {
            let node = self.nodes.remove(at);
            let parent = self.nodes.at_mut(node.parent);
            match parent.children {
                _ if parent.plus == at => parent.plus = NONE,
                Children::Branch(branch) if self.branches.at(branch).len() > 1 => {
                    let hash = self.hash(node.label.as_bytes());
                    self.branches.at_mut(branch).remove(hash, at);
                }
                Children::Branch(branch) => {
                    self.branches.remove(branch);
                    parent.children = Children::None;
                }
                Children::One(_) | Children::None => parent.children = Children::None,
            }
            at = node.parent;
        }
    }
}

/// A level of a topic or filter. It is hashed at most once, and only where the trie branches.
#[derive(Clone, Copy)]
struct Level<'a> {
    text: &'a str,
    hash: Option<u32>,
}

impl<'a> Level<'a> {
    fn new(text: &'a str) -> Self {
        Self { text, hash: None }
    }
}

/// As `split('/')`, whose search costs more to set up than a short level does to scan.
fn split_levels(path: &str) -> impl Iterator<Item = &str> {
    let mut rest = Some(path);
    std::iter::from_fn(move || {
        let text = rest?;
        let end = text.bytes().position(|byte| byte == b'/').unwrap_or(text.len());
        rest = text.get(end + 1..);
        text.get(..end)
    })
}

fn levels_of<'a, 't>(
    topic: &'t str,
    inline: &'a mut [Level<'t>],
    spilled: &'a mut Vec<Level<'t>>,
) -> &'a mut [Level<'t>] {
    let mut count = 0;
    for text in split_levels(topic) {
        let Some(place) = inline.get_mut(count) else {
            spilled.extend(split_levels(topic).map(Level::new));
            return spilled;
        };
        *place = Level::new(text);
        count += 1;
    }
    inline.get_mut(..count).expect("only as many as fit were counted")
}

/// The levels before a final `#`, and whether there is one.
fn split_filter(filter: &str) -> (impl Iterator<Item = &str>, bool) {
    let (path, multi) = match filter.strip_suffix('#') {
        Some("") => (None, true),
        Some(before) => match before.strip_suffix('/') {
            Some(path) => (Some(path), true),
            None => (Some(filter), false),
        },
        None => (Some(filter), false),
    };
    (path.into_iter().flat_map(split_levels), multi)
}

#[cfg(test)]
mod tests;
