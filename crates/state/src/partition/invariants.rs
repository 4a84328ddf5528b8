//! What must hold of a partition after every entry.
//!
//! Owns: the check. Does not: repair. Costs a walk over the whole state: for tests and the simulator.

use std::collections::BTreeMap;

use quorate_codec::{QoS, TopicFilter};

use crate::command::{SessionExpiry, Voucher};
use crate::delivery::{Totals, window_max};
use crate::limits::PREFETCH_MAX;
use crate::live::Live;
use crate::partition::{NO_ROUTE, Partition};
use crate::session::Session;
use crate::share::Share;

impl Partition {
    /// Panics when an invariant does not hold.
    ///
    /// # Panics
    /// On a defect of this crate.
    pub fn check(&self) {
        self.sessions.check();
        self.retained.check();
        self.displaced.check(self.last_epoch);
        self.parted.check();
        self.taken.check();
        self.check_wills();
        let mut totals = Totals::default();
        let mut live = Live::default();
        let mut subscribers: BTreeMap<&str, usize> = BTreeMap::new();
        for session in self.sessions.iter_by_id() {
            session.inflight.check();
            assert!(session.queue.is_whole(), "a queue has all its positions");
            assert!(session.deferred.is_none() || session.owner().is_some(), "only a connection defers");
            totals.online += u64::from(session.owner().is_some());
            totals.subscriptions += session.subscriptions.len() as u64;
            totals.queued_messages += session.unsent_messages();
            totals.queued_bytes +=
                session.unsent().map(|queued| u64::from(queued.message.bytes)).sum::<u64>();
            totals.inflight += session.inflight.len() as u64;
            if let Some(will) = session.will {
                live.add(will.message.index, 1);
            }
            let inflight = session.inflight.iter().map(|message| &message.queued);
            let inflight = inflight.filter(|queued| !queued.is_received());
            let all = session.unsent().chain(inflight);
            let all: Vec<_> = all.filter(|queued| !session.joined_shares.is_ghost(queued)).collect();
            all.iter().for_each(|queued| live.add(queued.message.index, 1));
            let shared = all.iter().filter(|queued| queued.is_shared()).count();
            assert_eq!(shared, session.joined_shares.messages(), "messages of share groups have an origin");
            assert!(
                session.owner().is_some()
                    || all.iter().all(|queued| !queued.is_shared() || queued.qos() == QoS::ExactlyOnce),
                "of share groups a session without connection has QoS 2 only"
            );
            // What was sent before an operator lowered `inflight_max` stays.
            let window =
                if self.limits_were_set || session.positions { u16::MAX } else { self.config.inflight_max };
            let window = usize::from(session.receive_max.saturating_add(PREFETCH_MAX).min(window).max(1));
            assert!(
                session.inflight.sent() <= window || session.owner().is_none(),
                "the window is respected"
            );
            let window = usize::from(window_max(&self.config, session));
            // A wider window is filled when the sweep reaches it.
            if session.owner().is_some() && session.inflight.has_room(window) && self.sweep.is_none() {
                assert!(session.queue.is_empty(), "an open window leaves nothing queued");
                assert!(!session.inflight.has_held(), "an open window leaves nothing held");
            }
            self.check_flow(session);
            assert!(session.epoch <= self.last_epoch && session.id <= self.last_session);
            assert!(
                session.durable || session.subscriptions.keys().all(TopicFilter::is_shared),
                "transient sessions subscribe elsewhere"
            );
            for (filter, subscription) in session.subscriptions.iter() {
                if subscription.is_fed_here(filter) {
                    *subscribers.entry(filter.as_str()).or_default() += 1;
                }
            }
        }
        self.state.outboxes.messages().for_each(|message| live.add(message.index, 1));
        self.shares.check();
        self.shares.iter().flat_map(Share::messages).for_each(|message| live.add(message.index, 1));
        self.due_wills.iter().for_each(|(_, will)| live.add(will.message.index, 1));
        self.displaced.wills().for_each(|will| live.add(will.message.index, 1));
        self.parted.messages().for_each(|message| live.add(message.index, 1));
        self.retained.iter().for_each(|(_, message)| live.add(message.message.index, 1));
        assert_eq!(totals, self.totals, "the counters agree with the sessions");
        self.check_live(&live);
        assert_eq!(subscribers.len(), self.filters.len(), "a route for every filter that has a subscriber");
        for (filter, found) in self.filters.to_sorted() {
            let mut count = 0;
            found.sessions.for_each(|_, _| count += 1);
            assert_eq!(subscribers.get(filter.as_str()), Some(&count), "subscribers of {filter}");
            assert_ne!(found.route, NO_ROUTE, "the route of {filter} was announced");
        }
    }

    fn check_flow(&self, session: &Session) {
        assert_eq!(session.flow.is_some(), self.flows.contains(&session.id), "flows are listed");
        assert_eq!(session.flow.is_some(), session.voucher == Voucher::Flow, "a flow's session is its own");
        assert!(
            session.deferred.is_none() || !session.positions,
            "nothing overtakes in a session with positions"
        );
        let Some(flow) = &session.flow else { return };
        assert_eq!(session.expiry, SessionExpiry::Never, "a flow's session never expires");
        assert!(
            flow.awaits_retained || flow.covered().next().is_none(),
            "topics are covered only for a while"
        );
        let waiting = session.inflight.iter().map(|message| &message.queued).chain(session.unsent());
        // A message that waits only for PUBCOMP has no position any more.
        let positions =
            waiting.filter(|queued| !queued.is_received()).map(|queued| queued.message.position());
        assert!(positions.is_sorted_by(|earlier, later| earlier < later), "a flow's positions grow");
        let mut options = session.subscriptions.values().map(|subscription| subscription.options);
        assert!(
            options
                .all(|options| options.qos == flow.kind.qos() && options.no_local == flow.kind.is_bridge()),
            "a flow's subscriptions fit its kind"
        );
        assert!(
            flow.kind.is_bridge()
                || session.inflight.iter().all(|message| message.queued.qos() == QoS::AtLeastOnce),
            "a table gets only QoS 1"
        );
    }

    fn check_wills(&self) {
        let mut posted = BTreeMap::new();
        for message in self.state.outboxes.messages() {
            *posted.entry(message).or_default() += 1;
        }
        self.leaving.check(&posted);
        assert_eq!(self.owed, self.count_owed(), "connections wait for the wills that have not arrived");
    }

    fn check_live(&self, expected: &Live) {
        let mut from = crate::ids::LogIndex(0);
        loop {
            let (found, wanted) = (self.live.first_from(from), expected.first_from(from));
            assert_eq!(found, wanted, "the entries that are needed agree with the references");
            let Some(index) = found else { return };
            assert_eq!(self.live.count(index), expected.count(index), "references into entry {index}");
            from = crate::ids::LogIndex(index.0 + 1);
        }
    }
}
