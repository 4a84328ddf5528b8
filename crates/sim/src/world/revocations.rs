//! Revocations: an operator who bans clients and lets them back in, and the part of the shell that turns definitions into a policy.
//!
//! Owns: the operator's changes, and when a ban counts as answered. Does not: judge; see `invariants/revocation.rs`.
//! Invariants: a ban ends in the record when its lifting is first asked for; after healing, every ban is lifted.
//! See: docs/decisions/0056-definitions.md.

use bytes::Bytes;
use quorate_access::{Audience, Ban, BanTarget, Changes, Mode, Name, Policy, Role, WallTime};
use quorate_node::Event as NodeEvent;
use quorate_node::node::Operation;
use quorate_state::definitions::{ChangeRecord, DefinitionKey, DefinitionsUpdate, Edit, Proposal, Revision};

use super::process::Process;
use super::{Occurrence, Phase, World};
use crate::client::{ModelClient, text};
use crate::marks::Mark;
use crate::mutant::Mutant;
use crate::oracle::Event;

/// Operations of the operator are numbered from here on, apart from those of faults and backups.
const NUMBERS_FROM: u64 = 2_000_000;

/// A document of this kind switches to `enforce`, with every right for everyone.
const ENFORCE: &str = "enforce";

/// A document of this kind bans the client identifier that it is filed under.
const BAN: &str = "ban";

/// The operator.
#[derive(Default)]
pub(super) struct Revocations {
    changes: u64,
    /// The last change, if it is a ban that has no answer yet.
    pending: Option<PendingBan>,
}

struct PendingBan {
    client: u32,
    place: usize,
    revision: Revision,
}

impl World {
    /// Asks some node for the change that follows from what this node knows.
    pub(super) fn change_definitions(&mut self) {
        let after = self.random.millis(200, 1800);
        self.schedule(after, Occurrence::Revocation);
        let place = self.random.below(self.hosts.len());
        let Some(process) = &self.hosts[place].process else { return };
        let (generation, revision) = (process.generation, process.revision.next());
        let enforces = process.policy.mode() == Mode::Enforce;
        let is_banned = |client: &&ModelClient| {
            let target = BanTarget::Client(client.plan.client_id.as_str().into());
            process.policy.bans().any(|(banned, _)| *banned == target)
        };
        let banned = self.clients.iter().find(is_banned).map(|client| client.number);
        self.revocations.pending = None;
        let edit = match banned {
            Some(client) => {
                self.history.push(self.now, Event::Reinstating { client });
                self.ban_of(client, None)
            }
            None if self.phase != Phase::Faults => return,
            None if !enforces => (DefinitionKey { kind: text(ENFORCE), name: text("") }, Some(Bytes::new())),
            None => {
                // A ban cancels a will and may outlast a session, which the other checkers would hold against the cluster.
                let may_ban = |client: &&ModelClient| {
                    client.plan.will_delay_s.is_none() && client.plan.expiry_s.is_none()
                };
                let clients: Vec<u32> =
                    self.clients.iter().filter(may_ban).map(|client| client.number).collect();
                let client = *self.random.pick(&clients);
                self.revocations.pending = Some(PendingBan { client, place, revision });
                self.ban_of(client, Some(Bytes::new()))
            }
        };
        self.revocations.changes += 1;
        let record = ChangeRecord { revision, ..ChangeRecord::default() };
        let operation = Operation::Define(Proposal { record, edits: vec![edit], flows: Vec::new() });
        let number = NUMBERS_FROM + self.revocations.changes;
        self.report(place, generation, NodeEvent::Operate { number, operation });
    }

    fn ban_of(&self, client: u32, document: Option<Bytes>) -> Edit {
        let name = text(&self.clients[client as usize].plan.client_id);
        (DefinitionKey { kind: text(BAN), name }, document)
    }

    /// A node has answered an operation.
    pub(super) fn revocation_answered(&mut self, number: u64, outcome: &Result<(), String>) {
        if number == NUMBERS_FROM + self.revocations.changes && outcome.is_ok() {
            self.ban_holds();
        }
    }

    fn ban_holds(&mut self) {
        // A node that was cut off before `enforce` began routes QoS 0 between its own connections; see docs/limits.md.
        let mut processes = self.hosts.iter().filter_map(|host| host.process.as_ref());
        let is_enforced =
            processes.all(|process| process.policy.mode() == Mode::Enforce || process.connections.is_empty());
        if let Some(PendingBan { client, .. }) = self.revocations.pending.take().filter(|_| is_enforced) {
            self.history.marks.hit(Mark::Revoked);
            self.history.push(self.now, Event::Revoked { client });
        }
    }

    /// Control has changed the definitions on a node.
    pub(super) fn follow_definitions(
        &mut self,
        place: usize,
        process: &mut Process,
        update: DefinitionsUpdate,
    ) {
        if update.whole {
            process.policy = Policy::default();
        }
        let mut changes = Changes::default();
        for (key, document) in update.edits {
            if key.kind.as_str() == ENFORCE {
                let all: Name = "all".parse().expect("a valid name");
                let rules =
                    ["allow publish #", "allow subscribe #"].map(|rule| rule.parse().expect("a valid rule"));
                changes.roles.insert(all.clone(), Some(Role { rules: rules.into(), ..Role::default() }));
                changes.grants.insert(Audience::Everyone, [all].into());
                changes.mode = Some(Mode::Enforce);
            } else {
                let ban = document.map(|_| Ban { until: WallTime::NEVER });
                changes.bans.insert(BanTarget::Client(key.name.as_str().into()), ban);
            }
        }
        process.policy.apply(changes).expect("the operator's changes are valid");
        process.revision = update.revision;
        for conn in process.connections.keys().copied().collect::<Vec<_>>() {
            if process.policy.mode() == Mode::Enforce {
                self.schedule_serve(place, process, conn);
            }
        }
        let is_own = |ban: &PendingBan| (ban.place, ban.revision) == (place, update.revision);
        if self.mutant == Some(Mutant::RevocationUnawaited)
            && self.revocations.pending.as_ref().is_some_and(is_own)
        {
            self.ban_holds();
        }
    }
}
