//! The index of one vnode, and the passes over its rows.
//!
//! A pass counts the rows of each bucket, and adds the entries that are missing. When the pass
//! ends, buckets with at least an eighth of the rows leave the index: scanning is cheaper for such
//! buckets, and writes save the entry. A bucket that has shrunk is indexed again, and its entries
//! are complete one pass later.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use crate::base::bucket_index::{
    encode_marker, entries_of_bucket, entries_of_vnode, entry_key, marker_key, row_of_entry,
    unindexed,
};
use crate::base::keys::{
    Bounds, DroppedBuckets, RESERVED_BUCKET, RowKey, bucket_of, data_range, successor,
};
use crate::base::storage::{Budget, Source, SourceError, Stage, Table};
use crate::vnode::core::Limits;
use crdt::Row;
use ring::{BucketId, QBits, VnodeId};

type Buckets = BTreeSet<BucketId>;

#[derive(Debug)]
pub(super) struct Index {
    vnode: VnodeId,
    /// The buckets whose writes get no entries. `None` for all.
    large: Option<Buckets>,
    /// The buckets that readers must scan for, as recorded in the stored marker. `None` for all.
    incomplete: Option<Buckets>,
    pass: Option<Pass>,
    /// The rows at the last pass; `None` before the first.
    rows: Option<usize>,
    /// Row changes since the last pass began. A change to an indexed row counts [`SHARE`] times.
    changes: usize,
    /// Rows of dropped buckets may be left.
    pub(super) may_have_dropped: bool,
}

#[derive(Debug, Default)]
struct Pass {
    next: Vec<u8>,
    counts: BTreeMap<BucketId, usize>,
}

impl Index {
    pub(super) fn read(vnode: VnodeId, source: &dyn Source) -> Result<Self, SourceError> {
        let incomplete = unindexed(source, vnode)?;
        Ok(Self {
            vnode,
            large: incomplete.clone(),
            incomplete,
            pass: None,
            rows: None,
            changes: 0,
            may_have_dropped: true,
        })
    }

    /// Counts the change of a row. Returns whether the row has an entry.
    pub(super) fn handle_change(&mut self, bucket: BucketId) -> bool {
        let is_indexed = is_outside(self.large.as_ref(), bucket);
        debug_assert!(
            is_indexed || !is_outside(self.incomplete.as_ref(), bucket),
            "readers scan for every bucket that gets no entries"
        );
        self.changes = self
            .changes
            .saturating_add(if is_indexed { SHARE } else { 1 });
        is_indexed
    }

    pub(super) fn request_check(&mut self) {
        if self.changes > 0 || self.rows.is_none() {
            self.pass.get_or_insert_default();
        }
    }

    /// Returns true if a pass is running, is urgent, or is justified by the number of changes.
    pub(super) fn is_due(&self, limits: &Limits) -> bool {
        let rows = self.rows.unwrap_or(0).max(limits.rows_of_large_bucket);
        self.pass.is_some() || self.is_urgent() || self.changes >= SHARE * rows
    }

    /// Returns true if a purge is pending or a small bucket may still lack entries.
    pub(super) fn is_urgent(&self) -> bool {
        self.may_have_dropped || self.large.is_none() || self.large != self.incomplete
    }

    /// Returns true if a dropped bucket may have rows that are not indexed.
    pub(super) fn misses_any(&self, dropped: &DroppedBuckets) -> bool {
        !dropped.is_empty()
            && self
                .incomplete
                .as_ref()
                .is_none_or(|all| all.iter().any(|&id| dropped.contains(id)))
    }

    /// Deletes the next indexed rows of dropped buckets. Returns how many.
    pub(super) fn purge(
        &mut self,
        dropped: &DroppedBuckets,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        let (mut from, to) = entries_of_vnode(self.vnode);
        while !dropped.is_empty()
            && let Some((first, _)) = stage.range(Table::Meta, &from, &to, 1)?.pop()
            && let Some(bucket) = bucket_of(row_of_entry(&first))
        {
            from = entries_of_bucket(self.vnode, bucket)
                .1
                .max(successor(&first));
            if !dropped.contains(bucket) {
                continue;
            }
            let mut budget = Budget::batch(limits.rows_at_once);
            let entries = stage.range(Table::Meta, &first, &from, limits.rows_at_once)?;
            for (entry, _) in &entries {
                let row = row_of_entry(entry);
                // The read tells the store how much space the row frees.
                budget.spend(row, &stage.get(Table::Data, row)?.unwrap_or_default());
                stage.put_row(
                    &RowKey::decode(row).map_err(|error| SourceError::corrupt(entry, error))?,
                    &Row::default(),
                );
                stage.delete(Table::Meta, entry.clone());
                if budget.is_spent() {
                    return Ok(limits.rows_at_once);
                }
            }
            return Ok(entries.len());
        }
        self.may_have_dropped = false;
        Ok(0)
    }

