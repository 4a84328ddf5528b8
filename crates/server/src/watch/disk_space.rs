//! Polls free disk space and the limit of open files.
//!
//! Owns: stopping the intake of messages on a nearly full disk, and releasing or renewing the reserve.
//! Does not: hold the thresholds (`status::headroom`) or make writes wait (`disk::disk_full`).

use quorate_node::Event;
use quorate_node::client::Intake;
use quorate_storage::Disk;

use crate::disk::disk_full::DiskReserve;
use crate::limits::DISK_KEPT_BYTES;
use crate::status::events::NodeEvent;
use crate::status::metrics::process::open_files_max;
use crate::watch::context::WatchContext;

/// Looks once. Blocks while the disk does not answer.
pub fn look(context: &WatchContext, disk: &dyn Disk, reserve: &DiskReserve) {
    let headroom = &context.resources.headroom;
    let usage = disk.usage().ok();
    match usage {
        Some(usage) if usage.available_bytes < DISK_KEPT_BYTES => _ = reserve.give_back(),
        Some(usage) => reserve.renew(usage.available_bytes, headroom.enough_bytes()),
        None => (),
    }
    let before = headroom.intake();
    let free_bytes = usage.map_or(u64::MAX, |usage| usage.available_bytes);
    headroom.note_disk(free_bytes);
    headroom.note_files(open_files_max());
    tell(context, before, free_bytes);
}

/// Tells operators whether messages are taken in, when that has changed.
fn tell(context: &WatchContext, before: Intake, free_bytes: u64) {
    let intake = context.resources.headroom.intake();
    if intake == before {
        return;
    }
    context.inbox.report(Event::DiskLow(intake == Intake::Closed));
    match context.resources.headroom.shortage() {
        Some(shortage) => {
            context.metrics.disk_low.set(1);
            context.diagnostics.events.note(&NodeEvent::DiskLow(shortage));
            tracing::warn!(
                free_bytes,
                needed_bytes = shortage.needed_bytes,
                setting = "storage.disk_soft_bytes",
                "disk space is low: messages are not accepted until space is freed"
            );
        }
        None => {
            context.metrics.disk_low.set(0);
            context.diagnostics.events.note(&NodeEvent::DiskEnough);
            tracing::info!(free_bytes, "the disk has space again: messages are accepted");
        }
    }
}
