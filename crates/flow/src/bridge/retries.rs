//! How often and when a publisher sends a refused message again: `MQTT_MAX_RETRIES` and `MQTT_RETRY_DELAY_MS`.
//!
//! Invariants: a value that cannot be read never stops events; the default counts, and the fault is reported.
//! Limits: `RETRY_DELAY_MIN`, `RETRIES_TIME_MAX`.

use std::time::Duration;

use super::limits::{RETRIES_TIME_MAX, RETRY_DELAY_MIN};

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Retries {
    /// Tries after the first.
    pub most: u32,
    pub delay: Duration,
    /// What is wrong with the variables.
    pub fault: Option<String>,
}

impl Retries {
    pub fn of_environment() -> Retries {
        Retries::read(|name| std::env::var_os(name).map(|value| value.to_string_lossy().into_owned()))
    }

    pub fn read(variable: impl Fn(&str) -> Option<String>) -> Retries {
        let mut fault = None;
        let mut number = |name, default: u32| match variable(name).as_deref().map(str::trim) {
            None | Some("") => default,
            Some(text) => text.parse().unwrap_or_else(|_| {
                fault =
                    Some(format!("{name} is {text:?}, which is not a whole number, so {default} is used"));
                default
            }),
        };
        let (most, delay_ms) = (number("MQTT_MAX_RETRIES", 3), number("MQTT_RETRY_DELAY_MS", 5000));
        let delay = Duration::from_millis(delay_ms.into()).max(RETRY_DELAY_MIN);
        let in_all = delay.saturating_mul(most.max(1));
        let slow = (in_all >= RETRIES_TIME_MAX).then(|| {
            let minutes = in_all.as_secs() / 60;
            format!("with MQTT_MAX_RETRIES={most} and MQTT_RETRY_DELAY_MS={delay_ms}, a refused message holds its resource up for {minutes} minutes")
        });
        Retries { most, delay, fault: fault.or(slow) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unfit_values_are_named_and_do_not_stop_the_publisher() {
        for (most, delay, expected) in [
            ("", "", (3, 5000, "")),
            (" 0 ", "0", (0, 10, "")),
            ("-1", "200", (3, 200, "MQTT_MAX_RETRIES is \"-1\"")),
            ("5", "5s", (5, 5000, "MQTT_RETRY_DELAY_MS is \"5s\"")),
            ("1000", "5000", (1000, 5000, "for 83 minutes")),
        ] {
            let read =
                Retries::read(|name| Some(if name == "MQTT_MAX_RETRIES" { most } else { delay }.to_owned()));
            assert_eq!(
                (read.most, read.delay.as_millis(), read.fault.is_some()),
                (expected.0, expected.1, !expected.2.is_empty())
            );
            assert!(read.fault.unwrap_or_default().contains(expected.2));
        }
    }
}
