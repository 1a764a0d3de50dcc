//! The secondary indexes that a bucket declares.

use serde::{Deserialize, Serialize};

use super::{BucketError, BucketRecord};
use crate::base::field_index::FieldIndex;
use wire::{
    BucketChange, FieldPath, Index, IndexDefinition, IndexedValue, Kind, MAX_BUCKET_INDEXES,
    MAX_INDEX_MEMBERS, MAX_INDEX_PATH, MAX_INDEXES,
};

/// Ballots decide one change after the other, so the greater value is the later one.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct DeclaredIndexes {
    revision: u64,
    /// The plain ones.
    indexes: Vec<Index>,
    /// Format 8 has added these.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    others: Vec<IndexDefinition>,
}

impl BucketRecord {
    /// Returns the plain indexes, ordered by their fields.
    pub fn indexes(&self) -> &[Index] {
        &self.declared.indexes
    }

    /// Returns all secondary indexes, the plain ones first.
    pub fn index_definitions(&self) -> impl Iterator<Item = IndexDefinition> {
        let plain = self.indexes().iter().map(IndexDefinition::from);
        plain.chain(self.declared.others.iter().cloned())
    }

    /// Returns the same indexes for the present generation, as vnodes need them.
    pub fn field_indexes(&self) -> impl Iterator<Item = FieldIndex> {
        self.index_definitions()
            .map(|index| FieldIndex::new(self.storage_id(), self.n, index))
    }

    pub(crate) fn index_count(&self) -> usize {
        self.declared.indexes.len() + self.declared.others.len()
    }

    pub(crate) fn index_named(&self, name: &FieldPath) -> Option<IndexDefinition> {
        self.index_definitions().find(|index| index.name == *name)
    }

    /// Returns whether a change declares an index that the bucket has already.
    pub(crate) fn has_index_of(&self, change: &BucketChange) -> bool {
        let wanted = change.declared_index();
        self.index_definitions().any(|index| Some(index) == wanted)
    }

    /// Declares an index in a cluster that has `total` indexes so far.
    pub(super) fn create_index(
        &mut self,
        index: IndexDefinition,
        total: usize,
    ) -> Result<(), BucketError> {
        let name = &self.name;
        let members = index.members().iter().map(|member| &member.path);
        let path_bytes = (members.chain([&index.field, &index.name]))
            .map(|path| path.names().iter().map(|name| name.len()).sum::<usize>())
            .max()
            .unwrap_or(0);
        let has_wrong_size = matches!(&index.value, IndexedValue::Members(members)
            if !(1..=MAX_INDEX_MEMBERS).contains(&members.len()));
        let (problem, advice) = match self.index_named(&index.name) {
            Some(known) if known == index => return Ok(()),
            Some(known) => (
                format!("in bucket {name}, {known}"),
                "give the new index another name, or drop that index first",
            ),
            None if has_wrong_size => (
                format!("a compound index has 1 to {MAX_INDEX_MEMBERS} members"),
                "filter the hits by the other members",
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
            None if self.index_count() >= MAX_BUCKET_INDEXES => (
                format!("bucket {name} has reached the limit of {MAX_BUCKET_INDEXES} indexes"),
                "drop an index first",
            ),
            None if total >= MAX_INDEXES => (
                format!("the cluster has reached the limit of {MAX_INDEXES} indexes"),
                "drop an index first",
            ),
            None => {
                match index.to_plain() {
                    Some(plain) => self.declared.indexes.push(plain),
                    None => self.declared.others.push(index),
                }
                self.declared.indexes.sort();
                self.declared.others.sort();
                self.declared.revision = self.declared.revision.saturating_add(1);
                return Ok(());
            }
        };
        let reason = format!("{problem}; no index was created: {advice}");
        Err(BucketError::Unsuitable { reason })
    }

    pub(super) fn drop_index(&mut self, name: &FieldPath) {
        if self.index_named(name).is_some() {
            self.declared.indexes.retain(|index| index.field != *name);
            self.declared.others.retain(|index| index.name != *name);
            self.declared.revision = self.declared.revision.saturating_add(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::service::cluster::{BucketProperties, BucketStamp, Buckets};
    use ring::{NodeId, ReplicaCount};
    use wire::{
        BucketChange, IndexDefinition, IndexedValue, Kind, MAX_BUCKET_INDEXES, MAX_INDEXES,
        ValueOrder,
    };

    const STAMP: BucketStamp = BucketStamp {
        wall_ms: 0,
        node: NodeId(1),
    };

    fn create(buckets: &mut Buckets, name: &str, field: usize) -> bool {
        let properties = BucketProperties::new(Kind::Map, ReplicaCount::DEFAULT);
        buckets.create(name, properties, STAMP).unwrap();
        let order = ValueOrder::ALL[field % ValueOrder::ALL.len()];
        let field = field.to_string().parse().unwrap();
        let index = IndexDefinition::new(None, field, IndexedValue::Whole(order));
        buckets
            .change(name, &BucketChange::declaring(index), STAMP)
            .is_ok()
    }

    #[test]
    fn buckets_and_clusters_have_limited_numbers_of_indexes() {
        let mut buckets = Buckets::default();
        let created = (0..10 * MAX_INDEXES)
            .filter(|number| create(&mut buckets, &(number / 70).to_string(), *number));
        assert_eq!(created.count(), MAX_INDEXES);
        assert_eq!(buckets.find("0").unwrap().index_count(), MAX_BUCKET_INDEXES);
    }

    #[test]
    fn a_stale_record_does_not_bring_a_dropped_index_back() {
        let mut stale = Buckets::default();
        assert!(create(&mut stale, "b", 1) && create(&mut stale, "b", 3));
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
