//! Reads that a driver carries out in one go, without the vnode managers.

use super::RowsWithClock;
use crate::base::messages::{KeyedRow, ReadRows, Refusal, RowsRead};
use common::time::Time;

/// Reads of this node's vnodes, and their results so far. The results have a bounded size, and
/// leave out the rows that do not fit.
#[derive(Debug)]
pub struct ReadList {
    /// The ticket of the client's or the peer's request.
    pub ticket: u64,
    reads: Vec<ReadRows>,
    pub(super) results: Vec<Option<RowsRead>>,
    /// The bytes of the results.
    pub(super) bytes: usize,
    /// How many reads were too large to be kept.
    too_large: usize,
    until: Time,
}

impl ReadList {
    pub(super) fn new(ticket: u64, reads: Vec<ReadRows>, until: Time) -> Self {
        Self {
            ticket,
            results: Vec::with_capacity(reads.len()),
            reads,
            bytes: 0,
            too_large: 0,
            until,
        }
    }

    /// Returns the read to carry out next. `None` if the list is ready for the server.
    pub fn next_read(&self, now: Time) -> Option<&ReadRows> {
        let goes_on = self.too_large < MOST_TOO_LARGE && now < self.until;
        self.reads.get(self.results.len()).filter(|_| goes_on)
    }

    /// Handles the result of that read: `None` if only a vnode manager could answer it. Failures
    /// are left to the single read of the key, which meets them again.
    pub fn handle_rows(&mut self, rows: Option<RowsWithClock>) {
        let rows = match rows {
            Some(Ok(Ok(rows))) => self.keep(rows),
            Some(Ok(Err(refusal))) => {
                self.too_large += usize::from(refusal == Refusal::TooLarge);
                None
            }
            Some(Err(_)) | None => None,
        };
        self.results.push(rows);
    }

    fn keep(&mut self, rows: RowsRead) -> Option<RowsRead> {
        let bytes = self.bytes + rows.rows.iter().map(KeyedRow::size).sum::<usize>();
        if bytes > self.reads.len() * BYTES_PER_READ {
            self.too_large += 1;
            return None;
        }
        self.bytes = bytes;
        Some(rows)
    }
}

/// The average size of the results. A full list is then as large as one value, and a larger key
/// gains little by sharing a request.
const BYTES_PER_READ: usize = wire::MAX_VALUE / wire::MAX_READ_KEYS;
/// A list of large keys ends early, because each of them is read again.
const MOST_TOO_LARGE: usize = 3;
