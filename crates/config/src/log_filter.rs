//! What people write for a log level or filter, in the words of the log's own filter.
//!
//! Owns: the words for levels that other programs use, and what is refused. Does not: apply a filter.
//! Invariants: a word that is no level is never taken for the name of a module: such a filter would log that module alone, and
//! a slip of the pen would switch all warnings off.

use tracing_subscriber::EnvFilter;

/// Levels with the words that people and other programs use for them, in any case.
const LEVELS: [(&str, &[&str]); 6] = [
    ("off", &["off", "none", "quiet", "silent", "disabled"]),
    ("error", &["error", "errors", "err", "critical", "crit", "fatal", "alert", "emerg", "1"]),
    ("warn", &["warn", "warning", "warnings", "wrn", "2"]),
    ("info", &["info", "information", "informational", "inf", "notice", "3"]),
    ("debug", &["debug", "dbg", "verbose", "4"]),
    ("trace", &["trace", "all", "everything", "5"]),
];

/// Beginnings of names of modules that log something; longer names begin with one of them.
const MODULES: [&str; 13] = [
    "quorate",
    "raft",
    "redb",
    "rustls",
    "tokio",
    "hyper",
    "h2",
    "axum",
    "tower",
    "tungstenite",
    "mio",
    "toml",
    "want",
];

/// What to write instead.
pub const FILTER_HINT: &str =
    "use error, warn, info, debug, trace or off, or a filter like \"info,quorate_server=debug\"";

/// A filter in the words of the log: `WARNING` is `warn`.
///
/// # Errors
/// With what is wrong, in a sentence without its beginning.
pub fn normalised(text: &str) -> Result<String, String> {
    if text.trim().is_empty() {
        return Err("it is empty".to_owned());
    }
    // Conditions on spans and fields may have commas of their own.
    if text.contains('[') {
        return parsed(text.trim().to_owned());
    }
    let mut directives = Vec::new();
    for part in text.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        directives.push(directive(part)?);
    }
    if directives.is_empty() {
        return Err("it is empty".to_owned());
    }
    parsed(directives.join(","))
}

fn parsed(filter: String) -> Result<String, String> {
    EnvFilter::try_new(&filter).map(|_| filter).map_err(|error| error.to_string())
}

fn directive(part: &str) -> Result<String, String> {
    match part.split_once('=') {
        Some((module, word)) => {
            let (module, word) = (module.trim(), word.trim());
            if !is_module(module) {
                return Err(format!("`{module}` is not a known module"));
            }
            let level = level(word).ok_or_else(|| unknown_level(word))?;
            Ok(format!("{module}={level}"))
        }
        None => match level(part) {
            Some(level) => Ok(level.to_owned()),
            None if is_module(part) && is_known(part) => Ok(part.to_owned()),
            None => Err(unknown_level(part)),
        },
    }
}

fn level(word: &str) -> Option<&'static str> {
    let word = word.to_ascii_lowercase();
    LEVELS.iter().find(|(_, words)| words.contains(&word.as_str())).map(|(level, _)| *level)
}

fn is_module(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || c == '_' || c == ':')
}

fn is_known(name: &str) -> bool {
    MODULES.iter().any(|module| {
        name.strip_prefix(module).is_some_and(|rest| rest.is_empty() || rest.starts_with(['_', ':']))
    })
}

fn unknown_level(word: &str) -> String {
    format!("`{}` is not a log level", word.escape_debug())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_of_other_programs_are_taken_in_their_sense() {
        for (text, filter) in [
            ("warn", "warn"),
            ("WARN", "warn"),
            ("warning", "warn"),
            ("Warning", "warn"),
            ("err", "error"),
            ("ERROR", "error"),
            ("information", "info"),
            ("Off", "off"),
            ("debug", "debug"),
            (" trace ", "trace"),
            ("quorate=debug", "quorate=debug"),
            ("quorate = Debug", "quorate=debug"),
            ("Warning, quorate_server::net=DEBUG", "warn,quorate_server::net=debug"),
            ("info,quorate_server=debug,", "info,quorate_server=debug"),
            ("quorate_server", "quorate_server"),
            ("info,some_library=warn", "info,some_library=warn"),
            ("info,quorate_server[span{client_id=a}]=debug", "info,quorate_server[span{client_id=a}]=debug"),
        ] {
            assert_eq!(normalised(text).as_deref(), Ok(filter), "{text}");
        }
    }

    #[test]
    fn slips_are_refused_and_named() {
        for (text, named) in [
            ("", "empty"),
            (" , ", "empty"),
            ("wran", "`wran` is not a log level"),
            ("info;debug", "`info;debug` is not a log level"),
            ("info debug", "not a log level"),
            ("quorate=loud", "`loud` is not a log level"),
            ("quorate=", "`` is not a log level"),
            ("info,quorates", "`quorates` is not a log level"),
            ("=!=", "not a known module"),
            ("quorate.server=debug", "not a known module"),
            ("quorate[=debug", ""),
        ] {
            let error = normalised(text).unwrap_err();
            assert!(error.contains(named), "{text}: {error}");
        }
    }
}
