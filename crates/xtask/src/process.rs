//! Child processes: running one to its end, or keeping one alive while a task talks to it.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

/// Whether a program is in the search path, or where only administrators have it.
pub fn has(program: &str) -> bool {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let administration = [PathBuf::from("/usr/sbin"), PathBuf::from("/sbin")];
    std::env::split_paths(&path).chain(administration).any(|folder| folder.join(program).is_file())
}

/// Runs a command to its end; an error has what it said. Gives its standard output.
pub fn output(command: &mut Command) -> Result<String> {
    let ended = command.stdin(Stdio::null()).output().with_context(|| format!("start {command:?}"))?;
    let said = String::from_utf8_lossy(&ended.stdout).into_owned();
    if !ended.status.success() {
        let complaint = String::from_utf8_lossy(&ended.stderr);
        bail!("{command:?} ended with {}: {}{said}", ended.status, complaint.trim());
    }
    Ok(said)
}

/// A plain HTTP GET on loopback: status and body.
pub fn get(port: u16, path: &str) -> Result<(u16, String)> {
    let mut stream = TcpStream::connect(("127.0.0.1", port))?;
    stream.set_read_timeout(Some(Duration::from_secs(5)))?;
    write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\n\r\n")?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").context("an answer of HTTP")?;
    let status = head.split(' ').nth(1).context("a status")?.parse()?;
    Ok((status, body.to_owned()))
}

/// The only pause of these checks: between two looks at a condition.
#[expect(clippy::disallowed_methods, reason = "between two looks at a condition with a deadline")]
pub fn pause() {
    std::thread::sleep(Duration::from_millis(50));
}

/// How long a process has to end before it is killed.
const END_WAIT_MAX: Duration = Duration::from_secs(5);

/// A process that ends with the value.
pub struct Running(pub Child);

impl Running {
    /// Sends SIGTERM and waits for the end; an error unless it ends with 0.
    pub fn terminate(mut self) -> Result<()> {
        output(Command::new("kill").args(["-TERM", &self.0.id().to_string()]))?;
        let status = self.0.wait()?;
        if !status.success() {
            bail!("after SIGTERM it ended with {status}");
        }
        Ok(())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // Gently first: what it has started ends with it only then. It may have ended already.
        if let Ok(None) = self.0.try_wait() {
            let _ = output(Command::new("kill").args(["-TERM", &self.0.id().to_string()]));
            let begun = Instant::now();
            while begun.elapsed() < END_WAIT_MAX && matches!(self.0.try_wait(), Ok(None)) {
                pause();
            }
        }
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
