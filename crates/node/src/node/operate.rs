//! What an operator asks of the cluster through this node.
//!
//! Owns: operations from the request to the answer; telling the shell what is wanted of this node, that its program is too
//! old, and where else clients can go; telling control of this node's listeners; closing a connection of this node, and looking up what it holds. Does not: decide; the state of the group does.
//! Invariants: an operation is answered once, after it is durable, or with the reason why nothing was changed.
//! Limits: the shell bounds how many wait.

use bytes::Bytes;
use quorate_codec::{QoS, ReasonCode, Text, TopicName};
use quorate_state::command::{AdvertisedListener, BackupStep, Command, Duty, Removal};
use quorate_state::control::{
    BACKUP_LEVEL, CONDITIONAL_PURGE_LEVEL, DEFINITIONS_LEVEL, LIMITS_LEVEL, LISTENERS_LEVEL,
    MEMBERSHIP_LEVEL, NodeStatus, PASSIVE_SITE,
};
use quorate_state::definitions::Proposal;
use quorate_state::hash::{partition_of_client, partition_of_topic};
use quorate_state::resource::ResourceEvent;
use quorate_state::{
    BackupId, CONTROL, ConnId, GroupId, Incarnation, LEVEL, LogIndex, Message, NodeId, Reply, SessionId,
    SessionLimits,
};

use super::clients::Op;
use super::leadership::preferred_leaders;
use super::{Node, Piece, Wish};
use crate::action::Action;

/// Something that an operator asks of the cluster.
#[derive(Clone, PartialEq, Debug)]
pub enum Operation {
    /// A node is to do this from now on.
    SetDuty {
        /// Node.
        node: NodeId,
        /// Duty.
        duty: Duty,
    },
    /// A member is to go for good, or is not.
    Remove {
        /// Node.
        node: NodeId,
        /// What is wanted of it.
        removal: Removal,
    },
    /// The cluster is to use this level.
    Finalize {
        /// Level.
        level: u32,
    },
    /// Changes the limits of every session.
    SetLimits {
        /// The new limits.
        limits: SessionLimits,
        /// The limits that the change started from.
        replaces: SessionLimits,
    },
    /// Changes the definitions. Answered when every node that holds a lease has the change.
    Define(Proposal),
    /// Changes nothing. Answered when the session of a flow, by its client identifier, is as the definitions on this node say, and
    /// every node that holds a lease routes its topics.
    SettleFlow(Text),
    /// Queues the messages of an event for a publisher. Unless the level is too low, it is answered by `Action::EventTaken`.
    TakeEvent(ResourceEvent, Vec<Message>),
    /// A step of a backup in one group.
    Backup {
        /// Group.
        group: GroupId,
        /// The backup.
        backup: BackupId,
        /// Step.
        step: BackupStep,
    },
    /// The session of a client identifier is to end at once, whatever waits for it.
    Purge(Text),
    /// The same for a session that was seen offline. From level 3 on, it stays unless that still holds.
    PurgeOffline {
        /// Client identifier.
        client_id: Text,
        /// The least time since its last connection.
        seconds: u64,
    },
    /// The same for a session that is still this principal's.
    PurgeOwned {
        /// Client identifier.
        client_id: Text,
        /// The name of the principal.
        principal: Text,
    },
    /// The retained message of a topic is to be deleted. Nobody is sent anything.
    DeleteRetained {
        /// Topic.
        topic: TopicName,
        /// The entry of the message that is meant, if it is a certain one. From level 3 on, any other stays.
        index: Option<LogIndex>,
    },
    /// Changes the role of the site.
    Site(Wish),
    /// Gives a group a piece of a fill. Answered when the group has applied it.
    Fill(Piece),
    /// Reads entries of a fenced site. Answered by `Action::RestRead`, unless the question is lost.
    ReadRest {
        /// The partition.
        group: GroupId,
        /// The position before the first.
        after: LogIndex,
    },
}

/// Number of an operation, chosen by the shell.
pub type OperationNumber = u64;

/// What a connection of this node holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldConnection {
    /// Home partition of its client.
    pub group: GroupId,
    /// Session.
    pub session: SessionId,
    /// Receive Maximum of its client.
    pub receive_max: u16,
    /// The session outlives it.
    pub durable: bool,
}

