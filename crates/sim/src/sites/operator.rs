//! The course of a run with two sites: what befalls them, and what their operator does about it.
//!
//! Owns: the episodes, the small faults between them, and the deadlines at the end.
//! Invariants: the operator overrules the arbiter only when the old site is off, so no episode excuses two sites that acknowledge.

use core::time::Duration;
use std::collections::VecDeque;

use quorate_node::Event;
use quorate_node::node::{Operation, Wish};
use quorate_state::site::Role;

use super::{NAMES, Occurrence, Sites, judge};
use crate::mutant::Mutant;
use crate::random::Random;

/// The arbiter, where sites are counted.
const THIRD: usize = 2;

/// How long a step may take. While faults go on, the run then goes on too; afterwards it has failed.
const PATIENCE: Duration = Duration::from_secs(60);

/// Without an active site for so long, the operator promotes one.
const LEADERLESS: Duration = Duration::from_secs(20);

/// A site, by its role when the sites were last settled.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Side {
    Active,
    Standby,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Step {
    Wait(Duration),
    /// Until one site is active and the other follows closely. A fenced site is rejoined.
    Settle,
    /// Until the first standby is filled. A node of the active site then loses its link to the leader of control.
    LeaveNodeBehind,
    /// Until a node of the active site shows that acknowledgements wait for both sites.
    AwaitMirror,
    /// All nodes restart with `acknowledge = "local"`.
    StopWaiting,
    /// Until a subscriber gets a SUBACK. What is then under way between the sites is lost, and they stay cut.
    CutAtSubAck,
    Switch,
    /// Until the site serves.
    Promote(Side),
    /// The same for the standby, on the operator's word that the other site is off.
    Force,
    PowerOff(Side),
    CutSites,
    CutArbiter(Side),
    /// The arbiter restarts, and both sites can reach it.
    RestartArbiter,
    Heal,
    /// No more faults.
    Calm,
    /// No more messages; until all are delivered and the sites are equal.
    Drain,
}

pub(super) struct Operator {
    steps: VecDeque<Step>,
    step_began: Duration,
    wished_at: Duration,
    active: usize,
    is_calm: bool,
    is_standby_late: bool,
}

impl Operator {
    pub(super) fn new(random: &mut Random, waits_for_both: bool, mutant: Option<Mutant>) -> Operator {
        // Only an old site that lives on can show these.
        let must_isolate = matches!(mutant, Some(Mutant::TermNotDurable | Mutant::PromotionTooEarly));
        let mut steps = VecDeque::new();
        if waits_for_both && random.permille(400) {
            steps.extend([
                Step::LeaveNodeBehind,
                Step::AwaitMirror,
                Step::CutSites,
                Step::Wait(random.millis(0, 1000)),
            ]);
            steps.extend([Step::PowerOff(Side::Active), Step::Promote(Side::Standby), Step::Heal]);
        }
        for _ in 0..=random.below(2) {
            steps.extend([Step::Settle, Step::Wait(random.millis(1000, 3000))]);
            steps.extend(episode(random, must_isolate));
            steps.extend([Step::Wait(random.millis(1000, 3000)), Step::Heal]);
        }
        steps.extend([Step::Calm, Step::Settle, Step::Wait(Duration::from_secs(1)), Step::Settle]);
        steps.extend((waits_for_both && !steps.contains(&Step::StopWaiting)).then_some(Step::AwaitMirror));
        steps.push_back(Step::Drain);
        let (step_began, wished_at) = (Duration::ZERO, Duration::ZERO);
        Operator {
            steps,
            step_began,
            wished_at,
            active: 0,
            is_calm: false,
            is_standby_late: random.permille(300),
        }
    }

    pub(super) fn is_standby_late(&self) -> bool {
        self.is_standby_late
    }

    pub(super) fn is_calm(&self) -> bool {
        self.is_calm
    }

    pub(super) fn is_draining(&self) -> bool {
        self.steps.front() == Some(&Step::Drain)
    }

    pub(super) fn is_done(&self) -> bool {
        self.steps.is_empty()
    }

    fn site(&self, side: Side) -> usize {
        if side == Side::Active { self.active } else { 1 - self.active }
    }
}

