//! What the log says of clients: who connected, from where, and why it ended.
//!
//! Owns: the lines, and how many of them are written. Does not: know why a connection ended; see `end_reason`.
//! Invariants: a line that is left out at INFO is counted, and the count is logged; at DEBUG all lines are written. Client
//! identifiers are fields of text, whose control characters the log writes out.
//! Limits: `CLIENT_LINES_AT_ONCE`, then one in `CLIENT_LINE_EVERY`, for what is usual and for what is not apart: a storm of
//! clients that come again hides nobody who is refused.

use std::net::SocketAddr;
use std::time::Duration;

use parking_lot::Mutex;
use tracing::Level;

use crate::limits::{CLIENT_LINE_EVERY, CLIENT_LINES_AT_ONCE, CLIENT_LINES_TOLD_EVERY};

/// Writes a line at INFO when there is room for it, else at DEBUG.
macro_rules! line {
    ($shown:expr, $($fields:tt)*) => {
        if $shown { tracing::info!($($fields)*) } else { tracing::debug!($($fields)*) }
    };
}

/// A number of things that may happen at once; each place is free again after a while.
#[derive(Debug, Default)]
pub struct Allowance {
    taken: u32,
    /// Up to when places were given back.
    at: Duration,
}

impl Allowance {
    /// Takes a place, if one of `max` is free. One comes back in `every`.
    pub fn take(&mut self, max: u32, every: Duration, now: Duration) -> bool {
        let passed = now.saturating_sub(self.at).as_millis() / every.as_millis().max(1);
        let back = u32::try_from(passed).unwrap_or(u32::MAX);
        self.taken = self.taken.saturating_sub(back);
        self.at = if self.taken == 0 { now } else { self.at + every.saturating_mul(back) };
        let free = self.taken < max;
        self.taken += u32::from(free);
        free
    }
}

/// Who a line is about.
#[derive(Clone, Copy, Debug, Default)]
pub struct Who<'a> {
    /// Client identifier, as far as it is known.
    pub client_id: Option<&'a str>,
    /// Where it comes from; `None` on a Unix socket.
    pub address: Option<SocketAddr>,
    /// Name of the listener.
    pub listener: &'a str,
}

impl Who<'_> {
    /// The address in words.
    pub fn address(&self) -> String {
        address_text(self.address)
    }
}

/// An address in words.
pub fn address_text(address: Option<SocketAddr>) -> String {
    address.map_or_else(|| "a Unix socket".to_owned(), |address| address.to_string())
}

/// Which lines there is still room for.
#[derive(Default)]
pub struct ClientLog(Mutex<Budget>);

#[derive(Default)]
struct Budget {
    usual: Allowance,
    unusual: Allowance,
    left_out: LeftOut,
    told_at: Duration,
}

/// Lines that were left out.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LeftOut {
    connects: u64,
    ends: u64,
    refusals: u64,
    waits: u64,
}

impl ClientLog {
    /// A CONNECT was accepted.
    pub fn connected(&self, who: Who<'_>, now: Duration) {
        let shown = self.shows(now, |budget| (&mut budget.usual, &mut budget.left_out.connects));
        let (client_id, address, listener) = (who.client_id.unwrap_or_default(), who.address(), who.listener);
        line!(shown, client_id, address, listener, "client connected");
    }

    /// An accepted connection has ended. `usual`: as the client wanted.
    pub fn ended(&self, who: Who<'_>, cause: &'static str, reason: &str, usual: bool, now: Duration) {
        let shown = self.shows(now, |budget| {
            (if usual { &mut budget.usual } else { &mut budget.unusual }, &mut budget.left_out.ends)
        });
        let (client_id, address, listener) = (who.client_id.unwrap_or_default(), who.address(), who.listener);
        line!(shown, client_id, address, listener, cause, reason, "client disconnected");
    }

