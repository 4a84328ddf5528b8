//! Carrying a site from one role to the next.
//!
//! Owns: what the leader of control proposes about the standing, the first and last entries of reigns, and what each node does
//! about its clients when the role changes. Does not: take operators' wishes; see `wish`.
//! Invariants: every decision is made again from replicated state, so any leader can finish it; a promotion takes over only when
//! neither voter has granted a lease for `SITE_PROMOTION_WAIT`; control begins a reign last.
//! Spec: contract D17. See: docs/decisions/0063-second-site.md.

use core::time::Duration;
use std::collections::BTreeMap;

use quorate_state::control::{History, SITES_LEVEL};
use quorate_state::field::Field;
use quorate_state::hash::stable_hash;
use quorate_state::site::{
    CompleteAt, MirrorEpoch, Mode, Partner, Role, SiteCommand, Standing, Start, Step, Takeover, Turn,
};
use quorate_state::{BatchBuilder, CONTROL, Command, FillId, GroupId, LeaderCommand, SiteTerm, Timestamp};

use super::{Node, leads_to};
use crate::action::Action;
use crate::limits::{
    SITE_CAUGHT_UP, SITE_COMPLETE_EVERY, SITE_PAUSE_GRACE, SITE_PROMOTION_WAIT, SITE_SILENCE,
    SITE_STEER_AGAIN, SITE_SWITCH_TIMEOUT,
};
use crate::node::OperationNumber;
use crate::node::clients::Op;
use crate::site::millis;

#[derive(Default)]
pub(super) struct Steering {
    /// The last command that this node has proposed, and when.
    proposed: Option<(SiteCommand, Duration)>,
    /// When it last proposed a turn or a mirror epoch in each group.
    turned_at: BTreeMap<GroupId, Duration>,
    /// The role that it has acted on.
    role: Option<Role>,
    /// When it could last serve, or was no member of a quorum.
    served_at: Duration,
    /// The request for a vote that is under way: its number and term, and who waits.
    pub(super) vote: Option<(u64, SiteTerm, Option<OperationNumber>)>,
    pub(super) vote_asked_at: Duration,
    /// What the shell was last told.
    told: Option<(History, bool)>,
    /// How often the site had to be filled again, since this node started.
    pub(super) refills: u64,
    /// When the other site last claimed to be active in a lower term.
    pub(super) lower_term_at: Option<Duration>,
}

impl Node {
    /// While a planned switch is prepared, no message is taken or delivered, so that all exchanges end before the clients leave.
    pub(in crate::node) fn is_pausing(&self) -> bool {
        self.site.steering.role == Some(Role::Pausing)
    }

    /// Tells the shell of the history, and whether the site is a passive one.
    pub(in crate::node) fn tell_site(&mut self) {
        let Some(control) = self
            .control()
            .filter(|control| control.standing().is_some() || self.site.steering.told.is_some())
        else {
            return;
        };
        let told = (control.history(), self.role().is_some_and(|role| !role.serves()));
        if self.site.steering.told.replace(told) != Some(told) {
            self.actions.push_back(Action::Site { history: told.0, is_passive: told.1 });
        }
    }

    /// What the standing means for this node and its clients.
    pub(super) fn heed_role(&mut self, now: Duration) {
        let Some(Standing { role, floor, .. }) = self.standing().cloned() else { return };
        let before = self.site.steering.role.replace(role);
        if self.lease.holds(now) || !self.lease.is_member(now) {
            self.site.steering.served_at = now;
        }
        let was_called_off = (before, role) == (Some(Role::Pausing), Role::Active);
        let is_unleased = now.saturating_sub(self.site.steering.served_at) > SITE_SILENCE;
        // After a switch that was called off, clients must send again what was not taken.
        let must_leave =
            !self.connections.all.is_empty() && (!role.serves() || is_unleased || was_called_off);
        // Commands of clients that have left may still be unanswered, and must not come into a later reign.
        let has_stepped_down = before.is_some_and(|before| before.serves()) && !role.serves();
        if !self.renewing && (must_leave || has_stepped_down || role.serves() && self.incarnation <= floor) {
            self.give_up_incarnation();
        }
        if was_called_off {
            self.leads.clone().into_iter().for_each(|group| self.resync_group(group));
        }
        if before != Some(role) {
            self.site.steering.refills += u64::from((before, role) == (Some(Role::Standby), Role::Filling));
            if !matches!(role, Role::Standby | Role::Promoting) {
                self.site.following.forget_lags();
            }
            if !role.serves() && self.lease.stop_serving() {
                self.actions.push_back(Action::LeaseUntil(Duration::ZERO));
            }
            self.tell_site();
            self.steer(now);
        }
        self.tell_elsewhere();
    }

