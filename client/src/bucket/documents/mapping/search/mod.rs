//! Translates the values of a find into stored bytes, and refuses a find whose index would select
//! other documents than the same comparison does in Rust.
//!
//! Three things decide: the type of the field, the type of the given value, and the index's order.

mod class;
mod field_type;
mod type_names;
mod value;

use std::ops::Bound;

use serde_bytes::ByteBuf;

use super::mismatch::dotted;
use class::Class;
use field_type::FieldType;
use wire::{Condition, IndexDefinition, ValueOrder};

pub(crate) use field_type::{FieldTyper, field_type};
pub(crate) use value::SearchValue;

/// The condition on one part of an index, as the program has given it.
#[derive(Debug, Clone)]
pub(crate) enum Criterion {
    Equal(SearchValue),
    Missing,
    Range(Bound<SearchValue>, Bound<SearchValue>),
    /// A condition on the stored bytes.
    Stored(Condition),
}

/// The criteria as nodes understand them.
#[derive(Debug)]
pub(crate) struct Selection {
    pub(crate) leading: Vec<Option<ByteBuf>>,
    pub(crate) condition: Condition,
    /// The selection is exact only if no stored date has a year above 9999, which begins with `+`.
    pub(crate) needs_short_years: bool,
    /// The path of an indexed value that the document's type does not have.
    pub(crate) unknown_field: Option<String>,
}

/// One part of an index.
struct Part {
    order: ValueOrder,
    field: FieldType,
    is_member: bool,
}

/// Encodes the criteria for an index. Without an index, they are encoded as most indexes need them,
/// and not checked. `typer` is `None` for raw maps.
pub(crate) fn select(
    criteria: &[Criterion],
    index: Option<&IndexDefinition>,
    typer: Option<FieldTyper>,
) -> Result<Selection, String> {
    let mut selection = Selection {
        leading: Vec::new(),
        condition: Condition::ANY,
        needs_short_years: false,
        unknown_field: None,
    };
    let mut parts = Vec::new();
    while let Some(index) = index
        && let Some(order) = index.order_of(parts.len())
    {
        let member = index.members().get(parts.len());
        let member = member.map_or(&[][..], |member| member.path.names());
        let field = typer.map_or_else(
            || Ok(FieldType::default()),
            |typer| typer(index.field.names(), member),
        )?;
        let path = dotted(&[index.field.names(), member].concat());
        let part = Part {
            order,
            field,
            is_member: !member.is_empty(),
        };
        let criterion = criteria.get(parts.len());
        part.check(criterion)
            .map_err(|problem| format!("field `{path}` {problem}"))?;
        selection.needs_short_years |= part.needs_short_years(criterion);
        selection.unknown_field = selection
            .unknown_field
            .or_else(|| part.field.is_unknown.then_some(path));
        parts.push(part);
    }
    for (number, criterion) in criteria.iter().enumerate() {
        let encode = |value: &SearchValue| match parts.get(number) {
            Some(part) => ByteBuf::from(part.encode(value)),
            None => ByteBuf::from(value.bytes.clone()),
        };
        match std::mem::replace(&mut selection.condition, Condition::ANY) {
            Condition::Range(Bound::Unbounded, Bound::Unbounded)
                if selection.leading.len() == number => {}
            Condition::Range(Bound::Included(from), Bound::Included(to)) if from == to => {
                selection.leading.push(Some(from));
            }
            _ => return Err(ONE_CONDITION.to_owned()),
        }
        match criterion {
            Criterion::Equal(value) => {
                selection.condition = Condition::equals(encode(value).into_vec());
            }
            Criterion::Missing => selection.leading.push(None),
            Criterion::Range(from, to) => {
                selection.condition =
                    Condition::Range(from.as_ref().map(encode), to.as_ref().map(encode));
            }
            Criterion::Stored(condition) => selection.condition = condition.clone(),
        }
    }
    Ok(selection)
}

