//! Finds out which of two formats a field has, from the values that fit only one of them.
//!
//! The result is only proposed in a refusal. If it were applied, the same `1,250` would be read in
//! one way today, and in the other way in tomorrow's file.

use jiff::tz::TimeZone;

use super::{decimal, time};
use crate::import::doubt::option;

/// Two formats between which a single value may not decide.
#[derive(Debug, Clone, Copy)]
pub(in crate::import) enum Choice {
    Mark,
    DayOrMonth,
}

/// Which of the two formats some value of a field has needed.
#[derive(Debug, Default)]
pub(in crate::import) struct Readings([bool; 2]);

impl Choice {
    pub(super) fn fits(self, text: &str) -> [bool; 2] {
        self.formats().map(|format| match self {
            Self::Mark => decimal::parse(text, format.chars().next()).is_ok(),
            Self::DayOrMonth => time::to_rfc_3339(text, Some(format), &TimeZone::UTC).is_ok(),
        })
    }

    /// Returns the options for both formats, for a message.
    pub(in crate::import) fn both(self, field: &str) -> String {
        let options = self.formats().map(|format| self.option(field, format));
        options.join(" or ")
    }

    fn formats(self) -> [&'static str; 2] {
        match self {
            Self::Mark => [".", ","],
            Self::DayOrMonth => ["%m/%d/%Y", "%d/%m/%Y"],
        }
    }

    fn option(self, field: &str, format: &str) -> String {
        let name = match self {
            Self::Mark => "--decimal-field",
            Self::DayOrMonth => "--time-field",
        };
        option(name, &format!("{field}={format}"))
    }
}

impl Readings {
    pub(in crate::import) fn note(&mut self, choice: Choice, text: &str) {
        let [first, second] = choice.fits(text);
        self.0[0] |= first && !second;
        self.0[1] |= second && !first;
    }

    /// Returns the option with the only format that the values have needed.
    pub(in crate::import) fn option(&self, choice: Choice, field: &str) -> Option<String> {
        match (self.0, choice.formats()) {
            ([true, false], [format, _]) | ([false, true], [_, format]) => {
                Some(choice.option(field, format))
            }
            _ => None,
        }
    }
}
