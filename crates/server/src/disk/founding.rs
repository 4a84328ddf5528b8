//! The founding file: the settings and members that a cluster began with.
//!
//! Owns: [`Founding`] and its file. Does not: reach the agreement; `peers::bootstrap` does.
//! Invariants: written once, last of all at the first start, and never changed: a node with this file has started.
//! See: docs/formats/founding.md.

use data_encoding::HEXLOWER;
use quorate_codec::Text;
use quorate_config::Config;
use quorate_state::command::NodeRecord;
use quorate_state::config::{Overflow, PartitionConfig};
use quorate_state::control::{ClusterConfig, Control};
use quorate_state::{GroupId, Incarnation, NodeId, SessionLimits};
use quorate_storage::Disk;
use quorate_storage::small_file::{self, copy_name};
use serde::{Deserialize, Serialize};

use crate::net::hello::{self, Fingerprint, Member};

/// File name in the data folder.
const FILE: &str = "founding.json";

/// Version of the file.
const FILE_VERSION: u32 = 1;

/// Largest file.
const FILE_BYTES_MAX: usize = 64 * 1024;

/// Voters per partition.
const REPLICATION: u32 = 3;

/// Sessions per partition.
const SESSIONS_MAX: u64 = 1_000_000;

/// Topics with a retained message per partition.
const RETAINED_MAX: u64 = 1_000_000;

/// Settings of the whole cluster, equal on all its nodes for good: the replicated state depends on them.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Settings {
    cluster: String,
    partitions: u32,
    replication: u32,
    session_expiry_max_s: u32,
    sessions_max: u64,
    queue_messages_max: u64,
    queue_bytes_max: u64,
    inflight_max: u16,
    subscriptions_max: u64,
    retained_max: u64,
    overflow: String,
    bootstrap: Vec<(String, String)>,
    /// Backup that the cluster began from; last, and left out when there is none, so that fingerprints of clusters that began
    /// empty are what they were.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    restored: Option<String>,
    /// The cluster began as one of two sites, and so served only once it knew that it was no standby. Left out like `restored`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    site: bool,
}

/// One of the first nodes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Founder {
    id: u64,
    name: String,
    peer: String,
    disk: String,
}

/// What the first nodes agreed on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Founding {
    version: u32,
    settings: Settings,
    founders: Vec<Founder>,
    check: String,
}

/// A cluster could not be founded, or what was founded cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum FoundingError {
    /// The disk failed.
    #[error("{operation} {FILE}: {source}")]
    Disk {
        /// What was attempted.
        operation: &'static str,
        /// Cause.
        source: std::io::Error,
    },
    /// The file is not what was written.
    #[error("{FILE} is corrupt: {0}")]
    Corrupt(String),
    /// A node in the list has other settings, or began from something else.
    #[error(
        "node {0} has different [cluster] or [limits] settings from this node, or did not restore the same \
         backup; both must match at the first start"
    )]
    Disagree(String),
    /// A node in the list has other settings, which it has told.
    #[error(
        "node {node} has different settings from this node: {differences}; the first nodes must have the \
         same settings at their first start"
    )]
    Differ {
        /// The other node.
        node: String,
        /// Keys, with both values.
        differences: String,
    },
    /// A node in the list has not restored what this one has.
    #[error(
        "this node was restored from backup {backup}, but node {node} was not: restore the same file on \
         every first node, or on none"
    )]
    NotRestored {
        /// The other node.
        node: String,
        /// What this node was restored from.
        backup: String,
    },
    /// The cluster has started without this node, which was restored.
    #[error(
        "this node was restored from backup {backup}, but the cluster {cluster} is already running and does \
         not know this disk: empty the data folder, and the node will join"
    )]
    Late {
        /// Its name.
        cluster: String,
        /// What this node was restored from.
        backup: String,
    },
    /// The cluster has started without this disk.
    #[error("the cluster {cluster} is running and does not know this disk: a new or wiped node must join")]
    Unknown {
        /// Its name.
        cluster: String,
    },
}

