//! The part of an index that a find searches: all of it, or that of one partition key.

use std::ops::Range;

use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::client_api::ClusterView;
use super::failure;
use crate::base::field_index::{FieldIndex, LackingSearch};
use crate::base::keys::KeyPrefix;
use crate::mutants::mutant;
use crate::service::cluster::BucketRecord;
use ring::PartitionId;
use wire::{Failure, FindRequest, IndexDefinition, IndexOrder, Key, Lacking};

/// The entries that a find reads.
pub(super) struct FindRange {
    /// See [`IndexDefinition::entry_prefix`].
    pub(super) prefix: Vec<u8>,
    pub(super) positions: Range<Vec<u8>>,
    /// The ring partition of the find's partition key.
    pub(super) partition: Option<PartitionId>,
    /// Identifies the index and the partition key in cursors.
    pub(super) hash: u64,
    pub(super) lacking: Option<LackingSearch>,
}

impl FindRange {
    pub(super) fn of(
        find: &FindRequest,
        cluster: &ClusterView,
        bucket: &BucketRecord,
        declared: &IndexDefinition,
        stored: &FieldIndex,
    ) -> Result<Self, Failure> {
        let index = stored.id;
        let is_suitable = index.order() == IndexOrder::Numbers || !find.needs_numbers;
        let positions = find.positions(declared).filter(|_| is_suitable);
        let mut positions = positions.ok_or_else(|| failure::unsuitable_index(find, declared))?;
        let Some(key) = find.partition_key() else {
            if declared.is_within_partition_key {
                return Err(failure::partition_key_missing(declared));
            }
            return Ok(Self {
                prefix: Vec::new(),
                lacking: lacking(find, declared, stored, &mut positions, None),
                positions,
                partition: None,
                hash: index.hash,
            });
        };
        Key::from(key)
            .check()
            .map_err(|error| failure::of_limit(&error))?;
        let token = cluster.ring.token(bucket.id, key);
        let first = KeyPrefix::new(bucket.n.into(), token, bucket.storage_id(), key, b"");
        if !declared.is_within_partition_key {
            // Between two terms lie the entries of all other partition keys.
            let term = find.sole_term(declared);
            let term = term.ok_or_else(|| failure::index_spans_partition_keys(declared))?;
            let (from, to) = first.partition_range();
            let [from, to] = [from, to].map(|row| [&term[..], &row].concat());
            positions.start = positions.start.max(from);
            positions.end = earlier_end(positions.end, to);
        }
        Ok(Self {
            prefix: declared.entry_prefix(key),
            lacking: lacking(find, declared, stored, &mut positions, Some(&first)),
            positions,
            partition: Some(cluster.ring.partition(token)),
            hash: xxh3_64_with_seed(key, index.hash),
        })
    }
}

/// Returns the lacking documents whose positions would lie in the range, if a find asks for any.
/// Empties the range if the find wants nothing else.
fn lacking(
    find: &FindRequest,
    declared: &IndexDefinition,
    stored: &FieldIndex,
    positions: &mut Range<Vec<u8>>,
    within: Option<&KeyPrefix>,
) -> Option<LackingSearch> {
    let (term, Range { start, end }) = match find.lacking.as_ref()? {
        Lacking::As(value) => (declared.term(value)?, positions.clone()),
        Lacking::Only => (Vec::new(), std::mem::take(positions)),
    };
    let [mut from, mut to] = [start, end].map(|bound| match bound.strip_prefix(&term[..]) {
        Some(key) => key.to_vec(),
        None if bound < term => Vec::new(),
        // A key begins with its n, which is never 255.
        None => vec![u8::MAX],
    });
    if let Some((first, end)) = within.map(KeyPrefix::partition_range) {
        (from, to) = (from.max(first), to.min(end));
    }
    (from < to).then(|| LackingSearch {
        list: stored.id_of_lacking_list(),
        term,
        keys: from..to,
    })
}

fn earlier_end(of_find: Vec<u8>, of_partition_key: Vec<u8>) -> Vec<u8> {
    mutant!(FindLeavesPartitionKey => return of_find);
    of_find.min(of_partition_key)
}
