//! Filters: conditions on the fields of a merged document. Coordinators and clients share this
//! test.

use std::borrow::Cow;
use std::ops::Bound;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::field_path::FieldPath;
use crate::index_order::{Condition, ValueOrder};
use crate::limits::{LimitError, at_most};
use crate::responses::State;

/// The most filters of one find, scan or listing.
pub const MAX_FILTERS: usize = 16;

/// A condition on one field. Nodes take filters from format 10 on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Filter {
    /// The field.
    pub field: FieldPath,
    /// How the values are compared. A value that has no place in the order meets no bound.
    pub order: ValueOrder,
    /// A value passes if it meets any of these.
    pub conditions: Vec<Condition>,
    /// Whether a document without a value passes.
    pub passes_lacking: bool,
}

impl Filter {
    /// Returns whether a document passes, by the values that it stores.
    #[must_use]
    pub fn passes(&self, document: &State) -> bool {
        self.accepts(&document.values_at(self.field.names()))
    }

    /// Returns whether a field with these values passes.
    #[must_use]
    pub fn accepts(&self, values: &[impl AsRef<[u8]>]) -> bool {
        let meets = |value: &[u8]| (self.conditions.iter()).any(|it| it.matches(self.order, value));
        match values {
            [] => self.passes_lacking,
            values => values.iter().map(AsRef::as_ref).any(meets),
        }
    }

    /// Returns whether the order can compare the values of all conditions.
    #[must_use]
    pub fn is_comparable(&self) -> bool {
        (self.conditions.iter()).all(|condition| condition.terms(self.order).is_some())
    }
}

/// Checks the number and the size of the filters of one request, which bound a node's work.
///
/// # Errors
/// If there are too many, or if their values are too large.
pub fn check_filters(filters: &[Filter]) -> Result<(), LimitError> {
    at_most("there are too many filters", filters.len(), MAX_FILTERS)?;
    let conditions = || filters.iter().flat_map(|filter| &filter.conditions);
    let count = conditions().count();
    at_most("the filters have too many values", count, MAX_CONDITIONS)?;
    let size = |bound: &Bound<ByteBuf>| match bound {
        Bound::Included(value) | Bound::Excluded(value) => value.len(),
        Bound::Unbounded => 0,
    };
    let sizes = conditions().map(|condition| match condition {
        Condition::Range(from, to) => size(from).max(size(to)),
        Condition::Prefix(prefix) => prefix.len(),
    });
    at_most("the filters have too many bytes", sizes.sum(), MAX_BYTES)
}

impl State {
    /// Returns the values of the fields at a path, as finds and filters compare them: a register,
    /// the elements of a set, or a number or a flag as JSON. A name can have one field of each
    /// kind.
    #[must_use]
    pub fn values_at(&self, path: &[ByteBuf]) -> Vec<Cow<'_, [u8]>> {
        let json = |text: String| vec![Cow::Owned(text.into_bytes())];
        match (self, path) {
            (Self::Register(value), []) => value.iter().map(|it| Cow::from(&it[..])).collect(),
            (Self::Set(elements), []) => elements.iter().map(|it| Cow::from(&it[..])).collect(),
            (Self::Counter(number) | Self::Number(Some(number)), []) => json(number.to_string()),
            (Self::Flag(is_on), []) => json(is_on.to_string()),
            (Self::Map(fields), [name, rest @ ..]) => {
                let named = fields.iter().filter(|field| field.name == *name);
                named.flat_map(|it| it.state.values_at(rest)).collect()
            }
            _ => Vec::new(),
        }
    }
}

const MAX_CONDITIONS: usize = 64;
const MAX_BYTES: usize = 16 << 10;
