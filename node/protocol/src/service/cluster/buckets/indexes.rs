//! The secondary indexes that a bucket declares.

use serde::{Deserialize, Serialize};

use super::{BucketError, BucketRecord};
use crate::base::field_index::FieldIndex;
use wire::{FieldPath, Index, Kind, MAX_BUCKET_INDEXES, MAX_INDEX_PATH, MAX_INDEXES};

/// Ballots decide one change after the other, so the greater value is the later one.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct DeclaredIndexes {
    revision: u64,
    indexes: Vec<Index>,
}

impl BucketRecord {
    /// Returns the secondary indexes, ordered by their fields.
    #[must_use]
    pub fn indexes(&self) -> &[Index] {
        &self.declared.indexes
    }

    /// Returns the same indexes for the present generation, as vnodes need them.
    pub fn field_indexes(&self) -> impl Iterator<Item = FieldIndex> {
        self.indexes()
            .iter()
            .map(|index| FieldIndex::new(self.storage_id(), self.n, index))
    }

    pub(crate) fn index_of(&self, field: &FieldPath) -> Option<&Index> {
        self.indexes().iter().find(|index| index.field == *field)
    }

    /// Declares an index in a cluster that has `total` indexes so far.
    pub(super) fn create_index(&mut self, index: &Index, total: usize) -> Result<(), BucketError> {
        let (name, field) = (&self.name, &index.field);
        let path_bytes: usize = field.names().iter().map(|name| name.len()).sum();
        let (problem, advice) = match self.index_of(field) {
            Some(known) if known == index => return Ok(()),
            Some(Index { order, .. }) => (
                format!("field {field} of bucket {name} has an index of {order}"),
                "drop that index first",
            ),
            None if self.kind != Kind::Map => (
                format!(
                    "bucket {name} has kind {}, whose keys have no fields",
                    self.kind_name()
                ),
                "use a bucket of kind map",
            ),
            None if path_bytes > MAX_INDEX_PATH => (
                format!("the path has {path_bytes} bytes, and the limit is {MAX_INDEX_PATH}"),
                "use shorter names",
            ),
            None if self.indexes().len() >= MAX_BUCKET_INDEXES => (
                format!("bucket {name} has reached the limit of {MAX_BUCKET_INDEXES} indexes"),
                "drop an index first",
            ),
            None if total >= MAX_INDEXES => (
                format!("the cluster has reached the limit of {MAX_INDEXES} indexes"),
                "drop an index first",
            ),
            None => {
                self.declared.indexes.push(index.clone());
                self.declared.indexes.sort();
                self.declared.revision = self.declared.revision.saturating_add(1);
                return Ok(());
            }
        };
        let reason = format!("{problem}; no index was created: {advice}");
        Err(BucketError::Unsuitable { reason })
    }

    pub(super) fn drop_index(&mut self, field: &FieldPath) {
        if self.index_of(field).is_some() {
            self.declared.indexes.retain(|index| index.field != *field);
            self.declared.revision = self.declared.revision.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::service::cluster::{BucketProperties, BucketStamp, Buckets};
    use ring::{NodeId, ReplicaCount};
    use wire::{BucketChange, Index, IndexOrder, Kind, MAX_BUCKET_INDEXES, MAX_INDEXES};

    const STAMP: BucketStamp = BucketStamp {
        wall_ms: 0,
        node: NodeId(1),
    };

    fn create(buckets: &mut Buckets, name: &str, field: usize) -> bool {
        let properties = BucketProperties::new(Kind::Map, ReplicaCount::DEFAULT);
        buckets.create(name, properties, STAMP).unwrap();
        let index = Index {
            field: field.to_string().parse().unwrap(),
            order: IndexOrder::Text,
        };
        buckets
            .change(name, &BucketChange::CreateIndex(index), STAMP)
            .is_ok()
    }

    #[test]
    fn buckets_and_clusters_have_limited_numbers_of_indexes() {
        let mut buckets = Buckets::default();
        let created = (0..10 * MAX_INDEXES)
            .filter(|number| create(&mut buckets, &(number / 70).to_string(), *number));
        assert_eq!(created.count(), MAX_INDEXES);
        assert_eq!(
            buckets.find("0").unwrap().indexes().len(),
            MAX_BUCKET_INDEXES
        );
    }

    #[test]
    fn a_stale_record_does_not_bring_a_dropped_index_back() {
        let mut stale = Buckets::default();
        assert!(create(&mut stale, "b", 1));
        let mut current = stale.clone();
        current
            .change("b", &BucketChange::DropIndex("1".parse().unwrap()), STAMP)
            .unwrap();
        let mut received: Buckets =
            rmp_serde::from_slice(&rmp_serde::to_vec(&current).unwrap()).unwrap();
        received.join(&stale).unwrap();
        stale.join(&current).unwrap();
        assert_eq!([&received, &stale], [&current; 2]);
    }
}
