//! The role of a site, as its control group has agreed on it.
//!
//! Owns: [`Standing`] and its transitions. Does not: wait, vote or grant leases; the node does, and then proposes a command.
//! Invariants: the term never goes back; a command names the term or fill that it was made for, so a late one is refused.
//! See: docs/decisions/0063-second-site.md.

use quorate_codec::Text;

use super::Start;
use crate::ids::{FillId, Incarnation, SiteId, SiteTerm, Timestamp};
use crate::{fields, variants};

const OVERTAKEN: &str = "the site's role has changed in the meantime";

/// What a site is doing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Role {
    /// It was founded as one of two sites, and has never served.
    New,
    /// It replaces its state with the active site's.
    Filling,
    /// It follows the active site.
    Standby,
    /// It has the arbiter's vote, and waits for the old site's lease to end.
    Promoting,
    /// Its groups begin a reign, control last.
    Taking(Start),
    /// It serves clients while it has a lease.
    Active,
    /// It takes no more messages, and waits for the standby to catch up. It can still return to [`Role::Active`].
    Pausing,
    /// It has ended its reign and voted for the other site, which has yet to take over.
    Handed,
    /// It has met a higher term, and may hold messages that the other site lacks.
    Fenced,
}

/// The other site.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Partner {
    /// Its identity.
    pub id: SiteId,
    /// Its name.
    pub name: Text,
}

/// Counts how often acknowledgements have begun or ceased to wait for the standby, so that a late rule never replaces a newer one.
/// Only a planned switch carries it into the next reign.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Debug)]
pub struct MirrorEpoch(pub u64);

/// What a site has agreed on about itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Standing {
    /// What it is doing.
    pub role: Role,
    /// Since when, in control's time.
    pub since: Timestamp,
    /// The highest term that it has met or voted in.
    pub term: SiteTerm,
    /// The only site that it follows, feeds or heeds.
    pub partner: Option<Partner>,
    /// The active site needs a lease, so a promotion is fenced.
    pub is_arbitrated: bool,
    /// Whether the groups are to wait for the standby.
    pub mirror: MirrorEpoch,
    /// They all do, and the standby has what they acknowledged before: a promotion loses nothing.
    pub is_mirrored: bool,
    /// Its last fill.
    pub fill: FillId,
    /// As a standby it has everything that was committed before this moment. It outlasts a restart.
    pub complete_at: CompleteAt,
    /// Only higher incarnations serve.
    pub floor: Incarnation,
}

/// One moment by two clocks, because either can make it look too recent.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct CompleteAt {
    /// In control's time.
    pub time: Timestamp,
    /// Milliseconds since 1970, once control's leader has read them from its wall clock.
    pub wall_ms: Option<u64>,
}

impl From<Timestamp> for CompleteAt {
    fn from(time: Timestamp) -> CompleteAt {
        CompleteAt { time, wall_ms: None }
    }
}

/// A change of a site's [`Standing`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SiteCommand {
    /// Becomes the first active site.
    Begin,
    /// The active site accepts a standby.
    Pair(Partner),
    /// The active site gives its standby up.
    Leave,
    /// Sets [`Standing::is_arbitrated`].
    Arbitrate {
        /// The present term.
        term: SiteTerm,
        /// The new value.
        on: bool,
    },
    /// Turns [`Standing::mirror`] on or off.
    Mirror(bool),
    /// The standby has this epoch in every group. Sets [`Standing::is_mirrored`].
    Mirrored(MirrorEpoch),
    /// Begins a fill.
    Fill {
        /// The role that was seen.
        from: Role,
        /// The one after the last.
        fill: FillId,
        /// The active site.
        partner: Partner,
        /// Its term.
        term: SiteTerm,
    },
    /// Every group has the state of this fill.
    Filled(FillId),
    /// Sets [`Standing::complete_at`].
    Complete(CompleteAt),
    /// Begins a planned switch in this term.
    Pause(SiteTerm),
    /// Calls it off.
    Resume(SiteTerm),
    /// The arbiter has voted for this site in this term.
    Promote(SiteTerm),
    /// The other site acknowledges nothing any more: the groups may begin this term.
    Take {
        /// The new term.
        term: SiteTerm,
        /// Planned or not.
        start: Start,
        /// An operator has vouched for it in place of an arbiter.
        is_forced: bool,
    },
    /// The other site or the arbiter is in this term, and this site cannot follow it there or has not yet.
    Outranked(SiteTerm),
}

variants!(Role {
    0 => New, 1 => Filling, 2 => Standby, 3 => Promoting, 4 => Taking(start), 5 => Active, 6 => Pausing, 7 => Handed, 8 => Fenced,
});
fields!(Partner { id, name });
fields!(CompleteAt { time, wall_ms });
fields!(Standing {
    role,
    since,
    term,
    partner,
    is_arbitrated,
    mirror,
    is_mirrored,
    fill,
    complete_at,
    floor
});
variants!(SiteCommand {
    0 => Begin,
    1 => Pair(partner),
    2 => Leave,
    3 => Arbitrate { term, on },
    4 => Fill { from, fill, partner, term },
    5 => Filled(fill),
    6 => Complete(at),
    7 => Pause(term),
    8 => Resume(term),
    9 => Promote(term),
    10 => Take { term, start, is_forced },
    11 => Outranked(term),
    12 => Mirror(on),
    13 => Mirrored(epoch),
});

