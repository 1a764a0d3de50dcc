//! Duplicate increments: an increment that two coordinators applied counts twice until the vnode
//! cancels all but one.
//!
//! The one with the smallest dot counts; all replicas choose alike. The others are cancelled in
//! their shares, by an event of whichever vnode finds them. That an increment is cancelled is a
//! fact, so it does no harm if two vnodes cancel it ([`crdt::kinds::counter`]).
//!
//! *Every owner must hold both increments durably first*, and must have said so of both together:
//!
//! - Before every owner holds the one that counts, the only disk that has it may be lost, and the
//!   duplicate is the one that was acknowledged. Until then the counter reads too high.
//! - What an owner said before it had the duplicate may be about a disk that it has lost since.
//!   Most likely it has: the retry was applied because nothing was known of the first try there.
//!
//! So an owner that loses one of them loses both. Duplicates in bounded counters are taken back by
//! the nodes that made them (`counters/rights`).

use crate::base::keys::RowKey;
use crate::base::storage::{SourceError, Stage};
use crate::base::windows::is_hidden;
use crate::mutants::mutant;
use crate::partition::owners::Clocks;
use crate::partition::retries::Record;
use crdt::codec::DecodeError;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use crdt::{Context, Dot, Row};

/// A duplicate increment of a counter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DuplicateIncrement {
    /// The share that it is in.
    row: RowKey,
    dot: Dot,
    /// The application that counts.
    counting: Dot,
    /// The share of that one.
    counting_row: RowKey,
    amount: i64,
}

/// What is to be done about a duplicate increment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Cancellation {
    /// Nothing: it is cancelled, reset, or removed with its share.
    Done,
    /// To wait until it is here, and until every owner holds both.
    Wait,
    /// To write this version into the row, over these: it says which increments are cancelled.
    Write {
        row: RowKey,
        share: Share,
        over: Context,
    },
}

/// Returns the duplicate increments of an operation, without those of bounded counters.
pub(crate) fn duplicate_increments(record: &Record) -> Vec<DuplicateIncrement> {
    let mut duplicates = Vec::new();
    let increments = record.increments.iter();
    for increment in increments.filter(|increment| increment.row.leaf() == Leaf::Share) {
        let mut applications = record.applied.at_offset(increment.place);
        let Some(counting) = applications.next() else {
            continue;
        };
        duplicates.extend(applications.map(|dot| DuplicateIncrement {
            row: record.share_of(increment, dot),
            counting_row: record.share_of(increment, counting),
            dot,
            counting,
            amount: increment.amount,
        }));
    }
    duplicates
}

/// May a duplicate be cancelled in favour of the application that counts? Every owner must have
/// told that it holds both durably. A duplicate that a total sums up and that no clock has any more
/// will never be told of.
pub(crate) fn may_cancel(duplicate: Dot, counting: Dot, clocks: Clocks<'_>) -> bool {
    let is_held = |dot| clocks.owners.is_durable_everywhere(dot);
    is_held(counting) && (is_held(duplicate) || !clocks.has_anyone_seen(duplicate))
}

impl DuplicateIncrement {
    /// Decides what is to be done now.
    pub(crate) fn cancel(
        &self,
        now_ms: u64,
        clocks: Clocks<'_>,
        stage: &Stage<'_>,
    ) -> Result<Cancellation, SourceError> {
        let current = stage.row(&self.row)?;
        let share = Share::of(&current).map_err(|error| self.damaged(error))?;
        let Some(amount) = self.amount_left(&share, clocks) else {
            return Ok(Cancellation::Done);
        };
        // A record may arrive before the increments that it lists.
        let is_here = share.added().upto >= self.dot.counter;
        if !is_here || !may_cancel(self.dot, self.counting, clocks) {
            return Ok(Cancellation::Wait);
        }
        // A retry that has opened the next window is all that readers see of the increment.
        let is_elsewhere = self.row.window_of_share() != self.counting_row.window_of_share();
        if is_elsewhere && is_hidden(&self.counting_row, now_ms, stage)? {
            return Ok(Cancellation::Done);
        }
        let (mut share, over) = self.cancelled_in(&current)?;
        share.cancel(self.dot.counter, amount);
        Ok(Cancellation::Write {
            row: self.row.clone(),
            share,
            over,
        })
    }

    /// Returns how much the duplicate still adds to the counter; `None` if it counts no more.
    fn amount_left(&self, share: &Share, clocks: Clocks<'_>) -> Option<i64> {
        let counts = !share.is_settled(self.dot.counter) && !self.is_removed(share, clocks);
        mutant!(CancelledTwice => return Some(self.amount * if counts { 1 } else { 2 }));
        counts.then_some(self.amount)
    }

    /// Was the increment reset and then removed with its share? The clock has it, and the share has
    /// not.
    fn is_removed(&self, share: &Share, clocks: Clocks<'_>) -> bool {
        share.added().upto < self.dot.counter && clocks.seen.contains(self.dot)
    }

    /// Joins the versions of a share that hold no total and say only what is cancelled, and returns
    /// which they are: the next one of this sort is written over them.
    fn cancelled_in(&self, row: &Row) -> Result<(Share, Context), SourceError> {
        let mut cancelled = Share::default();
        let mut over = Context::default();
        for (&dot, version) in row.versions() {
            let share = Share::decode(&version.body).map_err(|error| self.damaged(error))?;
            if share.has_no_total() {
                cancelled.join(&share);
                over.insert(dot);
            }
        }
        Ok((cancelled, over))
    }

    fn damaged(&self, error: DecodeError) -> SourceError {
        SourceError::senseless(self.row.as_bytes(), error)
    }
}
