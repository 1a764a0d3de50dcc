//! Keeps the [secondary indexes](crate::base::field_index) in step with the rows, and searches
//! them.
//!
//! The entries change at the end of each batch, by the difference between the stored rows and the
//! staged rows. So writes, repairs and purges need no code of their own, and an entry reaches the
//! disk together with its row.
//!
//! A vnode's markers decide which fields are indexed. The agreed state only adds and removes
//! markers, because it may arrive after the first writes. Dropping an index or a vnode deletes only
//! markers, and the sweep deletes the entries later.

mod build;
mod lacking;
mod lacking_lists;
mod skipped;
mod sweep;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use self::build::Build;
use self::lacking::LackingList;
use self::skipped::is_skipped;
use self::sweep::Sweep;
use super::Vnodes;
use crate::base::field_index::{FieldIndex, IndexId, IndexSearch, markers_of_vnode};
use crate::base::keys::{bucket_of, vnode_of};
use crate::base::messages::Refusal;
use crate::base::storage::{Budget, Source, SourceError, Stage, Table};
use crate::mutants::mutant;
use crate::node::batch::Batch;
use crate::vnode::core::Vnode;
use ring::{BucketId, PartitionId, QBits, VnodeId};
use wire::CandidatePage;

type BuildKey = (VnodeId, IndexId);

/// The secondary indexes of a shard's vnodes.
#[derive(Debug, Default)]
pub(crate) struct FieldIndexes {
    /// For a vnode that serves, these equal its markers.
    builds: BTreeMap<BuildKey, Build>,
    /// Every vnode that serves has a checked build of each declared index, and no other build.
    is_settled: bool,
    sweep: Sweep,
    /// How many builds the sweep has found damaged since the node started.
    pub(crate) rebuilds: u64,
}

impl FieldIndexes {
    /// Reads the markers of a vnode that starts. A damaged marker leads to a new build.
    pub(super) fn load(&mut self, vnode: VnodeId, source: &dyn Source) -> Result<(), SourceError> {
        let (from, to) = markers_of_vnode(vnode);
        let markers = Stage::new(source).range(Table::Meta, &from, &to, usize::MAX)?;
        self.forget(vnode);
        let builds = markers
            .iter()
            .filter_map(|(key, marker)| Build::decode(key, marker));
        self.builds
            .extend(builds.map(|build| ((vnode, build.index.id), build)));
        Ok(())
    }

    /// Forgets a vnode whose markers are deleted, or are read again.
    pub(super) fn forget(&mut self, vnode: VnodeId) {
        let [first, last] = [0, u64::MAX].map(|hash| {
            (
                vnode,
                IndexId {
                    bucket: BucketId(hash),
                    hash,
                },
            )
        });
        self.builds
            .extract_if(first..=last, |_, _| true)
            .for_each(drop);
        self.review();
    }

    /// Has the builds compared with the declared indexes, and the entries with the builds.
    pub(crate) fn review(&mut self) {
        self.is_settled = false;
        self.sweep.request();
    }

    /// Returns the sum of the vnodes' progress for each index, in percent of one vnode.
    pub(crate) fn progress(
        &self,
        bits: QBits,
        serves: impl Fn(&VnodeId) -> bool,
    ) -> BTreeMap<IndexId, u64> {
        let mut sums = BTreeMap::new();
        for (&(vnode, index), build) in self.builds.iter().filter(|((vnode, _), _)| serves(vnode)) {
            *sums.entry(index).or_default() += build.percent(vnode, bits);
        }
        sums
    }

    /// Returns how many values each index skips in the vnodes that serve.
    pub(crate) fn skips(&self, serves: impl Fn(&VnodeId) -> bool) -> BTreeMap<IndexId, u64> {
        let mut sums = BTreeMap::new();
        for (&(vnode, index), build) in &self.builds {
            if build.skipped.count > 0 && serves(&vnode) {
                *sums.entry(index).or_default() += build.skipped.count;
            }
        }
        sums
    }

