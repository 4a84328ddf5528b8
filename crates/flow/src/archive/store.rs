//! An object store, and the few things that an archive asks of it.
//!
//! Owns: the client, its secrets, and the words for its errors. Does not: know what an object holds.
//! Invariants: a write is durable when it returns, also in a folder; no error quotes a secret or the query of a URL.
//! Limits: `CONNECT_WAIT_MAX`, `REQUEST_WAIT_MAX`, `REQUEST_RETRIES_MAX`, `OBJECT_BYTES_MAX`.

use std::error::Error as _;
use std::sync::Arc;

use bytes::Bytes;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ClientOptions, Error, GetOptions, ObjectStore, ObjectStoreExt, PutMode, RetryConfig};

use super::Fault;
use super::limits::{CONNECT_WAIT_MAX, OBJECT_BYTES_MAX, REQUEST_RETRIES_MAX, REQUEST_WAIT_MAX};
use crate::definition::Secret;
use crate::definition::archive::{Archive, Place};

/// The place that an archive's URL names. Paths are relative to it.
#[derive(Clone)]
pub struct Store {
    client: Arc<dyn ObjectStore>,
    prefix: String,
    url: String,
}

impl Store {
    /// Reads the secrets. It connects to nothing.
    ///
    /// # Errors
    /// A secret is missing, or a folder is not there.
    pub fn open(archive: &Archive) -> Result<Store, Fault> {
        let unfit = |error: Error| Fault::Lasting(format!("cannot use {}: {}", archive.url, words(&error)));
        let endpoint = archive.endpoint.as_ref();
        let options = ClientOptions::new()
            .with_connect_timeout(CONNECT_WAIT_MAX)
            .with_timeout(REQUEST_WAIT_MAX)
            .with_allow_http(endpoint.is_some_and(|endpoint| endpoint.starts_with("http://")));
        let retry = RetryConfig {
            max_retries: REQUEST_RETRIES_MAX,
            retry_timeout: REQUEST_WAIT_MAX,
            ..RetryConfig::default()
        };
        let client: Arc<dyn ObjectStore> = match &archive.place {
            Place::S3 { bucket, region, key } => {
                let mut builder = match key {
                    Some((id, key)) => AmazonS3Builder::new()
                        .with_access_key_id(read(id)?)
                        .with_secret_access_key(read(key)?),
                    None => AmazonS3Builder::from_env(),
                };
                builder = region.iter().fold(builder, AmazonS3Builder::with_region);
                builder = endpoint.into_iter().fold(builder, AmazonS3Builder::with_endpoint);
                let builder = builder.with_bucket_name(bucket).with_client_options(options).with_retry(retry);
                Arc::new(builder.build().map_err(unfit)?)
            }
            Place::Azure { account, container, key } => {
                let mut builder = match key {
                    Some(key) => MicrosoftAzureBuilder::new().with_access_key(read(key)?),
                    None => MicrosoftAzureBuilder::from_env(),
                };
                builder = endpoint.cloned().into_iter().fold(builder, MicrosoftAzureBuilder::with_endpoint);
                let builder = builder.with_account(account).with_container_name(container);
                Arc::new(builder.with_client_options(options).with_retry(retry).build().map_err(unfit)?)
            }
            // It is not created: that would hide a mount that has failed.
            Place::Folder(folder) if !folder.is_dir() => {
                let mend = "create or mount it, as the same folder for every worker";
                return Err(Fault::Lasting(format!(
                    "the folder {} does not exist; {mend}",
                    folder.display()
                )));
            }
            Place::Folder(folder) => {
                let files = LocalFileSystem::new_with_prefix(folder).map_err(unfit)?;
                Arc::new(files.with_fsync(true).with_automatic_cleanup(true))
            }
        };
        Ok(Store { client, prefix: archive.prefix.clone(), url: archive.url.clone() })
    }

    #[cfg(test)]
    pub(super) fn in_memory() -> Store {
        let client = Arc::new(object_store::memory::InMemory::new());
        Store { client, prefix: String::new(), url: "memory:".to_owned() }
    }

    /// The URL of a path, for people.
    pub fn place(&self, path: &str) -> String {
        format!("{}/{path}", self.url)
    }