impl Criterion {
    fn values(&self) -> impl Iterator<Item = &SearchValue> {
        fn bound(bound: &Bound<SearchValue>) -> Option<&SearchValue> {
            match bound {
                Bound::Included(value) | Bound::Excluded(value) => Some(value),
                Bound::Unbounded => None,
            }
        }
        let values = match self {
            Self::Equal(value) => [Some(value), None],
            Self::Range(from, to) => [bound(from), bound(to)],
            Self::Missing | Self::Stored(_) => [None, None],
        };
        values.into_iter().flatten()
    }
}

impl Part {
    /// Returns the class that decides the comparison: the field's, unless the value says more.
    fn class(&self, value: Option<&SearchValue>) -> Class {
        let Some(value) = value else {
            return self.field.class.unwrap_or(Class::Text);
        };
        match self.field.class {
            None | Some(Class::Text) => value.class,
            // Every `DateTime` is read alike, so only the declared type shows the time zone. A
            // newtype hides that too, but then a value of the same newtype shows it.
            Some(Class::OffsetTime) if value.class == Class::UtcTime => {
                let is_declared =
                    |name: &&str| self.field.declared.contains(name.trim_start_matches('&'));
                if value.types.iter().any(is_declared) {
                    Class::UtcTime
                } else {
                    Class::OffsetTime
                }
            }
            Some(class) => class,
        }
    }

    /// Returns whether the index holds the field's texts with their quotes.
    fn has_quotes(&self) -> bool {
        self.field.is_json && self.field.is_text && !self.is_member
    }

    fn check(&self, criterion: Option<&Criterion>) -> Result<(), String> {
        self.check_order(self.class(None))?;
        let Some(criterion) = criterion else {
            return Ok(());
        };
        if let Criterion::Stored(Condition::Prefix(prefix)) = criterion {
            return match self.field.class {
                _ if self.has_quotes()
                    && !prefix.starts_with(b"\"")
                    && !prefix.starts_with(b"{") =>
                {
                    Err(QUOTED.to_owned())
                }
                Some(Class::Composite) if !matches!(prefix.first(), Some(b'[' | b'{')) => {
                    Err(ONE_VALUE.to_owned())
                }
                _ => Ok(()),
            };
        }
        criterion.values().try_for_each(|value| {
            let class = self.class(Some(value));
            self.check_order(class)?;
            let problem = match (self.order, criterion) {
                (ValueOrder::Text, Criterion::Equal(_)) => self.problem_of_equality(class, value),
                (ValueOrder::Text, _) => self.problem_of_range(class, value),
                _ => None,
            };
            problem.map_or(Ok(()), Err)
        })
    }

    /// Fails if the index skips values of this class.
    fn check_order(&self, class: Class) -> Result<(), String> {
        let fits = match self.order {
            ValueOrder::Text => true,
            ValueOrder::Times if self.field.has_own_format && class.is_time() => {
                return Err(OWN_FORMAT.to_owned());
            }
            ValueOrder::Times => class.is_time() || class == Class::Text,
            ValueOrder::Numbers if self.has_quotes() && self.field.class.is_some() => {
                return Err(
                    self.wrong_order("is stored in quotes, and so is skipped", Class::Decimal)
                );
            }
            _ => class.is_number() || class == Class::Text,
        };
        if fits {
            Ok(())
        } else {
            Err(self.wrong_order("has values that are skipped", class))
        }
    }

    fn problem_of_equality(&self, class: Class, value: &SearchValue) -> Option<String> {
        let is_number = ValueOrder::Numbers.term(&value.bytes).is_some();
        // `with` may choose another form, and a time of another type has one.
        let has_other_form = self.field.has_with()
            || (value.class.is_time() && value.class != class)
            || (value.class.is_time() && self.field.class == Some(Class::Text));
        if class == Class::Composite
            && value.class != Class::Composite
            && !value.bytes.starts_with(b"[")
        {
            Some(ONE_VALUE.to_owned())
        } else if value.has_ambiguous_part {
            Some(AMBIGUOUS_PART.to_owned())
        } else if class.is_number() && !is_number {
            Some("is stored as a number; search for a number".to_owned())
        } else if class.has_several_forms() || (class.is_time() && has_other_form) {
            Some(self.wrong_order("has equal values that differ", class))
        } else {
            None
        }
    }

