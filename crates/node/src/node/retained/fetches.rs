//! The large retained messages that this node's connections wait for, and whose turn it is.
//!
//! A message comes from the partition of its topic, the *source*. For a durable session it continues to that session's partition, the *home*.
//! Owns: one fetch for each message, however many wait for it. Does not: ask or deliver; see `large`.
//! Invariants: a fetch is either in line or begun; one in line has a waiter; a connection waits for one message.
//! Limits: a [`Room`] for begun fetches, and one for unapplied commands; `RETAINED_HELD_MAX`, `RETAINED_RECEIVERS_MAX`.
//! See: docs/decisions/0094-large-retained-messages-are-shared.md.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use quorate_state::{ConnId, GroupId, LogIndex};

use super::reads::ASK_AGAIN_AFTER;
use crate::limits::{RETAINED_HELD_MAX, RETAINED_RECEIVERS_MAX};
use crate::node::load::{Load, Room};
use crate::peer::{LargeRetained, RetainedMessage};

/// A message for connections with the same home.
#[derive(Debug)]
pub(super) struct Handout {
    /// `None` if it is no longer retained.
    pub(super) found: Option<RetainedMessage>,
    pub(super) conns: Vec<ConnId>,
}

/// `None` for a transient session.
type Home = Option<GroupId>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
struct Key {
    source: GroupId,
    index: LogIndex,
    offset: u32,
}

#[derive(Debug)]
struct Fetch {
    large: LargeRetained,
    /// No set is empty.
    waiters: BTreeMap<Home, BTreeSet<ConnId>>,
    /// Its place while it is in line.
    ticket: Option<u64>,
}

#[derive(Debug)]
struct Begun {
    key: Key,
    stage: Stage,
    since: Duration,
}

#[derive(Debug)]
enum Stage {
    Asked,
    Held(RetainedMessage),
    Gone,
}

#[derive(Debug, Default)]
pub(super) struct Fetches {
    all: BTreeMap<Key, Fetch>,
    /// By source and ticket.
    lines: BTreeMap<GroupId, BTreeMap<u64, Key>>,
    last_ticket: u64,
    /// By the number of the question, which ascends.
    begun: BTreeMap<u64, Begun>,
    awaited: BTreeMap<ConnId, (Key, Home)>,
    sources: Load,
    homes: Load,
    has_work: bool,
}

impl Fetches {
    /// A connection waits for a message. It can join a begun fetch, because a stored message never changes.
    pub(super) fn join(&mut self, (home, conn): (Home, ConnId), source: GroupId, large: &LargeRetained) {
        let key = Key { source, index: large.stored.index, offset: large.stored.offset };
        if let Some(fetch) = self.all.get_mut(&key) {
            fetch.waiters.entry(home).or_default().insert(conn);
        } else {
            self.line_up(
                key,
                Fetch { large: large.clone(), waiters: [(home, [conn].into())].into(), ticket: None },
            );
        }
        self.awaited.insert(conn, (key, home));
        self.has_work = true;
    }

    /// A connection waits no longer. A begun fetch keeps its room until a tick ends it, since its answer may be on the way.
    pub(super) fn leave(&mut self, conn: ConnId) {
        let Some((key, home)) = self.awaited.remove(&conn) else { return };
        let Some(fetch) = self.all.get_mut(&key) else { return };
        if fetch.waiters.get_mut(&home).is_some_and(|conns| conns.remove(&conn) && conns.is_empty()) {
            fetch.waiters.remove(&home);
        }
        if let Some(ticket) = fetch.ticket.filter(|_| fetch.waiters.is_empty()) {
            self.all.remove(&key);
            self.lines.entry(key.source).or_default().remove(&ticket);
        }
    }

    /// Of the sources with room, the one whose first fetch has waited longest.
    pub(super) fn next_source(&self, room: Room) -> Option<GroupId> {
        let open = self.lines.iter().filter(|(source, _)| self.sources.admits(**source, room));
        open.filter_map(|(source, line)| Some((line.keys().next()?, *source))).min().map(|(_, source)| source)
    }

    /// Begins a source's first fetch, and returns what to ask for.
    pub(super) fn begin(&mut self, source: GroupId, query: u64, now: Duration) -> Option<LargeRetained> {
        let (_, key) = self.lines.get_mut(&source)?.pop_first()?;
        let fetch = self.all.get_mut(&key)?;
        fetch.ticket = None;
        self.sources.add(source, fetch.large.stored.bytes as usize);
        self.begun.insert(query, Begun { key, stage: Stage::Asked, since: now });
        Some(fetch.large.clone())
    }