    /// Stages the entries for the changed rows.
    fn update(&mut self, bits: QBits, stage: &mut Stage<'_>) {
        let mut changes = Vec::new();
        for (row, staged) in stage.changed_rows() {
            let Some((vnode, bucket)) = vnode_of(row, bits).zip(bucket_of(row)) else {
                continue;
            };
            let builds = self.builds.range(of_bucket(vnode, bucket));
            for (&key, build) in builds.filter(|(_, build)| !build.index.is_lacking_list()) {
                let (is_indexed, is_counted) = (build.has_indexed(row), build.has_counted(row));
                if !is_indexed && !is_counted {
                    continue;
                }
                // The entries of a row, and whether it counts as skipped.
                let effect_of = |stored: Option<&[u8]>| {
                    let entries = build.index.entries(row, stored.filter(|_| is_indexed))?;
                    Ok((entries, is_counted && is_skipped(&build.index, row, stored)))
                };
                let stored = stage.source().get(Table::Data, row);
                let before = stored.and_then(|stored| effect_of(stored.as_deref()));
                changes.push((key, before, effect_of(staged)));
            }
        }
        for (key, before, after) in changes {
            let (Ok(before), Ok(after), Some(build)) = (before, after, self.builds.get_mut(&key))
            else {
                // A new build is cheaper than a failed batch, which would restart every vnode.
                self.abandon(key, stage);
                continue;
            };
            let ((old_entries, was_skipped), (entries, is_skipped)) = (&before, &after);
            let count = build.skipped.count + u64::from(*is_skipped);
            build.skipped.count = count.saturating_sub((*was_skipped).into());
            for entry in old_entries.symmetric_difference(entries) {
                let exists = entries.contains(entry);
                let change = (!exists, exists.then_some(&[][..]));
                build.change_entry(entry.clone(), change, &self.sweep.position, stage);
            }
            if before != after {
                build.save(key.0, stage);
            }
        }
    }

    /// Gives up a build. The indexes of a field end with its list of lacking documents, so only an
    /// upgrade leaves a complete index with an incomplete list.
    fn abandon(&mut self, (vnode, index): BuildKey, stage: &mut Stage<'_>) {
        let ends = |&(_, id): &BuildKey, build: &mut Build| {
            id == index || build.index.id_of_lacking_list() == index
        };
        for ((_, id), _) in self.builds.extract_if(of_bucket(vnode, index.bucket), ends) {
            stage.delete(Table::Meta, id.marker_key(vnode));
        }
        self.review();
    }

    fn is_complete(&self, key: BuildKey) -> bool {
        self.builds.get(&key).is_some_and(Build::is_complete)
    }
}

impl Vnodes {
    /// Stages the entries for the changed rows. Call this once, at the end of a batch.
    pub(crate) fn update_field_indexes(&mut self, stage: &mut Stage<'_>) {
        if !self.field_indexes.builds.is_empty() {
            self.field_indexes.update(self.topology.bits(), stage);
            self.update_lacking_lists(stage);
        }
    }

    /// Answers a find. Call this after [`Self::update_field_indexes`], so that the entries include
    /// all writes that the vnodes have.
    pub(crate) fn search(
        &mut self,
        search: &IndexSearch,
        stage: &Stage<'_>,
    ) -> Result<CandidatePage, Refusal> {
        let mut page = search.run(stage).map_err(|error| {
            self.read_error = Some(error.to_string());
            self.field_indexes.review();
            Refusal::Storage
        })?;
        let vnodes = search.partitions.iter().map(|number| VnodeId {
            n: search.n,
            partition: PartitionId(number),
        });
        for id in vnodes.filter(|&id| self.topology.shard().has(id)) {
            if !self.get(&id).is_some_and(counts_for_reads) {
                page.is_catching_up = true;
            } else if !self.field_indexes.is_complete((id, search.index)) {
                mutant!(UnbuiltIndexCounts => page.partitions.extend([id.partition.0]));
                page.is_building = true;
            } else {
                let build = self.field_indexes.builds.get(&(id, search.index));
                page.has_skipped |= build.is_some_and(|build| build.skipped.count > 0);
                page.partitions.extend([id.partition.0]);
                let is_complete = |list| self.field_indexes.is_complete((id, list));
                page.omits_lacking |= search.lacking.iter().any(|it| !is_complete(it.list));
            }
        }
        // Only an owner that counts can say that a key is empty.
        let term = search.lacking.as_ref().map_or(0, |it| it.term.len());
        let vnode_at = |position: &[u8]| vnode_of(position.get(term..)?, self.topology.bits());
        let counts = |id: VnodeId| page.partitions.contains(id.partition.0);
        (page.emptied).retain(|position| vnode_at(position).is_some_and(counts));
        page.format = self.conditions.policies.format;
        Ok(page)
    }

