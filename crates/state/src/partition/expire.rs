//! Ending the sessions and retained messages whose time is over, a few in each entry.
//!
//! Owns: how many end at once. A fleet that went offline together expires together, and would stop every replica for seconds.
//! Invariants: no session ends early, and no client resumes an overdue one. Wills have timers of their own, which do not wait.
//! An expired retained message is not read, takes no other's room and is not in the hash, so a replica of an older program may remove it sooner.
//! Limits: `EXPIRED_AT_ONCE_MAX`, `EXPIRY_WAIT_MS_MAX`, `RETAINED_EXPIRED_AT_ONCE_MAX`. Spec: contract D13.
//! See: docs/decisions/0074-routes-end-in-steps.md, docs/decisions/0093-retained-messages-expire-in-steps.md.

use crate::effect::{DropReason, Effect};
use crate::ids::{CONTROL, Timestamp};
use crate::limits::{EXPIRED_AT_ONCE_MAX, EXPIRY_WAIT_MS_MAX, MESSAGES_PER_SUBSCRIPTION};
use crate::partition::Partition;
use crate::session::Session;

impl Partition {
    /// The session that ends next, and when. It waits while control is behind with this partition's routes, for each SUBSCRIBE
    /// would queue behind those that it withdraws.
    pub(super) fn next_expiry(&self) -> Option<(Timestamp, &Session)> {
        let session = self.sessions.next_to_end()?;
        let (applied, last) = self.state.outboxes.span(CONTROL);
        let waits = may_end_late(session) && last.0 - applied.0 >= EXPIRED_AT_ONCE_MAX;
        let wait_ms = if waits { EXPIRY_WAIT_MS_MAX } else { 0 };
        Some((Timestamp(session.end()?.0.saturating_add(wait_ms)), session))
    }

    /// What is left stays due, so the leader proposes another entry.
    pub(super) fn expire_sessions(&mut self, effects: &mut Vec<Effect>) {
        let mut expired = 0;
        while expired < EXPIRED_AT_ONCE_MAX
            && let Some((_, session)) = self.next_expiry().filter(|(at, _)| *at <= self.state.now)
        {
            if may_end_late(session) {
                let messages = session.unsent_messages() + session.inflight.len() as u64;
                expired += 1 + session.subscriptions.len() as u64 + messages / MESSAGES_PER_SUBSCRIPTION;
            }
            self.end_session(session.id, DropReason::SessionEnded, effects);
        }
    }

    /// Removes up to so many expired retained messages. The rest stays due.
    pub(super) fn expire_retained(&mut self, count_max: usize) {
        for _ in 0..count_max {
            let Some(expired) = self.retained.pop_expired(self.state.now) else { return };
            self.live.release(expired.message.index);
            self.copies_made += 1;
        }
    }

    /// Expired messages make way for a new one. At least one goes, so that their removal keeps up with any publisher.
    pub(super) fn make_room_to_retain(&mut self) {
        self.expire_retained(1 + self.retained.len().saturating_sub(self.config.retained_max));
    }

    /// Ends a client's session out of turn if it is overdue.
    pub(super) fn expire_session_of(&mut self, client_id: &str, effects: &mut Vec<Effect>) {
        let is_overdue = |session: &&Session| session.end().is_some_and(|end| end < self.state.now);
        if self.sessions.next_to_end().filter(is_overdue).is_some()
            && let Some(session) = self.sessions.by_client(client_id).filter(is_overdue)
        {
            self.end_session(session.id, DropReason::SessionEnded, effects);
        }
    }
}

/// Below level 3, a replica may run a program that ends all sessions at once.
fn may_end_late(session: &Session) -> bool {
    session.is_of_level_3()
}
