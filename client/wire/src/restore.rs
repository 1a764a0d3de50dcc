//! What a restore asks of the nodes besides reads and writes.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Key, OperationId, Scope};

/// A request of a restore. It always needs a majority of the owners.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreRequest {
    /// The bucket's name.
    pub bucket: String,
    /// What to do.
    pub action: RestoreAction,
    /// How long the node may take, in milliseconds.
    pub timeout_ms: u32,
}

/// What a [`RestoreRequest`] does.
///
/// The *notes* of a bucket are a set that no read, listing, watch or backup shows. Restores keep
/// their progress in it, and exclude each other by it. An emptied bucket has no notes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreAction {
    /// Passes over the next rows of a key of any size, and continues this survey.
    Survey(Key, KeySurvey),
    /// Reads all notes.
    ReadNotes,
    /// Changes some notes.
    WriteNotes(NotesChange),
}

/// What the rows of a key have shown so far. The default begins a survey.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeySurvey {
    /// A context that covers them.
    pub context: ByteBuf,
    /// Whether some belong to a remove-wins set or a bounded counter. Those remain when the key
    /// looks empty.
    pub has_remains: bool,
    /// Where the survey continues. `None` in an answer at its end.
    pub next: Option<ByteBuf>,
}

/// An atomic change of the notes of a bucket. Each note has 9 to 64 bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NotesChange {
    /// The notes to add.
    pub add: Vec<ByteBuf>,
    /// Those to remove.
    pub remove: Vec<ByteBuf>,
    /// When the added ones expire, in milliseconds from now.
    pub ttl_ms: u64,
    /// The id that its retries repeat.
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

    /// Returns the partition key whose owners serve it.
    #[must_use]
    pub fn partition_key(&self) -> &[u8] {
        match &self.action {
            RestoreAction::Survey(key, _) => &key.partition,
            RestoreAction::ReadNotes | RestoreAction::WriteNotes(_) => Self::NOTES_KEY,
        }
    }
}
