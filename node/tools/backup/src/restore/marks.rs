//! A mark is the note that says which restore is at work in a bucket. A restore sets its mark
//! before its first write, and removes the mark after its last write.
//!
//! ```text
//!   source: 16 bytes | parts: 4 | backup: 8 | other backup: 8 | mode: 1 | whole bucket: 1
//! ```

use super::Mode;
use crate::repository::BackupId;

/// Identifies the restore of one bucket. Repeating a command gives the same mark.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Mark {
    /// The hash of the backup, the saved bucket and the selected keys.
    pub(super) source: u128,
    /// The number of parts, or 0.
    pub(super) parts: u32,
    pub(super) backup: BackupId,
    pub(super) mode: MarkedMode,
    pub(super) is_whole_bucket: bool,
}

/// A [`Mode`] with the name of its other backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MarkedMode {
    Empty,
    Missing,
    Replace,
    DeleteExtra,
    Undo(BackupId),
    Since(BackupId),
}

impl Mark {
    /// Returns the backups that the restore reads.
    pub(super) fn backups(self) -> impl Iterator<Item = BackupId> {
        [self.backup].into_iter().chain(self.mode.other())
    }

    /// Returns whether the bucket has the keys of the backup once this restore has finished.
    pub(super) fn fills_bucket(self) -> bool {
        self.is_whole_bucket && !matches!(self.mode, MarkedMode::Undo(_))
    }

    /// Returns the options that choose the backup and the mode.
    pub(super) fn options(self) -> String {
        let mode = match self.mode {
            MarkedMode::Empty => String::new(),
            MarkedMode::Missing => " --missing".to_owned(),
            MarkedMode::Replace => " --replace".to_owned(),
            MarkedMode::DeleteExtra => " --replace --delete-extra".to_owned(),
            MarkedMode::Undo(later) => format!(" --undo {later}"),
            MarkedMode::Since(earlier) => format!(" --since {earlier}"),
        };
        format!("--backup {}{mode}", self.backup)
    }

    /// Returns the bytes that follow the source and the number of parts.
    pub(super) fn encode_rest(self) -> Vec<u8> {
        let mode = match self.mode {
            MarkedMode::Empty => b'e',
            MarkedMode::Missing => b'm',
            MarkedMode::Replace => b'r',
            MarkedMode::DeleteExtra => b'd',
            MarkedMode::Undo(_) => b'u',
            MarkedMode::Since(_) => b's',
        };
        let other = self.mode.other().map_or(0, |id| id.0);
        let last = [mode, self.is_whole_bucket.into()];
        [
            &self.backup.0.to_be_bytes()[..],
            &other.to_be_bytes(),
            &last,
        ]
        .concat()
    }

    pub(super) fn decode(source: u128, parts: u32, rest: &[u8]) -> Option<Self> {
        let (backup, rest) = rest.split_first_chunk()?;
        let (other, rest) = rest.split_first_chunk()?;
        let &[mode, is_whole_bucket] = rest.first_chunk()?;
        let other = BackupId(u64::from_be_bytes(*other));
        Some(Self {
            source,
            parts,
            backup: BackupId(u64::from_be_bytes(*backup)),
            mode: match mode {
                b'e' => MarkedMode::Empty,
                b'm' => MarkedMode::Missing,
                b'r' => MarkedMode::Replace,
                b'd' => MarkedMode::DeleteExtra,
                b'u' => MarkedMode::Undo(other),
                b's' => MarkedMode::Since(other),
                _ => return None,
            },
            is_whole_bucket: is_whole_bucket != 0,
        })
    }
}

impl MarkedMode {
    pub(super) fn of(mode: &Mode) -> Self {
        match mode {
            Mode::Empty => Self::Empty,
            Mode::Missing => Self::Missing,
            Mode::Replace { deletes_extra } if *deletes_extra => Self::DeleteExtra,
            Mode::Replace { .. } => Self::Replace,
            Mode::Undo(later) => Self::Undo(later.id),
            Mode::Since(earlier) => Self::Since(earlier.id),
        }
    }

    /// Returns whether the mode writes only keys that do not exist.
    pub(super) fn only_adds(self) -> bool {
        matches!(self, Self::Empty | Self::Missing)
    }

    /// Returns whether the mode writes every key that differs from the backup.
    pub(super) fn replaces(self) -> bool {
        matches!(self, Self::Replace | Self::DeleteExtra)
    }

    fn other(self) -> Option<BackupId> {
        match self {
            Self::Undo(other) | Self::Since(other) => Some(other),
            Self::Empty | Self::Missing | Self::Replace | Self::DeleteExtra => None,
        }
    }
}
