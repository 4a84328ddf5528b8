//! `/mqtt/servers`: the brokers that get events.
//!
//! Owns: the mapping between a server and the document of its flow. Invariants: a password is sealed before it enters a document.

use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Json;
use jiff::Timestamp;
use quorate_api::ErrorBody;
use quorate_api::definitions::RefusedChange;
use quorate_api::publisher::{Server, ServerChange};
use quorate_flow::definition::Flow;
use quorate_flow::definition::mqtt::SEALED;
use quorate_flow::definition::publisher::{flow_name, server_id};
use quorate_flow::secret::load_keys;
use serde_json::{Value, json};

use crate::access::definitions::Definitions;
use crate::access::documents::flow::KIND;
use crate::admin::definitions::Author;
use crate::admin::definitions::change::change_from;
use crate::admin::error::{ApiError, ApiJson, ApiPath, ApiQuery, off_thread};
use crate::admin::flows::status::Survey;
use crate::admin::flows::{self, RemoveQuery};
use crate::admin::guard::caller::Caller;
use crate::admin::publisher::lookup::{self, invalid, no_server, reworded};
use crate::admin::state::AdminState;

/// All servers.
#[utoipa::path(get, path = "/mqtt/servers", operation_id = "list_servers", responses(
    (status = 200, description = "The servers, by id", body = Vec<Server>)
))]
pub async fn list(State(admin): State<AdminState>) -> Json<Vec<Server>> {
    let mut servers: Vec<Server> = admin.access.definitions.read().flows.values().filter_map(shown).collect();
    servers.sort_by_key(|server| server.id);
    Json(servers)
}

/// One server.
#[utoipa::path(get, path = "/mqtt/servers/{id}", operation_id = "show_server", params(
    ("id" = u64, Path, description = "The server's id")
), responses((status = 200, description = "The server", body = Server)))]
pub async fn show(
    State(admin): State<AdminState>,
    ApiPath(id): ApiPath<u64>,
) -> Result<Json<Server>, ApiError> {
    shown(lookup::server(&admin.access.definitions.read(), id)?).map(Json).ok_or_else(|| no_server(id))
}

/// Adds a server, and connects to it. Its id is one above the highest.
#[utoipa::path(post, path = "/mqtt/servers", operation_id = "add_server", request_body = ServerChange, responses(
    (status = 201, description = "The server", body = Server),
    (status = 409, description = "The node has no key for the password, or the cluster is not finalized", body = ErrorBody)
))]
pub async fn add(
    State(admin): State<AdminState>,
    Extension(caller): Extension<Caller>,
    ApiJson(wanted): ApiJson<ServerChange>,
) -> Result<(StatusCode, Json<Server>), ApiError> {
    let (wanted, mut id) = (sealed(&admin, wanted).await?, 0);
    let request = |definitions: &Definitions| {
        id = definitions.flows.keys().filter_map(|name| server_id(name)).max().unwrap_or(0).saturating_add(1);
        let blank = json!({ "remote": {}, "publisher": { "created_at": now() } });
        let mut request = flows::request(&flow_name(id), changed(blank, None, &wanted)?);
        request.adds_only = true;
        Ok(Arc::new(request))
    };
    change_from(&admin, &Author::of(&caller, &admin), request).await.map_err(reworded)?;
    Ok((StatusCode::CREATED, show(State(admin), ApiPath(id)).await?))
}

/// Changes the given fields of a server, and connects again. Its waiting messages go to the new address.
#[utoipa::path(put, path = "/mqtt/servers/{id}", operation_id = "change_server", params(
    ("id" = u64, Path, description = "The server's id")
), request_body = ServerChange, responses(
    (status = 200, description = "The server", body = Server),
    (status = 409, description = "The node has no key for the password", body = ErrorBody),
    (status = 422, description = "A field is not valid, or a template uses a field that is to be forbidden", body = RefusedChange)
))]
pub async fn change(
    State(admin): State<AdminState>,
    Extension(caller): Extension<Caller>,
    ApiPath(id): ApiPath<u64>,
    ApiJson(wanted): ApiJson<ServerChange>,
) -> Result<Json<Server>, ApiError> {
    let wanted = sealed(&admin, wanted).await?;
    let request = |definitions: &Definitions| {
        let flow = lookup::server(definitions, id)?;
        let stored = definitions.document(KIND, &flow.name).ok_or_else(|| no_server(id))?;
        Ok(Arc::new(flows::request(&flow.name, changed(stored, shown(flow), &wanted)?)))
    };
    change_from(&admin, &Author::of(&caller, &admin), request).await.map_err(reworded)?;
    show(State(admin), ApiPath(id)).await
}

/// Removes a server that no resource uses and for which nothing waits.
#[utoipa::path(delete, path = "/mqtt/servers/{id}", operation_id = "remove_server", params(
    ("id" = u64, Path, description = "The server's id"), RemoveQuery
), responses(
    (status = 200, description = "It is gone"),
    (status = 409, description = "Resources use it, or it has messages or dead letters", body = ErrorBody)
))]
pub async fn remove(
    State(admin): State<AdminState>,
    caller: Extension<Caller>,
    ApiPath(id): ApiPath<u64>,
    ApiQuery(query): ApiQuery<RemoveQuery>,
) -> Result<StatusCode, ApiError> {
    let name = lookup::server(&admin.access.definitions.read(), id)?.name.clone();
    flows::check_unused(&admin.access.definitions.read(), &name)?;
    // Asking first spares a server that has to stay from being left half removed.
    let session = Survey::take(&admin).await?.session(&name).flatten();
    let mut messages = session.map_or(0, |session| session.backlog.messages);
    if query.drop || messages == 0 {
        let Json(removal) = flows::remove(State(admin), caller, ApiPath(name), ApiQuery(query)).await?;
        if removal.removed {
            return Ok(StatusCode::OK);
        }
        messages = removal.messages;
    }
    let message = format!("server {id} does not have all its messages yet; waiting: {messages}");
    Err(ApiError::conflict(
        "server_has_messages",
        message,
        "repeat the request later, or add ?drop=true to lose them",
    ))
}

