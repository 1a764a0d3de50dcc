//! Checks and encodes the criterion for one part of an index. Each problem continues a sentence
//! that begins with the field's name.

use std::ops::Bound;

use serde_bytes::ByteBuf;

use super::class::{Class, UUIDS, has, has_several_forms};
use super::field_type::{FieldType, Stored, quoted};
use super::value::{SearchValue, unquoted};
use super::{Criterion, Settings, value_of};
use wire::Condition;
use wire::ValueOrder::{self, Numbers, Text, Times};

pub(super) struct Part<'a> {
    pub(super) order: ValueOrder,
    pub(super) is_member: bool,
    /// `None` if no type declares the value, so that only the given values show their class.
    pub(super) field: Option<FieldType<'a>>,
    pub(super) settings: Settings,
    /// A year above 9999, which begins with `+`, would make the find wrong.
    pub(super) needs_short_years: bool,
    /// The stored forms of the sought variant in their order, if the variant has several names.
    pub(super) spellings: Vec<Vec<u8>>,
}

type Checked<T = ()> = Result<T, String>;

impl Part<'_> {
    /// Returns the criterion with stored bytes in place of its values.
    pub(super) fn encode(&mut self, criterion: Option<Criterion>) -> Checked<Option<Criterion>> {
        let field = self.field.as_ref();
        let condition = match criterion {
            None => {
                // A compound index may group its hits by an enum, in any order.
                let is_enum = field.is_some_and(|field| !field.shape.variants.is_empty());
                let is_grouped = is_enum && self.is_member && !self.settings.is_descending;
                if self.order != Text || !(is_grouped || self.settings.is_count) {
                    let class = self.sorted_class()?;
                    self.needs_short_years = self.order == Text && class == Some(Class::LocalTime);
                }
                return Ok(None);
            }
            Some(Criterion::Missing) => {
                let is_required = self.is_member && field.is_some_and(FieldType::is_required);
                return ensure(!is_required, NEVER_MISSING).map(|()| criterion);
            }
            Some(Criterion::Equal(value)) => {
                let stored = self.equal(&value)?;
                self.spellings = self.spellings_of(&value)?;
                Condition::equals(stored)
            }
            Some(Criterion::Range(from, to)) => self.range(from.as_ref(), to.as_ref())?,
            Some(Criterion::Stored(stored)) => self.check_stored(&stored).map(|()| stored)?,
        };
        Ok(Some(Criterion::Stored(condition)))
    }

    fn check_stored(&self, condition: &Condition) -> Checked {
        let as_text = self.settings.compares_digits_as_text;
        if self.order != Text {
            ensure(!as_text, NOT_TEXT)?;
            self.sorted_class()?;
        }
        let (from, to) = match (condition, &self.field) {
            (Condition::Range(from, to), _) => (value_of(from.as_ref()), value_of(to.as_ref())),
            (Condition::Prefix(prefix), Some(field @ FieldType { shape, .. }))
                if !matches!(prefix.first(), Some(b'"' | b'[' | b'{')) =>
            {
                ensure(!shape.is_composite, ONE_VALUE)?;
                ensure(
                    !field.has_with() || field.class().0 != Class::Unordered,
                    CONVERTED,
                )?;
                return ensure(!shape.is_json || self.is_member, QUOTED);
            }
            (Condition::Prefix(_), _) => return Ok(()),
        };
        let are_digits = from
            .into_iter()
            .chain(to)
            .all(|it| Numbers.term(it).is_some());
        ensure(
            self.order != Text || as_text || !are_digits || from == to,
            DIGITS,
        )?;
        let direction = from
            .zip(to)
            .and_then(|(from, to)| self.order.compare(from, to));
        ensure(direction.is_none_or(|is| is.is_le()), BACKWARDS)
    }

    fn equal(&self, value: &SearchValue) -> Checked<Vec<u8>> {
        // An enum that is stored as a number has no order, but a number for each value.
        let is_own = self
            .field
            .as_ref()
            .is_some_and(|field| field.declares(value));
        let is_own_number = is_own && value.class == Class::Number && self.order != Times;
        if self.order != Text && !is_own_number {
            return self.comparable(value, self.sorted_class()?);
        }
        ensure(
            self.order != Text || !value.has_type(has_several_forms),
            SEVERAL_FORMS,
        )?;
        let Stored { bytes, text, .. } = self.stored(value)?;
        let Some(field) = self.field.as_ref().filter(|_| self.order == Text) else {
            return Ok(bytes);
        };
        let is_float = matches!(field.shape.read_as, "f32" | "f64");
        ensure(!is_float || value.json.parse() != Ok(0.0), SEVERAL_FORMS)?;
        // A time zone may follow in brackets.
        let start = text.split(|&byte| byte == b'[').next().unwrap_or_default();
        let is_time = value.is_string && Times.term(start).is_some();
        if is_time
            || matches!(
                Class::of_type(field.shape.read_as),
                Class::Time | Class::Decimal
            )
        {
            let has_one_form = match field.class() {
                (Class::Text, _) => value.class != Class::Time,
                (class, forms) => {
                    class != Class::Unordered && forms.iter().all(|it| *it == forms[0])
                }
            };
            ensure(has_one_form, SEVERAL_FORMS)?;
        }
        Ok(bytes)
    }

    /// Returns the stored forms of a variant that has several names.
    fn spellings_of(&self, value: &SearchValue) -> Checked<Vec<Vec<u8>>> {
        let Some(field) = &self.field else {
            return Ok(Vec::new());
        };
        let names = field.shape.variants.iter();
        let tagged = value.json.trim_start_matches('{');
        let Some(own) = names.clone().find(|name| tagged.starts_with(&quoted(name))) else {
            return Ok(Vec::new());
        };
        let sought = field.variant_named(own);
        ensure(field.variant_named(NO_VARIANT) != sought, OTHER_VARIANT)?;
        let aliases = names.filter(|name| field.variant_named(name) == sought);
        let respelled = aliases.map(|name| value.json.replacen(&quoted(own), &quoted(name), 1));
        let mut spellings = Vec::from_iter(respelled.map(|json| field.form_of(&json)));
        if spellings.len() == 1 {
            return Ok(Vec::new());
        }
        spellings.sort();
        ensure(!self.is_member, SEVERAL_NAMES).map(|()| spellings)
    }

    fn range(&mut self, from: Bound<&SearchValue>, to: Bound<&SearchValue>) -> Checked<Condition> {
        let class = self.sorted_class()?;
        let encode = |bound: Bound<&SearchValue>| -> Checked<Bound<ByteBuf>> {
            let Some(value) = value_of(bound) else {
                return Ok(Bound::Unbounded);
            };
            ensure(!value.has_type(|name| name.contains(REVERSE)), UNORDERED)?;
            let bytes = match self.order {
                Text => self.text_bound(value, class)?,
                _ => self.comparable(value, class)?,
            };
            Ok(bound.map(|_| bytes.into()))
        };
        let condition = Condition::Range(encode(from)?, encode(to)?);
        let is_skipped = |json: &&str| {
            self.is_member
                && condition.matches(self.order, &unquoted(json))
                && (self.field.as_ref()).is_some_and(|field| matches!(field.stored(json), Ok(None)))
        };
        ensure(!["0", "\"\"", "false"].iter().any(is_skipped), SKIPPED)?;
        let (from, to) = (value_of(from), value_of(to));
        let is_date = class.or_else(|| Some(from.or(to)?.class)) == Some(Class::LocalTime);
        self.needs_short_years = self.order == Text && is_date && from.and(to).is_none();
        Ok(condition)
    }

    /// Returns a bound for an index of text. `class` is that of the field.
    fn text_bound(&self, value: &SearchValue, class: Option<Class>) -> Checked<Vec<u8>> {
        let is_own = self
            .field
            .as_ref()
            .is_some_and(|field| field.declares(value));
        let class = class.filter(|&class| class != Class::Text || is_own);
        let class = class.unwrap_or(value.class);
        self.check_order(class)?;
        let Stored { bytes, text, .. } = self.stored(value)?;
        if class == Class::LocalTime && !text.first().is_some_and(u8::is_ascii_digit) {
            self.check_order(Class::Time)?;
        }
        ensure(class != Class::Text || bytes == text, QUOTED).map(|()| bytes)
    }

    /// Returns a value for an index of numbers or times, which compares it in any spelling.
    fn comparable(&self, value: &SearchValue, class: Option<Class>) -> Checked<Vec<u8>> {
        let is_text = class == Some(Class::Text) && self.order == Numbers;
        ensure(!is_text || value.class == Class::Number, TEXT_AS_NUMBER)?;
        // Rust rounds a number to the type of the field before it compares them.
        let rounded = match self.field.as_ref().map(|field| field.shape.read_as) {
            Some("f32") => value.json.parse().ok().map(|it: f32| it.to_string()),
            Some("f64") => value.json.parse().ok().map(|it: f64| it.to_string()),
            _ => None,
        };
        Ok(unquoted(rounded.as_ref().unwrap_or(&value.json)))
    }

    /// Returns the class of the field. Fails unless the index holds all of its values in order.
    fn sorted_class(&self) -> Checked<Option<Class>> {
        let Some(field) = &self.field else {
            return Ok(None);
        };
        let (class, forms) = field.class();
        ensure(!field.shape.declared.contains(REVERSE), UNORDERED)?;
        self.check_order(class)?;
        let has_quotes = !self.is_member && forms.iter().any(|form| form.starts_with(b"\""));
        ensure(
            !has_quotes || self.order != Text || class != Class::Text,
            QUOTED,
        )?;
        ensure(!has_quotes || self.order != Numbers, QUOTED_NUMBER).map(|()| Some(class))
    }

    fn check_order(&self, class: Class) -> Checked {
        ensure(class != Class::Unordered, UNORDERED)?;
        let (order, right) = (self.order, class.order());
        let problem = format!(
            "is skipped or sorted wrongly in an index of {order}; create an index of {right}"
        );
        ensure(class.is_sorted_by(order), &problem)
    }

    /// Returns what the field stores for exactly this value.
    fn stored(&self, value: &SearchValue) -> Checked<Stored> {
        let (json, text) = (&value.json, unquoted(&value.json));
        let Some(field) = &self.field else {
            let has_quotes = value.is_whole && !self.is_member;
            let bytes = if has_quotes {
                json.clone().into()
            } else {
                text.clone()
            };
            return Ok(Stored {
                bytes,
                text,
                is_hidden: false,
            });
        };
        let is_uuid = value.has_type(|name| has(UUIDS, name));
        let stored = field.stored(json).or_else(|problem| match is_uuid {
            true => field.stored(&json.replace('-', "")),
            false => Err(problem),
        });
        let stored = stored.map_err(|problem| match field.shape.is_composite {
            true => ONE_VALUE.to_owned(),
            false => format!("cannot hold {json} ({problem}); {OTHER_TYPE}"),
        })?;
        // A skipped field reads as its default, and the documents that lack it are candidates.
        let skipped = || field.may_be_skipped().then(|| field.unconverted(json));
        let stored = stored.or_else(skipped).ok_or(SKIPPED)?;
        let instants = Times
            .compare(&text, &stored.text)
            .filter(|_| value.is_string);
        ensure(
            !stored.is_hidden || is_uuid || instants.is_some(),
            CONVERTED,
        )?;
        let is_string = Class::of_type(field.shape.read_as) == Class::Text && !stored.is_hidden;
        let is_kept = instants.map_or(!is_string || text == stored.text, |is| is.is_eq());
        let is_text = value.is_string && matches!(value.class, Class::Text | Class::Unordered);
        let is_other = self.is_member && is_string && !is_text && !field.declares(value);
        let problem = format!("cannot hold {json}; {OTHER_TYPE}");
        ensure(is_kept && !is_other, &problem).map(|()| stored)
    }
}