impl Node {
    /// Puts an operation to its group. Answered by `Action::Operated`.
    pub(super) fn operate(&mut self, number: OperationNumber, operation: Operation) {
        let partitions = self.config.cluster.partitions;
        let level = self.control().map_or(0, quorate_state::Control::level);
        let needed = match operation {
            Operation::Backup { .. } => Some(("backups need", BACKUP_LEVEL)),
            Operation::Remove { .. } => Some(("removal needs", MEMBERSHIP_LEVEL)),
            Operation::SetLimits { .. } => Some(("other limits need", LIMITS_LEVEL)),
            Operation::Define(_)
            | Operation::SettleFlow(_)
            | Operation::TakeEvent(..)
            | Operation::PurgeOwned { .. } => Some(("definitions need", DEFINITIONS_LEVEL)),
            _ => None,
        };
        if let Some((what, needed)) = needed.filter(|(_, needed)| level < *needed) {
            let why = format!("the cluster uses level {level}, and {what} level {needed}: finalize it first");
            return self.actions.push_back(Action::Operated { number, outcome: Err(why) });
        }
        if let Some(why) = self.site_refusal(&operation) {
            return self.actions.push_back(Action::Operated { number, outcome: Err(why) });
        }
        let (group, command) = match operation {
            Operation::Site(wish) => return self.take_wish(number, wish),
            Operation::Fill(piece) => return self.put_piece(number, piece),
            Operation::ReadRest { group, after } => return self.read_rest(number, group, after),
            Operation::Define(proposal) => return self.define(number, proposal),
            Operation::SettleFlow(client_id) => return self.settle_flow(number, client_id),
            Operation::TakeEvent(event, messages) => return self.take_event(number, event, messages),
            Operation::Backup { group, backup, step } => (group, Command::Backup { backup, step }),
            Operation::SetDuty { node, duty } => (CONTROL, Command::NodeDuty { node, duty }),
            Operation::Remove { node, removal } => (CONTROL, Command::NodeRemove { node, removal }),
            Operation::Finalize { level } => (CONTROL, Command::Finalize { level }),
            Operation::SetLimits { limits, replaces } => (CONTROL, Command::SetLimits { limits, replaces }),
            Operation::PurgeOffline { client_id, seconds } if level >= CONDITIONAL_PURGE_LEVEL => (
                partition_of_client(client_id.as_str(), partitions),
                Command::PurgeOffline { client_id, seconds },
            ),
            Operation::Purge(client_id) | Operation::PurgeOffline { client_id, .. } => {
                (partition_of_client(client_id.as_str(), partitions), Command::Purge { client_id })
            }
            Operation::PurgeOwned { client_id, principal } => (
                partition_of_client(client_id.as_str(), partitions),
                Command::PurgeOwned { client_id, principal },
            ),
            Operation::DeleteRetained { topic, index: Some(index) } if level >= CONDITIONAL_PURGE_LEVEL => {
                (partition_of_topic(topic.as_str(), partitions), Command::PurgeRetained { topic, index })
            }
            Operation::DeleteRetained { topic, .. } => {
                (partition_of_topic(topic.as_str(), partitions), delete_retained(topic))
            }
        };
        self.push(group, &command, Op::Operation(number));
    }

    /// Why an operation cannot be carried out because the cluster is one of two sites.
    fn site_refusal(&self, operation: &Operation) -> Option<String> {
        match operation {
            Operation::SetDuty { .. }
            | Operation::Remove { .. }
            | Operation::Site(_)
            | Operation::Fill(_)
            | Operation::ReadRest { .. } => None,
            _ if !self.is_at_active_site() => Some(PASSIVE_SITE.to_owned()),
            Operation::Finalize { level } => self.standby_refusal(*level),
            _ => None,
        }
    }

    pub(super) fn operated(&mut self, number: OperationNumber, reply: Option<Reply>) {
        let outcome = match reply {
            None => Ok(()),
            Some(Reply::Refused(why)) => Err(why.as_str().to_owned()),
            Some(Reply::Rejected(reason)) => {
                Err(format!("refused with reason code 0x{:02X}", reason.value()))
            }
            Some(_) => Err("the group gave an unexpected answer".to_owned()),
        };
        self.actions.push_back(Action::Operated { number, outcome });
    }

