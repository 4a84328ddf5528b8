//! The objects of one flow in one history: `FLOW/HISTORY/MILLIONS/THOUSANDS/START-NUMBER.jsonl.gz`, and their manifest.
//!
//! Owns: these names, and finding an object by its number. Does not: decide what an object holds.
//! Invariants: no request lists more than a folder, so nothing here gets slower as an archive grows. Limits: `FOLDER_ENTRIES`.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;

use super::limits::{FOLDER_ENTRIES, HEADER_BYTES_MAX};
use super::object::{self, Header, spelled};
use super::{Fault, Store};
use crate::message::Message;
use crate::position::{History, Position};

/// The format that this program writes, and the newest that it reads.
const VERSION: u32 = 1;

const ENDING: &str = ".jsonl.gz";

/// What a shelf says of itself.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Manifest {
    /// The format of the shelf.
    pub version: u32,
    /// The partition in which its positions count.
    pub partition: u32,
    /// The number of its first object. Earlier ones were pruned.
    pub first: u64,
    /// It has the flow's messages after this position.
    #[serde(with = "spelled")]
    pub after: Position,
}

/// One flow's objects in one history.
#[derive(Clone)]
pub struct Shelf {
    store: Store,
    path: String,
    /// The folder that was listed last, and its names.
    listed: (String, Arc<[String]>),
}

impl Shelf {
    /// It need not exist.
    pub fn new(store: &Store, flow: &str, history: History) -> Shelf {
        Shelf { store: store.clone(), path: format!("{flow}/{history}"), listed: Default::default() }
    }

    /// The histories of which a store has messages of a flow.
    ///
    /// # Errors
    /// The store's.
    pub async fn histories(store: &Store, flow: &str) -> Result<Vec<History>, Fault> {
        Ok(store.list(flow).await?.iter().filter_map(|name| name.parse().ok()).collect())
    }

    /// Its URL.
    pub fn place(&self) -> String {
        self.store.place(&self.path)
    }

    /// `None` if the shelf was not begun.
    ///
    /// # Errors
    /// The store's; or the manifest is invalid, or of a newer version.
    pub async fn manifest(&self) -> Result<Option<Manifest>, Fault> {
        let Some(bytes) = self.store.read(&self.manifest_path(), None).await? else { return Ok(None) };
        let unfit =
            |why: String| Fault::Lasting(format!("{} {why}", self.store.place(&self.manifest_path())));
        let invalid = |error| unfit(format!("is not a manifest: {error}; restore it"));
        let document: serde_json::Value = serde_json::from_slice(&bytes).map_err(invalid)?;
        match document.get("version").and_then(serde_json::Value::as_u64) {
            Some(version) if version > VERSION.into() => Err(unfit(format!(
                "has version {version}, and this program reads {VERSION}; use a newer Quorate"
            ))),
            _ => serde_json::from_value(document).map(Some).map_err(invalid),
        }
    }

    /// Its manifest, which is written first if there is none.
    pub(super) async fn begin(&self, partition: u32, after: Position) -> Result<Manifest, Fault> {
        if let Some(manifest) = self.manifest().await? {
            return Ok(manifest);
        }
        let probe = format!("{}/probe", self.path);
        self.store.create(&probe, Vec::new()).await?;
        if self.store.create(&probe, Vec::new()).await? {
            let mend = "an archive needs a store that honours `If-None-Match: *`";
            return Err(Fault::Lasting(format!("{} lets an object be created twice; {mend}", self.place())));
        }
        self.store
            .create(&self.manifest_path(), text(&Manifest { version: VERSION, partition, first: 0, after }))
            .await?;
        self.manifest()
            .await?
            .ok_or_else(|| Fault::Passing(format!("{} has lost its manifest", self.place())))
    }

    pub(super) async fn replace_manifest(&self, manifest: &Manifest) -> Result<(), Fault> {
        self.store.replace(&self.manifest_path(), text(manifest)).await
    }

    /// Where a command that works through the shelf continues; 0 if it has not begun.
    ///
    /// # Errors
    /// The store's; or the bookmark is not a number.
    pub async fn bookmark(&self, name: &str) -> Result<u64, Fault> {
        let path = format!("{}/{name}", self.path);
        let Some(bytes) = self.store.read(&path, None).await? else { return Ok(0) };
        let invalid = |_| {
            Fault::Lasting(format!("{} is not a number; delete it to start over", self.store.place(&path)))
        };
        serde_json::from_slice(&bytes).map_err(invalid)
    }

    /// Notes where that command continues.
    ///
    /// # Errors
    /// The store's.
    pub async fn set_bookmark(&self, name: &str, number: u64) -> Result<(), Fault> {
        self.store.replace(&format!("{}/{name}", self.path), format!("{number}\n").into()).await
    }

