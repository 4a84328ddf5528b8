//! The shell of a node at one of the sites.
//!
//! Owns: hosts with their clocks, starting, and carrying out actions. Does not: decide anything.
//! Invariants: writes become durable in order, and are reported only then; every occurrence names the run of the process that it is for.

use core::time::Duration;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use quorate_node::action::Note;
use quorate_node::consensus::time::WallTime;
use quorate_node::edge::ClientEvent;
use quorate_node::limits::TICK;
use quorate_node::node::MemoryShares;
use quorate_node::peer::PeerMessage;
use quorate_node::site::{Marks, SiteConfig, SiteMessage, Word};
use quorate_node::{Action, Event, Node, NodeConfig, Position, RestoredGroup};
use quorate_state::command::NodeRecord;
use quorate_state::field::Field;
use quorate_state::site::Mode;
use quorate_state::{Control, GroupId, Incarnation, LogIndex, NodeId, StreamSeq};

use super::clients::Edge;
use super::disk::Disk;
use super::{NAMES, Occurrence, Sites, fates};
use crate::client::text;
use crate::mutant::Mutant;
use crate::random::Random;
use crate::world::first_record;

/// What wall clocks show when a run begins.
const WALL_CLOCK_AT_START_MS: i64 = 1_700_000_000_000;

/// Turns in a row, without an event between them, after which a node is taken to work for nothing.
const AWAKE_TURNS_MAX: u32 = 1_000;

pub(super) struct Host {
    pub(super) disk: Disk,
    incarnation: Incarnation,
    /// Its clock against the world's, in thousandths.
    clock_permille: u32,
    clock_offset: Duration,
    /// Its process stands still until then, while its clock runs.
    pub(super) paused_until: Duration,
    /// It has no power, so it does not start.
    pub(super) is_off: bool,
    pub(super) process: Option<Box<Process>>,
}

pub(super) struct Process {
    run: u64,
    pub(super) node: Node,
    pub(super) edge: Edge,
    inbox: Vec<Event>,
    is_work_scheduled: bool,
    awake_turns: u32,
    /// Actions that write, and are not durable yet.
    writes: Vec<Action>,
    is_syncing: bool,
    /// The next position that each group has asked for.
    pub(super) fetched: BTreeMap<GroupId, LogIndex>,
}

impl Host {
    pub(super) fn new(random: &mut Random) -> Host {
        Host {
            disk: Disk::default(),
            incarnation: Incarnation(0),
            clock_permille: 955 + random.below(91) as u32,
            clock_offset: random.millis(0, 100_000),
            paused_until: Duration::ZERO,
            is_off: false,
            process: None,
        }
    }

    pub(super) fn clock(&self, now: Duration) -> Duration {
        self.clock_offset + now * self.clock_permille / 1000
    }
}

impl Sites {
    /// The groups that a node of a site is founded with.
    pub(super) fn first_groups(&self, site: usize, node: NodeId) -> Vec<RestoredGroup> {
        let founders: Vec<NodeRecord> = (0..self.shape.nodes).map(first_record).collect();
        let control = Control::bootstrap(self.cluster(site), &founders).as_new_site();
        Node::first_groups(&control, &self.settings.partition, node)
    }

    pub(super) fn found(&mut self, place: usize) {
        self.hosts[place].disk.found(self.first_groups(self.site_of(place), self.node_at(place)));
    }

    pub(super) fn boot(&mut self, place: usize) {
        let (site, host) = (self.site_of(place), &mut self.hosts[place]);
        if host.process.is_some() || host.is_off {
            return;
        }
        host.incarnation.0 += 1;
        host.paused_until = Duration::ZERO;
        let (incarnation, disk, now) = (host.incarnation, host.disk.clone(), host.clock(self.now));
        let seed = self.random.next();
        let config = NodeConfig {
            record: NodeRecord {
                incarnation,
                level: quorate_state::LEVEL,
                ..first_record(place % self.shape.nodes)
            },
            cluster: self.cluster(site),
            partition: self.settings.partition.clone(),
            listeners: Vec::new(),
            seed,
            copies_per_step_max: crate::features::copies_per_step_max(seed),
            family_routes_max: crate::features::family_routes_max(seed),
            // So little that entries and bodies are read from the disk.
            memory: MemoryShares {
                entries_bytes_max: 4096,
                send_window_bytes: crate::features::send_window_bytes(seed),
                deliveries_bytes_max: crate::features::deliveries_bytes_max(seed),
                ..MemoryShares::default()
            },
            site: Some(SiteConfig {
                name: text(NAMES[site]),
                has_arbiter: true,
                waits_for_both: self.shape.waits_for_both,
                automatic: self.shape.automatic,
                return_time: Duration::from_secs(6),
            }),
        };
        let mut groups = disk.restore();
        if !groups.iter().any(|group| group.group == quorate_state::CONTROL) {
            groups.push(RestoredGroup::empty(quorate_state::CONTROL));
        }
        let node =
            Node::new(config, groups, Arc::new(disk), now).expect("a node starts from what it has written");
        let run = self.sequence;
        self.hosts[place].process = Some(Box::new(Process {
            run,
            edge: Edge::new(node.id(), self.shape.partitions),
            node,
            // The worker reads the clock before its first turn.
            inbox: vec![self.wall_clock()],
            is_work_scheduled: false,
            awake_turns: 0,
            writes: Vec::new(),
            is_syncing: false,
            fetched: BTreeMap::new(),
        }));
        self.note(format!("{} starts", self.name(place)));
        self.schedule(Duration::ZERO, Occurrence::Tick(place, run));
    }