fn episode(random: &mut Random, must_isolate: bool) -> Vec<Step> {
    let (short, long) = (Step::Wait(random.millis(0, 2000)), Step::Wait(random.millis(0, 16_000)));
    let (lost, left) = *random.pick(&[(Side::Active, Side::Standby), (Side::Standby, Side::Active)]);
    match if must_isolate { usize::MAX } else { random.below(11) } {
        0 | 1 => vec![Step::Switch, short],
        2 => vec![Step::Switch, short, Step::PowerOff(lost), Step::Promote(left)],
        3 => vec![Step::PowerOff(Side::Active), Step::Promote(Side::Standby)],
        4 => vec![Step::CutSites, short, Step::PowerOff(lost), short],
        5 => vec![Step::Switch, short, Step::CutSites, Step::Promote(left)],
        6 => vec![Step::CutAtSubAck, Step::PowerOff(Side::Active), Step::Promote(Side::Standby)],
        7 => vec![Step::PowerOff(Side::Active), Step::Force],
        8 => vec![Step::CutSites, Step::StopWaiting, long, Step::PowerOff(lost), Step::Promote(left)],
        _ => vec![
            Step::CutSites,
            long,
            Step::CutArbiter(Side::Active),
            Step::Promote(Side::Standby),
            short,
            Step::RestartArbiter,
        ],
    }
}

impl Sites {
    pub(super) fn operate(&mut self) {
        if !self.operator.is_calm && self.random.permille(self.shape.noise_permille) {
            self.small_fault();
        }
        while let Some(step) = self.operator.steps.front().copied() {
            let taken = self.now - self.operator.step_began;
            match self.take_step(step, taken) {
                Ok(()) => self.note(format!("---- {step:?}")),
                Err(_) if taken < PATIENCE => return,
                Err((promise, seen)) if self.operator.is_calm => return self.breaks(promise, seen),
                Err((_, seen)) => self.note(format!("---- {step:?} is given up: {seen}")),
            }
            self.operator.steps.pop_front();
            self.operator.step_began = self.now;
        }
    }

    /// # Errors
    /// The step is not over: the promise that breaks if that lasts, and what is seen.
    fn take_step(&mut self, step: Step, taken: Duration) -> Result<(), (&'static str, String)> {
        match step {
            Step::Wait(span) if taken < span => return Err((judge::LIVENESS, String::new())),
            Step::Wait(_) => {}
            Step::Settle => return self.settle(taken).map_err(|seen| (judge::LIVENESS, seen)),
            Step::LeaveNodeBehind => {
                let _unsettled = self.settle(taken);
                let standing = self.leader(1).and_then(|(_, status)| status.standing);
                let leader = self.leader(0).filter(|_| standing.is_some_and(|it| it.role == Role::Standby));
                let (leader, _) = leader.ok_or((judge::LIVENESS, "no standby is filled".to_owned()))?;
                let span = self.random.millis(500, 2500);
                self.cut_link(leader, (leader + 1) % self.shape.nodes, span);
            }
            Step::AwaitMirror
                if self.places_of(self.operator.active).any(|place| self.is_mirrored(place)) => {}
            Step::AwaitMirror => return Err((judge::LIVENESS, "acknowledgements do not wait".to_owned())),
            Step::Switch => self.wish(self.operator.active, Wish::Switch),
            Step::Promote(side) => return self.promote(self.operator.site(side), false),
            Step::Force => return self.promote(self.operator.site(Side::Standby), true),
            Step::StopWaiting => {
                self.shape.waits_for_both = false;
                self.fates.no_longer_mirrored();
                (0..self.hosts.len()).for_each(|place| self.restart(place));
            }
            Step::CutAtSubAck if self.links.cuts.contains(&(0, 1)) => {}
            Step::CutAtSubAck => return Err((judge::LIVENESS, "nobody gets a SUBACK".to_owned())),
            Step::PowerOff(side) => {
                for place in self.places_of(self.operator.site(side)) {
                    self.hosts[place].is_off = true;
                    self.kill(place);
                }
            }
            Step::CutSites => self.cut_sites(),
            Step::CutArbiter(side) => self.links.cuts.extend([(self.operator.site(side), THIRD)]),
            Step::RestartArbiter => {
                self.links.cuts.retain(|(_, other)| *other != THIRD);
                self.restart(self.arbiter());
            }
            Step::Heal => {
                self.links.cuts.clear();
                for place in 0..self.hosts.len() {
                    self.hosts[place].is_off = false;
                    let after = self.random.millis(0, 1000);
                    self.schedule(after, Occurrence::Boot(place));
                }
            }
            Step::Calm => self.operator.is_calm = true,
            Step::Drain => return self.at_rest(),
        }
        Ok(())
    }

