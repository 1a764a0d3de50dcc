//! The store of a running node: an engine that can be reopened in place.
//!
//! After it failed to write its log, RocksDB accepts no more writes until it is reopened, and its
//! files must be closed before that. So nobody keeps the engine. Each user borrows it for one read
//! or one batch, and a committer can replace it in between. The committers of all other shards then
//! have to restart their vnodes too.

use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, TryLockError};

use protocol::keys::RowKey;
use protocol::messages::Selection;
use protocol::server::{RowCache, SMALL_RESPONSE};
use protocol::storage::{KeyRange, Source, SourceError, Table, Visit, WriteBatch};
use store::{Backlog, Engine, EngineStatistics, Reader, StoreError};
use wire::Durability;

/// The store, shared by the threads of a node.
#[derive(Clone)]
pub(crate) struct SharedStore {
    slot: Arc<RwLock<Slot>>,
    open: Open,
}

struct Slot {
    engine: Arc<dyn Engine>,
    /// How often the engine was replaced.
    opening: u64,
    is_open: bool,
}

/// Opens the engine.
pub(crate) type Open = Arc<dyn Fn() -> Result<Arc<dyn Engine>, StoreError> + Send + Sync>;

/// A borrowed engine. Release it soon: the engine cannot be replaced meanwhile.
pub(crate) struct InUse<'a>(RwLockReadGuard<'a, Slot>);

impl SharedStore {
    /// Starts with `engine`; `open` reopens it.
    pub(crate) fn new(engine: Arc<dyn Engine>, open: Open) -> Self {
        let slot = Slot {
            engine,
            opening: 0,
            is_open: true,
        };
        Self {
            slot: Arc::new(RwLock::new(slot)),
            open,
        }
    }

    /// An engine that is never replaced.
    pub(crate) fn fixed(engine: Arc<dyn Engine>) -> Self {
        let same = Arc::clone(&engine);
        Self::new(engine, Arc::new(move || Ok(Arc::clone(&same))))
    }

    /// The engine, for one read or one batch.
    pub(crate) fn borrow(&self) -> InUse<'_> {
        InUse(self.slot.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// The engine, or `None` while it is being reopened.
    pub(crate) fn try_borrow(&self) -> Option<InUse<'_>> {
        match self.slot.try_read() {
            Ok(engine) => Some(InUse(engine)),
            Err(TryLockError::Poisoned(engine)) => Some(InUse(engine.into_inner())),
            Err(TryLockError::WouldBlock) => None,
        }
    }

    /// Closes the engine and reopens it, unless that was done since it was borrowed with the number
    /// `opening`. Writes that no barrier covers may be lost. `begin` is called first, while nobody
    /// uses the engine.
    ///
    /// # Errors
    /// When the engine does not open. Every use then fails with the same error, until a later
    /// attempt succeeds.
    pub(crate) fn reopen(&self, opening: u64, begin: impl FnOnce()) -> Result<(), StoreError> {
        let mut slot = self.slot.write().unwrap_or_else(PoisonError::into_inner);
        if slot.is_open && slot.opening > opening {
            return Ok(());
        }
        begin();
        slot.is_open = false;
        // The files must be closed before they can be opened.
        slot.engine = Arc::new(Closed(StoreError::Io {
            action: "use",
            path: "the store".into(),
            detail: "it is being reopened".to_owned(),
        }));
        match (self.open)() {
            Ok(engine) => {
                *slot = Slot {
                    engine,
                    opening: slot.opening + 1,
                    is_open: true,
                };
                Ok(())
            }
            Err(error) => {
                slot.engine = Arc::new(Closed(error.clone()));
                Err(error)
            }
        }
    }
}

impl InUse<'_> {
    /// Returns how often the engine was replaced, or `None` while no engine is open. A replacement
    /// may lack writes that the vnodes remember.
    pub(crate) fn opening(&self) -> Option<u64> {
        self.0.is_open.then_some(self.0.opening)
    }
}

impl fmt::Debug for SharedStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SharedStore").finish_non_exhaustive()
    }
}

impl Deref for InUse<'_> {
    type Target = dyn Engine;

    fn deref(&self) -> &Self::Target {
        &*self.0.engine
    }
}

