//! Loading a checkpoint, and the exit code for a failed checkpoint store.

use bytes::Bytes;
use quorate_state::GroupId;
use quorate_storage::{CheckpointError, CheckpointStore};

use crate::process::exit::{ExitCode, chain, stop_now};

/// Bytes of records read at once when a checkpoint is loaded.
pub const LOAD_CHUNK_BYTES: usize = 1024 * 1024;

/// All records of a group's checkpoint.
pub fn load(store: &dyn CheckpointStore, group: GroupId) -> Result<Vec<(Bytes, Bytes)>, CheckpointError> {
    let mut records = Vec::new();
    if let Some(mut view) = store.view(group.0)? {
        loop {
            let chunk = view.next_chunk(LOAD_CHUNK_BYTES)?;
            if chunk.is_empty() {
                break;
            }
            records.extend(chunk);
        }
    }
    Ok(records)
}

/// Ends the process: the index store takes nothing any more. What is damaged in it the next start decides about.
pub fn fail(error: &CheckpointError) -> ! {
    let code = match error {
        CheckpointError::Version { .. } => ExitCode::Corrupt,
        CheckpointError::Behind { .. } | CheckpointError::NotInstalling { .. } => ExitCode::Internal,
        CheckpointError::Corrupt { .. }
        | CheckpointError::Store { .. }
        | CheckpointError::Open(_)
        | CheckpointError::Injected { .. } => ExitCode::Disk,
    };
    stop_now(code, &chain(error))
}
