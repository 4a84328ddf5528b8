//! What the clients of two sites were promised, and what they got.
//!
//! Owns: the fate of every message and subscription, and which of them a promotion may undo. Does not: look into the groups; see `judge`.
//! Invariants: only what a status has shown excuses a loss or a repeat. Spec: contract D1, D3, D6, D9, D10, D12, D15, D17.

use core::time::Duration;
use std::collections::BTreeMap;
use std::hash::Hasher;

use quorate_codec::{Publish, PublishQoS};
use quorate_state::{ConnId, SiteTerm};

use super::Sites;
use crate::payload;

pub(super) const SUBSCRIBERS: usize = 2;

/// Nothing is acknowledged in a term after the first acknowledgement in a higher one.
pub(super) const ONE_ACTIVE: &str = "D17-one-active-site";

/// A planned switch loses nothing, and a promotion nothing that is older than the lag shown or was confirmed by both sites.
pub(super) const NO_LOSS: &str = "D17-loss-within-lag";

/// QoS 2 stays exactly once through a planned switch, and through the promotion of a site that the other one has waited for.
const ONCE: &str = "D17-exactly-once";

/// First deliveries keep the order of their publisher.
const ORDER: &str = "D17-order";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Topic {
    Common,
    /// That of a share group, so one subscriber is enough.
    Shared,
    /// Each message has a topic of its own, and must still be there at the end.
    Retained,
    /// Only one SUBSCRIBE asks for it, which makes a new route.
    New(u64),
}

/// Messages that must stay in order: those of one QoS from a resident's connection, or from the device.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Sequence {
    pub(super) conn: Option<ConnId>,
    pub(super) is_once: bool,
}

#[derive(Default)]
pub(super) struct Fates {
    messages: Vec<Fate>,
    /// By topic and subscriber: the first SUBACK that no promotion may have undone.
    subscriptions: BTreeMap<(Topic, usize), Acknowledgement>,
    /// The last message of each sequence that a subscriber has got.
    latest: BTreeMap<(Sequence, usize), usize>,
    highest_acknowledged: SiteTerm,
    /// The terms that began with a promotion, and how complete their site was.
    promotions: BTreeMap<SiteTerm, Duration>,
    /// The site that was last shown to be waited for.
    mirror: Option<usize>,
    /// The messages before this one were sent before a promotion that may have lacked entries.
    repeatable: usize,
}

#[derive(Debug)]
struct Fate {
    topic: Topic,
    sequence: Option<Sequence>,
    /// The subscribers that had subscribed before it was sent.
    owed: [bool; SUBSCRIBERS],
    received: [bool; SUBSCRIBERS],
    /// It is retained, and no subscriber has read it since the faults ended.
    is_unread: bool,
    /// How often it was delivered with QoS 2.
    exact_deliveries: usize,
    was_sent_mirrored: bool,
    acknowledged: Option<Acknowledgement>,
}

#[derive(Clone, Copy, Debug)]
struct Acknowledgement {
    term: SiteTerm,
    at: Duration,
    is_mirrored: bool,
}

impl Topic {
    pub(super) fn name(self, message: usize) -> String {
        match self {
            Topic::Common => "common".to_owned(),
            Topic::Shared => "jobs".to_owned(),
            Topic::Retained => format!("retained/{message}"),
            Topic::New(number) => format!("new/{number}"),
        }
    }

    pub(super) fn filter(self) -> String {
        match self {
            Topic::Shared => "$share/both/jobs".to_owned(),
            Topic::Retained => "retained/#".to_owned(),
            Topic::Common | Topic::New(_) => self.name(0),
        }
    }
}

impl Acknowledgement {
    fn holds(&self, promotions: &BTreeMap<SiteTerm, Duration>) -> bool {
        self.is_mirrored
            || promotions.range(self.term.next()..).all(|(_, complete_at)| self.at < *complete_at)
    }
}

impl Fate {
    fn is_open(&self) -> bool {
        let is_consumed = self.topic == Topic::Shared && self.received.contains(&true);
        self.is_unread || !is_consumed && (0..SUBSCRIBERS).any(|it| self.owed[it] && !self.received[it])
    }
}

impl Fates {
    pub(super) fn messages(&self) -> usize {
        self.messages.len()
    }

    pub(super) fn acknowledged(&self) -> usize {
        self.messages.iter().filter(|fate| fate.acknowledged.is_some()).count()
    }

    pub(super) fn newest_topic(&self) -> Topic {
        self.subscriptions.last_key_value().map_or(Topic::Common, |((topic, _), _)| *topic)
    }

    /// A promotion since the first attempt may have undone subscriptions.
    pub(super) fn resent(&mut self, message: usize) {
        let fate = &mut self.messages[message];
        for (subscriber, owed) in fate.owed.iter_mut().enumerate() {
            *owed &= self.subscriptions.contains_key(&(fate.topic, subscriber));
        }
    }