impl Settings {
    /// The cluster settings of a configuration.
    pub fn of(config: &Config) -> Settings {
        let limits = &config.limits;
        let seconds = u32::try_from(limits.session_expiry_max.as_secs()).unwrap_or(u32::MAX);
        let bootstrap = config.cluster.bootstrap.iter().map(|node| (node.name.clone(), node.peer.clone()));
        Settings {
            cluster: config.cluster.name.clone(),
            partitions: config.cluster.partitions,
            replication: REPLICATION,
            session_expiry_max_s: seconds,
            sessions_max: SESSIONS_MAX,
            queue_messages_max: limits.queue_messages_max,
            queue_bytes_max: limits.queue_bytes_max,
            inflight_max: limits.inflight_max,
            subscriptions_max: u64::from(limits.subscriptions_max),
            retained_max: RETAINED_MAX,
            overflow: overflow_name(limits.overflow).to_owned(),
            bootstrap: bootstrap.collect(),
            restored: None,
            site: config.site.is_some(),
        }
    }

    /// These settings, of a backup, in a new cluster of this configuration: its name and first nodes are the configuration's, and all
    /// that the state depends on stays.
    pub fn restored_as(&self, backup: &str, config: &Config) -> Settings {
        let Settings { cluster, bootstrap, .. } = Settings::of(config);
        Settings { cluster, bootstrap, restored: Some(backup.to_owned()), site: false, ..self.clone() }
    }

    /// The backup that the cluster began from.
    pub fn restored(&self) -> Option<&str> {
        self.restored.as_deref()
    }

    /// Whether a node of this configuration would begin a cluster with these settings, from a backup or not.
    pub fn are_of(&self, config: &Config) -> bool {
        *self == Settings { restored: self.restored.clone(), site: self.site, ..Settings::of(config) }
    }

    /// Whether these are the settings behind a fingerprint but for the backup, which they have and the others do not.
    pub fn differ_by_restore(&self, agreement: &Fingerprint) -> bool {
        self.restored.is_some() && Settings { restored: None, ..self.clone() }.fingerprint() == *agreement
    }

    /// Fingerprint that tells nodes with other settings apart.
    pub fn fingerprint(&self) -> Fingerprint {
        hello::fingerprint(&self.text())
    }

    /// All of them as text.
    pub fn text(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }

    /// Keys of the configuration that are not the same in `other`, each with the value here and there.
    pub fn differences(&self, other: &Settings) -> Vec<(&'static str, String, String)> {
        const KEYS: [(&str, &str); 9] = [
            ("cluster", "cluster.name"),
            ("partitions", "cluster.partitions"),
            ("bootstrap", "cluster.bootstrap"),
            ("session_expiry_max_s", "limits.session_expiry_max"),
            ("queue_messages_max", "limits.queue_messages_max"),
            ("queue_bytes_max", "limits.queue_bytes_max"),
            ("inflight_max", "limits.inflight_max"),
            ("subscriptions_max", "limits.subscriptions_max"),
            ("overflow", "limits.overflow"),
        ];
        let values = |settings: &Settings| serde_json::to_value(settings).unwrap_or_default();
        let (here, there) = (values(self), values(other));
        let value =
            |of: &serde_json::Value, field: &str| of.get(field).map(ToString::to_string).unwrap_or_default();
        let pair = |(field, key)| (key, value(&here, field), value(&there, field));
        KEYS.into_iter().map(pair).filter(|(_, here, there)| here != there).collect()
    }

    /// Names and peer addresses of the first nodes.
    pub fn bootstrap_list(&self) -> &[(String, String)] {
        &self.bootstrap
    }

    /// Cluster name.
    pub fn cluster(&self) -> &str {
        &self.cluster
    }

    /// Number of partitions.
    pub fn partitions(&self) -> u32 {
        self.partitions
    }

    /// The limits of each session that the cluster began with.
    pub fn session_limits(&self) -> SessionLimits {
        self.partition_config().session_limits()
    }

    /// The same with the limits that an operator has set since.
    #[must_use]
    pub fn with(self, limits: SessionLimits) -> Settings {
        Settings {
            session_expiry_max_s: limits.session_expiry_max_s,
            queue_messages_max: limits.queue_messages_max,
            queue_bytes_max: limits.queue_bytes_max,
            inflight_max: limits.inflight_max,
            subscriptions_max: limits.subscriptions_max,
            overflow: overflow_name(limits.overflow).to_owned(),
            ..self
        }
    }

    /// Settings of every partition.
    pub fn partition_config(&self) -> PartitionConfig {
        PartitionConfig {
            session_expiry_max_s: self.session_expiry_max_s,
            sessions_max: self.sessions_max,
            queue_messages_max: self.queue_messages_max,
            queue_bytes_max: self.queue_bytes_max,
            inflight_max: self.inflight_max,
            subscriptions_per_session_max: usize::try_from(self.subscriptions_max).unwrap_or(usize::MAX),
            retained_max: usize::try_from(self.retained_max).unwrap_or(usize::MAX),
            overflow: match self.overflow.as_str() {
                "drop-oldest" => Overflow::DropOldest,
                "drop-newest" => Overflow::DropNewest,
                _ => Overflow::RejectPublisher,
            },
            ..PartitionConfig::new(GroupId(1))
        }
    }
}

