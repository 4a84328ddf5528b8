//! `[log]`: format and level of the program's log.

use crate::log_filter::{FILTER_HINT, normalised};
use crate::reader::{Reader, Section};

/// The program's own log, on stderr.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogSettings {
    /// Text or JSON.
    pub format: LogFormat,
    /// A level, or a filter such as `info,quorate_server=debug`.
    pub level: String,
}

/// Format of the program's own log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// For people.
    Text,
    /// One object a line.
    Json,
}

pub(crate) fn read_log(
    reader: &mut Reader<'_>,
    mut section: Section<'_, '_>,
    defaults: LogSettings,
) -> LogSettings {
    let formats = [("text", LogFormat::Text), ("json", LogFormat::Json)];
    let format = section.choice(reader, "format", &formats).unwrap_or(defaults.format);
    let place = section.place_of("level");
    let level = section.string(reader, "level").unwrap_or(defaults.level);
    if let Err(problem) = normalised(&level) {
        reader.error(&place, format!("`log.level` is \"{}\": {problem}", level.escape_debug()), FILTER_HINT);
    }
    section.finish(reader);
    LogSettings { format, level }
}
