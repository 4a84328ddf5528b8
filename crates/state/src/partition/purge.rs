//! What an operator deletes: sessions and retained messages.
//!
//! Invariants: a purge's condition is checked in the entry that deletes. The list that it was chosen from can be seconds old, and
//! a client may have been acknowledged since. A refused purge changes nothing. See: docs/decisions/0114-deletions-carry-their-condition.md.

use crate::effect::{DropReason, Effect, Reply};
use crate::group_state::Place;
use crate::ids::{LogIndex, SessionId};
use crate::partition::Partition;
use crate::session::{Presence, Session};
use crate::will::OwedWill;

/// How a purge is refused when there is nothing to end.
pub const NO_SESSION: &str = "the client identifier has no session";

/// How the purge of a flow's session is refused.
pub const FLOW_SESSION: &str = "the session belongs to a flow, and ends only with it";

/// How the purge of a retained message is refused when its topic has another one, or none.
pub const NO_SUCH_RETAINED: &str = "the topic no longer has that retained message";

impl Partition {
    pub(super) fn purge_retained(
        &mut self,
        place: Place,
        topic: &str,
        index: LogIndex,
        effects: &mut Vec<Effect>,
    ) {
        if self.retained.get(topic).is_none_or(|retained| retained.message.index != index) {
            return self.state.reply(place, Reply::refused(NO_SUCH_RETAINED), effects);
        }
        self.retained.remove(topic);
        self.live.release(index);
    }

    pub(super) fn purge_offline(
        &mut self,
        place: Place,
        client_id: &str,
        seconds: u64,
        effects: &mut Vec<Effect>,
    ) {
        let now = self.state.now;
        let is_due = |session: &Session| match session.presence {
            Presence::Offline { since } => now.0.saturating_sub(since.0) / 1000 >= seconds,
            Presence::Online(_) => false,
        };
        self.purge_if(place, client_id, is_due, effects);
    }

    pub(super) fn purge_owned(
        &mut self,
        place: Place,
        client_id: &str,
        principal: &str,
        effects: &mut Vec<Effect>,
    ) {
        self.purge_if(place, client_id, |session| session.principal.name() == principal, effects);
    }

    /// A session that does not meet the condition, or is a flow's, is answered for as if there were none.
    fn purge_if(
        &mut self,
        place: Place,
        client_id: &str,
        condition: impl Fn(&Session) -> bool,
        effects: &mut Vec<Effect>,
    ) {
        match self.sessions.by_client(client_id) {
            Some(session) if session.flow.is_none() && condition(session) => self.evict(session.id, effects),
            _ => self.state.reply(place, Reply::refused(NO_SESSION), effects),
        }
    }

    pub(super) fn purge(&mut self, place: Place, client_id: &str, effects: &mut Vec<Effect>) {
        let Some(session) = self.sessions.by_client(client_id) else {
            self.state.reply(place, Reply::refused(NO_SESSION), effects);
            return;
        };
        if session.flow.is_some() {
            return self.state.reply(place, Reply::refused(FLOW_SESSION), effects);
        }
        self.evict(session.id, effects);
    }

    /// Ends a session at once, with its connection.
    pub(super) fn evict(&mut self, id: SessionId, effects: &mut Vec<Effect>) {
        self.displace(id, effects);
        if let Some(client_id) = self.sessions.get(id).map(Session::client_text) {
            self.fire_parted_will(client_id.as_str(), effects);
        }
        self.end_session(id, DropReason::SessionEnded, effects);
    }

    /// Has the connection of a session closed on an operator's behalf. The next one waits for that.
    pub(super) fn displace(&mut self, id: SessionId, effects: &mut Vec<Effect>) {
        let Some((session, owner)) =
            self.sessions.get(id).and_then(|session| Some((session, session.owner()?)))
        else {
            return;
        };
        let reason = quorate_codec::ReasonCode::ADMINISTRATIVE_ACTION;
        effects.push(Effect::Close { owner, session: id, reason });
        let (epoch, client_id) = (session.epoch, session.client_text());
        let will = self.sessions.take_will(id).map(OwedWill::from);
        self.will_owed(will.and_then(|will| will.client));
        self.displaced.insert(epoch, client_id, owner, will);
    }
}
