//! Reads dates and times as people write them, with the parser of `chrono`.

use std::str::FromStr;

use chrono::format::{Fixed, Item, Parsed, StrftimeItems, parse_and_remainder};
use chrono::{Datelike, FixedOffset, Local, SecondsFormat};

use super::Misfit;

/// The zone of times that have no offset.
#[derive(Debug, Clone, Copy, Default)]
pub(super) enum Zone {
    #[default]
    Utc,
    Offset(FixedOffset),
    /// That of this machine, or of the variable `TZ`.
    Local,
}

impl FromStr for Zone {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "local" => Ok(Self::Local),
            "UTC" | "utc" => Ok(Self::Utc),
            _ => text.parse().map(Self::Offset).map_err(|_other| {
                "expected UTC, an offset such as +01:00, or local. For a named zone, pass local \
                 and set the variable TZ"
            }),
        }
    }
}

/// Refuses a format that cannot read times correctly.
pub(super) fn checked_format(format: &str) -> Result<String, &'static str> {
    let items = Vec::from_iter(StrftimeItems::new(format));
    if items.contains(&Item::Error) {
        Err("expected a format of strftime, such as %d/%m/%Y %H:%M")
    } else if items.contains(&Item::Fixed(Fixed::TimezoneName)) {
        Err("%Z would ignore the zone: write its name in the format, and add --time-zone")
    } else {
        Ok(format.to_owned())
    }
}

/// Returns a date as `2027-03-14`, and a time in UTC.
pub(super) fn to_rfc_3339(text: &str, format: Option<&str>, zone: Zone) -> Result<String, Misfit> {
    let parsed = match format {
        Some(format) => parse(text, format),
        None => DATES.into_iter().find_map(|format| parse(text, format)),
    };
    let parsed = parsed.ok_or(Misfit::Time)?;
    if !has_clock(&parsed) {
        let date = parsed.to_naive_date().map_err(|_other| Misfit::Time)?;
        return Ok(date.to_string());
    }
    let offset = parsed.offset().or_else(|| parsed.timestamp().map(|_| 0));
    let local = parsed.to_naive_datetime_with_offset(offset.unwrap_or(0));
    let local = local.map_err(|_other| Misfit::Time)?;
    let own = offset.map(|seconds| FixedOffset::east_opt(seconds).ok_or(Misfit::Time));
    let time = match own.transpose()?.map_or(zone, Zone::Offset) {
        Zone::Utc => Some(local.and_utc()),
        Zone::Offset(offset) => local.and_local_timezone(offset).single().map(Into::into),
        Zone::Local => local.and_local_timezone(Local).single().map(Into::into),
    };
    let time = time.ok_or(Misfit::LocalTime)?;
    Ok(time.to_rfc3339_opts(SecondsFormat::AutoSi, true))
}

/// Parses a text that begins in this format. A time of day and an offset may follow.
fn parse(text: &str, format: &str) -> Option<Parsed> {
    let (mut parsed, mut rest) = advance(&Parsed::new(), text, format)?;
    if !rest.is_empty() && !has_clock(&parsed) {
        let clock = rest.strip_prefix(['T', 't', ',', ' '])?;
        let mut formats = CLOCKS.into_iter();
        (parsed, rest) = formats.find_map(|format| advance(&parsed, clock, format))?;
    }
    match rest.trim_start() {
        "" => {}
        "UTC" | "GMT" => parsed.set_offset(0).ok()?,
        offset => {
            (parsed, _) = advance(&parsed, offset, "%#z").filter(|(_, rest)| rest.is_empty())?;
        }
    }
    let date = match parsed.timestamp() {
        Some(_) => parsed.to_naive_datetime_with_offset(0).ok()?.date(),
        None => parsed.to_naive_date().ok()?,
    };
    // `%Y` would take the 27 of 14.03.27 for a year of antiquity.
    (1_000..10_000).contains(&date.year()).then_some(parsed)
}

/// Parses the start of a text, and returns the rest.
fn advance<'a>(before: &Parsed, text: &'a str, format: &str) -> Option<(Parsed, &'a str)> {
    let mut parsed = before.clone();
    let rest = parse_and_remainder(&mut parsed, text, StrftimeItems::new(format)).ok()?;
    Some((parsed, rest))
}

fn has_clock(parsed: &Parsed) -> bool {
    parsed.hour_mod_12().is_some() || parsed.timestamp().is_some()
}

/// The dates in which day and month cannot be confused. `%B` also reads abbreviations.
const DATES: [&str; 10] = [
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%Y.%m.%d",
    "%Y年%m月%d日",
    "%d.%m.%Y",
    "%d %B %Y",
    "%d-%B-%Y",
    "%B %d, %Y",
    "%B %d %Y",
    "%a, %d %B %Y",
];
/// Times of day. A format comes before those that match its start.
const CLOCKS: [&str; 4] = ["%I:%M:%S%.f %p", "%I:%M %p", "%H:%M:%S%.f", "%H:%M"];

#[cfg(test)]
mod tests {
    use super::{Misfit, Zone, checked_format, to_rfc_3339};

    #[test]
    fn times_become_rfc_3339() {
        let us = Some("%m/%d/%Y");
        for (text, format, expected) in [
            ("2027-03-14 09:30", None, "2027-03-14T08:30:00Z"),
            ("2027-03-14T09:30:01.25Z", None, "2027-03-14T09:30:01.250Z"),
            ("2027-03-14 09:30:00-05", None, "2027-03-14T14:30:00Z"),
            ("14.03.2027", None, "2027-03-14"),
            ("Mar 4, 2027, 12:05 AM UTC", None, "2027-03-04T00:05:00Z"),
            ("6/1/1930 22:00", us, "1930-06-01T21:00:00Z"),
            ("6/1/1930 10:00 PM", us, "1930-06-01T21:00:00Z"),
            ("14.03.27", Some("%d.%m.%y"), "2027-03-14"),
            ("86400", Some("%s"), "1970-01-02T00:00:00Z"),
        ] {
            let time = to_rfc_3339(text, format, "+01:00".parse().unwrap());
            assert_eq!(time.as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn doubtful_times_are_refused() {
        for text in [
            "6/1/1930",
            "14.03.27",
            "01-02-03",
            "2027-02-30",
            "2027-03-14 09:30 EST",
            "2027-03-14 13:30 PM",
            "46460",
        ] {
            let time = to_rfc_3339(text, None, Zone::Utc);
            assert_eq!(time, Err(Misfit::Time), "{text}");
        }
        assert!(checked_format("%F %Z").is_err() && checked_format("%Q").is_err());
    }
}
