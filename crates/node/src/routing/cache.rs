//! Recent answers of the routing table.
//!
//! Owns: [`RouteCache`] for each publisher, and [`LargeAnswers`] for the node.
//! Invariants: no publisher's cache keeps a large answer alive, or memory would grow as publishers times subscribers.
//! A publish that awaits its commit can still hold one.
//! Limits: `ROUTE_CACHE_TOPICS_MAX`, `OWN_ANSWER_RECEIVERS_MAX`, `LARGE_ANSWERS_RECEIVERS_MAX`.

use std::collections::BTreeSet;
use std::sync::{Arc, PoisonError, Weak};

use quorate_state::hash::stable_hash;

use super::{ROUTE_CACHE_TOPICS_MAX, RouteMatch, Routing};
use crate::limits::{LARGE_ANSWERS_RECEIVERS_MAX, OWN_ANSWER_RECEIVERS_MAX};

/// Answers with many receivers, all of one version. They are found by content, because one wildcard gives many topics the same answer.
#[derive(Debug, Default)]
pub(super) struct LargeAnswers {
    all: BTreeSet<Arc<RouteMatch>>,
    receivers: usize,
}

impl LargeAnswers {
    /// Returns the equal answer that is kept here.
    fn intern(&mut self, answer: Arc<RouteMatch>) -> Arc<RouteMatch> {
        if let Some(known) = self.all.get(&answer) {
            return Arc::clone(known);
        }
        let is_stale = self.all.first().is_some_and(|old| old.version != answer.version);
        if is_stale || self.receivers >= LARGE_ANSWERS_RECEIVERS_MAX {
            *self = LargeAnswers::default();
        }
        self.receivers += answer.receivers();
        self.all.insert(Arc::clone(&answer));
        answer
    }
}

/// How a publisher holds an answer.
#[derive(Clone, Debug)]
pub(super) enum Held {
    Own(Arc<RouteMatch>),
    Large(Weak<RouteMatch>),
}

impl Held {
    fn get(&self) -> Option<Arc<RouteMatch>> {
        match self {
            Held::Own(answer) => Some(Arc::clone(answer)),
            Held::Large(answer) => answer.upgrade(),
        }
    }
}

impl Routing {
    fn match_for_cache(&self, topic: &str) -> (Held, Arc<RouteMatch>) {
        let answer = self.matches(topic);
        if answer.receivers() <= OWN_ANSWER_RECEIVERS_MAX {
            return (Held::Own(Arc::clone(&answer)), answer);
        }
        let answer = self.large_answers.lock().unwrap_or_else(PoisonError::into_inner).intern(answer);
        (Held::Large(Arc::downgrade(&answer)), answer)
    }
}

/// Answers for the topics that one publisher used last. A topic has one place, so looking up costs one hash; another
/// topic with the same place takes it over.
#[derive(Debug, Default)]
pub struct RouteCache {
    pub(super) places: Vec<CachedRoute>,
}

type CachedRoute = Option<(Box<str>, Held)>;

impl RouteCache {
    /// The current answer for `topic`, from the cache if it is of the current version.
    pub fn lookup(&mut self, routing: &Routing, topic: &str) -> Arc<RouteMatch> {
        let place = self.place_of(topic);
        let cached = place.as_mut().filter(|(known, _)| **known == *topic).map(|(_, held)| held);
        if let Some(answer) = cached.as_deref().and_then(Held::get)
            && answer.version == routing.version()
        {
            return answer;
        }
        let (held, answer) = routing.match_for_cache(topic);
        match cached {
            Some(old) => *old = held,
            None => *place = Some((topic.into(), held)),
        }
        answer
    }

    /// Many devices publish to one topic only: they need one place, and no hash.
    fn place_of(&mut self, topic: &str) -> &mut CachedRoute {
        match &self.places[..] {
            [] => self.places = vec![None],
            [Some((only, _))] if **only != *topic => self.places = vec![None; ROUTE_CACHE_TOPICS_MAX],
            _ => {}
        }
        let hash = if self.places.len() == 1 { 0 } else { stable_hash(topic.as_bytes()) };
        let at = usize::try_from(hash % ROUTE_CACHE_TOPICS_MAX as u64);
        at.ok().and_then(|at| self.places.get_mut(at)).expect("the remainder is below the size")
    }
}
