//! Limits of sessions that an operator changes while the cluster runs.
//!
//! Owns: what other limits mean for sessions and share groups that are there already. Does not: check values; whoever asks does.
//! Invariants: from this entry on nothing is beyond a limit but what clients have not acknowledged yet and subscriptions, which
//! stay; what had to go is counted as dropped. Limits: one look at every session. See: docs/limits.md, docs/decisions/0052-session-limits.md.

use bytes::Bytes;

use crate::config::SessionLimits;
use crate::effect::Effect;
use crate::expiry::capped;
use crate::ids::{SessionId, ShareId};
use crate::partition::Partition;
use crate::record::{Key, kind};
use crate::session::Session;
use crate::wire::DecodeError;

impl Partition {
    pub(super) fn set_limits(&mut self, limits: SessionLimits, effects: &mut Vec<Effect>) {
        self.config = self.config.clone().with(limits);
        (self.limits_were_set, self.dirty_limits) = (true, true);
        let is_longer = |session: &&Session| {
            session.flow.is_none() && capped(session.expiry, limits.session_expiry_max_s) != session.expiry
        };
        let longer: Vec<SessionId> =
            self.sessions.iter_by_id().filter(is_longer).map(|session| session.id).collect();
        for id in longer {
            let Some(session) = self.sessions.get(id) else { continue };
            let (presence, expiry) = (session.presence, capped(session.expiry, limits.session_expiry_max_s));
            // Those whose time is over by now end with the next entry, as at any other time.
            self.sessions.set_presence(id, presence, expiry);
        }
        let waiting = self
            .sessions
            .iter_by_id()
            // A flow loses nothing to a lower limit: it is full until it has caught up.
            .filter(|session| session.flow.is_none())
            .filter(|session| session.unsent_messages() > 0 || session.inflight.has_held());
        let waiting: Vec<SessionId> = waiting.map(|session| session.id).collect();
        let queued = self.totals.queued_messages;
        for id in waiting {
            self.with_session(id, effects, |delivery, session, marks| {
                delivery.resume_live(session, marks);
                delivery.shrink(session, marks);
                // The window may be wider.
                delivery.fill_window(session, marks);
            });
        }
        self.count_dropped(queued);
        let shares: Vec<ShareId> = self.shares.iter().map(|share| share.id).collect();
        for id in shares {
            self.with_share(id, effects, |dispatch, share| dispatch.shrink(share));
        }
    }

    /// What an operator has set in place of the limits that the cluster began with.
    pub(crate) fn limits_that_were_set(&self) -> Option<SessionLimits> {
        self.limits_were_set.then(|| self.config.session_limits())
    }

    /// The limits as a checkpoint keeps them; none while they are those that the cluster began with.
    pub(super) fn limits_record(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        self.limits_that_were_set().map(|limits| (Key::new(kind::LIMITS).finish(), limits.record()))
    }

    pub(super) fn restore_limits(&mut self, content: &Bytes) -> Result<(), DecodeError> {
        self.config = self.config.clone().with(SessionLimits::of_record(content)?);
        self.limits_were_set = true;
        Ok(())
    }
}