    pub(super) fn note_lower_term(&mut self, theirs: &Standing) {
        let is_lower = |ours: &Standing| ours.role == Role::Active && theirs.term < ours.term;
        let has_taken_over =
            self.progress_of(CONTROL).is_some_and(|here| here.reign.start == Start::Unplanned);
        if has_taken_over && theirs.role.serves() && self.standing().is_some_and(is_lower) {
            self.site.steering.lower_term_at = Some(self.now);
        }
    }

    /// An active site that has given this one up needs no lease, so the arbiter's vote no longer fences it.
    pub(super) fn note_given_up(&mut self, theirs: &Standing) {
        if !theirs.role.serves() || theirs.partner.is_some() || self.role().is_none_or(Role::serves) {
            return;
        }
        // Its last report that fitted still says that it needs a lease.
        self.site.other = None;
        if let Some(ours) = self.standing().filter(|ours| ours.is_arbitrated && self.leads.contains(&CONTROL))
        {
            self.steer_to(SiteCommand::Arbitrate { term: ours.term, on: false });
        }
    }

    /// As leader of control or of partitions: takes the next step that the standing asks for.
    pub(super) fn steer(&mut self, now: Duration) {
        if self.control().is_none_or(|control| control.level() < SITES_LEVEL) {
            return;
        }
        if self.leads.contains(&CONTROL) {
            self.next_command().into_iter().for_each(|command| self.steer_to(command));
            self.promote_unaided(now);
        }
        for id in self.leads.clone() {
            let is_recent = |at: &Duration| now.saturating_sub(*at) < SITE_STEER_AGAIN;
            if self.site.steering.turned_at.get(&id).is_some_and(is_recent) {
                continue;
            }
            if let Some((term, turn)) = self.next_turn(id) {
                self.propose_turn(id, term, turn);
            } else if let Some(epoch) = self.unlogged_epoch(id) {
                self.propose_epoch(id, epoch);
            }
        }
    }

    /// Proposes a command, unless it was just proposed.
    pub(super) fn steer_to(&mut self, command: SiteCommand) {
        let is_recent = |(last, at): &(SiteCommand, Duration)| {
            std::mem::discriminant(last) == std::mem::discriminant(&command)
                && self.now.saturating_sub(*at) < SITE_STEER_AGAIN
        };
        if !self.site.steering.proposed.as_ref().is_some_and(is_recent) {
            self.site.steering.proposed = Some((command.clone(), self.now));
            self.push(CONTROL, &Command::Site(command), Op::Quiet);
        }
    }

    /// The active site no longer has entries that this standby needs.
    pub(super) fn refill(&mut self) {
        if let Some(command) = self.fill_command().filter(|_| self.role() == Some(Role::Standby)) {
            self.steer_to(command);
        }
    }

    /// The command that begins a fill, if the other site is active.
    pub(super) fn fill_command(&self) -> Option<SiteCommand> {
        let (ours, other) =
            (self.standing()?, self.other_now().filter(|other| other.standing.role == Role::Active)?);
        let partner = Partner { id: other.id, name: other.report.name.clone() };
        Some(SiteCommand::Fill {
            from: ours.role,
            fill: FillId(ours.fill.0 + 1),
            partner,
            term: other.standing.term,
        })
    }

    /// Whether the standby was heard a moment ago and is nearly complete.
    pub(super) fn standby_is_close(&self) -> bool {
        self.other_now().is_some_and(|other| {
            let is_in_reign =
                self.progress_of(CONTROL).is_some_and(|here| here.reign.term == other.reign.term);
            let is_close = other.report.lag_ms.is_some_and(|lag_ms| lag_ms <= millis(SITE_CAUGHT_UP));
            other.standing.role == Role::Standby && is_in_reign && is_close
        })
    }

    /// Whether there is a standby, and it has to catch up.
    pub(in crate::node) fn standby_is_behind(&self) -> bool {
        self.partner().is_some() && !self.standby_is_close()
    }

