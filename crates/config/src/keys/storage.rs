//! `[storage]`: log, cache, disk space and scrubbing.

use crate::reader::{Reader, Section};
use crate::units::MIB;

/// The log and the index store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StorageSettings {
    /// Size of one log segment.
    pub segment_bytes: u64,
    /// Cache of message bodies read back from the log.
    pub body_cache_bytes: u64,
    /// Log size above which old segments are compacted.
    pub log_bytes_target: u64,
    /// With fewer free bytes on the disk no message of a client is taken in; 0 for no such limit.
    pub disk_soft_bytes: u64,
    /// Bytes of the disk that are held for the time when it is full; 0 for none.
    pub disk_reserve_bytes: u64,
    /// Bytes a second that the walk over the disk checks; 0 for no walk.
    pub scrub_bytes_per_second: u64,
}

impl Default for StorageSettings {
    fn default() -> Self {
        StorageSettings {
            segment_bytes: 64 * MIB,
            body_cache_bytes: 64 * MIB,
            log_bytes_target: 512 * MIB,
            disk_soft_bytes: 256 * MIB,
            disk_reserve_bytes: 64 * MIB,
            scrub_bytes_per_second: 4 * MIB,
        }
    }
}

pub(crate) fn read_storage(
    reader: &mut Reader<'_>,
    mut section: Section<'_, '_>,
    defaults: StorageSettings,
) -> StorageSettings {
    let storage = StorageSettings {
        segment_bytes: section
            .bytes(reader, "segment_bytes", 32 * MIB, 1024 * MIB)
            .unwrap_or(defaults.segment_bytes),
        body_cache_bytes: section
            .bytes(reader, "body_cache_bytes", MIB, 1 << 40)
            .unwrap_or(defaults.body_cache_bytes),
        log_bytes_target: section
            .bytes(reader, "log_bytes_target", 128 * MIB, 1 << 45)
            .unwrap_or(defaults.log_bytes_target),
        disk_soft_bytes: section
            .bytes(reader, "disk_soft_bytes", 0, 1 << 45)
            .unwrap_or(defaults.disk_soft_bytes),
        disk_reserve_bytes: section
            .bytes(reader, "disk_reserve_bytes", 0, 1 << 40)
            .unwrap_or(defaults.disk_reserve_bytes),
        scrub_bytes_per_second: section
            .bytes(reader, "scrub_bytes_per_second", 0, 1 << 40)
            .unwrap_or(defaults.scrub_bytes_per_second),
    };
    if storage.log_bytes_target < storage.segment_bytes.saturating_mul(4) {
        let place = section.place_of("log_bytes_target");
        reader.error(
            &place,
            "`storage.log_bytes_target` is below four times `storage.segment_bytes`",
            "raise log_bytes_target or lower segment_bytes: only whole segments are freed",
        );
    }
    section.finish(reader);
    storage
}
