//! What is left in the data folder of a node that does not run.
//!
//! Owns: reading it without changing it, and going on behind what is damaged. Does not: judge what the other groups know.
//! Invariants: the folder stays as it is: the log is read through a view, the checkpoints from a copy. A group is given up to the last
//! entry before which everything can be read. See: docs/operations/lost-majority.md.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use bytes::Bytes;
use quorate_node::machine::Machine;
use quorate_state::{CONTROL, ClusterConfig, GroupId, LogIndex, Partition, PartitionConfig};
use quorate_storage::checkpoint::IndexStore;
use quorate_storage::disk::ViewDisk;
use quorate_storage::identity::{self, DirectoryLock};
use quorate_storage::{
    AppliedMark, CheckpointStore, Corruption, Disk, Identity, IdentityError, Log, LogOptions, LogReader,
    OpenError, Recovery,
};
use serde::Serialize;

use crate::disk::checkpoints::load;
use crate::disk::damaged::Damaged;
use crate::disk::data_dir::{BODIES, CHECKPOINTS, COPIES, LOG};
use crate::disk::founding::Founding;
use crate::process::exit::{ExitCode, chain};

/// Entries read at once, in bytes.
const READ_BYTES: u64 = 8 * 1024 * 1024;

/// Where the state that a cluster begins with stands in each group; see `Node::bootstrap_groups`.
const FIRST_INDEX: u64 = 1;

/// A folder gives nothing.
#[derive(Debug, thiserror::Error)]
pub enum RemainsError {
    /// A node runs there.
    #[error("the node of {0} is running: stop it first")]
    Runs(PathBuf),
    /// It is none.
    #[error("{folder} is not the data folder of a node that has been part of a cluster: {why}")]
    NoFolder {
        /// Folder.
        folder: PathBuf,
        /// What is missing.
        why: String,
    },
    /// What says which cluster it was is damaged.
    #[error("{folder} no longer identifies its cluster: {why}")]
    Nameless {
        /// Folder.
        folder: PathBuf,
        /// What is damaged.
        why: String,
    },
    /// The disk failed.
    #[error("{operation} {path}: {source}")]
    Io {
        /// What was attempted.
        operation: &'static str,
        /// On which file or folder.
        path: PathBuf,
        /// Cause.
        source: io::Error,
    },
}

impl RemainsError {
    /// What the process is to end with.
    pub fn exit_code(&self) -> ExitCode {
        match self {
            RemainsError::Runs(_) | RemainsError::NoFolder { .. } => ExitCode::Unavailable,
            RemainsError::Nameless { .. } => ExitCode::Corrupt,
            RemainsError::Io { .. } => ExitCode::Disk,
        }
    }
}

/// A data folder.
pub struct Remains {
    /// Where it is.
    pub folder: PathBuf,
    /// Name of its node.
    pub node: String,
    /// What the first nodes of its cluster agreed on.
    pub founding: Founding,
    /// What is damaged in it.
    pub damage: Vec<String>,
    checkpoints: Option<IndexStore>,
    log: Option<(Log, Recovery)>,
    /// Keeps a node from starting there.
    _lock: DirectoryLock,
}

/// A group as far as it can be read.
pub struct Found {
    /// Its state.
    pub machine: Machine,
    /// Where that stands.
    pub mark: AppliedMark,
    /// Entries behind that.
    pub unreadable_entries: u64,
    /// Deliveries of messages whose content cannot be read.
    pub lost_messages: u64,
    /// When the last entry was written.
    pub last_at_unix_ms: Option<u64>,
}

impl Remains {
    /// Opens a folder. `scratch` does not exist, and will have a copy of its checkpoints.
    pub fn open(folder: &Path, scratch: &Path) -> Result<Remains, RemainsError> {
        let none = |why: String| RemainsError::NoFolder { folder: folder.to_owned(), why };
        let read = |source| RemainsError::Io { operation: "read", path: folder.to_owned(), source };
        if !folder.is_dir() {
            return Err(none("there is no such folder".to_owned()));
        }
        let disk = Arc::new(ViewDisk::new(folder));
        let lock = identity::lock(disk.as_ref()).map_err(|error| match error {
            IdentityError::Locked => RemainsError::Runs(folder.to_owned()),
            IdentityError::Io { source, .. } => read(source),
            other => none(other.to_string()),
        })?;
        let mut damage = Vec::new();
        let founding = Founding::read(disk.as_ref())
            .map_err(|error| RemainsError::Nameless { folder: folder.to_owned(), why: error.to_string() })?;
        let founding = founding.ok_or_else(|| none("its node has never started".to_owned()))?;
        let node = match Identity::load(disk.as_ref()) {
            Ok(Some(identity)) => identity.node_name,
            Ok(None) => String::new(),
            Err(error) => {
                damage.push(error.to_string());
                String::new()
            }
        };
        if let Ok(Some(given_up)) = Damaged::read(disk.as_ref()) {
            damage.push(format!("the node had abandoned its state: {}", given_up.reason()));
        }
        copy(&folder.join(CHECKPOINTS), scratch)?;
        let checkpoints = match IndexStore::open(scratch) {
            Ok(checkpoints) => Some(checkpoints),
            Err(error) => {
                damage.push(chain(&error));
                None
            }
        };
        let log = open_log(&disk, &mut damage);
        let folder = folder.to_owned();
        Ok(Remains { folder, node, founding, damage, checkpoints, log, _lock: lock })
    }

