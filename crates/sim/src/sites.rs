//! Two sites and their arbiter in one thread, on virtual time.
//!
//! Owns: the queue of what is to happen, and what a seed draws. Does not: damage disks, shorten logs or send snapshots; the world of
//! one cluster does, and judges the details of MQTT.
//! Invariants: everything happens in the order of (time, sequence); everything random comes from the seed.
//! Spec: contract D17. See: docs/simulation.md.

mod clients;
mod disk;
mod fates;
mod fill;
mod judge;
mod links;
mod operator;
mod outgoing;
mod publishers;
mod shell;
mod subscribers;

use core::time::Duration;
use std::hash::Hasher;
use std::ops::Range;

use bytes::Bytes;
use quorate_node::node::SiteStatus;
use quorate_state::ClusterConfig;

use crate::agenda::Agenda;
use crate::client::text;
use crate::mutant::Mutant;
use crate::oracle::Fnv;
use crate::random::Random;
use crate::trace::trace_line;
use crate::world::Settings;

/// How often links are looked after, clients act and the operator looks.
const BEAT: Duration = Duration::from_millis(100);

/// The names of the sites. The first in the alphabet begins as the active one.
const NAMES: [&str; 2] = ["east", "west"];

/// What came of a run.
pub struct Verdict {
    /// The first promise that broke: its name, and what was seen.
    pub broken: Option<(&'static str, String)>,
    /// Equal in two runs of one seed.
    pub trace_hash: u64,
    /// Occurrences.
    pub events: usize,
}

/// A seed's world.
#[derive(Debug)]
struct Shape {
    /// Nodes of each site. With four, each lacks a replica of some group.
    nodes: usize,
    partitions: u32,
    waits_for_both: bool,
    automatic: Option<Duration>,
    /// Longest delay of a link that leaves a site.
    delay_max: Duration,
    /// Messages on such links are lost, so many in a thousand; as many come twice.
    lossy_permille: u32,
    /// Beats in a thousand with a small fault.
    noise_permille: u32,
}

enum Occurrence {
    Beat,
    Boot(usize),
    Tick(usize, u64),
    Work(usize, u64),
    Synced(usize, u64),
    Arrive { from: usize, to: usize, session: u64, bytes: Bytes },
}

/// A world. Its places are the hosts of both sites, and then the arbiter.
pub struct Sites {
    now: Duration,
    agenda: Agenda<Occurrence>,
    /// Counts occurrences, and numbers whatever must be unique.
    sequence: u64,
    random: Random,
    shape: Shape,
    settings: Settings,
    mutant: Option<Mutant>,
    is_traced: bool,
    trace: Fnv,
    hosts: Vec<shell::Host>,
    links: links::Links,
    subscribers: [subscribers::Subscriber; fates::SUBSCRIBERS],
    device: outgoing::Outgoing,
    fill: fill::Fill,
    operator: operator::Operator,
    judge: judge::Judge,
    fates: fates::Fates,
    broken: Option<(&'static str, String)>,
}

impl Sites {
    /// The world of a seed.
    pub fn new(seed: u64, mutant: Option<Mutant>, is_traced: bool) -> Sites {
        let mut random = Random::new(seed).fork();
        let shape = Shape {
            nodes: *random.pick(&[3, 3, 3, 4]),
            partitions: *random.pick(&[1, 2, 2, 3]),
            waits_for_both: random.permille(300),
            automatic: random.permille(150).then_some(Duration::from_secs(15)),
            delay_max: Duration::from_millis(*random.pick(&[2, 20, 80])),
            lossy_permille: *random.pick(&[0, 0, 2, 10]),
            noise_permille: *random.pick(&[0, 10, 30, 60]),
        };
        Sites {
            now: Duration::ZERO,
            agenda: Agenda::new(),
            sequence: 0,
            settings: Settings::new(shape.partitions),
            mutant,
            is_traced,
            trace: Fnv::default(),
            hosts: (0..2 * shape.nodes).map(|_| shell::Host::new(&mut random)).collect(),
            links: links::Links::default(),
            subscribers: Default::default(),
            device: outgoing::Outgoing::default(),
            fill: fill::Fill::default(),
            operator: operator::Operator::new(&mut random, shape.waits_for_both, mutant),
            judge: judge::Judge::default(),
            fates: fates::Fates::default(),
            broken: None,
            random,
            shape,
        }
    }

