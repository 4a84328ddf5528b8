//! What control does for sites: it holds the site's standing, and follows the other site's control.
//!
//! Control's state has a part that both sites share (definitions, routes to partitions, limits, level, history, outboxes and the
//! streams of groups) and a part that each site has for itself (nodes, their streams, placement, time, standing). A standby keeps
//! the other site's own part as a *guest*, and swaps it in to apply that site's entries verbatim.
//!
//! Owns: the guest. Does not: judge a step or a change of role; see `crate::site`.
//! Invariants: while there is a guest, only followed entries change the shared part; the guest's routes to nodes are not kept.
//! See: docs/decisions/0063-second-site.md.

use std::collections::BTreeSet;
use std::mem::swap;

use bytes::Bytes;

use super::{ClusterConfig, Control, SITES_LEVEL};
use crate::command::RouteTarget;
use crate::effect::Effect;
use crate::field::Field;
use crate::group_state::{Place, apply_batch};
use crate::hash::records_hash;
use crate::ids::{LogIndex, SiteId, SiteTerm, Timestamp};
use crate::record::{Key, RestoreError, kind};
use crate::site::apply::Follow;
use crate::site::trail::Trail;
use crate::site::{Arrived, MirrorEpoch, Role, SiteCommand, Standing, Start, Takeover, Turn};

/// Why a standby refuses to change what both sites share.
pub const PASSIVE_SITE: &str = "this site is not active: repeat the command at the active site";

/// Kinds of the records that both sites share.
const SHARED_KINDS: [u8; 9] = [
    kind::GROUP_STREAM,
    kind::OUTBOX_HEAD,
    kind::OUTBOX_COMMAND,
    kind::ROUTES,
    kind::DEFINITION,
    kind::CHANGE,
    kind::ANCESTORS,
    kind::HISTORY,
    kind::LIMITS,
];

impl ClusterConfig {
    /// This cluster as a site. Its first history has the same number.
    #[must_use]
    pub fn site_id(&self) -> SiteId {
        SiteId(self.cluster_id.first_chunk().map_or(0, |first| u64::from_be_bytes(*first)))
    }
}

impl Control {
    /// The first state of a cluster that is founded as one of two sites. It serves only after it has decided to be the active one.
    #[must_use]
    pub fn as_new_site(mut self) -> Self {
        self.standing = Some(Standing::new());
        self.guest = Some(Box::new(Self::empty(self.config.clone())));
        self
    }

    /// This cluster as a site.
    #[must_use]
    pub fn site_id(&self) -> SiteId {
        self.config.site_id()
    }

    /// What the site is doing; `None` for a cluster that is no site.
    #[must_use]
    pub fn standing(&self) -> Option<&Standing> {
        self.standing.as_ref()
    }

    /// Whether the active site waits for a group here whose log has this epoch, as far as it was followed. An older epoch may have come
    /// with a fill, during which nothing waited.
    #[must_use]
    pub fn is_waited_for(&self, epoch: MirrorEpoch) -> bool {
        let theirs = self.guest.as_ref().and_then(|guest| guest.standing());
        epoch.is_on() && theirs.is_some_and(|standing| standing.mirror == epoch)
    }

    /// This site's own part as the first entry of its last reign has left it.
    #[must_use]
    pub fn opening(&self) -> &Bytes {
        &self.opening
    }

    /// The stamp of the last entry of the shared history.
    #[must_use]
    pub fn shared_time(&self) -> Timestamp {
        self.guest.as_ref().map_or(self.state.now, |guest| guest.state.now)
    }

    /// A number that is equal on both sites at the same position. Reads the whole state.
    #[must_use]
    pub fn shared_hash(&self) -> u64 {
        let mut shared = self.clone();
        shared.history = Some(self.history());
        shared.keep_partition_routes();
        records_hash(
            shared.records().filter(|(key, _)| key.first().is_some_and(|kind| SHARED_KINDS.contains(kind))),
        )
    }

    pub(super) fn follows(&self) -> bool {
        self.guest.is_some()
    }

