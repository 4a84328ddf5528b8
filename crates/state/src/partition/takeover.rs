//! CONNECT: which session a connection gets, and who loses it.
//!
//! Owns: new session, resumed session, takeover, refusal. Does not: wait for the old connections; the node does,
//! before it sends CONNACK.
//! Invariants: the answer names every connection of the client that may still be open; the epoch of a client identifier only grows, over re-creation of its session too; messages of a resumed
//! session are sent again before any new one. Spec: MQTT 5, 3.1.2.4, 3.1.4 and 4.4.

use quorate_codec::{ReasonCode, Text};

use crate::command::{Identity, SessionExpiry, Voucher};
use crate::effect::{DropReason, Effect, Reply};
use crate::encode::{Connect, MessageView};
use crate::expiry::capped;
use crate::group_state::Place;
use crate::ids::{Epoch, Owner, SessionId, ShareVersion};
use crate::partition::Partition;
use crate::session::{Presence, Session, dirty};
use crate::will::OwedWill;

/// What a CONNECT finds.
enum Found {
    /// No session.
    Nothing,
    /// A session that goes on [MQTT-3.1.2-5].
    Resumed(SessionId),
    /// A session that ends now: by Clean Start [MQTT-3.1.2-4], or with the connection that is taken over.
    Replaced(SessionId),
}

/// What the answer to CONNECT says beside what the session has.
struct Connected {
    session_present: bool,
    previous: Vec<Owner>,
    version: ShareVersion,
    owes_wills: bool,
}

