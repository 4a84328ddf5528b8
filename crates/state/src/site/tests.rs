//! Two sites, entry by entry: fill, follow, checkpoint and takeover of a partition and of control.

use std::fmt::Debug;

use super::apply::{Follow, apply_step};
use super::*;
use crate::command::{
    Command, Identity, Message, NodeRecord, PublishTarget, RouteTarget, SessionExpiry, Voucher, Will,
};
use crate::control::{ClusterConfig, Control, LEVEL, NodeStatus, PASSIVE_SITE};
use crate::effect::{Effect, Reply};
use crate::entry::BatchBuilder;
use crate::field::Field;
use crate::group_state::Apply;
use crate::ids::{SiteId, WillId};
use crate::machine::Machine;
use crate::once::{Once, OnceHash};
use crate::outbox::OutboxItem;
use crate::partition::Partition;
use crate::testing::*;

const FIRST: SiteTerm = SiteTerm(1);
const SECOND: SiteTerm = SiteTerm(2);
const RETURN_S: u64 = 30;
const NEW_HISTORY: History = History(77);

/// A group of either kind.
trait Group: Machine + Follow + Clone {
    fn progress(&self) -> Progress;
    fn shared_hash(&self) -> u64;
    fn opening(&self) -> Bytes;
    /// The group that these records make, with its invariants checked.
    fn restored(&self, store: &Store) -> Self;
}

impl Group for Partition {
    fn progress(&self) -> Progress {
        self.progress().unwrap()
    }

    fn shared_hash(&self) -> u64 {
        self.shared_hash()
    }

    fn opening(&self) -> Bytes {
        Bytes::new()
    }

    fn restored(&self, store: &Store) -> Self {
        let restored = Partition::restore(config(), self.applied(), read_records(store)).unwrap();
        restored.check();
        restored
    }
}

impl Group for Control {
    fn progress(&self) -> Progress {
        self.progress().unwrap()
    }

    fn shared_hash(&self) -> u64 {
        self.shared_hash()
    }

    fn opening(&self) -> Bytes {
        self.opening().clone()
    }

    fn restored(&self, store: &Store) -> Self {
        let restored = Control::restore(self.applied(), read_records(store)).unwrap();
        restored.check();
        restored
    }
}

/// A group at one site, with its checkpoint.
struct Site<M> {
    group: Driven<M>,
    store: Store,
}

impl<M: Group> Site<M> {
    fn new(group: Driven<M>) -> Self {
        Self { group, store: Store::new() }
    }

    fn progress(&self) -> Progress {
        self.group.machine.progress()
    }

    /// Applies a step, and checks that a restart right after it would lose nothing.
    fn step(&mut self, step: Step, data: Bytes) -> Vec<Effect> {
        let index = LogIndex(self.group.machine.applied().0 + 1);
        let mut effects = Vec::new();
        apply_step(&mut self.group.machine, index, (step, &data), &mut effects);
        self.group.entries.insert(index, data);
        self.checkpoint();
        effects
    }

    /// Writes the changes, and returns the group that a restart would find.
    fn checkpoint(&mut self) -> M {
        let machine = &mut self.group.machine;
        write_changes(&mut self.store, Machine::changes(machine));
        assert_eq!(Vec::from_iter(self.store.clone()), Vec::from_iter(Machine::records(machine)));
        let restored = machine.restored(&self.store);
        assert_eq!(Machine::hash(&restored), Machine::hash(machine));
        restored
    }

    /// The data of the entry that has this position, read from this site's log.
    fn data(&mut self, position: LogIndex) -> Bytes {
        let Location { index, window } = self.group.machine.group_state().locate(position).unwrap();
        let data = &self.group.entries[&index];
        window.map_or(data.clone(), |(offset, bytes)| data.slice(offset as usize..(offset + bytes) as usize))
    }