    pub(super) fn site_command(&mut self, place: Place, command: SiteCommand, effects: &mut Vec<Effect>) {
        if self.level() < SITES_LEVEL {
            return self.refuse(place, "the level in use does not know sites", effects);
        }
        let before = self.standing.clone().unwrap_or_else(Standing::new);
        let after = match before.after(command, self.state.now) {
            Ok(after) => after,
            Err(why) => return self.refuse(place, why, effects),
        };
        if after.role == Role::Filling {
            self.guest = Some(Box::new(Self::empty(self.config.clone())));
        } else if before.role == Role::New && after.role == Role::Active {
            self.guest = None;
        }
        self.standing = Some(after);
        self.dirty_site = true;
    }

    /// The first entry of a reign, at the site that writes it and, with the guest swapped in, at the one that follows.
    pub(super) fn take_over(&mut self, takeover: &Takeover, effects: &mut Vec<Effect>) {
        self.limits = self.limits.or(Some(takeover.limits));
        self.dirty_limits = true;
        if let Some((history, cuts)) = &takeover.history {
            self.switch_history(*history, cuts.clone());
        }
        let theirs = self.guest.as_ref().and_then(|guest| guest.standing());
        let inherited = theirs.filter(|_| takeover.start == Start::Planned);
        let rule = inherited.map(|theirs| (theirs.mirror, theirs.is_mirrored)).unwrap_or_default();
        if let Some(standing) = self.standing.as_mut().filter(|_| takeover.start != Start::First) {
            (standing.mirror, standing.is_mirrored) = rule;
            (standing.role, standing.since) = (Role::Active, self.state.now);
            standing.floor = takeover.term.incarnation_floor();
        }
        self.guest = None;
        self.opening = self.own_part();
        self.dirty_site = true;
        effects.push(Effect::MembershipChanged);
    }

    /// A rescued partition is in this term. Only a reign in a higher one stops it from following the other site, or waiting for it.
    pub(super) fn learn_term(&mut self, term: SiteTerm) {
        let standing =
            self.standing.get_or_insert_with(|| Standing { role: Role::Active, ..Standing::new() });
        standing.term = term.max(standing.term);
        self.level = self.level.max(SITES_LEVEL);
    }

    /// A cluster that is restored from this state is active, and has no standby. Its groups begin a reign, even if they followed.
    pub(super) fn leave_sites(&mut self) {
        self.guest = None;
        self.history = None;
        self.standing = self.standing.as_ref().map(|before| Standing {
            role: Role::Active,
            term: before.term.next(),
            fill: before.fill,
            ..Standing::new()
        });
    }

    pub(super) fn keep_partition_routes(&mut self) {
        self.routes.retain(|_, targets| {
            targets.retain(|target| matches!(target, RouteTarget::Partition(_)));
            !targets.is_empty()
        });
    }

    /// The records of standing, guest, history and opening, in key order.
    pub(super) fn site_records(&self) -> [(Vec<u8>, Option<Vec<u8>>); 4] {
        [
            (kind::STANDING, self.standing.as_ref().map(Field::to_bytes)),
            (kind::GUEST, self.guest.as_deref().map(packed)),
            (kind::HISTORY, self.history.as_ref().map(Field::to_bytes)),
            (kind::OPENING, Some(self.opening.clone()).filter(|opening| !opening.is_empty())),
        ]
        .map(|(kind, content)| (Key::new(kind).finish(), content.map(Vec::from)))
    }

    pub(super) fn restore_site_record(&mut self, kind: u8, content: &Bytes) -> Result<(), RestoreError> {
        let bad = |source| RestoreError::Content { kind, source };
        match kind {
            kind::STANDING => self.standing = Some(Field::of_bytes(content).map_err(bad)?),
            kind::GUEST => self.guest = Some(Box::new(unpacked(content)?)),
            kind::HISTORY => self.history = Some(Field::of_bytes(content).map_err(bad)?),
            _ => self.opening = Bytes::copy_from_slice(content),
        }
        Ok(())
    }

    fn own_part(&mut self) -> Bytes {
        let mut part = Self::empty(self.config.clone());
        self.swap_own_part(&mut part);
        let bytes = packed(&part);
        self.swap_own_part(&mut part);
        bytes
    }

