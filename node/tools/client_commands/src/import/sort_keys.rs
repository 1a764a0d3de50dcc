//! Keeps numbers and times in their order when they become sort keys.
//!
//! Sort keys are compared as bytes, so 99 follows 120, and `10:00:00Z` follows `10:00:00.250Z`. The
//! two orders agree if all keys have one width. Keys are never changed without `--sort-digits`,
//! because applications and earlier imports must arrive at the same ones.

use super::conversion::Conversions;
use super::doubt::{Doubt, Objection, option};
use super::names::quote;
use super::plan::KeySpec;
use starling::Key;

/// Follows the sort keys of a file.
#[derive(Debug)]
pub(super) struct SortKeyFinder {
    field: String,
    /// The width that `--sort-digits` gives all keys.
    digits: Option<usize>,
    /// Whether the field is converted, which drops a fraction of zero in this and in later files.
    is_converted: bool,
    /// How many more keys are numbers or times than are not. A number among names is a name.
    lead: i64,
    /// The width and the zone of the first number or time.
    first: Option<(usize, String)>,
    widest: usize,
    /// The first key that is out of order, with its line.
    stray: Option<(u64, String, Disorder)>,
}

#[derive(Debug, Clone, Copy)]
enum Disorder {
    Digits,
    Fraction,
    Sign,
    Zone,
    Notation,
}

/// A sort key whose order depends on the number of its digits.
enum Form<'a> {
    Number {
        is_negative: bool,
        whole: &'a str,
    },
    Time {
        seconds: &'a str,
        fraction: &'a str,
        zone: &'a str,
    },
    /// A date that ends with its year, or a time of day.
    Local {
        sorts_as_text: bool,
    },
}

/// Gives a number leading zeros, and the fraction of a time trailing ones, up to so many digits.
pub(super) fn padded(sort: &str, digits: usize) -> String {
    match Form::of(sort) {
        Some(Form::Number {
            is_negative: false,
            whole,
        }) => "0".repeat(digits.saturating_sub(whole.len())) + sort,
        Some(Form::Time {
            seconds,
            fraction,
            zone,
        }) => format!("{seconds}.{fraction:0<digits$}{zone}"),
        Some(Form::Number { .. } | Form::Local { .. }) | None => sort.to_owned(),
    }
}

impl SortKeyFinder {
    /// Returns `None` if there are no sort keys, or if they have been those of a bucket.
    pub(super) fn new(key: &KeySpec, conversions: &Conversions) -> Option<Self> {
        let field = key.sort.clone().filter(|_| !key.is_of_export())?;
        Some(Self {
            digits: key.sort_digits.map(usize::from),
            is_converted: conversions.has(&field),
            field,
            lead: 0,
            first: None,
            widest: 0,
            stray: None,
        })
    }

    pub(super) fn handle_key(&mut self, line: u64, key: &Key) {
        let sort = String::from_utf8_lossy(&key.sort);
        let Some(form) = Form::of(&sort) else {
            self.lead -= i64::from(!sort.is_empty());
            return;
        };
        self.lead += 1;
        let (width, zone) = match form {
            Form::Number { whole, .. } => (whole.len(), ""),
            Form::Time { fraction, zone, .. } => (fraction.len(), zone),
            Form::Local { .. } => (0, ""),
        };
        self.widest = self.widest.max(width);
        let first = self.first.get_or_insert_with(|| (width, zone.to_owned()));
        let is_other_width = width != self.digits.unwrap_or(first.0);
        let may_vary = self.is_converted && self.digits.is_none() && width > 0;
        let disorder = match form {
            Form::Number { is_negative, .. } if is_negative => Disorder::Sign,
            Form::Number { .. } if is_other_width => Disorder::Digits,
            Form::Time { .. } if zone != first.1 => Disorder::Zone,
            // The sign of an offset sorts before the point and the digits, but Z after them.
            Form::Time { .. } if zone == "Z" && (is_other_width || may_vary) => Disorder::Fraction,
            Form::Local { sorts_as_text } if !sorts_as_text => Disorder::Notation,
            Form::Number { .. } | Form::Time { .. } | Form::Local { .. } => return,
        };
        self.stray
            .get_or_insert_with(|| (line, sort.to_string(), disorder));
    }

    pub(super) fn objection(self) -> Option<Objection> {
        let (line, sort, disorder) = self.stray.filter(|_| self.lead > 0)?;
        let pad = |digits: usize| Some(format!("--sort-digits {digits}"));
        let (why, options) = match disorder {
            // Later numbers need room to grow.
            Disorder::Digits => (
                "the numbers differ in width",
                pad((self.widest + 1).next_multiple_of(10)),
            ),
            Disorder::Fraction => (
                "the fractions of seconds vary in width",
                pad(self.widest.next_multiple_of(3)),
            ),
            Disorder::Zone => (
                "the times differ in their offsets",
                Some(option("--time-field", &self.field)),
            ),
            Disorder::Sign => ("it is negative", None),
            Disorder::Notation => ("this notation does not sort by time", None),
        };
        let cause = format!(
            "the sort key {} would be out of order in scans and ranges, because sort keys are \
             compared as text and {why}",
            quote(&sort)
        );
        let remedy = match (&options, disorder) {
            (Some(options), _) => {
                format!("add {options}, and let applications write keys in that form")
            }
            (None, Disorder::Notation) => format!(
                "convert dates with {}, and write hours with two digits",
                option("--time-field", &self.field)
            ),
            (None, _) => "add a constant to all numbers, so that none is negative".to_owned(),
        };
        let objection = Doubt::SortOrder.at(line, cause, remedy);
        Some(objection.settled_by(options))
    }
}

impl<'a> Form<'a> {
    fn of(sort: &'a str) -> Option<Self> {
        let is_digit = |letter: char| letter.is_ascii_digit();
        let fits = |(letter, pattern): (char, char)| match pattern {
            '0' => is_digit(letter),
            'T' => letter == 'T' || letter == ' ',
            _ => letter == pattern,
        };
        if let Some((seconds, rest)) = sort.split_at_checked(SECONDS.len())
            && seconds.chars().zip(SECONDS.chars()).all(fits)
        {
            let rest = rest.strip_prefix('.').unwrap_or(rest);
            let zone = rest.trim_start_matches(is_digit);
            let time = Self::Time {
                seconds,
                fraction: &rest[..rest.len() - zone.len()],
                zone,
            };
            return (zone.is_empty() || crate::zone::offset(zone).is_some()).then_some(time);
        }
        // The number of digits in each of the first groups, and the sign behind the first group.
        let widths = Vec::from_iter(sort.split(|it| !is_digit(it)).take(3).map(str::len));
        let sorts_as_text = match (&widths[..], sort.chars().find(|&it| !is_digit(it))) {
            ([1 | 2, 1 | 2, 4], Some('.' | '/' | '-')) => Some(false),
            ([hour @ (1 | 2), 2, ..], Some(':')) => Some(*hour == 2),
            _ => None,
        };
        if let Some(sorts_as_text) = sorts_as_text {
            return Some(Self::Local { sorts_as_text });
        }
        let unsigned = sort.strip_prefix('-').unwrap_or(sort);
        let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
        let is_number = !whole.is_empty() && whole.chars().chain(fraction.chars()).all(is_digit);
        is_number.then_some(Self::Number {
            is_negative: unsigned != sort,
            whole,
        })
    }
}

/// The start of a time, where 0 stands for any digit.
const SECONDS: &str = "0000-00-00T00:00:00";