fn ensure(holds: bool, problem: &str) -> Checked {
    holds.then_some(()).ok_or_else(|| problem.to_owned())
}

const REVERSE: &str = "core::cmp::Reverse<";
const OTHER_TYPE: &str = "give a value in the form that the field stores, and the members of a \
    compound index in their order";
const NEVER_MISSING: &str = "is never `None`; give the members of a compound index in their order";
const ONE_VALUE: &str = "is stored as one value; use a `Set` to find its elements, or a compound \
    index to find by its members";
const UNORDERED: &str = "has no stored order that is known to be its order in Rust; find each \
    value with `eq` in an index of text, or store a `String`, a number or an RFC 3339 time instead";
const QUOTED: &str = "is stored as JSON, which changes the order of texts; find it with `eq`, or \
    store it without `Whole`";
const QUOTED_NUMBER: &str = "is stored in quotes, and so is skipped; create an index of decimals";
const SEVERAL_FORMS: &str = "has equal values that differ in an index of text; create an index of \
    numbers, decimals or times, or a compound index of the value's members";
const CONVERTED: &str = "is converted by `serde(with)`, so the stored form of a value is unknown; \
    store the plain type, or search for the stored form with `raw().find`";
const SKIPPED: &str = "is not stored under this name with a value that would match; use the \
    main name instead of an `alias`, or remove `skip_serializing_if`";
const NO_VARIANT: &str = "\u{1}no variant has this name";
const OTHER_VARIANT: &str = "reads every unknown name as this variant, because of `serde(other)`; \
    test for this variant in Rust, or give each name an `alias` instead";
const SEVERAL_NAMES: &str = "has this variant under several names, which a compound index keeps \
    apart; `replace` the documents with the old name, and then remove the `alias`";
const TEXT_AS_NUMBER: &str = "is a text in an index of numbers; search for a number, or create an \
    index of text";
const DIGITS: &str = "has an index of text, where 100 comes before 9; create an index of numbers, \
    or compare digits as text, as for postal codes, with `--as-text` (`as_text` in a program)";
const NOT_TEXT: &str = "has no index of text; leave out `--as-text` (`as_text` in a program), or \
    create an index of text";
const BACKWARDS: &str = "has no value in a range that starts after its end; swap the bounds, also \
    for a descending find";
