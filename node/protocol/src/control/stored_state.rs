//! What a node stores of its cluster, in the file `cluster.state`.
//!
//! ```text
//!   the agreed state, as peers exchange it | during a change of the ring: how far the node is with
//!                                          | it, as MessagePack
//! ```

use crate::cluster::{ClusterState, MAX_STATE, StateError};
use ring::change::Progress;

/// What a node knew of its cluster when it was last running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredState {
    /// The agreed state.
    pub state: ClusterState,
    /// How far the node was with a change of the ring.
    pub progress: Progress,
}

impl StoredState {
    /// The most bytes that are stored. The progress takes less than 256 of them.
    pub const MAX_BYTES: usize = MAX_STATE + 256;

    /// Reads the bytes of an [`Effect::Persist`](super::Effect::Persist).
    ///
    /// # Errors
    /// When the bytes are damaged.
    pub fn decode(mut bytes: &[u8]) -> Result<Self, StateError> {
        let state = ClusterState::decode_first(&mut bytes)?;
        let progress = if bytes.is_empty() {
            progress_at_rest(&state)
        } else {
            rmp_serde::from_slice(bytes).map_err(|error| StateError::Malformed {
                reason: error.to_string(),
            })?
        };
        Ok(Self { state, progress })
    }
}

/// Returns the bytes to store. `encoded` are those of the state.
pub(super) fn encode(state: &ClusterState, encoded: &[u8], progress: Progress) -> Vec<u8> {
    let mut bytes = encoded.to_vec();
    if progress != progress_at_rest(state) {
        // It consists of numbers, so this does not fail.
        bytes.extend(rmp_serde::to_vec(&progress).unwrap_or_default());
    }
    bytes
}

/// Returns the progress of a node that has nothing to go through.
fn progress_at_rest(state: &ClusterState) -> Progress {
    let ring = state.ring.as_ref().filter(|ring| ring.is_single());
    ring.map_or_else(Progress::default, |ring| Progress::done(ring.newest().id()))
}
