//! Finds servers and resources, and words the refusals that their routes share.

use std::sync::Arc;

use axum::http::StatusCode;
use quorate_api::definitions::Problem;
use quorate_api::publisher::Resource;
use quorate_flow::definition::Flow;
use quorate_flow::definition::publisher::flow_name;

use crate::access::definitions::Definitions;
use crate::access::documents::resource;
use crate::admin::error::ApiError;

/// The flow of a server.
pub fn server(definitions: &Definitions, id: u64) -> Result<&Flow, ApiError> {
    let found = definitions.flows.get(&flow_name(id)).filter(|flow| flow.publisher().is_some());
    found.ok_or_else(|| no_server(id))
}

pub fn no_server(id: u64) -> ApiError {
    ApiError::not_found(
        "server_unknown",
        format!("there is no server {id}"),
        "GET /mqtt/servers lists the servers",
    )
}

pub fn resource(definitions: &Definitions, id: u64) -> Result<Arc<Resource>, ApiError> {
    definitions.resources.get(&id).cloned().ok_or_else(|| {
        let hint = format!("PUT /resources/{id}/mqtt says what it sends");
        ApiError::not_found("resource_unknown", format!("there is no resource {id}"), hint)
    })
}

/// 422.
pub fn invalid(code: &'static str, message: impl Into<String>, hint: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::UNPROCESSABLE_ENTITY, code, message, hint)
}

/// A refused change of the definitions, in the words of this API.
pub fn reworded(error: ApiError) -> ApiError {
    let Some(Problem { kind, name, path, message, hint }) = error.problems().first() else { return error };
    if kind == resource::KIND {
        let place: String = path
            .iter()
            .enumerate()
            .map(|(at, key)| format!("{}{key}", if at == 0 { ", " } else { "." }))
            .collect();
        let refusal = invalid("resource_invalid", format!("resource {name}{place}: {message}"), hint);
        return refusal.with_problems(error.problems().to_vec());
    }
    let field = match path.get(1).map(String::as_str) {
        Some("mqtt") => {
            let hint =
                "write a name or an address in `host`, without scheme and port, and 1 to 65535 in `port`";
            return invalid("server_invalid", "`host` or `port` is not valid", hint);
        }
        Some("ca_file") if message.contains("TLS") => {
            return invalid(
                "server_invalid",
                "`caFile` needs `useTls`",
                "set that to true, or `caFile` to null",
            );
        }
        Some("ca_file") => "caFile",
        Some("client_id") => "clientId",
        Some("forbidden_fields") => "forbiddenFields",
        Some(same) => same,
        None => return invalid("server_invalid", message, hint),
    };
    invalid("server_invalid", format!("`{field}`: {message}"), hint)
}