    fn wall_clock(&self) -> Event {
        Event::WallClock(WallTime(WALL_CLOCK_AT_START_MS + self.now.as_millis() as i64))
    }

    /// Gives a node an event soon, if it runs.
    pub(super) fn report(&mut self, place: usize, event: Event) {
        if let Some(process) = self.hosts.get_mut(place).and_then(|host| host.process.as_mut()) {
            process.inbox.push(event);
            self.wake(place);
        }
    }

    fn wake(&mut self, place: usize) {
        let host = &mut self.hosts[place];
        if let Some(process) = host.process.as_mut().filter(|process| !process.is_work_scheduled) {
            process.is_work_scheduled = true;
            let after = host.paused_until.saturating_sub(self.now) + self.random.micros(50, 1000);
            let run = process.run;
            self.schedule(after, Occurrence::Work(place, run));
        }
    }

    fn process(&mut self, place: usize, run: u64) -> Option<&mut Process> {
        self.hosts[place].process.as_deref_mut().filter(|process| process.run == run)
    }

    pub(super) fn tick(&mut self, place: usize, run: u64) {
        if self.process(place, run).is_none() {
            return;
        }
        self.schedule(TICK, Occurrence::Tick(place, run));
        if self.hosts[place].paused_until > self.now {
            return;
        }
        self.report(place, self.wall_clock());
        self.report(place, Event::Tick);
        if self.random.permille(20) {
            let group = GroupId(self.random.below(self.shape.partitions as usize + 1) as u32);
            self.report(place, Event::CheckpointWanted(group));
        }
        if self.mutant == Some(Mutant::GateSkipped) {
            self.open_gate(place);
        }
    }

    /// Tells a node that each group has made and taken every command.
    fn open_gate(&mut self, place: usize) {
        let groups = self.status(place, false).map(|status| status.groups).unwrap_or_default();
        let all = (StreamSeq(u64::MAX), StreamSeq(u64::MAX));
        for (group, progress, _) in groups.into_iter().filter(|(_, at, _)| at.mode == Mode::Following) {
            let commands = (0..=self.shape.partitions).map(|other| (GroupId(other), all)).collect();
            let word = Word::Marks { group, marks: Marks { progress, commands } };
            self.report(place, Event::Peer(self.node_at(place), PeerMessage::Site(word)));
        }
    }

    pub(super) fn work(&mut self, place: usize, run: u64) {
        let now = self.hosts[place].clock(self.now);
        let Some(process) = self.process(place, run) else { return };
        process.is_work_scheduled = false;
        process.awake_turns = if process.inbox.is_empty() { process.awake_turns + 1 } else { 0 };
        assert!(process.awake_turns < AWAKE_TURNS_MAX, "the node at {place} has work without an end");
        for event in std::mem::take(&mut process.inbox) {
            process.node.step(event, now);
        }
        process.node.turn(now);
        let actions: Vec<Action> = std::iter::from_fn(|| process.node.poll_action()).collect();
        if process.node.has_work() {
            self.wake(place);
        }
        for action in actions {
            self.act(place, run, action);
        }
        self.serve(place);
    }

