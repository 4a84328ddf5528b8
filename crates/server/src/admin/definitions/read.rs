//! `GET /v1/definitions` and `GET /v1/definitions/log`: this node's copy of the definitions and of their records.
//!
//! Invariants: no answer contains a hash. A page is of one revision, which it names.
//! Limits: `DEFINITIONS_PAGE_ROWS_MAX`, `DEFINITIONS_PAGE_BYTES_MAX`, `ADMIN_PAGE_ROWS_MAX`.

use std::ops::Bound;

use axum::extract::State;
use axum::response::Json;
use quorate_access::WallTime;
use quorate_api::ErrorBody;
use quorate_api::definitions::{ChangeLog, ChangeRecord, Definition, DefinitionPage, KINDS, Mode};
use quorate_state::definitions::{self as store, DefinitionKey};
use serde::Deserialize;

use crate::access::Access;
use crate::access::definitions::key;
use crate::access::documents::subject::{Subject, unknown_kind};
use crate::access::documents::{Meaning, time};
use crate::admin::definitions::limits::{
    DEFINITION_PROBLEMS_MAX, DEFINITIONS_PAGE_BYTES_MAX, DEFINITIONS_PAGE_ROWS, DEFINITIONS_PAGE_ROWS_MAX,
};
use crate::admin::error::{ApiError, ApiQuery, off_thread};
use crate::admin::sessions::page_rows;
use crate::admin::state::AdminState;

/// Which definitions, and which page.
#[derive(Debug, Default, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub struct ListQuery {
    /// Only this kind.
    kind: Option<String>,
    /// Only this name.
    name: Option<String>,
    /// Only names with this prefix.
    prefix: Option<String>,
    /// The `next` of the previous page; omit for the first page.
    after: Option<String>,
    /// Page size, at most 10,000; default 1,000.
    limit: Option<usize>,
}

/// Which records.
#[derive(Debug, Default, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub struct LogQuery {
    /// Only revisions below this one; omit for the latest.
    before: Option<u64>,
    /// Page size, at most 1,000; default 100.
    limit: Option<usize>,
}

/// Users, roles, grants, topic rules, bans, issuers, tokens, flows and the policy's settings, without any hash.
#[utoipa::path(get, path = "/v1/definitions", operation_id = "list_definitions", params(ListQuery), responses(
    (status = 200, description = "A page of definitions", body = DefinitionPage),
    (status = 400, description = "There is no such kind, or `after` is not from a page", body = ErrorBody)
))]
pub async fn list(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<ListQuery>,
) -> Result<Json<DefinitionPage>, ApiError> {
    if let Some(kind) = query.kind.as_deref().filter(|kind| !KINDS.contains(kind)) {
        let flaw = unknown_kind(kind);
        return Err(ApiError::bad_request("kind_unknown", flaw.message, flaw.hint));
    }
    let place = |after: &str| {
        let hint = "pass the `next` of the previous page";
        let key = after.split_once('/').and_then(|(kind, name)| key(kind, name));
        key.ok_or_else(|| ApiError::bad_request("query_invalid", "`after` is not a place in the list", hint))
    };
    let after = query.after.as_deref().map(place).transpose()?;
    Ok(Json(off_thread(move || page(&admin.access, &query, after.as_ref())).await?))
}

fn page(access: &Access, query: &ListQuery, after: Option<&DefinitionKey>) -> DefinitionPage {
    let (kind, prefix) = (query.kind.as_deref(), query.prefix.as_deref().unwrap_or(""));
    let subject = kind.zip(query.name.as_deref()).and_then(|(kind, name)| Subject::read(kind, name).ok());
    let name = subject.map(|subject| subject.key().name.as_str().to_owned()).or_else(|| query.name.clone());
    let is_wanted = |key: &DefinitionKey| {
        key.name.as_str().starts_with(prefix) && name.as_ref().is_none_or(|name| name == key.name.as_str())
    };
    let rows_max = query.limit.unwrap_or(DEFINITIONS_PAGE_ROWS).clamp(1, DEFINITIONS_PAGE_ROWS_MAX);
    let first = kind.and_then(|kind| key(kind, name.as_deref().unwrap_or(prefix)));

    let definitions = access.definitions.read();
    let mut page = DefinitionPage {
        revision: definitions.revision.0,
        mode: mode(definitions.policy.mode()),
        unreadable: definitions.unreadable().iter().take(DEFINITION_PROBLEMS_MAX).cloned().collect(),
        ..DefinitionPage::default()
    };
    // Within one kind, the wanted names are adjacent.
    let all = definitions.documents(first.as_ref().map_or(Bound::Unbounded, Bound::Included));
    let all = all.take_while(|(key, _)| kind.is_none_or(|kind| kind == key.kind.as_str() && is_wanted(key)));
    let (mut rows, mut bytes, mut has_more) = (Vec::new(), 0, false);
    for (key, document) in all.filter(|(key, _)| is_wanted(key)) {
        page.total += 1;
        if after.is_some_and(|after| key <= after) {
            continue;
        }
        has_more = rows.len() >= rows_max || bytes >= DEFINITIONS_PAGE_BYTES_MAX;
        if !has_more {
            bytes += document.len();
            rows.push((key.clone(), document.clone()));
        }
    }
    drop(definitions);

    let last = rows.last().filter(|_| has_more);
    page.next = last.map(|(key, _)| format!("{}/{}", key.kind.as_str(), key.name.as_str()));
    page.definitions.extend(rows.iter().filter_map(|(key, document)| {
        let document = Meaning::read_stored(key, Some(document)).ok()?.shown()?;
        Some(Definition { kind: key.kind.as_str().to_owned(), name: key.name.as_str().to_owned(), document })
    }));
    page
}

/// Who changed the definitions, from where, and what: the last 10,000 changes, newest first.
#[utoipa::path(get, path = "/v1/definitions/log", params(LogQuery), responses(
    (status = 200, description = "A page of records", body = ChangeLog)
))]
pub async fn log(State(admin): State<AdminState>, ApiQuery(query): ApiQuery<LogQuery>) -> Json<ChangeLog> {
    let definitions = admin.access.definitions.read();
    let is_older = |known: &&store::ChangeRecord| query.before.is_none_or(|before| known.revision.0 < before);
    let mut older = definitions.records().rev().filter(is_older);
    let records: Vec<ChangeRecord> = older.by_ref().take(page_rows(query.limit)).map(record).collect();
    let next = older.next().and(records.last()).map(|oldest| oldest.revision);
    Json(ChangeLog { revision: definitions.revision.0, records, next })
}

/// A record as the API shows it.
pub fn record(record: &store::ChangeRecord) -> ChangeRecord {
    let [who, from, what] = [&record.who, &record.from, &record.what].map(|text| text.as_str().to_owned());
    ChangeRecord { revision: record.revision.0, at: time::text(WallTime(record.at_s)), who, from, what }
}

/// A mode as the API shows it.
pub fn mode(mode: quorate_access::Mode) -> Mode {
    match mode {
        quorate_access::Mode::Open => Mode::Open,
        quorate_access::Mode::Report => Mode::Report,
        quorate_access::Mode::Enforce => Mode::Enforce,
    }
}