    /// Writes an object unless it is there. Returns whether it has.
    pub(super) async fn create(&self, path: &str, bytes: Vec<u8>) -> Result<bool, Fault> {
        match self.client.put_opts(&self.path(path), bytes.into(), PutMode::Create.into()).await {
            Ok(_) => Ok(true),
            Err(Error::AlreadyExists { .. }) => Ok(false),
            Err(error) => Err(self.fault("write", path, &error)),
        }
    }

    pub(super) async fn replace(&self, path: &str, bytes: Vec<u8>) -> Result<(), Fault> {
        let put = self.client.put(&self.path(path), bytes.into()).await;
        put.map(drop).map_err(|error| self.fault("write", path, &error))
    }

    /// An object, or up to so many of its first bytes. `None` if it is not there.
    pub(super) async fn read(&self, path: &str, start: Option<u64>) -> Result<Option<Bytes>, Fault> {
        let options = GetOptions { range: start.map(|bytes| (0..bytes).into()), ..GetOptions::default() };
        match self.client.get_opts(&self.path(path), options).await {
            Ok(found) if found.meta.size > OBJECT_BYTES_MAX => {
                Err(Fault::Damaged { place: self.place(path), why: "it is too large".to_owned() })
            }
            Ok(found) => found.bytes().await.map(Some).map_err(|error| self.fault("read", path, &error)),
            Err(Error::NotFound { .. }) => Ok(None),
            // Stores refuse any range of an empty object.
            Err(_)
                if start.is_some()
                    && self.client.head(&self.path(path)).await.is_ok_and(|it| it.size == 0) =>
            {
                Ok(Some(Bytes::new()))
            }
            Err(error) => Err(self.fault("read", path, &error)),
        }
    }

    /// The names of the objects and folders in a folder, sorted.
    pub(super) async fn list(&self, folder: &str) -> Result<Vec<String>, Fault> {
        let listed = self.client.list_with_delimiter(Some(&self.path(folder))).await;
        let listed = listed.map_err(|error| self.fault("list", folder, &error))?;
        let paths = listed.objects.iter().map(|object| &object.location).chain(&listed.common_prefixes);
        let mut names: Vec<String> = paths.filter_map(Path::filename).map(str::to_owned).collect();
        names.sort_unstable();
        Ok(names)
    }

    pub(super) async fn delete(&self, path: &str) -> Result<(), Fault> {
        match self.client.delete(&self.path(path)).await {
            Ok(()) | Err(Error::NotFound { .. }) => Ok(()),
            Err(error) => Err(self.fault("delete", path, &error)),
        }
    }

    fn path(&self, path: &str) -> Path {
        Path::from(format!("{}/{path}", self.prefix))
    }

    fn fault(&self, verb: &str, path: &str, error: &Error) -> Fault {
        let told = format!("cannot {verb} {}: {}", self.place(path), words(error));
        match error {
            Error::PermissionDenied { .. } | Error::Unauthenticated { .. } => {
                Fault::Lasting(format!("{told}; check the archive's key and its rights"))
            }
            Error::NotFound { .. } => Fault::Lasting(format!("{told}; create the bucket or container")),
            Error::NotSupported { .. } | Error::NotImplemented { .. } | Error::InvalidPath { .. } => {
                Fault::Lasting(told)
            }
            _ => Fault::Passing(told),
        }
    }
}

fn read(secret: &Secret) -> Result<String, Fault> {
    secret.read().map_err(|why| Fault::Lasting(format!("cannot read the archive's key in {secret}: {why}")))
}

/// The innermost cause. The outer ones repeat it with the request's URL, whose query may be a signature, and a store's answer may
/// repeat the request. Of an answer, only the status and the store's code are kept.
fn words(error: &Error) -> String {
    let innermost = std::iter::successors(error.source(), |cause| (*cause).source()).last();
    let text = innermost.map_or_else(|| error.to_string(), ToString::to_string);
    let code = text.split_once("<Code>").and_then(|(_, rest)| rest.split_once('<')).map(|(code, _)| code);
    let said =
        text.split(['<', '?', '\n']).next().unwrap_or_default().trim_end_matches([':', ' ', '\u{feff}']);
    code.map_or_else(|| said.to_owned(), |code| format!("{said} ({code})"))
}