    /// The pieces of a fill. Only for a site whose log is all its own.
    fn pieces(&self) -> Vec<FillPiece> {
        let Driven { machine, entries, .. } = &self.group;
        let bodies = entries.iter().filter(|(index, _)| Machine::live(machine, **index));
        let records = Machine::records(machine).map(|(key, content)| (key.into(), content.into()));
        let records: Vec<(Bytes, Bytes)> = records.collect();
        let bodies = FillPiece::Bodies(bodies.map(|(index, data)| (*index, data.clone())).collect());
        let records = records.chunks(3).map(|some| FillPiece::Records(some.to_vec()));
        [bodies].into_iter().chain(records).chain([FillPiece::End]).collect()
    }

    fn piece(&mut self, fill: u64, number: usize, piece: &FillPiece) {
        self.step(Step::Fill { fill: FillId(fill), number: number as u64 }, piece.to_bytes());
    }

    fn fill(&mut self, fill: u64, active: &Self) {
        active.pieces().iter().enumerate().for_each(|(number, piece)| self.piece(fill, number, piece));
        self.assert_mirrors(active);
    }

    fn follow_at(&mut self, position: LogIndex, term: SiteTerm, data: Bytes) -> Vec<Effect> {
        self.step(Step::Follow { position, term, turn: None, opening: Bytes::new() }, data)
    }

    /// Follows all that the other site has written since, none of which is a turn.
    fn follow(&mut self, active: &mut Self) -> Vec<Effect> {
        let there = active.progress();
        let lacking = (self.progress().position.0 + 1..=there.position.0).map(LogIndex);
        let effects = lacking.flat_map(|at| self.follow_at(at, there.reign.term, active.data(at))).collect();
        self.assert_mirrors(active);
        effects
    }

    fn lead(&mut self, command: LeaderCommand) -> Vec<Effect> {
        let mut batch = BatchBuilder::new(self.group.stamp);
        batch.leader(command);
        self.group.entry(batch.finish())
    }

    fn turn(&mut self, term: SiteTerm, turn: Turn) -> Vec<Effect> {
        let mut batch = BatchBuilder::new(self.group.stamp);
        if let Turn::Take(start) = turn {
            batch.leader(LeaderCommand::Takeover(Box::new(takeover(term, start))));
        }
        self.step(Step::Turn { term, turn }, batch.finish())
    }

    /// Follows the other site's last entry, which is this turn.
    fn follow_turn(&mut self, other: &mut Self, turn: Turn) {
        let Progress { position, reign, .. } = other.progress();
        let opening = if turn == Turn::Yield { Bytes::new() } else { other.group.machine.opening() };
        self.step(
            Step::Follow { position, term: reign.term, turn: Some(turn), opening },
            other.data(position),
        );
    }

    #[track_caller]
    fn assert_mirrors(&self, active: &Self) {
        let progress = self.progress();
        assert_eq!(progress, Progress { mode: Mode::Following, fill: progress.fill, ..active.progress() });
        assert_eq!(self.group.machine.shared_hash(), active.group.machine.shared_hash());
    }

    /// Checks that the action takes a place in the log and changes nothing that is shared.
    #[track_caller]
    fn assert_ignores(&mut self, action: impl FnOnce(&mut Self) -> Vec<Effect>) {
        let seen = |site: &Self| (site.progress(), site.group.machine.shared_hash());
        let (before, applied) = (seen(self), self.group.machine.applied());
        assert_eq!(action(self), []);
        assert_eq!(seen(self), before);
        assert_eq!(self.group.machine.applied().0, applied.0 + 1);
    }
}

fn takeover(term: SiteTerm, start: Start) -> Takeover {
    Takeover {
        term,
        start,
        return_ms: RETURN_S * 1000,
        is_whole: start != Start::Unplanned,
        limits: config().session_limits(),
        history: (start == Start::Unplanned).then(|| (NEW_HISTORY, vec![LogIndex(8), LogIndex(9)])),
    }
}

/// Node 1 of the site that reigns in the second term.
fn second_stream() -> StreamId {
    StreamId::Node(NODE, Incarnation(SECOND.incarnation_floor().0 + 1))
}