    /// Messages of a client wait, and the client cannot be told.
    pub fn held(&self, who: Who<'_>, reason: &str, now: Duration) {
        let shown = self.shows(now, |budget| (&mut budget.unusual, &mut budget.left_out.waits));
        let (client_id, address, listener) = (who.client_id.unwrap_or_default(), who.address(), who.listener);
        line!(
            shown,
            client_id,
            address,
            listener,
            reason,
            "a client's messages wait without an acknowledgement"
        );
    }

    /// A connection has ended before a CONNECT was accepted.
    pub fn refused(&self, who: Who<'_>, cause: &'static str, reason: &str, now: Duration) {
        let shown = self.shows(now, |budget| (&mut budget.unusual, &mut budget.left_out.refusals));
        let (client_id, address, listener) = (who.client_id, who.address(), who.listener);
        line!(shown, client_id, address, listener, cause, reason, "client refused");
    }

    /// Whether a line is written at INFO.
    fn shows(&self, now: Duration, of: impl Fn(&mut Budget) -> (&mut Allowance, &mut u64)) -> bool {
        // A line that nobody wants takes nobody's room.
        if !tracing::enabled!(Level::INFO) {
            return false;
        }
        let mut budget = self.0.lock();
        let (allowance, left_out) = of(&mut budget);
        let shown = allowance.take(CLIENT_LINES_AT_ONCE, CLIENT_LINE_EVERY, now);
        // At DEBUG it is written all the same.
        if !shown && !tracing::enabled!(Level::DEBUG) {
            *left_out += 1;
        }
        shown
    }

    /// Says how many lines were left out, once in a while.
    pub fn look(&self, now: Duration) {
        if let Some(LeftOut { connects, ends, refusals, waits }) = self.left_out(now) {
            tracing::info!(
                connects,
                ends,
                refusals,
                waits,
                "client log lines were left out by the rate limit; `quorate log-level debug` shows all"
            );
        }
    }

    fn left_out(&self, now: Duration) -> Option<LeftOut> {
        let mut budget = self.0.lock();
        let due = now.saturating_sub(budget.told_at) >= CLIENT_LINES_TOLD_EVERY;
        if !due || budget.left_out == LeftOut::default() {
            return None;
        }
        budget.told_at = now;
        Some(std::mem::take(&mut budget.left_out))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn allowance_gives_what_is_free_and_then_one_at_a_time() {
        let mut allowance = Allowance::default();
        let mut taken = |at: Duration| (0..9).filter(|_| allowance.take(3, SECOND, at)).count();
        assert_eq!(taken(SECOND), 3);
        assert_eq!(taken(SECOND), 0);
        assert_eq!(taken(SECOND * 5 / 2), 1);
        assert_eq!(taken(SECOND * 3), 1, "half a second is not lost");
        assert_eq!(taken(SECOND * 100), 3);
    }

    #[test]
    fn storm_is_cut_short_and_counted_and_hides_no_refusal() {
        let collector =
            tracing_subscriber::fmt().with_max_level(Level::INFO).with_writer(std::io::sink).finish();
        tracing::subscriber::with_default(collector, || {
            let log = ClientLog::default();
            let who = Who { client_id: Some("c"), ..Who::default() };
            let start = SECOND * 20;
            assert_eq!(log.left_out(start), None);
            for _ in 0..10_000 {
                log.connected(who, start);
                log.ended(who, "client", "it said so", true, start);
            }
            log.refused(who, "refused", "it may not", start);
            let left_out = log.left_out(start).unwrap();
            assert_eq!(left_out.connects + left_out.ends, 20_000 - u64::from(CLIENT_LINES_AT_ONCE));
            assert_eq!(left_out.refusals, 0);
            log.connected(who, start);
            assert_eq!(log.left_out(start + SECOND), None, "not every second");
            assert_eq!(
                log.left_out(start + CLIENT_LINES_TOLD_EVERY).map(|left_out| left_out.connects),
                Some(1)
            );
        });
    }
}
