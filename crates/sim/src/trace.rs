//! The lines that the replay of a seed prints.

use core::time::Duration;
use std::io::Write;

use bytes::Bytes;
use quorate_state::{Batch, Command};

/// Prints a line of a replay. Whoever reads it may have read enough.
pub fn trace_line(at: Duration, what: &str) {
    drop(writeln!(std::io::stdout(), "{:>10.6} {what}", at.as_secs_f64()));
}

/// What a reader of a trace wants to know of an entry.
pub fn commands_of(data: &Bytes) -> String {
    let Ok(batch) = Batch::decode(data) else { return "no batch".to_owned() };
    let mut shown = Vec::new();
    for segment in batch.segments {
        for (seq, command) in (segment.first.0..).zip(segment.commands) {
            let what = match command {
                Command::Publish { message, .. } => {
                    let (id, _) = crate::payload::read(&message.payload);
                    format!("publish {id:?} to {}", message.topic.as_str())
                }
                other => format!("{other:?}"),
            };
            shown.push(format!("{:?} {seq}: {what}", segment.stream));
        }
    }
    shown.extend(batch.leader.iter().map(|command| format!("{command:?}")));
    shown.join("; ")
}
