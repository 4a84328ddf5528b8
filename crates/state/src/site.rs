//! What a group replicates about a second site: which entries both sites share, and who may write them.
//!
//! Owns: the steps that a leader puts into an entry's context, and what an entry needs of other groups.
//! Does not: decide when; `Standing` says what the site is to do, and the node does it.
//! Invariants: the state of a group refers to *positions*, which are equal on both sites; only `places` knows the indexes of
//! this site's log. A followed entry is applied once, without a gap, and only in the reign that it was written in.
//! Spec: contract D17. See: docs/decisions/0063-second-site.md, docs/formats/site.md.

pub(crate) mod apply;
mod fill;
mod origin;
mod places;
mod rest;
mod standing;
#[cfg(test)]
mod tests;
pub(crate) mod trail;

use bytes::Bytes;

use crate::command::LeaderCommand;
use crate::config::SessionLimits;
use crate::control::History;
use crate::entry::{BatchView, Item};
use crate::ids::{FillId, GroupId, Incarnation, LogIndex, SiteTerm, StreamId, StreamSeq, Timestamp};
use crate::limits::INCARNATIONS_PER_SITE_TERM;
use crate::{fields, variants};

pub(crate) use fill::Arrived;
pub use fill::FillPiece;
pub use origin::Origin;
pub use places::Location;
pub use rest::{RestMessage, RestReader};
pub use standing::{CompleteAt, MirrorEpoch, Partner, Role, SiteCommand, Standing};

/// How a reign began.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum Start {
    /// No other site was active before: the nodes and their connections stay.
    #[default]
    First,
    /// The other site ended its reign, and this one had all of it.
    Planned,
    /// The other site was lost, perhaps with entries. A new history begins.
    Unplanned,
}

/// The time in which one site writes a group's entries.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Reign {
    /// Its term.
    pub term: SiteTerm,
    /// How it began.
    pub start: Start,
    /// The term of the reign before.
    pub parent: SiteTerm,
    /// The last position of that reign.
    pub cut: LogIndex,
    /// Its site has written its last entry.
    pub ended: bool,
}

/// The first or the last entry of a reign.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Turn {
    /// The reign begins. The entry's data holds [`LeaderCommand::Takeover`].
    Take(Start),
    /// The reign ends.
    Yield,
}

/// An entry of the shared history, as it travels between sites.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SharedEntry {
    /// Its reign.
    pub term: SiteTerm,
    /// Set if it begins or ends that reign.
    pub turn: Option<Turn>,
    /// With control's [`Turn::Take`]: the new active site's own part of control after the entry. Otherwise empty.
    pub opening: Bytes,
    /// The entry's data, verbatim.
    pub data: Bytes,
}

/// The context of an entry that concerns sites.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Step {
    /// This site begins or ends a reign.
    Turn {
        /// The reign.
        term: SiteTerm,
        /// Which of the two.
        turn: Turn,
    },
    /// The data is that of a [`SharedEntry`] of the other site.
    Follow {
        /// Where it stands in the shared history.
        position: LogIndex,
        /// See [`SharedEntry::term`].
        term: SiteTerm,
        /// See [`SharedEntry::turn`].
        turn: Option<Turn>,
        /// See [`SharedEntry::opening`].
        opening: Bytes,
    },
    /// The data is a [`FillPiece`].
    Fill {
        /// The fill.
        fill: FillId,
        /// Counts the group's pieces from 0, which drops its state.
        number: u64,
    },
}

/// What the first entry of a reign does to a group, on both sites alike.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Takeover {
    /// The reign.
    pub term: SiteTerm,
    /// How it begins.
    pub start: Start,
    /// How long the wills of the old site's connections wait for their clients.
    pub return_ms: u64,
    /// The old site has acknowledged nothing that this one lacks.
    pub is_whole: bool,
    /// The session limits in force. A standby that was founded with other ones must not apply its own.
    pub limits: SessionLimits,
    /// For control, with [`Start::Unplanned`]: the new history, and each partition's last position in the old one.
    pub history: Option<(History, Vec<LogIndex>)>,
}

/// Where a group's entries come from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mode {
    /// This site writes them.
    Writing,
    /// The other site does. A partition ignores any others.
    Following,
    /// The state is on its way, and has so many pieces.
    Filling(u64),
}

/// How far a group is in the shared history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Progress {
    /// Where its entries come from.
    pub mode: Mode,
    /// The fill that its state comes from; 0 for none.
    pub fill: FillId,
    /// The reign of its last entry.
    pub reign: Reign,
    /// Its last entry.
    pub position: LogIndex,
    /// Bytes of all shared entries so far.
    pub bytes: u64,
    /// The stamp of its last entry.
    pub time: Timestamp,
    /// Whether its answers wait for the standby.
    pub mirror: MirrorEpoch,
}

/// What another group must have done before an entry can be followed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    /// It has made the commands that the entry takes from it, up to here.
    Made(GroupId, StreamSeq),
    /// It has taken the commands that the entry forgets, up to here.
    Taken(GroupId, StreamSeq),
}

variants!(Start { 0 => First, 1 => Planned, 2 => Unplanned });
fields!(Reign { term, start, parent, cut, ended });
variants!(Turn { 0 => Take(start), 1 => Yield });
fields!(SharedEntry { term, turn, opening, data });
variants!(Step { 1 => Turn { term, turn }, 2 => Follow { position, term, turn, opening }, 3 => Fill { fill, number } });
fields!(Takeover { term, start, return_ms, is_whole, limits, history });
variants!(Mode { 0 => Writing, 1 => Following, 2 => Filling(pieces) });
fields!(Progress { mode, fill, reign, position, bytes, time, mirror });

impl SiteTerm {
    /// The term after this one.
    #[must_use]
    pub fn next(self) -> SiteTerm {
        SiteTerm(self.0.saturating_add(1))
    }

    /// Nodes serve in this term with higher incarnations, and have served before it with lower ones. Both sites number their
    /// nodes from 1, so only the incarnation tells their streams and connections apart.
    #[must_use]
    pub fn incarnation_floor(self) -> Incarnation {
        Incarnation(self.0.saturating_sub(1).saturating_mul(INCARNATIONS_PER_SITE_TERM))
    }
}

impl Reign {
    /// Whether an entry of this term and turn may be followed next.
    #[must_use]
    pub fn is_continued_by(&self, term: SiteTerm, turn: Option<Turn>) -> bool {
        match turn {
            Some(Turn::Take(start)) => start == Start::Planned && self.ended && term == self.term.next(),
            Some(Turn::Yield) | None => !self.ended && term == self.term,
        }
    }
}

/// What other groups must have done before this entry fits their states.
pub fn needs(data: &Bytes) -> impl Iterator<Item = Need> {
    let items = BatchView::new(data).into_iter().flat_map(BatchView::items);
    items.filter_map(|item| match item.ok()? {
        Item::Segment(segment) => match segment.stream {
            StreamId::Group(from) => Some(Need::Made(from, segment.last())),
            StreamId::Node(..) => None,
        },
        Item::Leader(LeaderCommand::OutboxApplied { to, seq }) => Some(Need::Taken(to, seq)),
        Item::Leader(
            LeaderCommand::Tick
            | LeaderCommand::NodeLost { .. }
            | LeaderCommand::Takeover(_)
            | LeaderCommand::Mirror(_),
        ) => None,
    })
}
