//! Passwords from files, and the login of the load commands.
//!
//! Owns: `--password-file`, including the prompt on a terminal. Does not: take a password from an argument.
//! Invariants: no error and no `Debug` output contains a password, or the name of its file: it may be the password itself.

use std::fs::File;
use std::io::{self, IsTerminal};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use clap::Args;
use quorate_codec::{Connect, ProtocolVersion, ReasonCode, Text};
use quorate_config::definitions::{PasswordError, read_password};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use crate::exit::{Failure, Outcome};

/// The login that all clients of a run share.
#[derive(Args, Debug, Clone)]
pub struct LoginFlags {
    /// User name of all clients
    #[arg(long, short, value_name = "NAME")]
    username: Option<String>,
    /// File containing their password or token; - for standard input
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
}

/// A user name and a password, as CONNECT carries them.
#[derive(Clone)]
pub struct Login {
    version: ProtocolVersion,
    username: Option<Text>,
    password: Option<Bytes>,
}

impl LoginFlags {
    /// Reads the password.
    pub fn load(&self, version: ProtocolVersion) -> Outcome<Login> {
        if self.password_file.is_some() && self.username.is_none() && version != ProtocolVersion::V5 {
            return Err(Failure::usage("in MQTT 3, a password requires a user name").hint("add --username"));
        }
        let username =
            self.username.as_deref().map(quorate_client::text).transpose().map_err(Failure::usage)?;
        let password = self.password_file.as_deref().map(password_from).transpose()?;
        Ok(Login { version, username, password: password.map(Bytes::from) })
    }
}

impl Login {
    /// The CONNECT of one client.
    pub fn connect(&self, client_id: Text) -> Connect {
        let (username, password) = (self.username.clone(), self.password.clone());
        Connect { username, password, ..Connect::new(self.version, client_id) }
    }
}

/// What to do about a CONNACK that access control may have caused.
pub fn refusal_hint(reason: ReasonCode) -> Option<&'static str> {
    matches!(reason, ReasonCode::BAD_USER_NAME_OR_PASSWORD | ReasonCode::NOT_AUTHORIZED | ReasonCode::BANNED)
        .then_some(
            "check --username and --password-file; `quorate policy report` shows why a client was refused",
        )
}

/// Reads the password that `--password-file` names. For `-` on a terminal, it asks without an echo.
pub fn password_from(file: &Path) -> Outcome<String> {
    let password = if file != Path::new("-") {
        File::open(file).map_err(PasswordError::Unreadable).and_then(read_password)
    } else if io::stdin().is_terminal() {
        prompt().map_err(PasswordError::Unreadable).and_then(|line| read_password(line.as_bytes()))
    } else {
        read_password(io::stdin())
    };
    let password =
        password.map_err(|error| Failure::usage(format!("--password-file: {error}")).hint(error.hint()))?;
    if password.trim() != password {
        eprintln!("warning: the password begins or ends with white space, which counts as part of it");
    }
    Ok(password)
}

fn prompt() -> io::Result<String> {
    let terminal = io::stdin();
    let before = tcgetattr(&terminal)?;
    let mut silent = before.clone();
    silent.local_modes.remove(LocalModes::ECHO);
    silent.local_modes.insert(LocalModes::ECHONL);
    tcsetattr(&terminal, OptionalActions::Now, &silent)?;
    eprint!("Password: ");
    let mut line = String::new();
    let read = terminal.read_line(&mut line);
    tcsetattr(&terminal, OptionalActions::Now, &before)?;
    read.map(|_| line)
}