    /// The number of its last object.
    ///
    /// # Errors
    /// The store's.
    pub async fn last(&self) -> Result<Option<u64>, Fault> {
        self.outermost(true).await
    }

    /// The number of the oldest object that is there, whatever the manifest says.
    pub(super) async fn oldest(&self) -> Result<Option<u64>, Fault> {
        self.outermost(false).await
    }

    /// The header of an object.
    ///
    /// # Errors
    /// The store's; or the object is missing or damaged.
    pub async fn header(&mut self, number: u64) -> Result<Header, Fault> {
        let path = self.locate(number).await?;
        let bytes =
            self.store.read(&path, Some(HEADER_BYTES_MAX)).await?.ok_or_else(|| self.missing(number))?;
        let (header, _) = object::header(&bytes).map_err(|why| self.damaged(&path, why))?;
        self.check_number(&header, number, &path)?;
        Ok(header)
    }

    /// A whole object, checked.
    ///
    /// # Errors
    /// As for [`Shelf::header`].
    pub async fn read(&mut self, number: u64) -> Result<(Header, Vec<Message>), Fault> {
        let path = self.locate(number).await?;
        let bytes = self.store.read(&path, None).await?.ok_or_else(|| self.missing(number))?;
        let decoded = spawn_blocking(move || object::decode(&bytes)).await;
        let decoded = decoded.map_err(|error| Fault::Passing(error.to_string()))?;
        let (header, messages) = decoded.map_err(|why| self.damaged(&path, why))?;
        self.check_number(&header, number, &path)?;
        Ok((header, messages))
    }

    /// Writes the object that follows `before`, unless there is one. Returns whether it has.
    pub(super) async fn create(&self, before: Option<&Header>, bytes: Vec<u8>) -> Result<bool, Fault> {
        let (number, start) = before.map_or((0, Position::START), |it| (it.number + 1, it.last.successor()));
        self.store.create(&format!("{}/{start}-{number:012}{ENDING}", self.folder(number)), bytes).await
    }

    /// Removes an object, if it is there.
    pub(super) async fn delete(&mut self, number: u64) -> Result<(), Fault> {
        match self.locate(number).await {
            Err(Fault::Missing { .. }) => Ok(()),
            path => self.store.delete(&path?).await,
        }
    }

    async fn outermost(&self, is_last: bool) -> Result<Option<u64>, Fault> {
        let folders = async |path: &str| {
            let mut names = self.store.list(path).await?;
            names.retain(|name| name.bytes().all(|byte| byte.is_ascii_digit()));
            if is_last {
                names.reverse();
            }
            Ok::<Vec<String>, Fault>(names.iter().map(|name| format!("{path}/{name}")).collect())
        };
        // In a file system a folder may be empty.
        for millions in folders(&self.path).await? {
            for thousands in folders(&millions).await? {
                let names = self.store.list(&thousands).await?;
                let numbers = names.iter().filter_map(|name| number_in(name));
                if let Some(number) = if is_last { numbers.max() } else { numbers.min() } {
                    return Ok(Some(number));
                }
            }
        }
        Ok(None)
    }

    async fn locate(&mut self, number: u64) -> Result<String, Fault> {
        let folder = self.folder(number);
        let find = |names: &[String]| {
            names.iter().find(|name| number_in(name) == Some(number)).map(|name| format!("{folder}/{name}"))
        };
        if let Some(path) = find(&self.listed.1).filter(|_| self.listed.0 == folder) {
            return Ok(path);
        }
        self.listed = (folder.clone(), self.store.list(&folder).await?.into());
        find(&self.listed.1).ok_or_else(|| self.missing(number))
    }

    fn folder(&self, number: u64) -> String {
        let thousands = number / FOLDER_ENTRIES;
        format!("{}/{:06}/{:03}", self.path, thousands / FOLDER_ENTRIES, thousands % FOLDER_ENTRIES)
    }

    fn manifest_path(&self) -> String {
        format!("{}/manifest.json", self.path)
    }

    fn check_number(&self, header: &Header, number: u64, path: &str) -> Result<(), Fault> {
        if header.number == number {
            return Ok(());
        }
        Err(self.damaged(path, format!("its header says that it is object number {}", header.number)))
    }

    fn missing(&self, number: u64) -> Fault {
        Fault::Missing { place: self.store.place(&self.folder(number)), number }
    }

    fn damaged(&self, path: &str, why: String) -> Fault {
        Fault::Damaged { place: self.store.place(path), why }
    }
}

fn number_in(name: &str) -> Option<u64> {
    name.strip_suffix(ENDING)?.split_once('-')?.1.parse().ok()
}

fn text(manifest: &Manifest) -> Vec<u8> {
    let mut text = serde_json::to_vec(manifest).expect("a manifest has only strings and numbers");
    text.push(b'\n');
    text
}