/// An active partition with two messages queued for `away`, and an empty one whose log is longer.
fn unfilled() -> (Site<Partition>, Site<Partition>) {
    let mut east = Site::new(Driven::partition(config()));
    east.group.offline_subscriber("away");
    east.group.one(publish("t/1", "before the reign"));
    east.turn(FIRST, Turn::Take(Start::First));
    east.group.wait_s(1);
    east.group.one(publish("t/1", "before the fill"));
    let mut west = Site::new(Driven::partition(config()));
    for _ in 0..20 {
        west.group.entry(Bytes::new());
    }
    (east, west)
}

fn partitions() -> (Site<Partition>, Site<Partition>) {
    let (east, mut west) = unfilled();
    west.fill(1, &east);
    (east, west)
}

/// What `away` receives when it connects to a site that has taken over.
fn received(site: &mut Site<Partition>) -> Vec<String> {
    let mut command = connect("away", 1);
    if let (Command::Connect { owner, .. }, StreamId::Node(_, incarnation)) = (&mut command, second_stream())
    {
        owner.incarnation = incarnation;
    }
    let effects = site.group.run_from(second_stream(), &[command]);
    let payloads = deliveries(&effects).into_iter().map(|deliver| {
        let (offset, bytes) = (deliver.message.offset as usize, deliver.message.bytes as usize);
        let message = Message::decode(&site.data(deliver.message.index).slice(offset..offset + bytes));
        String::from_utf8(message.unwrap().payload.to_vec()).unwrap()
    });
    payloads.collect()
}

#[test]
fn first_reign_keeps_connections_and_positions() {
    let mut east = Site::new(Driven::partition(config()));
    east.group.connect("c", 1);
    assert_eq!(east.group.machine.progress(), None);
    assert_eq!(east.turn(FIRST, Turn::Take(Start::First)), [Effect::Turned]);
    east.group.entry(Bytes::new());
    assert_eq!(east.group.machine.counts().online, 1);
    assert_eq!(east.progress().position, east.group.machine.applied());
    assert_eq!(east.group.machine.locate(LogIndex(1)), Some(Location { index: LogIndex(1), window: None }));
}

#[test]
fn fill_then_follow_gives_the_same_shared_state() {
    let (mut east, mut west) = partitions();
    let held = east.group.connect("c", 1);
    east.group.subscribe(held, &[wanted("t/#")]);
    east.group.run(&[publish("t/2", "one"), retain("t/3", "two")]);
    east.group.entry(Bytes::new());
    east.group.acknowledge(held, &[1]);
    east.group.wait_s(5);
    assert_ne!(west.group.machine.shared_hash(), east.group.machine.shared_hash());
    assert_eq!(west.follow(&mut east), [], "a standby answers and delivers nothing");
    assert_eq!(west.group.machine.counts(), east.group.machine.counts());
    assert_ne!(west.group.machine.applied(), east.group.machine.applied());
}

#[test]
fn copy_of_a_followed_entry_is_skipped() {
    let (mut east, mut west) = partitions();
    east.group.one(publish("t/1", "once"));
    west.follow(&mut east);
    let last = east.progress().position;
    west.assert_ignores(|west| west.follow_at(last, FIRST, east.data(last)));
}

#[test]
fn entry_behind_a_gap_is_refused_until_the_gap_is_closed() {
    let (mut east, mut west) = partitions();
    east.group.wait_s(1);
    east.group.one(publish("t/1", "behind the gap"));
    let last = east.progress().position;
    west.assert_ignores(|west| west.follow_at(last, FIRST, east.data(last)));
    west.follow(&mut east);
}

#[test]
fn entry_of_another_reign_is_refused() {
    let (mut east, mut west) = partitions();
    east.group.one(publish("t/1", "next"));
    let next = east.progress().position;
    for term in [SiteTerm(0), SECOND] {
        west.assert_ignores(|west| west.follow_at(next, term, east.data(next)));
    }
}

