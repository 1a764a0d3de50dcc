//! What a store must do, and no more: ordered reads, atomic batches, explicit barriers.
//!
//! Writing and making durable are two steps, because the committer writes one batch for everything
//! that waits, and then pays for one barrier at the highest level that anyone asked for. Nothing
//! may be acknowledged between the two.

use std::fmt::Debug;

use super::backlog::Backlog;
use super::error::StoreError;
use protocol::disk_space::Room;
use protocol::storage::{Source, Table, WriteBatch};
use wire::Durability;

/// An ordered store with atomic batches, shared by the threads of a node. Reads see the newest
/// state.
///
/// Architecture invariant: after any crash the store holds the state after a whole number of
/// batches, in the order in which they were written.
pub trait Engine: Source + Debug + Send + Sync + 'static {
    /// Calls `read` with a source that never waits for a disk. Returns false if a file would have
    /// been needed: what `read` has found is worthless then.
    fn read_memory(&self, read: &mut Reader<'_>) -> bool;

    /// Calls `read` with a source that shows the store as it is now, whatever is written meanwhile.
    fn read_snapshot(&self, read: &mut Reader<'_>);

    /// Is the row with this key in memory, or the key with this prefix? A quick look, which may
    /// miss that it is.
    fn has_in_memory(&self, row: &[u8]) -> bool;

    /// Returns the number of rows with `from <= key < to`, if the range lies within a small key
    /// that the engine has cached as a whole.
    fn count_cached(&self, _from: &[u8], _to: &[u8]) -> Option<usize> {
        None
    }

    /// Makes all changes of `batch`, or none. They are visible at once, and durable only after the
    /// next [`Engine::barrier`].
    ///
    /// # Errors
    /// Whatever the error, nothing in the batch may be acknowledged. None of it is visible; it
    /// may still appear after a restart, so a caller that goes on must treat the batch as one
    /// that may have been applied.
    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError>;

    /// Makes every batch written so far as durable as `durability` says.
    ///
    /// # Errors
    /// Batches since the last barrier may or may not be durable: none may be acknowledged at
    /// this level. After [`StoreError::SyncFailed`] the process must abort, because the kernel
    /// may have dropped the pages it could not write, and a second try would report success.
    fn barrier(&self, durability: Durability) -> Result<(), StoreError>;

    /// Frees the space of deleted data in the background, and sooner if there is little `room`. One
    /// thread calls it about once a second.
    ///
    /// # Errors
    /// Background work has failed since the last call. The next write would fail in the same way.
    fn maintain(&self, _room: Room) -> Result<(), StoreError> {
        Ok(())
    }

    /// Sizes, for people and metrics. Cheap, not exact.
    fn statistics(&self) -> EngineStatistics;

    /// How far the store lags behind with flushing and compaction. Cheap enough for ten times a
    /// second.
    fn backlog(&self) -> Backlog;
}

/// Reads from a source.
pub type Reader<'a> = dyn FnMut(&dyn Source) + 'a;

/// How large a store is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EngineStatistics {
    /// Bytes of all its files; for the memory engine, of all keys and values.
    pub disk_bytes: u64,
    /// The part of them that is in logs.
    pub log_bytes: u64,
    /// The memory of its caches.
    pub cache_bytes: u64,
    /// The memory of its write buffers.
    pub write_buffer_bytes: u64,
    /// How often writers were slowed down or stopped since the store was opened.
    pub stalls: u64,
    /// How many rows and ranges RocksDB was asked for since the store was opened.
    pub lookups: u64,
    /// About how many rows each table has, by [`Table::index`].
    pub rows: [u64; Table::COUNT],
}

impl EngineStatistics {
    /// About how many rows `table` has.
    pub const fn rows_of(&self, table: Table) -> u64 {
        self.rows[table.index()]
    }
}
