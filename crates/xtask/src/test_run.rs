//! Runs the workspace's tests, and repeats why they failed at the end: often only the tail of a CI log is kept.

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use crate::cargo::{cargo_command, target_folder};

/// Lines that are repeated of one panic.
const PANIC_LINES_MAX: usize = 12;

/// How long the output may stay open after cargo has ended.
const OUTPUT_WAIT_MAX: Duration = Duration::from_secs(5);

/// Tests that run at once, beyond one for each core. A test of real processes waits for two thirds of its time.
/// With more, the nodes of one test can starve those of another until their leases end.
const EXTRA_THREADS: usize = 1;

/// Runs all tests against the debug build of the program.
pub fn workspace(root: &Path) -> Result<()> {
    let arguments = ["test", "--locked", "--workspace", "--no-fail-fast"];
    println!("$ cargo {}", arguments.join(" "));
    let mut cargo = cargo_command(root)
        .args(arguments)
        .env("QUORATE_BIN", target_folder(root)?.join("debug").join("quorate"))
        .env(
            "RUST_TEST_THREADS",
            std::env::var("RUST_TEST_THREADS").unwrap_or_else(|_| threads().to_string()),
        )
        .stdout(Stdio::piped())
        .spawn()
        .context("start cargo test")?;
    let lines = BufReader::new(cargo.stdout.take().context("read the output of cargo test")?).split(b'\n');
    // On a thread that may be left behind: a server that a test has leaked can hold the pipe open.
    let (sender, receiver) = std::sync::mpsc::sync_channel(1);
    std::thread::spawn(move || {
        let lines = lines.map_while(Result::ok).map(|line| String::from_utf8_lossy(&line).into_owned());
        sender.send(panics(lines.inspect(|line| println!("{line}"))))
    });
    let status = cargo.wait().context("wait for cargo test")?;
    let panics = receiver.recv_timeout(OUTPUT_WAIT_MAX).unwrap_or_default();
    ensure!(status.success(), "cargo test ended with {status}\n{}", panics.join("\n"));
    Ok(())
}

fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from) + EXTRA_THREADS
}

/// The first lines of each panic, without its backtrace.
fn panics(lines: impl Iterator<Item = String>) -> Vec<String> {
    let mut wanted = 0_usize;
    let belongs = |line: &String| {
        wanted = match line.as_str() {
            line if line.contains(" panicked at ") => PANIC_LINES_MAX,
            "stack backtrace:" | "failures:" => 0,
            _ => wanted.saturating_sub(1),
        };
        wanted > 0
    };
    lines.filter(belongs).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn panic_is_repeated_without_what_surrounds_it() {
        let head = "thread 'a' (7) panicked at a.rs:1:1:";
        let of = |text: String| panics(text.lines().map(str::to_owned));
        assert_eq!(of(format!("test a ... FAILED\n{head}\nwhy\nstack backtrace:\n 0: a")), [head, "why"]);
        assert_eq!(of(format!("{head}{}", "\nlog".repeat(100))).len(), PANIC_LINES_MAX);
    }
}
