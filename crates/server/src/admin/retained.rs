//! `/v1/retained`: retained messages listed, read and deleted.
//!
//! Owns: the pages over all partitions, the way to the partition of a topic. Does not: know topics below `$SYS`, which no
//! partition has. Invariants: a deletion is answered when it is durable.
//! Limits: `ADMIN_PAGE_ROWS_MAX`.

use axum::Json;
use axum::extract::State;
use quorate_api::{
    ErrorBody, RetainedDeleted, RetainedDeletedPage, RetainedMessage, RetainedPage, RetainedSummary,
};
use quorate_codec::{Text, TopicFilter, TopicName};
use quorate_node::node::Operation;
use quorate_node::routing::retained_partition;
use quorate_state::{GroupId, LogIndex};
use serde::Deserialize;

use crate::admin::error::{ApiError, ApiQuery};
use crate::admin::gather::{Gathered, Places, ask_group, gather, merge, no_leader};
use crate::admin::sessions::{operate, operate_all, page_rows};
use crate::admin::state::AdminState;
use crate::inquiry::message::{Answer, Inquiry, Rows};

/// Which page, and which topics.
#[derive(Debug, Default, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub struct PageQuery {
    /// Start after this topic; omit for the first page.
    after: Option<String>,
    /// Page size, at most 1,000; default 100.
    limit: Option<usize>,
    /// Topic filter. The default, `#`, does not match topics that begin with `$`.
    filter: Option<String>,
    /// Only messages published at least this many seconds ago.
    older_than_s: Option<u64>,
}

/// Which message.
#[derive(Debug, Default, Deserialize, utoipa::IntoParams)]
#[into_params(parameter_in = Query)]
pub struct TopicQuery {
    /// Topic name.
    topic: String,
}

/// Retained messages of the whole cluster in byte order of topics.
#[utoipa::path(get, path = "/v1/retained", params(PageQuery), responses(
    (status = 200, description = "A page of retained messages", body = RetainedPage),
    (status = 400, description = "`filter` or `after` is invalid", body = ErrorBody),
    (status = 503, description = "The node does not answer in time", body = ErrorBody)
))]
pub async fn list(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<PageQuery>,
) -> Result<Json<RetainedPage>, ApiError> {
    Ok(Json(page(&admin, query).await?))
}

async fn page(admin: &AdminState, query: PageQuery) -> Result<RetainedPage, ApiError> {
    let filter = parse_filter("filter", query.filter.as_deref().unwrap_or("#"))?;
    let after = query.after.as_deref().map(|after| parse_topic("after", after)).transpose()?;
    let max = page_rows(query.limit);
    let places = Places::of(admin).await?;
    let groups = if filter.has_wildcard() {
        places.all()
    } else {
        vec![retained_partition(filter.as_str(), admin.router.partitions).0]
    };
    let found = gather(&admin.inquiry, &places, &groups, |groups| Inquiry::Retained {
        groups,
        filter: filter.as_str().to_owned(),
        after: after.as_ref().map(|after| after.as_str().to_owned()),
        max,
    });
    let Gathered { answers, incomplete } = found.await;
    let rows = answers.into_iter().filter_map(|answer| match answer {
        Answer::Retained(rows) => Some(rows),
        _ => None,
    });
    let key = |row: &RetainedSummary| row.topic.clone();
    let Rows { mut rows, resume } = merge(rows.collect(), max, key, String::cmp);
    if let Some(least) = query.older_than_s {
        rows.retain(|row| row.age_s.is_some_and(|age| age >= least));
    }
    Ok(RetainedPage { messages: rows, next: resume, incomplete_groups: incomplete })
}

