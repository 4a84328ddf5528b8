//! The state of control as records, whole or what has changed, and back.
//!
//! Owns: which record holds what. Does not: store. Invariants: as for a partition. See: `record`.

use bytes::{BufMut, Bytes, BytesMut};
use quorate_codec::{Text, TopicFilter};

use crate::changes::Changes;
use crate::command::AdvertisedListener;
use crate::config::SessionLimits;
use crate::control::LEVEL;
use crate::control::removal::{Members, Wish};
use crate::control::{ClusterConfig, Control, Node, NodeStatus, own_record};
use crate::encode::{
    duty, listeners, node_record, put_duty, put_listeners, put_node_record, put_route_target, route_target,
};
use crate::group_state::put_meta_head;
use crate::hash::records_hash;
use crate::ids::{CONTROL, GroupId, LogIndex, NodeId, Timestamp};
use crate::record::{Key, KeyReader, RECORD_VERSION, RestoreError, kind};
use crate::route_targets::RouteTargets;
use crate::wire::{DecodeError, Reader, put_count, put_text};

impl Control {
    /// Records that changed since the last call, or since the restore: key, and content or `None` for deletion.
    pub fn changes(&mut self) -> Changes {
        let mut changes = Changes::default();
        if self.state.moved {
            changes.push((meta_key(), Some(self.meta())));
        }
        self.state.changes(&mut changes);
        if let Some(limits) = std::mem::take(&mut self.dirty_limits).then_some(self.limits).flatten() {
            changes.push((limits_key(), Some(limits.record())));
        }
        for id in std::mem::take(&mut self.dirty_nodes) {
            changes.push((node_key(id), self.nodes.get(&id).map(node_content)));
        }
        for group in std::mem::take(&mut self.dirty_placement) {
            changes.push((
                placement_key(group),
                self.placement.get(&group).map(|voters| voters_content(voters)),
            ));
        }
        for filter in self.dirty_routes.take() {
            changes.push((routes_key(&filter), self.routes.get(&filter).map(targets_content)));
        }
        for id in std::mem::take(&mut self.dirty_listeners) {
            changes.push((
                listeners_key(id),
                self.listeners.get(&id).map(|listeners| listeners_content(listeners)),
            ));
        }
        for id in std::mem::take(&mut self.dirty_wishes) {
            changes.push((wish_key(id), self.wishes.get(&id).map(Wish::content)));
        }
        for group in std::mem::take(&mut self.dirty_members) {
            changes.push((members_key(group), self.members.get(&group).map(Members::content)));
        }
        self.definitions.changes(&mut changes);
        if std::mem::take(&mut self.dirty_site) {
            changes.push((Key::new(kind::ANCESTORS).finish(), self.ancestors_record()));
            changes.extend(self.site_records());
        }
        match self.state.replaced.take() {
            Some(keys) => Changes::rewritten(keys, self.records()),
            None => changes,
        }
    }

    /// About how many records [`Control::changes`] would give: those of the kinds that can be many.
    #[must_use]
    pub fn changed_records(&self) -> usize {
        self.dirty_routes.len()
    }

    /// All records, in byte order of their keys: a whole snapshot.
    pub fn records(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let meta = std::iter::once((meta_key(), self.meta()));
        let nodes = self.nodes.iter().map(|(id, node)| (node_key(*id), node_content(node)));
        let placement =
            self.placement.iter().map(|(group, voters)| (placement_key(*group), voters_content(voters)));
        let routes =
            self.routes.iter().map(|(filter, targets)| (routes_key(filter), targets_content(targets)));
        let listeners =
            self.listeners.iter().map(|(id, listeners)| (listeners_key(*id), listeners_content(listeners)));
        let wishes = self.wishes.iter().map(|(id, wish)| (wish_key(*id), wish.content()));
        let members = self.members.iter().map(|(group, members)| (members_key(*group), members.content()));
        let known = meta.chain(self.state.records()).chain(nodes).chain(placement).chain(routes);
        let limits = self.limits.iter().map(|limits| (limits_key(), limits.record()));
        let ancestors = self.ancestors_record().map(|content| (Key::new(kind::ANCESTORS).finish(), content));
        let site = self.site_records().into_iter().filter_map(|(key, content)| Some((key, content?)));
        let known = known.chain(listeners).chain(wishes).chain(members);
        known.chain(self.definitions.records()).chain(ancestors).chain(site).chain(limits)
    }

    /// A number that is equal for equal states, whatever checkpoints they went through. Reads the whole state.
    #[must_use]
    pub fn hash(&self) -> u64 {
        records_hash(self.records())
    }

