//! The cost of a request, used to share admission, committer time and memory between requests.

use crate::base::command::{Action, Command, Target};
use crate::base::messages::{Poll, Selection};

/// The rows that a request reads or changes, and their bytes. Every row repeats its key, so these
/// can be far more than the bytes of the request. Both are estimates from before the request runs.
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

    pub const fn of_rows(rows: usize) -> Self {
        Self { rows, bytes: 0 }
    }

    pub fn of_write(command: &Command) -> Self {
        let edits = command.targets.iter().flat_map(|target| &target.edits);
        // A removal first searches for its rows.
        let searches = |action: &Action| usize::from(matches!(action, Action::Clear(_)));
        let rows = edits.map(|edit| edit.action.rows() + searches(&edit.action));
        Self {
            rows: rows.sum(),
            bytes: command.targets.iter().map(Target::size).sum(),
        }
    }

    pub(crate) fn of_read(selection: &Selection) -> Self {
        match selection {
            Selection::Keys { .. }
            | Selection::Entries(_)
            | Selection::Sample(_)
            | Selection::Names { .. } => Self::PAGE,
            // The limit of a range says little, because most ranges end long before it.
            Selection::Range(_) | Selection::Page(..) => Self::of_rows(4),
            Selection::Excerpt(excerpt) if excerpt.counted_at_ms().is_some() => Self::of_rows(4),
            Selection::Key(_) | Selection::Row(_) | Selection::Excerpt(_) => Self::of_rows(1),
        }
    }

    pub fn of_poll(poll: &Poll) -> Self {
        if poll.scans() {
            Self::PAGE
        } else {
            Self::of_rows(1)
        }
    }

    /// Returns the estimated processing time, in units of one small row.
    pub fn work(self) -> usize {
        (self.rows + self.bytes / BYTES_PER_ROW).max(1)
    }

    /// Returns the estimated size of the decoded request in bytes.
    pub fn memory(self) -> usize {
        self.bytes + self.rows * MEMORY_PER_ROW
    }

    /// Returns whether the changes of a write fit into the message to the other owners. They must
    /// travel together, because the write is atomic.
    pub fn fits_in_message(self) -> bool {
        self.bytes + self.rows * MESSAGE_BYTES_PER_ROW <= wire::MAX_MESSAGE
    }

    /// Returns whether the request may overtake expensive requests.
    pub fn is_cheap(self) -> bool {
        self.work() <= Self::MAX_CHEAP_WORK
    }
}

/// Storing this many bytes takes about as long as storing a small row.
const BYTES_PER_ROW: usize = 4 << 10;
const MEMORY_PER_ROW: usize = 512;
/// The size of an event and its delta, without the row key and the body.
const MESSAGE_BYTES_PER_ROW: usize = 160;
