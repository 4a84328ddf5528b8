//! The stand-in for SQL Server as a process of a test's own.
//!
//! Owns: the process and its folder. Does not: build the program while `QUORATE_BIN` or `QUORATE_TDSIM` is set.
//! Invariants: it ends when its input closes, so it does not outlive the test's process. See: crates/tdsim/README.md.

use std::io::{BufRead, BufReader, Write};
use std::path::PathBuf;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, bail, ensure};

use super::folder::{Folder, write_secret};
use super::{Database, PASSWORD};
use crate::binary::built;

/// A server with the database `plant` and the login `flow`.
pub struct Tdsim {
    running: Option<Running>,
    program: PathBuf,
    file: PathBuf,
    folder: Folder,
}

struct Running {
    child: Child,
    pipes: Mutex<(ChildStdin, BufReader<ChildStdout>)>,
}

impl Tdsim {
    /// Starts a primary with an empty database.
    ///
    /// # Errors
    /// When the program is not built, or does not start.
    pub fn start(test: &str) -> Result<Tdsim> {
        let folder = Folder::new(test, "tdsim")?;
        Tdsim::create(Tdsim::program()?, folder.path.join("db"), folder, "primary")
    }

    /// Starts a secondary on a port of its own. It shares this one's file, so this value must outlive it.
    ///
    /// # Errors
    /// When it does not start.
    pub fn start_secondary(&self) -> Result<Tdsim> {
        Tdsim::create(
            self.program.clone(),
            self.file.clone(),
            Folder::new("secondary", "tdsim")?,
            "secondary",
        )
    }

    /// As [`Database::restart`], in the role of a secondary.
    ///
    /// # Errors
    /// As there.
    pub fn restart_as_secondary(&mut self) -> Result<()> {
        self.start_as("secondary")
    }

    /// Its process.
    ///
    /// # Errors
    /// When it does not run.
    pub fn pid(&self) -> Result<u32> {
        Ok(self.running.as_ref().context("tdsim does not run")?.child.id())
    }

    /// The program: `QUORATE_TDSIM`, or the one beside `QUORATE_BIN` or the tests. Without these variables, it is brought up to
    /// date like `quorate`.
    ///
    /// # Errors
    /// When it is not there, or the build fails.
    pub fn program() -> Result<PathBuf> {
        if let Some(named) = std::env::var_os("QUORATE_TDSIM") {
            return Ok(named.into());
        }
        let Some(quorate) = std::env::var_os("QUORATE_BIN").map(PathBuf::from) else {
            return built("quorate-tdsim", "tdsim");
        };
        let test = std::env::current_exe().context("find the running test")?;
        let folders = quorate.parent().into_iter().chain(test.ancestors().nth(2));
        let found = folders.map(|folder| folder.join("tdsim")).find(|file| file.exists());
        found.context("tdsim is not beside QUORATE_BIN: build the workspace, or set QUORATE_TDSIM")
    }

    /// Its port on 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.folder.port
    }

    /// Sends a command such as `fault drop-after COMMIT` or `role secondary`. Returns the lines before its `ok`.
    ///
    /// # Errors
    /// When the command fails, or the process does not run.
    pub fn ask(&self, command: &str) -> Result<Vec<String>> {
        let running = self.running.as_ref().context("tdsim does not run")?;
        let (input, output) = &mut *running.pipes.lock().unwrap_or_else(PoisonError::into_inner);
        writeln!(input, "{command}")?;
        let mut lines = Vec::new();
        for line in output.lines() {
            match line? {
                line if line == "ok" => return Ok(lines),
                line if line.starts_with("error: ") => bail!("{command}: {line}"),
                line => lines.push(line),
            }
        }
        bail!("tdsim ended during {command}")
    }

    fn create(program: PathBuf, file: PathBuf, folder: Folder, role: &str) -> Result<Tdsim> {
        let mut server = Tdsim { running: None, program, file, folder };
        write_secret(&server.url_file(), &server.url())?;
        server.start_as(role)?;
        Ok(server)
    }

    fn start_as(&mut self, role: &str) -> Result<()> {
        ensure!(self.running.is_none(), "tdsim still runs");
        let mut command = Command::new(&self.program);
        command.arg(&self.file).args(["--role", role]);
        command.args(["--port", &self.port().to_string(), "--login", &format!("flow:{PASSWORD}")]);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("start tdsim")?;
        let input = child.stdin.take().context("the input is piped")?;
        let mut output = BufReader::new(child.stdout.take().context("the output is piped")?);
        // It prints its address once it listens.
        let listens = output.read_line(&mut String::new()).is_ok_and(|bytes| bytes > 0);
        self.running = Some(Running { child, pipes: Mutex::new((input, output)) });
        ensure!(listens, "tdsim did not start");
        Ok(())
    }
}

impl Database for Tdsim {
    fn engine(&self) -> &'static str {
        "mssql"
    }

    fn url(&self) -> String {
        let port = self.port();
        format!(
            "Server=tcp:127.0.0.1,{port};Database=plant;User ID=flow;Password={PASSWORD};TrustServerCertificate=True"
        )
    }

    fn url_file(&self) -> PathBuf {
        self.folder.url_file()
    }

    fn sql(&self, statements: &str) -> Result<Vec<String>> {
        // A command is one line, in which a comment would hide the rest.
        let lines: Vec<&str> =
            statements.lines().filter(|line| !line.trim_start().starts_with("--")).collect();
        let row = |line: &String| {
            let values: Vec<Option<String>> = serde_json::from_str(line)?;
            Ok(values.iter().map(|value| value.as_deref().unwrap_or("NULL")).collect::<Vec<_>>().join("|"))
        };
        self.ask(&format!("run {}", lines.join(" ")))?.iter().map(row).collect()
    }

    fn kill(&mut self) -> Result<()> {
        let mut running = self.running.take().context("tdsim does not run")?;
        running.child.kill()?;
        running.child.wait()?;
        Ok(())
    }

    fn restart(&mut self) -> Result<()> {
        self.start_as("primary")
    }
}

impl Drop for Tdsim {
    fn drop(&mut self) {
        let _ = self.kill();
    }
}
