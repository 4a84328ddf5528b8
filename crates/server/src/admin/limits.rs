//! `/v1/cluster/limits`: the limits of each session, which count for the whole cluster and change while it runs.
//!
//! Owns: reading what is wanted, by the rules of the configuration. Does not: decide or apply; control and the partitions do.
//! Invariants: what is answered is durable. See: docs/limits.md.

use std::collections::BTreeMap;
use std::path::Path;

use axum::Json;
use axum::extract::State;
use quorate_api::ErrorBody;
use quorate_api::limits::SessionLimits as ApiLimits;
use quorate_node::node::Operation;
use quorate_state::SessionLimits;

use crate::admin::error::{ApiError, ApiJson};
use crate::admin::state::AdminState;
use crate::disk::founding::{Settings, overflow_name};

/// Keys of `[limits]` in the configuration that are to change, with values as they are written there.
type Changes = BTreeMap<String, serde_json::Value>;

/// The per-session limits.
#[utoipa::path(get, path = "/v1/cluster/limits", responses(
    (status = 200, description = "The current limits", body = ApiLimits)
))]
pub async fn limits(State(admin): State<AdminState>) -> Json<ApiLimits> {
    Json(translate(*admin.client_settings.limits.lock()))
}

/// Changes the per-session limits across the cluster; `dry_run` only reports the result. Messages beyond the new queue
/// limits are dropped, and sessions past the new expiry end.
#[utoipa::path(post, path = "/v1/cluster/limits",
    request_body(content = BTreeMap<String, serde_json::Value>, description = "Keys of [limits] with their new values, as in the configuration, and `dry_run`"),
    responses(
        (status = 200, description = "Done and durable: all limits", body = ApiLimits),
        (status = 400, description = "Unknown limit, or invalid value", body = ErrorBody),
        (status = 409, description = "The level in use does not support this, or another change came first", body = ErrorBody),
        (status = 503, description = "The cluster did not decide in time", body = ErrorBody)
    )
)]
pub async fn set_limits(
    State(admin): State<AdminState>,
    ApiJson(mut changes): ApiJson<Changes>,
) -> Result<Json<ApiLimits>, ApiError> {
    let in_force = *admin.client_settings.limits.lock();
    let dry_run = is_dry_run(&mut changes)?;
    let wanted = changed(in_force, &changes)?;
    if dry_run {
        return Ok(Json(translate(wanted)));
    }
    admin.operate(Operation::SetLimits { limits: wanted, replaces: in_force }, "cannot_set_limits").await?;
    tracing::info!(?wanted, "an operator changed the session limits");
    Ok(Json(translate(wanted)))
}

/// Anything but true or false is an error: a change that was meant as a rehearsal would drop messages.
fn is_dry_run(changes: &mut Changes) -> Result<bool, ApiError> {
    match changes.remove("dry_run") {
        None => Ok(false),
        Some(serde_json::Value::Bool(dry_run)) => Ok(dry_run),
        Some(other) => {
            let message = format!("`dry_run` is {other}, neither true nor false: nothing was changed");
            Err(ApiError::bad_request("wrong_limit", message, "write true or false, without quotes"))
        }
    }
}

fn translate(limits: SessionLimits) -> ApiLimits {
    ApiLimits {
        session_expiry_max_s: limits.session_expiry_max_s,
        queue_messages_max: limits.queue_messages_max,
        queue_bytes_max: limits.queue_bytes_max,
        inflight_max: limits.inflight_max,
        subscriptions_max: limits.subscriptions_max,
        overflow: overflow_name(limits.overflow).to_owned(),
    }
}

