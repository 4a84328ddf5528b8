//! The durable subscriptions of a partition by filter, and the routes they need.
//!
//! Owns: filter → sessions with options, and where in the outbox to control the filter's route was announced.
//! Does not: hold subscriptions of QoS 0 (they are served by the connection's node) or of transient sessions.
//! Invariants: a filter is here exactly while a session subscribes to it with QoS 1 or higher; then control was told
//! of the route. Spec: MQTT 5, 3.8.3.1 and 4.7.

use quorate_codec::QoS;

use crate::ids::{SessionId, StreamSeq};
use crate::session_subscriptions::Subscription;
use crate::small_map::SmallMap;

/// What matching needs of a subscription.
#[derive(Clone, Copy, PartialEq, Debug)]
pub(crate) struct Interest {
    pub(crate) qos: QoS,
    pub(crate) no_local: bool,
    pub(crate) retain_as_published: bool,
    pub(crate) identifier: Option<u32>,
}

impl From<Subscription> for Interest {
    fn from(subscription: Subscription) -> Self {
        let options = subscription.options;
        Self {
            qos: options.qos,
            no_local: options.no_local,
            retain_as_published: options.retain_as_published,
            identifier: subscription.identifier,
        }
    }
}

/// The subscribers of one filter.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Subscribers {
    /// Position in the outbox to control that announced the route.
    pub(crate) route: StreamSeq,
    pub(crate) sessions: SmallMap<SessionId, Interest>,
}

impl Subscribers {
    pub(crate) fn new(route: StreamSeq) -> Self {
        Self { route, sessions: SmallMap::default() }
    }
}