    /// The state that was checkpointed after the entry `applied`. The records come in byte order of their keys.
    ///
    /// # Errors
    /// When the records are not those of a control group, or are damaged.
    pub fn restore(
        applied: LogIndex,
        records: impl IntoIterator<Item = (Bytes, Bytes)>,
    ) -> Result<Self, RestoreError> {
        let mut records = records.into_iter();
        let first = records.next().filter(|(key, _)| **key == *meta_key());
        let (_, meta) = first.ok_or(RestoreError::HeadMissing)?;
        let mut control = Self::from_meta(&meta)?;
        control.state.applied = applied;
        let mut routes = Vec::new();
        for (key, content) in records {
            if is_route(&key) {
                routes.push(route_of(&key, &content)?);
            } else {
                control.restore_record(&key, &content)?;
            }
        }
        // They are sorted, so this searches for none of them, and fills the nodes of the tree.
        control.routes = routes.into_iter().collect();
        Ok(control)
    }

    /// As [`Control::restore`], for a look at the nodes: routes are nearly all of a large checkpoint.
    pub fn restore_without_routes(
        applied: LogIndex,
        records: &[(Bytes, Bytes)],
    ) -> Result<Self, RestoreError> {
        Self::restore(applied, records.iter().filter(|(key, _)| !is_route(key)).cloned())
    }

    fn meta(&self) -> Vec<u8> {
        let mut out = BytesMut::new();
        put_meta_head(&mut out, self.state.now);
        out.put_u32_le(CONTROL.0);
        out.put_slice(&self.config.cluster_id);
        put_text(&mut out, self.config.name.as_str());
        out.put_u32_le(self.config.partitions);
        out.put_u32_le(self.config.replication);
        out.put_u64_le(self.last_node.0);
        out.put_u32_le(self.level);
        out.into()
    }

    fn from_meta(content: &Bytes) -> Result<Self, RestoreError> {
        let bad = |source| RestoreError::Content { kind: kind::META, source };
        let mut reader = Reader::new(content);
        let version = reader.u8().map_err(bad)?;
        if version != RECORD_VERSION {
            return Err(RestoreError::Version(version));
        }
        let now = Timestamp(reader.u64().map_err(bad)?);
        let found = GroupId(reader.u32().map_err(bad)?);
        if found != CONTROL {
            return Err(RestoreError::OtherGroup { expected: CONTROL, found });
        }
        let (config, last_node, level) = cluster_config(&mut reader).map_err(bad)?;
        if level > LEVEL {
            return Err(RestoreError::Level { found: level, spoken: LEVEL });
        }
        let mut control = Self::empty(config);
        control.state.now = now;
        control.level = level;
        control.last_node = last_node;
        Ok(control)
    }

    fn restore_record(&mut self, key: &Bytes, content: &Bytes) -> Result<(), RestoreError> {
        let mut key = KeyReader::new(key)?;
        let bad = key.content();
        match key.kind() {
            kind::NODE => {
                let node = node_of(content).map_err(bad)?;
                self.nodes.insert(NodeId(key.u64()?), node);
            }
            kind::PLACEMENT => {
                let voters = voters_of(content).map_err(bad)?;
                self.placement.insert(GroupId(key.u32()?), voters);
            }
            kind::LISTENERS => {
                let listeners = listeners_of(content).map_err(bad)?;
                self.listeners.insert(NodeId(key.u64()?), listeners);
            }
            kind::REMOVAL => {
                let wish = Wish::of(content).map_err(bad)?;
                self.wishes.insert(NodeId(key.u64()?), wish);
            }
            kind::MEMBERS => {
                let members = Members::of(content).map_err(bad)?;
                self.members.insert(GroupId(key.u32()?), members);
            }
            kind::DEFINITION => self.definitions.restore_document(&mut key, content)?,
            kind::CHANGE => self.definitions.restore_change(&mut key, content)?,
            kind::ANCESTORS => self.restore_ancestors(content).map_err(bad)?,
            kind @ kind::STANDING..=kind::OPENING => self.restore_site_record(kind, content)?,
            kind::LIMITS => self.limits = Some(SessionLimits::of_record(content).map_err(bad)?),
            _ => return self.state.restore_record(&mut key, content),
        }
        key.done()
    }
}

fn is_route(key: &[u8]) -> bool {
    key.first() == Some(&kind::ROUTES)
}

fn route_of(key: &[u8], content: &Bytes) -> Result<(TopicFilter, RouteTargets), RestoreError> {
    let mut key = KeyReader::new(key)?;
    let targets = targets_of(content).map_err(key.content())?;
    let filter = Text::parse(key.text()?).ok().and_then(|filter| TopicFilter::new(filter).ok());
    Ok((filter.ok_or(RestoreError::Key { kind: kind::ROUTES })?, targets))
}