    /// Tells a connection of this node to close, with DISCONNECT 0x98 (Administrative action) for MQTT 5; its session is
    /// left as if the client had gone without a word. Whether there is such a connection.
    pub fn kick(&mut self, incarnation: Incarnation, conn: ConnId) -> bool {
        let found = incarnation == self.incarnation && self.connections.all.contains_key(&conn);
        if found {
            self.close_here(conn, ReasonCode::ADMINISTRATIVE_ACTION);
        }
        found
    }

    /// What a connection of this node holds; `None` before its session is known, and when it is gone.
    pub fn holder(&self, conn: ConnId) -> Option<HeldConnection> {
        let connection = self.connections.all.get(&conn)?;
        let held = connection.held.as_ref()?;
        let receive_max = connection.receive_max;
        let (group, session, durable) = (connection.group, held.session, held.durable);
        Some(HeldConnection { group, session, receive_max, durable })
    }

    /// What an operator has set in place of the session limits that the cluster began with, as far as this node knows.
    pub fn session_limits(&self) -> Option<SessionLimits> {
        self.control().and_then(quorate_state::Control::limits)
    }

    /// Control has changed: what does it mean for this node?
    pub(super) fn heed_control(&mut self) {
        self.preferred = self.control().map(preferred_leaders).unwrap_or_default();
        self.review_routes();
        let level = self.control().map_or(0, quorate_state::Control::level);
        if level > LEVEL {
            return self.stop(&format!(
                "the cluster uses level {level}, and this program speaks levels up to {LEVEL}"
            ));
        }
        let own = self.control().and_then(|control| control.node(self.id));
        if own.is_some_and(|(_, status)| status == NodeStatus::Removed) {
            self.actions.push_back(Action::Removed);
        }
        if self.level_told != level {
            self.level_told = level;
            self.actions.push_back(Action::Level(level));
        }
        let limits = self.session_limits();
        if self.limits_told != limits {
            self.limits_told = limits;
            self.actions.extend(limits.map(Action::Limits));
        }
        let duty = self.own_duty();
        if self.duty_told != duty {
            self.duty_told = duty;
            self.actions.push_back(Action::Duty(duty));
            self.hand_over_all();
        }
        self.tell_listeners();
        self.tell_site();
        self.tell_elsewhere();
    }

    pub(super) fn tell_elsewhere(&mut self) {
        let elsewhere = self.elsewhere();
        if self.elsewhere_told != elsewhere {
            self.elsewhere_told.clone_from(&elsewhere);
            self.actions.push_back(Action::Elsewhere(elsewhere));
        }
    }

    /// Tells control where clients reach this node, once its level knows that.
    fn tell_listeners(&mut self) {
        let Some(control) = self.control() else { return };
        let known = control.listeners(self.id) == self.config.listeners;
        let lives = control.node(self.id).is_some_and(|(record, status)| {
            record.incarnation == self.incarnation && status == NodeStatus::Live
        });
        let told = self.listeners_told == Some(self.incarnation);
        if control.level() < LISTENERS_LEVEL || known || told || !lives {
            return;
        }
        self.listeners_told = Some(self.incarnation);
        let listeners = self.config.listeners.clone();
        self.push(CONTROL, &Command::NodeListeners { node: self.id, listeners }, Op::Quiet);
    }

    /// Listeners of the other nodes in service, or of the active site.
    fn elsewhere(&self) -> Vec<AdvertisedListener> {
        if self.standing().is_some_and(|standing| !standing.role.serves()) {
            return self.listeners_of_active_site();
        }
        let Some(control) = self.control() else { return Vec::new() };
        let serves = |node: NodeId| !matches!(control.duty(node).0, Duty::Drain { .. });
        let others = control.nodes().filter(|(record, status)| {
            *status == NodeStatus::Live && record.id != self.id && serves(record.id)
        });
        others.flat_map(|(record, _)| control.listeners(record.id).iter().cloned()).collect()
    }
}

/// An empty retained message, which deletes the one before [MQTT-3.3.1-6], and which no subscriber gets.
fn delete_retained(topic: TopicName) -> Command {
    let message = Message {
        topic,
        qos: QoS::AtLeastOnce,
        retain: true,
        expiry_s: None,
        publisher: 0,
        properties: Bytes::new(),
        payload: Bytes::new(),
    };
    Command::Publish { message, store_retained: true, fan_out: false }
}