#[test]
fn following_partition_ignores_the_entries_of_its_own_site() {
    let (_, mut west) = partitions();
    west.assert_ignores(|west| west.group.one(publish("t/1", "stray")));
    west.assert_ignores(|west| west.group.wait_s(100_000));
    west.assert_ignores(|west| west.turn(FIRST, Turn::Take(Start::Unplanned)));
    west.assert_ignores(|west| west.turn(FIRST, Turn::Yield));
}

#[test]
fn positions_are_translated_to_places_in_the_local_log() {
    let (mut east, mut west) = partitions();
    let mut places = Vec::new();
    for payload in ["one", "two"] {
        // The empty entry of an election at the standby.
        let election = LogIndex(west.group.machine.applied().0 + 1);
        west.group.entry(Bytes::new());
        east.group.one(publish("t/1", payload));
        west.follow(&mut east);
        assert!(!west.group.machine.live(election));
        places.push((east.progress().position, west.group.machine.applied()));
    }
    for (position, index) in places {
        assert_eq!(west.group.machine.locate(position), Some(Location { index, window: None }));
        assert!(west.group.machine.live(index));
    }
    assert_eq!(west.group.machine.live_from(LogIndex(0)), Some(LogIndex(21)), "the fill's bodies");
    assert_eq!(west.group.machine.locate(LogIndex(east.progress().position.0 + 1)), None);
    west.turn(SECOND, Turn::Take(Start::Unplanned));
    assert_eq!(received(&mut west), ["before the reign", "before the fill", "one", "two"]);
}

#[test]
fn places_of_entries_that_nothing_needs_are_forgotten() {
    let (mut east, mut west) = partitions();
    let queued = east.progress().position;
    assert!(west.group.machine.locate(queued).is_some());
    east.group.one(Command::Purge { client_id: text("away") });
    for _ in 0..4 {
        east.group.wait_s(1);
    }
    west.follow(&mut east);
    assert_eq!(west.group.machine.locate(queued), None);
    assert_eq!(west.group.machine.live_from(LogIndex(0)), None);
}

#[test]
fn fill_skips_pieces_that_are_repeated_early_or_of_an_older_fill() {
    let (east, mut west) = unfilled();
    let pieces = east.pieces();
    west.piece(2, 0, &pieces[0]);
    west.piece(2, 1, &pieces[1]);
    for (fill, number) in [(2, 0), (2, 1), (2, 3), (1, 0), (1, 2), (3, 2)] {
        west.piece(fill, number, &pieces[number]);
        assert_eq!((west.progress().fill, west.progress().mode), (FillId(2), Mode::Filling(2)));
    }
    assert!(west.group.machine.live(LogIndex(21)), "the bodies stay until the fill is complete");
    pieces.iter().enumerate().skip(2).for_each(|(number, piece)| west.piece(2, number, piece));
    west.assert_mirrors(&east);
}

#[test]
fn fill_with_a_damaged_piece_or_without_its_bodies_never_completes() {
    for first in [Bytes::from_static(&[9]), FillPiece::Bodies(Vec::new()).to_bytes()] {
        let (east, mut west) = unfilled();
        west.step(Step::Fill { fill: FillId(1), number: 0 }, first);
        east.pieces().iter().enumerate().skip(1).for_each(|(number, piece)| west.piece(1, number, piece));
        assert!(matches!(west.progress().mode, Mode::Filling(_)));
        west.fill(2, &east);
    }
}

#[test]
fn second_fill_leaves_nothing_of_the_first() {
    let (mut east, mut west) = partitions();
    east.group.one(Command::Purge { client_id: text("away") });
    east.group.one(retain("t/1", "new"));
    west.fill(2, &east);
    assert_eq!(west.group.machine.counts().sessions, 0);
}

#[test]
fn standby_goes_on_from_its_checkpoint_after_every_step() {
    let (mut east, mut west) = unfilled();
    for (number, piece) in east.pieces().iter().enumerate() {
        west.piece(1, number, piece);
        west.group.machine = west.checkpoint();
    }
    east.group.one(publish("t/1", "followed"));
    west.follow(&mut east);
    west.group.machine = west.checkpoint();
    west.turn(SECOND, Turn::Take(Start::Unplanned));
    west.group.machine = west.checkpoint();
    assert_eq!(received(&mut west), ["before the reign", "before the fill", "followed"]);
}

