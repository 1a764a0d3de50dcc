//! Rewrites the times, amounts and booleans that options name, so that indexes and Rust types can
//! read them.
//!
//! A value that does not fit refuses the whole file: a format that is wrong for one record has
//! probably misread others. Files: `time` and `decimal` parse one value.
//!
//! Two currencies in one field refuse the file too, and so does a local time that occurred twice or
//! never.

pub(super) mod decimal;
mod time;

use std::collections::BTreeMap;

use clap::Args;
use jiff::tz::TimeZone;

use super::names::quote;
use super::number::switch;
use super::record::{JsonType, Record};
use crate::text::shell_word;
use time::Zone;

/// The fields to convert.
#[derive(Debug, Clone, Default, Args)]
pub(super) struct Conversions {
    /// A field with dates or times, to store as RFC 3339. Where day and month could be confused,
    /// add the format, as in 'sold=%m/%d/%Y'. May be repeated.
    ///
    /// It reads forms such as 2027-03-14, 14.03.2027 and 14 Mar 2027, perhaps with a time and an
    /// offset. The format is that of `strftime`: %s reads seconds since 1970, and %s%3f
    /// milliseconds. Times are stored in UTC. A value that does not fit refuses the whole file, and
    /// a blank cell stays blank.
    #[arg(long = "time-field", value_name = "FIELD[=FORMAT]", value_parser = time_field)]
    times: Vec<Named<String>>,
    /// The zone of times that have no offset: one such as +01:00 or Europe/Berlin, or 'local'; UTC
    /// if omitted.
    #[arg(
        long,
        value_name = "ZONE",
        requires = "times",
        allow_hyphen_values = true
    )]
    time_zone: Option<Zone>,
    /// A field with amounts such as -62,3 or $1,250.00, to store as plain decimals. Where 1,250
    /// could be read in two ways, add the decimal mark, as in 'price=,'. May be repeated.
    #[arg(long = "decimal-field", value_name = "FIELD[=MARK]", value_parser = decimal_field)]
    decimals: Vec<Named<char>>,
    /// A field with TRUE, yes, on or 1 and their opposites, to store as true or false. May be
    /// repeated.
    #[arg(long = "boolean-field", value_name = "FIELD")]
    booleans: Vec<String>,
}

/// A field, and the format of its values if the option gives one.
#[derive(Debug, Clone)]
struct Named<F> {
    name: String,
    format: Option<F>,
}

/// Converts the records of one file.
#[derive(Debug)]
pub(super) struct Converter {
    conversions: Conversions,
    /// The first currency of each field.
    currencies: BTreeMap<String, String>,
    /// The fields that no record has had so far.
    pub(super) unseen: Vec<String>,
}

impl Conversions {
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        let times = self.times.iter().map(|field| &field.name);
        let decimals = self.decimals.iter().map(|field| &field.name);
        let all = times.chain(decimals).chain(&self.booleans);
        all.map(String::as_str)
    }

    /// Describes each conversion, for the progress file.
    pub(super) fn descriptions(&self) -> impl Iterator<Item = String> {
        let times = self.times.iter().map(|field| format!("time {field:?}"));
        let decimals = self.decimals.iter().map(|it| format!("decimal {it:?}"));
        let booleans = self.booleans.iter().map(|name| format!("boolean {name}"));
        let zone = self.time_zone.iter().map(|zone| zone.name.clone());
        times.chain(decimals).chain(booleans).chain(zone)
    }
}

impl Converter {
    pub(super) fn new(conversions: &Conversions) -> Self {
        Self {
            conversions: conversions.clone(),
            currencies: BTreeMap::new(),
            unseen: conversions.names().map(str::to_owned).collect(),
        }
    }