    /// What is wrong with it.
    pub fn report(self) -> FolderReport {
        FolderReport { folder: self.folder, node: self.node, damage: self.damage }
    }

    fn reader(&self) -> Option<LogReader> {
        self.log.as_ref().map(|(log, _)| log.reader())
    }

    /// Whether the log has all that ever happened in a group, so that its checkpoint is not needed.
    fn has_whole_log(&self, group: GroupId) -> bool {
        let begins = self.reader().is_some_and(|reader| {
            reader.first_index(group.0) == FIRST_INDEX + 1 && reader.last_index(group.0) > FIRST_INDEX
        });
        begins && self.founding.settings().restored().is_none()
    }

    /// Term and index of the last entry of a group; `None` if it is not here.
    pub fn position(&self, group: GroupId) -> Option<(u64, u64)> {
        let mark = self.checkpoints.as_ref().and_then(|checkpoints| checkpoints.mark(group.0).ok().flatten());
        let logged = self.reader().and_then(|reader| {
            let last = reader.last_index(group.0);
            Some((reader.term(group.0, last)?, last))
        });
        match mark {
            Some(mark) => Some(logged.unwrap_or_default().max((mark.term, mark.index))),
            None => logged.filter(|_| self.has_whole_log(group)),
        }
    }

    /// What an entry holds.
    pub fn body(&self, group: GroupId, index: LogIndex) -> Option<Bytes> {
        self.reader()?.body(group.0, index.0).ok().flatten()
    }

    /// The state of a group, as far as its log goes and can be read.
    pub fn load(
        &self,
        group: GroupId,
        cluster: &ClusterConfig,
        partition: &PartitionConfig,
    ) -> Result<Found, String> {
        let (mut mark, mut machine) = match self.checkpoint(group, cluster, partition) {
            Err(_) if self.has_whole_log(group) => self.first_state(group, cluster, partition),
            checkpoint => checkpoint?,
        };
        let unreadable_entries = self.apply_log(group, &mut machine, &mut mark);
        let mut lost_messages = 0;
        if let Machine::Partition(whole) = &machine {
            let lost = self.lost_bodies(group, whole);
            if !lost.is_empty() {
                let (rest, lost) = (**whole).clone().without(&lost).map_err(|error| error.to_string())?;
                machine = Machine::Partition(Box::new(rest));
                lost_messages = lost;
            }
        }
        let last_at_unix_ms = self.wall_time(group, machine.now().0);
        Ok(Found { machine, mark, unreadable_entries, lost_messages, last_at_unix_ms })
    }

    /// The state of a group in its checkpoint.
    fn checkpoint(
        &self,
        group: GroupId,
        cluster: &ClusterConfig,
        partition: &PartitionConfig,
    ) -> Result<(AppliedMark, Machine), String> {
        let checkpoints = self.checkpoints.as_ref().ok_or("there are no checkpoints")?;
        let mark = checkpoints.mark(group.0).map_err(|error| chain(&error))?;
        let mark = mark.ok_or_else(|| format!("group {group} has no checkpoint"))?;
        let records = load(checkpoints, group).map_err(|error| chain(&error))?;
        let machine = Machine::restore(group, cluster, partition, LogIndex(mark.index), records);
        Ok((mark, machine.map_err(|error| format!("group {group}: {error}"))?))
    }

    /// The state of a group that its cluster began with.
    fn first_state(
        &self,
        group: GroupId,
        cluster: &ClusterConfig,
        partition: &PartitionConfig,
    ) -> (AppliedMark, Machine) {
        let mut machine = if group == CONTROL {
            Machine::Control(Box::new(self.founding.first_control()))
        } else {
            let config = PartitionConfig { group, partitions: cluster.partitions, ..partition.clone() };
            Machine::Partition(Box::new(Partition::new(config)))
        };
        machine.skip(LogIndex(FIRST_INDEX));
        (AppliedMark { index: FIRST_INDEX, term: 1, conf_state: Vec::new() }, machine)
    }

