//! `remove-set`: remove-wins set with one row for each element.
//!
//! An addition writes a version with body 1, and a removal writes body 0. Both replace the versions
//! at the coordinator. An element is in the set if the row has at least one version, and no version
//! with body 0.
//!
//! ```text
//!   row of e                 {A·1 -> 1}
//!   B adds e again           {B·1 -> 1}   context {A·1}
//!   C removes e              {C·1 -> 0}   context {A·1}
//!   joined                   {B·1 -> 1, C·1 -> 0}         e is out
//! ```
//!
//! | concurrent | result |
//! |---|---|
//! | add e, remove e | e is out, until an add that has seen the removal |
//! | add e, add e | e is in, once |
//! | remove e, remove e | e is out |
//! | add e, clear | e is in: a clear only forgets what it saw, it does not remove e |
//!
//! *A removed element leaves a row behind*: the version that says 0, without which a concurrent add
//! would win. The row costs about as much as the element, even for an element that was never in the
//! set. It goes when the element is added again or the set is cleared. If that costs too much, use
//! the add-wins [`super::set`], whose removals leave nothing.
//!
//! Source: Bieniusa et al., *An Optimized Conflict-free Replicated Set* (2012), section on
//! remove-wins, with one row for each element.

use bytes::Bytes;

use crate::kinds::Edit;
use crate::kinds::rules::{Duplicates, RowLayout, Rules, Update, UpdateError};
use crate::row::Row;

/// Elements are added and removed. Either writes a version.
pub const RULES: Rules = Rules {
    apply: |row, update| match update {
        Update::Add => Ok(Some(add(row))),
        Update::Remove => Ok(Some(remove(row))),
        _ => Err(UpdateError::NotOfKind),
    },
    vetoes: true,
    describe_row: Some(|row| Ok(if contains(row) { "in" } else { "out" }.to_owned())),
    ..Rules::new(
        "remove-wins-element",
        RowLayout::Elements(contains),
        Duplicates::Aliases,
    )
};

/// Adds the element and replaces all versions in `row`.
#[must_use]
pub fn add(row: &Row) -> Edit {
    Edit::put(row, Bytes::from_static(&IN))
}

/// Removes the element and replaces all versions in `row`.
#[must_use]
pub fn remove(row: &Row) -> Edit {
    Edit::put(row, Bytes::from_static(&OUT))
}

/// Returns whether the element of a joined row is in the set. An invalid body counts as out.
#[must_use]
pub fn contains(row: &Row) -> bool {
    let mut versions = row.versions().values();
    let some = !row.versions().is_empty();
    some && versions.all(|version| version.body[..] == IN)
}

const IN: [u8; 1] = [1];
const OUT: [u8; 1] = [0];

#[cfg(test)]
mod tests {
    use super::contains;
    use crate::{Actor, Context, Dot, Hlc, Row, Version};

    #[test]
    fn an_element_is_in_if_all_versions_say_so_and_there_is_one() {
        let holding = |bodies: &[&'static [u8]]| {
            let mut row = Row::default();
            for (node, &body) in (1..).zip(bodies) {
                let dot = Dot::new(Actor { node, nonce: 0 }, 1);
                let version = Version::new(Hlc::at(0), None, body.into());
                row.join(&Row::write(dot, version, Context::default()));
            }
            row
        };
        assert!(contains(&holding(&[&[1]])) && contains(&holding(&[&[1], &[1]])));
        assert!(!contains(&holding(&[])) && !contains(&holding(&[&[0]])));
        assert!(!contains(&holding(&[&[1], &[0]])) && !contains(&holding(&[&[1], &[]])));
    }
}
