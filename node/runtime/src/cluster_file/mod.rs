//! The file `cluster.state` in the data directory: what the node knew of its cluster when it was
//! last running.
//!
//! ```text
//!   the agreed state, as peers exchange it | during a change of the ring: how far the node is with
//!                                          | it, as MessagePack
//! ```

mod writer;

use std::path::{Path, PathBuf};

use protocol::cluster::{ClusterState, MAX_STATE, StateError};
use ring::ClusterId;
use ring::change::Progress;
use store::{DirectoryError, FileAccess, replace_file};

pub(crate) use writer::{StateWriter, WrittenState};

/// What the file contains.
#[derive(Debug)]
pub(crate) struct StoredState {
    pub(crate) state: ClusterState,
    pub(crate) progress: Progress,
}

/// Returns the path of the file.
pub(crate) fn path(directory: &Path) -> PathBuf {
    directory.join("cluster.state")
}

/// Returns the content of the file. `bytes` are those of the state.
pub(crate) fn encode(state: &ClusterState, bytes: &[u8], progress: Progress) -> Vec<u8> {
    let mut content = bytes.to_vec();
    if progress != progress_at_rest(state) {
        // Numbers alone: this does not fail.
        content.extend(rmp_serde::to_vec(&progress).unwrap_or_default());
    }
    content
}

/// Returns the progress of a node that has nothing to go through.
fn progress_at_rest(state: &ClusterState) -> Progress {
    let ring = state.ring.as_ref().filter(|ring| ring.is_single());
    ring.map_or_else(Progress::default, |ring| Progress::done(ring.newest().id()))
}

/// Replaces the file.
///
/// # Errors
/// When the file cannot be written. The old one stays.
fn write(directory: &Path, content: &[u8]) -> Result<(), DirectoryError> {
    replace_file(&path(directory), content, FileAccess::Owner)
}

/// Reads the file. `None` if the node has never been in a cluster.
///
/// # Errors
/// Returns the reason if the file cannot be read, is damaged or belongs to another cluster.
pub(crate) fn read(directory: &Path, cluster: ClusterId) -> Result<Option<StoredState>, String> {
    let file = path(directory);
    let length = match std::fs::metadata(&file) {
        Ok(metadata) => metadata.len(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.to_string()),
    };
    if usize::try_from(length).is_ok_and(|length| length > MAX_STATE + MAX_PROGRESS) {
        return Err(format!("it has {length} bytes"));
    }
    let bytes = std::fs::read(&file).map_err(|error| error.to_string())?;
    let mut rest = &bytes[..];
    let decoded = ClusterState::decode_first(&mut rest);
    let state = decoded.map_err(|error: StateError| error.to_string())?;
    if state.cluster != cluster {
        return Err(format!("it belongs to cluster {}", state.cluster));
    }
    let progress = if rest.is_empty() {
        progress_at_rest(&state)
    } else {
        rmp_serde::from_slice(rest).map_err(|error| error.to_string())?
    };
    Ok(Some(StoredState { state, progress }))
}

/// The most bytes of a node's progress.
const MAX_PROGRESS: usize = 256;
