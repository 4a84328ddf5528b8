//! The third voter of two sites.
//!
//! Owns: its [`Ballot`], and when it last gave a lease. Does not: store; the caller makes a changed ballot durable before it answers.
//! Invariants: one vote in a term, and no lease in a lower one; after a start it counts as having just given a lease; without a
//! ballot it gives nothing until both sites have told it their terms, so a lost file cannot revive an old one.
//! Limits: `ARBITER_CLAIMS_MAX`. See: docs/decisions/0063-second-site.md.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_state::{SiteId, SiteTerm};

use super::message::{Answer, Ask, Want};
use super::millis;
use crate::limits::{ARBITER_CLAIM_KEPT, ARBITER_CLAIMS_MAX};

/// All that an arbiter must remember.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ballot {
    /// The two sites, in order.
    pub sites: [SiteId; 2],
    /// The highest term that it has met.
    pub term: SiteTerm,
    /// The site that has its vote in that term.
    pub vote: Option<SiteId>,
}

/// A site has named its partner.
#[derive(Clone, Copy, Debug)]
struct Claim {
    partner: SiteId,
    term: SiteTerm,
    at: Duration,
}

/// An arbiter.
#[derive(Debug)]
pub struct Arbiter {
    ballot: Option<Ballot>,
    leased_at: Duration,
    claims: BTreeMap<SiteId, Claim>,
}

impl Arbiter {
    /// An arbiter that starts now with what it has stored.
    pub fn new(ballot: Option<Ballot>, now: Duration) -> Arbiter {
        Arbiter { ballot, leased_at: now, claims: BTreeMap::new() }
    }

    /// What must be durable before the last answer leaves.
    pub fn ballot(&self) -> Option<Ballot> {
        self.ballot
    }

    /// Answers a site.
    pub fn answer(&mut self, from: SiteId, ask: Ask, now: Duration) -> Answer {
        let Ask { number, term, partner, want } = ask;
        if let (Some(partner), Want::Nothing | Want::Lease) = (partner, want) {
            self.note_claim(from, Claim { partner, term, at: now });
        }
        let quiet_ms = millis(now.saturating_sub(self.leased_at));
        let is_theirs = |ballot: &&mut Ballot| {
            ballot.sites.contains(&from) && partner.is_none_or(|partner| ballot.sites.contains(&partner))
        };
        let Some(ballot) = self.ballot.as_mut().filter(is_theirs) else {
            return Answer { number, term: None, is_granted: false, quiet_ms };
        };
        let is_granted = match want {
            Want::Nothing => false,
            Want::Lease => term >= ballot.term,
            Want::Vote(_) if term == ballot.term => ballot.vote == Some(from),
            Want::Vote(quiet_ms_min) => term > ballot.term && quiet_ms >= quiet_ms_min,
        };
        match want {
            Want::Vote(_) if is_granted => (ballot.term, ballot.vote) = (term, Some(from)),
            Want::Nothing | Want::Lease if term > ballot.term && partner.is_some() => {
                (ballot.term, ballot.vote) = (term, None);
            }
            Want::Nothing | Want::Lease | Want::Vote(_) => {}
        }
        if is_granted && want == Want::Lease {
            self.leased_at = now;
        }
        Answer { number, term: Some(ballot.term), is_granted, quiet_ms }
    }

    /// Two sites that name each other become this arbiter's, unless it has two others.
    fn note_claim(&mut self, from: SiteId, claim: Claim) {
        self.claims.retain(|_, kept| claim.at.saturating_sub(kept.at) < ARBITER_CLAIM_KEPT);
        if self.claims.len() < ARBITER_CLAIMS_MAX {
            self.claims.insert(from, claim);
        }
        let Some(other) = self.claims.get(&claim.partner).filter(|other| other.partner == from) else {
            return;
        };
        let sites = [from.min(claim.partner), from.max(claim.partner)];
        let is_free = self.ballot.is_none_or(|ballot| {
            ballot.sites != sites && ballot.sites.iter().any(|site| sites.contains(site))
        });
        if is_free && from != claim.partner {
            self.ballot = Some(Ballot { sites, term: claim.term.max(other.term), vote: None });
            self.leased_at = claim.at;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EAST: SiteId = SiteId(1);
    const WEST: SiteId = SiteId(2);

    fn ask(
        arbiter: &mut Arbiter,
        (from, partner): (SiteId, SiteId),
        term: u64,
        want: Want,
        at_s: u64,
    ) -> Answer {
        let ask = Ask { number: 0, term: SiteTerm(term), partner: Some(partner), want };
        arbiter.answer(from, ask, Duration::from_secs(at_s))
    }

    fn bound() -> Arbiter {
        Arbiter::new(Some(Ballot { sites: [EAST, WEST], term: SiteTerm(1), vote: None }), Duration::ZERO)
    }

    #[test]
    fn vote_ends_the_leases_of_the_old_term_and_is_given_once() {
        let mut arbiter = bound();
        assert!(ask(&mut arbiter, (EAST, WEST), 1, Want::Lease, 5).is_granted);
        assert!(!ask(&mut arbiter, (WEST, EAST), 2, Want::Vote(30_000), 8).is_granted, "east is alive");
        assert!(
            ask(&mut arbiter, (EAST, WEST), 1, Want::Lease, 9).is_granted,
            "a refused vote changes nothing"
        );
        let vote = ask(&mut arbiter, (WEST, EAST), 2, Want::Vote(0), 10);
        assert_eq!((vote.is_granted, vote.quiet_ms), (true, 1000));
        let lease = ask(&mut arbiter, (EAST, WEST), 1, Want::Lease, 11);
        assert_eq!((lease.is_granted, lease.term), (false, Some(SiteTerm(2))));
        assert!(!ask(&mut arbiter, (EAST, WEST), 2, Want::Vote(0), 12).is_granted);
        assert_eq!(ask(&mut arbiter, (WEST, EAST), 2, Want::Vote(0), 21).quiet_ms, 12_000);
    }

    #[test]
    fn arbiter_without_its_file_gives_nothing_until_both_sites_have_told_their_terms() {
        let mut arbiter = Arbiter::new(None, Duration::ZERO);
        assert_eq!(ask(&mut arbiter, (EAST, WEST), 1, Want::Lease, 1).term, None);
        assert!(!ask(&mut arbiter, (EAST, WEST), 2, Want::Vote(0), 1).is_granted);
        assert!(ask(&mut arbiter, (WEST, EAST), 4, Want::Lease, 2).is_granted);
        assert!(!ask(&mut arbiter, (EAST, WEST), 1, Want::Lease, 3).is_granted);
    }

    #[test]
    fn arbiter_serves_a_new_standby_of_its_site_and_no_other_pair() {
        let (mut arbiter, north, south) = (bound(), SiteId(3), SiteId(4));
        ask(&mut arbiter, (north, south), 1, Want::Nothing, 1);
        assert_eq!(ask(&mut arbiter, (south, north), 1, Want::Lease, 1).term, None);
        ask(&mut arbiter, (north, EAST), 1, Want::Nothing, 2);
        assert!(ask(&mut arbiter, (EAST, north), 1, Want::Lease, 2).is_granted);
        assert!(!ask(&mut arbiter, (WEST, EAST), 2, Want::Vote(0), 20).is_granted, "it was left");
    }
}
