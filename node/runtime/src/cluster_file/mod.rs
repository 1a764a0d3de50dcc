//! The file `cluster.state` in the data directory: what the node knew of its cluster when it was
//! last running. [`StoredState`] describes its bytes.

mod writer;

use std::path::{Path, PathBuf};

use protocol::control::StoredState;
use ring::{ClusterId, NodeId};
use store::{DataDirectory, DirectoryError, FileAccess, replace_file};

pub(crate) use writer::{StateWriter, WrittenState};

/// Returns the path of the file.
pub(crate) fn path(directory: &Path) -> PathBuf {
    DataDirectory::cluster_state(directory)
}

/// Replaces the file.
///
/// # Errors
/// When the file cannot be written. The old one stays.
fn write(directory: &Path, content: &[u8]) -> Result<(), DirectoryError> {
    DataDirectory::mark_joined(directory)?;
    replace_file(&path(directory), content, FileAccess::Owner)
}

/// Removes the votes from a state that was restored from a backup, and from its file.
pub(crate) fn forget_votes(directory: &Path, stored: &mut StoredState) -> Result<(), String> {
    let content = stored.forget_votes().map_err(|error| error.to_string())?;
    write(directory, &content).map_err(|error| error.to_string())
}

/// Raises the format of a state that an earlier release has stored, and of its file.
pub(crate) fn raise(
    directory: &Path,
    stored: &mut StoredState,
    node: NodeId,
) -> Result<(), String> {
    let content = stored.raise(node).map_err(|error| error.to_string())?;
    write(directory, &content).map_err(|error| error.to_string())
}

/// Reads the file. `None` if the node has never been in a cluster.
pub(crate) fn read(directory: &Path, cluster: ClusterId) -> Result<Option<StoredState>, String> {
    let file = path(directory);
    let length = match std::fs::metadata(&file) {
        Ok(metadata) => metadata.len(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error.to_string()),
    };
    if usize::try_from(length).is_ok_and(|length| length > StoredState::MAX_BYTES) {
        return Err(format!("it has {length} bytes"));
    }
    let bytes = std::fs::read(&file).map_err(|error| error.to_string())?;
    let stored = StoredState::decode(&bytes).map_err(|error| error.to_string())?;
    if stored.state.cluster != cluster {
        return Err(format!("it belongs to cluster {}", stored.state.cluster));
    }
    Ok(Some(stored))
}
