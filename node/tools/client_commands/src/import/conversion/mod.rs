//! Rewrites the times, amounts and booleans that options name, so that indexes and Rust types can
//! read them.
//!
//! A value that does not fit refuses the whole file: a format that is wrong for one record has
//! probably misread others. Files: `time` and `decimal` parse one value, and `readings` finds
//! the format that all values of a field fit.
//!
//! Two currencies in one field refuse the file too, and so does a local time that occurred twice or
//! never.

pub(super) mod decimal;
pub(super) mod readings;
mod time;

use std::mem::discriminant;

use clap::Args;
use jiff::tz::TimeZone;

use super::doubt::Objection;
use super::names::{is_same_trimmed, is_similar, quote};
use super::number::switch;
use super::record::{JsonType, Record};
use readings::{Choice, Readings};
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
    /// A field with TRUE, t, yes, on or 1 and their opposites, to store as true or false. May be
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
    fields: Vec<Field>,
    zone: TimeZone,
}

/// A field to convert, and what its values have shown so far.
#[derive(Debug)]
struct Field {
    name: String,
    target: Target,
    is_seen: bool,
    /// The currency of the first amount that has one.
    currency: Option<String>,
    readings: Readings,
    /// The first value with each sort of misfit.
    misfits: Vec<Unconverted>,
}

/// The type to which a field's values are converted, with the input format if an option names one.
#[derive(Debug)]
enum Target {
    Time(Option<String>),
    Decimal(Option<char>),
    Boolean,
}

#[derive(Debug)]
struct Unconverted {
    line: u64,
    text: String,
    is_cell: bool,
    misfit: Misfit,
}

impl Conversions {
    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        let times = self.times.iter().map(|field| &field.name);
        let decimals = self.decimals.iter().map(|field| &field.name);
        let all = times.chain(decimals).chain(&self.booleans);
        all.map(String::as_str)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.names().any(|own| is_similar(own, name))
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
        let times = conversions.times.iter();
        let times = times.map(|field| (&field.name, Target::Time(field.format.clone())));
        let decimals = conversions.decimals.iter();
        let decimals = decimals.map(|field| (&field.name, Target::Decimal(field.format)));
        let booleans = conversions.booleans.iter();
        let booleans = booleans.map(|name| (name, Target::Boolean));
        let mut fields: Vec<Field> = Vec::new();
        for (name, target) in times.chain(decimals).chain(booleans) {
            // A corrected command repeats an option. A second conversion would misread the first.
            fields.retain(|earlier| {
                discriminant(&earlier.target) != discriminant(&target)
                    || !is_same_trimmed(&earlier.name, name)
            });
            fields.push(Field {
                name: name.clone(),
                target,
                is_seen: false,
                currency: None,
                readings: Readings::default(),
                misfits: Vec::new(),
            });
        }
        let zone = conversions.time_zone.as_ref();
        let zone = zone.map_or(TimeZone::UTC, |zone| zone.rules.clone());
        Self { fields, zone }
    }

    /// Converts the fields of a record. A value that does not fit becomes an objection, and the
    /// record goes on to the other checks, so that one refusal has all causes.
    pub(super) fn convert(&mut self, line: u64, record: &mut Record) -> Result<(), String> {
        let is_cell = record.json().is_none();
        for field in &mut self.fields {
            let json_type = match field.target {
                Target::Time(_) => JsonType::String,
                Target::Decimal(_) => JsonType::Number,
                Target::Boolean => JsonType::Boolean,
            };
            let name = field.name.clone();
            let is_found = record.rewrite(&name, json_type, |text| {
                let converted = field.convert(text.trim(), &self.zone);
                let note = |misfit| {
                    let sort = discriminant(&misfit);
                    if !field
                        .misfits
                        .iter()
                        .any(|it| discriminant(&it.misfit) == sort)
                    {
                        let text = text.to_owned();
                        field.misfits.push(Unconverted {
                            line,
                            text,
                            is_cell,
                            misfit,
                        });
                    }
                };
                converted.map_err(note).ok()
            })?;
            field.is_seen |= is_found;
        }
        Ok(())
    }

    /// Returns a field that no record has had so far.
    pub(super) fn unseen(&self) -> Option<&str> {
        let field = self.fields.iter().find(|field| !field.is_seen)?;
        Some(&field.name)
    }

    pub(super) fn objections(&self) -> impl Iterator<Item = Objection> {
        let fields = self.fields.iter();
        fields.flat_map(|field| field.misfits.iter().map(|value| field.objection(value)))
    }
}