/// Deletes the page of retained messages that `GET` lists with the same parameters, each as in `DELETE
/// /v1/retained/message`.
#[utoipa::path(delete, path = "/v1/retained", params(PageQuery), responses(
    (status = 200, description = "The messages are deleted; continue with `next` until it is null", body = RetainedDeletedPage),
    (status = 400, description = "`filter` is missing or invalid, or `after` is invalid", body = ErrorBody),
    (status = 503, description = "The deletion was not confirmed in time; it may still take effect", body = ErrorBody)
))]
pub async fn delete_page(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<PageQuery>,
) -> Result<Json<RetainedDeletedPage>, ApiError> {
    if query.filter.is_none() {
        let hint = "give a filter; # selects all";
        return Err(ApiError::bad_request(
            "nothing_chosen",
            "the request does not say which messages to delete",
            hint,
        ));
    }
    // Without an age, a message that has replaced the listed one is meant as well: the replica that was read may lag.
    let spares_newer = query.older_than_s.is_some();
    let RetainedPage { messages, next, incomplete_groups } = page(&admin, query).await?;
    let operations = messages.iter().map(|message| {
        let index = message.log_index.filter(|_| spares_newer).map(LogIndex);
        parse_topic("topic", &message.topic).map(|topic| Operation::DeleteRetained { topic, index })
    });
    let deleted = operate_all(&admin, operations.collect::<Result<_, _>>()?).await?;
    tracing::info!(deleted, "retained messages deleted by an operator");
    Ok(Json(RetainedDeletedPage { deleted, next, incomplete_groups }))
}

/// The retained message of a topic, with its payload.
#[utoipa::path(get, path = "/v1/retained/message", params(TopicQuery), responses(
    (status = 200, description = "The message", body = RetainedMessage),
    (status = 400, description = "`topic` is not a valid topic name", body = ErrorBody),
    (status = 404, description = "The topic has no retained message", body = ErrorBody),
    (status = 503, description = "No node with a replica of the topic's partition answers", body = ErrorBody)
))]
pub async fn message(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<TopicQuery>,
) -> Result<Json<RetainedMessage>, ApiError> {
    let topic = parse_topic("topic", &query.topic)?;
    match find(&admin, &topic).await? {
        Some(message) => Ok(Json(message)),
        None => Err(ApiError::not_found(
            "retained_not_found",
            format!("topic {:?} has no retained message", topic.as_str()),
            "`quorate retained list --filter FILTER` lists the topics that have one",
        )),
    }
}

/// Deletes the retained message of a topic, without notifying subscribers. Responds when the deletion is durable.
#[utoipa::path(delete, path = "/v1/retained/message", params(TopicQuery), responses(
    (status = 200, description = "The topic no longer has a retained message", body = RetainedDeleted),
    (status = 400, description = "`topic` is not a valid topic name", body = ErrorBody),
    (status = 503, description = "The deletion was not confirmed in time; it may still take effect", body = ErrorBody)
))]
pub async fn delete(
    State(admin): State<AdminState>,
    ApiQuery(query): ApiQuery<TopicQuery>,
) -> Result<Json<RetainedDeleted>, ApiError> {
    let topic = parse_topic("topic", &query.topic)?;
    let existed = find(&admin, &topic).await?.is_some();
    let group = home(&admin, &topic);
    operate(&admin, Operation::DeleteRetained { topic, index: None }, group).await?;
    tracing::info!(group = group.0, existed, "retained message deleted by an operator");
    Ok(Json(RetainedDeleted { topic: query.topic, existed }))
}

fn home(admin: &AdminState, topic: &TopicName) -> GroupId {
    retained_partition(topic.as_str(), admin.router.partitions)
}

async fn find(admin: &AdminState, topic: &TopicName) -> Result<Option<RetainedMessage>, ApiError> {
    let places = Places::of(admin).await?;
    let group = home(admin, topic);
    let inquiry = Inquiry::RetainedMessage { topic: topic.as_str().to_owned() };
    match ask_group(&admin.inquiry, &places, group, &inquiry).await {
        Some(Answer::RetainedMessage(message)) => Ok(message),
        _ => Err(no_leader(group)),
    }
}

/// A topic filter in a parameter.
pub fn parse_filter(parameter: &str, text: &str) -> Result<TopicFilter, ApiError> {
    let parsed = Text::parse(text).ok().and_then(|text| TopicFilter::new(text).ok());
    parsed.ok_or_else(|| {
        ApiError::bad_request(
            "filter_invalid",
            format!("{parameter}: {text:?} is not a valid topic filter"),
            "levels are separated by /; + matches one level, and a final # matches all remaining levels",
        )
    })
}

/// A topic name in a parameter.
pub fn parse_topic(parameter: &str, text: &str) -> Result<TopicName, ApiError> {
    let parsed = Text::parse(text).ok().and_then(|text| TopicName::new(text).ok());
    parsed.ok_or_else(|| {
        ApiError::bad_request(
            "topic_invalid",
            format!("{parameter}: {text:?} is not a valid topic name"),
            "a topic name must not be empty or contain + or #",
        )
    })
}