impl Role {
    /// Whether the site serves clients in this role, given a lease.
    #[must_use]
    pub fn serves(self) -> bool {
        matches!(self, Role::Active | Role::Pausing)
    }
}

impl MirrorEpoch {
    /// Whether acknowledgements wait.
    #[must_use]
    pub fn is_on(self) -> bool {
        self.0 % 2 == 1
    }
}

impl Standing {
    /// The standing of a site that has never served.
    pub(crate) fn new() -> Standing {
        Standing {
            role: Role::New,
            since: Timestamp(0),
            term: SiteTerm(0),
            partner: None,
            is_arbitrated: false,
            mirror: MirrorEpoch::default(),
            is_mirrored: false,
            fill: FillId(0),
            complete_at: CompleteAt::default(),
            floor: Incarnation(0),
        }
    }

    /// Whether the other site may be promoted against this one's will, so that serving needs a lease.
    #[must_use]
    pub fn needs_lease(&self) -> bool {
        self.is_arbitrated && self.partner.is_some()
    }

    fn mirroring(self, on: bool) -> Standing {
        if self.mirror.is_on() == on {
            return self;
        }
        Standing { mirror: MirrorEpoch(self.mirror.0 + 1), is_mirrored: false, ..self }
    }

    /// The standing after a command, or why it is refused.
    pub(crate) fn after(&self, command: SiteCommand, now: Timestamp) -> Result<Standing, &'static str> {
        let same = self.clone();
        let with = |role, term| Standing { role, term, since: now, ..self.clone() };
        let may_be_promoted =
            !matches!(self.role, Role::New | Role::Filling | Role::Pausing | Role::Taking(_));
        Ok(match (command, self.role) {
            (SiteCommand::Begin, Role::New) => with(Role::Active, SiteTerm(1)),
            (SiteCommand::Pair(partner), Role::Active) => match &self.partner {
                Some(known) if known.id != partner.id => return Err("the site has another standby"),
                // A standby that asks for a fill has nothing to confirm.
                Some(_) | None => Standing { partner: Some(partner), ..same.mirroring(false) },
            },
            (SiteCommand::Leave, Role::Active) => {
                Standing { partner: None, is_arbitrated: false, ..same.mirroring(false) }
            }
            (SiteCommand::Mirror(on), Role::Active) if self.partner.is_some() => same.mirroring(on),
            (SiteCommand::Mirrored(epoch), Role::Active) if epoch == self.mirror && epoch.is_on() => {
                Standing { is_mirrored: true, ..same }
            }
            (SiteCommand::Arbitrate { term, on }, _) if term == self.term => {
                Standing { is_arbitrated: on, ..same }
            }
            (
                SiteCommand::Fill { from, fill, partner, term },
                Role::New | Role::Filling | Role::Standby | Role::Fenced,
            ) if from == self.role && fill.0 == self.fill.0 + 1 => {
                let since = if from == Role::Filling { self.since } else { now };
                Standing { partner: Some(partner), fill, since, ..with(Role::Filling, term.max(self.term)) }
            }
            // The cut is not older than the fill's beginning.
            (SiteCommand::Filled(fill), Role::Filling) if fill == self.fill => {
                Standing { complete_at: self.since.into(), ..with(Role::Standby, self.term) }
            }
            (SiteCommand::Complete(at), _) => {
                // A wall clock that was far ahead must not outlast its correction.
                Standing {
                    complete_at: CompleteAt { time: at.time.max(self.complete_at.time), ..at },
                    ..same
                }
            }
            (SiteCommand::Pause(term), Role::Active) if term == self.term && self.partner.is_some() => {
                with(Role::Pausing, term)
            }
            (SiteCommand::Resume(term), Role::Pausing) if term == self.term => with(Role::Active, term),
            (SiteCommand::Promote(term), _) if may_be_promoted && term > self.term => {
                with(Role::Promoting, term)
            }
            (SiteCommand::Take { term, start: Start::Planned, .. }, Role::Standby) if term > self.term => {
                with(Role::Taking(Start::Planned), term)
            }
            (SiteCommand::Take { term, start: Start::Unplanned, is_forced: false }, Role::Promoting)
                if term == self.term =>
            {
                with(Role::Taking(Start::Unplanned), term)
            }
            (SiteCommand::Take { term, start: Start::Unplanned, is_forced: true }, _)
                if may_be_promoted && term > self.term =>
            {
                Standing { is_arbitrated: false, ..with(Role::Taking(Start::Unplanned), term) }
            }
            (SiteCommand::Outranked(term), Role::Filling | Role::Standby | Role::Fenced) => {
                Standing { term: term.max(self.term), ..same }
            }
            // An equal term counts too: two sites without an arbiter may both have been forced into it.
            (SiteCommand::Outranked(term), role) if role != Role::New && term >= self.term => {
                with(Role::Fenced, term)
            }
            _ => return Err(OVERTAKEN),
        })
    }
}
