//! Requests that make many copies of messages or change many subscriptions, before they enter this node's streams.
//!
//! Owns: their line. All clients of a node share its streams, and would otherwise wait for the whole of a burst, a backlog or
//! a fleet's subscriptions.
//! Invariants: a connection's requests keep their order; connections take turns; the end of a connection waits for no turn.
//! Limits: the line counts as a stream in [`Node::congested`]. Spec: contract D15. See: docs/decisions/0076-copies-are-made-in-steps.md,
//! docs/decisions/0113-bulk-requests-run-in-steps.md.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use quorate_state::hash::partition_of_client;
use quorate_state::{CONTROL, ConnId, GroupId, Partition};

use super::Node;
use crate::copies;
use crate::edge::ClientRequest;
use crate::stream::NodeStream;

/// Requests that wait for a step, and those that their connections made after them.
#[derive(Debug, Default)]
pub(super) struct Line {
    held: BTreeMap<ConnId, VecDeque<Waiting>>,
    /// The same connections, by the stream that their next request waits for, and by ticket. No list is empty.
    parked: BTreeMap<GroupId, BTreeMap<u64, ConnId>>,
    /// Where each of those is parked.
    places: BTreeMap<ConnId, (GroupId, u64)>,
    last_ticket: u64,
    /// Those whose next request has not been looked at.
    fresh: VecDeque<ConnId>,
    /// The connections of durable sessions that have sent a SUBSCRIBE or UNSUBSCRIBE since the line last moved.
    subscribing: BTreeSet<ConnId>,
    /// The connection whose SUBSCRIBE or UNSUBSCRIBE left the line last.
    last_subscriber: Option<ConnId>,
    bytes: usize,
}

#[derive(Debug)]
struct Waiting {
    request: ClientRequest,
    bytes: usize,
    cost: Cost,
}

/// About so many copies in each of these groups.
#[derive(Debug, Default)]
struct Cost {
    copies: u64,
    groups: Vec<GroupId>,
}

impl Cost {
    fn of(copies: u64, groups: impl IntoIterator<Item = GroupId>) -> Option<Cost> {
        (copies > 0).then(|| Cost { copies, groups: groups.into_iter().collect() })
    }
}

impl Line {
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    fn hold(&mut self, conn: ConnId, waiting: Waiting) {
        self.bytes += waiting.bytes;
        let held = self.held.entry(conn).or_default();
        if held.is_empty() {
            self.fresh.push_back(conn);
        }
        held.push_back(waiting);
    }

    fn park(&mut self, conn: ConnId, group: GroupId) {
        self.last_ticket += 1;
        self.parked.entry(group).or_default().insert(self.last_ticket, conn);
        self.places.insert(conn, (group, self.last_ticket));
    }

    fn unpark(&mut self, conn: ConnId) -> Option<ConnId> {
        let (group, ticket) = self.places.remove(&conn)?;
        let parked = self.parked.get_mut(&group)?;
        parked.remove(&ticket);
        if parked.is_empty() {
            self.parked.remove(&group);
        }
        Some(conn)
    }

    fn unpark_first(&mut self, group: GroupId) -> Option<ConnId> {
        self.unpark(*self.parked.get(&group)?.values().next()?)
    }

    fn next_of(&self, conn: ConnId) -> Option<&Waiting> {
        self.held.get(&conn)?.front()
    }

    /// Takes the next request of a connection that is in no list.
    fn pop(&mut self, conn: ConnId) -> Option<Waiting> {
        let held = self.held.get_mut(&conn)?;
        let waiting = held.pop_front()?;
        if held.is_empty() {
            self.held.remove(&conn);
        }
        Some(waiting)
    }
}

impl Node {
    /// The copies that one partition makes in a step, and this node in a turn.
    pub(super) fn copies_per_step(&self) -> u64 {
        self.config.copies_per_step_max.div_ceil(self.config.cluster.partitions.into())
    }

    /// Carries a request out, now or when its turn comes.
    pub(super) fn take_request(&mut self, conn: ConnId, request: ClientRequest) {
        if request.precedes_its_lease() {
            self.want_fresh_lease();
        }
        let cost =
            self.cost(conn, &request).or_else(|| self.line.held.contains_key(&conn).then(Cost::default));
        if let Some(cost) = cost {
            match bytes_in_line(&request) {
                Some(bytes) => return self.line.hold(conn, Waiting { request, bytes, cost }),
                None => self.release_all_of(conn),
            }
        }
        self.client_request(conn, request, self.now);
    }

    /// Carries out the requests whose turn has come.
    pub(super) fn move_line(&mut self) {
        self.line.subscribing.clear();
        while let Some(conn) = self.next_in_line() {
            self.give_turn(conn);
        }
    }

    /// A turn is one request, and the changes of subscriptions that follow it as far as there is room. Their answers then share a write to
    /// the client, which would otherwise cost as much as they do.
    fn give_turn(&mut self, conn: ConnId) {
        let mut is_first = true;
        while let Some(next) = self.line.next_of(conn) {
            let subscribes =
                matches!(next.request, ClientRequest::Subscribe { .. } | ClientRequest::Unsubscribe { .. });
            if !std::mem::take(&mut is_first) && !subscribes {
                return self.line.fresh.push_back(conn);
            }
            // One client cannot bring more than `FILTERS_PENDING_MAX`, which a single packet may have too.
            let is_alone =
                subscribes && self.line.last_subscriber == Some(conn) && self.line.parked.is_empty();
            let busy = next.cost.groups.iter().copied().find(|group| self.is_copying(*group));
            if let Some(busy) = busy.filter(|_| !is_alone) {
                return self.line.park(conn, busy);
            }
            if subscribes {
                self.line.last_subscriber = Some(conn);
            }
            if let Some(waiting) = self.line.pop(conn) {
                self.let_go(conn, waiting);
            }
        }
    }