/// Stands in for an engine that could not be reopened: every call fails with the same error.
#[derive(Debug)]
struct Closed(StoreError);

impl Source for Closed {
    fn get(&self, _: Table, _: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
        Err(self.0.clone().into())
    }

    fn scan_range(&self, _: Table, _: KeyRange<'_>, _: &mut Visit<'_>) -> Result<(), SourceError> {
        Err(self.0.clone().into())
    }
}

impl Engine for Closed {
    fn read_memory(&self, read: &mut Reader<'_>) -> bool {
        read(self);
        true
    }

    fn read_snapshot(&self, read: &mut Reader<'_>) {
        read(self);
    }

    fn has_in_memory(&self, _row: &[u8]) -> bool {
        false
    }

    fn write(&self, _: &WriteBatch) -> Result<(), StoreError> {
        Err(self.0.clone())
    }

    fn barrier(&self, _: Durability) -> Result<(), StoreError> {
        Err(self.0.clone())
    }

    fn statistics(&self) -> EngineStatistics {
        EngineStatistics::default()
    }

    fn backlog(&self) -> Backlog {
        Backlog::default()
    }
}

impl SharedStore {
    /// Returns true if a row is not cached, so that a read may need the disk.
    pub(crate) fn lacks(&self, row: &RowKey) -> bool {
        let key = row.as_bytes();
        self.try_borrow()
            .is_some_and(|engine| !engine.has_in_memory(key) && engine.outline(key).is_none())
    }

    fn count_cached(&self, from: &[u8], to: &[u8]) -> Option<usize> {
        self.try_borrow()?.count_cached(from, to)
    }
}

impl RowCache for SharedStore {
    fn is_costly(&self, selection: &Selection) -> bool {
        match selection {
            Selection::Row(row) => self.lacks(row),
            Selection::Range(range) if range.limit.is_none() => self
                .count_cached(&range.from, &range.to)
                .is_none_or(|rows| rows > FEW_ROWS),
            _ => false,
        }
    }

    fn has_small(&self, selection: &Selection) -> bool {
        let Selection::Row(row) = selection else {
            let key = selection.key();
            return key.is_some_and(|key| self.count_cached(key.as_bytes(), &key.end()).is_some());
        };
        let key = row.as_bytes();
        self.try_borrow().is_some_and(|engine| {
            let outline = engine.outline(key);
            engine.has_in_memory(key) && outline.is_none_or(|row| row.length <= SMALL_RESPONSE)
        })
    }
}

/// So few cached rows cost a peer little more than its clock, and save a second round trip whenever
/// the clocks differ.
const FEW_ROWS: usize = 8;

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicBool, Ordering};

    use super::SharedStore;
    use protocol::storage::Table;
    use store::{Engine, MemoryEngine, StoreError};

    #[test]
    fn a_store_that_cannot_be_reopened_returns_the_reason_until_it_can() {
        let is_full = Arc::new(AtomicBool::new(true));
        let full = Arc::clone(&is_full);
        let open = move || {
            if full.load(Ordering::Relaxed) {
                let database = "/db".into();
                let detail = String::new();
                return Err(StoreError::DiskFull { database, detail });
            }
            Ok(Arc::new(MemoryEngine::new()) as Arc<dyn Engine>)
        };
        let store = SharedStore::new(Arc::new(MemoryEngine::new()), Arc::new(open));
        assert_eq!(store.borrow().get(Table::Meta, b"key"), Ok(None));
        let reopen = || store.reopen(0, || {});
        assert!(reopen().is_err_and(|error| error.is_disk_full()));
        assert_eq!(store.borrow().opening(), None);
        let read = store.borrow().get(Table::Meta, b"key");
        assert!(read.is_err_and(|error| error.to_string().contains("is full")));
        is_full.store(false, Ordering::Relaxed);
        assert_eq!(reopen(), Ok(()));
        assert_eq!(store.borrow().opening(), Some(1));
        is_full.store(true, Ordering::Relaxed);
        assert_eq!(reopen(), Ok(()), "another shard has reopened it");
        assert_eq!(store.borrow().get(Table::Meta, b"key"), Ok(None));
    }
}
