//! The types whose order in an index is known to be their order in Rust.

use wire::ValueOrder;

/// How the comparison of a type relates to its stored form.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    /// Any text, which may also hold a number or a time.
    Text,
    /// A text that sorts like its value, and is neither a number nor an instant.
    SortedText,
    /// A date, or a time without an offset, whose text sorts right in the years 0 to 9999.
    LocalTime,
    Time,
    Number,
    /// A number that is stored as text, with any number of trailing zeros.
    Decimal,
    /// Every other type. Only equality is known.
    Unordered,
}

/// A class, the whole paths of its types, and samples of their values as JSON. A field has the
/// class if the field is read as one of these types, and stores a sample as it is.
pub(super) type Known = (Class, &'static [&'static str], &'static [&'static str]);

impl Class {
    pub(super) fn of_type(type_name: &str) -> Self {
        let known = KNOWN.iter().find(|(_, types, _)| has(types, type_name));
        known.map_or(Self::Unordered, |known| known.0)
    }

    /// Returns the order that suits the class best.
    pub(super) fn order(self) -> ValueOrder {
        match self {
            Self::Text | Self::SortedText | Self::LocalTime | Self::Unordered => ValueOrder::Text,
            Self::Time => ValueOrder::Times,
            Self::Number => ValueOrder::Numbers,
            Self::Decimal => ValueOrder::Decimals,
        }
    }

    pub(super) fn is_sorted_by(self, order: ValueOrder) -> bool {
        match (self, order) {
            (Self::Text, _)
            | (Self::LocalTime, ValueOrder::Times)
            | (Self::Number | Self::Decimal, ValueOrder::Numbers | ValueOrder::Decimals) => true,
            _ => self != Self::Unordered && order == self.order(),
        }
    }
}

/// Returns whether a type, without its pointers and parameters, is in a list.
pub(super) fn has(types: &[&str], type_name: &str) -> bool {
    let mut paths = type_name.split(['<', '>', ',', ' ']);
    let path = paths.find(|path| !path.is_empty() && !POINTERS.contains(path));
    path.is_some_and(|path| types.contains(&path))
}

/// Returns whether equal values of a type can have different stored forms.
pub(super) fn has_several_forms(type_name: &str) -> bool {
    has(DECIMALS, type_name)
        || has(&[OFFSET_DATE_TIME, "jiff::zoned::Zoned"], type_name)
        || (has(&[DATE_TIME], type_name) && !type_name.contains("<chrono::offset::utc::Utc>"))
}

/// The first row that fits decides. The samples of a time or a decimal are all equal.
#[rustfmt::skip]
pub(super) const KNOWN: &[Known] = &[
    (Class::Text, &["alloc::string::String", "str"], &[r#"" Any 1.0 Text é ""#]),
    (Class::SortedText, &["bool"], &["true", "false"]),
    (Class::SortedText, &["char"], &[r#""é""#]),
    (Class::SortedText, &["chrono::naive::time::NaiveTime"], &[r#""19:30:15""#]),
    (Class::SortedText, UUIDS, &[UUID, r#""a1a2a3a4b1b241c281d2d3d4d5d6d7d8""#]),
    (Class::Number, NUMBERS, &["97"]),
    (Class::Decimal, DECIMALS, &[r#""1.5""#, r#""1.50""#]),
    (Class::LocalTime, &["chrono::naive::date::NaiveDate", "time::date::Date"], &[DATE]),
    (Class::LocalTime, &["chrono::naive::datetime::NaiveDateTime"], &[LOCAL_TIME]),
    (Class::Time, &["time::date::Date"], &["[2027,24]"]),
    (Class::Time, TIME_TUPLES, &["[2027,24,0,0,0,0]"]),
    (Class::Time, &[OFFSET_DATE_TIME], &["[2027,24,0,0,0,0,0,0,0]", "[2027,24,1,0,0,0,1,0,0]"]),
    (Class::Time, &[DATE_TIME, "std::time::SystemTime"], TIMES),
    // The modules `ts_seconds` and so on.
    (Class::Number, &[DATE_TIME], &["97"]),
];

/// Any type that stores one of these as the same instant, but not [`NO_TIME`], is a time.
pub(super) const TIMES: &[&str] = &[
    r#""2027-01-24T00:00:00Z""#,
    r#""2027-01-24T01:00:00+01:00""#,
    r#"{"secs_since_epoch":1800748800,"nanos_since_epoch":0}"#,
    LOCAL_TIME,
    r#""2027-01-24 00:00:00""#,
    r#""2027-01-24 00:00:00.0""#,
    r#""2027-01-24 00:00:00.0 +00:00:00""#,
    r#""2027-01-24 01:00:00.0 +01:00:00""#,
    DATE,
];

#[rustfmt::skip]
const NUMBERS: &[&str] = &[
    "i8", "i16", "i32", "i64", "i128", "isize", "u8", "u16", "u32", "u64", "u128", "usize",
    "f32", "f64", "core::num::nonzero::NonZero",
];
const DECIMALS: &[&str] = &["rust_decimal::decimal::Decimal", "bigdecimal::BigDecimal"];
pub(super) const UUIDS: &[&str] = &["uuid::Uuid", "uuid::fmt::Hyphenated", "uuid::fmt::Simple"];
#[rustfmt::skip]
const TIME_TUPLES: &[&str] = &[
    "time::plain_date_time::PlainDateTime", "time::primitive_date_time::PrimitiveDateTime",
    "time::utc_date_time::UtcDateTime",
];
#[rustfmt::skip]
const POINTERS: &[&str] =
    &["alloc::boxed::Box", "alloc::borrow::Cow", "'_", "alloc::rc::Rc", "alloc::sync::Arc"];
const DATE_TIME: &str = "chrono::datetime::DateTime";
const OFFSET_DATE_TIME: &str = "time::offset_date_time::OffsetDateTime";
const UUID: &str = r#""a1a2a3a4-b1b2-41c2-81d2-d3d4d5d6d7d8""#;
pub(super) const NO_TIME: &str = r#""2027-99-99""#;
const DATE: &str = r#""2027-01-24""#;
const LOCAL_TIME: &str = r#""2027-01-24T00:00:00""#;
