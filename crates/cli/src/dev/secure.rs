//! `quorate dev --secure`: an administrator's token, a role, a user and the mode `enforce`.
//!
//! Owns: the files with the secrets. Does not: use anything but the admin API that an operator would use.
//! Invariants: each step is skipped if its result exists, so a second start keeps the secrets and any changed rules. Only the
//! files' owner can read them.

use std::fs;
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use anyhow::Context;
use data_encoding::HEXLOWER;
use quorate_api::definitions::{DefinitionsChange, Mode, SETTINGS};
use quorate_api::tokens::{AdminRole, NewToken, TokenRequest};
use quorate_api::users::{Rotated, Rotation, Secret};
use quorate_server::access::logins::random;
use serde::Serialize;
use serde_json::json;

use crate::access::{store, user};
use crate::exit::Outcome;
use crate::http;

/// The name of the token, the role and the user.
pub const NAME: &str = "dev";

/// The topics that the role allows.
pub const FILTER: &str = "hello/#";

/// Where the secrets of a secured cluster are.
#[derive(Serialize)]
pub struct Secrets {
    /// The user's name.
    pub user: &'static str,
    /// The user's generated secret.
    pub password_file: PathBuf,
    /// The administrator's token.
    pub token_file: PathBuf,
}

impl Secrets {
    /// The files in a cluster's directory, whether or not they exist.
    pub fn in_dir(dir: &Path) -> Secrets {
        Secrets { user: NAME, password_file: dir.join("dev.secret"), token_file: dir.join("admin.token") }
    }

    /// Whether an earlier start has secured the cluster.
    pub fn exist(&self) -> bool {
        self.token_file.exists() && self.password_file.exists()
    }

    /// Removes the secrets of an earlier cluster.
    pub fn remove(&self) -> anyhow::Result<()> {
        for file in [&self.token_file, &self.password_file].into_iter().filter(|file| file.exists()) {
            fs::remove_file(file).with_context(|| format!("remove {}", file.display()))?;
        }
        Ok(())
    }

    /// Adds whatever the cluster lacks, and switches `enforce` on.
    pub async fn establish(&self, admin: &str) -> Outcome {
        if !self.token_file.exists() {
            let request =
                TokenRequest { name: NAME.to_owned(), role: AdminRole::Admin, until: None, replace: true };
            let new: NewToken = store::post(admin, "/v1/tokens", &request).await?;
            write(&self.token_file, &new.token)?;
        }
        http::use_token_file(Some(self.token_file.clone()))?;
        let rules = [format!("allow publish {FILTER}"), format!("allow subscribe {FILTER}")];
        let mut definitions = vec![store::definition("policy", SETTINGS, json!({ "mode": Mode::Enforce }))];
        for (kind, document) in [("role", json!({ "rules": rules })), ("user", json!({ "roles": [NAME] }))] {
            if store::read_one(admin, kind, NAME).await?.definitions.is_empty() {
                definitions.push(store::definition(kind, NAME, document));
            }
        }
        let is_new = definitions.iter().any(|definition| definition.kind == "user");
        store::change(
            admin,
            &DefinitionsChange { definitions, ..DefinitionsChange::default() },
            store::NOWHERE,
        )
        .await?;
        if is_new || !self.password_file.exists() {
            let path = format!("{}/rotate", user::path(NAME));
            let rotated: Rotated = store::post(admin, &path, &Rotation::default()).await?;
            let Secret(secret) = rotated.secret.context("the node did not generate a secret")?;
            write(&self.password_file, &secret)?;
        }
        Ok(())
    }
}

/// Makes the key for stored passwords, unless the file exists.
pub fn ensure_key(file: &Path) -> anyhow::Result<()> {
    if file.exists() { Ok(()) } else { write(file, &HEXLOWER.encode(&random::<32>())) }
}

fn write(file: &Path, secret: &str) -> anyhow::Result<()> {
    let opened = fs::OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(file);
    opened
        .and_then(|mut opened| writeln!(opened, "{secret}"))
        .with_context(|| format!("write {}", file.display()))
}
