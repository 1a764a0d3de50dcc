//! Classifies the differences between the owners' rows and digests.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::keys::RowKey;
use crate::base::messages::{Examined, KeyedRow};
use crate::mutants::mutant;
use crdt::{Dot, Row};

/// The differences between the rows of owners with equal clocks.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Finding {
    /// The versions that only this owner lacks, to be joined back into its rows.
    pub(super) restored: Vec<(RowKey, Row)>,
    /// The number of versions that exactly one other owner lacks. That owner's scrub restores them.
    pub(super) lacking_there: u64,
    /// The number of disputed versions for which the correct owner cannot be determined.
    pub(super) alarms: u64,
}

impl Finding {
    /// Compares this owner's rows with those of all others.
    pub(super) fn of(mine: &[KeyedRow], others: &[Vec<KeyedRow>]) -> Self {
        let owners: Vec<BTreeMap<&RowKey, &Row>> = std::iter::once(mine)
            .chain(others.iter().map(Vec::as_slice))
            .map(|rows| rows.iter().map(|keyed| (&keyed.key, &keyed.row)).collect())
            .collect();
        let keys: BTreeSet<&RowKey> = owners.iter().flat_map(BTreeMap::keys).copied().collect();
        let mut finding = Self::default();
        for key in keys {
            let rows: Vec<Option<&Row>> =
                owners.iter().map(|rows| rows.get(key).copied()).collect();
            let shown = rows.iter().flatten().flat_map(|row| row.versions().keys());
            let dots: BTreeSet<Dot> = shown.copied().collect();
            for dot in dots {
                finding.compare_version(key, dot, &rows);
            }
        }
        finding
    }

    /// Classifies the version `dot` by which owners lack it. `rows[0]` is the local row.
    fn compare_version(&mut self, key: &RowKey, dot: Dot, rows: &[Option<&Row>]) {
        let versions = rows
            .iter()
            .map(|row| row.and_then(|row| row.versions().get(&dot)));
        let versions: Vec<_> = versions.collect();
        let mut present = versions.iter().flatten();
        let Some(&first) = present.next() else {
            return;
        };
        let are_equal = present.all(|version| *version == first);
        let owners = 0..versions.len();
        let lacking: Vec<usize> = owners.filter(|&at| versions[at].is_none()).collect();
        match lacking[..] {
            [] if are_equal => {}
            [0] if are_equal && rows.len() >= FEWEST_OWNERS => {
                let restored = rows.iter().flatten().map(|row| row.only(dot));
                let restored = restored.filter(|row| !row.is_empty()).take(1);
                self.restored.extend(restored.map(|row| (key.clone(), row)));
            }
            [there] if there > 0 && are_equal && rows.len() >= FEWEST_OWNERS => {
                self.lacking_there += 1;
            }
            _ => self.alarms += 1,
        }
    }
}

/// Returns the indexes of the ranges whose digests differ between owners. `None` if the clocks
/// differ too, which makes a mismatch inconclusive.
pub(super) fn differing(mine: &Examined, others: &[Examined]) -> Option<BTreeSet<usize>> {
    let mut differing = BTreeSet::new();
    for theirs in others {
        let digests = mine.digests.iter().enumerate();
        differing.extend(digests.filter_map(|(at, digest)| {
            let is_equal = digest.is_some() && theirs.digests.get(at) == Some(digest);
            (!is_equal).then_some(at)
        }));
    }
    let clocks: Vec<&u64> = others.iter().map(|theirs| &theirs.clock).collect();
    (differing.is_empty() || are_clocks_equal(&mine.clock, &clocks)).then_some(differing)
}

/// Returns true if all owners have the same clock, or the same clock hash.
pub(super) fn are_clocks_equal<C: PartialEq>(mine: &C, others: &[&C]) -> bool {
    mutant!(RestoredUnchecked => return true);
    others.iter().all(|clock| *clock == mine)
}

/// With fewer owners, no majority can settle a difference.
const FEWEST_OWNERS: usize = 3;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use bytes::Bytes;

    use super::{Examined, Finding, KeyedRow, RowKey, differing};
    use crate::base::keys::KeyPrefix;
    use crdt::kinds::Leaf;
    use crdt::{Actor, Context, Dot, Hlc, Row, Version};
    use ring::{BucketId, Token};

    #[test]
    fn a_version_that_one_of_three_owners_lacks_is_restored_by_that_owner() {
        let both = [row("a", 1, "x"), row("b", 2, "y")];
        let whole = both.to_vec();
        let less = vec![row("a", 1, "x")];
        let here = Finding::of(&less, &[whole.clone(), whole.clone()]);
        assert_eq!(here.restored, [(key("b"), row("b", 2, "y").row)]);
        assert_eq!((here.lacking_there, here.alarms), (0, 0));
        let there = Finding::of(&whole, &[whole.clone(), less]);
        assert_eq!(
            (there.restored.len(), there.lacking_there, there.alarms),
            (0, 1, 0)
        );
    }

    #[test]
    fn nothing_is_changed_where_nobody_can_say_which_owner_is_right() {
        let whole = vec![row("a", 1, "x")];
        let none = Vec::new();
        for (mine, others) in [
            // Two owners.
            (&none, vec![whole.clone()]),
            (&whole, vec![none.clone()]),
            // More than one owner lacks the version.
            (&none, vec![whole.clone(), none.clone()]),
            (&whole, vec![none.clone(), none.clone()]),
            // One dot has two values.
            (&whole, vec![whole.clone(), vec![row("a", 1, "z")]]),
            (&none, vec![whole.clone(), vec![row("a", 1, "z")]]),
        ] {
            let finding = Finding::of(mine, &others);
            assert_eq!(
                (finding.restored.len(), finding.alarms),
                (0, 1),
                "{mine:?} {others:?}"
            );
        }
    }

    #[test]
    fn rights_are_restored_like_any_row() {
        let mut right = row("a", 1, "x");
        right.key = prefix("a").row(Leaf::Rights, &[0; 8]);
        let finding = Finding::of(&[], &[vec![right.clone()], vec![right]]);
        assert_eq!((finding.restored.len(), finding.alarms), (1, 0));
    }

    #[test]
    fn different_digests_mean_nothing_while_clocks_differ() {
        let examined = |clock, digests: &[u64]| Examined {
            clock,
            digests: digests.iter().copied().map(Some).collect(),
        };
        let mine = examined(1, &[5, 6]);
        let ask = |theirs: &[Examined]| differing(&mine, theirs);
        assert_eq!(ask(&[examined(2, &[5, 6])]), Some(BTreeSet::new()));
        assert_eq!(ask(&[examined(2, &[5, 7])]), None);
        assert_eq!(ask(&[examined(1, &[5, 7])]), Some([1].into()));
        assert_eq!(
            ask(&[examined(1, &[5, 6]), examined(1, &[4])]),
            Some([0, 1].into())
        );
    }

    fn row(name: &str, counter: u64, value: &'static str) -> KeyedRow {
        let dot = Dot::new(Actor { node: 1, nonce: 1 }, counter);
        let version = Version::new(Hlc::at(0), None, Bytes::from_static(value.as_bytes()));
        let row = Row::write(dot, version, Context::default());
        let key = key(name);
        KeyedRow { key, row }
    }

    fn key(name: &str) -> RowKey {
        prefix(name).row(Leaf::Value, b"")
    }

    fn prefix(name: &str) -> KeyPrefix {
        KeyPrefix::new(3, Token(1), BucketId(1), name.as_bytes(), b"")
    }
}
