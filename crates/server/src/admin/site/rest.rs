//! `POST /v1/site/rest`: the messages that a fenced site has committed and the active site lacks.
//!
//! Owns: the walks over the logs. Does not: know a line's form, or which one is a copy; see `quorate_flow::rest` and `copies`.
//! Invariants: nothing is sent before all of the rest was read once; only a whole answer ends with an empty line.
//! See: docs/operations/sites.md.

use std::io;
use std::time::Duration;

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
use quorate_state::site::{RestMessage, RestReader, Role};
use quorate_state::{GroupId, LogIndex, Timestamp};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep};

use super::copies::{Plan, Survey};
use super::{refused, status};
use crate::admin::error::ApiError;
use crate::admin::http::ConnectionDeadline;
use crate::admin::state::AdminState;
use crate::inbox::question::look;
use crate::limits::{ADMIN_LEADER_PAUSE, BACKUP_PIECE_MAX, REST_CUTS_WAIT};
use crate::process::clock::unix_ms;

/// Pieces of the answer made ahead of whoever takes them.
const PIECES_AHEAD: usize = 4;

/// The entries of one partition behind the cut.
struct Walk {
    group: GroupId,
    after: LogIndex,
    reader: RestReader,
    /// See [`Plan::is_copy`].
    place: usize,
}

/// The messages that only this fenced site has, as JSON Lines.
#[utoipa::path(post, path = "/v1/site/rest", responses(
    (status = 200, description = "One line for each message and partition. It is complete only if an empty line ends it", content_type = "application/jsonl"),
    (status = 409, description = "The site is not fenced, or its log no longer has the rest", body = ErrorBody)))]
pub async fn rest(
    State(admin): State<AdminState>,
    Extension(deadline): Extension<ConnectionDeadline>,
) -> Result<Response, ApiError> {
    let site = status(&admin).await?;
    let is_fenced = site.standing.is_some_and(|standing| standing.role == Role::Fenced);
    let cuts = cuts(&admin, if is_fenced { REST_CUTS_WAIT } else { Duration::ZERO }).await?;
    let (history, mut survey) = (History(site.history.0), Survey::default());
    for mut walk in cuts.iter().map(Walk::from) {
        while let Some((messages, _)) = walk.next(&admin).await? {
            deadline.extend(BACKUP_PIECE_MAX);
            messages.iter().for_each(|message| survey.note(walk.group, message));
        }
    }
    let (sender, pieces) = mpsc::channel(PIECES_AHEAD);
    // It ends with the answer: nobody takes its next piece then.
    tokio::spawn(async move {
        let plan = tokio::task::spawn_blocking(|| survey.finish()).await.ok()?;
        for number in 0..=plan.last_walk() {
            for mut walk in cuts.iter().map(Walk::from) {
                while let Some((messages, time)) = walk.next(&admin).await.ok()? {
                    deadline.extend(BACKUP_PIECE_MAX);
                    sender.send(walk.lines(messages, (&plan, number), history, time)).await.ok()?;
                }
            }
        }
        sender.send(Bytes::from_static(b"\n")).await.ok()
    });
    let stream = futures_util::stream::unfold(pieces, |mut pieces| async {
        Some((Ok::<_, io::Error>(pieces.recv().await?), pieces))
    });
    Ok(([(header::CONTENT_TYPE, "application/jsonl")], Body::from_stream(stream)).into_response())
}

/// Where the rest of each partition begins, as soon as that is known of all.
async fn cuts(admin: &AdminState, patience: Duration) -> Result<Vec<(GroupId, LogIndex)>, ApiError> {
    let until = Instant::now() + patience;
    loop {
        let groups = (1..=admin.backups.settings.partitions()).map(GroupId);
        let cuts =
            look(&admin.inbox, |node, _| groups.map(|group| Ok((group, node.rest_begin(group)?))).collect());
        let cuts: Result<Vec<(GroupId, LogIndex)>, String> = cuts.await?;
        if cuts.is_ok() || Instant::now() >= until {
            return cuts.map_err(refused);
        }
        sleep(ADMIN_LEADER_PAUSE).await;
    }
}

impl From<&(GroupId, LogIndex)> for Walk {
    fn from(&(group, after): &(GroupId, LogIndex)) -> Walk {
        Walk { group, after, reader: RestReader::default(), place: 0 }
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

    /// The lines that one of the later walks writes for these messages.
    fn lines(
        &mut self,
        messages: Vec<RestMessage>,
        (plan, number): (&Plan, u16),
        history: History,
        now: Timestamp,
    ) -> Bytes {
        let (group, mut out) = (self.group, Vec::new());
        for found in messages {
            let Some(is_copy) = plan.is_copy((number, group), &mut self.place, &found) else { continue };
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
                // A flow takes its partition's lines of the first walk, which are in the order of the log.
                is_routed: fans_out && number == 0,
                is_copy,
                message: whole,
            }
            .write(&mut out);
        }
        out.into()
    }
}
