//! The work of a command that its size does not show.
//!
//! A *copy* is a message that one command puts into a session or sends from its queue, beyond the first.
//! Does not: change the state; nodes pace their work by these counts. See: docs/decisions/0076-copies-are-made-in-steps.md.

use bytes::Bytes;
use quorate_codec::QoS;

use crate::effect::Effect;
use crate::encode::CommandView;
use crate::ids::SessionId;
use crate::partition::Partition;
use crate::wire::Reader;

/// The estimated work of making, resuming or ending a subscription.
const COPIES_PER_SUBSCRIPTION: u64 = 16;

/// Dropped messages that count as one copy, by estimate.
const DROPS_PER_COPY: u64 = 8;

impl Partition {
    /// About how many copies an encoded command would make now.
    #[must_use]
    pub fn copies_of(&self, command: &Bytes) -> u64 {
        match CommandView::read_if_copying(Reader::new(command)) {
            Some(CommandView::Publish { message, fan_out: true, .. }) if message.qos != QoS::AtMostOnce => {
                let mut matches = 0;
                self.filters
                    .match_topic(message.topic, |subscribers| matches += subscribers.sessions.len() as u64);
                matches.saturating_sub(1)
            }
            Some(CommandView::Connect { connect, .. }) => {
                self.copies_of_connect(connect.client_id.as_str(), connect.receive_max)
            }
            Some(CommandView::Acknowledge { session, packet_ids, .. }) => {
                self.copies_of_acknowledgements(session, packet_ids.packet_ids().count())
            }
            Some(_) | None => 0,
        }
    }

    /// The same for a CONNECT, which fills the session's window, and resumes or ends its subscriptions.
    #[must_use]
    pub fn copies_of_connect(&self, client_id: &str, receive_max: u16) -> u64 {
        let Some(session) = self.sessions.by_client(client_id) else { return 0 };
        let waiting = session.unsent_messages() + session.inflight.len() as u64;
        let sent = waiting.min(receive_max.min(self.config.inflight_max).into());
        sent.saturating_sub(1) + Self::copies_of_subscriptions(session.subscriptions.len().saturating_sub(1))
    }

    /// The same for making, resuming or ending so many subscriptions.
    #[must_use]
    pub fn copies_of_subscriptions(count: usize) -> u64 {
        count as u64 * COPIES_PER_SUBSCRIPTION
    }

    /// The same for acknowledgements, which make room in it.
    #[must_use]
    pub fn copies_of_acknowledgements(&self, session: SessionId, count: usize) -> u64 {
        let waiting = self.sessions.get(session).map_or(0, |session| session.queue.len());
        waiting.min(count as u64).saturating_sub(1)
    }

    /// The most copies that a publish could make now.
    #[must_use]
    pub fn copies_max(&self) -> u64 {
        self.totals.subscriptions.saturating_sub(1)
    }

    /// The copies that this replica has made since it was loaded, including those of refused messages, and the like work of dropping many
    /// and of changing subscriptions.
    #[must_use]
    pub fn copies_made(&self) -> u64 {
        self.copies_made
    }

    /// Counts the subscriptions that one command makes or ends.
    pub(super) fn count_subscriptions(&mut self, count: usize) {
        self.copies_made += Self::copies_of_subscriptions(count.saturating_sub(1));
    }

    /// Counts the messages that were dropped from queues since there were so many.
    pub(super) fn count_dropped(&mut self, queued_before: u64) {
        self.count_drops(queued_before.saturating_sub(self.totals.queued_messages));
    }

    pub(super) fn count_drops(&mut self, count: u64) {
        self.copies_made += count / DROPS_PER_COPY;
    }

    /// Counts what a command has sent from queues: its effects follow the `earlier` ones.
    pub(super) fn count_sent(&mut self, effects: &[Effect], earlier: usize) {
        let sent = effects.iter().skip(earlier).filter(|effect| matches!(effect, Effect::Deliver(_)));
        self.copies_made += sent.skip(1).count() as u64;
    }
}