#[test]
fn planned_takeover_lets_the_old_site_follow_without_a_fill() {
    let (mut east, mut west) = partitions();
    east.group.connect("c", 1);
    west.follow(&mut east);
    east.turn(FIRST, Turn::Yield);
    east.assert_ignores(|east| east.group.one(publish("t/1", "too late")));
    west.follow_turn(&mut east, Turn::Yield);
    let cut = east.progress().position;
    west.turn(SECOND, Turn::Take(Start::Planned));
    let reign = Reign { term: SECOND, start: Start::Planned, parent: FIRST, cut, ended: false };
    assert_eq!((west.progress().mode, west.progress().reign), (Mode::Writing, reign));
    assert_eq!(west.group.machine.counts().online, 0);
    east.follow_turn(&mut west, Turn::Take(Start::Planned));
    assert_eq!(received(&mut west), ["before the reign", "before the fill"]);
    east.follow(&mut west);
}

#[test]
fn unplanned_takeover_cuts_the_old_site_off() {
    let (mut east, mut west) = partitions();
    east.group.connect("c", 1);
    west.follow(&mut east);
    let cut = west.progress().position;
    east.group.one(publish("t/1", "never followed"));
    west.turn(SECOND, Turn::Take(Start::Unplanned));
    let reign = Reign { term: SECOND, start: Start::Unplanned, parent: FIRST, cut, ended: false };
    assert_eq!((west.progress().mode, west.progress().reign), (Mode::Writing, reign));
    assert!(!east.progress().reign.is_continued_by(SECOND, Some(Turn::Take(Start::Unplanned))));
    assert_eq!(west.group.machine.counts().online, 0);
    let late = east.data(east.progress().position);
    west.follow_at(LogIndex(west.progress().position.0 + 1), FIRST, late);
    west.group.one(publish("t/1", "of the node that held the connection"));
    assert_eq!(received(&mut west), ["before the reign", "before the fill"]);
}

#[test]
fn takeover_avoids_packet_identifiers_only_if_entries_may_be_missing() {
    for (start, is_next) in [(Start::Planned, true), (Start::Unplanned, false)] {
        let (_, mut west) = partitions();
        west.turn(SECOND, Turn::Take(start));
        received(&mut west);
        let first = west.group.machine.oldest_inflight_of(NODE, Incarnation(0)).next().unwrap();
        assert_eq!(first.packet_id == id(1), is_next, "{start:?}");
    }
}

#[test]
fn mirror_epoch_has_the_documented_bytes() {
    let mut batch = BatchBuilder::new(Timestamp(0));
    batch.leader(LeaderCommand::Mirror(MirrorEpoch(0x0103)));
    assert!(batch.finish().ends_with(&[5, 3, 1, 0, 0, 0, 0, 0, 0]));
}

#[test]
fn group_keeps_the_newest_mirror_epoch_until_a_promotion() {
    for (start, kept) in [(Start::Planned, 3), (Start::Unplanned, 0)] {
        let (mut east, mut west) = partitions();
        east.lead(LeaderCommand::Mirror(MirrorEpoch(3)));
        east.lead(LeaderCommand::Mirror(MirrorEpoch(2)));
        west.follow(&mut east);
        assert_eq!(west.checkpoint().progress().unwrap().mirror, MirrorEpoch(3));
        west.turn(SECOND, Turn::Take(start));
        assert_eq!(west.progress().mirror, MirrorEpoch(kept), "{start:?}");
    }
}