    /// Runs to the end, or until a promise breaks.
    pub fn run(mut self) -> Verdict {
        self.note(format!("{:?}", self.shape));
        for place in 0..=self.arbiter() {
            if place != self.arbiter() {
                self.found(place);
            }
            // A site that starts late is filled with a state that holds messages.
            let late = self.site_of(place) == 1 && self.operator.is_standby_late();
            let after = self.random.millis(0, 300) + Duration::from_secs(if late { 3 } else { 0 });
            self.schedule(after, Occurrence::Boot(place));
        }
        self.schedule(BEAT, Occurrence::Beat);
        let mut events = 0;
        while self.broken.is_none() && !self.operator.is_done() {
            let Some((at, occurrence)) = self.agenda.pop() else { break };
            self.now = at;
            events += 1;
            self.happen(occurrence);
        }
        self.trace.write_u64(self.sequence);
        Verdict { broken: self.broken, trace_hash: self.trace.finish(), events }
    }

    fn happen(&mut self, occurrence: Occurrence) {
        match occurrence {
            Occurrence::Beat => {
                self.schedule(BEAT, Occurrence::Beat);
                self.tend_links();
                self.observe();
                self.tend_publishers();
                self.tend_subscribers();
                self.tend_fill();
                self.operate();
            }
            Occurrence::Boot(place) if place == self.arbiter() => self.boot_arbiter(),
            Occurrence::Boot(place) => self.boot(place),
            Occurrence::Tick(place, run) => self.tick(place, run),
            Occurrence::Work(place, run) => self.work(place, run),
            Occurrence::Synced(place, run) => self.synced(place, run),
            Occurrence::Arrive { from, to, session, bytes } => self.arrive((from, to), session, bytes),
        }
    }

    fn schedule(&mut self, after: Duration, occurrence: Occurrence) {
        self.sequence += 1;
        self.agenda.add(self.now + after, occurrence);
    }

    fn note(&mut self, what: String) {
        self.trace.write(what.as_bytes());
        if self.is_traced {
            trace_line(self.now, &what);
        }
    }

    fn breaks(&mut self, promise: &'static str, seen: String) {
        self.broken.get_or_insert((promise, format!("at {:.6} s: {seen}", self.now.as_secs_f64())));
    }

    fn arbiter(&self) -> usize {
        self.hosts.len()
    }

    /// 0 or 1, and 2 for the arbiter.
    fn site_of(&self, place: usize) -> usize {
        place / self.shape.nodes
    }

    fn places_of(&self, site: usize) -> Range<usize> {
        site * self.shape.nodes..(site + 1) * self.shape.nodes
    }

    fn name(&self, place: usize) -> String {
        let site = NAMES.get(self.site_of(place));
        site.map_or("arbiter".to_owned(), |site| format!("{site}{}", self.node_at(place)))
    }

    fn cluster(&self, site: usize) -> ClusterConfig {
        ClusterConfig {
            cluster_id: [site as u8 + 1; 16],
            name: text(NAMES[site]),
            ..self.settings.cluster.clone()
        }
    }

    fn status(&self, place: usize, with_hash: bool) -> Option<SiteStatus> {
        let host = &self.hosts[place];
        Some(host.process.as_ref()?.node.site_status(with_hash, host.clock(self.now)))
    }

    /// The node that leads a site's control with a quorum, and what it says.
    fn leader(&self, site: usize) -> Option<(usize, SiteStatus)> {
        let mut all = self.places_of(site).filter_map(|place| Some((place, self.status(place, false)?)));
        all.find(|(_, status)| status.leads && status.has_quorum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check_noticed(mutant: Mutant, promises: &[&str]) {
        let broken = (1..=40).find_map(|seed| Sites::new(seed, Some(mutant), false).run().broken);
        assert!(broken.as_ref().is_some_and(|(promise, _)| promises.contains(promise)), "{broken:?}");
    }

    #[test]
    fn two_sites_keep_their_promises_and_a_seed_runs_alike_twice() {
        let verdicts = [1, 1, 2].map(|seed| Sites::new(seed, None, false).run());
        assert_eq!(verdicts.each_ref().map(|verdict| verdict.broken.clone()), [None, None, None]);
        assert_eq!(verdicts[0].trace_hash, verdicts[1].trace_hash);
    }

    #[test]
    fn skipped_gate_is_noticed() {
        check_noticed(Mutant::GateSkipped, &[judge::GROUPS_FIT]);
    }

    #[test]
    fn term_that_is_not_durable_is_noticed() {
        check_noticed(Mutant::TermNotDurable, &[fates::ONE_ACTIVE]);
    }

    #[test]
    fn early_promotion_is_noticed() {
        check_noticed(Mutant::PromotionTooEarly, &[fates::ONE_ACTIVE]);
    }

    #[test]
    fn accepted_gap_is_noticed() {
        check_noticed(Mutant::GapAccepted, &[judge::PREFIX]);
    }
}
