//! An object store of a test's own: moto, which stands in for S3, or Azurite, which stands in for Azure Blob Storage.
//!
//! Owns: its process, its key, and one bucket or container named `plant`. Invariants: it listens on loopback only, sends no telemetry,
//! and ends with its value. A definition that it writes always names a key, so no client looks for one at a cloud's metadata address.

use std::fs::{self, File};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};
use aws_lc_rs::hmac;
use data_encoding::BASE64;

use super::folder::write_secret;
use super::{Folder, PASSWORD, process};
use crate::wait_for;

const ACCOUNT: &str = "plantstore";

/// Which service is stood in for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StoreKind {
    /// By moto.
    S3,
    /// By Azurite.
    Azure,
}

/// A running stand-in.
pub struct ObjectStore {
    kind: StoreKind,
    child: Child,
    folder: Folder,
}

impl ObjectStore {
    /// `None`, and a line that says "skipped", if the stand-in is not installed.
    ///
    /// # Errors
    /// When it does not start.
    pub fn start(test: &str, kind: StoreKind) -> Result<Option<ObjectStore>> {
        let usual = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../target/stores");
        let program = std::env::var_os("QUORATE_STORES").map_or(usual, PathBuf::from).join(match kind {
            StoreKind::S3 => "moto/bin/moto_server",
            StoreKind::Azure => "node_modules/.bin/azurite-blob",
        });
        if !program.exists() {
            eprintln!(
                "{test}: skipped, {kind:?} has no stand-in; run crates/tests/stores/install target/stores"
            );
            return Ok(None);
        }
        let (folder, key) = (Folder::new(test, "store")?, BASE64.encode(PASSWORD.as_bytes()));
        write_secret(&folder.path.join("key"), &key)?;
        write_secret(&folder.path.join("key-id"), ACCOUNT)?;
        let (mut command, port) = (Command::new(program), folder.port.to_string());
        match kind {
            StoreKind::S3 => command.args(["-H", "127.0.0.1", "-p", &port]),
            StoreKind::Azure => command
                .args(["--blobHost", "127.0.0.1", "--blobPort", &port])
                .args(["--skipApiVersionCheck", "--disableTelemetry", "--inMemoryPersistence"])
                .env("AZURITE_ACCOUNTS", format!("{ACCOUNT}:{key}")),
        };
        let log = File::create(folder.path.join("log"))?;
        command.current_dir(&folder.path).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let store = ObjectStore { kind, child: command.spawn().context("start the store")?, folder };
        wait_for("the store to listen", || TcpStream::connect(("127.0.0.1", store.folder.port)).ok())
            .with_context(|| fs::read_to_string(store.folder.path.join("log")).unwrap_or_default())?;
        store.create_bucket()?;
        Ok(Some(store))
    }

    /// The line `archive = { ... }` of a flow that archives here.
    pub fn archive(&self) -> String {
        let files = self.folder.path.display();
        let place = match self.kind {
            StoreKind::S3 => format!(r#"url = "s3://plant/hall", key_id = "file:{files}/key-id""#),
            StoreKind::Azure => format!(r#"url = "azure://plant/hall", account = "{ACCOUNT}""#),
        };
        format!(r#"archive = {{ {place}, key = "file:{files}/key", endpoint = "{}" }}"#, self.endpoint())
    }

    /// Its port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.folder.port
    }

    /// Sends it a signal by name, such as `STOP` or `CONT`.
    ///
    /// # Errors
    /// When it does not run.
    pub fn signal(&self, signal: &str) -> Result<()> {
        process::signal(self.child.id(), signal)
    }

    fn endpoint(&self) -> String {
        let account = if self.kind == StoreKind::Azure { format!("/{ACCOUNT}") } else { String::new() };
        format!("http://127.0.0.1:{}{account}", self.folder.port)
    }

    fn create_bucket(&self) -> Result<()> {
        let (mut curl, mut url) = (Command::new("curl"), format!("{}/plant", self.endpoint()));
        if self.kind == StoreKind::Azure {
            // Azurite does not compare the date with its clock.
            let headers = ["x-ms-date:Thu, 01 Jan 2026 00:00:00 GMT", "x-ms-version:2023-11-03"];
            let resource = format!("/{ACCOUNT}/{ACCOUNT}/plant\nrestype:container");
            let signed = format!("PUT{}{}\n{resource}", "\n".repeat(12), headers.join("\n"));
            let signature =
                hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, PASSWORD.as_bytes()), signed.as_bytes());
            curl.args(headers.iter().flat_map(|header| ["-H", header]));
            curl.args([
                "-H",
                &format!("Authorization: SharedKey {ACCOUNT}:{}", BASE64.encode(signature.as_ref())),
            ]);
            url.push_str("?restype=container");
        }
        let output =
            curl.args(["-fsS", "--noproxy", "*", "-X", "PUT", &url]).output().context("start curl")?;
        ensure!(output.status.success(), "create the bucket: {}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }
}

impl Drop for ObjectStore {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
