//! The flags about output that `sub` and `rr` share, and standard output as they write it.
//!
//! Owns: which form the flags ask for, the buffer. Does not: choose the messages.

use std::io::{BufWriter, Stdout, Write};

use clap::Args;
use jiff::ZonedDateTime;
use quorate_codec::{Publish, TopicName};

use crate::exit::{Failure, Outcome};
use crate::message_format::{Layout, MessageFormat, Shown};
use crate::output;

/// Flags about output.
#[derive(Args, Debug, Clone)]
pub struct FormatFlags {
    /// Print the topic before each payload
    #[arg(short, long)]
    verbose: bool,
    /// Output format, such as '@H:@M %t %p': %t topic, %p payload, %x hex payload, %l length, %q QoS, %r retain, %m
    /// packet identifier, %j JSON, %J JSON with a JSON payload, %I date and time, %U Unix time, %20t minimum width, @X
    /// strftime's %X. Full list: docs/operations/clients.md
    #[arg(short = 'F', value_name = "FORMAT", long = "format", allow_hyphen_values = true)]
    format: Option<String>,
    /// Do not end messages with a newline
    #[arg(short = 'N')]
    no_newline: bool,
    /// Pretty-print %j and %J
    #[arg(long)]
    pretty: bool,
}

/// Standard output.
pub struct Printer {
    format: MessageFormat,
    out: BufWriter<Stdout>,
    quiet: bool,
}

impl FormatFlags {
    /// Standard output in the form asked for; `quiet` leaves out what is told on standard error.
    pub fn printer(&self, quiet: bool) -> Outcome<Printer> {
        let layout = if self.pretty { Layout::Pretty } else { Layout::Compact };
        let format = match &self.format {
            Some(format) => MessageFormat::parse(format, !self.no_newline, layout).map_err(Failure::usage)?,
            None => MessageFormat::plain(self.verbose, !self.no_newline),
        };
        Ok(Printer { format, out: BufWriter::new(std::io::stdout()), quiet })
    }
}

impl Printer {
    /// Writes a message into the buffer.
    pub fn print(&mut self, publish: &Publish, topic: &TopicName) -> anyhow::Result<()> {
        let shown = self
            .format
            .write(publish, topic, &ZonedDateTime::now(), &mut self.out)
            .map_err(output::write_failure)?;
        if shown == Shown::WithoutJson && !self.quiet {
            eprintln!("the payload of a message on {} is not JSON", topic.as_str());
        }
        Ok(())
    }

    /// Hands everything to the operating system.
    pub fn flush(&mut self) -> anyhow::Result<()> {
        self.out.flush().map_err(output::write_failure)
    }
}