    /// Applies what the log has behind the checkpoint. Entries of which the node did not know whether they were committed count too: others
    /// that are gone may have acknowledged them. Gives how many are left that cannot be applied.
    fn apply_log(&self, group: GroupId, machine: &mut Machine, mark: &mut AppliedMark) -> u64 {
        let Some(reader) = self.reader() else { return 0 };
        let last = reader.last_index(group.0);
        // After an installed snapshot the log is another one.
        let is_older =
            mark.index >= reader.first_index(group.0) && reader.term(group.0, mark.index) != Some(mark.term);
        while mark.index < last && !is_older {
            let next = mark.index + 1;
            let several = reader.entries(group.0, next, last + 1, READ_BYTES).unwrap_or_default();
            let entries = match several.is_empty() {
                // One of them is damaged, perhaps not the first.
                true => reader.entry(group.0, next).ok().flatten().into_iter().collect(),
                false => several,
            };
            if entries.is_empty() {
                break;
            }
            for entry in entries {
                let index = LogIndex(entry.index);
                if entry.entry_type != 0 {
                    machine.skip(index);
                } else if machine.apply(index, (&entry.context, &entry.data), &mut Vec::new()).is_err() {
                    return last - mark.index;
                }
                (mark.index, mark.term) = (entry.index, entry.term);
            }
        }
        if is_older { 0 } else { last.saturating_sub(mark.index) }
    }

    /// Entries that something refers to and that cannot be read.
    fn lost_bodies(&self, group: GroupId, partition: &Partition) -> BTreeSet<LogIndex> {
        let mut lost = BTreeSet::new();
        let mut from = LogIndex(0);
        while let Some(index) = partition.live_from(from) {
            if self.body(group, index).is_none() {
                lost.insert(index);
            }
            from = LogIndex(index.0 + 1);
        }
        lost
    }

    fn wall_time(&self, group: GroupId, time: u64) -> Option<u64> {
        let origin = self.log.as_ref()?.1.groups.get(&group.0)?.clock_origin?;
        u64::try_from(origin.checked_add(i64::try_from(time).ok()?)?).ok()
    }
}

/// Copies a folder with all that is in it.
fn copy(from: &Path, to: &Path) -> Result<(), RemainsError> {
    let failed = |operation, path: &Path| {
        let path = path.to_owned();
        move |source| RemainsError::Io { operation, path, source }
    };
    fs::create_dir(to).map_err(failed("create the folder", to))?;
    let names = match fs::read_dir(from) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        names => names.map_err(failed("read", from))?,
    };
    for name in names {
        let name = name.map_err(failed("read", from))?;
        let (source, target) = (name.path(), to.join(name.file_name()));
        if source.is_dir() {
            copy(&source, &target)?;
        } else {
            fs::copy(&source, &target).map_err(failed("copy", &source))?;
        }
    }
    Ok(())
}

/// Opens the log. Where it is damaged, it ends there.
fn open_log(disk: &Arc<ViewDisk>, damage: &mut Vec<String>) -> Option<(Log, Recovery)> {
    let is_segment = |names: Vec<String>| names.iter().any(|name| name.starts_with("segment-"));
    if !disk.list(LOG).is_ok_and(is_segment) {
        damage.push("its log is gone".to_owned());
    }
    let mut end = (u32::MAX, u64::MAX);
    loop {
        let options = LogOptions {
            directory: LOG.to_owned(),
            bodies_directory: BODIES.to_owned(),
            copies_directory: COPIES.to_owned(),
            spare_segments: 0,
            ..LogOptions::default()
        };
        match Log::open(disk.clone(), options) {
            Ok((log, recovery)) => {
                if !recovery.lost.is_empty() {
                    damage.push(format!("{} entries of the log are damaged", recovery.lost.len()));
                }
                return Some((log, recovery));
            }
            Err(error) => {
                damage.push(chain(&error));
                let OpenError::Corrupt { segment, offset, corruption } = error else { return None };
                // Each cut is before the last one, so that this comes to an end.
                let cut = (segment, offset);
                if cut >= end || end_at(disk, cut, &corruption).is_err() {
                    return None;
                }
                end = cut;
            }
        }
    }
}

/// Leaves out what the log has from a place on.
fn end_at(disk: &ViewDisk, (segment, offset): (u32, u64), corruption: &Corruption) -> io::Result<()> {
    let keeps_begin = matches!(corruption, Corruption::Sealed { .. } | Corruption::Synced { .. });
    for (folder, prefix) in [(LOG, "segment-"), (COPIES, "heads-")] {
        for name in disk.list(folder)? {
            let Some(number) = name.strip_prefix(prefix).and_then(|number| number.parse::<u32>().ok()) else {
                continue;
            };
            let path = format!("{folder}/{name}");
            if number == segment && keeps_begin && folder == LOG {
                let file = disk.open(&path)?;
                let length = file.len()?;
                file.truncate(offset)?;
                file.truncate(length)?;
            } else if number >= segment {
                disk.unlink(&path)?;
            }
        }
    }
    Ok(())
}

/// A data folder that was read.
#[derive(Serialize, Debug)]
pub struct FolderReport {
    /// Where it is.
    pub folder: PathBuf,
    /// Name of its node.
    pub node: String,
    /// What is damaged in it.
    pub damage: Vec<String>,
}
