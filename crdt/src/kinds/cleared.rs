//! Clears: the removal of all rows in a range with one event.
//!
//! Removing many rows one by one costs an event for each. A *clear* is one event, however many rows
//! it removes: a version in a row of its own, whose body lists the dots that its writer had seen.
//! All versions in the range that have one of these dots are removed. Replicas drop them when they
//! store or show rows. As with any other removal, a version that the writer had not seen stays.
//!
//! ```text
//!   rows     x {A·1}   y {B·1, B·2}
//!   clear    {A·1, B·1}                 its writer had not seen B·2
//!   shown    y {B·2}
//! ```
//!
//! The body may list dots of rows outside of the range. That does no harm: a dot is never used
//! twice, so it cannot match another version. Two clears join by the union of their dots.
//!
//! Clears leave counters alone. The shares of a counter are reset one by one, because an actor's
//! next running total, under a new dot, would bring the old increments back.
//!
//! | concurrent | result |
//! |---|---|
//! | clear, write into the range | the write stays |
//! | clear, clear | everything that either has seen is removed |
//! | clear, removal of one row | both take effect |
//!
//! A clear is stored as a row, so it is joined, logged, pulled and repaired like any other.

use bytes::Bytes;

use crate::codec::{DecodeError, Decoder, Encoder};
use crate::dots::DotSet;
use crate::kinds::rules::{Description, Duplicates, RowLayout, Rules};
use crate::kinds::{Edit, Leaf};
use crate::row::Row;

/// No [`Update`](super::rules::Update) creates a clear, because a clear needs the writer's whole
/// clock and not only one row.
pub const RULES: Rules = Rules {
    describe_part: Some(describe_part),
    describe_row: Some(|row| {
        Ok(format!(
            "removes the versions of {} events",
            removed(row)?.len()
        ))
    }),
    ..Rules::new("cleared", RowLayout::Parts, Duplicates::Idempotent)
};

/// Which rows of a field a clear removes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClearScope {
    /// The field's own rows of one type.
    Leaf(Leaf),
    /// All rows of the field and of the fields below it.
    Below,
}

impl ClearScope {
    /// Returns the part of the clear's row key: the code of the row type, or nothing.
    #[must_use]
    pub fn part(self) -> Vec<u8> {
        match self {
            Self::Leaf(leaf) => vec![leaf.code()],
            Self::Below => Vec::new(),
        }
    }

    /// Decodes the scope from the last part of a row key.
    #[must_use]
    pub fn of(part: &[u8]) -> Option<Self> {
        match part {
            [] => Some(Self::Below),
            [code] => Leaf::of(*code).map(Self::Leaf),
            _ => None,
        }
    }
}

/// Clears the versions under the dots `seen`, and those that earlier clears in `row` have removed.
///
/// # Errors
/// When the body of an earlier clear cannot be decoded.
pub fn clear(row: &Row, seen: &DotSet) -> Result<Edit, DecodeError> {
    let mut all = removed(row)?;
    all.join(seen);
    let mut encoder = Encoder::with_capacity(64);
    all.encode(&mut encoder);
    Ok(Edit::put(row, Bytes::from(encoder.finish())))
}

/// Returns the dots whose versions are removed from the range of a clear's row.
///
/// # Errors
/// When a body cannot be decoded.
pub fn removed(row: &Row) -> Result<DotSet, DecodeError> {
    let mut all = DotSet::default();
    for version in row.versions().values() {
        let mut decoder = Decoder::new(&version.body);
        let dots = DotSet::decode(&mut decoder)?;
        decoder.finish()?;
        all.join(&dots);
    }
    Ok(all)
}

/// Returns whether clears leave rows of this type alone.
#[must_use]
pub fn is_exempt(leaf: Leaf) -> bool {
    matches!(leaf, Leaf::Share | Leaf::Rights | Leaf::Cleared)
}

fn describe_part(part: &[u8]) -> Description {
    Ok(match ClearScope::of(part) {
        Some(ClearScope::Leaf(leaf)) => format!("every {}", leaf.name()),
        Some(ClearScope::Below) => "everything".to_owned(),
        None => "unknown".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_set;
    use proptest::prelude::{Strategy, prop_assert, prop_assert_eq, proptest};

    use super::{ClearScope, clear, removed};
    use crate::dots::DotSet;
    use crate::kinds::Leaf;
    use crate::{Actor, Context, Dot, Hlc, Row, Version};

    fn dot(node: u64, counter: u64) -> Dot {
        Dot::new(Actor { node, nonce: 7 }, counter)
    }

    fn dots() -> impl Strategy<Value = DotSet> {
        btree_set((0_u64..3, 1_u64..6), 0..10).prop_map(|dots| {
            let mut set = DotSet::default();
            let dots = dots.into_iter().map(|(node, counter)| dot(node, counter));
            dots.for_each(|dot| set.insert(dot));
            set
        })
    }

    /// Returns the row after a clear under the `n`th dot of a node that writes nothing else.
    fn cleared(row: &Row, n: u64, seen: &DotSet) -> Row {
        let edit = clear(row, seen).unwrap();
        let version = Version::new(Hlc::at(0), None, edit.body.unwrap());
        let mut cleared = row.clone();
        cleared.join(&Row::write(dot(9, n), version, edit.context));
        cleared
    }

    proptest! {
        #[test]
        fn a_later_clear_includes_earlier_ones(a in dots(), b in dots()) {
            let both = cleared(&cleared(&Row::default(), 1, &a), 2, &b);
            let mut all = a;
            all.join(&b);
            prop_assert_eq!(removed(&both), Ok(all));
            prop_assert_eq!(both.versions().len(), 1);
        }

        #[test]
        fn concurrent_clears_both_count(a in dots(), b in dots()) {
            let mut both = cleared(&Row::default(), 1, &a);
            both.join(&cleared(&Row::default(), 2, &b));
            let mut all = a;
            all.join(&b);
            prop_assert_eq!(removed(&both), Ok(all));
        }

        #[test]
        fn a_clear_leaves_versions_that_it_has_not_seen(alive in dots(), seen in dots()) {
            let mut row = Row::default();
            for (actor, first, last) in alive.ranges() {
                for counter in first..=last {
                    let version = Version::new(Hlc::at(0), None, "x".into());
                    let dot = Dot::new(actor, counter);
                    row.join(&Row::write(dot, version, Context::default()));
                }
            }
            let cleared = cleared(&Row::default(), 1, &seen);
            row.hide(&removed(&cleared).unwrap());
            let shown = row.versions().keys().copied().collect::<Vec<_>>();
            prop_assert!(shown.iter().all(|&dot| alive.contains(dot) && !seen.contains(dot)));
            prop_assert_eq!(shown.len() as u64, alive.difference(&seen).len());
        }
    }

    #[test]
    fn a_scope_round_trips_through_its_part() {
        let leaves = Leaf::ALL.into_iter().map(ClearScope::Leaf);
        for scope in leaves.chain([ClearScope::Below]) {
            assert_eq!(ClearScope::of(&scope.part()), Some(scope));
        }
        assert_eq!(ClearScope::of(&[99]), None);
        assert_eq!(ClearScope::of(&[1, 1]), None);
    }

    #[test]
    fn invalid_bodies_are_errors() {
        let version = Version::new(Hlc::at(0), None, "what".into());
        let row = Row::write(dot(1, 1), version, Context::default());
        assert!(removed(&row).is_err());
        assert!(clear(&row, &DotSet::default()).is_err());
    }
}
