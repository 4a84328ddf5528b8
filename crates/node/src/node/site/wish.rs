//! What an operator or the shell asks of a site, and why it is refused.
//!
//! Owns: the checks before a command goes to control, and the request for the arbiter's vote.
//! Invariants: a wish that is refused has changed nothing; each refusal says what to do.

use core::time::Duration;

use quorate_state::site::{Partner, Role, SiteCommand, Standing, Start};
use quorate_state::{CONTROL, Command, FillId, SiteId, SiteTerm};

use super::{ArbiterState, Node};
use crate::action::Action;
use crate::node::OperationNumber;
use crate::node::clients::Op;
use crate::site::{Answer, Ask, SiteMessage, SitePeer, Want, millis};

const FORCE: &str = "if you are sure that it is off and stays off, add --old-site-is-off";

/// Something that is asked of a site. It is answered when control has recorded it; the change of role goes on from there.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Wish {
    /// Hand over to the standby.
    Switch,
    /// Take over from a site that is lost.
    Promote {
        /// The operator vouches that the other site is off.
        is_forced: bool,
    },
    /// Drop this fenced site's state, and follow the active one.
    Rejoin,
    /// Give the standby up.
    Leave {
        /// The operator vouches that the standby will never be promoted.
        is_forced: bool,
    },
    /// Accept a cluster as the standby, before it is sent a cut.
    Pair(SiteId),
    /// Begin this fill, for a cut that was asked for since the site is filling. Only one asker gets each number.
    BeginFill(FillId),
    /// All groups have this fill.
    EndFill(FillId),
}

impl Node {
    /// The command that a wish would become; `None` if it needs the arbiter's vote first.
    ///
    /// # Errors
    /// Why it is refused, and what to do.
    pub fn site_command(&self, wish: Wish) -> Result<Option<SiteCommand>, String> {
        let ours = self
            .standing()
            .ok_or("this cluster is not a site: add [site] to the configuration of every node")?;
        if !self.lease.is_member(self.now) {
            return Err("this node has no quorum at its own site: see `quorate status`".to_owned());
        }
        let command = match wish {
            Wish::Switch => self.switch(ours)?,
            Wish::Promote { is_forced } => return self.promote(ours, is_forced),
            Wish::Rejoin => self.active_to_rejoin()?,
            Wish::Leave { is_forced } => self.leave_standby(ours, is_forced)?,
            Wish::Pair(id) => self.pair(ours, id)?,
            Wish::BeginFill(fill) => {
                let partner = ours.partner.clone().ok_or("the site has no partner")?;
                SiteCommand::Fill { from: Role::Filling, fill, partner, term: ours.term }
            }
            Wish::EndFill(fill) => SiteCommand::Filled(fill),
        };
        Ok(Some(command))
    }

    pub(in crate::node) fn take_wish(&mut self, number: OperationNumber, wish: Wish) {
        match self.site_command(wish) {
            Ok(Some(command)) => drop(self.push(CONTROL, &Command::Site(command), Op::Operation(number))),
            Ok(None) => self.ask_vote(Duration::ZERO, Some(number)),
            Err(why) => self.actions.push_back(Action::Operated { number, outcome: Err(why) }),
        }
    }

    /// Why the cluster must not change to a level because of its standby.
    pub fn standby_refusal(&self, level: u32) -> Option<String> {
        let name = &self.standing()?.partner.as_ref()?.name;
        match self.other_now() {
            None => Some(format!(
                "the standby {name} cannot be reached, and must be upgraded first: see `quorate site status`"
            )),
            Some(other) if other.report.level < level => Some(format!(
                "a node of the standby {name} does not speak level {level}: upgrade the standby first"
            )),
            Some(_) => None,
        }
    }

    pub(super) fn ask_vote(&mut self, quiet_min: Duration, waiting: Option<OperationNumber>) {
        let (number, term) = (self.site.lease.next_number(), self.next_term());
        self.site.steering.vote = Some((number, term, waiting));
        self.site.steering.vote_asked_at = self.now;
        let ask = Ask { number, term, partner: self.partner(), want: Want::Vote(millis(quiet_min)) };
        self.send_site(SitePeer::Arbiter, SiteMessage::Ask(ask));
    }

    pub(super) fn vote_answered(&mut self, answer: Answer) {
        let Some((_, term, waiting)) =
            self.site.steering.vote.take_if(|(number, ..)| *number == answer.number)
        else {
            return;
        };
        if answer.is_granted {
            self.push(
                CONTROL,
                &Command::Site(SiteCommand::Promote(term)),
                waiting.map_or(Op::Quiet, Op::Operation),
            );
        } else if let Some(number) = waiting {
            let why =
                "the arbiter has voted for the other site in the meantime: see `quorate site status` there";
            self.actions.push_back(Action::Operated { number, outcome: Err(why.to_owned()) });
        }
    }

