//! The cost of a request, used to share admission, committer time and memory between requests.

use crate::base::command::{Action, Command, Target};
use crate::base::messages::{Poll, Selection};

/// The rows that a request reads or changes, and the bytes that it carries. Both are estimates from
/// before the request runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cost {
    pub rows: usize,
    pub bytes: usize,
}

impl Cost {
    /// The most [work](Self::work) that counts as cheap.
    pub const MAX_CHEAP_WORK: usize = 16;

    /// The cost of a page of a backup, a transfer or a scrub.
    pub const PAGE: Self = Self::of_rows(256);

    #[must_use]
    pub const fn of_rows(rows: usize) -> Self {
        Self { rows, bytes: 0 }
    }

    #[must_use]
    pub fn of_write(command: &Command) -> Self {
        let edits = command.targets.iter().flat_map(|target| &target.edits);
        let rows = edits.map(|edit| match &edit.action {
            Action::Update(_, updates) => updates.len(),
            // A removal first searches for its rows.
            Action::Clear(_) => 2,
            Action::Put(_) | Action::PutDefault(_) | Action::Increment(_) | Action::Bounded(_) => 1,
        });
        Self {
            rows: rows.sum(),
            bytes: command.targets.iter().map(Target::size).sum(),
        }
    }

    pub(crate) fn of_read(selection: &Selection) -> Self {
        match selection {
            Selection::Keys { .. } | Selection::Sample(_) | Selection::Names { .. } => Self::PAGE,
            // The limit of a range says little, because most ranges end long before it.
            Selection::Range(_) => Self::of_rows(4),
            Selection::Key(_) | Selection::Row(_) | Selection::Excerpt(_) => Self::of_rows(1),
        }
    }

    #[must_use]
    pub fn of_poll(poll: &Poll) -> Self {
        if poll.scans() {
            Self::PAGE
        } else {
            Self::of_rows(1)
        }
    }

    /// Returns the estimated processing time, in units of one small row.
    #[must_use]
    pub fn work(self) -> usize {
        (self.rows + self.bytes / BYTES_PER_ROW).max(1)
    }

    /// Returns the estimated size of the decoded request in bytes.
    #[must_use]
    pub fn memory(self) -> usize {
        self.bytes + self.rows * MEMORY_PER_ROW
    }

    /// Returns whether the request may overtake expensive requests.
    #[must_use]
    pub fn is_cheap(self) -> bool {
        self.work() <= Self::MAX_CHEAP_WORK
    }
}

/// Storing this many bytes takes about as long as storing a small row.
const BYTES_PER_ROW: usize = 4 << 10;
const MEMORY_PER_ROW: usize = 512;
