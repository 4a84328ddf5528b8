//! Stores a bridge's outbound messages in its archive, and then lets the relay have them.
//!
//! Owns: when an object is written, and the pauses after trouble with the store. Limits: `OBJECT_MESSAGES`.

use std::time::Duration;

use quorate_api::flows::FlowState;
use tokio::time::{Instant, sleep, timeout_at};

use super::limits::OBJECT_MESSAGES;
use super::port::Port;
use crate::archive::{Chain, Fault, Shelf, Store};
use crate::definition::archive::Archive;
use crate::worker::handshake::Assignment;
use crate::worker::limits::{OBJECT_PAYLOAD_BYTES, RETRY_AFTER, TROUBLE_TIME_MAX};

/// Writes object after object. Returns when another process should try.
pub async fn run(assignment: &Assignment, archive: &Archive, port: &Port<'_>) -> Option<()> {
    let Assignment { flow, session, acknowledged, .. } = assignment;
    let open = async || {
        let shelf = Shelf::new(&Store::open(archive)?, &flow.name, session.history);
        Chain::open(shelf, session.partition, *acknowledged).await
    };
    let mut chain = persist(port, open).await?;
    loop {
        while port.unarchived().0 == 0 {
            port.arrived().await;
        }
        let due = Instant::now() + Duration::from_secs(archive.every_s.into());
        let is_enough = |(messages, bytes)| messages >= OBJECT_MESSAGES || bytes >= OBJECT_PAYLOAD_BYTES;
        while !is_enough(port.unarchived()) && timeout_at(due, port.arrived()).await.is_ok() {}
        let batch = port.take_unarchived();
        let appended = persist(port, async || chain.append(&batch).await).await?;
        port.archived(batch.len(), appended.map_or(0, |appended| appended.header.messages));
    }
}

/// Tries something with the store until it works, or another process should try.
async fn persist<T>(port: &Port<'_>, mut attempt: impl AsyncFnMut() -> Result<T, Fault>) -> Option<T> {
    let began = Instant::now();
    loop {
        let outcome = attempt().await;
        port.archive_stands(outcome.as_ref().err().map(|fault| {
            (
                if matches!(fault, Fault::Passing(_)) { FlowState::Retrying } else { FlowState::Stopped },
                fault.to_string(),
            )
        }));
        if outcome.is_ok() || began.elapsed() > TROUBLE_TIME_MAX {
            return outcome.ok();
        }
        sleep(RETRY_AFTER + began.elapsed() / 10).await;
    }
}