/// These limits with some changed, if the configuration would take them.
fn changed(limits: SessionLimits, changes: &Changes) -> Result<SessionLimits, ApiError> {
    let quoted = |text: &str| toml::Value::from(text).to_string();
    let mut keys = BTreeMap::from([
        ("session_expiry_max", quoted(&format!("{}s", limits.session_expiry_max_s))),
        ("queue_messages_max", limits.queue_messages_max.to_string()),
        ("queue_bytes_max", quoted(&format!("{}B", limits.queue_bytes_max))),
        ("inflight_max", limits.inflight_max.to_string()),
        ("subscriptions_max", limits.subscriptions_max.to_string()),
        ("overflow", quoted(overflow_name(limits.overflow))),
    ]);
    let known = keys.keys().copied().collect::<Vec<_>>().join(", ");
    for (key, value) in changes {
        let Some(place) = keys.get_mut(key.as_str()) else {
            let message = format!("the cluster has no session limit {key:?}");
            return Err(ApiError::bad_request("unknown_limit", message, format!("the limits are {known}")));
        };
        *place = match value {
            serde_json::Value::String(text) => quoted(text),
            serde_json::Value::Number(number) => number.to_string(),
            _ => {
                let message = format!("`{key}` is neither a string nor a number");
                return Err(ApiError::bad_request(
                    "wrong_limit",
                    message,
                    "write it as in the configuration",
                ));
            }
        };
    }
    let lines = keys.iter().map(|(key, value)| format!("{key} = {value}\n"));
    let text = format!("[limits]\n{}", lines.collect::<String>());
    let config = quorate_config::parse(Path::new("limits"), &text).map_err(|errors| {
        let messages: Vec<&str> = errors.iter().map(|error| error.message.as_str()).collect();
        let hint = errors.first().map(|error| error.hint.clone()).unwrap_or_default();
        ApiError::bad_request("wrong_limit", messages.join("; "), hint)
    })?;
    Ok(Settings::of(&config).session_limits())
}

#[cfg(test)]
mod tests {
    use quorate_config::Config;
    use quorate_state::Overflow;
    use serde_json::json;

    use super::*;

    fn ask(changes: serde_json::Value) -> Result<SessionLimits, ApiError> {
        changed(Settings::of(&Config::default()).session_limits(), &serde_json::from_value(changes).unwrap())
    }

    #[test]
    fn what_is_not_named_stays() {
        let before = ask(json!({})).unwrap();
        assert_eq!(before, Settings::of(&Config::default()).session_limits());
        let after =
            ask(json!({"session_expiry_max": "1d", "queue_bytes_max": "1KiB", "overflow": "drop-oldest"}));
        let wanted = SessionLimits {
            session_expiry_max_s: 86_400,
            queue_bytes_max: 1024,
            overflow: Overflow::DropOldest,
            ..before
        };
        assert_eq!(after.unwrap(), wanted);
        assert_eq!(ask(json!({"inflight_max": 7})).unwrap().inflight_max, 7);
    }

    #[test]
    fn rehearsal_is_never_taken_for_a_change() {
        let asked =
            |value: serde_json::Value| is_dry_run(&mut Changes::from([("dry_run".to_owned(), value)]));
        assert!(asked(json!(true)).unwrap() && !asked(json!(false)).unwrap());
        assert!(!is_dry_run(&mut Changes::new()).unwrap());
        assert!([json!("true"), json!(1), json!(null)].into_iter().all(|value| asked(value).is_err()));
    }

    #[test]
    fn what_the_configuration_would_not_take_is_refused() {
        for (changes, told) in [
            (json!({"packet_bytes_max": "1MiB"}), "no session limit"),
            (json!({"session_expiry_max": 86_400}), "session_expiry_max"),
            (json!({"inflight_max": 0}), "inflight_max"),
            (json!({"overflow": "drop\"\nqueue_messages_max = 1"}), "overflow"),
            (json!({"queue_messages_max": {"a": 1}}), "queue_messages_max"),
        ] {
            let error = format!("{:?}", ask(changes.clone()).unwrap_err());
            assert!(error.contains(told), "{changes}: {error}");
        }
    }
}