    fn in_role_for(&self, standing: &Standing) -> Duration {
        let now = self.groups.get(&CONTROL).map(|group| group.stamp(self.now)).unwrap_or_default();
        Duration::from_millis(now.0.saturating_sub(standing.since.0))
    }

    fn next_command(&self) -> Option<SiteCommand> {
        let config = self.config.site.as_ref()?;
        let Some(ours) = self.standing() else { return Some(SiteCommand::Begin) };
        let term = ours.term;
        if let Some(higher) = self.outranking_term(ours) {
            return Some(SiteCommand::Outranked(higher));
        }
        match ours.role {
            Role::New => {
                let other = self.other_now()?;
                let is_first =
                    other.standing.role == Role::New && config.name.as_str() < other.report.name.as_str();
                if is_first { Some(SiteCommand::Begin) } else { self.fill_command() }
            }
            Role::Standby => self.next_as_standby(ours).or_else(|| self.next_complete(ours)),
            Role::Handed => self.next_complete(ours),
            Role::Promoting => {
                let (answer, _) = self.site.lease.arbiter?;
                let quiet = Duration::from_millis(answer.quiet_ms).min(self.site.lease.quiet(self.now));
                let has_vote = answer.is_granted && answer.term == Some(term);
                (has_vote && quiet >= SITE_PROMOTION_WAIT).then_some(SiteCommand::Take {
                    term,
                    start: Start::Unplanned,
                    is_forced: false,
                })
            }
            Role::Active if ours.is_arbitrated && !config.has_arbiter => {
                Some(SiteCommand::Arbitrate { term, on: false })
            }
            Role::Active => self.next_mirror_command(ours, config.waits_for_both),
            Role::Pausing if self.in_role_for(ours) >= SITE_SWITCH_TIMEOUT => Some(SiteCommand::Resume(term)),
            Role::Pausing | Role::Filling | Role::Taking(_) | Role::Fenced => None,
        }
    }

    /// A term of the other site or the arbiter that this site must bow to.
    fn outranking_term(&self, ours: &Standing) -> Option<SiteTerm> {
        let other = self.other_now().filter(|other| Some(other.id) == self.partner());
        let by_site = other.filter(|other| {
            let (theirs, reign) = (&other.standing, other.reign);
            let is_rival =
                theirs.role.serves() && theirs.term == ours.term && reign.start == Start::Unplanned;
            match ours.role {
                // A site that has handed over is in the term that this one is about to begin.
                Role::Standby | Role::Filling | Role::Fenced => {
                    theirs.term > ours.term && theirs.role != Role::Handed
                }
                Role::Handed => theirs.term > ours.term || is_rival,
                _ => {
                    theirs.term > ours.term
                        || is_rival && self.control().is_some_and(|control| control.site_id() < other.id)
                }
            }
        });
        let claims = ours.partner.is_some() && (ours.role.serves() || ours.role == Role::Promoting);
        let by_arbiter = self
            .site
            .lease
            .arbiter
            .and_then(|(answer, _)| answer.term)
            .filter(|term| claims && *term > ours.term);
        by_site.map(|other| other.standing.term).max(by_arbiter)
    }

    fn next_as_standby(&self, ours: &Standing) -> Option<SiteCommand> {
        let all = self.all_progress()?;
        let reign = all.first()?.reign;
        if reign.term >= ours.term
            && all.iter().all(|group| group.reign.ended && group.reign.term == reign.term)
        {
            return Some(SiteCommand::Take {
                term: reign.term.next(),
                start: Start::Planned,
                is_forced: false,
            });
        }
        let other = self.other_now().filter(|other| other.standing.role.serves())?;
        if other.reign.term >= reign.term && !leads_to(reign, other.reign) {
            return self.fill_command();
        }
        (other.standing.needs_lease() != ours.is_arbitrated)
            .then_some(SiteCommand::Arbitrate { term: ours.term, on: !ours.is_arbitrated })
    }