#[test]
fn will_of_the_old_site_waits_for_its_client_to_return() {
    for start in [Start::Planned, Start::Unplanned] {
        let (mut east, mut west) = partitions();
        let mut command = connect("c", 1);
        if let Command::Connect { will, expiry, principal, .. } = &mut command {
            *principal = Identity::new(text(""), Voucher::Nothing);
            *will = Some(Will { delay_s: 0, message: message("w", "gone") });
            *expiry = SessionExpiry::AtClose;
        }
        east.group.one(command);
        west.follow(&mut east);
        west.group.stamp = east.group.stamp;
        west.turn(SECOND, Turn::Take(start));
        west.group.wait_s(RETURN_S - 1);
        assert_eq!(west.group.machine.due_wills(WillId(0)).count(), 0, "{start:?}");
        west.group.wait_s(1);
        assert_eq!(west.group.machine.due_wills(WillId(0)).count(), 1, "{start:?}");
    }
}

fn founded(site: u8, name: &str) -> Driven<Control> {
    let config = ClusterConfig { cluster_id: [site; 16], name: text("lab"), partitions: 2, replication: 1 };
    let node = NodeRecord { level: LEVEL, ..node_record(1, name, site, 1) };
    let mut group = Driven::new(Control::bootstrap(config, std::slice::from_ref(&node)));
    group.run(&[Command::NodeUp { node }, Command::Finalize { level: LEVEL }]);
    group
}

fn route(name: &str, target: RouteTarget) -> Command {
    Command::RouteAdd { filter: filter(name), target }
}

impl Site<Control> {
    #[track_caller]
    fn order(&mut self, command: SiteCommand) {
        assert_eq!(replies(&self.group.one(Command::Site(command))), []);
    }

    fn standing(&self) -> &Standing {
        self.group.machine.standing().unwrap()
    }

    fn node_name(&self) -> &str {
        self.group.machine.node(NODE).unwrap().0.name.as_str()
    }
}

/// Control of an active site with the node `e1`, and of its standby with the node `w1`.
fn controls() -> (Site<Control>, Site<Control>) {
    let mut east = Site::new(founded(1, "e1"));
    east.group.one(route("before/#", RouteTarget::Partition(GroupId(1))));
    east.order(SiteCommand::Begin);
    east.turn(FIRST, Turn::Take(Start::First));
    let mut west = Site::new(founded(2, "w1"));
    west.group.machine = west.group.machine.as_new_site();
    east.order(SiteCommand::Pair(Partner { id: west.group.machine.site_id(), name: text("west") }));
    let partner = Partner { id: east.group.machine.site_id(), name: text("east") };
    west.order(SiteCommand::Fill { from: Role::New, fill: FillId(1), partner, term: FIRST });
    west.fill(1, &east);
    west.order(SiteCommand::Filled(FillId(1)));
    (east, west)
}

#[test]
fn control_follows_the_shared_part_and_keeps_its_own() {
    let (mut east, mut west) = controls();
    east.group.one(route("after/#", RouteTarget::Partition(GroupId(2))));
    east.group.one(route("node/#", RouteTarget::Node(NODE)));
    east.group.wait_s(5);
    east.group.one(Command::NodeLost { node: NODE, incarnation: Incarnation(1) });
    let target = RouteTarget::Partition(GroupId(2));
    assert_eq!(
        west.follow(&mut east),
        [Effect::RouteChanged { filter: filter("after/#"), target, added: true }]
    );
    assert_eq!((west.standing().role, west.node_name()), (Role::Standby, "w1"));
    assert_eq!(west.group.machine.node(NODE).unwrap().1, NodeStatus::Live);
    assert_eq!(west.group.machine.routes().count(), 2);
    assert_eq!(west.group.machine.history(), east.group.machine.history());
}

#[test]
fn control_of_a_standby_changes_nothing_shared_by_itself() {
    let (east, mut west) = controls();
    let limits = config().session_limits();
    let effects = west.group.one(Command::SetLimits { limits, replaces: limits });
    assert_eq!(replies(&effects), [Reply::refused(PASSIVE_SITE)]);
    west.group.one(Command::NodeLost { node: NODE, incarnation: Incarnation(1) });
    west.assert_ignores(|west| west.turn(SECOND, Turn::Take(Start::Unplanned)));
    west.assert_mirrors(&east);
}

