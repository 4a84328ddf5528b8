//! The closed set of inputs of a node.

use quorate_state::{ConnId, GroupId, Incarnation, LogIndex, NodeId, PublishTarget, WillId};

use crate::consensus::time::WallTime;
use crate::edge::ClientRequest;
use crate::lease_requests::RequestNumber;
use crate::peer::PeerMessage;
use crate::pending_retain::{PendingRetain, RetainCut};
use crate::site::{SiteMessage, SitePeer};

/// Something happened that the node must know.
#[derive(Debug)]
pub enum Event {
    /// Time has passed; called at least every `limits::TICK`.
    Tick,
    /// What the wall clock shows; read before each `Tick`, and so often that a clock that is set is noticed.
    WallClock(WallTime),
    /// Unused bytes that deliveries may take beyond their share; told before each `Tick`.
    SpareMemory(usize),
    /// A link to a peer is up, both ways. Messages sent before are lost.
    PeerUp(NodeId),
    /// The link is down. Messages still underway are lost, and none of them arrives later.
    PeerDown(NodeId),
    /// After its link went down, nothing listened at the address of a peer. Its process has most likely ended, but a firewall can say
    /// the same.
    PeerRefused(NodeId),
    /// Answer to `Action::AwaitLink`.
    LinkDrained(NodeId),
    /// A message from a peer.
    Peer(NodeId, PeerMessage),
    /// A link to the other site or the arbiter is up. Messages of an earlier one are lost.
    SiteUp(SitePeer),
    /// That link is down.
    SiteDown(SitePeer),
    /// A message on such a link.
    Site(SitePeer, SiteMessage),
    /// A client connection asks for something.
    Client(ConnId, ClientRequest),
    /// Acknowledgements wait for the grant of this request for the lease: [`crate::lease_requests::Waiters`].
    LeaseWanted(RequestNumber),
    /// All `Action::Persist` up to this ticket are on disk.
    Persisted(u64),
    /// An `Action::Checkpoint` is durable.
    Checkpointed {
        /// Group.
        group: GroupId,
        /// Applied index it covers.
        index: LogIndex,
    },
    /// The log wants this group's checkpoint to move on, so that space can be freed.
    CheckpointWanted(GroupId),
    /// The log of the group now starts after this index.
    Compacted {
        /// Group.
        group: GroupId,
        /// Last index that is gone.
        index: LogIndex,
        /// Its term.
        term: u64,
    },
    /// A snapshot from a peer has been received whole and staged.
    SnapshotStaged {
        /// Sender.
        from: NodeId,
        /// Group.
        group: GroupId,
        /// The Raft message that announced it.
        message: Box<raft::eraftpb::Message>,
    },
    /// `Action::InstallSnapshot` is done: these are the records of the new state.
    SnapshotInstalled {
        /// Group.
        group: GroupId,
        /// Index it covers.
        index: LogIndex,
        /// All records.
        records: Vec<(bytes::Bytes, bytes::Bytes)>,
    },
    /// `Action::SendSnapshot` has ended.
    SnapshotSent {
        /// Receiver.
        to: NodeId,
        /// Group.
        group: GroupId,
        /// Whether the receiver has it.
        delivered: bool,
    },
    /// `Action::RemoveGroup` is durable.
    GroupRemoved(GroupId),
    /// `Action::NewIncarnation` is durable.
    Incarnation(Incarnation),
    /// Answer to `Action::RouteWill`.
    WillRouted {
        /// Partition.
        group: GroupId,
        /// The will.
        will: WillId,
        /// Where its message goes, beside direct receivers.
        targets: Vec<PublishTarget>,
        /// Set if it is to be retained.
        retain: Option<PendingRetain>,
    },
    /// Answer to `Action::RouteWill`: nobody is to get the will.
    WillDenied {
        /// Partition.
        group: GroupId,
        /// The will.
        will: WillId,
    },
    /// Answer to `Action::FollowHandOvers`.
    HandOversArrived(u64),
    /// Answer to `Action::CutRetains`.
    RetainsCut {
        /// Echo.
        from: NodeId,
        /// Echo.
        query: u64,
        /// What was pending.
        cut: RetainCut,
    },
    /// Whether the log takes nothing more for now, from now on: too much waits for the disk. Entries of peers are then dropped, as if they
    /// were lost on their way, and none are proposed. The little that must be written all the same is still handed over: terms, votes,
    /// and one proposal per group while the disk hangs.
    LogFull(bool),
    /// Whether this node's disk has little room, from now on: it is then not to lead what others can lead.
    DiskLow(bool),
    /// A node without an identity asks to join. Answered by `Action::Joined` once control has decided.
    Join(Box<quorate_state::command::NodeRecord>),
    /// The process is about to stop: leadership is to move away, and stay away.
    Leave,
    /// An operator asks something of the cluster. Answered by `Action::Operated`.
    Operate {
        /// Number for the answer.
        number: crate::node::OperationNumber,
        /// What is asked.
        operation: crate::node::Operation,
    },
}