    fn swap_own_part(&mut self, other: &mut Control) {
        self.state.swap_own_part(&mut other.state);
        swap(&mut self.config, &mut other.config);
        swap(&mut self.nodes, &mut other.nodes);
        swap(&mut self.last_node, &mut other.last_node);
        swap(&mut self.placement, &mut other.placement);
        swap(&mut self.listeners, &mut other.listeners);
        swap(&mut self.wishes, &mut other.wishes);
        swap(&mut self.members, &mut other.members);
        swap(&mut self.standing, &mut other.standing);
        swap(&mut self.opening, &mut other.opening);
        swap(&mut self.dirty_nodes, &mut other.dirty_nodes);
        swap(&mut self.dirty_placement, &mut other.dirty_placement);
        swap(&mut self.dirty_listeners, &mut other.dirty_listeners);
        swap(&mut self.dirty_wishes, &mut other.dirty_wishes);
        swap(&mut self.dirty_members, &mut other.dirty_members);
    }

    fn checkpoint_keys(&mut self) -> BTreeSet<Vec<u8>> {
        self.changes().into_keys().chain(self.records().map(|(key, _)| key)).collect()
    }
}

impl Follow for Control {
    fn follow(&mut self, position: LogIndex, data: &Bytes, opening: &Bytes, effects: &mut Vec<Effect>) {
        let Some(mut guest) = self.guest.take() else { return };
        let mut theirs = Vec::new();
        let shared = (self.level, self.limits, self.history);
        self.swap_own_part(&mut guest);
        self.is_guest = true;
        apply_batch(self, position, data, &mut theirs);
        self.is_guest = false;
        self.swap_own_part(&mut guest);
        if let Ok(opened) = unpacked(opening) {
            *guest = opened;
            if let Some(standing) = self.standing.as_mut().filter(|standing| standing.role == Role::Handed) {
                (standing.role, standing.since) = (Role::Standby, self.state.now);
            }
        }
        (self.guest, self.dirty_site) = (Some(guest), true);
        effects.extend(
            theirs
                .into_iter()
                .filter(|effect| matches!(effect, Effect::RouteChanged { .. } | Effect::Defined(_))),
        );
        effects
            .extend((shared != (self.level, self.limits, self.history)).then_some(Effect::MembershipChanged));
    }

    fn allows(&self, term: SiteTerm, turn: Turn) -> bool {
        let role = match turn {
            Turn::Take(Start::First) => Role::Active,
            Turn::Take(start) => Role::Taking(start),
            Turn::Yield => Role::Pausing,
        };
        self.standing.as_ref().is_some_and(|standing| standing.role == role && standing.term == term)
    }

    fn yielded(&mut self, _effects: &mut Vec<Effect>) {
        let now = self.state.now;
        if let Some(standing) = &mut self.standing {
            (standing.role, standing.since, standing.complete_at) = (Role::Handed, now, now.into());
            standing.term = standing.term.next();
        }
        (self.guest, self.dirty_site) = (Some(Box::new(Self::empty(self.config.clone()))), true);
    }

    /// The shared part stays until the new one is whole, so operators keep their tokens.
    fn clear(&mut self) {
        self.state.replaced = Some(self.checkpoint_keys());
    }

    fn adopt(&mut self, arrived: &Arrived, effects: &mut Vec<Effect>) -> Option<Trail> {
        let mut source = Control::restore(LogIndex(0), arrived.records.clone()).ok()?;
        let trail = Trail { progress: source.state.trail.take()?.progress, ..Trail::blank() };
        source.history = Some(source.history());
        source.keep_partition_routes();
        (source.state.applied, source.state.replaced) = (self.state.applied, Some(self.checkpoint_keys()));
        let mut guest = Self::empty(source.config.clone());
        source.swap_own_part(&mut guest);
        source.swap_own_part(self);
        guest.opening = Bytes::new();
        source.guest = Some(Box::new(guest));
        *self = source;
        effects.push(Effect::Replaced);
        Some(trail)
    }
}

/// A site's own part as one byte string.
fn packed(part: &Control) -> Bytes {
    let records = part.records().filter(|(key, _)| key.first() != Some(&kind::OPENING));
    records.map(|(key, content)| (Bytes::from(key), Bytes::from(content))).collect::<Vec<_>>().to_bytes()
}

fn unpacked(content: &Bytes) -> Result<Control, RestoreError> {
    let records = Vec::<(Bytes, Bytes)>::of_bytes(content);
    let records = records.map_err(|source| RestoreError::Content { kind: kind::GUEST, source })?;
    if records.iter().any(|(key, _)| key.first() == Some(&kind::GUEST)) {
        return Err(RestoreError::Key { kind: kind::GUEST });
    }
    Control::restore(LogIndex(0), records)
}
