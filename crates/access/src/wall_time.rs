//! Calendar time, at which credentials, tokens and bans end.
//!
//! Does not: read a clock. Operators and token issuers give ends as dates, so replicated elapsed time cannot express them.

/// Seconds since 1970-01-01 00:00 UTC.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct WallTime(pub u64);

impl WallTime {
    /// The end of something that does not end.
    pub const NEVER: WallTime = WallTime(u64::MAX);
}
