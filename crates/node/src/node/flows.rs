//! What the node does for flows, and for other sessions with positions.
//!
//! Owns: the wait until a flow's topics count; the lineage that a connection is told; the way of an event to its publisher. Does not: make a flow's session; control and
//! its partition do.
//! Invariants: a flow is settled only when its partition has applied all that control had posted to it, and every node that holds a
//! lease routes its topics. Limits: `DEFINITION_ANSWERS_MAX` ask again. Spec: contract D10, D16.
//! See: docs/decisions/0058-flow-sessions.md.

use quorate_codec::Text;
use quorate_state::control::POSITIONS_LEVEL;
use quorate_state::hash::partition_of_client;
use quorate_state::resource::ResourceEvent;
use quorate_state::{
    CONTROL, Command, ConnId, GroupId, Message, MessagePosition, Reply, SessionId, StreamId, StreamSeq,
};

use super::Node;
use super::barrier::Barrier;
use super::clients::Op;
use super::connection::Held;
use super::operate::OperationNumber;
use crate::action::{Action, EventRefusal};
use crate::edge::Lineage;
use crate::limits::DEFINITION_ANSWERS_MAX;

/// An operation that waits for the partition of a flow.
#[derive(Debug)]
pub(super) struct Settling {
    number: OperationNumber,
    client_id: Text,
    /// The last command that control had posted to the partition.
    posted: StreamSeq,
}

/// Operations that wait for flows.
#[derive(Debug, Default)]
pub(super) struct Flows {
    /// Their partitions were behind control: asked again with the next tick.
    unsettled: Vec<Settling>,
    routes: Barrier<OperationNumber>,
}

impl Node {
    /// Answers when the session of a flow is as the definitions on this node say, and its topics are routed everywhere.
    pub(super) fn settle_flow(&mut self, number: OperationNumber, client_id: Text) {
        let home = self.home_of(client_id.as_str());
        let posted = self.control().map(|control| control.outbox_span(home).1).unwrap_or_default();
        self.ask_flow(Settling { number, client_id, posted });
    }

    pub(super) fn flow_answered(&mut self, home: GroupId, settling: Settling, reply: Option<Reply>) {
        match reply {
            Some(Reply::Subscribed(results)) => {
                let routes = results.iter().filter_map(|result| Some((StreamId::Group(home), result.route?)));
                self.flows.routes.wait(routes.collect(), settling.number);
                self.answer_flows();
            }
            Some(Reply::Unsettled) if self.flows.unsettled.len() < DEFINITION_ANSWERS_MAX => {
                self.flows.unsettled.push(settling);
            }
            // The asker's wait ends, and it is told that the outcome is unknown.
            Some(Reply::Unsettled) => {}
            reply => self.operated(settling.number, reply),
        }
    }

    pub(super) fn tick_flows(&mut self) {
        for settling in std::mem::take(&mut self.flows.unsettled) {
            self.ask_flow(settling);
        }
    }

    /// Answers the operations whose routes have passed the barrier.
    pub(super) fn answer_flows(&mut self) {
        if self.flows.routes.is_empty() {
            return;
        }
        let Some(control) = self.groups.get(&CONTROL).map(|group| group.machine()) else { return };
        let applied = |stream| control.stream_applied(stream);
        for number in self.flows.routes.step(control.applied(), applied, self.barrier) {
            self.operated(number, None);
        }
    }

    /// What the positions of a partition's sessions mean; `None` while the level in use has no positions.
    pub fn lineage(&self, partition: GroupId) -> Option<Lineage> {
        let control = self.control().filter(|control| control.level() >= POSITIONS_LEVEL)?;
        Some(Lineage {
            history: control.history(),
            ancestors: control.ancestors(partition).collect(),
            switched: control.switched_ancestors(),
            acknowledged: None,
            note: Text::default(),
        })
    }

    /// All retained messages for a connection are on their way to its partition.
    pub(super) fn flow_seeded(&mut self, conn: ConnId) {
        if self.connections.all.get(&conn).is_some_and(|connection| connection.is_flow)
            && let Some((home, Held { session, epoch, .. })) = self.held(conn)
        {
            self.push(home, &Command::FlowSeeded { session, epoch }, Op::Quiet);
        }
    }

    /// As leader: a flow had no room for a message.
    pub(super) fn flow_dropped(&mut self, home: GroupId, session: SessionId, position: MessagePosition) {
        let partition = self.groups.get(&home).and_then(|group| group.machine().partition());
        if let Some(session) = partition.and_then(|partition| partition.session(session)) {
            self.actions.push_back(Action::FlowDropped { client_id: session.client_id, position });
        }
    }

    pub(super) fn take_event(
        &mut self,
        number: OperationNumber,
        event: ResourceEvent,
        messages: Vec<Message>,
    ) {
        let home = self.home_of(event.client_id.as_str());
        self.push(home, &Command::TakeEvent { event, messages }, Op::Event(number));
    }

    pub(super) fn event_taken(&mut self, number: OperationNumber, reply: Option<Reply>) {
        let outcome = match reply {
            Some(Reply::Event(outcome)) => Ok(outcome),
            Some(Reply::Rejected(_)) => Err(EventRefusal::Full),
            Some(_) | None => Err(EventRefusal::NoPublisher),
        };
        self.actions.push_back(Action::EventTaken { number, outcome });
    }

    fn ask_flow(&mut self, settling: Settling) {
        let command = Command::AwaitFlow { client_id: settling.client_id.clone(), posted: settling.posted };
        self.push(self.home_of(settling.client_id.as_str()), &command, Op::AwaitFlow(settling));
    }

    pub(super) fn home_of(&self, client_id: &str) -> GroupId {
        partition_of_client(client_id, self.config.cluster.partitions)
    }
}
