//! What one connection has to read of retained messages, and how far it is.
//!
//! Owns: which filters are read from which partition, the questions that are out, and when the next ones may go. Does not: send them,
//! or hand messages over.
//! Invariants: each partition is asked for a batch of filters at once, and continues where its last answer ended; an answer counts once;
//! nothing more is asked for while the client has not taken what it was given.
//! Limits: the questions that are out together ask for one page, `RETAINED_PAGE_MESSAGES_MAX` and `RETAINED_PAGE_BYTES_MAX`, and one
//! larger message is fetched beside it; `RETAINED_QUEUED_BYTES_MAX` for what waits. Spec: MQTT 5, 3.3.1.3.

use core::time::Duration;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use quorate_codec::TopicName;
use quorate_state::command::SubscribeFilter;
use quorate_state::hash::partition_of_topic;
use quorate_state::{GroupId, LogIndex};

use crate::limits::{
    RETAINED_FILTER_BYTES_MAX, RETAINED_FILTERS_MAX, RETAINED_PAGE_BYTES_MAX, RETAINED_PAGE_BYTES_MIN,
    RETAINED_PAGE_MESSAGES_MAX, RETAINED_QUEUED_BYTES_MAX, RETAINED_SHARE_BYTES_MIN,
};
use crate::node::retained_bounds::Bounds;
use crate::peer::{LargeRetained, RetainedFound, RetainedMessage, RetainedRoom, RetainedWish};

/// A question without an answer is asked again after this time: its leader may have gone.
pub(super) const ASK_AGAIN_AFTER: Duration = Duration::from_millis(300);

/// What a queued subscription counts besides its filter.
const QUEUED_OVERHEAD_BYTES: usize = 96;

/// Whether the nodes of the cluster know questions with several filters.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Asks {
    /// One filter of one partition after the other.
    Singly,
    /// All partitions at once, each for a batch.
    Together,
}

/// A question for the leader of a partition.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Question {
    pub(super) group: GroupId,
    pub(super) query: u64,
    pub(super) filters: Vec<RetainedWish>,
    pub(super) after: Option<TopicName>,
    pub(super) room: RetainedRoom,
}

/// A subscription whose retained messages are wanted.
#[derive(Clone, Debug)]
struct Wanted {
    subscription: SubscribeFilter,
    bounds: Bounds,
}

/// How far a partition is with the present batch.
#[derive(Debug)]
struct Place {
    /// Its filters without wildcards.
    own: Range<usize>,
    /// Filters that are done, of those with wildcards and then its own.
    done: usize,
    /// Where to go on in the filter that comes next.
    after: Option<TopicName>,
    /// The next message, if it has to be fetched.
    large: Option<Box<LargeRetained>>,
    asked: Option<Asked>,
}

/// A question that is out.
#[derive(Clone, Copy, Debug)]
struct Asked {
    query: u64,
    at: Duration,
    /// Nobody waits for its answer before going on with other partitions.
    late: bool,
    filters: usize,
    room: RetainedRoom,
}

/// What the client has of the messages that were handed to its connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Given {
    /// All.
    #[default]
    Taken,
    /// It was given some, and is to be asked for a word.
    Some,
    /// It was asked.
    Told,
}

/// The reads of one connection.
#[derive(Debug, Default)]
pub(super) struct Reads {
    /// The present batch: those with wildcards first, then by partition.
    current: Vec<Wanted>,
    wild: usize,
    /// Partitions that are not through with it.
    places: BTreeMap<GroupId, Place>,
    queued: Vec<Wanted>,
    queued_bytes: usize,
    given: Given,
    /// The partition whose large message is awaited.
    fetching: Option<GroupId>,
    /// The connection knows that it has been given everything.
    end_told: bool,
}

impl Reads {
    /// Further subscriptions to read for.
    pub(super) fn add(&mut self, subscriptions: Vec<SubscribeFilter>, bounds: &Bounds) {
        let bytes = |wanted: &SubscribeFilter| wanted.filter.as_str().len() + QUEUED_OVERHEAD_BYTES;
        self.queued_bytes += subscriptions.iter().map(bytes).sum::<usize>();
        let wanted = |subscription| Wanted { subscription, bounds: Arc::clone(bounds) };
        self.queued.extend(subscriptions.into_iter().map(wanted));
        self.end_told = false;
    }

    /// Whether some partition has yet to be read.
    pub(super) fn has_more(&self) -> bool {
        !self.places.is_empty() || !self.queued.is_empty()
    }