impl Field {
    fn convert(&mut self, text: &str, zone: &TimeZone) -> Result<String, Misfit> {
        match &self.target {
            Target::Time(format) => {
                self.readings.note(Choice::DayOrMonth, text);
                time::to_rfc_3339(text, format.as_deref(), zone)
            }
            Target::Decimal(mark) => {
                self.readings.note(Choice::Mark, text);
                let amount = decimal::parse(text, *mark)?;
                if let Some(currency) = amount.currency {
                    let first = self.currency.get_or_insert_with(|| currency.to_owned());
                    if first != currency {
                        return Err(Misfit::Currency(first.clone()));
                    }
                }
                // A counter would refuse 1.000 as ambiguous.
                Ok(amount.plain.trim_end_matches(".000").to_owned())
            }
            Target::Boolean => match switch(text) {
                Ok(is_on) => Ok(is_on.to_string()),
                Err(_) => Err(Misfit::Boolean),
            },
        }
    }

    fn objection(&self, value: &Unconverted) -> Objection {
        let (name, text) = (&self.name, value.text.trim());
        let is_digit = |letter: char| letter.is_ascii_digit();
        let (cause, remedy) = match &value.misfit {
            Misfit::Time => (
                "is no time, or needs another format".to_owned(),
                match text.chars().all(is_digit) {
                    true => "give the format after an equals sign: %s for seconds since 1970, \
                             %s%3f for milliseconds, or one such as %Y%m%d"
                        .to_owned(),
                    false => format!("give the format, such as {}", Choice::DayOrMonth.both(name)),
                },
            ),
            Misfit::LocalTime => (
                "occurred twice or never, because the clocks were changed".to_owned(),
                "write its offset after it, or give --time-zone an offset".to_owned(),
            ),
            Misfit::Amount => (
                "is no amount, or has another decimal mark".to_owned(),
                "correct the value or --decimal-field".to_owned(),
            ),
            Misfit::Mark => (
                "could have three decimals, or count thousands".to_owned(),
                format!("give the decimal mark, as {}", Choice::Mark.both(name)),
            ),
            Misfit::Currency(first) => (
                format!("follows amounts in {first}, and a decimal has no currency"),
                "move the currencies to a field of their own".to_owned(),
            ),
            Misfit::Boolean => (
                "is no boolean".to_owned(),
                "write true, t, yes, on or 1, or false, f, no, off or 0".to_owned(),
            ),
        };
        let choice = match (&value.misfit, &self.target) {
            (Misfit::Time, _) => Some(Choice::DayOrMonth),
            (Misfit::Mark, _) | (Misfit::Amount, Target::Decimal(Some(_))) => Some(Choice::Mark),
            _ => None,
        };
        let choice = choice.filter(|choice| choice.fits(text).contains(&true));
        let options = choice.and_then(|choice| self.readings.option(choice, name));
        let mut remedy = options.as_ref().map_or(remedy, |it| format!("add {it}"));
        if value.is_cell && !text.contains(is_digit) {
            remedy += ". If the cell means no value, name it with --null";
        }
        let cause = format!("{} in the field {name} {cause}", quote(&value.text));
        Objection::at(value.line, cause, remedy).settled_by(options)
    }
}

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
