//! The engine of tests and of the simulator: maps in memory, over a simulated disk that can crash.
//!
//! The disk has three levels, as the real one has:
//!
//! ```text
//!   oldest batch                                             newest batch
//!   ├── on the disk ──┤├── with the system ──┤├── in the process ──┤
//!                     ▲                      ▲                     ▲
//!               barrier(Synced)        barrier(Wal)              write
//!
//!   crash_process  keeps everything but the last part
//!   crash_machine  keeps the first part and as many batches of the second as the caller likes
//! ```
//!
//! The maps hold the newest state. An undo log holds every change since the last sync, and a crash
//! rolls back a part of it. So barriers are free, and a crash costs only what it loses. The
//! simulator opens thousands of these engines. Equal calls give equal states: there is no
//! randomness, no clock and no order by hash.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock, RwLockWriteGuard};

pub use self::fault::Fault;
use self::fault::{BadStretch, Faults};
use self::tail::Tail;
use super::backlog::Backlog;
use super::engine::{Engine, EngineStatistics, Reader};
use super::error::StoreError;
use protocol::storage::{
    KeyRange, Outline, Source, SourceError, Table, Visit, WriteBatch, decode_row,
};
use wire::Durability;

mod fault;
mod tail;
#[cfg(test)]
mod tests;

/// A store in memory, which can crash and fail on command.
#[derive(Debug, Default)]
pub struct MemoryEngine {
    state: Mutex<State>,
    /// Syncs wait while this is locked for writing.
    syncs: RwLock<()>,
}

/// Counts what happened to a [`MemoryEngine`]. A simulation that never loses a batch has not tested
/// durability.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryCounters {
    /// Batches written.
    pub writes: u64,
    /// Barriers at [`Durability::Wal`].
    pub wal_barriers: u64,
    /// Barriers at [`Durability::Synced`].
    pub synced_barriers: u64,
    /// Calls of [`MemoryEngine::crash_process`].
    pub process_crashes: u64,
    /// Calls of [`MemoryEngine::crash_machine`].
    pub machine_crashes: u64,
    /// Batches that crashes took.
    pub batches_lost: u64,
    /// Calls that an injected fault made fail.
    pub faults_hit: u64,
}

impl MemoryEngine {
    /// An empty store without faults.
    pub fn new() -> Self {
        Self::default()
    }

    /// Kills the process: batches that no barrier covered are gone. The store is then as the
    /// process finds it at its next start; batches with the system are still not on the disk.
    ///
    /// Injected faults stay, since they belong to the disk.
    pub fn crash_process(&self) {
        let mut state = self.lock();
        state.counters.process_crashes += 1;
        let kept = state.tail.with_system();
        state.roll_back_to(kept);
    }

    /// Cuts the power: of the batches that the system has and the disk does not, only the first
    /// few are kept. `keep` is given their number and answers how many (more counts as all);
    /// a batch that was being written at that instant is torn, found to be so, and dropped.
    ///
    /// The store is then as the process finds it at its next start, all of it on the disk.
    /// Injected faults stay, since they belong to the disk.
    pub fn crash_machine(&self, keep: impl FnOnce(usize) -> usize) {
        let mut state = self.lock();
        state.counters.machine_crashes += 1;
        let with_system = state.tail.with_system();
        let kept = keep(with_system).min(with_system);
        state.roll_back_to(kept);
        state.tail.sync();
    }

    /// Makes the next `times` calls that `fault` concerns fail; `u32::MAX` is until
    /// [`MemoryEngine::heal`]. A second injection of the same fault replaces the first.
    pub fn inject(&self, fault: Fault, times: u32) {
        self.lock().faults.inject(fault, times);
    }

    /// Makes syncs wait until the result is dropped, as a slow disk does.
    pub fn hold_syncs(&self) -> RwLockWriteGuard<'_, ()> {
        self.syncs.write().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the rows of a table from `from` up to but without `to` unreadable until
    /// [`MemoryEngine::heal`], as a bad block does: reading one of them fails, and a scan fails
    /// when it comes to the first.
    pub fn spoil(&self, table: Table, from: &[u8], to: &[u8]) {
        self.lock().faults.spoil(table, from, to);
    }

    /// From now on it says that it is so far behind. It puts nothing off by itself.
    pub fn set_backlog(&self, backlog: Backlog) {
        self.lock().backlog = backlog;
    }

    /// Takes back every injected fault.
    pub fn heal(&self) {
        self.lock().faults = Faults::default();
    }

    /// What happened to this store so far.
    pub fn counters(&self) -> MemoryCounters {
        self.lock().counters
    }

    /// No code panics while it holds the lock, so a poisoned one still guards a whole state.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The rows of one table as they are now, without holding the lock while they are read.
    fn rows_of(&self, table: Table) -> Arc<Rows> {
        Arc::clone(&self.lock().tables[table.index()])
    }

    /// Meets the faults that concern a read. Gives the rows of the table that cannot be read.
    fn meet_in(&self, table: Table) -> Result<Vec<BadStretch>, StoreError> {
        let mut state = self.lock();
        state.meet(&[Fault::ReadError, Fault::Corruption])?;
        Ok(state.faults.bad_in(table))
    }
}