    /// True once, after the last answer.
    pub(super) fn take_end(&mut self) -> bool {
        !self.has_more() && !std::mem::replace(&mut self.end_told, true)
    }

    /// Whether so much waits that the next SUBACK has to wait too.
    pub(super) fn is_full(&self) -> bool {
        self.queued_bytes >= RETAINED_QUEUED_BYTES_MAX
    }

    /// Whether nothing is left to do.
    pub(super) fn is_done(&self) -> bool {
        !self.has_more() && self.given == Given::Taken
    }

    /// Whether answers are awaited that are not late.
    pub(super) fn awaits_answers(&self) -> bool {
        self.places.values().filter_map(|place| place.asked).any(|asked| !asked.late)
    }

    /// The numbers of all questions that are out.
    pub(super) fn queries(&self) -> impl Iterator<Item = u64> {
        self.places.values().filter_map(|place| place.asked).map(|asked| asked.query)
    }

    /// What to ask now; nothing while answers or the client are awaited.
    pub(super) fn next_questions(
        &mut self,
        asks: Asks,
        page_bytes: usize,
        mut number: impl FnMut() -> u64,
        now: Duration,
    ) -> Vec<Question> {
        if self.given != Given::Taken || self.awaits_answers() {
            return Vec::new();
        }
        let open = self.places.iter().filter(|(_, place)| place.asked.is_none() && place.large.is_none());
        let shares_max = page_bytes.max(RETAINED_PAGE_BYTES_MIN) / RETAINED_SHARE_BYTES_MIN;
        let open = open.take(if asks == Asks::Singly { 1 } else { shares_max });
        let open: Vec<GroupId> = open.map(|(group, _)| *group).collect();
        let share = |all: usize| u32::try_from(all / open.len().max(1)).unwrap_or(u32::MAX).max(1);
        let page_messages = RETAINED_PAGE_MESSAGES_MAX * page_bytes / RETAINED_PAGE_BYTES_MAX;
        let room = RetainedRoom { messages: share(page_messages), bytes: share(page_bytes) };
        let filters_max = if asks == Asks::Singly { 1 } else { RETAINED_FILTERS_MAX };
        let mut questions = Vec::with_capacity(open.len());
        for group in open {
            let filters = self.next_filters(group, filters_max);
            let Some(place) = self.places.get_mut(&group) else { continue };
            let (query, after) = (number(), place.after.clone());
            place.asked = Some(Asked { query, at: now, late: false, filters: filters.len(), room });
            questions.push(Question { group, query, filters, after, room });
        }
        questions
    }

    /// A large message to fetch now; none while another one or the client is awaited.
    pub(super) fn next_fetch(&mut self) -> Option<(GroupId, &LargeRetained)> {
        if self.given != Given::Taken || self.fetching.is_some() {
            return None;
        }
        let (group, large) =
            self.places.iter().find_map(|(group, place)| Some((*group, place.large.as_deref()?)))?;
        self.fetching = Some(group);
        Some((group, large))
    }

    /// That message has come, or is gone: the subscription that it was for.
    pub(super) fn fetched(&mut self) -> Option<&SubscribeFilter> {
        let group = self.fetching.take()?;
        let place = self.places.get_mut(&group)?;
        let topic = place.large.take()?.topic;
        let mut at = place.done;
        if at < self.wild {
            place.after = Some(topic);
        } else {
            // A filter without wildcards has no further message.
            at += place.own.start - self.wild;
            (place.done, place.after) = (place.done + 1, None);
            if at + 1 >= place.own.end {
                self.places.remove(&group);
            }
        }
        self.current.get(at).map(|wanted| &wanted.subscription)
    }

    /// Questions that have waited for too long for their answers, to be asked again. What they ask for is read apart from the rest.
    pub(super) fn late_questions(&mut self, now: Duration) -> Vec<Question> {
        let late = |asked: &Asked| now.saturating_sub(asked.at) >= ASK_AGAIN_AFTER;
        let of = |(group, place): (&GroupId, &Place)| Some((*group, place.asked.filter(late)?));
        let again: Vec<(GroupId, Asked)> = self.places.iter().filter_map(of).collect();
        let mut questions = Vec::with_capacity(again.len());
        for (group, Asked { query, filters, room, .. }) in again {
            let filters = self.next_filters(group, filters);
            let Some(place) = self.places.get_mut(&group) else { continue };
            place.asked = Some(Asked { query, at: now, late: true, filters: filters.len(), room });
            questions.push(Question { group, query, filters, after: place.after.clone(), room });
        }
        questions
    }

