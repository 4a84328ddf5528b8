//! Memory and disk space together decide whether the node accepts messages.

use quorate_node::client::Pressure;

use crate::status::headroom::Headroom;
use crate::status::memory::Memory;

/// The latest measurements of the node's resources.
pub struct Resources {
    /// Free disk space and file descriptors.
    pub headroom: Headroom,
    /// Memory pressure.
    pub memory: Memory,
}

impl Resources {
    /// Why messages of clients are not taken in; `None` when they are.
    pub fn held_reason(&self) -> Option<String> {
        let memory = || {
            let full = self.memory.pressure() == Pressure::Full;
            full.then(|| "the node's memory is nearly used up: see quorate explain node".to_owned())
        };
        self.headroom.shortage().map(|shortage| shortage.to_string()).or_else(memory)
    }
}