impl Source for MemoryEngine {
    fn get(&self, table: Table, key: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        let bad = self.meet_in(table)?;
        BadStretch::check(&bad, key, DATABASE)?;
        Ok(self.rows_of(table).get(key).cloned())
    }

    /// A healthy store has the outline of every row, so that simulations use outlines too.
    fn outline(&self, key: &[u8]) -> Option<Outline> {
        let state = self.lock();
        let stored = state.tables[Table::Data.index()]
            .get(key)
            .filter(|_| state.faults.are_none())?;
        decode_row(key, stored)
            .ok()
            .and_then(|_| Outline::of(stored))
    }

    fn scan_range(
        &self,
        table: Table,
        range: KeyRange<'_>,
        visit: &mut Visit<'_>,
    ) -> Result<(), SourceError> {
        let bad = self.meet_in(table)?;
        // A map panics when asked for a range that ends before it begins.
        if range.to <= range.from {
            return Ok(());
        }
        let rows = self.rows_of(table);
        let keys = (Bound::Included(range.from), Bound::Excluded(range.to));
        let mut inside = rows.range::<[u8], _>(keys);
        loop {
            let row = if range.reverse {
                inside.next_back()
            } else {
                inside.next()
            };
            let Some((key, value)) = row else {
                return Ok(());
            };
            BadStretch::check(&bad, key, DATABASE)?;
            if visit(key, value).is_break() {
                return Ok(());
            }
        }
    }
}

impl Engine for MemoryEngine {
    fn read_memory(&self, read: &mut Reader<'_>) -> bool {
        read(self);
        true
    }

    fn read_snapshot(&self, read: &mut Reader<'_>) {
        let snapshot = Self::new();
        snapshot.lock().tables.clone_from(&self.lock().tables);
        read(&snapshot);
    }

    fn has_in_memory(&self, _row: &[u8]) -> bool {
        true
    }

    fn write(&self, batch: &WriteBatch) -> Result<(), StoreError> {
        let mut state = self.lock();
        state.meet(&[Fault::WriteError, Fault::DiskFull])?;
        state.counters.writes += 1;
        state.apply(batch);
        Ok(())
    }

    fn barrier(&self, durability: Durability) -> Result<(), StoreError> {
        let mut state = self.lock();
        match durability {
            Durability::Memory => {}
            Durability::Wal => {
                state.meet(&[Fault::DiskFull])?;
                state.counters.wal_barriers += 1;
                state.tail.hand_to_system();
            }
            Durability::Synced => {
                state.meet(&[Fault::DiskFull, Fault::SyncError])?;
                state.counters.synced_barriers += 1;
                drop(state);
                drop(self.syncs.read().unwrap_or_else(PoisonError::into_inner));
                self.lock().tail.sync();
            }
        }
        Ok(())
    }

    fn statistics(&self) -> EngineStatistics {
        let state = self.lock();
        let mut statistics = EngineStatistics::default();
        for (index, rows) in state.tables.iter().enumerate() {
            let bytes: usize = rows
                .iter()
                .map(|(key, value)| key.len() + value.len())
                .sum();
            statistics.rows[index] = u64::try_from(rows.len()).unwrap_or(u64::MAX);
            statistics.disk_bytes += u64::try_from(bytes).unwrap_or(u64::MAX);
        }
        statistics
    }

    fn backlog(&self) -> Backlog {
        self.lock().backlog
    }
}

/// The rows of one table.
type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// The newest rows, and the way back to what a crash would leave of them.
#[derive(Debug, Default)]
struct State {
    tables: [Arc<Rows>; Table::COUNT],
    tail: Tail,
    faults: Faults,
    counters: MemoryCounters,
    backlog: Backlog,
}

impl State {
    /// Fails if one of `concerned` was injected for this call.
    fn meet(&mut self, concerned: &[Fault]) -> Result<(), StoreError> {
        for fault in concerned {
            if self.faults.strike(*fault) {
                self.counters.faults_hit += 1;
                return Err(fault.error(PathBuf::from(DATABASE)));
            }
        }
        Ok(())
    }

    fn apply(&mut self, batch: &WriteBatch) {
        self.tail.begin();
        for (table, keys) in batch.removed() {
            let rows = Arc::clone(&self.tables[table.index()]);
            for (key, _) in rows.range(keys.clone()) {
                self.set(table, key, None);
            }
        }
        for (table, key, value) in batch.iter() {
            self.set(table, key, value);
        }
        self.tail.settle();
    }

    /// Changes one row and notes what it was.
    fn set(&mut self, table: Table, key: &[u8], value: Option<&[u8]>) {
        let rows = Arc::make_mut(&mut self.tables[table.index()]);
        let before = match value {
            Some(value) => rows.insert(key.to_vec(), value.to_vec()),
            None => rows.remove(key),
        };
        self.tail.note(table, key, before);
    }

    /// Takes back every batch behind the first `kept` that are not on the disk.
    fn roll_back_to(&mut self, kept: usize) {
        while self.tail.len() > kept {
            for undo in self.tail.pop().into_iter().rev() {
                let rows = Arc::make_mut(&mut self.tables[undo.table.index()]);
                match undo.before {
                    Some(value) => rows.insert(undo.key, value),
                    None => rows.remove(&undo.key),
                };
            }
            self.counters.batches_lost += 1;
        }
    }
}

/// What errors name as the place of the database.
const DATABASE: &str = "(memory)";