    fn act(&mut self, place: usize, run: u64, action: Action) {
        let first = self.places_of(self.site_of(place)).start;
        let Some(process) = self.process(place, run) else { return };
        match action {
            Action::Send(to, message) | Action::SendBehindForwards(to, message) => {
                let mut bytes = BytesMut::new();
                message.encode(&mut bytes);
                self.send(place, first + to.0 as usize - 1, bytes.freeze());
            }
            Action::AwaitLink(peer) => self.report(place, Event::LinkDrained(peer)),
            Action::SendSite(to, message) => {
                if let SiteMessage::Fetch { group, after } = &message {
                    process.fetched.insert(*group, LogIndex(after.position.0 + 1));
                }
                self.send(place, self.place_of(place, to), message.to_bytes());
            }
            Action::Persist { sync: false, .. } => process.writes.push(action),
            Action::Persist { .. } | Action::Checkpoint { .. } | Action::NewIncarnation { .. } => {
                process.writes.push(action);
                if !std::mem::replace(&mut process.is_syncing, true) {
                    let after = self.random.micros(100, 4000);
                    self.schedule(after, Occurrence::Synced(place, run));
                }
            }
            Action::Client(conn, event) => process.edge.tell(conn, event),
            Action::Route { filter, target, added } => {
                process.edge.routing.route_changed(&filter, target, added)
            }
            Action::RoutesReplaced(routes) => process.edge.routing.replace_routes(routes),
            Action::Absent(nodes) => process.edge.routing.set_absent(nodes),
            Action::LeaseUntil(until) => process.edge.lease = (until, process.node.incarnation()),
            Action::LeaseRequested(number) => process.edge.requests.sent = number,
            Action::LeaseGranted(number) => {
                process.edge.requests.granted = number;
                for conn in process.edge.waiters.granted(number).collect::<Vec<_>>() {
                    process.edge.tell(conn, ClientEvent::LeaseGranted);
                }
            }
            Action::FollowHandOvers(number) => self.report(place, Event::HandOversArrived(number)),
            Action::Operated { number, outcome } => self.fill_answered(number, outcome),
            Action::Site { is_passive: false, .. } => self.observe_reign(place),
            Action::Note(Note::BodyUnreadable(group, index)) => {
                self.breaks(
                    fates::NO_LOSS,
                    format!("{} has given up the body {group}/{index}", self.name(place)),
                );
            }
            Action::Note(note) => self.note(format!("{}: {note:?}", self.name(place))),
            Action::RouteWill { group, will, message, .. } => {
                let (targets, retain) = process.edge.routing.targets(&message.message);
                self.report(place, Event::WillRouted { group, will, targets, retain });
            }
            Action::CutRetains { from, query } => {
                let cut = process.edge.routing.cut_retains();
                self.report(place, Event::RetainsCut { from, query, cut });
            }
            // All subscriptions are durable.
            Action::HandOver(_) => {}
            Action::Site { .. }
            | Action::HurryNotices
            | Action::Peers(_)
            | Action::Duty(_)
            | Action::Level(_)
            | Action::Limits(_)
            | Action::Definitions(_)
            | Action::Elsewhere(_)
            | Action::Dropped(..)
            | Action::Dead(..)
            | Action::Gone(_) => {}
            Action::SendSnapshot { .. }
            | Action::InstallSnapshot { .. }
            | Action::RemoveGroup(_)
            | Action::Removed
            | Action::Joined { .. }
            | Action::RestRead { .. }
            | Action::EventTaken { .. }
            | Action::FlowDropped { .. }
            | Action::Stop(_)
            | Action::Lost(_) => panic!("{} wants what nothing has caused: {action:?}", self.name(place)),
        }
    }

    pub(super) fn synced(&mut self, place: usize, run: u64) {
        let disk = self.hosts[place].disk.clone();
        let Some(process) = self.process(place, run) else { return };
        process.is_syncing = false;
        for write in std::mem::take(&mut process.writes) {
            let event = match write {
                Action::Persist { ticket, records, .. } => {
                    records.into_iter().for_each(|record| disk.append(record));
                    Event::Persisted(ticket)
                }
                Action::Checkpoint { group, index, term, conf_state, changes, keep_for } => {
                    let mut groups = disk.groups();
                    let stored = groups.entry(group).or_default();
                    (stored.checkpoint, stored.conf_state) =
                        (Position { index: index.0, term }, conf_state.into());
                    for (key, content) in changes.encode() {
                        match content {
                            Some(content) => stored.records.insert(key.into(), content.into()),
                            None => stored.records.remove(&Bytes::from(key)),
                        };
                    }
                    if let Some(backup) = keep_for {
                        self.cut_kept(backup, group, stored);
                    }
                    if let Some(process) = self.process(place, run) {
                        stored.sweep(|index| process.node.live(group, index));
                    }
                    Event::Checkpointed { group, index }
                }
                Action::NewIncarnation { above } => {
                    let incarnation = &mut self.hosts[place].incarnation;
                    incarnation.0 = incarnation.0.max(above.0) + 1;
                    Event::Incarnation(*incarnation)
                }
                other => unreachable!("{other:?} writes nothing"),
            };
            self.report(place, event);
        }
    }
}
