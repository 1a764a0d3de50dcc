//! What a restore is asked to do, and what it reports.

use super::parts::{Part, PartsReport};
use crate::error::Error;
use crate::repository::Manifest;
use starling::Key;

/// What to restore, and how.
#[derive(Debug, Clone, Default)]
pub struct RestoreOptions {
    /// `None` for all buckets.
    pub selection: Option<Selection>,
    /// Which keys are written.
    pub mode: Mode,
    /// Whether a live bounded counter may be raised.
    pub allows_oversell: bool,
    /// Whether to leave out what missing and damaged objects hold, instead of stopping.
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
    /// Its name in the backup.
    pub bucket: String,
    /// Its name in the cluster, if that is another one.
    pub into: Option<String>,
    /// Only the keys with this partition key.
    pub key: Option<Vec<u8>>,
    /// Only those with this sort key.
    pub sort: Option<Vec<u8>>,
}

/// Which keys a restore writes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Mode {
    /// All, into buckets that had none. What programs have written since stays.
    #[default]
    Empty,
    /// Those that do not exist.
    Missing,
    /// Those that differ.
    Replace {
        /// Whether to delete the keys that the backup lacks.
        deletes_extra: bool,
    },
    /// Those that changed between the backup and this later one, and have not changed since.
    Undo(Box<Manifest>),
    /// Those that changed between this earlier backup and the backup, and still equal the earlier.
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

/// What a restore reports while it works.
#[derive(Debug, Clone, Copy)]
pub enum Event<'a> {
    /// The restore creates a bucket or an index, or changes a bucket's defaults, or would.
    Bucket(&'a str),
    /// The operator should know this.
    Notice(&'a str),
    /// It has read so many of so many partitions.
    Read(usize, usize),
    /// It leaves out the rest of a partition, because of this object.
    Skipped(&'a Error),
    /// A part has ended, and all parts are in this state.
    Parts(&'a PartsReport),
    /// It is about to send a write.
    Writing,
    /// It is done with a key of a bucket.
    Key(&'a str, &'a Key, &'a Outcome),
}

/// What has become of a key, or would.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// It did not exist.
    Created,
    /// It had other contents.
    Replaced,
    /// The backup does not have it.
    Deleted,
    /// It was as in the backup already.
    Equal,
    /// It differs, and the mode leaves it alone.
    Kept(Reason),
    /// It still differs, for this reason.
    Failed(String),
}

/// Why a key is left alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reason {
    /// Somebody has written it.
    Changed,
    /// It is a flag that is off, which cannot be told from a deleted one.
    Flag,
}

impl Outcome {
    /// Returns whether the key is written.
    #[must_use]
    pub fn writes(&self) -> bool {
        matches!(self, Self::Created | Self::Replaced | Self::Deleted)
    }
}