    pub(super) fn strike_at_suback(&mut self) {
        if self.operator.steps.front() == Some(&Step::CutAtSubAck) {
            self.cut_sites();
        }
    }

    fn cut_sites(&mut self) {
        self.links.cuts.insert((0, 1));
        self.tend_links();
    }

    fn promote(&mut self, site: usize, is_forced: bool) -> Result<(), (&'static str, String)> {
        let status = self.leader(site).map(|(_, status)| status);
        match status.and_then(|status| Some((status.standing?.role, status.serves))) {
            Some((Role::Active, true) | (Role::New | Role::Filling, _)) => return Ok(()),
            Some((Role::Standby | Role::Handed | Role::Fenced, _)) => {
                self.wish_again(site, Wish::Promote { is_forced })
            }
            _ => {}
        }
        Err((judge::LIVENESS, format!("{} does not serve", NAMES[site])))
    }

    fn settle(&mut self, taken: Duration) -> Result<(), String> {
        let statuses = [0, 1].map(|site| self.leader(site).map(|(_, status)| status));
        let roles = statuses.each_ref().map(|status| Some(status.as_ref()?.standing.as_ref()?.role));
        if self.operator.is_standby_late && roles == [Some(Role::New), None] {
            self.wish_again(0, Wish::Promote { is_forced: false });
        }
        for (site, other) in [(0, 1), (1, 0)] {
            let (Some(ours), Some(theirs)) = (&statuses[site], &statuses[other]) else { break };
            let is_close = theirs.lag.is_some_and(|lag| lag < Duration::from_secs(1));
            let is_arbitrated = theirs.standing.as_ref().is_some_and(|standing| standing.is_arbitrated);
            match (roles[site], roles[other]) {
                (Some(Role::Active), Some(Role::Standby)) if ours.serves && is_close && is_arbitrated => {
                    self.operator.active = site;
                    return Ok(());
                }
                (Some(Role::Active), Some(Role::Fenced)) => self.wish_again(other, Wish::Rejoin),
                (Some(Role::Fenced), Some(Role::Fenced | Role::Standby | Role::Filling))
                    if taken > LEADERLESS =>
                {
                    self.wish_again(site, Wish::Promote { is_forced: false });
                }
                _ => {}
            }
        }
        let seen =
            statuses.map(|status| status.map(|it| (it.standing, it.serves, it.lag, it.trouble, it.groups)));
        Err(if taken < PATIENCE { String::new() } else { format!("the sites do not settle: {seen:?}") })
    }

    fn wish_again(&mut self, site: usize, wish: Wish) {
        if self.now - self.operator.wished_at >= Duration::from_secs(1) {
            self.wish(site, wish);
        }
    }

    fn wish(&mut self, site: usize, wish: Wish) {
        let place = self.places_of(site).start + self.random.below(self.shape.nodes);
        self.operator.wished_at = self.now;
        self.note(format!("{} is asked to {wish:?}", self.name(place)));
        self.sequence += 1;
        self.report(place, Event::Operate { number: self.sequence, operation: Operation::Site(wish) });
    }

    fn small_fault(&mut self) {
        let (place, other) = (self.random.below(self.arbiter() + 1), self.random.below(self.arbiter()));
        let span = self.random.millis(0, 2500);
        match self.random.below(4) {
            0 => self.restart(place),
            1 => {
                self.note(format!("{} stands still for {span:?}", self.name(other)));
                self.hosts[other].paused_until = self.now + span;
            }
            _ => {
                self.note(format!("{} is cut from {} for {span:?}", self.name(place), self.name(other)));
                self.cut_link(place, other, span);
            }
        }
    }

    fn restart(&mut self, place: usize) {
        self.note(format!("{} dies", self.name(place)));
        self.kill(place);
        let after = self.random.millis(100, 1500);
        self.schedule(after, Occurrence::Boot(place));
    }
}
