//! Limits of sessions that an operator changes while the cluster runs.
//!
//! Owns: what other limits mean for the sessions and share groups that exist. A *sweep* brings their queues within the limits, a part in
//! each entry. Does not: check values; the sender does.
//! Invariants: a queue above a limit does not grow during the sweep, and is within it afterwards. Unacknowledged messages and subscriptions
//! stay. Every drop is counted. Limits: `SWEPT_AT_ONCE_MAX`; expiries change with one look at every session.
//! See: docs/decisions/0052-session-limits.md, docs/decisions/0092-limits-reach-queues-in-steps.md.

use std::ops::Bound;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::Text;

use crate::changes::Changes;
use crate::config::SessionLimits;
use crate::effect::Effect;
use crate::expiry::capped;
use crate::ids::{SessionId, ShareId};
use crate::limits::SWEPT_AT_ONCE_MAX;
use crate::partition::Partition;
use crate::record::{Key, kind};
use crate::session::Session;
use crate::wire::{DecodeError, Reader, put_text};

/// Dropped messages that a look at a queue, or a sent message, counts as. It decides what an entry does, so replicas must agree on it.
pub(super) const DROPS_PER_LOOK: u64 = 16;

/// The first queue that the sweep has yet to finish. Sessions come before share groups.
#[derive(Clone, Debug)]
pub(super) enum Sweep {
    /// That of this client identifier, or of the next.
    Sessions(Text),
    /// That of this share group, or of the next.
    Shares(ShareId),
}

impl Partition {
    pub(super) fn set_limits(&mut self, limits: SessionLimits, effects: &mut Vec<Effect>) {
        self.config = self.config.clone().with(limits);
        self.limits_were_set = true;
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
        self.sweep = Some(Sweep::Sessions(Text::default()));
        self.sweep_queues(effects);
    }

    /// Takes one step of the sweep. The rest stays due, so the leader proposes another entry.
    pub(super) fn sweep_queues(&mut self, effects: &mut Vec<Effect>) {
        let mut work_left = SWEPT_AT_ONCE_MAX;
        while work_left > 0
            && let Some(sweep) = self.sweep.take()
        {
            self.dirty_limits = true;
            self.sweep = match sweep {
                Sweep::Sessions(from) => Some(self.sweep_sessions(&from, &mut work_left, effects)),
                Sweep::Shares(from) => self.sweep_share(from, &mut work_left, effects),
            };
        }
    }

    fn sweep_sessions(&mut self, from: &Text, work_left: &mut u64, effects: &mut Vec<Effect>) -> Sweep {
        let sessions = self.sessions.iter_from(Bound::Included(from.as_str()));
        // One more than the work allows, so that the list ends early only with the last session.
        let ids: Vec<SessionId> =
            sessions.zip(0..=work_left.div_ceil(DROPS_PER_LOOK)).map(|(session, _)| session.id).collect();
        let queued = self.totals.queued_messages;
        let unfinished = ids.into_iter().find(|id| !self.sweep_session(*id, work_left, effects));
        self.count_dropped(queued);
        match unfinished.and_then(|id| self.sessions.get(id)) {
            Some(session) => Sweep::Sessions(session.client_text()),
            None => Sweep::Shares(ShareId(0)),
        }
    }

    /// Returns whether the session is finished.
    fn sweep_session(&mut self, id: SessionId, work_left: &mut u64, effects: &mut Vec<Effect>) -> bool {
        if *work_left == 0 {
            return false;
        }
        let swept = self.with_session(id, effects, |delivery, session, marks| {
            let (unsent, sent) = (session.unsent_messages(), session.inflight.sent());
            // A flow loses nothing to a lower limit: it is full until it has caught up.
            let is_flow = session.flow.is_some();
            let is_finished = is_flow || delivery.shrink(session, marks, *work_left);
            if is_finished && !is_flow {
                // The window may be wider.
                delivery.fill_window(session, marks);
            }
            let looks = 1 + (session.inflight.sent() - sent) as u64;
            *work_left =
                work_left.saturating_sub(unsent - session.unsent_messages() + looks * DROPS_PER_LOOK);
            is_finished
        });
        swept.unwrap_or(true)
    }

    fn sweep_share(
        &mut self,
        from: ShareId,
        work_left: &mut u64,
        effects: &mut Vec<Effect>,
    ) -> Option<Sweep> {
        let id = self.shares.first_from(from)?;
        let dropped = self.with_share(id, effects, |dispatch, share| dispatch.shrink(share, *work_left))?;
        let next = if dropped < *work_left { ShareId(id.0 + 1) } else { id };
        *work_left = work_left.saturating_sub(dropped + DROPS_PER_LOOK);
        self.count_drops(dropped);
        Some(Sweep::Shares(next))
    }

    /// What an operator has set in place of the limits that the cluster began with.
    pub(crate) fn limits_that_were_set(&self) -> Option<SessionLimits> {
        self.limits_were_set.then(|| self.config.session_limits())
    }

    /// The limits as a checkpoint keeps them; none while they are those that the cluster began with.
    pub(super) fn limits_record(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        self.limits_that_were_set().map(|limits| (Key::new(kind::LIMITS).finish(), limits.record()))
    }

    pub(super) fn sweep_record(&self) -> Option<(Vec<u8>, Vec<u8>)> {
        self.sweep.as_ref().map(|sweep| (sweep_key(), sweep.record()))
    }

    pub(super) fn limits_changes(&mut self, changes: &mut Changes) {
        if std::mem::take(&mut self.dirty_limits) {
            changes.extend(self.limits_record().map(|(key, content)| (key, Some(content))));
            changes.push((sweep_key(), self.sweep.as_ref().map(Sweep::record)));
        }
    }

    pub(super) fn restore_limits(&mut self, content: &Bytes) -> Result<(), DecodeError> {
        self.config = self.config.clone().with(SessionLimits::of_record(content)?);
        self.limits_were_set = true;
        Ok(())
    }
}

impl Sweep {
    fn record(&self) -> Vec<u8> {
        let mut out = BytesMut::new();
        match self {
            Self::Sessions(client_id) => {
                out.put_u8(0);
                put_text(&mut out, client_id.as_str());
            }
            Self::Shares(share) => {
                out.put_u8(1);
                out.put_u64_le(share.0);
            }
        }
        out.into()
    }

    pub(super) fn of_record(content: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(content);
        let sweep = match reader.flag()? {
            false => Self::Sessions(reader.text()?.copied()),
            true => Self::Shares(ShareId(reader.u64()?)),
        };
        reader.done().map(|()| sweep)
    }
}

fn sweep_key() -> Vec<u8> {
    Key::new(kind::SWEEP).finish()
}