impl Partition {
    pub(super) fn connect(
        &mut self,
        place: Place,
        connect: Connect,
        will: Option<(u32, MessageView<'_>)>,
        effects: &mut Vec<Effect>,
    ) {
        self.expire_session_of(connect.client_id.as_str(), effects);
        let known = self.sessions.by_client(connect.client_id.as_str());
        let is_worker = connect.principal.voucher == Voucher::Flow;
        if is_worker && known.is_none_or(|session| session.flow.is_none()) {
            // Control has yet to make the session.
            return self.state.reply(place, Reply::ConnectRefused(ReasonCode::SERVER_UNAVAILABLE), effects);
        }
        // Workers that took the session from each other would never write.
        let is_worked = is_worker && known.is_some_and(|session| session.owner().is_some());
        if is_worked || known.is_some_and(|session| !session.identity().admits(&connect.principal)) {
            // Only its owner may take a session over; the present connection is not touched.
            let reply = Reply::ConnectRefused(ReasonCode::CLIENT_IDENTIFIER_NOT_VALID);
            self.state.reply(place, reply, effects);
            return;
        }
        if known.is_none() && self.sessions.len() as u64 >= self.config.sessions_max {
            self.state.reply(place, Reply::ConnectRefused(ReasonCode::QUOTA_EXCEEDED), effects);
            return;
        }
        if self.displaced.is_full(connect.client_id.as_str()) {
            self.state.reply(place, Reply::ConnectRefused(ReasonCode::SERVER_BUSY), effects);
            return;
        }
        if will.is_some() && self.due_wills.len() as u64 >= self.config.sessions_max {
            // Clients come and die faster than their wills can leave.
            self.state.reply(place, Reply::ConnectRefused(ReasonCode::SERVER_BUSY), effects);
            return;
        }
        let found = match known {
            None => Found::Nothing,
            Some(session) if is_worker => Found::Resumed(session.id),
            Some(session) if connect.clean_start || !session.durable => Found::Replaced(session.id),
            Some(session) => Found::Resumed(session.id),
        };
        if let Some(session) = known
            && let Some(owner) = session.owner()
        {
            // [MQTT-3.1.4-3]
            let reason = ReasonCode::SESSION_TAKEN_OVER;
            effects.push(Effect::Close { owner, session: session.id, reason });
            // Perhaps it has said DISCONNECT already: its will waits for the news of its end. A resumption cancels a delay.
            let fires = match found {
                Found::Resumed(_) => session.will.is_some_and(|will| will.delay_s == 0),
                Found::Nothing | Found::Replaced(_) => true,
            };
            let (id, epoch, client_id) = (session.id, session.epoch, session.client_text());
            let will = if fires { self.sessions.take_will(id).map(OwedWill::from) } else { None };
            self.will_owed(will.and_then(|will| will.client));
            self.displaced.insert(epoch, client_id, owner, will);
        }
        let resumed = matches!(found, Found::Resumed(_));
        self.client_is_back(connect.client_id.as_str(), resumed, effects);
        let previous: Vec<Owner> = self.displaced.of(connect.client_id.as_str()).collect();
        self.last_epoch = Epoch(self.last_epoch.0 + 1);
        let expiry = if is_worker {
            SessionExpiry::Never
        } else {
            capped(connect.expiry, self.config.session_expiry_max_s)
        };
        let session = match found {
            Found::Resumed(session) => session,
            Found::Replaced(session) => {
                let by_client = connect.clean_start;
                let reason = if by_client { DropReason::CleanStart } else { DropReason::SessionEnded };
                self.end_session(session, reason, effects);
                self.create_session(&connect.client_id, &connect.principal, expiry)
            }
            Found::Nothing => self.create_session(&connect.client_id, &connect.principal, expiry),
        };
        let is_awaited = connect.principal.voucher != Voucher::Unsaid;
        self.hold_will(place, session, will, is_awaited);
        self.occupy(session, &connect, expiry);
        let version = self.share_connected(session);
        let connected = Connected {
            session_present: resumed,
            previous,
            version,
            owes_wills: is_awaited && self.owes(connect.client_id.as_str()),
        };
        self.answer(place, session, connected, effects);
        self.with_session(session, effects, |delivery, session, marks| {
            delivery.resume_live(session, marks);
            delivery.fill_window(session, marks);
        });
    }

    pub(super) fn create_session(
        &mut self,
        client_id: &Text,
        principal: &Identity,
        expiry: SessionExpiry,
    ) -> SessionId {
        self.last_session = SessionId(self.last_session.0 + 1);
        let id = self.last_session;
        let mut session = Session::new(id, client_id, principal);
        session.durable = expiry != SessionExpiry::AtClose;
        session.expiry = expiry;
        session.presence = Presence::Offline { since: self.state.now };
        self.sessions.insert(session);
        id
    }

    /// Gives the session to the connection.
    fn occupy(&mut self, id: SessionId, connect: &Connect, expiry: SessionExpiry) {
        let was_online = self.sessions.get(id).is_some_and(|session| session.owner().is_some());
        self.totals.online += u64::from(!was_online);
        self.sessions.set_presence(id, Presence::Online(connect.owner), expiry);
        let epoch = self.last_epoch;
        if let Some((session, marks)) = self.sessions.get_mut(id) {
            session.epoch = epoch;
            if connect.principal.voucher != Voucher::Unsaid {
                session.set_identity(&connect.principal);
            }
            session.receive_max = connect.receive_max.max(1);
            session.positions = session.flow.is_some() || (connect.positions && session.durable);
            if let Some(inflight) = session.inflight.allocated() {
                inflight.resume();
            }
            marks.mark(session, dirty::SESSION | dirty::DELIVERY);
        }
    }

    fn answer(&mut self, place: Place, id: SessionId, connected: Connected, effects: &mut Vec<Effect>) {
        let Some((session, _)) = self.sessions.get_mut(id) else { return };
        let Connected { session_present, previous, version, owes_wills } = connected;
        let reply = Reply::Connected {
            session: id,
            epoch: session.epoch,
            session_present,
            previous,
            subscriptions: session.subscriptions.list(),
            next_delivery: session.inflight.next_seq(),
            expiry: session.expiry,
            version,
            owes_wills,
            acknowledged: session.flow.as_ref().map(|flow| flow.acknowledged),
            note: session.flow.as_ref().map(|flow| flow.note.clone()).unwrap_or_default(),
        };
        self.state.reply(place, reply, effects);
    }
}
