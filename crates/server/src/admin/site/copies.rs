//! Which line of a rest stands for its message, where several partitions have the same one.
//!
//! Owns: the plan that a first walk over the logs makes for the later ones. Does not: read a log, or write a line.
//! Invariants: each message has one line that is no copy; those of one publisher, topic and QoS are in the order of publishing,
//! although each partition's rest begins and ends at another of them. Limits: `REST_MESSAGES_KNOWN_MAX`.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::hash::{BuildHasher, RandomState};

use quorate_state::hash::stable_hash;
use quorate_state::site::RestMessage;
use quorate_state::{GroupId, Timestamp};

use crate::limits::REST_MESSAGES_KNOWN_MAX;

/// Takes in the first walk. A node gives each matching partition the same bytes, so equal bytes are taken for one message.
#[derive(Default)]
pub(super) struct Survey {
    seen: Vec<Seen>,
    plan: Plan,
    hasher: RandomState,
}

/// What the later walks do with each message.
#[derive(Default)]
pub(super) struct Plan {
    /// Messages that a partition has taken to pass them on. What is passed on without that has survived at the other site.
    passed_on: HashSet<u64>,
    /// For each partition's messages from publishers: the walk in which it stands for its message, or `None` for a copy.
    walks: BTreeMap<GroupId, Vec<Option<u16>>>,
    last_walk: u16,
}

/// A message from a publisher, in one partition.
struct Seen {
    /// Stands for its publisher, topic and QoS.
    series: u64,
    group: GroupId,
    /// Its place in [`Plan::walks`].
    place: usize,
    hash: u64,
    stamp: Timestamp,
}

impl Survey {
    pub(super) fn note(&mut self, group: GroupId, found: &RestMessage) {
        if found.via.is_some() {
            return;
        }
        let (hash, message) = (stable_hash(&found.encoded), &found.message);
        if !found.fans_out && self.plan.passed_on.len() < REST_MESSAGES_KNOWN_MAX {
            self.plan.passed_on.insert(hash);
        }
        if self.seen.len() >= REST_MESSAGES_KNOWN_MAX {
            return;
        }
        let series = self.hasher.hash_one((message.publisher, message.topic.as_str(), message.qos as u8));
        let walks = self.plan.walks.entry(group).or_default();
        self.seen.push(Seen { series, group, place: walks.len(), hash, stamp: found.stamp });
        walks.push(None);
    }

    pub(super) fn finish(mut self) -> Plan {
        self.seen.sort_unstable_by_key(|seen| (seen.series, seen.group, seen.place));
        self.seen
            .chunk_by(|left, right| left.series == right.series)
            .for_each(|series| self.plan.add(series));
        self.plan
    }
}

impl Plan {
    /// The first walk has the number 0, and writes a line for every message. Each further one writes those that had to wait for a
    /// partition with a higher number.
    pub(super) fn last_walk(&self) -> u16 {
        self.last_walk
    }

    /// Whether a walk writes a message as a copy; `None` if it leaves it out. `place` counts through one partition's walk.
    pub(super) fn is_copy(
        &self,
        (walk, group): (u16, GroupId),
        place: &mut usize,
        found: &RestMessage,
    ) -> Option<bool> {
        if found.via.is_some() {
            // Beyond the limit it cannot be told, and a line too many is better than a lost one.
            let is_lost = self.passed_on.len() >= REST_MESSAGES_KNOWN_MAX
                || self.passed_on.contains(&stable_hash(&found.encoded));
            return (walk == 0 && is_lost).then_some(true);
        }
        let planned = self.walks.get(&group).and_then(|walks| walks.get(*place)).copied().unwrap_or(Some(0));
        *place += 1;
        let is_original = planned == Some(walk);
        (walk == 0 || is_original).then_some(!is_original)
    }

    /// Takes the partitions of a series in the order in which their rests begin. Each adds what those before it lack.
    fn add(&mut self, series: &[Seen]) {
        let mut runs: Vec<&[Seen]> = series.chunk_by(|left, right| left.group == right.group).collect();
        let all = runs.clone();
        runs.sort_by_cached_key(|run| {
            let first = run.first()?;
            let begins_earlier = |other: &&&[Seen]| {
                other.iter().position(|seen| seen.hash == first.hash).is_some_and(|at| at > 0)
            };
            Some((all.iter().filter(begins_earlier).count(), first.stamp))
        });
        let (mut written, mut walk, mut last_group) = (HashMap::<u64, u32>::new(), 0, GroupId(0));
        for run in runs {
            let mut here = HashMap::<u64, u32>::new();
            for seen in run {
                let (count, most) =
                    (here.entry(seen.hash).or_default(), written.entry(seen.hash).or_default());
                *count += 1;
                if *count <= *most {
                    continue;
                }
                *most = *count;
                walk += u16::from(std::mem::replace(&mut last_group, seen.group) > seen.group);
                if let Some(planned) =
                    self.walks.get_mut(&seen.group).and_then(|walks| walks.get_mut(seen.place))
                {
                    *planned = Some(walk);
                }
            }
        }
        self.last_walk = self.last_walk.max(walk);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use quorate_codec::{QoS, Text, TopicName};
    use quorate_state::{Message, MessagePosition};

    use super::*;

    fn found(letter: u8) -> RestMessage {
        let payload = Bytes::from(vec![letter]);
        let message = Message {
            topic: TopicName::new(Text::from_static("t")).unwrap(),
            qos: QoS::AtLeastOnce,
            retain: false,
            expiry_s: None,
            publisher: 7,
            properties: Bytes::new(),
            payload: payload.clone(),
        };
        let (position, stamp) = (MessagePosition::default(), Timestamp(0));
        RestMessage { position, stamp, via: None, fans_out: true, encoded: payload, message }
    }

    /// The lines that are no copies, for partitions that have a message for each letter.
    fn originals(partitions: &[&str]) -> String {
        let (mut survey, mut out) = (Survey::default(), String::new());
        let all = || (1..).map(GroupId).zip(partitions);
        all().for_each(|(group, letters)| {
            letters.bytes().for_each(|letter| survey.note(group, &found(letter)))
        });
        let plan = survey.finish();
        for walk in 0..=plan.last_walk() {
            for (group, letters) in all() {
                let mut place = 0;
                let is_original =
                    |letter: &u8| plan.is_copy((walk, group), &mut place, &found(*letter)) == Some(false);
                out.extend(letters.bytes().filter(is_original).map(char::from));
            }
        }
        out
    }

    #[test]
    fn each_message_stands_once_and_in_order_wherever_the_partitions_were_cut() {
        let spans = || (0..3).flat_map(|from| (4..=6).map(move |to| (from, to)));
        for cuts in
            spans().flat_map(|one| spans().flat_map(move |two| spans().map(move |three| [one, two, three])))
        {
            let (from, to) =
                cuts.iter().fold((6, 0), |(least, most), (from, to)| (*from.min(&least), *to.max(&most)));
            assert_eq!(
                originals(&cuts.map(|(from, to)| &"abcdef"[from..to])),
                "abcdef"[from..to],
                "{cuts:?}"
            );
        }
    }

    #[test]
    fn equal_messages_of_one_partition_are_no_copies() {
        assert_eq!(originals(&["aa", "aaa", "a"]), "aaa");
    }
}
