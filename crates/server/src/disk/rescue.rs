//! `rescue`: a backup of a cluster that has lost its majority, from the data folders that are left.
//!
//! Owns: which folder gives which group, making the groups fit together, the file and the report. Does not: start a node, or change
//! anything in a folder.
//! Invariants: a file of the wanted name is a whole backup that can be restored; whatever is missing in it is in the report, as far as
//! the folders know. Limits: the state of all groups in memory, as on a node that has them.
//! See: docs/decisions/0051-rescue.md, docs/operations/lost-majority.md, docs/formats/backup.md.

mod remains;

use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use quorate_node::machine::Machine;
use quorate_state::fit::Groups;
use quorate_state::{Control, GroupId, LogIndex, Partition, PartitionConfig};
use quorate_storage::AppliedMark;
use quorate_storage::snapshot::{Chunk, Content};
use serde::Serialize;

use crate::disk::backup::format::{BackupEnd, BackupHead, Frame, preamble};
use crate::disk::backup::part::put_all;
use crate::disk::backup::verify::{self, Summary, VerifyError};
use crate::disk::data_dir::random;
use crate::disk::founding::{Founding, hex};
use crate::disk::rescue::remains::{FolderReport, Found, Remains, RemainsError};
use crate::process::clock::unix_ms;
use crate::process::exit::ExitCode;

/// What was put together.
#[derive(Serialize, Debug)]
pub struct Rescued {
    /// What is in the file.
    #[serde(flatten)]
    pub summary: Summary,
    /// What is wrong with the folders themselves.
    pub folders: Vec<FolderReport>,
    /// All groups.
    pub groups: Vec<GroupReport>,
}

/// A group as it is in the file.
#[derive(Serialize, Debug, Default, PartialEq, Eq)]
pub struct GroupReport {
    /// Its number; 0 is control.
    pub group: u32,
    /// Name of the node whose folder it is from; `None` when no folder has it.
    pub node: Option<String>,
    /// The last entry of its log that is in the file.
    pub entry: u64,
    /// When that was written, by the clocks of the cluster, in milliseconds since 1970.
    pub last_at_unix_ms: Option<u64>,
    /// Commands from or to other groups that they know of and this one lacks.
    pub missing_commands: u64,
    /// Entries at the end of its log that are damaged, or behind damage.
    pub unreadable_entries: u64,
    /// Deliveries of messages whose content is damaged.
    pub lost_messages: u64,
}

impl GroupReport {
    /// Whether it has everything, as far as the folders know.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.node.is_some()
            && (self.missing_commands, self.unreadable_entries, self.lost_messages) == (0, 0, 0)
    }
}

/// Nothing could be rescued.
#[derive(Debug, thiserror::Error)]
pub enum RescueError {
    /// A folder cannot be read at all.
    #[error(transparent)]
    Remains(#[from] RemainsError),
    /// Two folders are not of one cluster.
    #[error("{0} and {1} belong to different clusters")]
    Clusters(PathBuf, PathBuf),
    /// No group is left.
    #[error("no group can be read: {0}")]
    Nothing(String),
    /// The file cannot be written.
    #[error("write {file}: {source}")]
    Write {
        /// File.
        file: PathBuf,
        /// Cause.
        source: io::Error,
    },
    /// What was put together is not a backup: a fault of this program.
    #[error("the rescued state cannot be restored: {0}")]
    Unfit(#[from] VerifyError),
    /// The system has no random numbers.
    #[error("generate the backup's identity: the system's random number generator failed")]
    Random,
}

impl RescueError {
    /// What the process is to end with; see docs/operations/exit-codes.md.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            RescueError::Remains(error) => error.exit_code(),
            RescueError::Clusters(..) | RescueError::Random => ExitCode::Unavailable,
            RescueError::Nothing(_) => ExitCode::Corrupt,
            RescueError::Write { .. } => ExitCode::Disk,
            RescueError::Unfit(error) => error.exit_code(),
        }
    }
}