impl Founding {
    /// What these members agree on, in the order of the bootstrap list.
    pub fn new(settings: Settings, members: &[Member]) -> Founding {
        let founders = members.iter().map(|member| Founder {
            id: member.id.0,
            name: member.name.clone(),
            peer: settings
                .bootstrap
                .iter()
                .find(|(name, _)| *name == member.name)
                .map(|(_, peer)| peer.clone())
                .unwrap_or_default(),
            disk: hex(&member.disk),
        });
        let founders = founders.collect();
        let mut founding = Founding { version: FILE_VERSION, settings, founders, check: String::new() };
        founding.check = founding.checksum();
        founding
    }

    /// Whether it is as it was written.
    pub fn is_genuine(&self) -> bool {
        self.version == FILE_VERSION && self.check == self.checksum()
    }

    /// Cluster settings.
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// The first nodes with their peer addresses.
    pub fn founders(&self) -> impl Iterator<Item = (Member, &str)> {
        self.founders.iter().map(|founder| {
            let disk = unhex(&founder.disk).unwrap_or_default();
            (Member { id: NodeId(founder.id), name: founder.name.clone(), disk }, founder.peer.as_str())
        })
    }

    /// The first nodes.
    pub fn members(&self) -> Vec<Member> {
        self.founders().map(|(member, _)| member).collect()
    }

    /// Identity of the cluster.
    pub fn cluster_id(&self) -> Fingerprint {
        hello::cluster_id(&self.settings.fingerprint(), &self.members())
    }

    /// What the node's state machine of control starts from.
    pub fn cluster_config(&self) -> ClusterConfig {
        ClusterConfig {
            cluster_id: self.cluster_id(),
            name: text(&self.settings.cluster),
            partitions: self.settings.partitions,
            replication: self.settings.replication,
        }
    }

    /// The first nodes as all of them know them alike, before each says more of itself.
    pub fn first_records(&self) -> Vec<NodeRecord> {
        self.founders().map(|(member, peer)| first_record(&member, peer)).collect()
    }

    /// The state of control that the cluster began with.
    pub fn first_control(&self) -> Control {
        let control = Control::bootstrap(self.cluster_config(), &self.first_records());
        if self.settings.site { control.as_new_site() } else { control }
    }

    /// Reads the file; `None` on a disk that has not started in a cluster.
    pub fn read(disk: &dyn Disk) -> Result<Option<Founding>, FoundingError> {
        let failed = |operation| move |source| FoundingError::Disk { operation, source };
        let read = |name: &str| small_file::read(disk, name, FILE_BYTES_MAX + 1).map_err(failed("read"));
        let (file, copy) = (read(FILE)?, read(&copy_name(FILE))?);
        let (Some(bytes), damage) = (match file.as_deref().map(Self::decode) {
            Some(Ok(founding)) => {
                if file != copy {
                    // Of an older program, or damaged.
                    let file = file.as_deref().unwrap_or_default();
                    small_file::write(disk, &copy_name(FILE), file).map_err(failed("copy"))?;
                }
                return Ok(Some(founding));
            }
            Some(Err(FoundingError::Corrupt(why))) if copy.is_some() => (copy, why),
            Some(Err(error)) => return Err(error),
            None => (copy, "it is missing".to_owned()),
        }) else {
            return Ok(None);
        };
        let founding = Self::decode(&bytes)?;
        tracing::warn!(damage, "rewriting founding.json from its copy");
        small_file::write(disk, FILE, &bytes).map_err(failed("write"))?;
        Ok(Some(founding))
    }

    fn decode(bytes: &[u8]) -> Result<Founding, FoundingError> {
        if bytes.len() > FILE_BYTES_MAX {
            return Err(FoundingError::Corrupt(format!("it has more than {FILE_BYTES_MAX} bytes")));
        }
        let founding: Founding =
            serde_json::from_slice(bytes).map_err(|error| FoundingError::Corrupt(error.to_string()))?;
        if founding.version != FILE_VERSION {
            return Err(FoundingError::Corrupt(format!("unknown version {}", founding.version)));
        }
        if !founding.is_genuine() {
            return Err(FoundingError::Corrupt("its checksum does not match".to_owned()));
        }
        Ok(founding)
    }

