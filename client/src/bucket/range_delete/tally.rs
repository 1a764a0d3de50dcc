//! Counts the work of a deletion, whose partition keys are deleted concurrently.

use std::sync::Mutex;

use super::RangeDeleted;
use crate::error::Error;
use crate::lock::lock;
use wire::{Key, Outcome};

#[derive(Default)]
pub(super) struct Tally(Mutex<Counts>);

#[derive(Default)]
struct Counts {
    report: RangeDeleted,
    /// The writes that were begun, without those that were certainly not applied.
    possible_writes: u64,
    on_progress: Option<OnProgress>,
}

type OnProgress = Box<dyn FnMut(&RangeDeleted) + Send>;

impl Tally {
    pub(super) fn reporting_to(on_progress: OnProgress) -> Self {
        Self(Mutex::new(Counts {
            on_progress: Some(on_progress),
            ..Counts::default()
        }))
    }

    pub(super) fn add_listed(&self, count: usize) {
        self.advance(|report| report.listed += count as u64);
    }

    pub(super) fn add_deleted(&self, count: usize) {
        self.advance(|report| report.deleted += count as u64);
    }

    pub(super) fn add_kept(&self, key: &Key) {
        self.advance(|report| {
            report.kept += 1;
            if report.kept_keys.len() < MOST_KEPT_KEYS {
                report.kept_keys.push(key.clone());
            }
        });
    }

    pub(super) fn begin_write(&self) {
        lock(&self.0).possible_writes += 1;
    }

    /// Notes that a write was not applied.
    pub(super) fn take_back_write(&self) {
        lock(&self.0).possible_writes -= 1;
    }

    /// Returns the report, or an error that describes the whole deletion and not only the request
    /// that has failed.
    pub(super) fn finish(&self, result: Result<(), Error>) -> Result<RangeDeleted, Error> {
        let counts = lock(&self.0);
        match result {
            Ok(()) => Ok(counts.report.clone()),
            Err(error) if counts.possible_writes == 0 => Err(error),
            Err(error) => Err(error.with(|details| {
                details.message = format!(
                    "the deletion has stopped (keys deleted: {}), and a repetition deletes the \
                     rest. The last request has failed: {}",
                    counts.report.deleted, details.message
                );
                details.outcome = Outcome::MaybeApplied;
                // The repetition is a new deletion, so the id of one batch is of no use.
                details.operation = None;
            })),
        }
    }

    fn advance(&self, change: impl FnOnce(&mut RangeDeleted)) {
        let counts = &mut *lock(&self.0);
        change(&mut counts.report);
        if let Some(on_progress) = &mut counts.on_progress {
            on_progress(&counts.report);
        }
    }
}

const MOST_KEPT_KEYS: usize = 1_000;
