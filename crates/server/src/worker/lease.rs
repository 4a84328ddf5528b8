//! The node's lease, as the worker publishes it to client connections.
//!
//! Invariants: the lease is read together with the incarnation that holds it.
//! See: docs/decisions/0046-acknowledgements-need-a-fresh-lease.md.

use std::time::Duration;

use parking_lot::{Mutex, RwLock};
use quorate_node::LeaseRequests;
use quorate_node::lease_requests::Waiters;
use quorate_state::Incarnation;

/// The lease as the worker last told it.
#[derive(Clone, Copy, Debug)]
pub struct LeaseState {
    /// Nothing is acknowledged from this time on.
    pub until: Duration,
    /// How far the node's requests for it are.
    pub requests: LeaseRequests,
    /// The incarnation that holds the lease.
    pub incarnation: Incarnation,
}

/// The lease and the connections that wait for its renewal.
pub struct Lease {
    /// Written only by the worker.
    pub state: RwLock<LeaseState>,
    /// Connections whose acknowledgements wait for a requested lease.
    pub waiters: Mutex<Waiters>,
}

impl Lease {
    /// A lease that has not been granted yet.
    pub fn new(incarnation: Incarnation) -> Lease {
        let state = LeaseState { until: Duration::ZERO, requests: LeaseRequests::default(), incarnation };
        Lease { state: RwLock::new(state), waiters: Mutex::default() }
    }
}
