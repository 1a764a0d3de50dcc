//! The changes of one table in a write batch.

use std::collections::BTreeMap;
use std::ops::Bound;

/// The new value of each key, or `None` where the key is deleted.
///
/// Each operation has its own batch, and most change a single key per table. A tree allocates room
/// for eleven entries, so the first change is kept in `only` instead. Either `only` or `many` is
/// always empty.
#[derive(Debug, Clone, Default)]
pub(super) struct TableChanges {
    only: Option<(Vec<u8>, Value)>,
    many: BTreeMap<Vec<u8>, Value>,
}

type Value = Option<Vec<u8>>;

/// A key that a batch changes, with its new value.
pub(super) type Staged<'a> = (&'a Vec<u8>, &'a Value);

impl TableChanges {
    pub(super) fn len(&self) -> usize {
        usize::from(self.only.is_some()) + self.many.len()
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&Value> {
        debug_assert!(
            self.only.is_none() || self.many.is_empty(),
            "the inline change would hide the changes in the tree"
        );
        match &self.only {
            Some((only, value)) => (only == key).then_some(value),
            None => self.many.get(key),
        }
    }

    /// Returns all changes, by key.
    pub(super) fn iter(&self) -> impl Iterator<Item = Staged<'_>> {
        self.only().into_iter().chain(&self.many)
    }

    /// Returns the changes of the keys `from <= key < to`.
    pub(super) fn range(
        &self,
        from: &[u8],
        to: &[u8],
    ) -> impl DoubleEndedIterator<Item = Staged<'_>> {
        let only = self
            .only()
            .filter(|(key, _)| (from..to).contains(&&key[..]));
        // `BTreeMap::range` panics if the end is before the start.
        let bounds = (Bound::Included(from), Bound::Excluded(to.max(from)));
        only.into_iter().chain(self.many.range::<[u8], _>(bounds))
    }

    pub(super) fn insert(&mut self, key: Vec<u8>, value: Value) {
        if self.len() == 0 {
            self.only = Some((key, value));
        } else {
            self.many.extend(self.only.take());
            self.many.insert(key, value);
        }
    }

    /// Withdraws the change of a key.
    pub(super) fn remove(&mut self, key: &[u8]) -> Option<Value> {
        let only = self.only.take_if(|(only, _)| only == key);
        only.map_or_else(|| self.many.remove(key), |(_, value)| Some(value))
    }

    /// Adds later changes.
    pub(super) fn extend(&mut self, later: Self) {
        if self.len() == 0 {
            *self = later;
            return;
        }
        let later = later.only.into_iter().chain(later.many);
        later.for_each(|(key, value)| self.insert(key, value));
    }

    pub(super) fn retain(&mut self, keep: impl Fn(&[u8]) -> bool) {
        self.only.take_if(|(key, _)| !keep(key));
        self.many.retain(|key, _| keep(key));
    }

    fn only(&self) -> Option<Staged<'_>> {
        self.only.as_ref().map(|(key, value)| (key, value))
    }
}

impl PartialEq for TableChanges {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for TableChanges {}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::proptest;

    use super::{BTreeMap, TableChanges};

    proptest! {
        #[test]
        fn few_changes_behave_like_a_tree(steps in vec((0_u8..4, 0_u8..3), 0..8)) {
            let mut changes = TableChanges::default();
            let mut tree = BTreeMap::new();
            for (key, value) in steps {
                if value == 0 {
                    changes.retain(|other| other != [key]);
                    tree.remove(&vec![key]);
                } else {
                    changes.insert(vec![key], Some(vec![value]));
                    tree.insert(vec![key], Some(vec![value]));
                }
                assert!(changes.iter().eq(&tree) && changes.len() == tree.len());
                assert!(changes.range(&[1], &[3]).eq(tree.range(vec![1]..vec![3])));
                assert_eq!(changes.get(&[1]), tree.get(&vec![1]));
            }
        }
    }
}
