//! The writes whose ids the client chooses and keeps to itself. It reports which of them are
//! finished, so that nodes need not store their records.

use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use crate::lock::lock;
use crate::operation_id::FIRST_SEQUENCE;
use wire::{Finished, FinishedTracker, OperationEnding, OperationId, Outcome};

/// Numbers these writes, apart from all ids that a program can get in advance.
#[derive(Debug)]
pub(crate) struct OwnOperations {
    client: (u64, u64),
    sequence: AtomicU64,
    tracker: Mutex<FinishedTracker>,
}

/// A write under way. If it is dropped before its end, it never counts as finished.
#[derive(Debug)]
pub(crate) struct OwnOperation<'a> {
    all: &'a OwnOperations,
    sequence: u64,
    ending: OperationEnding,
}

impl OwnOperations {
    pub(super) fn new(client: (u64, u64)) -> Self {
        Self {
            client,
            sequence: AtomicU64::new(FIRST_SEQUENCE),
            tracker: Mutex::new(FinishedTracker::new(FIRST_SEQUENCE)),
        }
    }

    pub(crate) fn begin(&self) -> OwnOperation<'_> {
        OwnOperation {
            all: self,
            sequence: self.sequence.fetch_add(1, Ordering::Relaxed),
            ending: OperationEnding::Failed(Outcome::MaybeApplied),
        }
    }

    pub(super) fn finished(&self) -> Finished {
        lock(&self.tracker).finished()
    }
}

impl OwnOperation<'_> {
    pub(crate) fn id(&self) -> OperationId {
        OperationId {
            client: self.all.client,
            sequence: self.sequence,
        }
    }

    pub(crate) fn end(mut self, ending: OperationEnding) {
        self.ending = ending;
    }
}

impl Drop for OwnOperation<'_> {
    fn drop(&mut self) {
        lock(&self.all.tracker).handle_end(self.sequence, self.ending);
    }
}
