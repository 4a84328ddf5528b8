//! `POST /v1/site/rest`: the messages that a fenced site has committed and the active site lacks.
//!
//! Owns: the two walks over the logs, and which line is a copy. Does not: know a line's form; `quorate_flow::rest` does.
//! Invariants: nothing is sent before all of the rest was read once; only a whole answer ends with an empty line.
//! Limits: `REST_MESSAGES_KNOWN_MAX`. See: docs/operations/sites.md.

use std::collections::{HashMap, HashSet};
use std::io;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use quorate_api::ErrorBody;
use quorate_codec::PublishProperties;
use quorate_flow::message::Message;
use quorate_flow::position::{History, Position};
use quorate_flow::rest::RestLine;
use quorate_state::hash::stable_hash;
use quorate_state::site::{RestMessage, RestReader};
use quorate_state::{GroupId, LogIndex, Timestamp};
use tokio::sync::mpsc;

use super::{refused, status};
use crate::admin::error::ApiError;
use crate::admin::http::ConnectionDeadline;
use crate::admin::state::AdminState;
use crate::inbox::question::look;
use crate::limits::{BACKUP_PIECE_MAX, REST_MESSAGES_KNOWN_MAX};
use crate::process::clock::unix_ms;

/// Pieces of the answer made ahead of whoever takes them.
const PIECES_AHEAD: usize = 4;

/// The entries of one partition behind the cut.
struct Walk {
    group: GroupId,
    after: LogIndex,
    reader: RestReader,
}

/// Tells a message from its copies. A node gives each matching partition the same bytes.
#[derive(Default)]
struct Copies {
    /// Messages that a partition has taken to pass them on. What is passed on without that has survived at the other site.
    passed_on: HashSet<u64>,
    /// How often a message has a line that is no copy, and how often the partition that was read last has it.
    seen: HashMap<u64, (u32, GroupId, u32)>,
}

/// The messages that only this fenced site has, as JSON Lines.
#[utoipa::path(post, path = "/v1/site/rest", responses(
    (status = 200, description = "One line for each message and partition. It is complete only if an empty line ends it", content_type = "application/jsonl"),
    (status = 409, description = "The site is not fenced, or its log no longer has the rest", body = ErrorBody)))]
pub async fn rest(
    State(admin): State<AdminState>,
    Extension(deadline): Extension<ConnectionDeadline>,
) -> Result<Response, ApiError> {
    let history = History(status(&admin, false).await?.history.0);
    let groups = (1..=admin.backups.settings.partitions()).map(GroupId);
    let cuts =
        look(&admin.inbox, |node, _| groups.map(|group| Ok((group, node.rest_begin(group)?))).collect());
    let cuts: Result<Vec<(GroupId, LogIndex)>, String> = cuts.await?;
    let (cuts, mut copies) = (cuts.map_err(refused)?, Copies::default());
    for mut walk in cuts.iter().map(Walk::from) {
        while let Some((messages, _)) = walk.next(&admin).await? {
            deadline.extend(BACKUP_PIECE_MAX);
            messages.iter().for_each(|message| copies.note(message));
        }
    }
    let (sender, pieces) = mpsc::channel(PIECES_AHEAD);
    // It ends with the answer: nobody takes its next piece then.
    tokio::spawn(async move {
        for mut walk in cuts.iter().map(Walk::from) {
            while let Some((messages, time)) = walk.next(&admin).await.ok()? {
                deadline.extend(BACKUP_PIECE_MAX);
                sender.send(copies.lines(messages, (history, walk.group), time)).await.ok()?;
            }
        }
        sender.send(Bytes::from_static(b"\n")).await.ok()
    });
    let stream = futures_util::stream::unfold(pieces, |mut pieces| async {
        Some((Ok::<_, io::Error>(pieces.recv().await?), pieces))
    });
    Ok(([(header::CONTENT_TYPE, "application/jsonl")], Body::from_stream(stream)).into_response())
}

impl From<&(GroupId, LogIndex)> for Walk {
    fn from(&(group, after): &(GroupId, LogIndex)) -> Walk {
        Walk { group, after, reader: RestReader::default() }
    }
}

impl Walk {
    /// The messages of the next entries, with the partition's present time; `None` at the end.
    async fn next(&mut self, admin: &AdminState) -> Result<Option<(Vec<RestMessage>, Timestamp)>, ApiError> {
        let group = self.group;
        let read = admin.operations.read_rest(&admin.inbox, group, self.after).await.map_err(|_| {
            ApiError::unavailable(
                "undecided",
                format!("partition {group} does not answer"),
                "repeat the request",
            )
        })?;
        let rest = read.ok_or_else(|| {
            let message =
                format!("the log of partition {group} no longer has the entries that the other site lacks");
            ApiError::conflict(
                "rest_gone",
                message,
                "`quorate rescue` saves this site's state; then rejoin with --discard-rest",
            )
        })?;
        let mut messages = Vec::new();
        for data in &rest.entries {
            self.after.0 += 1;
            messages.extend(self.reader.read(self.after, data));
        }
        Ok((!rest.entries.is_empty()).then_some((messages, rest.time)))
    }
}

impl Copies {
    fn note(&mut self, message: &RestMessage) {
        if message.via.is_none() && !message.fans_out && self.passed_on.len() < REST_MESSAGES_KNOWN_MAX {
            self.passed_on.insert(stable_hash(&message.encoded));
        }
    }

    /// Whether a message is a copy; `None` if it is no part of the rest.
    fn is_copy(&mut self, message: &RestMessage, group: GroupId) -> Option<bool> {
        let hash = stable_hash(&message.encoded);
        if message.via.is_some() {
            return self.passed_on.contains(&hash).then_some(true);
        }
        if self.seen.len() >= REST_MESSAGES_KNOWN_MAX && !self.seen.contains_key(&hash) {
            return Some(false);
        }
        let (written, last, here) = self.seen.entry(hash).or_insert((0, group, 0));
        *here = if std::mem::replace(last, group) == group { *here + 1 } else { 1 };
        Some(std::mem::replace(written, (*written).max(*here)) >= *here)
    }

    fn lines(
        &mut self,
        messages: Vec<RestMessage>,
        (history, group): (History, GroupId),
        now: Timestamp,
    ) -> Bytes {
        let mut out = Vec::new();
        for found in messages {
            let Some(is_copy) = self.is_copy(&found, group) else { continue };
            let RestMessage { position, stamp, fans_out, message, .. } = found;
            let mut more = PublishProperties::decode_forwarded(&message.properties).unwrap_or_default();
            let at_ms = unix_ms().saturating_sub(now.0.saturating_sub(stamp.0));
            let whole = Message {
                position: Some(Position { index: position.index.0, offset: position.offset }),
                topic: message.topic,
                qos: message.qos,
                retain: message.retain,
                properties: std::mem::take(&mut more.user_properties),
                more: Message::more_of(more),
                payload: message.payload,
                received: jiff::Timestamp::from_millisecond(at_ms.cast_signed()).unwrap_or_default(),
                origin: None,
            };
            RestLine {
                history,
                partition: group.0,
                publisher: message.publisher,
                is_routed: fans_out,
                is_copy,
                message: whole,
            }
            .write(&mut out);
        }
        out.into()
    }
}