    /// Takes the first answer to a question.
    pub(super) fn answered(&mut self, query: u64, found: Option<RetainedMessage>, now: Duration) {
        if let Some(begun @ Begun { stage: Stage::Asked, .. }) = self.begun.get_mut(&query) {
            (begun.stage, begun.since) = (found.map_or(Stage::Gone, Stage::Held), now);
            self.has_work = true;
        }
    }

    /// The oldest answer that some of its waiters have room for. Those of a busy home gather for its next command.
    pub(super) fn next_handout(&mut self, room: Room) -> Option<Handout> {
        let (query, is_last, handout) = self.begun.iter().find_map(|(query, begun)| {
            let found = match &begun.stage {
                Stage::Asked => return None,
                Stage::Held(found) => Some(found),
                Stage::Gone => None,
            };
            let has_room =
                |home: Home| found.is_none() || home.is_none_or(|home| self.homes.admits(home, room));
            let waiters = &self.all.get(&begun.key)?.waiters;
            let (_, conns) = waiters.iter().find(|(home, _)| has_room(**home))?;
            let is_last = waiters.len() == 1 && conns.len() <= RETAINED_RECEIVERS_MAX;
            let conns = conns.iter().copied().take(RETAINED_RECEIVERS_MAX).collect();
            Some((*query, is_last, Handout { found: found.cloned(), conns }))
        })?;
        handout.conns.iter().for_each(|conn| self.leave(*conn));
        if is_last {
            self.end(query);
        }
        Some(handout)
    }

    pub(super) fn has_room_in(&self, home: GroupId, room: Room) -> bool {
        self.homes.admits(home, room)
    }

    /// A command with a fetched message, or with a page, has entered the stream to a home.
    pub(super) fn enqueued(&mut self, home: GroupId, bytes: usize) {
        self.homes.add(home, bytes);
    }

    pub(super) fn applied(&mut self, home: GroupId, bytes: usize) {
        self.homes.remove(home, bytes);
        self.has_work = true;
    }

    pub(super) fn forget_enqueued(&mut self) {
        self.homes = Load::default();
    }

    /// Gives up the messages that were held too long. Returns the questions to repeat, each with its source and number.
    pub(super) fn tick(&mut self, now: Duration) -> Vec<(GroupId, u64, LargeRetained)> {
        let (mut again, mut ended) = (Vec::new(), Vec::new());
        for (query, begun) in &mut self.begun {
            let is_asked = matches!(begun.stage, Stage::Asked);
            if now < begun.since + if is_asked { ASK_AGAIN_AFTER } else { RETAINED_HELD_MAX } {
                continue;
            }
            begun.since = now;
            match self.all.get(&begun.key).filter(|fetch| is_asked && !fetch.waiters.is_empty()) {
                Some(fetch) => again.push((begun.key.source, *query, fetch.large.clone())),
                None => ended.push(*query),
            }
        }
        ended.into_iter().for_each(|query| self.end(query));
        again
    }

    /// Whether a handout or a fetch may have become possible.
    pub(super) fn has_work(&self) -> bool {
        self.has_work
    }

    pub(super) fn take_work(&mut self) -> bool {
        std::mem::take(&mut self.has_work)
    }

    #[cfg(test)]
    pub(super) fn is_idle(&self) -> bool {
        self.all.is_empty()
            && self.begun.is_empty()
            && self.awaited.is_empty()
            && self.lines.values().all(BTreeMap::is_empty)
            && self.sources.is_empty()
            && self.homes.is_empty()
    }

    /// Frees the room of a begun fetch. Its remaining waiters go to the end of the line.
    fn end(&mut self, query: u64) {
        let Some((key, fetch)) =
            self.begun.remove(&query).and_then(|begun| self.all.remove_entry(&begun.key))
        else {
            return;
        };
        self.sources.remove(key.source, fetch.large.stored.bytes as usize);
        if !fetch.waiters.is_empty() {
            self.line_up(key, fetch);
        }
        self.has_work = true;
    }

    fn line_up(&mut self, key: Key, fetch: Fetch) {
        self.last_ticket += 1;
        self.lines.entry(key.source).or_default().insert(self.last_ticket, key);
        self.all.insert(key, Fetch { ticket: Some(self.last_ticket), ..fetch });
    }
}

#[cfg(test)]
mod tests;
