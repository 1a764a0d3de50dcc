//! Checking the stored bytes of one vnode.

use std::ops::ControlFlow;

use crate::base::keys::{
    Bounds, RowKey, catch_up_key, checkpoint_key, cleared_range, damaged_key, data_range,
    duplicate_range, entry_range, full_sync_key, journal_range, missing_causes_key, pledge_key,
    settling_key, successor, summary_key, vnode_end, vnode_prefix, voter_key,
};
use crate::base::log_entry::LoggedEvent;
use crate::base::marks::{fields, in_maps, samples, vacant};
use crate::base::storage::{Budget, ReadAhead, Source, SourceError, Table, decode_keyed};
use crate::base::{bucket_index, field_index};
use crate::vnode::core::Vnode;
use crate::vnode::retries::{Record, operation_of_key};
use crdt::kinds::Leaf;
use ring::{QBits, VnodeId};

/// The first entry of a vnode that has not been looked at yet.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Position {
    /// An index into the vnode's key ranges.
    pub(super) range: usize,
    /// The inclusive key at which to resume.
    pub(super) key: Vec<u8>,
}

/// The result of a verification step that found no damage.
#[derive(Debug, Default)]
pub(super) struct Verified {
    /// Where to continue; `None` if all entries have been checked.
    pub(super) next: Option<Position>,
    /// The bounded counters' rows among the checked entries.
    pub(super) rights: Vec<RowKey>,
    /// How many entries were checked.
    pub(super) entries: usize,
}

/// Checks the entries that the store has of one vnode.
pub(super) struct Verifier {
    id: VnodeId,
    bits: QBits,
}

impl Verifier {
    pub(super) fn of(vnode: &Vnode) -> Self {
        Self {
            id: vnode.id(),
            bits: vnode.rows().bits(),
        }
    }

    /// Checks that the next `limit` entries, up to 1 MiB, are readable and intact. The entries
    /// needed for a restart come first, because the vnode is unusable without them.
    pub(super) fn verify(
        &self,
        position: Option<Position>,
        limit: usize,
        source: &dyn Source,
    ) -> Result<Verified, SourceError> {
        let Position {
            range: first,
            mut key,
        } = position.unwrap_or_default();
        let mut rights = Vec::new();
        let mut entries = 0;
        let mut budget = Budget::step(limit);
        for (range, (table, (start, end))) in self.verified_ranges().enumerate().skip(first) {
            let from = std::mem::take(&mut key).max(start);
            let last = source.pass(table, &from, &end, &mut budget, &mut |key, value| {
                entries += 1;
                let row = check(table, key, value)?;
                rights.extend(row.filter(|row| row.leaf() == Leaf::Rights));
                Ok(ControlFlow::Continue(()))
            })?;
            if let Some(key) = last.as_deref().map(successor) {
                let next = Some(Position { range, key });
                return Ok(Verified {
                    next,
                    rights,
                    entries,
                });
            }
        }
        Ok(Verified {
            next: None,
            rights,
            entries,
        })
    }

    /// Returns the range that [`Self::verify`] will read from `position`.
    pub(super) fn upcoming(&self, position: &Position, entries: usize) -> Option<ReadAhead> {
        let (table, (_, end)) = self.verified_ranges().nth(position.range)?;
        let keys = position.key.clone()..end;
        Some(ReadAhead {
            table,
            keys,
            entries,
            reverse: false,
        })
    }

    fn verified_ranges(&self) -> impl Iterator<Item = (Table, Bounds)> {
        let damaged = (Table::Meta, only(damaged_key(self.id)));
        let ranges = everything_of(self.id, self.bits).into_iter().rev();
        std::iter::once(damaged).chain(ranges)
    }
}

/// Returns all key ranges of a vnode, except for the damage marker. The entries needed for a
/// restart come last.
pub(super) fn everything_of(id: VnodeId, bits: QBits) -> [(Table, Bounds); 22] {
    let table = (vnode_prefix(id).to_vec(), vnode_end(id));
    [
        (Table::Data, data_range(id, bits)),
        (Table::Meta, samples::marks_of_vnode(id, bits)),
        (Table::Meta, fields::marks_of_vnode(id, bits)),
        (Table::Meta, in_maps::marks_of_vnode(id, bits)),
        (Table::Meta, vacant::range_of_vnode(id, bits)),
        (Table::Meta, bucket_index::entries_of_vnode(id)),
        (Table::Meta, only(bucket_index::marker_key(id))),
        (Table::Meta, field_index::markers_of_vnode(id)),
        (Table::Meta, entry_range(id)),
        (Table::Meta, journal_range(id)),
        (Table::Meta, only(voter_key(id))),
        (Table::Meta, only(pledge_key(id))),
        (Table::Dotlog, table.clone()),
        (Table::Records, table),
        (Table::Meta, duplicate_range(id)),
        (Table::Meta, only(summary_key(id))),
        (Table::Meta, cleared_range(id)),
        (Table::Meta, only(catch_up_key(id))),
        (Table::Meta, only(missing_causes_key(id))),
        (Table::Meta, only(full_sync_key(id))),
        (Table::Meta, only(settling_key(id))),
        (Table::Meta, only(checkpoint_key(id))),
    ]
}

/// Returns the range that holds one key.
fn only(key: Vec<u8>) -> Bounds {
    let end = successor(&key);
    (key, end)
}

/// Checks that an entry decodes; metadata and hints are not decoded. Returns the key of a row.
fn check(table: Table, key: &[u8], value: &[u8]) -> Result<Option<RowKey>, SourceError> {
    let corrupt = |error| SourceError::corrupt(key, error);
    match table {
        Table::Data => return decode_keyed(key, value).map(|keyed| Some(keyed.key)),
        Table::Dotlog => {
            LoggedEvent::decode_all(key, value)?;
        }
        Table::Records => {
            operation_of_key(key).map_err(corrupt)?;
            Record::decode(value).map_err(corrupt)?;
        }
        Table::Meta | Table::Hints => {}
    }
    Ok(None)
}