    /// Writes the file, durably and at once or not at all. The last step of a first start.
    pub fn write(&self, disk: &dyn Disk) -> Result<(), FoundingError> {
        let failed = |operation| move |source| FoundingError::Disk { operation, source };
        let bytes =
            serde_json::to_vec_pretty(self).map_err(|error| FoundingError::Corrupt(error.to_string()))?;
        small_file::write_twice(disk, FILE, &bytes).map_err(failed("write"))
    }

    fn checksum(&self) -> String {
        let unchecked = Founding { check: String::new(), ..self.clone() };
        hex(&hello::fingerprint(&serde_json::to_string(&unchecked).unwrap_or_default()))
    }
}

/// As the configuration says it.
pub fn overflow_name(overflow: Overflow) -> &'static str {
    match overflow {
        Overflow::DropOldest => "drop-oldest",
        Overflow::DropNewest => "drop-newest",
        Overflow::RejectPublisher => "reject-publisher",
    }
}

fn first_record(member: &Member, peer: &str) -> NodeRecord {
    NodeRecord {
        id: member.id,
        name: text(&member.name),
        disk: member.disk,
        incarnation: Incarnation(0),
        peer: text(peer),
        mqtt: text(""),
        admin: text(""),
        zone: text(""),
        version: text(""),
        level: 0,
    }
}

/// A text from our own names, which never hold what a text must not.
pub fn text(name: &str) -> Text {
    Text::new(name.as_bytes().to_vec().into()).unwrap_or_default()
}

/// Lower-case hexadecimal.
pub fn hex(bytes: &[u8]) -> String {
    HEXLOWER.encode(bytes)
}

/// What [`hex`] made; `None` for anything else.
pub fn unhex(text: &str) -> Option<Fingerprint> {
    u128::from_str_radix(text, 16).ok().filter(|_| text.len() == 32).map(u128::to_be_bytes)
}

#[cfg(test)]
mod tests {
    use quorate_storage::disk::memory::MemoryDisk;

    use super::*;
    use crate::testing::{three_members, three_node_config};

    #[test]
    fn settings_without_a_backup_keep_their_text_and_fingerprint() {
        let settings = Settings::of(&Config::default());
        let text = serde_json::to_string(&settings).unwrap();
        assert!(text.ends_with(r#""bootstrap":[]}"#), "{text}");
        let restored = settings.restored_as("0123456789abcdef", &Config::default());
        let text = serde_json::to_string(&restored).unwrap();
        assert!(text.ends_with(r#""bootstrap":[],"restored":"0123456789abcdef"}"#), "{text}");
        assert_ne!(restored.fingerprint(), settings.fingerprint());
        assert_eq!(serde_json::from_str::<Settings>(&text).unwrap(), restored);
        assert!(restored.are_of(&Config::default()) && settings.are_of(&Config::default()));
    }

    #[test]
    fn file_comes_back_and_damage_is_found() {
        let disk = MemoryDisk::new();
        assert!(Founding::read(&disk).unwrap().is_none());
        let members = three_members([1, 2, 3]);
        let founding = Founding::new(Settings::of(&three_node_config()), &members);
        founding.write(&disk).unwrap();
        founding.write(&disk).unwrap();
        let read = Founding::read(&disk).unwrap().unwrap();
        assert_eq!(read, founding);
        assert_eq!(read.members(), members);
        let content = disk.content(FILE).unwrap();
        let damaged = String::from_utf8(content).unwrap().replace("\"partitions\": 16", "\"partitions\": 17");
        disk.replace(FILE, damaged.clone().into_bytes());
        assert_eq!(Founding::read(&disk).unwrap(), Some(founding.clone()), "from its copy");
        disk.unlink(FILE).unwrap();
        assert_eq!(Founding::read(&disk).unwrap(), Some(founding.clone()), "from its copy");
        let copy = copy_name(FILE);
        disk.replace(&copy, b"{}".to_vec());
        assert_eq!(Founding::read(&disk).unwrap(), Some(founding.clone()));
        assert_eq!(disk.content(&copy).unwrap(), disk.content(FILE).unwrap(), "made again");
        disk.replace(FILE, damaged.into_bytes());
        disk.unlink(&copy).unwrap();
        assert!(matches!(Founding::read(&disk), Err(FoundingError::Corrupt(_))));
    }
}
