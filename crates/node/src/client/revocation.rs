//! Subscriptions that have lost their right: they end here and in their partition, as if the client had unsubscribed.
//!
//! Owns: when the node is asked for that. Does not: keep their messages from the client until then; `gate` decides each delivery.
//! Invariants: the request is never under way together with an UNSUBSCRIBE of the client, so their answers cannot be confused; the
//! client gets no UNSUBACK for it.

use quorate_access::Rights;
use quorate_codec::{PacketId, TopicFilter};

use super::Client;
use crate::edge::{ClientOutput, ClientRequest};

/// How far the ending of such subscriptions is.
#[derive(Debug, Default)]
pub(super) struct Revocation {
    /// Some subscription has no right.
    is_due: bool,
    /// The node has not answered yet.
    is_asked: bool,
}

impl Revocation {
    /// The node has answered a request to unsubscribe; true if it was this one.
    pub(super) fn takes_answer(&mut self) -> bool {
        std::mem::take(&mut self.is_asked)
    }
}

impl Client {
    /// Whether an UNSUBSCRIBE of the client has to wait. A client that has left does not read its answer.
    pub(super) fn unsubscribe_waits(&self) -> bool {
        (self.revocation.is_due || self.revocation.is_asked) && !self.connection.is_closed()
    }

    /// Looks for subscriptions without a right. `report` names only those that the rights from `before` allowed.
    pub(super) fn review_subscriptions(&mut self, before: Option<&Rights>, out: &mut ClientOutput) {
        let Some(rights) = self.gate.rights() else { return };
        let mut lapsed = self.subscribing.filters().filter(|filter| !rights.subscribe(filter).is_allowed());
        if self.gate.enforces() {
            self.revocation.is_due = lapsed.next().is_some();
        } else {
            let news =
                lapsed.filter(|filter| before.is_none_or(|before| before.subscribe(filter).is_allowed()));
            out.denials.extend(news.filter_map(|filter| self.gate.subscription_denial(&filter)));
        }
    }

    /// Ends the subscriptions that have no right now, unless an earlier request to unsubscribe is unanswered.
    pub(super) fn revoke_subscriptions(&mut self, out: &mut ClientOutput) {
        if !self.revocation.is_due || self.revocation.is_asked || self.subscribing.is_unsubscribing() {
            return;
        }
        self.revocation.is_due = false;
        let mut filters: Vec<TopicFilter> = Vec::new();
        for filter in self.subscribing.filters() {
            if let Some(denial) = self.gate.subscription_denial(&filter).filter(|denial| denial.enforced) {
                out.denials.push(denial);
                filters.push(filter);
            }
        }
        if filters.is_empty() {
            return;
        }
        for filter in &filters {
            self.remove_local(filter, out);
        }
        self.revocation.is_asked = true;
        let packet_id = PacketId::new(1).expect("1 is not 0");
        out.requests.push(ClientRequest::Unsubscribe { packet_id, filters });
    }
}