    /// Runs the next step of a pass. Returns the number of rows read, or the whole `rows_at_once`
    /// if the budget ran out.
    pub(super) fn step(
        &mut self,
        bits: QBits,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        let mut pass = self.pass.take().unwrap_or_default();
        if pass.next.is_empty() {
            self.changes = 0;
        }
        let (start, end) = data_range(self.vnode, bits);
        let (mut rows, mut entries) = (0, Vec::new());
        let mut budget = Budget::step(limits.rows_at_once);
        let last = stage.pass(
            Table::Data,
            (&pass.next).max(&start),
            &end,
            &mut budget,
            &mut |row, _| {
                let bucket = bucket_of(row).unwrap_or(RESERVED_BUCKET);
                rows += 1;
                *pass.counts.entry(bucket).or_default() += 1;
                if is_outside(self.large.as_ref(), bucket) {
                    entries.push((bucket, entry_key(self.vnode, bucket, row)));
                }
                Ok(ControlFlow::Continue(()))
            },
        )?;
        let mut lost = 0;
        for (bucket, entry) in entries {
            let is_expected = is_outside(self.incomplete.as_ref(), bucket);
            if !is_expected || stage.get(Table::Meta, &entry)?.is_none() {
                lost += usize::from(is_expected);
                stage.put(Table::Meta, entry, Vec::new());
            }
        }
        if lost > 0 {
            tracing::error!(vnode = %self.vnode, lost, "{LOST_ENTRIES}");
        }
        let Some(last) = last else {
            return self.end_pass(&pass, limits, stage).map(|()| rows);
        };
        self.pass = Some(Pass {
            next: successor(&last),
            ..pass
        });
        Ok(limits.rows_at_once)
    }

    fn end_pass(
        &mut self,
        pass: &Pass,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        let rows: usize = pass.counts.values().sum();
        let is_large = |(bucket, count): &(&BucketId, &usize)| {
            // Hysteresis: a large bucket is indexed again only below half the threshold.
            let weight = if is_outside(self.large.as_ref(), **bucket) {
                1
            } else {
                2
            };
            weight * **count >= (rows / SHARE).max(limits.rows_of_large_bucket)
        };
        let large: Buckets = pass
            .counts
            .iter()
            .filter(is_large)
            .map(|(&bucket, _)| bucket)
            .chain([RESERVED_BUCKET])
            .collect();
        // A bucket that was large during this pass got no entries, and so stays incomplete.
        let incomplete: Option<Buckets> = self.large.as_ref().map(|before| before | &large);
        // A build that a restart has interrupted leaves entries too.
        let ranges: Vec<Bounds> = match &incomplete {
            Some(buckets) => buckets
                .iter()
                .map(|&bucket| entries_of_bucket(self.vnode, bucket))
                .collect(),
            None => vec![entries_of_vnode(self.vnode)],
        };
        let mut obsolete = Vec::new();
        for (from, to) in ranges {
            if !stage.range(Table::Meta, &from, &to, 1)?.is_empty() {
                obsolete.push(from..to);
            }
        }
        // Nothing can fail from here on, so the marker and the entries change together.
        obsolete
            .into_iter()
            .for_each(|range| stage.delete_range(Table::Meta, range));
        if let Some(buckets) = incomplete
            .as_ref()
            .filter(|_| incomplete != self.incomplete)
        {
            stage.put(Table::Meta, marker_key(self.vnode), encode_marker(buckets));
        }
        self.incomplete = incomplete;
        self.large = Some(large);
        self.rows = Some(rows);
        Ok(())
    }
}

fn is_outside(buckets: Option<&Buckets>, bucket: BucketId) -> bool {
    buckets.is_some_and(|buckets| !buckets.contains(&bucket))
}

/// A bucket is large if it holds at least `1 / SHARE` of the vnode's rows.
const SHARE: usize = 8;

const LOST_ENTRIES: &str = "index entries were missing and are restored; no row is lost, but \
                            listings and watches at this node may have missed keys: check the disk";
