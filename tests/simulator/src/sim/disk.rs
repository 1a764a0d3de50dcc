//! Copies of a simulated node's disk.

use std::ops::ControlFlow;

use protocol::storage::{KeyRange, Source, SourceError, Table, WriteBatch};
use store::{Engine, MemoryEngine, StoreError};
use wire::Durability;

/// A copy of a whole disk, as a backup.
#[derive(Debug, Clone)]
pub struct Image(WriteBatch);

impl Image {
    /// Copies all tables of an engine.
    ///
    /// # Errors
    /// If an injected fault makes them unreadable.
    pub fn of(engine: &MemoryEngine) -> Result<Self, SourceError> {
        let mut batch = WriteBatch::default();
        for table in Table::ALL {
            engine.scan_range(table, KeyRange::ALL, &mut |key, value| {
                batch.put(table, key, value);
                ControlFlow::Continue(())
            })?;
        }
        Ok(Self(batch))
    }

    /// Creates an engine with the contents of this copy.
    ///
    /// # Errors
    /// None in practice: a new engine has no injected faults.
    pub fn restore(&self) -> Result<MemoryEngine, StoreError> {
        let engine = MemoryEngine::new();
        engine.write(&self.0)?;
        engine.barrier(Durability::Synced)?;
        Ok(engine)
    }
}
