//! How the program ends: exit codes, and the failure type that every command returns.
//!
//! Owns: the meaning of each exit code and its place in `--help`.
//! Does not: print; `main` prints a failure once.
//! Invariants: a code keeps its meaning over all commands.

use std::process::ExitCode;

/// The table shown at the end of `quorate --help`.
pub const EXIT_CODES_HELP: &str = "\
Exit codes:
  0    success
  1    the operation failed, or verify found a violation
  2    invalid usage or configuration
  3    the broker or admin address is unreachable
  4    doctor found errors
  27   sub, rr: the -W timeout expired
  130  interrupted
If the broker refuses pub, sub or rr, the exit code is the CONNACK code: 1 to 5 in MQTT 3, 128 or above in MQTT 5. \
serve, restore and rescue list their own exit codes in their --help.";

/// Why a command did not succeed, as the operating system sees it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Exit {
    /// A broken promise, or an operation that failed.
    Failed,
    /// Wrong usage or configuration.
    Usage,
    /// Broker or admin address cannot be reached.
    Unreachable,
    /// `doctor` has findings that are errors.
    Findings,
    /// The broker refused the connection of `pub`, `sub` or `rr` with this code of its CONNACK; mosquitto's programs end so.
    Refused(u8),
    /// `sub -W` ran out; the number is the one that mosquitto_sub uses.
    TimedOut,
    /// Ended by SIGINT before it was done.
    Interrupted,
    /// `serve` ended with a code of the daemon.
    Daemon(quorate_server::exit::ExitCode),
}

impl Exit {
    /// The number that the process ends with.
    pub fn number(self) -> u8 {
        match self {
            Exit::Failed => 1,
            Exit::Usage => 2,
            Exit::Unreachable => 3,
            Exit::Findings => 4,
            Exit::Refused(code) => code,
            Exit::TimedOut => 27,
            Exit::Interrupted => 130,
            Exit::Daemon(code) => u8::try_from(code.number()).unwrap_or(1),
        }
    }
}

impl Exit {
    /// What to do when the command itself has nothing better to say; `None` where the message says it all.
    pub fn hint(self) -> Option<&'static str> {
        use quorate_server::exit::ExitCode;
        match self {
            Exit::Usage => Some("see the command's --help"),
            Exit::Unreachable => {
                Some("check that a node is running there; `quorate doctor` on its machine can find the cause")
            }
            Exit::Daemon(ExitCode::Config) => Some("`quorate config check --config FILE` lists every error"),
            Exit::Daemon(ExitCode::Unavailable) => Some(
                "`quorate doctor --config FILE` finds unusable files and the process that holds a port or directory",
            ),
            Exit::Daemon(ExitCode::Disk) => Some(
                "check the disk and the kernel log; `quorate doctor --config FILE` tests the data directory",
            ),
            Exit::Daemon(ExitCode::Corrupt) => Some(
                "do not delete anything: docs/operations/replace-node.md explains how to recover the node",
            ),
            Exit::Daemon(ExitCode::Removed) => {
                Some("docs/operations/membership.md explains how the node can rejoin")
            }
            Exit::Daemon(ExitCode::Internal) => Some("report this bug and include the node's log"),
            Exit::Failed
            | Exit::Findings
            | Exit::Refused(_)
            | Exit::TimedOut
            | Exit::Interrupted
            | Exit::Daemon(ExitCode::Clean) => None,
        }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit.number())
    }
}

/// An error with the exit code it leads to.
#[derive(Debug)]
pub struct Failure {
    /// The exit code.
    pub exit: Exit,
    /// What was attempted and what went wrong; `None` when everything has been said already.
    pub error: Option<anyhow::Error>,
    /// What to do about it.
    pub hint: Option<String>,
}

/// What a command returns.
pub type Outcome<T = ()> = Result<T, Failure>;

impl Failure {
    /// A failure with its message.
    pub fn new(exit: Exit, error: impl Into<anyhow::Error>) -> Failure {
        Failure { exit, error: Some(error.into()), hint: None }
    }

    /// Wrong usage, as a sentence.
    pub fn usage(message: impl Into<String>) -> Failure {
        Failure::new(Exit::Usage, anyhow::Error::msg(message.into()))
    }

    /// A failure whose explanation is already on the screen.
    pub fn silent(exit: Exit) -> Failure {
        Failure { exit, error: None, hint: None }
    }

    /// Adds what to do about it.
    pub fn hint(mut self, hint: impl Into<String>) -> Failure {
        self.hint = Some(hint.into());
        self
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        Failure::new(Exit::Failed, error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_is_in_the_help() {
        for exit in
            [Exit::Failed, Exit::Usage, Exit::Unreachable, Exit::Findings, Exit::TimedOut, Exit::Interrupted]
        {
            let code = format!("\n  {:<5}", exit.number());
            assert!(EXIT_CODES_HELP.contains(&code), "{exit:?}");
        }
    }
}