fn cluster_config(reader: &mut Reader<'_>) -> Result<(ClusterConfig, NodeId, u32), DecodeError> {
    let cluster_id = reader.array()?;
    let name = reader.text()?.copied();
    let partitions = reader.u32()?;
    let replication = reader.u32()?;
    let last_node = NodeId(reader.u64()?);
    let level = reader.u32()?;
    reader.done()?;
    Ok((ClusterConfig { cluster_id, name, partitions, replication }, last_node, level))
}

fn node_content(node: &Node) -> Vec<u8> {
    let mut out = BytesMut::new();
    out.put_u8(match node.status {
        NodeStatus::Joining => 0,
        NodeStatus::Live => 1,
        NodeStatus::Down => 2,
        NodeStatus::Removed => 3,
    });
    out.put_u64_le(node.replaces.map_or(0, |replaces| replaces.0));
    put_duty(&mut out, node.duty);
    out.put_u64_le(node.duty_since.0);
    put_node_record(&mut out, &node.record);
    out.into()
}

fn node_of(content: &Bytes) -> Result<Node, DecodeError> {
    let mut reader = Reader::new(content);
    let status = match reader.u8()? {
        0 => NodeStatus::Joining,
        1 => NodeStatus::Live,
        2 => NodeStatus::Down,
        3 => NodeStatus::Removed,
        tag => return Err(DecodeError::Tag { tag, at: 0 }),
    };
    let replaces = Some(NodeId(reader.u64()?)).filter(|replaces| replaces.0 != 0);
    let duty = duty(&mut reader)?;
    let duty_since = Timestamp(reader.u64()?);
    let record = own_record(&node_record(&mut reader)?);
    reader.done()?;
    Ok(Node { record, status, replaces, duty, duty_since })
}

fn voters_content(voters: &[NodeId]) -> Vec<u8> {
    let mut out = BytesMut::new();
    put_count(&mut out, voters.len());
    voters.iter().for_each(|voter| out.put_u64_le(voter.0));
    out.into()
}

fn voters_of(content: &Bytes) -> Result<Vec<NodeId>, DecodeError> {
    let mut reader = Reader::new(content);
    let mut voters = Vec::new();
    for _ in 0..reader.length()? {
        voters.push(NodeId(reader.u64()?));
    }
    reader.done()?;
    Ok(voters)
}

fn targets_content(targets: &RouteTargets) -> Vec<u8> {
    let mut out = BytesMut::new();
    put_count(&mut out, targets.len());
    targets.iter().for_each(|target| put_route_target(&mut out, *target));
    out.into()
}

fn targets_of(content: &Bytes) -> Result<RouteTargets, DecodeError> {
    let mut reader = Reader::new(content);
    let mut targets = RouteTargets::default();
    for _ in 0..reader.length()? {
        targets.insert(route_target(&mut reader)?);
    }
    reader.done()?;
    Ok(targets)
}

fn listeners_content(listeners: &[AdvertisedListener]) -> Vec<u8> {
    let mut out = BytesMut::new();
    put_listeners(&mut out, listeners);
    out.into()
}

fn listeners_of(content: &Bytes) -> Result<Vec<AdvertisedListener>, DecodeError> {
    let mut reader = Reader::new(content);
    let listeners = listeners(&mut reader)?;
    reader.done()?;
    let own = |listener: AdvertisedListener| AdvertisedListener {
        name: listener.name.copied(),
        address: listener.address.copied(),
    };
    Ok(listeners.into_iter().map(own).collect())
}

fn meta_key() -> Vec<u8> {
    Key::new(kind::META).finish()
}

fn limits_key() -> Vec<u8> {
    Key::new(kind::LIMITS).finish()
}

fn node_key(node: NodeId) -> Vec<u8> {
    Key::new(kind::NODE).u64(node.0).finish()
}

fn placement_key(group: GroupId) -> Vec<u8> {
    Key::new(kind::PLACEMENT).u32(group.0).finish()
}

fn listeners_key(node: NodeId) -> Vec<u8> {
    Key::new(kind::LISTENERS).u64(node.0).finish()
}

fn wish_key(node: NodeId) -> Vec<u8> {
    Key::new(kind::REMOVAL).u64(node.0).finish()
}

fn members_key(group: GroupId) -> Vec<u8> {
    Key::new(kind::MEMBERS).u32(group.0).finish()
}

fn routes_key(filter: &TopicFilter) -> Vec<u8> {
    Key::new(kind::ROUTES).text(filter.as_str()).finish()
}
