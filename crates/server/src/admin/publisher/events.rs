//! `POST /resources/{id}/events`: an event becomes messages in the queue of each of its servers.
//!
//! Owns: the checks before the log, and the answer. Does not: judge an event's order; the partition of each queue does.
//! Invariants: 202 means that every server's partition has committed its part; one server's trouble keeps the event from no other,
//! because it may switch a machine off; a node without a lease takes nothing, because its definitions may be out of date.
//! Limits: `EVENT_AHEAD_MAX`. Spec: contract D1. See: docs/decisions/0062-publisher.md.

use std::collections::BTreeMap;

use aws_lc_rs::digest::{SHA256, digest};
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::Json;
use bytes::BytesMut;
use jiff::Timestamp;
use quorate_api::ErrorBody;
use quorate_api::publisher::{EventOutcome, EventReceipt, Resource, ResourceEvent as Posted, ServerReceipt};
use quorate_codec::{PublishProperties, QoS, Text};
use quorate_flow::definition::publisher::flow_name;
use quorate_flow::property::EVENT;
use quorate_flow::publisher::{Announcement, Event, Tag, announce};
use quorate_node::action::EventRefusal;
use quorate_state::Message;
use quorate_state::resource::{self, ResourceEvent};
use serde_json::Value;

use crate::access::documents::flow::client_id;
use crate::admin::definitions::resources::forbidden;
use crate::admin::error::{ApiError, ApiJson, ApiPath, off_thread};
use crate::admin::publisher::lookup::{self, invalid};
use crate::admin::state::AdminState;
use crate::inbox::operations::Taken;
use crate::limits::EVENT_AHEAD_MAX;

const REPEAT: &str = "repeat the request with the same eventId and time, at another node if there is one";

/// Takes an event, and sends its messages as soon as their servers can be reached.
#[utoipa::path(post, path = "/resources/{id}/events", operation_id = "post_event", params(
    ("id" = u64, Path, description = "The resource's id")
), request_body = Posted, responses(
    (status = 202, description = "The event is durable, or need not be sent", body = EventReceipt),
    (status = 422, description = "A field is not valid, or a template fails with these values; other servers have the event", body = ErrorBody),
    (status = 503, description = "No quorum or no room; some servers may have the event. Repeat it after the time in Retry-After", body = ErrorBody)
))]
pub async fn post(
    State(admin): State<AdminState>,
    ApiPath(id): ApiPath<u64>,
    ApiJson(posted): ApiJson<Posted>,
) -> Result<(StatusCode, Json<EventReceipt>), ApiError> {
    if admin.health.lease.state.read().until <= admin.clock.now() {
        return Err(ApiError::unavailable(
            "no_quorum",
            "this node is not in touch with a majority of the cluster",
            REPEAT,
        ));
    }
    if let Some(why) = admin.resources.held_reason() {
        return Err(ApiError::unavailable("no_room", format!("this node takes no events: {why}"), REPEAT));
    }
    let (revision, resource, servers) = {
        let definitions = admin.access.definitions.read();
        let resource = lookup::resource(&definitions, id)?;
        let hidden =
            |id| lookup::server(&definitions, id).ok().and_then(forbidden).unwrap_or_default().to_vec();
        let servers: BTreeMap<u64, Vec<String>> =
            resource.servers.iter().map(|entry| (entry.server_id, hidden(entry.server_id))).collect();
        (definitions.revision, resource, servers)
    };
    let is_timed = posted.time.is_some();
    let event = read(id, &resource, posted)?;
    let render = move || {
        let parts = servers.into_iter().map(|(server, forbidden)| {
            let announced = announce(&resource, server, &forbidden, &event);
            (server, announced.map(|announced| part(server, &resource, (&event, is_timed), announced)))
        });
        parts.collect::<Vec<_>>()
    };
    let (mut servers, mut parts, mut unrendered) = (Vec::new(), Vec::new(), None);
    for (server, part) in off_thread(render).await? {
        match part {
            Ok(None) => {}
            Ok(Some(part)) => {
                servers.push(server);
                parts.push(part);
            }
            Err(fault) => {
                let why = format!("server {server} got nothing of an event of resource {id}: {fault}");
                admin.diagnostics.flows.template_failed(
                    &flow_name(server),
                    why.clone(),
                    revision,
                    admin.clock.now(),
                );
                unrendered = Some(invalid("template_failed", why, fault.hint));
            }
        }
    }
    let taken = admin.operations.take_events(&admin.inbox, parts).await;
    let servers = servers
        .into_iter()
        .zip(taken)
        .map(|(server, taken)| receipt(id, server, taken))
        .collect::<Result<_, _>>()?;
    unrendered.map_or(Ok((StatusCode::ACCEPTED, Json(EventReceipt { servers }))), Err)
}

