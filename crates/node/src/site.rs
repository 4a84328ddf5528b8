//! What two sites and their arbiter say to each other, and the parts of that which need no node.
//!
//! Owns: the settings of a site, and who is at the other end of a link. Does not: act; `Node` and [`Arbiter`] do.
//! Spec: contract D17. See: docs/decisions/0063-second-site.md.

mod arbiter;
pub(crate) mod lag;
mod message;

use core::time::Duration;

use quorate_codec::Text;
use quorate_state::{NodeId, SiteId};

pub use arbiter::{Arbiter, Ballot};
pub use message::{Answer, Ask, Marks, Report, SiteMessage, Want, Word};

/// The settings of `[site]` that the node needs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SiteConfig {
    /// The site's name.
    pub name: Text,
    /// An arbiter is configured.
    pub has_arbiter: bool,
    /// Acknowledgements are to wait for the standby.
    pub waits_for_both: bool,
    /// A standby promotes itself when neither it nor the arbiter has heard the active site for so long.
    pub automatic: Option<Duration>,
    /// How long the wills of the old site's connections wait for their clients.
    pub return_time: Duration,
}

/// The other end of a link that leaves the site.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum SitePeer {
    /// A node of another cluster.
    Node(SiteId, NodeId),
    /// The arbiter.
    Arbiter,
}

/// A span or a moment in milliseconds, as it is told.
pub(crate) fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