    /// Builds and sweeps about `rows` rows. Returns whether the next step should follow soon.
    pub(crate) fn maintain_field_indexes(
        &mut self,
        rows: usize,
        batch: &mut Batch<'_>,
    ) -> Result<bool, SourceError> {
        let policies = self.conditions.policies.clone();
        // A build reads the store under the batch, which still has the rows of a deleted vnode.
        let may_step = self.topology.is_known() && !batch.stage.deletes_vnode();
        let Some(declared) = policies.indexes.as_ref().filter(|_| may_step) else {
            return Ok(false);
        };
        let mut has_more = false;
        if !self.field_indexes.is_settled {
            let ids: BTreeSet<IndexId> = declared.iter().map(|index| index.id).collect();
            let keys = self.field_indexes.builds.keys().copied();
            let dropped =
                keys.filter(|(vnode, index)| !ids.contains(index) && self.get(vnode).is_some());
            for key in Vec::from_iter(dropped) {
                self.field_indexes.abandon(key, &mut batch.stage);
            }
            has_more = self.takes_growth() && self.continue_builds(declared, rows, batch)?;
        }
        has_more |= self.release_lacking(rows, batch)?;
        match self.sweep_entries(rows, batch) {
            Ok(has_deleted) => has_more |= has_deleted,
            Err(error) => self.read_error = Some(error.to_string()),
        }
        Ok(has_more)
    }

    /// Takes the next steps of the unfinished builds. Returns whether the budget has ended them.
    fn continue_builds(
        &mut self,
        declared: &[FieldIndex],
        rows: usize,
        batch: &mut Batch<'_>,
    ) -> Result<bool, SourceError> {
        let bits = self.topology.bits();
        let all = || {
            declared.iter().flat_map(|index| {
                self.keys()
                    .filter(|vnode| vnode.n == index.n)
                    .map(move |&vnode| (vnode, index))
            })
        };
        let builds = &self.field_indexes.builds;
        let build = |(vnode, index): &(VnodeId, &FieldIndex)| builds.get(&(*vnode, index.id));
        let incomplete = all().filter(|it| !build(it).is_some_and(Build::is_complete));
        // Finds wait for a build, but not for a count.
        let unchecked = all()
            .filter(|it| build(it).is_some_and(|build| build.is_complete() && !build.is_checked()));
        let unfinished = Vec::from_iter(incomplete.chain(unchecked).take(VNODES_PER_STEP));
        self.field_indexes.is_settled = unfinished.is_empty();
        let mut budget = Budget::step(rows);
        for &(vnode, index) in &unfinished {
            let FieldIndexes { builds, sweep, .. } = &mut self.field_indexes;
            let list = builds.get(&(vnode, index.id_of_lacking_list()));
            if !index.is_lacking_list() && list.is_some_and(|list| !list.is_complete()) {
                continue;
            }
            let build = builds.entry((vnode, index.id)).or_insert_with(|| {
                sweep.request();
                Build::new(index.clone(), self.random.u64(..))
            });
            let (swept_to, stage) = (&sweep.position[..], &mut batch.stage);
            let stepped = match self.slots.get(&vnode).filter(|_| index.is_lacking_list()) {
                Some(vnode) => LackingList {
                    build,
                    vnode,
                    swept_to,
                }
                .step(bits, &mut budget, stage),
                None => build.step(vnode, bits, &mut budget, swept_to, stage),
            };
            batch.read_ahead.extend(build.upcoming(vnode, bits, rows));
            if self.checked(vnode, stepped)?.is_ok() && budget.is_spent() {
                return Ok(true);
            }
        }
        Ok(unfinished.len() == VNODES_PER_STEP)
    }
}

fn of_bucket(vnode: VnodeId, bucket: BucketId) -> RangeInclusive<BuildKey> {
    let [first, last] = [0, u64::MAX].map(|hash| (vnode, IndexId { bucket, hash }));
    first..=last
}

fn counts_for_reads(vnode: &Vnode) -> bool {
    mutant!(FindCountsCatchingUp => return true);
    !vnode.is_catching_up()
}

/// Limits a step in which the vnodes have few rows of the bucket.
const VNODES_PER_STEP: usize = 64;
