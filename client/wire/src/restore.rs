//! The requests that a restore needs in addition to reads and writes.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Key, OperationId, Scope};

/// A request from a restore. The quorum is always a majority of the owners.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRequest {
    /// The bucket's name.
    pub bucket: String,
    /// The operation to perform.
    pub action: RestoreAction,
    /// How long the node may take, in milliseconds.
    pub timeout_ms: u32,
}

/// The operation of a [`RestoreRequest`].
///
/// A bucket's *notes* are a set that is hidden from reads, listings, watches and backups. Restores
/// use notes for checkpoints and mutual exclusion. Emptying a bucket removes its notes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreAction {
    /// Scans the next rows of a key of any size, and adds the findings to the survey.
    Survey(Key, KeySurvey),
    /// Reads all notes.
    ReadNotes,
    /// Changes some notes.
    WriteNotes(NotesChange),
}

/// The accumulated result of scanning a key's rows. Start with the default value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySurvey {
    /// A context that covers the rows scanned so far.
    pub context: ByteBuf,
    /// Whether any row belongs to a remove-wins set or a bounded counter. Such rows remain even
    /// when the key reads as empty.
    pub has_remains: bool,
    /// The cursor for the next request. `None` in the final response.
    pub next: Option<ByteBuf>,
}

/// An atomic change of the notes of a bucket. Each note has 9 to 64 bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotesChange {
    /// The notes to add.
    pub add: Vec<ByteBuf>,
    /// The notes to remove.
    pub remove: Vec<ByteBuf>,
    /// The time to live of the added notes, in milliseconds.
    pub ttl_ms: u64,
    /// The operation's id, which stays the same across retries.
    pub operation: OperationId,
    /// The regions in which the majority is needed.
    pub scope: Scope,
}

/// The answer to a [`RestoreRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreResponse {
    /// The survey so far.
    Surveyed(KeySurvey),
    /// All notes.
    Notes(Vec<ByteBuf>),
    /// The notes were changed.
    Written,
}

impl RestoreRequest {
    /// The partition key whose owners keep the notes of a bucket.
    pub const NOTES_KEY: &[u8] = b"restore";
    /// The first byte of the note that a restore keeps until it has finished.
    pub const UNFINISHED: u8 = b'u';

    /// Returns the partition key by which the request is routed.
    #[must_use]
    pub fn partition_key(&self) -> &[u8] {
        match &self.action {
            RestoreAction::Survey(key, _) => &key.partition,
            RestoreAction::ReadNotes | RestoreAction::WriteNotes(_) => Self::NOTES_KEY,
        }
    }
}
