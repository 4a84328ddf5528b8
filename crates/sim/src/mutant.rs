//! Bugs put in on purpose: the proof that the simulator sees.
//!
//! Owns: their names and what each stands for. Does not: reach into the pure crates; every mutant is an error of the
//! shell around them, so that production code carries no switches.
//! See: docs/simulation.md.

use crate::features::Features;

/// A bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Mutant {
    /// The log is reported durable before its sync, which comes later.
    AckBeforeFsync,
    /// Hard states are not written: a vote is forgotten in a crash.
    VoteNotPersisted,
    /// Recovery cuts the log at a bad record although later ones are good.
    TruncateOnBadChecksum,
    /// A snapshot leaves out what is in flight.
    SnapshotWithoutInflight,
    /// A takeover is confirmed while the old connection still serves.
    TakeoverWithoutFencing,
    /// A node without a lease goes on acknowledging.
    LeaseIgnored,
    /// A node acknowledges on a lease that it had before it read the packet.
    OldLeaseTrusted,
    /// A leader takes a piece of a stream although its predecessor is missing.
    StreamGapAccepted,
    /// SUBACK does not wait for the other nodes.
    RouteBarrierSkipped,
    /// A new subscription takes what other nodes had forwarded before it.
    SubscribeUnmarked,
    /// A new subscription does not wait for retained messages that were routed without it.
    RetainedUnflushed,
    /// A checkpoint keeps retained messages that were deleted.
    DeletionResurrected,
    /// A checkpoint keeps subscriptions that were given up.
    UnsubscribeReverted,
    /// A checkpoint forgets which commands of the streams were applied.
    DedupeForgotten,
    /// A checkpoint forgets which QoS 2 publishes were handed on.
    InboundForgotten,
    /// A checkpoint keeps wills that have been published.
    WillRepeated,
    /// A node passes every end of a connection on as a normal one.
    WillForgotten,
    /// CONNACK does not wait for the wills of the client's earlier connections.
    WillOvertaken,
    /// Nodes write CONNECT as below level 3: the will of a connection that the cluster ended waits for nobody.
    WillUnforgiving,
    /// A checkpoint forgets what was applied of other partitions' outboxes.
    OutboxRepeated,
    /// Messages that a lost member of a share group gives back count as consumed.
    ShareReturnDropped,
    /// A share group never hears that its members are done with messages.
    ShareCreditKept,
    /// A backup marks its cut in a group as soon as that group holds, without waiting for the others.
    CutBeforeAllHold,
    /// Followers hear of entries of older terms as committed as soon as a majority has them.
    OlderTermCounted,
    /// A node gives a delivery the packet identifier of the one before.
    PacketIdReused,
    /// A node frees the packet identifier of a QoS 2 publish when it sends PUBREC.
    DedupeReleasedEarly,
    /// PUBREL does not free the packet identifier of a QoS 2 publish.
    DedupeReleasedLate,
    /// A node answers PUBREC with PUBREL at once.
    PubrelBeforeDurable,
    /// Nodes take their time from a clock that somebody sets.
    WallClock,
    /// Nodes never look at their wall clocks.
    NoWallClock,
    /// What is written of wall clocks is not renewed.
    ClockOriginKept,
    /// A node whose state was damaged goes on under its old identity.
    DamagedKeepsIdentity,
    /// A change of the definitions is answered as soon as the answering node has it.
    RevocationUnawaited,
    /// A standby proposes entries without waiting for the groups whose commands they take.
    GateSkipped,
    /// The arbiter does not store a new term.
    TermNotDurable,
    /// A promotion does not wait for the arbiter's last lease to end.
    PromotionTooEarly,
    /// A standby takes entries although some before them are missing.
    GapAccepted,
}

