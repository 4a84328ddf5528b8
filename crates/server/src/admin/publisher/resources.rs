//! `/resources/{id}/mqtt`: what a resource sends, and where.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Json;
use quorate_api::definitions::{Definition, DefinitionsChange, RefusedChange};
use quorate_api::publisher::Resource;
use serde_json::{Map, Value, json};

use crate::access::definitions::Definitions;
use crate::access::documents::resource::{self, KIND};
use crate::admin::definitions::Author;
use crate::admin::definitions::change::change_from;
use crate::admin::definitions::plan::Request;
use crate::admin::error::{ApiError, ApiJson, ApiPath};
use crate::admin::guard::caller::Caller;
use crate::admin::publisher::lookup::{self, reworded};
use crate::admin::state::AdminState;

/// What a resource sends.
#[utoipa::path(get, path = "/resources/{id}/mqtt", operation_id = "show_resource", params(
    ("id" = u64, Path, description = "The resource's id")
), responses((status = 200, description = "The resource", body = Resource)))]
pub async fn show(
    State(admin): State<AdminState>,
    ApiPath(id): ApiPath<u64>,
) -> Result<Json<Resource>, ApiError> {
    Ok(Json(Resource::clone(&*lookup::resource(&admin.access.definitions.read(), id)?)))
}

/// Sets what a resource sends, after a trial of its templates. The fields of a single server may stand in place of `servers`.
#[utoipa::path(put, path = "/resources/{id}/mqtt", operation_id = "set_resource", params(
    ("id" = u64, Path, description = "The resource's id")
), request_body = Resource, responses(
    (status = 200, description = "Every node has it", body = Resource),
    (status = 409, description = "The cluster is not finalized", body = RefusedChange),
    (status = 422, description = "A field or a template is not valid", body = RefusedChange)
))]
pub async fn set(
    State(admin): State<AdminState>,
    Extension(caller): Extension<Caller>,
    ApiPath(id): ApiPath<u64>,
    ApiJson(fields): ApiJson<Map<String, Value>>,
) -> Result<Json<Resource>, ApiError> {
    let document = with_servers(fields);
    let servers = resource::read(&document).map(|resource| resource.servers).unwrap_or_default();
    let request = |definitions: &Definitions| {
        servers.iter().try_for_each(|entry| lookup::server(definitions, entry.server_id).map(drop))?;
        Ok(request(id, document.clone()))
    };
    change_from(&admin, &Author::of(&caller, &admin), request).await.map_err(reworded)?;
    show(State(admin), ApiPath(id)).await
}

/// Removes a resource. Its waiting messages are still sent.
#[utoipa::path(delete, path = "/resources/{id}/mqtt", operation_id = "remove_resource", params(
    ("id" = u64, Path, description = "The resource's id")
), responses((status = 200, description = "It is gone")))]
pub async fn remove(
    State(admin): State<AdminState>,
    Extension(caller): Extension<Caller>,
    ApiPath(id): ApiPath<u64>,
) -> Result<StatusCode, ApiError> {
    let request =
        |definitions: &Definitions| lookup::resource(definitions, id).map(|_| request(id, Value::Null));
    change_from(&admin, &Author::of(&caller, &admin), request).await.map(|_| StatusCode::OK)
}

/// The access system sends one server's templates without a list around them.
fn with_servers(fields: Map<String, Value>) -> Value {
    if !fields.contains_key("serverId") {
        return Value::Object(fields);
    }
    let is_of_resource = |key: &str| ["name", "qos", "retain", "latest"].contains(&key);
    let (mut resource, server): (Map<_, _>, Map<_, _>) =
        fields.into_iter().partition(|(key, _)| is_of_resource(key));
    resource.insert("servers".to_owned(), json!([server]));
    Value::Object(resource)
}

fn request(id: u64, document: Value) -> Arc<Request> {
    let definitions = vec![Definition { kind: KIND.to_owned(), name: id.to_string(), document }];
    Arc::new(Request::new(DefinitionsChange { definitions, ..Default::default() }))
}