    /// The command with which a fenced site follows the active one.
    pub(super) fn active_to_rejoin(&self) -> Result<SiteCommand, String> {
        if self.role() != Some(Role::Fenced) {
            return Err("only a fenced site rejoins: see `quorate site status`".to_owned());
        }
        let why = "the other site is not active, or cannot be reached: wait for it, or run `quorate site promote` here";
        self.fill_command().ok_or_else(|| why.to_owned())
    }

    /// A term above all that this node knows.
    fn next_term(&self) -> SiteTerm {
        let theirs = self.site.other.as_ref().map(|other| other.standing.term);
        let arbiters = self.site.lease.arbiter.and_then(|(answer, _)| answer.term);
        self.standing().map(|ours| ours.term).max(theirs).max(arbiters).unwrap_or_default().next()
    }

    fn switch(&self, ours: &Standing) -> Result<SiteCommand, String> {
        match (ours.role, &ours.partner) {
            (Role::Pausing, _) => Err("a switch is under way: see `quorate site status`".to_owned()),
            (Role::Active, None) => Err("this site has no standby: see docs/operations/sites.md".to_owned()),
            (Role::Active, Some(partner)) => match self.other_now().map(|other| other.standing.role) {
                Some(Role::Standby) => Ok(SiteCommand::Pause(ours.term)),
                Some(_) => Err(format!("{} is not a standby yet: see `quorate site status` there", partner.name)),
                None => Err(format!("{} cannot be reached: see `quorate site status`", partner.name)),
            },
            _ => Err("this site is not active: switch at the active site, or run `quorate site promote` if that is lost".to_owned()),
        }
    }

    fn promote(&self, ours: &Standing, is_forced: bool) -> Result<Option<SiteCommand>, String> {
        let other =
            self.other_now().filter(|other| other.standing.role.serves() && other.standing.partner.is_some());
        if let Some(name) = other.map(|other| &other.report.name) {
            return Err(format!(
                "{name} is active and can be reached: run `quorate site switch` there, which loses nothing"
            ));
        }
        let arbiter = self.arbiter_state();
        let refusal = match ours.role {
            Role::New => return Ok(Some(SiteCommand::Begin)),
            Role::Filling => {
                return Err(
                    "this site is being filled, and has no whole state: restore a backup instead".to_owned()
                );
            }
            Role::Active | Role::Pausing if self.lease.holds(self.now) => {
                return Err("this site is active already".to_owned());
            }
            Role::Pausing | Role::Taking(_) => {
                return Err("a switch is under way: see `quorate site status`".to_owned());
            }
            _ if is_forced => {
                return Ok(Some(SiteCommand::Take {
                    term: self.next_term(),
                    start: Start::Unplanned,
                    is_forced,
                }));
            }
            _ if !ours.is_arbitrated || arbiter == ArbiterState::None => "no arbiter fences the other site",
            _ if arbiter == ArbiterState::Down => {
                "the arbiter cannot be reached, so nothing fences the other site"
            }
            _ if arbiter == ArbiterState::Unbound => {
                "the arbiter has no record of these sites, so nothing fences the other site"
            }
            _ => return Ok(None),
        };
        Err(format!("{refusal}: {FORCE}"))
    }

    fn leave_standby(&self, ours: &Standing, is_forced: bool) -> Result<SiteCommand, String> {
        match (ours.role, &ours.partner) {
            (Role::Active, None) => Err("this site has no standby".to_owned()),
            // A site without a standby needs no lease, and no message to the standby is certain to arrive.
            (Role::Active, Some(Partner { name, .. })) if !is_forced => Err(format!(
                "{name} could still be promoted, and nothing would fence this site: stop it for good, then add --standby-is-gone"
            )),
            (Role::Active, Some(_)) => Ok(SiteCommand::Leave),
            _ => Err("this site is not active: leave at the active site".to_owned()),
        }
    }

    fn pair(&self, ours: &Standing, id: SiteId) -> Result<SiteCommand, String> {
        let has_begun =
            self.all_progress().is_some_and(|all| all.iter().all(|group| group.reign.term == ours.term));
        match self.other_now().filter(|other| other.id == id && other.standing.role == Role::Filling) {
            Some(other) if has_begun => {
                Ok(SiteCommand::Pair(Partner { id, name: other.report.name.clone() }))
            }
            Some(_) | None => {
                Err(self.site_trouble().unwrap_or_else(|| "the active site is not ready yet".to_owned()))
            }
        }
    }
}
