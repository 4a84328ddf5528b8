//! The active site's end of the link: it sends committed entries, and hears how far the standby is.
//!
//! Owns: the feeds, and the standby's confirmed positions. Does not: hold what waits for them; see `mirror`.
//! Invariants: only applied entries of the present reign leave; an entry that was no part of the shared state leaves empty.
//! Limits: `SITE_WINDOW_BYTES` for all groups, `SITE_WINDOW_ENTRIES`, `SITE_MESSAGE_BYTES`.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorate_state::site::{Mode, Progress, SharedEntry, Turn};
use quorate_state::{GroupId, LogIndex};
use raft::eraftpb::EntryType;

use super::{Node, leads_to};
use crate::limits::{SITE_MESSAGE_BYTES, SITE_WINDOW_BYTES, SITE_WINDOW_ENTRIES};
use crate::site::{SiteMessage, SitePeer};

#[derive(Default)]
pub(super) struct Feeds {
    feeds: BTreeMap<GroupId, Feed>,
    /// What the standby's quorum has.
    confirmed: BTreeMap<GroupId, Progress>,
}

struct Feed {
    to: SitePeer,
    /// The standby's state when it last confirmed, or asked.
    taken: Progress,
    /// The last entry that was sent, and the bytes of the history up to it.
    sent: (LogIndex, u64),
}

impl Feeds {
    pub(super) fn link_reset(&mut self, peer: SitePeer) {
        self.feeds.retain(|_, feed| feed.to != peer);
    }

    pub(super) fn stop(&mut self, peer: SitePeer, group: GroupId) {
        self.feeds.retain(|fed, feed| (*fed, feed.to) != (group, peer));
    }
}

impl Node {
    /// The index of the log up to which the other site has a group's entries; `None` if it needs none of them.
    pub fn confirmed_index(&self, group: GroupId) -> Option<LogIndex> {
        self.partner()?;
        self.written(group)?;
        let location = self
            .standby_has(group)
            .and_then(|there| self.groups.get(&group)?.machine().locate(there.position));
        Some(location.map_or(LogIndex(0), |location| location.index))
    }

    /// What the standby has of the history that this site writes.
    pub(super) fn standby_has(&self, group: GroupId) -> Option<Progress> {
        let (here, there) = (self.progress_of(group)?, self.site.feeds.confirmed.get(&group)?);
        leads_to(there.reign, here.reign).then_some(*there)
    }

    pub(super) fn confirmed(&mut self, group: GroupId, there: Progress) {
        if there.mode != Mode::Following || group.0 > self.config.cluster.partitions {
            return;
        }
        let feeds = &mut self.site.feeds;
        let known = feeds.confirmed.entry(group).or_insert(there);
        if there.fill != known.fill || (there.reign.term, there.position) > (known.reign.term, known.position)
        {
            *known = there;
        }
        if let Some(feed) = feeds.feeds.get_mut(&group).filter(|feed| feed.taken.position < there.position) {
            feed.taken = there;
        }
        self.release_held(group);
    }

    pub(super) fn begin_feed(&mut self, to: SitePeer, group: GroupId, after: Progress) {
        if self.groups.contains_key(&group) {
            self.site
                .feeds
                .feeds
                .insert(group, Feed { to, taken: after, sent: (after.position, after.bytes) });
        } else {
            self.send_site(to, SiteMessage::Gone(group));
        }
    }

    pub(super) fn has_entries_to_feed(&self) -> bool {
        self.site.feeds.feeds.iter().any(|(group, feed)| self.is_due(*group, feed))
    }

    /// Sends one message for each feed that has entries and room.
    pub(super) fn feed(&mut self) {
        let feeds = self.site.feeds.feeds.iter().filter(|(group, feed)| self.is_due(**group, feed));
        for (group, to, last) in feeds.map(|(group, feed)| (*group, feed.to, feed.sent.0)).collect::<Vec<_>>()
        {
            let entries = self.shared_entries(group, last);
            let Some(feed) = self.site.feeds.feeds.get_mut(&group).filter(|_| !entries.is_empty()) else {
                self.site.feeds.feeds.remove(&group);
                self.send_site(to, SiteMessage::Gone(group));
                continue;
            };
            feed.sent.0.0 += entries.len() as u64;
            feed.sent.1 += entries.iter().map(|entry| entry.data.len() as u64).sum::<u64>();
            self.send_site(to, SiteMessage::Entries { group, first: LogIndex(last.0 + 1), entries });
        }
    }

    /// The entries of this site's reign that follow a position, for one message. Empty if the log has lost them.
    pub(super) fn shared_entries(&self, id: GroupId, after: LogIndex) -> Vec<SharedEntry> {
        let (Some(group), Some(here)) = (self.groups.get(&id), self.written(id)) else { return Vec::new() };
        let Some(first) = group.machine().locate(LogIndex(after.0 + 1)).filter(|_| after >= here.reign.cut)
        else {
            return Vec::new();
        };
        let count = (here.position.0 - after.0).min(SITE_WINDOW_ENTRIES);
        let entries = group.entries(first.index, count, SITE_MESSAGE_BYTES).into_iter().zip(after.0 + 1..);
        let shared = entries.map(|(entry, position)| {
            let turn = match position {
                _ if position == here.reign.cut.0 + 1 => Some(Turn::Take(here.reign.start)),
                _ if position == here.position.0 && here.reign.ended => Some(Turn::Yield),
                _ => None,
            };
            let opens = matches!(turn, Some(Turn::Take(_)));
            let opening =
                group.machine().control().filter(|_| opens).map(|control| control.opening().clone());
            let is_applied = turn.is_some()
                || entry.get_entry_type() == EntryType::EntryNormal && entry.context.is_empty();
            let data = if is_applied { entry.data } else { Bytes::new() };
            SharedEntry { term: here.reign.term, turn, opening: opening.unwrap_or_default(), data }
        });
        shared.collect()
    }

    /// The progress of the replica here, if this site has written its last entry.
    pub(super) fn written(&self, group: GroupId) -> Option<Progress> {
        let progress = self.groups.get(&group)?.machine().progress()?;
        (progress.mode == Mode::Writing || progress.reign.ended).then_some(progress)
    }

    fn is_due(&self, group: GroupId, feed: &Feed) -> bool {
        let window = SITE_WINDOW_BYTES / (u64::from(self.config.cluster.partitions) + 1);
        let (last, bytes) = feed.sent;
        let has_room = bytes.saturating_sub(feed.taken.bytes) < window
            && last.0.saturating_sub(feed.taken.position.0) < SITE_WINDOW_ENTRIES;
        has_room
            && self
                .written(group)
                .is_some_and(|here| last < here.position && leads_to(feed.taken.reign, here.reign))
    }
}