    /// A partition has answered: its messages, each with the subscription that it is for.
    pub(super) fn answered(
        &mut self,
        group: GroupId,
        found: RetainedFound,
    ) -> Vec<(&SubscribeFilter, RetainedMessage)> {
        let (wild, current) = (self.wild, &self.current);
        let Some(place) = self.places.get_mut(&group) else { return Vec::new() };
        let Some(asked) = place.asked.take() else { return Vec::new() };
        let RetainedFound { messages, done, after, large } = found;
        let done = usize::try_from(done).unwrap_or(usize::MAX).min(asked.filters);
        let first = place.done;
        let own = place.own.clone();
        place.large = large.filter(|_| done < asked.filters);
        place.done += done;
        place.after = after.filter(|_| done < asked.filters);
        if place.done >= wild + own.len() {
            self.places.remove(&group);
        }
        let subscription = |at: u32| {
            let at = first + usize::try_from(at).ok()?;
            current.get(if at < wild { at } else { own.start + at - wild }).map(|wanted| &wanted.subscription)
        };
        messages.into_iter().filter_map(|message| Some((subscription(message.filter)?, message))).collect()
    }

    /// Messages were handed to the client's connection.
    pub(super) fn gave(&mut self) {
        if self.given == Given::Taken {
            self.given = Given::Some;
        }
    }

    /// Whether the client is to be asked for a word now: it has been given all that was asked for.
    pub(super) fn asks_client(&mut self) -> bool {
        let asks = self.given == Given::Some && !self.awaits_answers();
        if asks {
            self.given = Given::Told;
        }
        asks
    }

    /// The client has taken what it was given.
    pub(super) fn taken(&mut self) {
        if self.given == Given::Told {
            self.given = Given::Taken;
        }
    }

    /// The partitions that are not through with the present batch.
    pub(super) fn partitions(&self) -> Vec<GroupId> {
        self.places.keys().copied().collect()
    }

    /// Whether the client has all of the last batch, and more waits.
    pub(super) fn needs_batch(&self) -> bool {
        self.given == Given::Taken && self.places.is_empty() && !self.queued.is_empty()
    }

    /// All that waits is read together from now on, of `partitions` in all.
    pub(super) fn begin_batch(&mut self, partitions: u32) {
        self.queued_bytes = 0;
        let place = |wanted: &Wanted| {
            let filter = wanted.subscription.filter.as_str();
            (!filter.contains(['+', '#'])).then(|| partition_of_topic(filter, partitions))
        };
        let mut all: Vec<(Option<GroupId>, Wanted)> =
            std::mem::take(&mut self.queued).into_iter().map(|wanted| (place(&wanted), wanted)).collect();
        all.sort_by_key(|(place, _)| *place);
        self.wild = all.partition_point(|(place, _)| place.is_none());
        let new = |own| Place { own, done: 0, after: None, large: None, asked: None };
        if self.wild > 0 {
            self.places = (1..=partitions).map(|group| (GroupId(group), new(0..0))).collect();
        }
        for (at, (place, _)) in all.iter().enumerate() {
            if let Some(group) = place {
                let place = self.places.entry(*group).or_insert_with(|| new(at..at));
                if place.own.is_empty() {
                    place.own = at..at;
                }
                place.own.end = at + 1;
            }
        }
        self.current = all.into_iter().map(|(_, wanted)| wanted).collect();
    }

    /// The filters that come next in a partition: at least one, and as many as fit.
    fn next_filters(&self, group: GroupId, max: usize) -> Vec<RetainedWish> {
        let Some(place) = self.places.get(&group) else { return Vec::new() };
        let wild = self.current.get(place.done.min(self.wild)..self.wild);
        let own_done = place.done.saturating_sub(self.wild);
        let own = self.current.get(place.own.start + own_done..place.own.end);
        let mut bytes = 0;
        let left = wild.into_iter().flatten().chain(own.into_iter().flatten());
        let fits = left.take(max).take_while(|wanted| {
            let fits = bytes < RETAINED_FILTER_BYTES_MAX;
            bytes += wanted.subscription.filter.as_str().len();
            fits
        });
        fits.map(|wanted| RetainedWish {
            filter: wanted.subscription.filter.clone(),
            until: wanted.bounds.get(&group).copied().unwrap_or(LogIndex(u64::MAX)),
        })
        .collect()
    }
}

#[cfg(test)]
mod tests;
