//! What somebody meant who wrote a value in another form: `1.5h`, `10mb`, `604800` without a unit.
//!
//! Owns: values with units in the form that the configuration takes. Does not: accept them; they stand in the hints only.
//! Invariants: a suggestion is read by `units` and lies within the bounds of its key.

use std::time::Duration;

use crate::units;

/// Units of time with their milliseconds, by the words that people use for them.
const TIMES: [(&[&str], u64); 7] = [
    (&["ms", "msec", "msecs", "millis", "millisecond", "milliseconds"], 1),
    (&["s", "sec", "secs", "second", "seconds"], 1_000),
    (&["m", "min", "mins", "minute", "minutes"], 60_000),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600_000),
    (&["d", "day", "days"], 86_400_000),
    (&["w", "week", "weeks"], 7 * 86_400_000),
    (&["y", "year", "years"], 365 * 86_400_000),
];

/// The same for bytes. A single letter is a power of 1024, as other programs read it.
const SIZES: [(&[&str], u64); 9] = [
    (&["b", "byte", "bytes"], 1),
    (&["kb"], 1_000),
    (&["mb"], 1_000_000),
    (&["gb"], 1_000_000_000),
    (&["tb"], 1_000_000_000_000),
    (&["k", "kib", "ki"], 1 << 10),
    (&["m", "mib", "mi"], 1 << 20),
    (&["g", "gib", "gi"], 1 << 30),
    (&["t", "tib", "ti"], 1 << 40),
];

/// The duration that a text means, in the form that the configuration takes.
pub fn duration(text: &str, min: Duration, max: Duration) -> Option<String> {
    let fits = |ms: &u64| (min..=max).contains(&Duration::from_millis(*ms));
    let ms = match text.trim().parse::<u64>() {
        // Seconds are what most programs count in; milliseconds, when that would be too long.
        Ok(number) => number.checked_mul(1_000).filter(fits).or(Some(number).filter(fits))?,
        Err(_) => total(text, &TIMES).filter(fits)?,
    };
    Some(duration_text(Duration::from_millis(ms)))
}

/// The size that a text means, in the form that the configuration takes.
pub fn bytes(text: &str, min: u64, max: u64) -> Option<String> {
    let bytes = match text.trim().parse::<u64>() {
        Ok(number) => number,
        Err(_) => total(text, &SIZES)?,
    };
    (min..=max).contains(&bytes).then(|| bytes_text(bytes))
}

/// A duration as the configuration writes it, in the largest unit that fits evenly.
pub fn duration_text(duration: Duration) -> String {
    let ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    largest(ms, &[("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000)], "ms", "0s")
}

/// A size as the configuration writes it, in the largest unit that fits evenly.
pub fn bytes_text(bytes: u64) -> String {
    let units = [
        ("TiB", 1 << 40),
        ("GiB", 1 << 30),
        ("MiB", 1 << 20),
        ("KiB", 1 << 10),
        ("GB", 1_000_000_000),
        ("MB", 1_000_000),
        ("kB", 1_000),
    ];
    largest(bytes, &units, "B", "0B")
}

fn largest(value: u64, units: &[(&str, u64)], smallest: &str, zero: &str) -> String {
    if value == 0 {
        return zero.to_owned();
    }
    let fits = units.iter().find(|(_, factor)| value.is_multiple_of(*factor));
    fits.map_or_else(|| format!("{value}{smallest}"), |(unit, factor)| format!("{}{unit}", value / factor))
}

/// The sum of numbers with units: `1h30m`, `1.5 hours`.
fn total(text: &str, units: &[(&[&str], u64)]) -> Option<u64> {
    let mut rest = text.trim();
    let mut total = 0_u64;
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let end = after.find(|c: char| c.is_ascii_digit()).unwrap_or(after.len());
        let (unit, after) = after.split_at(end);
        let unit = unit.trim().to_ascii_lowercase();
        let (_, factor) = units.iter().find(|(words, _)| words.contains(&unit.as_str()))?;
        total = total.checked_add(times(number, *factor)?)?;
        rest = after;
    }
    (!text.trim().is_empty()).then_some(total)
}

/// A decimal number times a factor, without what is less than one.
fn times(number: &str, factor: u64) -> Option<u64> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    if fraction.len() > 6 || fraction.contains('.') {
        return None;
    }
    let digits = |text: &str| if text.is_empty() { Some(0) } else { text.parse::<u64>().ok() };
    let scale = 10_u64.pow(u32::try_from(fraction.len()).ok()?);
    let part = digits(fraction)?.checked_mul(factor)? / scale;
    digits(whole)?.checked_mul(factor)?.checked_add(part)
}

/// Where somebody wants to listen who has left out a part: `1883`, `:1883`, `*:1883`, `localhost:1883`, `0.0.0.0`.
pub fn address(text: &str) -> Option<String> {
    let text = text.trim();
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) => (host, port),
        None if text.parse::<u16>().is_ok() => ("", text),
        None => (text, "1883"),
    };
    let port = port.parse::<u16>().ok()?;
    let host = match host {
        "" | "localhost" => "127.0.0.1",
        "*" => "0.0.0.0",
        other => other,
    };
    let address = format!("{host}:{port}");
    address.parse::<std::net::SocketAddr>().is_ok().then_some(address)
}

/// Whether a value is one with a unit, without quotes around it.
pub fn has_unit(text: &str) -> bool {
    units::duration(text).is_ok() || units::bytes(text).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn durations_are_suggested_as_they_were_meant() {
        let year = SECOND * 366 * 86_400;
        for (text, max, meant) in [
            ("604800", year, Some("7d")),
            ("90", year, Some("90s")),
            ("5000", SECOND * 60, Some("5s")),
            ("1.5h", year, Some("90m")),
            ("1h30m", year, Some("90m")),
            ("30 seconds", year, Some("30s")),
            ("2 Weeks", year, Some("14d")),
            ("0.25s", year, None),
            ("soon", year, None),
            ("1.5.2h", year, None),
            ("", year, None),
            ("2h", SECOND * 60, None),
        ] {
            assert_eq!(duration(text, SECOND, max).as_deref(), meant, "{text}");
        }
        assert_eq!(duration("1500ms", Duration::ZERO, year).as_deref(), Some("1500ms"));
        assert_eq!(duration_text(SECOND * 366 * 86_400), "366d");
    }

    #[test]
    fn sizes_are_suggested_as_they_were_meant() {
        for (text, meant) in [
            ("1048576", Some("1MiB")),
            ("1.5GiB", Some("1536MiB")),
            ("10mb", Some("10MB")),
            ("10M", Some("10MiB")),
            ("64 kib", Some("64KiB")),
            ("999", None),
            ("many", None),
        ] {
            assert_eq!(bytes(text, 1024, 1 << 40).as_deref(), meant, "{text}");
            if let Some(meant) = meant {
                assert!(units::bytes(meant).is_ok());
            }
        }
    }

    #[test]
    fn addresses_are_completed() {
        for (text, meant) in [
            ("1883", Some("127.0.0.1:1883")),
            (":1883", Some("127.0.0.1:1883")),
            ("*:8883", Some("0.0.0.0:8883")),
            ("localhost:1883", Some("127.0.0.1:1883")),
            ("0.0.0.0", Some("0.0.0.0:1883")),
            ("broker.example:1883", None),
            ("localhost", Some("127.0.0.1:1883")),
        ] {
            assert_eq!(address(text).as_deref(), meant, "{text}");
        }
    }
}
