//! Cancels duplicate increments as soon as a vnode has two applications of the same increment.
//!
//! | applications | the vnode cancels | [invariant](super) |
//! |---|---|---|
//! | none is reset | all but the smallest dot, so all replicas choose alike | single effect |
//! | any is reset | all others | removed together |
//!
//! An application in an expired lifetime cancels none in another lifetime (*no lost writes*).
//!
//! Cancelling is idempotent, so two vnodes may cancel the same increment
//! ([`crdt::kinds::counter`]).
//!
//! **Cause first.** The cancelled application may have been acknowledged, while the winner exists
//! only on a disk that is then lost. So a cancellation is an atomic batch with an event in both
//! shares. Other owners pull the batch, which brings both rows.
//!
//! In bounded counters, each node takes back its own duplicates instead (`counters/rights`).

use crate::base::keys::RowKey;
use crate::base::lifetimes::is_hidden;
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::vnode::owners::Clocks;
use crate::vnode::retries::{Increment, Record};
use crdt::codec::DecodeError;
use crdt::kinds::Leaf;
use crdt::kinds::counter::Share;
use crdt::{Clock, Context, Dot};

/// The next step for an application of a duplicated increment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Cancellation {
    /// The application is not here yet: a record may arrive before the increments that it lists.
    Wait,
    /// Write `share`, which lists the cancelled increments, into `row`, replacing the versions in
    /// `over`.
    Write {
        row: RowKey,
        share: Box<Share>,
        over: Context,
        /// The share with the application that counts, or that is reset.
        cause: RowKey,
    },
}

/// An application of an increment, and its state in the local copy of the share.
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

/// Returns the steps that are still needed to make `increment` count at most once: a write for each
/// redundant application, and a wait for each application that has not arrived yet.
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

/// Returns true if a `duplicate` in a bounded counter may be taken back in favour of `counting`.
///
/// Every owner must have reported both events as durable (*cause first*). A report from before the
/// owner had the duplicate is not enough: that disk may have been lost since. The exception is a
/// duplicate that survives only inside a total and is in no clock, since no owner will ever report
/// that event.
pub(crate) fn may_cancel(duplicate: Dot, counting: Dot, clocks: Clocks<'_>) -> bool {
    let is_held = |dot| clocks.owners.is_durable_everywhere(dot);
    is_held(counting) && (is_held(duplicate) || !clocks.has_anyone_seen(duplicate))
}

impl Applied {
    fn read(dot: Dot, row: RowKey, seen: &Clock, stage: &Stage<'_>) -> Result<Self, SourceError> {
        let share = Share::of(&stage.row(&row)?).map_err(|error| damaged(&row, error))?;
        let state = match share.added().upto >= dot.counter {
            // The event was seen, so the actor has removed its share, which happens only after a
            // reset.
            false if seen.contains(dot) => State::Reset,
            false => State::Missing,
            true if share.reset_part().upto >= dot.counter => State::Reset,
            true if share.is_settled(dot.counter) => State::Cancelled,
            true => State::Counts,
        };
        Ok(Self { dot, row, state })
    }

    /// Returns an application that makes `self` redundant: either a reset application, or a
    /// counting application with a smaller dot.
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
            // *No lost writes*: if `other` lies in an expired lifetime and the retry opened the
            // next, the retry is all that readers see of the increment.
            let is_elsewhere = other.row.lifetime_of_share() != self.row.lifetime_of_share();
            if is_cause && !(is_elsewhere && is_hidden(&other.row, now_ms, stage)?) {
                return Ok(Some(other));
            }
        }
        Ok(None)
    }

    /// Builds the version that cancels this application. The version merges and replaces the
    /// share's earlier cancellations, which are the versions without a total.
    fn cancel(
        &self,
        amount: i64,
        cause: &Self,
        stage: &Stage<'_>,
    ) -> Result<Cancellation, SourceError> {
        debug_assert!(
            cause.state == State::Reset || cause.dot < self.dot,
            "an increment yields only to a reset or to a smaller dot"
        );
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
