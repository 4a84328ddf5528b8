//! `[node]`: the name, data directory and zone of this node.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::address::check_name;
use crate::limits::GRACE_MAX;
use crate::reader::{Reader, Section};

/// Who the node is and where its data lives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSettings {
    /// Name, unique in the cluster: 1 to 63 of `a-z 0-9 -`. The subject name of the peer certificate.
    pub name: String,
    /// Folder for log, checkpoints and identity.
    pub data_dir: PathBuf,
    /// Zone label for placement; empty for none.
    pub zone: String,
    /// How long client connections may stay after SIGTERM, while new ones are refused.
    pub stop_grace: Duration,
}

pub(crate) fn read_node(
    reader: &mut Reader<'_>,
    mut section: Section<'_, '_>,
    base: &Path,
    defaults: NodeSettings,
) -> NodeSettings {
    let name_place = section.place_of("name");
    let name = section.string(reader, "name").unwrap_or(defaults.name);
    check_name(reader, &name_place, "node.name", &name);
    let data_dir = section.path(reader, "data_dir", base).unwrap_or_else(|| base.join(defaults.data_dir));
    let zone = section.string(reader, "zone").unwrap_or(defaults.zone);
    let stop_grace =
        section.duration(reader, "stop_grace", Duration::ZERO, GRACE_MAX).unwrap_or(defaults.stop_grace);
    section.finish(reader);
    NodeSettings { name, data_dir, zone, stop_grace }
}