#[test]
fn site_is_mirrored_only_when_the_standby_has_the_present_epoch() {
    let (mut east, mut west) = controls();
    east.order(SiteCommand::Mirror(true));
    let first = east.standing().mirror;
    // The standby asks for a new fill, and so drops what it had confirmed.
    east.order(SiteCommand::Pair(east.standing().partner.clone().unwrap()));
    east.order(SiteCommand::Mirror(true));
    east.group.one(Command::Site(SiteCommand::Mirrored(first)));
    west.follow(&mut east);
    assert!(!east.standing().is_mirrored && !west.group.machine.is_waited_for(first));
    assert!(west.group.machine.is_waited_for(east.standing().mirror), "before the status says so");

    east.order(SiteCommand::Mirrored(east.standing().mirror));
    east.order(SiteCommand::Mirror(true));
    west.follow(&mut east);
    assert!(east.standing().is_mirrored);
    west.assert_ignores(|west| west.lead(LeaderCommand::Mirror(MirrorEpoch(9))));

    east.order(SiteCommand::Mirror(false));
    assert!(!east.standing().is_mirrored && !east.standing().mirror.is_on());
    west.follow(&mut east);
    assert!(!west.group.machine.is_waited_for(east.standing().mirror));
}

#[test]
fn standby_keeps_the_latest_time_and_the_last_wall_clock_of_its_completeness() {
    let at = |time, wall_ms| CompleteAt { time: Timestamp(time), wall_ms: Some(wall_ms) };
    let (_, mut west) = controls();
    assert_eq!(west.standing().complete_at.wall_ms, None);
    west.order(SiteCommand::Complete(at(90_000, u64::MAX)));
    west.order(SiteCommand::Complete(at(80_000, 5)));
    assert_eq!(west.standing().complete_at, at(90_000, 5));
}

#[test]
fn planned_takeover_of_control_swaps_the_roles_and_keeps_the_history() {
    let (mut east, mut west) = controls();
    let history = east.group.machine.history();
    east.order(SiteCommand::Pause(FIRST));
    west.follow(&mut east);
    east.turn(FIRST, Turn::Yield);
    assert_eq!((east.standing().role, east.standing().term), (Role::Handed, SECOND));
    west.follow_turn(&mut east, Turn::Yield);
    west.order(SiteCommand::Take { term: SECOND, start: Start::Planned, is_forced: false });
    west.turn(SECOND, Turn::Take(Start::Planned));
    east.follow_turn(&mut west, Turn::Take(Start::Planned));
    west.group.one(route("after/#", RouteTarget::Partition(GroupId(2))));
    west.group.one(Command::NodeLost { node: NODE, incarnation: Incarnation(1) });
    east.follow(&mut west);
    assert_eq!((west.standing().role, west.node_name()), (Role::Active, "w1"));
    assert_eq!((east.standing().role, east.node_name()), (Role::Standby, "e1"));
    assert_eq!(west.standing().floor, SECOND.incarnation_floor());
    assert_eq!([east.group.machine.history(), west.group.machine.history()], [history; 2]);
}

#[test]
fn unplanned_takeover_of_control_needs_a_vote_and_begins_a_history() {
    let (east, mut west) = controls();
    let take = SiteCommand::Take { term: SECOND, start: Start::Unplanned, is_forced: false };
    assert!(matches!(replies(&west.group.one(Command::Site(take.clone())))[..], [Reply::Refused(_)]));
    west.order(SiteCommand::Promote(SECOND));
    west.order(take);
    west.turn(SECOND, Turn::Take(Start::Unplanned));
    assert_eq!((west.standing().role, west.standing().term), (Role::Active, SECOND));
    let control = west.checkpoint();
    assert_eq!((control.history(), control.switched_ancestors()), (NEW_HISTORY, 1));
    assert_eq!(Vec::from_iter(control.ancestors(GroupId(2))), [(east.group.machine.history(), LogIndex(9))]);
}

