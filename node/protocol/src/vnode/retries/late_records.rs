//! The deliberate bug `RecordOutsideBatch`, which breaks the invariant *recorded*.

use std::collections::BTreeMap;

use crate::base::keys::record_key;
use crate::base::storage::{Stage, Table};
use crate::vnode::retries::{Record, Records};
use crdt::OpId;

/// Records that are written later than their effects. A crash in between loses them.
#[derive(Debug, Default)]
pub(super) struct LateRecords(BTreeMap<OpId, Record>);

impl LateRecords {
    pub(super) fn has(&self, id: OpId) -> bool {
        self.0.contains_key(&id)
    }

    pub(super) fn get(&self, id: OpId) -> Option<Record> {
        self.0.get(&id).cloned()
    }

    pub(super) fn put(&mut self, id: OpId, record: &Record) {
        self.0.insert(id, record.clone());
    }
}

impl Records {
    /// Writes the records that were kept out of earlier batches.
    pub(crate) fn write_late(&mut self, stage: &mut Stage<'_>) {
        for (id, record) in std::mem::take(&mut self.late.0) {
            stage.put(Table::Records, record_key(self.vnode, id), record.encode());
        }
    }
}