fn read(id: u64, resource: &Resource, posted: Posted) -> Result<Event, ApiError> {
    let Posted { event: kind, event_id, time, name, user, previous_user } = posted;
    let now = Timestamp::now();
    let time = time.map_or(Ok(now), |text| text.parse()).ok().filter(|time| *time >= Timestamp::UNIX_EPOCH);
    let time = time.ok_or_else(|| {
        invalid(
            "event_invalid",
            "`time` is not a date and time with an offset",
            "write it as \"2027-01-31T12:00:00.000Z\"",
        )
    })?;
    if time.duration_since(now).as_secs() > EVENT_AHEAD_MAX.as_secs().cast_signed() {
        let message = format!("`time` is {time:.0}, and this node's clock says {now:.0}");
        return Err(invalid(
            "event_ahead",
            message,
            "set both clocks and check the offset, or leave `time` out",
        ));
    }
    if event_id.as_ref().is_some_and(|id| !id.is_string() && !id.is_number()) {
        return Err(invalid(
            "event_invalid",
            "`eventId` is neither a string nor a number",
            "send one of those",
        ));
    }
    let (name, id_given) = (name.unwrap_or_else(|| resource.name.clone()), event_id.filter(|id| id != ""));
    Ok(Event { resource: id, name, kind, id: id_given, time, user, previous_user })
}

/// What one server's partition is given; `None` if the event has no message for it.
fn part(
    server: u64,
    resource: &Resource,
    (event, is_timed): (&Event, bool),
    announced: Vec<Announcement>,
) -> Option<(ResourceEvent, Vec<Message>)> {
    let ends_off = announced.last()?.switches_off;
    let judged = ResourceEvent {
        client_id: client_id(&flow_name(server)),
        resource: event.resource,
        at_ms: event.time.as_millisecond().unsigned_abs(),
        id: event.id.as_ref().map(hash),
        // The clocks of two nodes differ. That must not keep a machine running.
        is_forced: ends_off && !is_timed,
        replaces: resource.latest && announced.iter().any(|announcement| announcement.switches_off),
    };
    let qos = QoS::from_value(resource.qos).unwrap_or(QoS::ExactlyOnce);
    let message = |Announcement { topic, payload, switches_off }| {
        let tag = Tag { resource: event.resource, qos, is_replaceable: !switches_off };
        let user_properties =
            vec![(Text::from_static(EVENT), Text::parse(&tag.to_string()).unwrap_or_default())];
        let mut properties = BytesMut::new();
        let written =
            PublishProperties { user_properties, ..Default::default() }.encode_forwarded(&mut properties);
        written.expect("a short property can be encoded");
        let (qos, retain) = (qos.max(QoS::AtLeastOnce), resource.retain);
        Message {
            topic,
            qos,
            retain,
            expiry_s: None,
            publisher: 0,
            properties: properties.freeze(),
            payload: payload.into(),
        }
    };
    Some((judged, announced.into_iter().map(message).collect()))
}

/// Never 0. The number 7 and the string "7" are the same id. Hashes are stored, so this must not change.
fn hash(id: &Value) -> u64 {
    let text = id.as_str().map_or_else(|| id.to_string(), str::to_owned);
    digest(&SHA256, text.as_bytes())
        .as_ref()
        .first_chunk()
        .map_or(0, |bytes| u64::from_le_bytes(*bytes))
        .max(1)
}

fn receipt(resource: u64, server_id: u64, taken: Option<Taken>) -> Result<ServerReceipt, ApiError> {
    let outcome = match taken {
        Some(Ok(resource::EventOutcome::Queued)) => EventOutcome::Queued,
        Some(Ok(resource::EventOutcome::Repeated)) => EventOutcome::Repeated,
        Some(Ok(resource::EventOutcome::Outdated)) => {
            tracing::info!(resource, server_id, "an event is older than its predecessor, and is not sent");
            EventOutcome::Outdated
        }
        Some(Err(EventRefusal::Full)) => {
            let hint =
                format!("`quorate doctor --flow {}` says why it has filled; {REPEAT}", flow_name(server_id));
            return Err(ApiError::unavailable(
                "no_room",
                format!("the queue of server {server_id} is full"),
                hint,
            ));
        }
        Some(Err(EventRefusal::NoPublisher)) | None => {
            let message = format!(
                "the cluster has not confirmed the event for server {server_id}; it may still be sent"
            );
            return Err(ApiError::unavailable("undecided", message, REPEAT));
        }
    };
    Ok(ServerReceipt { server_id, outcome })
}