#[test]
fn rescued_partition_stands_alone_although_control_is_lost_or_older() {
    let (mut east, mut west) = partitions();
    east.turn(FIRST, Turn::Yield);
    west.follow_turn(&mut east, Turn::Yield);
    west.turn(SECOND, Turn::Take(Start::Planned));
    east.follow_turn(&mut west, Turn::Take(Start::Planned));
    west.lead(LeaderCommand::Mirror(MirrorEpoch(1)));
    for (mut site, control) in [(west, founded(1, "lost")), (east, controls().0.group)] {
        let mut control = control.machine;
        control.fit_partitions([&site.group.machine].into_iter());
        control.take_leave(Incarnation(9));
        site.turn(control.standing().unwrap().term, Turn::Take(Start::First));
        assert_eq!((site.progress().mode, site.progress().mirror.is_on()), (Mode::Writing, false));
    }
}

/// The value reads back, and neither a part of its bytes nor more than them does.
#[track_caller]
fn check_bytes<T: Field + PartialEq + Debug>(value: &T) {
    let bytes = value.to_bytes();
    assert_eq!(T::of_bytes(&bytes).as_ref(), Ok(value));
    for length in 0..bytes.len() {
        assert!(T::of_bytes(&bytes.slice(..length)).is_err(), "{length} bytes of {value:?}");
    }
    assert!(T::of_bytes(&[&bytes[..], &[0]].concat().into()).is_err(), "{value:?} and a byte more");
}

#[test]
fn steps_and_what_they_carry_read_back() {
    let (position, term, some) = (LogIndex(u64::MAX), SiteTerm(7), Bytes::from_static(b"some"));
    let starts = [Start::First, Start::Planned, Start::Unplanned];
    for turn in starts.map(Turn::Take).into_iter().chain([Turn::Yield]) {
        check_bytes(&Step::Turn { term, turn });
        check_bytes(&Step::Follow { position, term, turn: Some(turn), opening: some.clone() });
    }
    check_bytes(&Step::Follow { position, term, turn: None, opening: Bytes::new() });
    check_bytes(&Step::Fill { fill: FillId(3), number: 4 });
    check_bytes(&FillPiece::Bodies(vec![(position, some.clone())]));
    check_bytes(&FillPiece::Records(vec![(some, Bytes::new())]));
    check_bytes(&FillPiece::End);
    starts.iter().for_each(|start| check_bytes(&takeover(term, *start)));
    check_bytes(&Standing {
        partner: Some(Partner { id: SiteId(5), name: text("west") }),
        complete_at: CompleteAt { time: Timestamp(6), wall_ms: Some(7) },
        ..Standing::new()
    });
    assert!(Step::of_bytes(&Bytes::from_static(&[0])).is_err(), "no step has the tag 0");
}

#[test]
fn message_keeps_its_origin_through_a_promotion_and_later_ones_have_the_new_term() {
    let to = GroupId(5);
    let pass_on = |site: &mut Site<Partition>, stream, number: u8| {
        let once = Once { hash: OnceHash([number; 12]), lifetime_s: 60, elsewhere: 0, holds: None };
        let targets = vec![PublishTarget { group: to, store_retained: false, fan_out: true }];
        site.group
            .run_from(stream, &[Command::PublishIdentified { once, targets, message: message("u", "x") }]);
    };
    let (mut east, mut west) = partitions();
    pass_on(&mut east, STREAM, 1);
    west.follow(&mut east);
    west.turn(SECOND, Turn::Take(Start::Unplanned));
    pass_on(&mut west, second_stream(), 2);
    let heads =
        west.group.machine.group_state().outboxes.from(to, StreamSeq(1)).map(|(_, item)| match item {
            OutboxItem::Message { head, .. } => Origin::decode(&head.slice(2..)),
            OutboxItem::Command(_) => None,
        });
    let origin = |term, seq| Some(Origin { group: GROUP, term, seq: StreamSeq(seq) });
    assert_eq!(heads.collect::<Vec<_>>(), [origin(FIRST, 1), origin(SECOND, 2)]);
}
