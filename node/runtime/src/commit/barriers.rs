//! Counts the batches of all shards, and how many of them are durable.
//!
//! The shards share one log, so one sync serves all batches that were written before it began. A
//! shard that finds a sync under way waits for it, and syncs only if its batches came too late.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};

use store::StoreError;
use wire::Durability;

/// The durability of a node's batches.
#[derive(Debug, Default)]
pub(crate) struct Barriers {
    /// The batches that all shards have written, and how many of them the log and the disk
    /// certainly have.
    written: AtomicU64,
    logged: AtomicU64,
    synced: AtomicU64,
    is_syncing: Mutex<bool>,
    sync_ended: Condvar,
}

/// The right to sync. Dropping it wakes the waiting shards, even after a panic.
struct SyncTurn<'a>(&'a Barriers);

impl Barriers {
    /// Counts a batch that the store has taken.
    pub(crate) fn count_batch(&self) {
        self.written.fetch_add(1, Ordering::SeqCst);
    }

    pub(crate) fn written(&self) -> u64 {
        self.written.load(Ordering::SeqCst)
    }

    /// Returns whether the first `batches` batches have this durability.
    pub(crate) fn cover(&self, batches: u64, level: Durability) -> bool {
        match level {
            Durability::Memory => true,
            Durability::Wal => batches <= self.logged.load(Ordering::SeqCst),
            Durability::Synced => batches <= self.synced.load(Ordering::SeqCst),
        }
    }

    /// Gives all batches so far this durability. `barrier` raises the store's barrier.
    pub(crate) fn raise(
        &self,
        level: Durability,
        barrier: impl FnOnce(Durability) -> Result<(), StoreError>,
    ) -> Result<(), StoreError> {
        let _turn = match level {
            Durability::Memory | Durability::Wal => None,
            Durability::Synced => match self.await_turn() {
                None => return Ok(()),
                turn => turn,
            },
        };
        let written = self.written();
        barrier(level)?;
        if level >= Durability::Wal {
            self.logged.fetch_max(written, Ordering::SeqCst);
        }
        if level == Durability::Synced {
            self.synced.fetch_max(written, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Waits until no sync runs. Returns `None` as soon as all batches so far are on the disk.
    fn await_turn(&self) -> Option<SyncTurn<'_>> {
        let batches = self.written();
        let is_covered = || self.cover(batches, Durability::Synced);
        let waited = (self.sync_ended).wait_while(self.lock(), |busy| *busy && !is_covered());
        let mut is_syncing = waited.unwrap_or_else(PoisonError::into_inner);
        if is_covered() {
            return None;
        }
        *is_syncing = true;
        Some(SyncTurn(self))
    }

    fn lock(&self) -> MutexGuard<'_, bool> {
        (self.is_syncing.lock()).unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for SyncTurn<'_> {
    fn drop(&mut self) {
        *self.0.lock() = false;
        self.0.sync_ended.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
    use std::sync::{Barrier, mpsc};
    use std::thread;

    use super::{Barriers, Durability, StoreError};

    #[test]
    fn the_batches_that_arrive_during_a_sync_share_the_next_one() {
        let (barriers, syncs) = (&Barriers::default(), &AtomicU64::new(0));
        let (begun, has_begun) = mpsc::channel();
        let all_written = &Barrier::new(4);
        thread::scope(|scope| {
            barriers.count_batch();
            scope.spawn(move || {
                let slow_sync = |_| {
                    begun.send(()).unwrap();
                    all_written.wait();
                    Ok(())
                };
                barriers.raise(Durability::Synced, slow_sync).unwrap();
            });
            has_begun.recv().unwrap();
            for _ in 0..3 {
                scope.spawn(move || {
                    barriers.count_batch();
                    all_written.wait();
                    let sync = |_| Ok(_ = syncs.fetch_add(1, SeqCst));
                    barriers.raise(Durability::Synced, sync).unwrap();
                    assert!(barriers.cover(4, Durability::Synced));
                });
            }
        });
        assert_eq!(syncs.load(SeqCst), 1);
    }

    #[test]
    fn a_failed_sync_serves_nobody() {
        let barriers = Barriers::default();
        barriers.count_batch();
        let (database, detail) = ("/db".into(), String::new());
        let error = StoreError::DiskFull { database, detail };
        for _ in 0..2 {
            let raised = barriers.raise(Durability::Synced, |_| Err(error.clone()));
            assert!(raised.is_err() && !barriers.cover(1, Durability::Wal));
        }
    }
}
