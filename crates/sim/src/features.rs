//! What a seed's world has in store: size, workload and kinds of faults, a different subset for each seed.
//!
//! Owns: the draw. Invariants: a seed always draws the same; a calm seed has no fault at all.

use core::time::Duration;

use crate::random::Random;

/// Version of what a seed draws. It goes up with every change of that, so that the ledger says which seeds are what they were.
pub const DRAWS: u32 = 8;

/// A kind of fault.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FaultKind {
    /// A node dies and comes back later; unsynced sectors survive or not.
    Crash,
    /// All nodes die at once.
    CrashAll,
    /// A node stands still, its clock or not, then goes on as if nothing had been.
    Pause,
    /// The links between two sets of nodes carry nothing.
    Partition,
    /// One direction between some nodes carries nothing.
    OneWay,
    /// A link is reset: everything underway is lost.
    Reset,
    /// A node's disk takes long to sync.
    SlowDisk,
    /// A client's connection is cut.
    CutClient,
    /// An operator takes a node out of service, or puts it back.
    Duty,
    /// A node loses its disk and joins anew.
    Wipe,
    /// What was synced changes on a disk.
    Decay,
    /// A write of the log goes to the wrong place, or nowhere.
    Astray,
    /// Operations of a disk fail.
    DiskError,
    /// A disk has no room for some time.
    DiskFull,
    /// All nodes lose power at once and come back together; fewer than half of their wall clocks show something else then.
    Blackout,
    /// Wall clocks are set while their nodes run.
    ClocksSet,
}

const FAULTS: [FaultKind; 14] = [
    FaultKind::Crash,
    FaultKind::CrashAll,
    FaultKind::Pause,
    FaultKind::Partition,
    FaultKind::OneWay,
    FaultKind::Reset,
    FaultKind::SlowDisk,
    FaultKind::CutClient,
    FaultKind::Duty,
    FaultKind::Wipe,
    FaultKind::Decay,
    FaultKind::Astray,
    FaultKind::DiskError,
    FaultKind::DiskFull,
];

/// A seed's world.
#[derive(Clone, Debug)]
pub struct Features {
    /// Nodes.
    pub nodes: usize,
    /// Partitions.
    pub partitions: u32,
    /// Kinds of faults that happen.
    pub faults: Vec<FaultKind>,
    /// Pause between faults, on average.
    pub fault_every: Duration,
    /// Raft messages are lost, so many in a thousand; half as many come twice or out of order.
    pub lossy_permille: u32,
    /// The messages of streams are lost as well.
    pub lossy_streams: bool,
    /// Clocks differ by up to this many in a thousand.
    pub clock_permille: u64,
    /// Longest delay between nodes.
    pub delay_max: Duration,
    /// Longest sync.
    pub sync_max: Duration,
    /// Size of log segments.
    pub segment_bytes: u64,
    /// The log is shortened when longer.
    pub log_bytes_target: u64,
    /// Memory for entries and bodies that were written or read.
    pub cache_bytes: u64,
    /// Hosts that join while the cluster works, beside those that found it.
    pub added: usize,
    /// A node wants a checkpoint of some group, about this often.
    pub checkpoint_every: Option<Duration>,
    /// Clients take their own sessions over.
    pub takeovers: bool,
    /// Subscriptions come and go.
    pub churn: bool,
    /// Durable publishers.
    pub publishers: usize,
    /// Durable subscribers.
    pub subscribers: usize,
    /// Transient subscribers.
    pub transients: usize,
    /// Clients with wills.
    pub dying: usize,
    /// Writers and readers of retained messages.
    pub retained: bool,
    /// Share groups with members and publishers.
    pub shares: bool,
    /// Backups are taken, one after another.
    pub backups: bool,
    /// The policy is enforced, and an operator bans clients for a while.
    pub revocations: bool,
    /// The connections for direct messages between nodes stall now and then, while those for consensus do not.
    pub stalls: bool,
    /// Some messages have a lifetime.
    pub lifetimes: bool,
    /// An operator changes the window of every session, again and again.
    pub windows: bool,
    /// A client retains QoS 0 messages, mostly so fast that leaders set them aside.
    pub sensor: bool,
    /// Pause between a publisher's messages.
    pub publish_every: Duration,
    /// How long faults happen.
    pub fault_time: Duration,
    /// Nothing happens but blackouts and clocks that are set: then sessions end in time as well, and not only never early.
    pub nights: bool,
}

/// Runs in a thousand that see nights.
const NIGHTS_PERMILLE: u32 = 60;

/// Of a thousand runs with few nodes, those to which one is added.
const ADDED_PERMILLE: u32 = 150;

/// Runs in a thousand that see revocations.
const REVOCATIONS_PERMILLE: u32 = 250;

/// Runs in a thousand that see stalls.
const STALLS_PERMILLE: u32 = 100;

/// Runs in a thousand that see messages with a lifetime.
const LIFETIMES_PERMILLE: u32 = 250;

/// Runs in a thousand in which the window of sessions changes.
const WINDOWS_PERMILLE: u32 = 150;

/// Of a thousand runs with retained messages, those with a sensor.
const SENSOR_PERMILLE: u32 = 150;

