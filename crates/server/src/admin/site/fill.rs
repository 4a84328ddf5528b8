//! Filling a standby: the active site sends a backup's cut, and the standby's leader of control hands it to its groups.
//!
//! Owns: both ends of the connection. Does not: make the cut (`admin::backup`) or apply a piece.
//! Invariants: each attempt has a fill of its own, so pieces of two cuts never mix; a fill that breaks off starts over.
//! Limits: one piece in the standby's groups at a time; `BACKUP_STALL_MAX`. See: docs/decisions/0063-second-site.md.

use quorate_node::node::{Operation, Piece, Wish};
use quorate_state::site::{FillPiece, Role};
use quorate_state::{FillId, GroupId, LogIndex, SiteId};
use quorate_storage::snapshot::{Chunk, Content};
use tokio::io::AsyncWrite;
use tokio::time::sleep;

use crate::admin::backup;
use crate::admin::state::AdminState;
use crate::inbox::question::look;
use crate::limits::{BACKUP_STALL_MAX, SITE_DIAL_PAUSE, SITE_FILL_PAUSE};
use crate::net::frame::FrameKind;
use crate::net::site::{Greeting, Output, SiteEnd, SiteError, SiteNode};
use crate::status::events::NodeEvent;

/// At the active site: accepts a cluster as the standby, and sends it a cut.
pub async fn serve(admin: &AdminState, standby: SiteId, mut output: Output<impl AsyncWrite + Unpin>) {
    let send = async {
        operate(admin, Operation::Site(Wish::Pair(standby))).await?;
        let cut = backup::cut_for_standby(admin).await;
        let mut chunks = cut.map_err(|error| SiteError::Refused(error.detail().message.clone()))?;
        admin.diagnostics.events.note(&NodeEvent::Site("The standby is being filled.".to_owned()));
        while let Some(chunk) = chunks.recv().await {
            output.write(FrameKind::SnapshotChunk, &chunk, BACKUP_STALL_MAX).await?;
        }
        Ok::<(), SiteError>(())
    };
    if let Err(error) = send.await {
        // The standby reports it, and asks again.
        let _told_or_gone =
            output.write(FrameKind::BackupRefused, error.to_string().as_bytes(), BACKUP_STALL_MAX).await;
    }
}

/// At a standby: fills the site whenever it wants that and this node leads control. Runs until it is dropped.
pub async fn watch(admin: &AdminState, end: &SiteEnd, own: &SiteNode, peers: &[String]) {
    for address in peers.iter().cycle() {
        let fill = loop {
            let wanted = look(&admin.inbox, |node, now| {
                let status = node.site_status(false, now);
                status.standing.filter(|standing| status.leads && standing.role == Role::Filling)
            });
            if let Ok(Some(standing)) = wanted.await {
                break FillId(standing.fill.0 + 1);
            }
            admin.site_links.note("the fill", None);
            sleep(SITE_DIAL_PAUSE).await;
        };
        match take(admin, end, (address, own), fill).await {
            Ok(()) => admin
                .diagnostics
                .events
                .note(&NodeEvent::Site("This site was filled, and follows.".to_owned())),
            Err(error) => {
                if admin.site_links.note("the fill", Some(error.to_string())) {
                    tracing::info!(address, %error, "the fill has failed, and starts over");
                }
                sleep(SITE_FILL_PAUSE).await;
            }
        }
    }
}

async fn take(
    admin: &AdminState,
    end: &SiteEnd,
    (address, own): (&str, &SiteNode),
    fill: FillId,
) -> Result<(), SiteError> {
    let mut connection = end.dial(address, &Greeting::Fill(own.clone())).await?;
    let last = GroupId(admin.backups.settings.partitions());
    loop {
        let frame = connection.input.read(BACKUP_STALL_MAX).await?;
        if frame.kind == FrameKind::BackupRefused {
            return Err(SiteError::Refused(String::from_utf8_lossy(&frame.payload).into_owned()));
        }
        let Chunk { group, number, content } =
            Chunk::decode(&frame.payload).map_err(|_| SiteError::Stranger)?;
        if (group, number) == (0, 0) {
            operate(admin, Operation::Site(Wish::BeginFill(fill))).await?;
        }
        let content = match content {
            Content::Bodies(bodies) => {
                FillPiece::Bodies(bodies.into_iter().map(|(index, body)| (LogIndex(index), body)).collect())
            }
            Content::Records(records) => FillPiece::Records(records),
            Content::End { .. } => FillPiece::End,
        };
        let is_last = GroupId(group) == last && content == FillPiece::End;
        operate(admin, Operation::Fill(Piece { group: GroupId(group), fill, number, content })).await?;
        if is_last {
            return operate(admin, Operation::Site(Wish::EndFill(fill))).await;
        }
    }
}

async fn operate(admin: &AdminState, operation: Operation) -> Result<(), SiteError> {
    admin
        .operations
        .carry_out(&admin.inbox, operation)
        .await
        .map_err(|error| SiteError::Refused(error.to_string()))
}