    /// Whether [`Node::move_line`] would do anything.
    pub(super) fn line_can_move(&self) -> bool {
        !self.line.fresh.is_empty() || self.freed_stream().is_some()
    }

    fn next_in_line(&mut self) -> Option<ConnId> {
        match self.freed_stream() {
            Some(group) => self.line.unpark_first(group),
            None => self.line.fresh.pop_front(),
        }
    }

    fn freed_stream(&self) -> Option<GroupId> {
        self.line.parked.keys().copied().find(|group| !self.is_copying(*group))
    }

    fn is_copying(&self, group: GroupId) -> bool {
        // The streams of a dead incarnation never move, and its requests must not outlive it.
        !self.renewing
            && match group {
                // Its work shows in its bytes.
                CONTROL => self.control_is_busy(),
                _ => self.streams.get(&group).is_some_and(NodeStream::is_copying),
            }
    }

    fn release_all_of(&mut self, conn: ConnId) {
        if self.line.unpark(conn).is_none() {
            self.line.fresh.retain(|other| *other != conn);
        }
        for waiting in self.line.held.remove(&conn).unwrap_or_default() {
            self.let_go(conn, waiting);
        }
    }

    fn let_go(&mut self, conn: ConnId, Waiting { request, bytes, cost }: Waiting) {
        self.line.bytes -= bytes;
        self.client_request(conn, request, self.now);
        let step = self.copies_per_step();
        for group in cost.groups {
            self.streams.entry(group).or_default().charge(cost.copies, step);
        }
    }

    /// As far as the replicas on this node can tell.
    fn cost(&mut self, conn: ConnId, request: &ClientRequest) -> Option<Cost> {
        let partitions = self.config.cluster.partitions;
        let estimator = |group| copies::estimator(self.groups.get(&group)?.machine(), self.copies_per_step());
        match request {
            // Sessions are spread by hash, so a broadcast goes to most partitions, and any of them can speak for all.
            ClientRequest::Publish { targets, .. } if targets.len() * 2 > partitions as usize => {
                let copies = targets
                    .iter()
                    .find_map(|(group, command)| Some(estimator(*group)?.copies_of(command)))?;
                Cost::of(copies, targets.iter().map(|(group, _)| *group))
            }
            ClientRequest::Connect(connect) => {
                let home = partition_of_client(connect.client_id.as_str(), partitions);
                Cost::of(
                    estimator(home)?.copies_of_connect(connect.client_id.as_str(), connect.receive_max),
                    [home],
                )
            }
            ClientRequest::Acknowledged { packet_ids } if packet_ids.len() > 1 => {
                let (home, held) = self.held(conn)?;
                Cost::of(estimator(home)?.copies_of_acknowledgements(held.session, packet_ids.len()), [home])
            }
            ClientRequest::Subscribe { filters, .. } => self.cost_of_filters(conn, filters.len()),
            ClientRequest::Unsubscribe { filters, .. } => self.cost_of_filters(conn, filters.len()),
            _ => None,
        }
    }

    /// A connection's first filter of a turn is free, so a client that subscribes to one at a time passes a fleet. So are those of a
    /// transient session, which go to control, where no publish waits behind them.
    fn cost_of_filters(&mut self, conn: ConnId, count: usize) -> Option<Cost> {
        let (home, _) = self.held(conn).filter(|(_, held)| held.durable)?;
        let free = usize::from(self.line.subscribing.insert(conn));
        Cost::of(Partition::copies_of_subscriptions(count.saturating_sub(free)), [home, CONTROL])
    }
}

/// `None` for the end of a connection, which takes its earlier requests along: a will or a takeover may depend on it.
fn bytes_in_line(request: &ClientRequest) -> Option<usize> {
    let content = match request {
        // Its commands share their bytes, except for the one that stores a retained message.
        ClientRequest::Publish { targets, .. } => {
            let mut commands = targets.iter().map(|(_, command)| (command.as_ptr(), command.len()));
            let first = commands.next();
            let other = commands.find(|command| Some(*command) != first);
            size_of_val(&**targets) + first.into_iter().chain(other).map(|(_, bytes)| bytes).sum::<usize>()
        }
        ClientRequest::Acknowledged { packet_ids }
        | ClientRequest::Received { packet_ids }
        | ClientRequest::Declined { packet_ids } => size_of_val(&**packet_ids),
        ClientRequest::Connect(connect) => {
            size_of_val(&**connect) + connect.will.as_ref().map_or(0, |will| will.message.encoded_len())
        }
        ClientRequest::Subscribe { filters, .. } => {
            filters.iter().map(|one| size_of_val(one) + one.filter.as_str().len()).sum()
        }
        ClientRequest::Unsubscribe { filters, .. } => {
            filters.iter().map(|filter| size_of_val(filter) + filter.as_str().len()).sum()
        }
        ClientRequest::Closed { .. } | ClientRequest::SentAway => return None,
        _ => request.bytes(),
    };
    Some(size_of::<Waiting>() + content)
}
