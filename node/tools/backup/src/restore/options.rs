//! The options, progress events and outcomes of a restore.

use super::parts::{Part, PartsReport};
use crate::error::Error;
use crate::repository::Manifest;
use starling::Key;
use starling::wire::RevokedKey;

/// What to restore, and how.
#[derive(Debug, Clone, Default)]
pub struct RestoreOptions {
    /// `None` for all buckets.
    pub selection: Option<Selection>,
    /// Which keys are written.
    pub mode: Mode,
    /// Whether a live bounded counter may be raised.
    pub allows_oversell: bool,
    /// Whether to skip missing and damaged objects instead of failing.
    pub skips_damage: bool,
    /// Whether to report what would change, and write nothing.
    pub is_dry_run: bool,
    /// The part to write, if several processes share the restore.
    pub part: Option<Part>,
    /// Whether to give up an earlier restore in parts.
    pub forgets_parts: bool,
}

impl RestoreOptions {
    /// Returns whether all keys of the chosen buckets are selected.
    pub(super) fn has_whole_buckets(&self) -> bool {
        self.selection
            .as_ref()
            .is_none_or(|selection| selection.key.is_none())
    }
}

/// One bucket of a backup, or some of its keys.
#[derive(Debug, Clone, Default)]
pub struct Selection {
    /// The bucket's name in the backup.
    pub bucket: String,
    /// The destination bucket's name, if different.
    pub into: Option<String>,
    /// Only the keys with this partition key.
    pub key: Option<Vec<u8>>,
    /// Only the keys with this sort key.
    pub sort: Option<Vec<u8>>,
}

/// Which keys a restore writes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Mode {
    /// All keys, into empty buckets. Keys that applications write in the meantime are kept, and
    /// [reported](Event::Obstructed).
    #[default]
    Empty,
    /// Keys that do not exist in the cluster.
    Missing,
    /// Keys that differ from the backup.
    Replace {
        /// Whether to delete the keys that the backup lacks.
        deletes_extra: bool,
    },
    /// Keys that changed between the restored backup and this later backup, and have not changed
    /// since.
    Undo(Box<Manifest>),
    /// Keys that changed between this earlier backup and the restored backup, and still match the
    /// earlier backup.
    Since(Box<Manifest>),
}

impl Mode {
    /// Returns the backup that a key must equal to be written.
    pub(super) fn other(&self) -> Option<&Manifest> {
        match self {
            Self::Undo(other) | Self::Since(other) => Some(other),
            Self::Empty | Self::Missing | Self::Replace { .. } => None,
        }
    }
}

/// A progress report from a running restore.
#[derive(Debug, Clone, Copy)]
pub enum Event<'a> {
    /// Describes a planned creation of a bucket or an index, change of defaults, or revocation.
    Bucket(&'a str),
    /// A message for the operator.
    Notice(&'a str),
    /// The number of partitions read, and the total number.
    Read(usize, usize),
    /// The rest of a partition is skipped because of this missing or damaged object.
    Skipped(&'a Error),
    /// A part has ended, and all parts are in this state.
    Parts(&'a PartsReport),
    /// A write is about to be sent.
    Writing,
    /// A key has been processed: the bucket's name, the key and the outcome.
    Key(&'a str, &'a Key, &'a Outcome),
    /// The key that is reported next was kept, although the mode is meant to write it.
    Obstructed,
    /// A private key that the backups list as revoked may still work, for the given reason.
    NotRevoked(&'a RevokedKey, &'a str),
}

/// The result of restoring a key, or the predicted result in a dry run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The key did not exist.
    Created,
    /// The key had different contents.
    Replaced,
    /// The key is not in the backup.
    Deleted,
    /// The key already matched the backup.
    Equal,
    /// The key differs, but the mode forbids overwriting.
    Kept(Reason),
    /// The key could not be restored, for the given reason.
    Failed(String),
}

/// Why a key is left alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// Another client has written the key.
    Changed,
    /// The key is a flag that is either disabled or deleted. The two are indistinguishable.
    Flag,
}

impl Outcome {
    /// Returns whether the key is written.
    pub fn writes(&self) -> bool {
        matches!(self, Self::Created | Self::Replaced | Self::Deleted)
    }
}
