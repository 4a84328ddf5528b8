//! Messages between sites, and between the nodes of one site about them.
//!
//! Owns: their fields and bytes. Invariants: any message may be lost with its link; none is repeated or overtaken on one link.
//! See: docs/formats/site.md.

use bytes::Bytes;
use quorate_codec::Text;
use quorate_state::command::AdvertisedListener;
use quorate_state::site::{Progress, Reign, SharedEntry, Standing};
use quorate_state::{FillId, GroupId, Incarnation, LogIndex, SiteId, SiteTerm, StreamSeq, fields, variants};

/// A message on a link that leaves the site.
#[derive(Clone, PartialEq, Debug)]
pub enum SiteMessage {
    /// Each node to each node of the other site, every `SITE_REPORT_EVERY`, or in answer to a standby's.
    Report(Box<Report>),
    /// A standby's leader wants the entries that follow its state, from now on.
    Fetch {
        /// The group.
        group: GroupId,
        /// Its state.
        after: Progress,
    },
    /// The receiver is to stop sending this group's entries.
    Stop(GroupId),
    /// Consecutive committed entries.
    Entries {
        /// The group.
        group: GroupId,
        /// The position of the first.
        first: LogIndex,
        /// The entries.
        entries: Vec<SharedEntry>,
    },
    /// This node does not have the entries that were fetched.
    Gone(GroupId),
    /// The standby's quorum has a group up to here.
    Confirm {
        /// The group.
        group: GroupId,
        /// Its state.
        progress: Progress,
    },
    /// To a voter.
    Ask(Ask),
    /// From a voter.
    Answer(Answer),
}

/// What a node knows of its site.
#[derive(Clone, PartialEq, Debug)]
pub struct Report {
    /// The site's name.
    pub name: Text,
    /// Its number of partitions.
    pub partitions: u32,
    /// The highest level that all its nodes speak.
    pub level: u32,
    /// Its standing and control's reign, from the node that leads control.
    pub standing: Option<(Standing, Reign)>,
    /// The sender's clock, in milliseconds.
    pub at_ms: u64,
    /// The last `at_ms` that the sender had from the receiver: this report is younger.
    pub echo_ms: Option<u64>,
    /// The sender may acknowledge.
    pub serves: bool,
    /// A standby's lag.
    pub lag_ms: Option<u64>,
    /// Where clients reach the sender.
    pub listeners: Vec<AdvertisedListener>,
    /// The groups that the sender leads. Where it writes, `time` is the group's present time.
    pub groups: Vec<(GroupId, Progress)>,
}

/// What a site wants of a voter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Want {
    /// Only its answer.
    Nothing,
    /// A lease in the term.
    Lease,
    /// The arbiter's vote in the term, if it has given no lease for so many milliseconds.
    Vote(u64),
}

/// A request to a voter.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ask {
    /// Echoed.
    pub number: u64,
    /// The term that the site is in, or wants a vote in.
    pub term: SiteTerm,
    /// The site's partner, unless the sender's knowledge may be stale.
    pub partner: Option<SiteId>,
    /// What it wants.
    pub want: Want,
}

/// A voter's answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Answer {
    /// Of the request.
    pub number: u64,
    /// The voter's term; `None` if it does not vote for this site.
    pub term: Option<SiteTerm>,
    /// Whether the site has what it wanted.
    pub is_granted: bool,
    /// For how long the voter has given no lease.
    pub quiet_ms: u64,
}

/// How far a group is with the commands between groups: what the gate needs to know of it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Marks {
    /// Its state.
    pub progress: Progress,
    /// By group: the last command that it has made for that group, and the last that it has taken from it. Zeros are left out.
    pub commands: Vec<(GroupId, (StreamSeq, StreamSeq))>,
}

/// A message between the nodes of one site.
#[derive(Clone, PartialEq, Debug)]
pub enum Word {
    /// From a group's leader to the nodes without a replica.
    Marks {
        /// The group.
        group: GroupId,
        /// How far it is.
        marks: Marks,
    },
    /// As `PeerMessage::LeaseGrant`, but the node must not serve clients on it.
    Member {
        /// The incarnation that asked.
        incarnation: Incarnation,
        /// Its request.
        number: u64,
    },
    /// The leader of control has renewed the site's lease, which lasts so many milliseconds.
    Leased(u64),
    /// The sender has not heard the leader of control for a while, so that leader's clock may have stood still.
    Doubt(u64),
    /// The leader has given up the site's lease since it got that doubt.
    Assured(u64),
    /// A piece of a fill, for the group's leader.
    Piece {
        /// The group.
        group: GroupId,
        /// The fill.
        fill: FillId,
        /// The piece's number.
        number: u64,
        /// An encoded `FillPiece`.
        data: Bytes,
    },
    /// Asks a partition's leader for entries that the other site lacks.
    ReadRest {
        /// The operation.
        number: u64,
        /// The partition.
        group: GroupId,
        /// The position before the first.
        after: LogIndex,
    },
    /// The data of the next entries; empty behind the last, and `None` if the log has lost them.
    Rest {
        /// The operation.
        number: u64,
        /// The entries.
        entries: Option<Vec<Bytes>>,
        /// The partition's present time, in milliseconds.
        time_ms: u64,
    },
}

variants!(SiteMessage {
    1 => Report(report),
    2 => Fetch { group, after },
    3 => Stop(group),
    4 => Entries { group, first, entries },
    5 => Gone(group),
    6 => Confirm { group, progress },
    7 => Ask(ask),
    8 => Answer(answer),
});
fields!(Report { name, partitions, level, standing, at_ms, echo_ms, serves, lag_ms, listeners, groups });
variants!(Want { 0 => Nothing, 1 => Lease, 2 => Vote(quiet_ms) });
fields!(Ask { number, term, partner, want });
fields!(Answer { number, term, is_granted, quiet_ms });
fields!(Marks { progress, commands });
variants!(Word {
    1 => Marks { group, marks },
    2 => Member { incarnation, number },
    3 => Leased(left_ms),
    4 => Doubt(number),
    5 => Assured(number),
    6 => Piece { group, fill, number, data },
    7 => ReadRest { number, group, after },
    8 => Rest { number, entries, time_ms },
});