/// Puts a backup together from what is left, into a file that replaces one of this name.
///
/// # Errors
/// Why there is none. No file has the name then that had it not before.
pub fn rescue(folders: &[PathBuf], file: &Path) -> Result<Rescued, RescueError> {
    let scratch = Scratch::new(file)?;
    let mut remains = Vec::new();
    for (place, folder) in folders.iter().enumerate() {
        remains.push(Remains::open(folder, &scratch.0.join(place.to_string()))?);
    }
    let [first, others @ ..] = remains.as_slice() else {
        return Err(RescueError::Nothing("no folder was named".to_owned()));
    };
    let founding = first.founding.clone();
    if let Some(other) = others.iter().find(|other| other.founding.cluster_id() != founding.cluster_id()) {
        return Err(RescueError::Clusters(first.folder.clone(), other.folder.clone()));
    }
    let mut cluster = Cluster::put_together(&remains, &founding)?;
    let (partial, mut written) = (scratch.0.join("backup"), Written::default());
    let failed = |source| RescueError::Write { file: file.to_owned(), source };
    cluster.write(&partial, &founding, &mut written)?;
    let (_, summary) = verify::verify(&partial)?;
    fs::rename(&partial, file).map_err(failed)?;
    let above = file.parent().filter(|above| !above.as_os_str().is_empty()).unwrap_or(Path::new("."));
    File::open(above).and_then(|above| above.sync_all()).map_err(failed)?;
    let groups = cluster.reports.into_values().collect();
    let folders = remains.into_iter().map(Remains::report).collect();
    Ok(Rescued { summary, folders, groups })
}

/// A folder beside the wanted file, on the same file system. It is gone when this is dropped.
struct Scratch(PathBuf);

impl Scratch {
    fn new(file: &Path) -> Result<Scratch, RescueError> {
        let mut name = file.file_name().unwrap_or_default().to_owned();
        name.push(".partial");
        let folder = file.with_file_name(name);
        let made = match fs::remove_dir_all(&folder) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => fs::create_dir(&folder),
        };
        made.map_err(|source| RescueError::Write { file: folder.clone(), source })?;
        Ok(Scratch(folder))
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.0) {
            tracing::warn!(folder = %self.0.display(), %error, "the rescue's working folder was left behind: remove it");
        }
    }
}

/// All groups, with where their messages are.
struct Cluster<'a> {
    groups: Groups,
    from: BTreeMap<GroupId, &'a Remains>,
    marks: BTreeMap<GroupId, AppliedMark>,
    reports: BTreeMap<GroupId, GroupReport>,
}

