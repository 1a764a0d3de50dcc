//! Translates the values of a find into stored bytes, and refuses a find unless its index is known
//! to select and order the documents as the same comparison does in Rust.

mod class;
mod field_type;
mod filter;
mod naming;
mod part;
mod probe;
mod value;
mod view;

use std::ops::{Bound, RangeBounds};

use serde::Serialize;
use serde_bytes::ByteBuf;

use super::mismatch::dotted;
use part::Part;
use value::{SearchValue, unquoted};
use wire::{Condition, IndexDefinition};

pub(crate) use field_type::DocumentType;
pub(crate) use filter::predicate;
pub(crate) use view::{Defaults, FieldView};

/// The condition on one part of an index, as the program has given it.
#[derive(Debug, Clone)]
pub(crate) enum Criterion {
    Equal(SearchValue),
    Missing,
    Range(Bound<SearchValue>, Bound<SearchValue>),
    /// A condition on the stored bytes.
    Stored(Condition),
}

impl Criterion {
    pub(crate) fn equal(value: &impl Serialize) -> Result<Self, String> {
        let value = SearchValue::new(value).map_err(|mismatch| mismatch.to_string())?;
        Ok(value.map_or(Self::Missing, Self::Equal))
    }

    pub(crate) fn range<V: Serialize>(range: &impl RangeBounds<V>) -> Result<Self, String> {
        let encode = |bound: Bound<&V>| {
            let (Bound::Included(value) | Bound::Excluded(value)) = bound else {
                return Ok(Bound::Unbounded);
            };
            match Self::equal(value)? {
                Self::Equal(value) => Ok(bound.map(|_| value)),
                _ => Err("`None` cannot bound a range; use a value".to_owned()),
            }
        };
        let (from, to) = (encode(range.start_bound())?, encode(range.end_bound())?);
        let bounds = std::any::type_name::<V>().trim_start_matches('&');
        if matches!(from, Bound::Unbounded) && bounds.starts_with("core::option::Option") {
            return Err(INCLUDES_NONE.to_owned());
        }
        Ok(Self::Range(from, to))
    }

    fn values(&self) -> Vec<&SearchValue> {
        match self {
            Self::Equal(value) => vec![value],
            Self::Range(from, to) => [from, to]
                .iter()
                .filter_map(|it| value_of(it.as_ref()))
                .collect(),
            Self::Missing | Self::Stored(_) => Vec::new(),
        }
    }
}

fn value_of<T>(bound: Bound<T>) -> Option<T> {
    match bound {
        Bound::Included(value) | Bound::Excluded(value) => Some(value),
        Bound::Unbounded => None,
    }
}

/// The settings of a find that decide whether it is refused.
#[derive(Clone, Copy, Default)]
pub(crate) struct Settings {
    /// `None` for raw maps.
    pub(crate) document_type: Option<DocumentType>,
    pub(crate) is_descending: bool,
    pub(crate) is_count: bool,
    pub(crate) compares_digits_as_text: bool,
}

/// The criteria as nodes understand them.
#[derive(Debug)]
pub(crate) struct Selection {
    pub(crate) leading: Vec<Option<ByteBuf>>,
    /// One condition, or one for each name of a variant, in the order of the find.
    pub(crate) conditions: Vec<Condition>,
    /// The selection is exact only if no date behind these leading members has a year above 9999.
    pub(crate) needs_short_years: Option<Vec<Option<ByteBuf>>>,
}

/// Encodes the criteria for an index. Without an index, they are encoded as most indexes need them,
/// and not checked.
pub(crate) fn select(
    criteria: &[Criterion],
    index: Option<&IndexDefinition>,
    settings: Settings,
) -> Result<Selection, String> {
    let (mut values, mut rest, mut needs_short_years) = (Vec::new(), None, None);
    let mut spellings = Vec::new();
    let parts = index.map_or(0, |index| index.members().len().max(1));
    for number in 0..parts.max(criteria.len()) {
        let mut criterion = criteria.get(number).cloned();
        if let Some(index) = index
            && let Some(order) = index.order_of(number)
        {
            let member = index.members().get(number);
            let path = [
                index.field.names(),
                member.map_or(&[], |it| it.path.names()),
            ]
            .concat();
            let field = settings
                .document_type
                .map(|it| it.field(index, number, &path));
            let mut part = Part {
                order,
                is_member: member.is_some(),
                field: field.transpose()?.flatten(),
                settings,
                needs_short_years: false,
                spellings: Vec::new(),
            };
            let encoded = part.encode(criterion);
            criterion =
                encoded.map_err(|problem| format!("field `{}` {problem}", dotted(&path)))?;
            spellings.append(&mut part.spellings);
            if part.needs_short_years && number == values.len() {
                needs_short_years = Some(values.clone());
            }
        }
        let plain = |value: SearchValue| ByteBuf::from(unquoted(&value.json));
        match criterion {
            None => {}
            Some(_) if rest.is_some() => return Err(ONE_CONDITION.to_owned()),
            Some(Criterion::Missing) => values.push(None),
            Some(Criterion::Equal(value)) => values.push(Some(plain(value))),
            Some(Criterion::Stored(Condition::Range(
                Bound::Included(from),
                Bound::Included(to),
            ))) if from == to => values.push(Some(from)),
            Some(Criterion::Stored(condition)) => rest = Some(condition),
            Some(Criterion::Range(from, to)) => {
                rest = Some(Condition::Range(from.map(plain), to.map(plain)));
            }
        }
    }
    let last = || {
        Some(Condition::equals(
            values.pop_if(|last| last.is_some())??.into_vec(),
        ))
    };
    let mut conditions = vec![rest.or_else(last).unwrap_or(Condition::ANY)];
    if !spellings.is_empty() {
        conditions = spellings.into_iter().map(Condition::equals).collect();
    }
    if settings.is_descending {
        conditions.reverse();
    }
    Ok(Selection {
        leading: values,
        conditions,
        needs_short_years,
    })
}

const ONE_CONDITION: &str = "only the last condition of a find can be a range or a prefix; use \
    `filter` for the others";
const INCLUDES_NONE: &str = "in Rust this range includes `None`, but a search by range never \
    does; remove the `Some` around the bound, and search for `None` with `eq`";
