//! What the committer does when a batch cannot be made or written.

use super::Worker;
use super::disk::Disk;
use protocol::messages::Refusal;
use protocol::replica::Output;
use protocol::storage::SourceError;
use store::{FailedSyncNote, StoreError};
use wire::Durability;

/// Why a batch was not written. `reshapes` says whether it would have created vnodes.
pub(super) enum BatchError {
    /// Another shard has reopened the store. The inputs still wait.
    Reopened,
    Read {
        error: SourceError,
        reshapes: bool,
    },
    Write {
        error: StoreError,
        reshapes: bool,
    },
}

impl Worker {
    /// Restarts the vnodes after an error, which may take long. Returns the answers to the batch.
    pub(super) fn recover(&mut self, error: BatchError) -> Vec<Output> {
        match error {
            BatchError::Reopened => self.resume(),
            BatchError::Read { error, reshapes } => {
                let corrupt = matches!(error, SourceError::Corrupt { .. });
                self.fail(&Failure::new(&error, corrupt, reshapes), Refusal::Storage)
            }
            BatchError::Write { error, reshapes } => self.handle_failed_write(&error, reshapes),
        }
    }

    /// Handles an error of the store. `reshapes` says whether the batch at hand would have created
    /// vnodes. Returns the answers to this batch.
    pub(super) fn handle_failed_write(
        &mut self,
        error: &StoreError,
        reshapes: bool,
    ) -> Vec<Output> {
        if error.must_abort() {
            self.abort(error);
        }
        if self.disk.is_some() {
            return self.stall(error);
        }
        let failure = Failure::new(error, error.is_corruption(), reshapes);
        self.fail(&failure, refusal_of(error))
    }

    /// Ends the process after a failed sync: nothing that it remembers can be trusted to be on the
    /// disk.
    pub(super) fn abort(&self, error: &StoreError) -> ! {
        tracing::error!(%error, "the node stops at once");
        let note = self.disk.as_ref().and_then(Disk::failed_sync);
        if let Some(Err(error)) = note.map(FailedSyncNote::write) {
            tracing::error!(
                %error,
                "the failed sync could not be noted: before the next start, mount the file system \
                 again, so that this node compares its data with the other owners"
            );
        }
        std::process::abort()
    }

    /// Handles a failed batch. Returns its answers. The vnodes restart from the store, which is
    /// synced first, because a vnode considers everything that it finds there durable.
    fn fail(&mut self, failure: &Failure, refusal: Refusal) -> Vec<Output> {
        tracing::error!(error = %failure.reason, "a batch failed; the vnodes restart");
        self.parts.metrics.failed_commits.inc();
        if failure.corrupt {
            self.parts.metrics.corruptions.inc();
        }
        let synced = self.parts.store.borrow().barrier(Durability::Synced);
        if let Err(error) = synced {
            if error.must_abort() {
                self.abort(&error);
            }
            if self.disk.is_some() {
                return self.stall(&error);
            }
            tracing::error!(%error, "the store could not be synced after a failure");
        }
        let outputs = self.restart_vnodes(refusal);
        self.damaged |= failure.reshapes;
        self.failure = Some(failure.reason.clone());
        outputs
    }
}

/// A failed batch, for the log and the status.
struct Failure {
    reason: String,
    /// Stored data is damaged.
    corrupt: bool,
    /// The batch would have created vnodes.
    reshapes: bool,
}

impl Failure {
    fn new(error: &impl ToString, corrupt: bool, reshapes: bool) -> Self {
        Self {
            reason: error.to_string(),
            corrupt,
            reshapes,
        }
    }
}

pub(super) fn refusal_of(error: &StoreError) -> Refusal {
    if error.is_disk_full() {
        Refusal::DiskFull
    } else {
        Refusal::Storage
    }
}
