//! Keep Alive (MQTT 5, 3.1.2.10).
//!
//! Owns: which Keep Alive holds, and how long a silence may last. Does not: keep the timer.

use core::time::Duration;

use quorate_codec::{Connect, ProtocolVersion};

use crate::config::Config;
use crate::limits::SERVER_KEEP_ALIVE_S;

/// What was agreed with a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct KeepAlive {
    /// The Keep Alive that the client is held to, in seconds; 0 for none.
    held_s: u16,
    /// Server Keep Alive to announce, in seconds [MQTT-3.1.2-21].
    pub(crate) server_s: Option<u16>,
}

impl KeepAlive {
    /// One and a half times the Keep Alive [MQTT-3.1.2-22]. 5.0 has words for another one than the client wants; 3.x
    /// keeps its own. A 5.0 client without one is told one, but held to it only when it pings: some do not heed it, and would be
    /// closed whenever they have nothing to say.
    pub(crate) fn agree(connect: &Connect, config: &Config) -> KeepAlive {
        let asked = connect.keep_alive_s;
        let max = config.keep_alive_max_s;
        let five = connect.version == ProtocolVersion::V5;
        if asked == 0 {
            let told = (five && max != 0).then_some(max.min(SERVER_KEEP_ALIVE_S));
            KeepAlive { held_s: 0, server_s: told }
        } else {
            let server_s = (five && max != 0 && asked > max).then_some(max);
            KeepAlive { held_s: server_s.unwrap_or(asked), server_s }
        }
    }

    /// PINGREQ: the client has a Keep Alive, whatever it asked for.
    pub(crate) fn pinged(&mut self) {
        self.held_s = self.server_s.unwrap_or(self.held_s);
    }

    /// How long a silence may last; `None` for ever.
    pub(crate) fn silence_max(self, config: &Config) -> Option<Duration> {
        match self.held_s {
            0 => Some(config.idle_deadline).filter(|idle| !idle.is_zero()),
            seconds => Some(Duration::from_millis(u64::from(seconds) * 1500)),
        }
    }
}
