//! Deletes all stored data of a vnode.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use crate::base::keys::{checkpoint_range, damaged_key, successor, vnode_of_checkpoint};
use crate::base::storage::{Budget, Source, SourceError, Stage, Table};
use crate::node::batch::Batch;
use crate::node::lifecycle::Vnodes;
use crate::node::lifecycle::verify::{Position, everything_of};
use ring::{QBits, VnodeId};

impl Vnodes {
    /// Deletes the vnodes that this node no longer owns, including leftovers of an earlier process.
    /// The new owners already hold the data.
    pub(crate) fn drop_unowned(&mut self, batch: &mut Batch<'_>) {
        let mut known: BTreeSet<VnodeId> = self.slots.ids().collect();
        if !std::mem::replace(&mut self.has_looked_for_leftovers, true) {
            let shard = self.topology.shard();
            let stored = stored(batch.stage.source()).into_iter();
            known.extend(stored.filter(|id| shard.has(*id)));
        }
        // The layouts decide and not the buckets: this node may not know the newest bucket yet.
        known.retain(|id| !self.topology.is_owner(*id));
        self.last_dropped = known.len();
        for id in known {
            self.slots.remove(id);
            self.bucket_indexes.forget(id);
            self.field_indexes.forget(id);
            delete_all(id, self.topology.bits(), &mut batch.stage);
            batch.touched.push(id);
        }
    }

    /// Deletes the unowned vnodes again if a batch has failed since their deletion.
    pub(crate) fn retry_drop(&mut self, batch: &mut Batch<'_>) {
        let may_have_failed = self.last_dropped > 0 && !self.has_looked_for_leftovers;
        if may_have_failed && self.conditions.room.takes_writes() {
            self.drop_unowned(batch);
        }
    }
}

/// Returns the vnodes that have a checkpoint in the store. After a read error the list is empty,
/// and leftovers are found at the next start.
fn stored(source: &dyn Source) -> Vec<VnodeId> {
    let mut found = Vec::new();
    let (from, to) = checkpoint_range();
    let scanned = source.scan(Table::Meta, &from, &to, &mut |key, _| {
        found.extend(vnode_of_checkpoint(key));
        ControlFlow::Continue(())
    });
    if scanned.is_ok() { found } else { Vec::new() }
}

/// Stages the deletion of all of a vnode's data. Reads as little as possible, because all writes
/// wait for the current batch.
pub(super) fn delete_all(id: VnodeId, bits: QBits, stage: &mut Stage<'_>) {
    stage.delete(Table::Meta, damaged_key(id));
    for (table, (from, to)) in everything_of(id, bits) {
        if to == successor(&from) {
            stage.delete(table, from);
            continue;
        }
        // Most vnodes have no markers. Skip empty ranges, because the store keeps a range tombstone
        // for a while and consults it on every read.
        let is_empty = || {
            stage
                .range(table, &from, &to, 1)
                .is_ok_and(|found| found.is_empty())
        };
        if table != Table::Meta || !is_empty() {
            stage.delete_range(table, from..to);
        }
    }
}

/// Reads all of a damaged vnode's data in steps, before the deletion. A read error means that the
/// disk is broken, and that a refilled vnode would soon fail again.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Inspection {
    next: Position,
}

impl Inspection {
    /// Reads entries until the budget `left` is spent. Returns true if there may be more.
    ///
    /// # Errors
    /// When the store cannot be read. The next step tries the same entries.
    pub(super) fn step(
        &mut self,
        id: VnodeId,
        bits: QBits,
        left: &mut Budget,
        source: &dyn Source,
    ) -> Result<bool, SourceError> {
        let mut next = self.next.clone();
        let ranges = everything_of(id, bits).into_iter().enumerate();
        for (range, (table, (start, to))) in ranges.skip(next.range) {
            let from = std::mem::take(&mut next.key).max(start);
            next.range = range;
            let mut read = |_: &[u8], _: &[u8]| Ok(ControlFlow::Continue(()));
            if let Some(last) = source.pass(table, &from, &to, left, &mut read)? {
                next.key = successor(&last);
                break;
            }
        }
        self.next = next;
        Ok(left.is_spent())
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::{Budget, Inspection, QBits, Source, SourceError, Table, VnodeId, everything_of};
    use crate::base::storage::{KeyRange, Visit};
    use ring::{PartitionId, ReplicaCount};

    /// A source of rows that records the start key of each scan.
    struct Rows {
        keys: Vec<Vec<u8>>,
        value: Vec<u8>,
        read_from: RefCell<Vec<Vec<u8>>>,
    }

    impl Source for Rows {
        fn get(&self, _: Table, _: &[u8]) -> Result<Option<Vec<u8>>, SourceError> {
            Ok(None)
        }

        fn scan_range(
            &self,
            table: Table,
            range: KeyRange<'_>,
            visit: &mut Visit<'_>,
        ) -> Result<(), SourceError> {
            if table == Table::Data {
                self.read_from.borrow_mut().push(range.from.to_vec());
                let keys = self.keys.iter();
                let mut found = keys.filter(|key| (range.from..range.to).contains(&&key[..]));
                found.any(|key| visit(key, &self.value).is_break());
            }
            Ok(())
        }
    }

    #[test]
    fn each_step_resumes_after_the_last_key_read() {
        takes_two_rows_in_each_step(Vec::new(), 2);
    }

    #[test]
    fn a_step_reads_few_large_rows() {
        takes_two_rows_in_each_step(vec![0; 600 << 10], 2_048);
    }

    fn takes_two_rows_in_each_step(value: Vec<u8>, entries: usize) {
        let id = VnodeId {
            n: ReplicaCount::DEFAULT,
            partition: PartitionId(0),
        };
        let (_, (start, _)) = everything_of(id, QBits::DEFAULT)[0].clone();
        let keys: Vec<Vec<u8>> = (0..5).map(|i| [&start[..], &[i]].concat()).collect();
        let rows = Rows {
            keys: keys.clone(),
            value,
            read_from: RefCell::default(),
        };
        let mut inspection = Inspection::default();
        let has_more = [entries; 3].map(Budget::step).map(|mut left| {
            let step = inspection.step(id, QBits::DEFAULT, &mut left, &rows);
            step.unwrap()
        });
        assert_eq!(has_more, [true, true, false]);
        let behind = |key: &Vec<u8>| [&key[..], &[0]].concat();
        let expected = vec![start, behind(&keys[1]), behind(&keys[3])];
        assert_eq!(rows.read_from.into_inner(), expected);
    }
}
