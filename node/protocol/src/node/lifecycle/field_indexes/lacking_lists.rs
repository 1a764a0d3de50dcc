//! Passes the changes of a batch, and the spread of events, to the lists of lacking documents.

use std::collections::BTreeMap;

use super::lacking::{LackingList, Outdated, Rows};
use super::{BuildKey, FieldIndexes, of_bucket};
use crate::base::keys::{KeyPrefix, bucket_of, prefix_of, vnode_of};
use crate::base::log_entry::LoggedEvent;
use crate::base::storage::{SourceError, Stage, Table};
use crate::node::batch::Batch;
use crate::node::lifecycle::Vnodes;

impl Vnodes {
    /// Updates the entries of the keys whose rows the batch has changed. An event always stages its
    /// row, even if the row stays as it was.
    pub(super) fn update_lacking_lists(&mut self, stage: &mut Stage<'_>) {
        let mut outdated: BTreeMap<BuildKey, Result<Outdated, SourceError>> = BTreeMap::new();
        let changed = Vec::from_iter(stage.changed_rows());
        let mut events = None;
        for rows in changed.chunk_by(|(one, _), (next, _)| prefix_of(one) == prefix_of(next)) {
            let (first, _) = rows[0];
            for id in self.lists_of(first) {
                let (Some(list), Some(key)) = (self.list(id), KeyPrefix::at_start_of(first)) else {
                    continue;
                };
                let examine = || {
                    let mut gained = Vec::new();
                    if rows.iter().any(|&(row, _)| list.is_about_field(row)) {
                        let events = events.get_or_insert_with(|| events_by_key(stage));
                        for logged in events.get(&key).into_iter().flatten() {
                            if list.may_remove(&logged.event, stage)? {
                                gained.push(logged.event.dot);
                            }
                        }
                    }
                    let is_outdated = !gained.is_empty() || list.is_outdated(&key, rows, stage)?;
                    Ok(is_outdated.then_some((key, gained)))
                };
                match (examine(), outdated.entry(id).or_insert(Ok(Outdated::new()))) {
                    (Ok(key), Ok(keys)) => keys.extend(key),
                    (Err(error), keys) => *keys = Err(error),
                    (Ok(_), Err(_)) => {}
                }
            }
        }
        for (id, keys) in outdated {
            if keys
                .and_then(|keys| self.update_list(id, keys, Rows::Staged, stage))
                .is_err()
            {
                // A new build is cheaper than a failed batch, which would restart every vnode.
                self.field_indexes.abandon(id, stage);
            }
        }
    }

    /// Updates about `most` entries whose awaited events have spread. Returns whether more may be
    /// left.
    pub(super) fn release_lacking(
        &mut self,
        most: usize,
        batch: &mut Batch<'_>,
    ) -> Result<bool, SourceError> {
        let builds = self.field_indexes.builds.iter();
        let waiting = builds.filter(|(_, build)| !build.awaited.is_empty());
        let mut left = most.div_ceil(ROWS_PER_ENTRY);
        for id in Vec::from_iter(waiting.map(|(&id, _)| id)) {
            let keys = self
                .list(id)
                .map(|mut it| it.released(left))
                .unwrap_or_default();
            left -= keys.len();
            let updated = self.update_list(id, keys, Rows::Stored, &mut batch.stage);
            if self.checked(id.0, updated)?.is_ok() && left == 0 {
                return Ok(true);
            }
        }
        Ok(false)
    }

    pub(super) fn update_list(
        &mut self,
        id: BuildKey,
        keys: Outdated,
        rows: Rows,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        if let Some(mut list) = self.list(id).filter(|_| !keys.is_empty()) {
            let digest = list.build.digest;
            list.update(keys, rows, stage)?;
            if list.build.digest != digest {
                list.build.save(id.0, stage);
            }
        }
        Ok(())
    }

    /// Returns the lists of a row's bucket in the row's vnode.
    fn lists_of(&self, row: &[u8]) -> Vec<BuildKey> {
        let place = vnode_of(row, self.topology.bits()).zip(bucket_of(row));
        let builds = place.map(|(vnode, id)| self.field_indexes.builds.range(of_bucket(vnode, id)));
        let lists = builds.into_iter().flatten();
        let lists = lists.filter(|(_, build)| build.index.is_lacking_list());
        lists.map(|(&id, _)| id).collect()
    }

    fn list(&mut self, id: BuildKey) -> Option<LackingList<'_>> {
        let FieldIndexes { builds, sweep, .. } = &mut self.field_indexes;
        Some(LackingList {
            build: builds.get_mut(&id)?,
            vnode: self.slots.get(&id.0)?,
            swept_to: &sweep.position,
        })
    }
}

/// Returns the events that a batch logs. The batch has just encoded them, so all can be decoded.
fn events_by_key(stage: &Stage<'_>) -> BTreeMap<KeyPrefix, Vec<LoggedEvent>> {
    let entries = stage.changes_of(Table::Dotlog);
    let entries = entries.filter_map(|(key, value)| LoggedEvent::decode_all(key, value?).ok());
    let mut by_key: BTreeMap<KeyPrefix, Vec<LoggedEvent>> = BTreeMap::new();
    for logged in entries.flatten() {
        let key = logged.event.row.prefix();
        by_key.entry(key).or_default().push(logged);
    }
    by_key
}

/// The update of an entry costs about as much as reading so many rows.
const ROWS_PER_ENTRY: usize = 4;