    fn problem_of_range(&self, class: Class, value: &SearchValue) -> Option<String> {
        let is_sortable = match class {
            Class::Text | Class::SortableText if self.has_quotes() => {
                return Some(QUOTED.to_owned());
            }
            Class::Text | Class::SortableText => true,
            Class::LocalTime => {
                value.is_text
                    && value.bytes.first().is_some_and(u8::is_ascii_digit)
                    && matches!(value.class, Class::Text | Class::LocalTime)
                    && !(self.field.is_json || self.field.has_with())
            }
            Class::Unordered | Class::Composite => return Some(UNORDERED.to_owned()),
            _ => false,
        };
        (!is_sortable).then(|| self.wrong_order("has values that are sorted wrongly", class))
    }

    fn needs_short_years(&self, criterion: Option<&Criterion>) -> bool {
        let Some(range @ Criterion::Range(..)) = criterion else {
            return false;
        };
        // Such a year sorts before all others, so only a range with one bound gets it wrong.
        let mut bounds = range.values();
        let only = bounds.next().filter(|_| bounds.next().is_none());
        self.order == ValueOrder::Text && only.is_some() && self.class(only) == Class::LocalTime
    }

    fn wrong_order(&self, problem: &str, class: Class) -> String {
        let remedy = match class {
            Class::Decimal => ValueOrder::Decimals,
            _ if class.is_number() => ValueOrder::Numbers,
            _ if class.is_time() => ValueOrder::Times,
            _ => ValueOrder::Text,
        };
        format!(
            "{problem} in an index of {}; create an index of {remedy}",
            self.order
        )
    }

    /// Returns a value as the index holds it for this field.
    fn encode(&self, value: &SearchValue) -> Vec<u8> {
        let text = String::from_utf8_lossy(&value.bytes);
        let has_quotes = match self.field.class {
            Some(_) => self.has_quotes(),
            // Only the value shows whether it is stored in a `Whole`.
            None => {
                let is_whole = value
                    .types
                    .iter()
                    .any(|name| name.contains("field::Whole<"));
                !self.is_member && (self.field.is_json || is_whole)
            }
        };
        let converted = match self.field.class {
            Some(Class::Float32) => text
                .parse::<f32>()
                .ok()
                .and_then(|number| serde_json::to_vec(&number).ok()),
            Some(Class::Float64) => text
                .parse::<f64>()
                .ok()
                .and_then(|number| serde_json::to_vec(&number).ok()),
            Some(Class::Integer) => text.strip_suffix(".0").map(Into::into),
            _ if has_quotes && value.is_text && self.order == ValueOrder::Text => {
                serde_json::to_vec(&text).ok()
            }
            _ => None,
        };
        converted.unwrap_or_else(|| value.bytes.clone())
    }
}

const ONE_CONDITION: &str = "only the last condition of a find can be a range or a prefix; filter \
    the hits instead";
const ONE_VALUE: &str = "is stored as one value; use a `Set` to find its elements, or a compound \
    index to find by its members";
const UNORDERED: &str = "has no stored order: only texts, numbers and times have an order; find \
    each value with `eq`, or store a number beside it";
const QUOTED: &str = "is stored as JSON, which changes the order of texts; find it with `eq`, or \
    store it without `Whole`";
const AMBIGUOUS_PART: &str = "holds a decimal or a time with an offset, so equal values can \
    differ; name its members in a compound index";
const OWN_FORMAT: &str = "stores times in a format of its own; store them as RFC 3339";
