//! The rules by which replicas handle the rows of a kind.
//!
//! Replicas plan changes, recognise retries, count elements, apply clears and show rows to people
//! by these rules, without knowing the kind itself. Each kind defines its rules as a constant,
//! which [`Leaf::rules`](super::Leaf::rules) returns.

use bytes::Bytes;

use crate::codec::DecodeError;
use crate::kinds::Edit;
use crate::kinds::hll::RankOffer;
use crate::row::Row;

/// The rules by which replicas handle the rows of a kind.
#[derive(Debug, Clone, Copy)]
pub struct Rules {
    /// The name of the row type for people, in lower case.
    pub name: &'static str,
    /// Which rows a key or field has.
    pub rows: RowLayout,
    /// How an operation that was applied twice counts once.
    pub duplicates: Duplicates,
    /// Whether a version can suppress a concurrent one, as a removal does in a remove-wins set. A
    /// write then takes effect only if it overwrites all versions that are present.
    pub vetoes: bool,
    /// Applies an update to a row.
    pub apply: fn(&Row, &Update) -> UpdateResult,
    /// Describes the part of a row's key; `None` if it is the user's own bytes.
    pub describe_part: Option<DescribePart>,
    /// Describes the contents of a row; `None` if its bodies are the user's own bytes.
    pub describe_row: Option<DescribeRow>,
}

/// Which rows a key or field has.
#[derive(Debug, Clone, Copy)]
pub enum RowLayout {
    /// One row with an empty part.
    One,
    /// Several rows that make one value together. Nobody reads a single one.
    Parts,
    /// One row for each element, whose part is the element.
    Elements(IsPresent),
    /// One row for each item of a list. The parts are in the order of the list.
    Items(IsPresent),
}

/// Returns whether the element or item of a joined row is present.
pub type IsPresent = fn(&Row) -> bool;

/// How an operation counts once after two coordinators have applied it under different dots.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Duplicates {
    /// Both have written the same version into the same row: aliases, of which readers show one.
    Aliases,
    /// The second application changes nothing that readers see, and may write nothing. If both have
    /// written, either version may also hold what other operations have.
    Idempotent,
    /// The operation counts twice until one of the two is cancelled.
    Additive,
}

/// A change of one row that depends on nothing but the row. Values, the two counters and clears
/// need more than their row, and have changes of their own.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Update {
    /// Assigns these bytes.
    Assign(Bytes),
    /// Adds the element.
    Add,
    /// Inserts this item.
    Insert(Bytes),
    /// Removes the element or item.
    Remove,
    /// Offers a number to a maximum or minimum.
    Offer(i64),
    /// Turns a flag on or off.
    Switch(bool),
    /// Offers ranks to the registers of a block.
    Observe(Vec<RankOffer>),
}

/// The edit that an update makes to a row, or `None` if the update changes nothing.
pub type UpdateResult = Result<Option<Edit>, UpdateError>;

/// Why an update was not applied. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UpdateError {
    /// The kind does not support this update.
    NotOfKind,
    /// A body in the row cannot be decoded.
    Damaged(DecodeError),
}

/// The description of a part or row, for people.
pub type Description = Result<String, DecodeError>;

/// Describes the part of a row's key.
pub type DescribePart = fn(&[u8]) -> Description;

/// Describes the versions of a row.
pub type DescribeRow = fn(&Row) -> Description;

impl Rules {
    /// Creates the rules of rows that no [`Update`] changes, and whose parts and bodies are the
    /// user's own bytes.
    #[must_use]
    pub const fn new(name: &'static str, rows: RowLayout, duplicates: Duplicates) -> Self {
        Self {
            name,
            rows,
            duplicates,
            vetoes: false,
            apply: |_, _| Err(UpdateError::NotOfKind),
            describe_part: None,
            describe_row: None,
        }
    }

    /// Returns whether the kind supports this update.
    #[must_use]
    pub fn takes(&self, update: &Update) -> bool {
        (self.apply)(&Row::default(), update) != Err(UpdateError::NotOfKind)
    }

    /// Returns whether this update writes a version, rather than only removing some.
    #[must_use]
    pub fn writes(&self, update: &Update) -> bool {
        let made = (self.apply)(&Row::default(), update);
        made.is_ok_and(|edit| edit.is_some_and(|edit| edit.body.is_some()))
    }
}

impl RowLayout {
    /// Returns the function that tells whether an element or item is present; `None` if the rows
    /// are neither.
    #[must_use]
    pub fn presence(self) -> Option<IsPresent> {
        match self {
            Self::Elements(is_present) | Self::Items(is_present) => Some(is_present),
            Self::One | Self::Parts => None,
        }
    }
}

impl Update {
    /// Returns about how many bytes the update holds.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Self::Assign(bytes) | Self::Insert(bytes) => bytes.len(),
            Self::Observe(ranks) => 2 * ranks.len(),
            Self::Offer(_) => 8,
            Self::Add | Self::Remove | Self::Switch(_) => 0,
        }
    }
}

impl From<DecodeError> for UpdateError {
    fn from(error: DecodeError) -> Self {
        Self::Damaged(error)
    }
}

#[cfg(test)]
mod tests {
    use super::Update;
    use crate::kinds::Leaf;

    /// One update of each type.
    fn updates() -> [Update; 8] {
        [
            Update::Assign("a".into()),
            Update::Add,
            Update::Insert("a".into()),
            Update::Remove,
            Update::Offer(1),
            Update::Switch(true),
            Update::Switch(false),
            Update::Observe(vec![(1, 1)]),
        ]
    }

    #[test]
    fn an_update_writes_a_version_unless_it_only_removes() {
        for leaf in Leaf::ALL {
            for update in updates() {
                let rules = leaf.rules();
                let only_removes = matches!(
                    (leaf, &update),
                    (Leaf::Element | Leaf::Item, Update::Remove)
                        | (Leaf::Flag, Update::Switch(false))
                );
                let writes = rules.takes(&update) && !only_removes;
                assert_eq!(rules.writes(&update), writes, "{leaf:?} {update:?}");
            }
        }
    }

    #[test]
    fn a_grow_only_set_accepts_no_removals() {
        assert!(Leaf::GrowElement.rules().takes(&Update::Add));
        assert!(!Leaf::GrowElement.rules().takes(&Update::Remove));
    }
}
