//! The sweep passes over all index entries. It deletes those of abandoned builds, and compares the
//! others with the digests of their builds. So a single missing or damaged entry is noticed without
//! reading any row. The sweep also ends the waits that a list of lacking documents has forgotten.

use std::collections::BTreeMap;
use std::time::Duration;

use super::BuildKey;
use super::lacking::{Outdated, Rows};
use crate::base::field_index::{LackingEntry, all_entries, decode_entry};
use crate::base::keys::{KeyPrefix, vnode_of};
use crate::base::storage::{ReadAhead, Source, SourceError, Stage, Table};
use crate::mutants::mutant;
use crate::node::batch::Batch;
use crate::node::lifecycle::Vnodes;
use common::time::Time;

/// The default begins a sweep at once, because an earlier process may have left obsolete entries.
#[derive(Debug, Default)]
pub(super) struct Sweep {
    /// The first entry that was not passed. Empty between two sweeps.
    pub(super) position: Vec<u8>,
    /// When the next sweep begins.
    next: Time,
    /// The current sweep takes no step before this time.
    next_step: Time,
}

impl Sweep {
    /// Asks for a whole sweep, after the current sweep if there is one.
    pub(super) fn request(&mut self) {
        self.next = Time::default();
    }
}

impl Vnodes {
    /// Returns whether a sweep is under way or planned. A node that has left all vnodes still has
    /// their entries.
    pub(crate) fn has_entries_to_sweep(&self) -> bool {
        let Sweep { position, next, .. } = &self.field_indexes.sweep;
        self.conditions.policies.indexes.is_some() && (!position.is_empty() || *next != Time::NEVER)
    }

    /// Sweeps the next entries, if that is due. Returns whether the next step should follow soon.
    pub(super) fn sweep_entries(
        &mut self,
        entries: usize,
        batch: &mut Batch<'_>,
    ) -> Result<bool, SourceError> {
        mutant!(EntriesNeverSwept => return Ok(false));
        let now = batch.now.time;
        let (start, end) = all_entries();
        let indexes = &mut self.field_indexes;
        if indexes.sweep.position.is_empty() && indexes.sweep.next <= now {
            indexes.sweep = Sweep {
                position: start,
                next: Time::NEVER,
                next_step: now,
            };
            indexes
                .builds
                .values_mut()
                .for_each(|build| build.swept_digest = Some(0));
        }
        if indexes.sweep.position.is_empty() || now < indexes.sweep.next_step {
            return Ok(false);
        }
        let step = batch
            .stage
            .step(Table::Meta, &indexes.sweep.position, &end, entries)?;
        let mut has_deleted = false;
        let mut waiting = BTreeMap::new();
        for (entry, value) in &*step.entries {
            if !self.pass_entry(entry, value, &mut waiting, &batch.stage) {
                batch.stage.delete(Table::Meta, entry.clone());
                has_deleted = true;
            }
        }
        let sweep = &mut self.field_indexes.sweep;
        // At the end, too, the sweep must count the changes of these entries as changes behind it.
        sweep.position = step.next.clone().unwrap_or_else(|| end.clone());
        let updated = (waiting.into_iter())
            .try_for_each(|(id, keys)| self.update_list(id, keys, Rows::Stored, &mut batch.stage));
        let sweep = &mut self.field_indexes.sweep;
        if step.next.is_none() {
            sweep.position.clear();
            self.end_sweep(batch);
            return updated.map(|()| false);
        }
        sweep.next_step = if has_deleted {
            now
        } else {
            now.after(CHECK_STEP)
        };
        batch.read_ahead.push(ReadAhead {
            table: Table::Meta,
            keys: sweep.position.clone()..end,
            entries,
            reverse: false,
        });
        updated.map(|()| has_deleted)
    }

    /// Counts an entry for its build. Returns whether the entry stays. Adds its key to `waiting`
    /// if the entry awaits events, and its list does not know that.
    fn pass_entry(
        &mut self,
        entry: &[u8],
        value: &[u8],
        waiting: &mut BTreeMap<BuildKey, Outdated>,
        stage: &Stage<'_>,
    ) -> bool {
        let key = decode_entry(entry)
            .and_then(|(index, row)| Some((vnode_of(row, self.topology.bits())?, index, row)));
        let Some((vnode, index, row)) = key else {
            return false;
        };
        if !self.topology.shard().has(vnode) {
            return true;
        }
        if self.get(&vnode).is_none() {
            // A vnode that is out of use, or has not started yet, may return with its marker.
            return !matches!(stage.get(Table::Meta, &index.marker_key(vnode)), Ok(None));
        }
        let build = self.field_indexes.builds.get_mut(&(vnode, index));
        let Some(build) = build.filter(|build| build.has_written(value)) else {
            return false;
        };
        build.toggle_swept(entry);
        if LackingEntry::decode(value).is_some_and(|it| !it.awaited.is_empty())
            && let Some(key) = KeyPrefix::at_start_of(row)
            && !build.awaited.contains_key(&key)
        {
            let keys = waiting.entry((vnode, index)).or_default();
            keys.insert(key, Vec::new());
        }
        true
    }

    fn end_sweep(&mut self, batch: &mut Batch<'_>) {
        let builds = self
            .field_indexes
            .builds
            .iter()
            .filter(|((vnode, _), _)| self.get(vnode).is_some());
        let damaged = builds.filter(|(_, build)| {
            build
                .swept_digest
                .is_some_and(|swept| swept != build.digest)
        });
        for key in Vec::from_iter(damaged.map(|(&key, _)| key)) {
            tracing::error!(vnode = %key.0, "{DAMAGED}");
            self.field_indexes.rebuilds += 1;
            self.field_indexes.abandon(key, &mut batch.stage);
        }
        let indexes = &mut self.field_indexes;
        if !indexes.builds.is_empty() {
            indexes.sweep.next = indexes.sweep.next.min(batch.now.time.after(PAUSE));
        }
    }
}

/// The time between two sweeps that only check.
const PAUSE: Duration = Duration::from_secs(60);
/// The time between two steps that delete nothing.
const CHECK_STEP: Duration = Duration::from_millis(400);

const DAMAGED: &str = "index entries are missing or damaged, and the vnode builds its index again; \
    no document is lost, but finds may have missed some: check the disk";