impl Features {
    /// The world of a seed.
    pub fn draw(random: &mut Random) -> Features {
        let calm = random.permille(60);
        let mut faults: Vec<FaultKind> =
            FAULTS.into_iter().filter(|kind| random.permille(chance(*kind))).collect();
        if faults.is_empty() {
            faults.push(FaultKind::Crash);
        }
        let nodes = *random.pick(&[3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 5, 7]);
        let mut features = Features {
            nodes,
            partitions: *random.pick(&[1, 2, 3, 4]),
            faults: if calm { Vec::new() } else { faults },
            fault_every: random.millis(250, 2500),
            lossy_permille: if !calm && random.permille(250) { *random.pick(&[5, 20, 80]) } else { 0 },
            lossy_streams: random.permille(300),
            clock_permille: if random.permille(500) { 45 } else { 0 },
            delay_max: Duration::from_micros(*random.pick(&[300, 1000, 5000, 30_000])),
            sync_max: Duration::from_micros(*random.pick(&[200, 2000, 8000, 20_000])),
            segment_bytes: *random.pick(&[8 << 10, 16 << 10, 64 << 10]),
            log_bytes_target: *random.pick(&[16 << 10, 64 << 10, 1 << 20]),
            cache_bytes: *random.pick(&[2 << 10, 1 << 20]),
            added: 0,
            checkpoint_every: random.permille(700).then(|| random.millis(200, 3000)),
            takeovers: !calm && random.permille(350),
            churn: random.permille(500),
            publishers: 1 + random.below(3),
            subscribers: 1 + random.below(3),
            transients: random.below(3),
            dying: random.below(3),
            retained: random.permille(600),
            shares: false,
            backups: false,
            revocations: false,
            stalls: false,
            lifetimes: false,
            windows: false,
            sensor: false,
            publish_every: random.millis(8, 60),
            fault_time: random.millis(6000, 14_000),
            nights: false,
        };
        features.shares = random.permille(400);
        features.backups = random.permille(300);
        if features.nodes < 5 && random.permille(ADDED_PERMILLE) {
            features.added = 1;
        }
        if random.permille(NIGHTS_PERMILLE) {
            features.see_nights(random);
        }
        // From a copy, so that the other worlds stay those of the ledger.
        let (mut aside, has_faults) = (random.clone().fork(), !calm && !features.nights);
        features.revocations = aside.permille(REVOCATIONS_PERMILLE) && has_faults;
        features.stalls = aside.permille(STALLS_PERMILLE) && has_faults;
        features.lifetimes = aside.permille(LIFETIMES_PERMILLE);
        features.windows = aside.permille(WINDOWS_PERMILLE) && has_faults;
        features.sensor = aside.permille(SENSOR_PERMILLE) && features.retained;
        features
    }

    fn see_nights(&mut self, random: &mut Random) {
        self.nights = true;
        self.faults = vec![FaultKind::Blackout, FaultKind::Blackout, FaultKind::ClocksSet];
        self.fault_every = random.millis(4000, 8000);
        self.fault_time = random.millis(20_000, 40_000);
        (self.lossy_permille, self.takeovers, self.added) = (0, false, 0);
    }

    /// No fault in the whole run.
    pub fn is_calm(&self) -> bool {
        self.faults.is_empty() && self.lossy_permille == 0 && !self.takeovers
    }
}

/// How many worlds in a thousand have a kind of fault.
fn chance(kind: FaultKind) -> u32 {
    match kind {
        FaultKind::Crash => 500,
        FaultKind::CrashAll => 250,
        FaultKind::Pause | FaultKind::Partition | FaultKind::OneWay | FaultKind::Reset => 350,
        FaultKind::SlowDisk | FaultKind::CutClient => 300,
        FaultKind::Duty => 200,
        FaultKind::Wipe => 120,
        FaultKind::Decay | FaultKind::Astray => 200,
        FaultKind::DiskError | FaultKind::DiskFull => 200,
        FaultKind::Blackout | FaultKind::ClocksSet => 0,
    }
}

/// A node's bound on the copies of messages in one step. In half of all starts it is so low that a few sessions reach it.
pub fn copies_per_step_max(seed: u64) -> u64 {
    match seed % 4 {
        0 => 4,
        1 => 16,
        _ => quorate_node::limits::COPIES_PER_STEP_MAX,
    }
}

/// A node's exact routes in one family of filters. In two of three starts, the first or second filter gets a summary.
pub fn family_routes_max(seed: u64) -> usize {
    match seed % 3 {
        0 => 0,
        1 => 1,
        _ => quorate_node::limits::FAMILY_ROUTES_MAX,
    }
}

/// A node's memory for deliveries. In two of seven starts it is so small that its connections pull.
pub fn deliveries_bytes_max(seed: u64) -> usize {
    match seed % 7 {
        0 => 512,
        1 => 4096,
        _ => usize::MAX,
    }
}

/// A node's send windows. In two of five starts they are so small that a few messages close them.
pub fn send_window_bytes(seed: u64) -> usize {
    match seed % 5 {
        0 => 256,
        1 => 2048,
        _ => quorate_node::limits::SEND_WINDOW_BYTES,
    }
}