    /// Converts the fields of a record, or returns the refusal of the file.
    pub(super) fn convert(&mut self, record: &mut Record) -> Result<(), String> {
        let is_table = record.json().is_none();
        let mut rewrite = |name: &str, json_type, convert: &mut Convert<'_>| {
            let is_found = record.rewrite(name, json_type, |text| {
                convert(text.trim()).map_err(|misfit| misfit.refusal(name, text, is_table))
            })?;
            self.unseen.retain(|other| !is_found || other != name);
            Ok::<_, String>(())
        };
        let zone = self.conversions.time_zone.as_ref();
        let zone = zone.map_or(TimeZone::UTC, |zone| zone.rules.clone());
        for Named { name, format } in &self.conversions.times {
            rewrite(name, JsonType::String, &mut |text| {
                time::to_rfc_3339(text, format.as_deref(), &zone)
            })?;
        }
        for Named { name, format } in &self.conversions.decimals {
            rewrite(name, JsonType::Number, &mut |text| {
                let amount = decimal::parse(text, *format)?;
                if let Some(currency) = amount.currency {
                    let first = self.currencies.entry(name.clone());
                    let first = first.or_insert_with(|| currency.to_owned());
                    if first != currency {
                        return Err(Misfit::Currency(first.clone()));
                    }
                }
                // A counter would refuse 1.000 as ambiguous.
                Ok(amount.plain.trim_end_matches(".000").to_owned())
            })?;
        }
        for name in &self.conversions.booleans {
            rewrite(name, JsonType::Boolean, &mut |text| {
                let is_on = switch(text).map_err(|_other| Misfit::Boolean)?;
                Ok(is_on.to_string())
            })?;
        }
        Ok(())
    }
}

type Convert<'a> = dyn FnMut(&str) -> Result<String, Misfit> + 'a;

/// Why a value cannot be converted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Misfit {
    Time,
    /// The clocks were changed, so that the local time occurred twice or never.
    LocalTime,
    Amount,
    /// A point or comma could be the decimal mark, or separate thousands.
    Mark,
    /// The field had this other currency before.
    Currency(String),
    Boolean,
}

impl Misfit {
    fn refusal(&self, name: &str, text: &str, is_table: bool) -> String {
        let with = |format: &str| shell_word(&format!("{name}={format}"));
        let (cause, remedy) = match self {
            Self::Time => (
                "is no time, or needs another format".to_owned(),
                format!(
                    "give the format, such as --time-field {} or {}",
                    with("%m/%d/%Y"),
                    with("%d/%m/%Y")
                ),
            ),
            Self::LocalTime => (
                "occurred twice or never, because the clocks were changed".to_owned(),
                "write its offset after it, or give --time-zone an offset".to_owned(),
            ),
            Self::Amount => (
                "is no amount, or has another decimal mark".to_owned(),
                "correct the value or --decimal-field".to_owned(),
            ),
            Self::Mark => (
                "could have three decimals, or count thousands".to_owned(),
                format!(
                    "give the decimal mark, as --decimal-field {} or {}",
                    with("."),
                    with(",")
                ),
            ),
            Self::Currency(first) => (
                format!("follows amounts in {first}, and a decimal has no currency"),
                "move the currencies to a field of their own".to_owned(),
            ),
            Self::Boolean => (
                "is no boolean".to_owned(),
                "write true, yes, on or 1, or false, no, off or 0".to_owned(),
            ),
        };
        let null = match is_table && !text.contains(|letter: char| letter.is_ascii_digit()) {
            true => ". If the cell means no value, name it with --null",
            false => "",
        };
        let text = quote(text);
        format!("{text} in the field {name} {cause}; nothing was imported: {remedy}{null}")
    }
}

fn time_field(text: &str) -> Result<Named<String>, &'static str> {
    // A name may have an equals sign too.
    let split = text.rsplit_once('=');
    let (name, format) = match split.filter(|(_, format)| format.contains('%')) {
        Some((name, format)) => (name, Some(time::checked_format(format)?)),
        None => (text, None),
    };
    let name = name.to_owned();
    Ok(Named { name, format })
}

fn decimal_field(text: &str) -> Result<Named<char>, std::convert::Infallible> {
    let with_mark = |mark| Some((text.strip_suffix(mark)?.strip_suffix('=')?, Some(mark)));
    let found = ['.', ','].into_iter().find_map(with_mark);
    let (name, format) = found.unwrap_or((text, None));
    let name = name.to_owned();
    Ok(Named { name, format })
}
