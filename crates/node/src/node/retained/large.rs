//! The way of a large retained message from its partition to all connections of this node that wait for it.
//!
//! Owns: the question for it, and its commands. Does not: decide whose turn it is; see `fetches`.
//! Invariants: a connection gets the very message that its own read has found. It gets none if that has since expired or been replaced;
//! a replacement reaches its subscription as a live message. Spec: contract D9.
//! See: docs/decisions/0094-large-retained-messages-are-shared.md.

use core::time::Duration;

use quorate_codec::{Text, TopicFilter};
use quorate_state::GroupId;
use quorate_state::command::{Command, RetainedReceiver};

use super::Offer;
use super::fetches::Handout;
use super::reads::{Question, Reads};
use crate::node::Node;
use crate::node::connection::Held;
use crate::peer::{LargeRetained, RetainedRoom, RetainedWish};

impl Node {
    /// Hands out the messages that have come, and asks for more, as far as there is room.
    pub(super) fn move_fetches(&mut self, now: Duration) {
        if !self.retained.fetches.take_work() {
            return;
        }
        let room = self.retained_room();
        while let Some(handout) = self.retained.fetches.next_handout(room) {
            self.hand_out(handout, now);
        }
        while let Some(source) = self.retained.fetches.next_source(room) {
            let query = self.next_query();
            if let Some(large) = self.retained.fetches.begin(source, query, now) {
                self.ask_for_large(source, query, &large);
            }
        }
    }

    pub(super) fn tick_fetches(&mut self, now: Duration) {
        for (source, query, large) in self.retained.fetches.tick(now) {
            self.ask_for_large(source, query, &large);
        }
    }

    fn ask_for_large(&mut self, group: GroupId, query: u64, large: &LargeRetained) {
        // Only a topic below `$share` can fail as a filter, and no subscription matches it.
        let Ok(Ok(filter)) = Text::parse(large.topic.as_str()).map(TopicFilter::new) else {
            return self.retained.fetches.answered(query, None, self.now);
        };
        let filters = vec![RetainedWish { filter, until: large.stored.index }];
        self.put_question(Question {
            group,
            query,
            filters,
            after: None,
            room: RetainedRoom { messages: 1, bytes: 0 },
        });
    }

    fn hand_out(&mut self, Handout { found, conns }: Handout, now: Duration) {
        let (mut receivers, mut enqueued) = (Vec::new(), None);
        for &conn in &conns {
            let subscription = self.retained.readers.get_mut(&conn).and_then(Reads::fetched);
            let offer = subscription.and_then(|subscription| Offer::new(subscription, found.as_ref()?));
            if let Some((qos, identifier, message)) = self.give_retained(conn, offer, now).pop()
                && let Some((home, Held { session, epoch, .. })) = self.held(conn)
            {
                receivers.push(RetainedReceiver { session, epoch, qos, identifier });
                enqueued = Some((home, message));
            }
        }
        if let Some((home, message)) = enqueued {
            self.push_retained(home, &Command::EnqueueShared { receivers, message });
        }
        conns.into_iter().for_each(|conn| self.retained_given(conn, now));
    }
}
