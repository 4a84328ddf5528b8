//! The workloads that are compared with the release, and the floor and goal of each figure.
//!
//! Invariants: floors and goals are ratios to the release, so they mean the same on any machine.

/// The floors of a figure without a goal: at most 3 % worse than the release.
const RATE_KEPT: f64 = 0.97;
const COST_KEPT: f64 = 1.03;

const ACK_P99: &str = "/load/ack_latency/p99_ms";
const LAST_SUBACK: &str = "/subscribe/subacks/p50_ms";
const LAST_RETAINED: &str = "/subscribe/messages/p50_ms";

const CPU_PER_MILLION: Figure =
    Figure::cost("CPU s per million", "/server_cpu_s_per_million", COST_KEPT, None);
const PEAK: Figure = Figure::memory("peak MiB", "/peak_bytes");

pub struct Workload {
    pub name: &'static str,
    pub nodes: u16,
    pub load: Load,
    pub figures: &'static [Figure],
}

pub enum Load {
    /// `quorate bench` with these arguments, and clients on all nodes.
    Spread(&'static str),
    /// The same with all clients on the first node.
    First(&'static str),
    /// As `Spread`, to subscribers that may drop messages. Only deliveries count.
    Lossy(&'static str),
    /// No clients.
    Rest,
    /// `quorate verify`, during which the first node is killed.
    Kill,
}

#[derive(Clone, Copy)]
pub enum Better {
    Higher,
    Lower,
}

pub struct Figure {
    pub name: &'static str,
    /// Where it stands in the load's result.
    pub pointer: &'static str,
    /// It is shown in multiples of this.
    pub unit: f64,
    pub better: Better,
    pub floor: f64,
    pub goal: Option<f64>,
}

impl Figure {
    /// Deliveries per second.
    pub const fn rate(name: &'static str, unit: f64, floor: f64, goal: Option<f64>) -> Figure {
        Figure { name, pointer: "/load/delivery_rate", unit, better: Better::Higher, floor, goal }
    }

    /// Bytes of the largest node, in MiB.
    pub const fn memory(name: &'static str, pointer: &'static str) -> Figure {
        Figure { unit: 1024.0 * 1024.0, ..Figure::cost(name, pointer, COST_KEPT, None) }
    }

    /// Time, CPU time or memory.
    pub const fn cost(name: &'static str, pointer: &'static str, floor: f64, goal: Option<f64>) -> Figure {
        Figure { name, pointer, unit: 1.0, better: Better::Lower, floor, goal }
    }
}

#[rustfmt::skip]
pub const WORKLOADS: &[Workload] = &[
    Workload {
        name: "light", nodes: 3, load: Load::First("light --duration 4s"),
        figures: &[Figure::cost("CPU at 200 messages per second, % of a core", "/server_cpu_percent", 0.57, Some(0.28))],
    },
    Workload {
        name: "rest", nodes: 3, load: Load::Rest,
        figures: &[Figure::cost("CPU without clients, % of a core", "/cpu_percent", 0.50, Some(0.17))],
    },
    Workload {
        name: "rate-1000", nodes: 3, load: Load::Spread("one-to-one --persistent --publishers 4 --rate 1000 --duration 3s"),
        figures: &[Figure::cost("acknowledgement p99 at 1,000 per second, ms", ACK_P99, 0.47, Some(0.24))],
    },
    Workload {
        name: "rate-5000", nodes: 3, load: Load::Spread("one-to-one --persistent --publishers 4 --rate 5000 --duration 3s"),
        figures: &[Figure::cost("acknowledgement p99 at 5,000 per second, ms", ACK_P99, 0.36, Some(0.18))],
    },
    Workload {
        name: "transient", nodes: 1, load: Load::Lossy("one-to-one --publishers 4 --duration 2s"),
        figures: &[Figure::rate("thousand messages per second, one node, transient, 4 publishers", 1e3, 1.10, Some(1.50)), CPU_PER_MILLION, PEAK],
    },
    Workload {
        name: "fan-in", nodes: 1, load: Load::Lossy("fan-in --publishers 100 --duration 2s"),
        figures: &[Figure::rate("thousand messages per second, one node, transient, 100 publishers to one", 1e3, 1.09, Some(1.42))],
    },
    Workload {
        name: "resume", nodes: 3, load: Load::First("resume --filters 9000 --times 9"),
        figures: &[Figure::cost("resuming a session with 9,000 filters, ms", "/rounds/latency/p50_ms", 0.23, Some(0.07))],
    },
    Workload {
        name: "window-1", nodes: 3, load: Load::First("one-to-one --persistent --receive-maximum 1 --messages 1000"),
        figures: &[Figure::rate("messages per second with Receive Maximum 1", 1.0, 2.06, Some(4.12))],
    },
    Workload {
        name: "large", nodes: 3, load: Load::First("one-to-one --persistent --payload 262144 --window 16 --duration 2s"),
        figures: &[Figure::rate("messages of 256 KiB per second", 1.0, 1.47, Some(2.94))],
    },
    Workload {
        name: "subscribe", nodes: 3, load: Load::First("subscribe --persistent --filters 1 --times 200"),
        figures: &[Figure::cost("one SUBSCRIBE, p50 in ms", LAST_SUBACK, 0.57, Some(0.43))],
    },
    Workload {
        name: "kill", nodes: 3, load: Load::Kill,
        figures: &[Figure::cost("longest wait for an acknowledgement when a node is killed, ms", "/longest_ack_gap_ms", 0.66, Some(0.26))],
    },
    Workload {
        name: "connections", nodes: 1, load: Load::First("idle --connections 10000 --duration 2s"),
        figures: &[Figure::cost("bytes per idle connection, one node", "/idle/server_bytes_per_connection", 0.78, Some(0.47))],
    },
    Workload {
        name: "durable", nodes: 3, load: Load::Spread("one-to-one --persistent --publishers 8 --duration 2s"),
        figures: &[Figure::rate("thousand messages per second", 1e3, RATE_KEPT, None), CPU_PER_MILLION, PEAK],
    },
    Workload {
        name: "durable-alone", nodes: 1, load: Load::First("one-to-one --persistent --publishers 4 --duration 2s"),
        figures: &[Figure::rate("thousand messages per second, one node", 1e3, RATE_KEPT, None), CPU_PER_MILLION, PEAK],
    },
    Workload {
        name: "qos-0", nodes: 1, load: Load::Lossy("one-to-one --qos 0 --publishers 4 --duration 2s"),
        figures: &[Figure::rate("thousand messages per second, one node, transient, QoS 0", 1e3, RATE_KEPT, None), CPU_PER_MILLION, PEAK],
    },
    Workload {
        name: "fan-out", nodes: 1, load: Load::Lossy("fan-out --duration 2s"),
        figures: &[Figure::rate("thousand deliveries per second, one node, transient, one publisher to 100", 1e3, RATE_KEPT, None), CPU_PER_MILLION, PEAK],
    },
    Workload {
        name: "fan-in-across", nodes: 3, load: Load::Lossy("fan-in --publishers 100 --duration 2s"),
        figures: &[Figure::rate("thousand messages per second, transient, 100 publishers on three nodes to one", 1e3, RATE_KEPT, None), PEAK],
    },
    Workload {
        name: "large-transient", nodes: 1, load: Load::Lossy("one-to-one --payload 262144 --window 16 --duration 2s"),
        figures: &[Figure::rate("messages of 256 KiB per second, one node, transient", 1.0, RATE_KEPT, None)],
    },
    Workload {
        name: "rate-35000", nodes: 3, load: Load::Spread("one-to-one --persistent --publishers 8 --rate 35000 --duration 2s"),
        figures: &[
            Figure::cost("acknowledgement p50 at 35,000 per second, ms", "/load/ack_latency/p50_ms", COST_KEPT, None),
            Figure::cost("acknowledgement p99 at 35,000 per second, ms", ACK_P99, COST_KEPT, None),
            Figure::cost("delivery p50, ms", "/load/delivery_latency/p50_ms", COST_KEPT, None),
            Figure::cost("delivery p99, ms", "/load/delivery_latency/p99_ms", COST_KEPT, None),
        ],
    },
    Workload {
        name: "storm", nodes: 3, load: Load::Spread("storm --persistent --connections 10000"),
        figures: &[Figure::cost("time until half of 10,000 clients have reconnected, ms", "/storm/latency/p50_ms", COST_KEPT, None)],
    },
    Workload {
        name: "filters-retained", nodes: 3, load: Load::First("subscribe --filters 500 --wildcards --retained --times 40"),
        figures: &[Figure::cost("500 wildcard filters with retained messages, ms", LAST_RETAINED, COST_KEPT, None)],
    },
    Workload {
        name: "filters-retained-alone", nodes: 1, load: Load::First("subscribe --filters 500 --wildcards --retained --times 40"),
        figures: &[Figure::cost("500 wildcard filters with retained messages, one node, ms", LAST_RETAINED, COST_KEPT, None)],
    },
    Workload {
        name: "filters-singly", nodes: 3, load: Load::First("subscribe --filters 6000 --per-packet 1 --wildcards --times 9"),
        figures: &[Figure::cost("6,000 wildcard filters, one per packet, ms", LAST_SUBACK, COST_KEPT, None)],
    },
    Workload {
        name: "filters-singly-alone", nodes: 1, load: Load::First("subscribe --filters 6000 --per-packet 1 --wildcards --times 9"),
        figures: &[Figure::cost("6,000 wildcard filters, one per packet, one node, ms", LAST_SUBACK, COST_KEPT, None)],
    },
    Workload {
        name: "filters-durable", nodes: 3, load: Load::First("subscribe --filters 9900 --per-packet 100 --persistent --times 9"),
        figures: &[Figure::cost("9,900 filters, durable session, ms", LAST_SUBACK, COST_KEPT, None)],
    },
    Workload {
        name: "filters-durable-alone", nodes: 1, load: Load::First("subscribe --filters 9900 --per-packet 100 --persistent --times 9"),
        figures: &[Figure::cost("9,900 filters, durable session, one node, ms", LAST_SUBACK, COST_KEPT, None)],
    },
    Workload {
        name: "queue", nodes: 3, load: Load::Spread("queue-drain --messages 1000000 --payload 1024 --publishers 3 --subscribers 1"),
        figures: &[
            Figure { pointer: "/load/publish_rate", ..Figure::rate("thousand messages of 1 KiB queued per second", 1e3, RATE_KEPT, None) },
            Figure::rate("thousand drained per second", 1e3, RATE_KEPT, None),
            PEAK,
        ],
    },
    Workload {
        name: "queue-alone", nodes: 1, load: Load::Spread("queue-drain --messages 1000000 --payload 1024 --publishers 3 --subscribers 1"),
        figures: &[
            Figure { pointer: "/load/publish_rate", ..Figure::rate("thousand messages of 1 KiB queued per second, one node", 1e3, RATE_KEPT, None) },
            Figure::rate("thousand drained per second", 1e3, RATE_KEPT, None),
            PEAK,
        ],
    },
];

/// These run only when they are named. The features since the release have made an empty node larger, so it is for comparing later builds.
#[rustfmt::skip]
pub const ON_REQUEST: &[Workload] = &[
    Workload {
        name: "empty", nodes: 1, load: Load::Rest,
        figures: &[Figure::memory("MiB of an empty node", "/resident_bytes")],
    },
];
