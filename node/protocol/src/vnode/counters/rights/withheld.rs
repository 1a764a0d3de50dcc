//! Rights that were added to bounded counters, but may not be spent yet.

use std::collections::BTreeMap;

use crate::base::keys::RowKey;
use crdt::{Clock, Dot};

/// The amount of each withheld add, by row and dot. Includes other nodes' duplicate adds.
#[derive(Debug, Default)]
pub(super) struct Withheld(BTreeMap<RowKey, BTreeMap<Dot, u64>>);

impl Withheld {
    /// Withholds an add. Spends are ignored.
    pub(super) fn insert(&mut self, row: RowKey, dot: Dot, amount: i64) {
        if let Ok(amount @ 1..) = u64::try_from(amount) {
            self.0.entry(row).or_default().insert(dot, amount);
        }
    }

    /// Releases an add. Returns false if the add was not withheld.
    pub(super) fn remove(&mut self, row: &RowKey, dot: Dot) -> bool {
        let Some(adds) = self.0.get_mut(row) else {
            return false;
        };
        debug_assert!(!adds.is_empty(), "a row without withheld adds has no entry");
        let was_withheld = adds.remove(&dot).is_some();
        if adds.is_empty() {
            self.0.remove(row);
        }
        was_withheld
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the withheld amount in `row`, leaving out `except`. Adds outside `seen` are not in
    /// the row's total, and are left out too: either the record arrived first, or the add is lost.
    pub(super) fn amount(&self, row: &RowKey, except: Option<Dot>, seen: &Clock) -> u64 {
        let adds = self.0.get(row).into_iter().flatten();
        let others = adds.filter(|&(&dot, _)| Some(dot) != except && seen.contains(dot));
        others.fold(0, |sum, (_, &amount)| sum.saturating_add(amount))
    }

    /// Returns the events of all withheld adds.
    pub(super) fn all_events(&self) -> impl Iterator<Item = Dot> {
        self.0.values().flat_map(BTreeMap::keys).copied()
    }

    /// Returns the dots of the withheld adds in `row`.
    pub(super) fn events(&self, row: &RowKey) -> impl Iterator<Item = Dot> {
        let adds = self.0.get(row).into_iter().flatten();
        adds.map(|(&dot, _)| dot)
    }
}

#[cfg(test)]
mod tests {
    use super::Withheld;
    use crate::base::keys::KeyPrefix;
    use crdt::kinds::{Leaf, bounded};
    use crdt::{Actor, Clock, Dot};
    use ring::{BucketId, Token};

    #[test]
    fn an_add_is_withheld_once_it_is_here_and_until_it_is_released() {
        let counter = KeyPrefix::new(3, Token(7), BucketId(9), b"k", b"");
        let row = counter.row(Leaf::Rights, &bounded::part(1));
        let dot = |counter| Dot::new(Actor { node: 1, nonce: 2 }, counter);
        let mut withheld = Withheld::default();
        withheld.insert(row.clone(), dot(1), 5);
        withheld.insert(row.clone(), dot(2), -3);
        withheld.insert(row.clone(), dot(3), 4);
        let mut seen = Clock::default();
        seen.insert(dot(1));
        assert_eq!(withheld.amount(&row, None, &seen), 5);
        seen.insert(dot(3));
        assert_eq!(withheld.amount(&row, None, &seen), 9);
        assert_eq!(withheld.amount(&row, Some(dot(1)), &seen), 4);
        assert!(withheld.remove(&row, dot(1)) && !withheld.remove(&row, dot(1)));
        assert_eq!(withheld.events(&row).collect::<Vec<_>>(), [dot(3)]);
    }
}
