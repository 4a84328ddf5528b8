//! The records that a node keeps for its operators.
//!
//! Invariants: every record is bounded, and none affects delivery.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::status::client_log::ClientLog;
use crate::status::disconnects::Disconnects;
use crate::status::events::NodeEvents;
use crate::status::figures::PeerFigures;
use crate::status::flows::FlowRecords;
use crate::status::history::History;
use crate::status::packet_trace::PacketTraces;

/// Written by the rooms that see something happen, read by the admin API and `$SYS`.
#[derive(Default)]
pub struct Diagnostics {
    /// Recent events.
    pub events: NodeEvents,
    /// How recent client connections ended.
    pub disconnects: Disconnects,
    /// Rate-limited log lines about clients.
    pub client_log: ClientLog,
    /// What the workers of flows have reported.
    pub flows: FlowRecords,
    /// Live packet traces.
    pub packet_traces: Arc<PacketTraces>,
    /// Recent samples and link states.
    pub history: History,
    /// The figures that other nodes sent last.
    pub peer_figures: Mutex<PeerFigures>,
    /// Why the node would not start again with the configuration on disk.
    pub configuration_fault: Mutex<Option<String>>,
}