/// All of them, with the name on the command line and what they do.
pub const ALL: [(Mutant, &str, &str); 37] = [
    (Mutant::AckBeforeFsync, "ack-before-fsync", "the log is reported durable before its sync"),
    (Mutant::VoteNotPersisted, "vote-not-persisted", "votes and terms are not written to the log"),
    (
        Mutant::TruncateOnBadChecksum,
        "truncate-on-bad-checksum",
        "recovery drops synced entries at a bad record",
    ),
    (Mutant::SnapshotWithoutInflight, "snapshot-without-inflight", "a snapshot leaves out what is in flight"),
    (
        Mutant::TakeoverWithoutFencing,
        "takeover-without-fencing",
        "a takeover is confirmed before the old connection ends",
    ),
    (Mutant::LeaseIgnored, "lease-ignored", "a node without a lease goes on acknowledging"),
    (
        Mutant::OldLeaseTrusted,
        "old-lease-trusted",
        "a lease counts that was there before the packet was read, by a clock that may have stood still",
    ),
    (
        Mutant::StreamGapAccepted,
        "stream-gap-accepted",
        "a piece of a stream is taken although one before it is missing",
    ),
    (Mutant::RouteBarrierSkipped, "route-barrier-skipped", "SUBACK does not wait for the other nodes"),
    (
        Mutant::SubscribeUnmarked,
        "subscribe-unmarked",
        "a new subscription takes what other nodes had forwarded before it",
    ),
    (
        Mutant::RetainedUnflushed,
        "retained-unflushed",
        "a new subscription does not wait for retained messages that were routed without it",
    ),
    (Mutant::DeletionResurrected, "deletion-resurrected", "a checkpoint keeps deleted retained messages"),
    (
        Mutant::UnsubscribeReverted,
        "unsubscribe-reverted",
        "a checkpoint keeps subscriptions that were given up",
    ),
    (Mutant::DedupeForgotten, "dedupe-forgotten", "a checkpoint forgets the positions of streams"),
    (
        Mutant::InboundForgotten,
        "inbound-forgotten",
        "a checkpoint forgets the packet identifiers of QoS 2 publishes",
    ),
    (Mutant::WillRepeated, "will-repeated", "a checkpoint keeps wills that were published"),
    (Mutant::WillForgotten, "will-forgotten", "every end of a connection counts as a normal one"),
    (
        Mutant::WillOvertaken,
        "will-overtaken",
        "CONNACK does not wait for the wills of the client's earlier connections",
    ),
    (
        Mutant::WillUnforgiving,
        "will-unforgiving",
        "the will of a connection that the cluster ended does not wait for its client",
    ),
    (Mutant::OutboxRepeated, "outbox-repeated", "a checkpoint forgets the positions of outboxes"),
    (
        Mutant::ShareReturnDropped,
        "share-return-dropped",
        "what a lost member of a share group gives back counts as consumed",
    ),
    (
        Mutant::ShareCreditKept,
        "share-credit-kept",
        "a share group never hears that members are done with messages",
    ),
    (
        Mutant::CutBeforeAllHold,
        "cut-before-all-hold",
        "a backup marks its cut in each group without waiting for the others",
    ),
    (
        Mutant::OlderTermCounted,
        "older-term-counted",
        "entries of an older term count as committed when a majority has them",
    ),
    (Mutant::PacketIdReused, "packet-id-reused", "a delivery gets the packet identifier of the one before"),
    (
        Mutant::DedupeReleasedEarly,
        "dedupe-released-early",
        "PUBREC frees the packet identifier of a QoS 2 publish",
    ),
    (
        Mutant::DedupeReleasedLate,
        "dedupe-released-late",
        "PUBREL does not free the packet identifier of a QoS 2 publish",
    ),
    (Mutant::PubrelBeforeDurable, "pubrel-before-durable", "PUBREC is answered before it is durable"),
    (Mutant::WallClock, "wall-clock", "nodes take their time from a clock that somebody sets"),
    (Mutant::NoWallClock, "no-wall-clock", "nodes never look at their wall clocks"),
    (Mutant::ClockOriginKept, "clock-origin-kept", "what is written of wall clocks is not renewed"),
    (
        Mutant::DamagedKeepsIdentity,
        "damaged-keeps-identity",
        "a node whose state was damaged goes on under its old identity",
    ),
    (Mutant::RevocationUnawaited, "revocation-unawaited", "a revocation does not wait for the other nodes"),
    (Mutant::GateSkipped, "gate-skipped", "a standby's groups do not wait for each other's commands"),
    (Mutant::TermNotDurable, "term-not-durable", "the arbiter forgets the site term in a crash"),
    (Mutant::PromotionTooEarly, "promotion-too-early", "a promotion does not wait for the last lease to end"),
    (Mutant::GapAccepted, "gap-accepted", "a standby takes entries although some before them are missing"),
];

impl Mutant {
    /// The mutant of this name.
    pub fn parse(name: &str) -> Option<Mutant> {
        ALL.iter().find(|(_, known, _)| *known == name).map(|(mutant, ..)| *mutant)
    }

    /// Whether a world like this one can show it. The others need not run with it.
    pub fn can_show(self, features: &Features) -> bool {
        match self {
            Mutant::NoWallClock | Mutant::ClockOriginKept => features.nights,
            Mutant::RevocationUnawaited => features.revocations,
            Mutant::RetainedUnflushed => features.retained && features.is_calm(),
            Mutant::DeletionResurrected => features.retained,
            Mutant::SubscribeUnmarked => features.stalls && features.retained,
            _ => true,
        }
    }

    /// Whether only a world of two sites can show it.
    pub fn needs_sites(self) -> bool {
        matches!(
            self,
            Mutant::GateSkipped | Mutant::TermNotDurable | Mutant::PromotionTooEarly | Mutant::GapAccepted
        )
    }

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        ALL.iter().find(|(mutant, ..)| *mutant == self).map_or("", |(_, name, _)| name)
    }
}
