//! The secondary indexes that a bucket declares.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize, Serializer};

use super::{BucketError, BucketRecord};
use crate::base::field_index::FieldIndex;
use common::gate::Gate;
use wire::{
    BucketChange, FieldPath, Index, IndexDefinition, IndexedValue, Kind, MAX_BUCKET_INDEXES,
    MAX_INDEX_MEMBERS, MAX_INDEX_PATH, MAX_INDEXES,
};

/// Ballots decide one change after the other, so the greater value is the later one.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(super) struct DeclaredIndexes {
    revision: u64,
    /// The plain ones.
    indexes: Vec<Index>,
    /// Format 8 has added these.
    #[serde(default)]
    others: Vec<IndexDefinition>,
    /// The names of the indexes whose field some documents lacked at first. Clients of 0.7.0 need
    /// these, and so do all finds until an upgrade has listed such documents.
    #[serde(default)]
    lacking_defaults: BTreeSet<FieldPath>,
}

/// Leaves out the last fields while they are empty, as 0.7.0 does: digests cover these bytes.
impl Serialize for DeclaredIndexes {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let (revision, indexes, others) = (self.revision, &self.indexes, &self.others);
        if !self.lacking_defaults.is_empty() {
            (revision, indexes, others, &self.lacking_defaults).serialize(serializer)
        } else if others.is_empty() {
            (revision, indexes).serialize(serializer)
        } else {
            (revision, indexes, others).serialize(serializer)
        }
    }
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

    /// Returns all that vnodes build: behind the gate the lists of lacking documents, and then the
    /// indexes.
    pub(crate) fn stored_indexes(&self, gate: Gate) -> impl Iterator<Item = FieldIndex> {
        let indexes = self.field_indexes();
        let lists = indexes.filter(|_| gate.format >= Gate::LACKING);
        let lists =
            BTreeMap::from_iter(lists.map(|it| (it.id_of_lacking_list(), it.lacking_list())));
        lists.into_values().chain(self.field_indexes())
    }

    pub(crate) fn index_count(&self) -> usize {
        self.declared.indexes.len() + self.declared.others.len()
    }

    pub(crate) fn index_named(&self, name: &FieldPath) -> Option<IndexDefinition> {
        self.index_definitions().find(|index| index.name == *name)
    }

    /// Returns whether documents lacked the field when an index was created, and still may.
    pub fn lacks_defaults(&self, index: &IndexDefinition) -> bool {
        self.declared.lacking_defaults.contains(&index.name)
    }

    /// Returns whether the bucket has an index already as a change asks for it.
    pub(crate) fn has_index_of(&self, change: &BucketChange) -> bool {
        if let BucketChange::ConfirmDefaults(index) = change {
            return self.has_index(index) && !self.lacks_defaults(index);
        }
        let wanted = change.declared_index();
        wanted.is_some_and(|index| self.has_index(&index))
    }

    fn has_index(&self, index: &IndexDefinition) -> bool {
        self.index_definitions().any(|known| known == *index)
    }

    /// Declares an index whose field some documents lack. An index that exists stays as it is, so
    /// that no later document can stop the finds of a running program.
    pub(super) fn create_index_lacking_defaults(
        &mut self,
        index: &IndexDefinition,
        total: usize,
    ) -> Result<(), BucketError> {
        if !self.has_index(index) {
            self.create_index(index.clone(), total)?;
            self.declared.lacking_defaults.insert(index.name.clone());
        }
        Ok(())
    }

    pub(super) fn confirm_defaults(&mut self, index: &IndexDefinition) {
        if self.has_index(index) && self.declared.lacking_defaults.remove(&index.name) {
            self.declared.revision = self.declared.revision.saturating_add(1);
        }
    }

    /// No document of an emptied bucket lacks a field.
    pub(super) fn confirm_all_defaults(&mut self) {
        for index in Vec::from_iter(self.index_definitions()) {
            self.confirm_defaults(&index);
        }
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
            self.declared.lacking_defaults.remove(name);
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
        OperationId, ValueOrder,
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
            .change(name, &BucketChange::DefineIndex(index), STAMP)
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
    fn only_a_new_index_can_lack_defaults_and_a_stale_record_cannot_undo_their_confirmation() {
        let mut buckets = Buckets::default();
        assert!(create(&mut buckets, "b", 0));
        let text = IndexedValue::Whole(ValueOrder::Text);
        let [old, new] =
            ["0", "1"].map(|name| IndexDefinition::new(None, name.parse().unwrap(), text.clone()));
        let lacking = |buckets: &Buckets| {
            [&old, &new].map(|index| buckets.find("b").unwrap().lacks_defaults(index))
        };
        for change in [
            BucketChange::DefineIndexLackingDefaults(old.clone()),
            BucketChange::DefineIndexLackingDefaults(new.clone()),
            BucketChange::DefineIndex(new.clone()),
        ] {
            buckets.change("b", &change, STAMP).unwrap();
        }
        let stale: Buckets = rmp_serde::from_slice(&wire::encode_own(&buckets)).unwrap();
        assert_eq!(lacking(&stale), [false, true]);
        let id = OperationId {
            client: (1, 2),
            sequence: 3,
        };
        for change in [
            BucketChange::ConfirmDefaults(new.clone()),
            BucketChange::DropIndex(new.name.clone()),
            BucketChange::Empty(id),
        ] {
            let mut changed = stale.clone();
            changed.change("b", &change, STAMP).unwrap();
            changed.join(&stale).unwrap();
            assert_eq!(lacking(&changed), [false, false], "{change:?}");
        }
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