    /// Stores the lag for nodes that cannot measure it.
    fn next_complete(&self, ours: &Standing) -> Option<SiteCommand> {
        let lag_ms = millis(self.own_lag()?);
        let time = Timestamp(self.groups.get(&CONTROL)?.stamp(self.now).0.saturating_sub(lag_ms));
        let wall_ms = self.wall_time().and_then(|wall| u64::try_from(wall.0).ok()?.checked_sub(lag_ms));
        let is_due = time.0 >= ours.complete_at.time.0 + millis(SITE_COMPLETE_EVERY)
            || (ours.complete_at.wall_ms.is_none() && wall_ms.is_some());
        is_due.then_some(SiteCommand::Complete(CompleteAt { time, wall_ms }))
    }

    /// `site.automatic`: the arbiter votes only if it has not heard the active site for that long either.
    fn promote_unaided(&mut self, now: Duration) {
        let Some(after) = self.config.site.as_ref().and_then(|config| config.automatic) else { return };
        let is_ready = self.standing().is_some_and(|ours| ours.role == Role::Standby && ours.is_arbitrated);
        let is_due = now.saturating_sub(self.site.steering.vote_asked_at) >= SITE_STEER_AGAIN;
        if is_ready && is_due && self.site.lease.quiet(now) >= after {
            self.ask_vote(after, None);
        }
    }

    fn next_turn(&self, id: GroupId) -> Option<(SiteTerm, Turn)> {
        let ours = self.standing()?;
        let here = self.groups.get(&id)?.machine().progress();
        let (reign, term) = (here.map(|here| here.reign.term).unwrap_or_default(), ours.term);
        match ours.role {
            // After a takeover control is the last to begin: a partition that is behind it has only a stale replica here.
            Role::Active if reign < term => Some((term, Turn::Take(Start::First))),
            Role::Taking(start) if reign < term => {
                let others = self.all_progress()?.into_iter().skip(1);
                let is_next = id != CONTROL || others.into_iter().all(|group| group.reign.term == term);
                is_next.then_some((term, Turn::Take(start)))
            }
            Role::Pausing if id == CONTROL => (self.in_role_for(ours) >= SITE_PAUSE_GRACE
                && self.standby_is_close())
            .then_some((term, Turn::Yield)),
            Role::Handed if reign.next() == term && here?.mode == Mode::Writing => Some((reign, Turn::Yield)),
            _ => None,
        }
    }

    fn propose_turn(&mut self, id: GroupId, term: SiteTerm, turn: Turn) {
        let takeover = match turn {
            Turn::Take(start) => self.takeover(id, term, start),
            Turn::Yield => None,
        };
        let Some(group) = self.groups.get_mut(&id).filter(|group| self.disk.admits_proposal(group, self.now))
        else {
            return;
        };
        let mut batch = BatchBuilder::new(group.stamp(self.now));
        if let Some(takeover) = takeover {
            batch.leader(LeaderCommand::Takeover(Box::new(takeover)));
        }
        if group.propose_steps([(Step::Turn { term, turn }, batch.finish())], &mut self.windows, self.now) {
            self.site.steering.turned_at.insert(id, self.now);
        }
    }

    fn propose_epoch(&mut self, id: GroupId, epoch: MirrorEpoch) {
        let step = self.copies_per_step();
        let group = self.groups.get_mut(&id).filter(|group| self.disk.admits_proposal(group, self.now));
        if group.is_some_and(|group| {
            group.propose(vec![LeaderCommand::Mirror(epoch)], step, &mut self.windows, self.now).is_ok()
        }) {
            self.site.steering.turned_at.insert(id, self.now);
        }
    }

    fn takeover(&self, id: GroupId, term: SiteTerm, start: Start) -> Option<Takeover> {
        let control = self.control()?;
        let history = (id == CONTROL && start == Start::Unplanned).then(|| {
            let cuts = self.all_progress().into_iter().flatten().skip(1).map(|group| group.reign.cut);
            (History(stable_hash(&(control.site_id(), term).to_bytes())), cuts.collect())
        });
        // A standby that was cut off has not heard that the other site stopped waiting. Only its own configuration can tell it.
        let waits_for_both = self.config.site.as_ref().is_some_and(|config| config.waits_for_both);
        let is_waited_for = self.progress_of(id).is_some_and(|here| control.is_waited_for(here.mirror));
        Some(Takeover {
            term,
            start,
            return_ms: self.config.site.as_ref().map_or(0, |config| millis(config.return_time)),
            is_whole: start != Start::Unplanned || waits_for_both && is_waited_for,
            limits: control.limits().unwrap_or(self.config.partition.session_limits()),
            history,
        })
    }
}
