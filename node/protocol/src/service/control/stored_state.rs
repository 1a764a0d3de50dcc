//! What a node stores of its cluster, in the file `cluster.state`.
//!
//! ```text
//!   the agreed state, as peers exchange it | how far the node is with the ring | its votes
//! ```
//!
//! The last two are `MessagePack`. Votes are left out until the node has voted. Without them,
//! the progress is left out while the ring is at rest.

use serde::de::DeserializeOwned;

use crate::service::cluster::{
    Buckets, ClusterState, Gate, MAX_STATE, RingPlan, StateError, Voter,
};
use ring::NodeId;
use ring::change::Progress;

/// What a node knew of its cluster when it was last running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredState {
    /// The agreed state.
    pub state: ClusterState,
    /// How far the node was with a change of the ring.
    pub progress: Progress,
    /// What it has promised and accepted. `None` if it remembers no vote.
    pub voter: Option<Voter>,
}

impl StoredState {
    /// The most bytes that are stored. The progress and the votes take less than 1 MiB.
    pub const MAX_BYTES: usize = MAX_STATE + (1 << 20);

    /// Reads the bytes of an [`Effect::Persist`](super::Effect::Persist).
    ///
    /// # Errors
    /// When the bytes are damaged.
    pub fn decode(mut bytes: &[u8]) -> Result<Self, StateError> {
        let state = ClusterState::decode_first(&mut bytes)?;
        let progress = decode_next(&mut bytes)?.unwrap_or_else(|| progress_at_rest(&state));
        Ok(Self {
            state,
            progress,
            voter: decode_next(&mut bytes)?,
        })
    }

    /// Returns whether the state must be raised before a node can use it.
    pub fn has_retired_format(&self) -> bool {
        self.state.gate.format < Gate::OLDEST
    }

    /// Raises the state of the node `here` to [`Gate::OLDEST`], and returns the bytes to store
    /// then. All other data is read in the form in which it was written.
    pub fn raise(&mut self, here: NodeId) -> Result<Vec<u8>, StateError> {
        let state = &mut self.state;
        let ring = state.ring.as_ref();
        // `upgrade finish` does not ask nodes without a role. Such a node may have gone on without
        // the access rules of format 3 or the ballots of format 4, and what it has changed that way
        // must not spread. The owners have every change that was acknowledged.
        if ring.is_none_or(|ring| ring.roles().role(here).is_none()) {
            if state.gate.format < 4 {
                state.buckets = Buckets::default();
            }
            if state.gate.format < 3 {
                state.plan = RingPlan::default();
            }
        }
        state.gate.format = state.gate.format.max(Gate::OLDEST);
        self.encode()
    }

    /// Forgets the votes, and returns the bytes to store then. A node does that before it starts
    /// from a backup, which lacks the votes that it has given since.
    pub fn forget_votes(&mut self) -> Result<Vec<u8>, StateError> {
        self.voter = None;
        self.encode()
    }

    fn encode(&self) -> Result<Vec<u8>, StateError> {
        let encoded = self.state.encode()?;
        Ok(encode(
            &self.state,
            &encoded,
            self.progress,
            self.voter.as_ref(),
        ))
    }
}

/// Reads one value, if any bytes are left.
fn decode_next<T: DeserializeOwned>(bytes: &mut &[u8]) -> Result<Option<T>, StateError> {
    let decoded = (!bytes.is_empty()).then(|| rmp_serde::decode::from_read(bytes));
    decoded.transpose().map_err(|error| StateError::Malformed {
        reason: error.to_string(),
    })
}

/// Returns the bytes to store. `encoded` are those of the state.
pub(super) fn encode(
    state: &ClusterState,
    encoded: &[u8],
    progress: Progress,
    voter: Option<&Voter>,
) -> Vec<u8> {
    let mut bytes = encoded.to_vec();
    if voter.is_some() || progress != progress_at_rest(state) {
        bytes.extend(wire::encode_own(&progress));
    }
    if let Some(voter) = voter {
        bytes.extend(wire::encode_own(voter));
    }
    bytes
}

/// Returns the progress of a node that has nothing to go through.
fn progress_at_rest(state: &ClusterState) -> Progress {
    let ring = state.ring.as_ref().filter(|ring| ring.is_single());
    ring.map_or_else(Progress::default, |ring| Progress::done(ring.newest().id()))
}