impl<'a> Cluster<'a> {
    fn put_together(remains: &'a [Remains], founding: &Founding) -> Result<Cluster<'a>, RescueError> {
        let (config, partition) = (founding.cluster_config(), founding.settings().partition_config());
        let (mut from, mut marks, mut reports) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let (mut control, mut partitions, mut refused) = (None, BTreeMap::new(), Vec::new());
        for group in (0..=config.partitions).map(GroupId) {
            let mut report = GroupReport { group: group.0, ..GroupReport::default() };
            // The furthest one that can be read.
            let mut places: Vec<_> =
                remains.iter().filter_map(|folder| Some((folder.position(group)?, folder))).collect();
            places.sort_by_key(|place| std::cmp::Reverse(place.0));
            for (_, folder) in places {
                match folder.load(group, &config, &partition) {
                    Err(why) => refused.push(format!("{}: {why}", folder.folder.display())),
                    Ok(Found { machine, mark, unreadable_entries, lost_messages, last_at_unix_ms }) => {
                        report.node = Some(folder.node.clone());
                        report.entry = mark.index;
                        report.last_at_unix_ms = last_at_unix_ms;
                        (report.unreadable_entries, report.lost_messages) =
                            (unreadable_entries, lost_messages);
                        from.insert(group, folder);
                        marks.insert(group, mark);
                        match machine {
                            Machine::Control(found) => control = Some(*found),
                            Machine::Partition(found) => {
                                partitions.insert(group, *found);
                            }
                        }
                        break;
                    }
                }
            }
            reports.insert(group, report);
        }
        if from.is_empty() {
            let damaged =
                remains.iter().flat_map(|folder| folder.damage.iter().map(move |damage| (folder, damage)));
            refused.extend(damaged.map(|(folder, damage)| format!("{}: {damage}", folder.folder.display())));
            return Err(RescueError::Nothing(refused.join("; ")));
        }
        // What nobody has begins empty.
        for group in (1..=config.partitions).map(GroupId) {
            let empty = PartitionConfig { group, partitions: config.partitions, ..partition.clone() };
            partitions.entry(group).or_insert_with(|| Partition::new(empty));
        }
        let control =
            control.unwrap_or_else(|| Control::bootstrap(config, &[]).at_level(quorate_state::LEVEL));
        let mut groups = Groups { control, partitions };
        for (group, missing) in groups.fit() {
            reports.entry(group).and_modify(|report| report.missing_commands = missing);
        }
        Ok(Cluster { groups, from, marks, reports })
    }

    /// Writes the backup file.
    fn write(&mut self, file: &Path, founding: &Founding, written: &mut Written) -> Result<(), RescueError> {
        let failed = |source| RescueError::Write { file: file.to_owned(), source };
        let number: [u8; 8] = random().map_err(|_| RescueError::Random)?;
        let newest = self.reports.values().filter_map(|report| report.last_at_unix_ms).max();
        let head = BackupHead {
            backup: hex(&number),
            cluster: founding.settings().cluster().to_owned(),
            cluster_id: hex(&founding.cluster_id()),
            program: env!("CARGO_PKG_VERSION").to_owned(),
            level: self.groups.control.level(),
            taken_at_unix_ms: newest.unwrap_or_else(unix_ms),
            settings: founding.settings().clone(),
        };
        let created =
            OpenOptions::new().write(true).create_new(true).mode(0o600).open(file).map_err(failed)?;
        let mut output = BufWriter::new(created);
        written.put(&mut output, &preamble()).map_err(failed)?;
        written.put(&mut output, &Frame::Head(head).encode()).map_err(failed)?;
        let machines = std::mem::take(&mut self.groups.partitions).into_values();
        let machines = machines.map(|partition| Machine::Partition(Box::new(partition)));
        let control = Machine::Control(Box::new(self.groups.control.clone()));
        for (number, machine) in (0..).zip(std::iter::once(control).chain(machines)) {
            let group = GroupId(number);
            self.write_group(group, &machine, written, &mut output).map_err(failed)?;
        }
        let end = BackupEnd {
            groups: u32::try_from(self.reports.len()).unwrap_or(u32::MAX),
            bodies: written.bodies,
            records: written.records,
            bytes: written.bytes,
            error: None,
        };
        written.put(&mut output, &Frame::End(end).encode()).map_err(failed)?;
        let output = output.into_inner().map_err(io::IntoInnerError::into_error);
        output.and_then(|file| file.sync_all()).map_err(failed)
    }

    fn write_group(
        &self,
        group: GroupId,
        machine: &Machine,
        written: &mut Written,
        output: &mut impl Write,
    ) -> io::Result<()> {
        let mark = self.marks.get(&group).cloned();
        let mark = mark.unwrap_or_else(|| AppliedMark { index: 1, term: 1, conf_state: Vec::new() });
        let records: Vec<(Bytes, Bytes)> = match machine {
            Machine::Control(control) => owned(control.records()),
            Machine::Partition(partition) => owned(partition.records()),
        };
        let body = |index: LogIndex| {
            let body = self.from.get(&group).and_then(|folder| folder.body(group, index));
            body.ok_or_else(|| io::Error::other(format!("entry {index} of group {group} has disappeared")))
        };
        let mut number = 0;
        put_all(machine, mark, records, body, |content| {
            if let Content::End { bodies, records, .. } = &content {
                written.bodies += bodies;
                written.records += records;
            }
            let chunk = Chunk { group: group.0, number, content };
            number += 1;
            written.put(output, &Frame::Chunk(chunk.encode()).encode())
        })
    }
}

fn owned(records: impl Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Vec<(Bytes, Bytes)> {
    records.map(|(key, value)| (key.into(), value.into())).collect()
}

/// What is in the file so far.
#[derive(Default)]
struct Written {
    bytes: u64,
    bodies: u64,
    records: u64,
}

impl Written {
    fn put(&mut self, output: &mut impl Write, piece: &[u8]) -> io::Result<()> {
        self.bytes += piece.len() as u64;
        output.write_all(piece)
    }
}
