//! Duplicate increments: an increment that two coordinators applied counts once, from the moment at
//! which a vnode has both.
//!
//! | of its applications | the vnode cancels |
//! |---|---|
//! | none is reset | all but the one with the smallest dot; all replicas choose alike |
//! | one is reset | all others: what removes one removes all |
//!
//! That an increment is cancelled is a fact, so it does no harm if two vnodes cancel it
//! ([`crdt::kinds::counter`]).
//!
//! *A cancellation never travels without its cause.* The only disk with the application that counts
//! may be lost, and the cancelled one may be the one that was acknowledged. So a cancellation is an
//! atomic batch with an event in both shares. Other owners pull it, which brings both rows.
//!
//! Duplicates in bounded counters are taken back by the nodes that made them (`counters/rights`).

use crate::base::keys::RowKey;
use crate::base::storage::{SourceError, Stage};
use crate::base::windows::is_hidden;
use crate::mutants::mutant;
use crate::partition::owners::Clocks;
use crate::partition::retries::{Increment, Record};
use crdt::codec::DecodeError;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use crdt::{Clock, Context, Dot};

/// What is to be done about an application of an increment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Cancellation {
    /// To wait until it is here: a record may arrive before the increments that it lists.
    Wait,
    /// To write this version into the row, over these: it says which increments are cancelled.
    Write {
        row: RowKey,
        share: Box<Share>,
        over: Context,
        /// The share with the application that counts, or that is reset.
        cause: RowKey,
    },
}

/// One application of an increment, as its share shows it here.
struct Applied {
    dot: Dot,
    row: RowKey,
    state: State,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Missing,
    Counts,
    Cancelled,
    Reset,
}

/// Returns what is left to do about the duplicates of one increment of an operation.
pub(crate) fn cancellations(
    record: &Record,
    increment: &Increment,
    now_ms: u64,
    seen: &Clock,
    stage: &Stage<'_>,
) -> Result<Vec<Cancellation>, SourceError> {
    if increment.row.leaf() != Leaf::Share {
        return Ok(Vec::new());
    }
    let dots = record.applied.at_offset(increment.place);
    let all = dots.map(|dot| Applied::read(dot, record.share_of(increment, dot), seen, stage));
    let all: Vec<Applied> = all.collect::<Result<_, _>>()?;
    let mut cancellations = Vec::new();
    for applied in &all {
        match applied.state {
            State::Missing => cancellations.push(Cancellation::Wait),
            State::Counts => {
                if let Some(cause) = applied.cause_among(&all, now_ms, stage)? {
                    cancellations.push(applied.cancel(increment.amount, cause, stage)?);
                }
            }
            State::Cancelled | State::Reset => {}
        }
    }
    Ok(cancellations)
}

/// May a duplicate in a bounded counter be taken back in favour of the application that counts?
/// Every owner must have told that it holds both durably. What an owner said before it had the
/// duplicate may be about a disk that it has lost since. A duplicate that a total sums up and that
/// no clock has any more will never be told of.
pub(crate) fn may_cancel(duplicate: Dot, counting: Dot, clocks: Clocks<'_>) -> bool {
    let is_held = |dot| clocks.owners.is_durable_everywhere(dot);
    is_held(counting) && (is_held(duplicate) || !clocks.has_anyone_seen(duplicate))
}

impl Applied {
    fn read(dot: Dot, row: RowKey, seen: &Clock, stage: &Stage<'_>) -> Result<Self, SourceError> {
        let share = Share::of(&stage.row(&row)?).map_err(|error| damaged(&row, error))?;
        let state = match share.added().upto >= dot.counter {
            // Its actor has removed the share, which it does only after a reset.
            false if seen.contains(dot) => State::Reset,
            false => State::Missing,
            true if share.reset_part().upto >= dot.counter => State::Reset,
            true if share.is_settled(dot.counter) => State::Cancelled,
            true => State::Counts,
        };
        Ok(Self { dot, row, state })
    }

    /// Returns the application because of which this one must not count.
    fn cause_among<'a>(
        &self,
        all: &'a [Self],
        now_ms: u64,
        stage: &Stage<'_>,
    ) -> Result<Option<&'a Self>, SourceError> {
        for other in all {
            let is_cause = match other.state {
                State::Reset => {
                    mutant!(ResetSparesDuplicate => if other.dot > self.dot { continue });
                    true
                }
                State::Counts => other.dot < self.dot,
                State::Missing | State::Cancelled => false,
            };
            // A retry that has opened the next window is all that readers see of the increment.
            let is_elsewhere = other.row.window_of_share() != self.row.window_of_share();
            if is_cause && !(is_elsewhere && is_hidden(&other.row, now_ms, stage)?) {
                return Ok(Some(other));
            }
        }
        Ok(None)
    }

    /// Joins the versions of the share that hold no total and say only what is cancelled. The new
    /// one is written over them.
    fn cancel(
        &self,
        amount: i64,
        cause: &Self,
        stage: &Stage<'_>,
    ) -> Result<Cancellation, SourceError> {
        let mut cancelled = Share::default();
        let mut over = Context::default();
        for (&dot, version) in stage.row(&self.row)?.versions() {
            let share = Share::decode(&version.body).map_err(|error| damaged(&self.row, error))?;
            if share.has_no_total() {
                cancelled.join(&share);
                over.insert(dot);
            }
        }
        cancelled.cancel(self.dot.counter, amount);
        mutant!(CancelledTwice => cancelled.cancel(self.dot.counter, 2 * amount));
        Ok(Cancellation::Write {
            row: self.row.clone(),
            share: Box::new(cancelled),
            over,
            cause: cause.row.clone(),
        })
    }
}

fn damaged(row: &RowKey, error: DecodeError) -> SourceError {
    SourceError::senseless(row.as_bytes(), error)
}
