//! The logs of a development cluster's nodes.
//!
//! Owns: each node's log file, and which lines also reach the terminal. Does not: choose what a node logs.
//! Invariants: the terminal hides a line only if the file has it. Each run starts a new file.

use std::fs::File;
use std::io::Write;

use tokio::io::{AsyncBufReadExt, AsyncRead, BufReader};

/// Copies a node's output to standard error until the node exits, each line prefixed with the node's name.
///
/// With a `file`, all lines go there and routine ones stay off the terminal.
pub fn forward(name: &str, stream: Option<impl AsyncRead + Unpin + Send + 'static>, mut file: Option<File>) {
    let (name, Some(stream)) = (name.to_owned(), stream) else { return };
    tokio::spawn(async move {
        let mut lines = BufReader::new(stream).split(b'\n');
        while let Ok(Some(mut line)) = lines.next_segment().await {
            line.push(b'\n');
            let is_saved = file.as_mut().is_some_and(|file| file.write_all(&line).is_ok());
            let line = String::from_utf8_lossy(&line);
            if !(is_saved && is_routine(&line)) {
                eprint!("{name} | {line}");
            }
        }
    });
}

/// True for a text log line at level INFO. Lower levels appear only on request, so they are shown.
fn is_routine(line: &str) -> bool {
    line.split_whitespace().nth(1) == Some("INFO")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_info_lines_are_routine() {
        assert!(is_routine("2026-01-01T00:00:00.000000Z  INFO leader elected group=3"));
        assert!(!is_routine("2026-01-01T00:00:00.000000Z  WARN disk is slow INFO"));
        assert!(!is_routine("error: address in use"));
    }
}