    /// The status says that a promotion of this standby loses nothing. That includes what was acknowledged earlier in the term.
    pub(super) fn mirrored(&mut self, standby: usize, term: SiteTerm) {
        if !self.is_current(term) {
            return;
        }
        self.mirror = Some(standby);
        let messages = self.messages.iter_mut().filter_map(|fate| fate.acknowledged.as_mut());
        for acknowledgement in messages.chain(self.subscriptions.values_mut()) {
            acknowledgement.is_mirrored |= acknowledgement.term == term;
        }
    }

    pub(super) fn no_longer_mirrored(&mut self) {
        self.mirror = None;
    }

    /// The site had shown that it has everything that was acknowledged before `complete_at`.
    pub(super) fn promoted(&mut self, site: usize, term: SiteTerm, complete_at: Duration) {
        if self.promotions.contains_key(&term) {
            return;
        }
        self.promotions.insert(term, complete_at);
        self.subscriptions.retain(|_, acknowledgement| acknowledgement.holds(&self.promotions));
        if self.mirror.take() != Some(site) {
            self.repeatable = self.messages.len();
        }
    }

    /// # Errors
    /// What is not delivered yet, or was repeated.
    pub(super) fn are_settled(&self) -> Result<(), (&'static str, String)> {
        for (number, fate) in self.messages.iter().enumerate() {
            let broken = if fate.is_open() && fate.acknowledged.is_some_and(|it| it.holds(&self.promotions)) {
                NO_LOSS
            } else if number >= self.repeatable && fate.exact_deliveries > 1 {
                ONCE
            } else {
                continue;
            };
            return Err((
                broken,
                format!("message {number} has {fate:?}; promotions: {:?}", self.promotions),
            ));
        }
        Ok(())
    }

    fn is_current(&self, term: SiteTerm) -> bool {
        self.promotions.range(term.next()..).next().is_none()
    }
}

impl Sites {
    pub(super) fn is_mirrored(&self, place: usize) -> bool {
        self.shape.waits_for_both
            && self.status(place, false).and_then(|it| it.standing).is_some_and(|it| it.is_mirrored)
    }

    pub(super) fn published(&mut self, place: usize, topic: Topic, sequence: Option<Sequence>) {
        self.fates.messages.push(Fate {
            topic,
            sequence,
            owed: std::array::from_fn(|subscriber| {
                self.fates.subscriptions.contains_key(&(topic, subscriber))
            }),
            received: [false; SUBSCRIBERS],
            is_unread: topic == Topic::Retained,
            exact_deliveries: 0,
            was_sent_mirrored: self.is_mirrored(place),
            acknowledged: None,
        });
    }

    pub(super) fn acknowledged(&mut self, place: usize, term: SiteTerm, message: usize) {
        self.trace.write_u128(self.now.as_micros());
        let highest = self.fates.highest_acknowledged;
        if term < highest {
            let seen =
                format!("{} acknowledges in term {}, after term {} has", self.name(place), term.0, highest.0);
            self.breaks(ONE_ACTIVE, seen);
        }
        self.fates.highest_acknowledged = term.max(highest);
        let is_mirrored = self.fates.messages[message].was_sent_mirrored && self.is_mirrored(place);
        self.fates.messages[message].acknowledged = Some(Acknowledgement { term, at: self.now, is_mirrored });
    }

    pub(super) fn subscribed(&mut self, place: usize, term: SiteTerm, subscription: (Topic, usize)) {
        if self.fates.is_current(term) {
            let acknowledgement =
                Acknowledgement { term, at: self.now, is_mirrored: self.is_mirrored(place) };
            self.fates.subscriptions.entry(subscription).or_insert(acknowledgement);
        }
    }

    pub(super) fn resumed(&mut self, subscriber: usize, term: SiteTerm, is_present: bool) {
        let has_subscribed = self.fates.subscriptions.contains_key(&(Topic::Common, subscriber));
        if !is_present && has_subscribed && self.fates.is_current(term) {
            self.breaks(NO_LOSS, format!("the session of s{subscriber} is gone in term {}", term.0));
        }
    }

    pub(super) fn delivered(&mut self, subscriber: usize, publish: &Publish) {
        let (Some(id), true) = payload::read(&publish.payload) else {
            return self.breaks(NO_LOSS, format!("s{subscriber} gets a message that nobody has sent"));
        };
        let number = id.seq as usize;
        let fate = &mut self.fates.messages[number];
        if publish.retain {
            fate.is_unread &= !self.operator.is_calm();
            return;
        }
        fate.exact_deliveries += usize::from(matches!(publish.qos, PublishQoS::ExactlyOnce(_)));
        let is_first = !std::mem::replace(&mut fate.received[subscriber], true);
        if let Some(sequence) = fate.sequence.filter(|_| is_first)
            && let Some(later) =
                self.fates.latest.insert((sequence, subscriber), number).filter(|it| *it > number)
        {
            self.breaks(ORDER, format!("s{subscriber} gets message {number} of {sequence:?} after {later}"));
        }
    }
}