fn shown(flow: &Flow) -> Option<Server> {
    let (remote, publisher) = flow.publisher()?;
    let address = remote.addresses.first()?;
    Some(Server {
        id: publisher.id,
        name: publisher.name.clone(),
        host: address.host.clone(),
        port: address.port,
        username: remote.username.clone(),
        has_password: remote.password.is_some(),
        client_id: remote.client_id.clone(),
        use_tls: address.scheme.is_tls,
        ca_file: remote.tls.ca_file.as_ref().map(|file| file.display().to_string()),
        protocol_version: (!publisher.falls_back).then_some(remote.version as u8),
        forbidden_fields: publisher.forbidden_fields.clone(),
        flow: flow.name.clone(),
        created_at: publisher.created_at.clone(),
        updated_at: publisher.updated_at.clone(),
    })
}

/// The same change, with its password as a document holds it.
async fn sealed(admin: &AdminState, mut wanted: ServerChange) -> Result<ServerChange, ApiError> {
    let Some(Some(password)) =
        wanted.password.take_if(|given| given.as_ref().is_some_and(|text| !text.is_empty()))
    else {
        return Ok(wanted);
    };
    let file = admin.key_file.clone();
    let seal = move || load_keys(&file.ok_or("this node has no `secrets.key_file`")?)?.seal(&password);
    let sealed = off_thread(seal).await?.map_err(|why| {
        let hint = "give every node the same file in `secrets.key_file`; `openssl rand -hex 32` makes a key";
        ApiError::conflict("secrets_key_missing", format!("the password cannot be stored: {why}"), hint)
    })?;
    Ok(ServerChange { password: Some(Some(format!("{SEALED}:{sealed}"))), ..wanted })
}

/// A flow's document after a change. Keys that only a file of definitions can set are kept.
fn changed(mut document: Value, before: Option<Server>, wanted: &ServerChange) -> Result<Value, ApiError> {
    let missing = |field| {
        invalid(
            "server_invalid",
            format!("`{field}` is missing"),
            r#"send at least {"name": "workshop", "host": "broker.example"}"#,
        )
    };
    let given = |text: &Option<String>| {
        text.as_deref().map(str::trim).filter(|text| !text.is_empty()).map(str::to_owned)
    };
    let name = given(&wanted.name)
        .or(before.as_ref().map(|before| before.name.clone()))
        .ok_or_else(|| missing("name"))?;
    let host = given(&wanted.host)
        .or(before.as_ref().map(|before| before.host.clone()))
        .ok_or_else(|| missing("host"))?;
    let use_tls = wanted.use_tls.or(before.as_ref().map(|before| before.use_tls)).unwrap_or_default();
    let port = wanted.port.or(before.as_ref().map(|before| before.port)).unwrap_or(if use_tls {
        8883
    } else {
        1883
    });
    let version = match wanted.protocol_version {
        None => None,
        Some(None) => Some(Value::Null),
        Some(Some(3)) => Some(json!("3.1")),
        Some(Some(4)) => Some(json!("3.1.1")),
        Some(Some(5)) => Some(json!("5")),
        Some(Some(_)) => {
            return Err(invalid("server_invalid", "`protocolVersion` is not 3, 4 or 5", "leave it out"));
        }
    };
    let is_moved =
        before.is_none_or(|before| (&before.host, before.port, before.use_tls) != (&host, port, use_tls));
    let host = if host.contains(':') && !host.starts_with('[') { format!("[{host}]") } else { host };
    let url = format!("{}://{host}:{port}", if use_tls { "ssl" } else { "tcp" });
    let text = |given: &Option<_>| {
        Option::clone(given).map(|text: Option<String>| json!(text.filter(|text| !text.is_empty())))
    };
    for (table, key, value) in [
        ("remote", "mqtt", is_moved.then(|| json!(url))),
        ("remote", "username", text(&wanted.username)),
        ("remote", "password", text(&wanted.password)),
        ("remote", "client_id", text(&wanted.client_id)),
        ("remote", "ca_file", text(&wanted.ca_file)),
        ("remote", "version", version),
        ("publisher", "name", Some(json!(name))),
        ("publisher", "forbidden_fields", wanted.forbidden_fields.as_ref().map(|fields| json!(fields))),
        ("publisher", "updated_at", Some(json!(now()))),
    ] {
        match document.get_mut(table).and_then(Value::as_object_mut).zip(value) {
            Some((table, Value::Null)) => drop(table.remove(key)),
            Some((table, value)) => drop(table.insert(key.to_owned(), value)),
            None => {}
        }
    }
    // As applying a file does, a change calls a removal off.
    document.as_object_mut().and_then(|keys| keys.remove("ending"));
    Ok(document)
}

fn now() -> String {
    format!("{:.3}", Timestamp::now())
}
