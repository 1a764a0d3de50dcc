//! Reads dates and times as people write them, with the parser of `jiff`.

use std::str::FromStr;

use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime::{self, BrokenDownTime};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{SignedDuration, Timestamp};

use super::Misfit;
use crate::zone;

/// The zone of times that have no offset.
#[derive(Debug, Clone)]
pub(super) struct Zone {
    pub(super) name: String,
    pub(super) rules: TimeZone,
}

impl FromStr for Zone {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let rules = match zone::offset(text) {
            Some(offset) => TimeZone::fixed(offset),
            None if text == "local" => zone::local()?,
            None => TimeZone::get(text).map_err(|_other| {
                "expected UTC, an offset such as +01:00, local, or a zone of this machine's tzdata \
                 such as Europe/Berlin"
            })?,
        };
        let name = rules.iana_name().unwrap_or(text).to_owned();
        Ok(Self { name, rules })
    }
}

/// Refuses a format that cannot read times correctly.
pub(super) fn checked_format(format: &str) -> Result<String, &'static str> {
    let has = |directives: [&str; 2]| has_any(format, directives);
    let sample = Timestamp::UNIX_EPOCH.to_zoned_datetime(TimeZone::UTC);
    let written = strtime::format(format, &sample);
    if has(["%Z", "%Q"]) || format.contains("%:Q") {
        Err("a zone cannot be read by its name: write the name in the format, and add --time-zone")
    } else if has(["%I", "%l"]) && !has(["%p", "%P"]) {
        Err("hours from 1 to 12 need %p for AM and PM; for hours up to 23, write %H")
    } else if written.is_ok_and(|text| parse(&text, format).is_some()) {
        Ok(format.to_owned())
    } else {
        Err("expected a format of strftime with a whole date, such as %d/%m/%Y %H:%M")
    }
}

/// Returns a date as `2027-03-14`, and a time in UTC.
pub(super) fn to_rfc_3339(
    text: &str,
    format: Option<&str>,
    zone: &TimeZone,
) -> Result<String, Misfit> {
    let parsed = match format {
        Some(format) => parse(text, format),
        None => DATES.into_iter().find_map(|format| parse(text, format)),
    };
    let Written { date, time, offset } = parsed.ok_or(Misfit::Time)?;
    let Some(local) = time.map(|time| date.to_datetime(time)) else {
        return Ok(date.to_string());
    };
    let of_zone = || match zone.to_ambiguous_timestamp(local).offset() {
        AmbiguousOffset::Unambiguous { offset } => Some(offset),
        _ => None,
    };
    let offset = offset.or_else(of_zone).ok_or(Misfit::LocalTime)?;
    // A `Timestamp` ends before 9999-12-31, which many tables use for "never".
    let utc = local.checked_sub(SignedDuration::from_secs(offset.seconds().into()));
    let utc = utc.map_err(|_other| Misfit::Time)?;
    let digits = match utc.subsec_nanosecond() {
        0 => 0,
        nanos if nanos % 1_000_000 == 0 => 3,
        nanos if nanos % 1_000 == 0 => 6,
        _ => 9,
    };
    let stored = format!("{utc:.digits$}Z");
    // The parser reads a leap second as the second before it.
    if utc.second() == 59 && text.contains(":60") {
        return Ok(format!("{}60{}", &stored[..17], &stored[19..]));
    }
    Ok(stored)
}

/// The parts of a timestamp as the imported text has them, which may lack the time or the offset.
struct Written {
    date: Date,
    time: Option<Time>,
    offset: Option<Offset>,
}

/// Parses a text that begins in this format. A time of day and an offset may follow.
fn parse(text: &str, format: &str) -> Option<Written> {
    if format.contains("%s") {
        let utc = since_1970(text, format)?;
        return Some(Written {
            date: utc.date(),
            time: Some(utc.time()),
            offset: Some(Offset::UTC),
        });
    }
    // `%z` would take only one spelling of the offset.
    let mut endings = ["%z", "%:z", "%#z"].into_iter();
    let shorter = endings.find_map(|ending| format.strip_suffix(ending));
    let format = shorter.unwrap_or(format);
    let abbreviated = || format.replace("%B", "%b").replace("%A", "%a");
    let (mut parsed, mut rest) =
        start_of(text, format).or_else(|| start_of(text, &abbreviated()))?;
    if parsed.year() == Some(1969) && has_any(format, ["%y", "%D"]) {
        // Years of two digits run from 1970 to 2069.
        parsed.set_year(Some(2069)).ok()?;
    }
    let (date, mut offset) = (parsed.to_date().ok()?, parsed.offset());
    if !rest.is_empty() && parsed.hour().is_none() {
        let clock = rest.strip_prefix(['T', 't', ',', ' '])?;
        let mut formats = CLOCKS.into_iter();
        (parsed, rest) = formats.find_map(|format| start_of(clock, format))?;
    }
    if !rest.is_empty() {
        let last = zone::offset(rest.trim_start());
        offset = Some(last.filter(|last| offset.is_none_or(|first| first == *last))?);
    }
    let time = parsed.to_time().ok()?;
    // `%Y` would take the 27 of 14.03.27 for a year of antiquity. A fraction has digits too.
    let is_padded = || text.contains(&format!("{:04}", date.year()));
    let has_year =
        date.year() >= 1_000 || (date.year() > 0 && time.subsec_nanosecond() == 0 && is_padded());
    has_year.then(|| Written {
        date,
        time: parsed.hour().map(|_| time),
        offset,
    })
}

/// Parses a count of seconds, or of the fractions of a second that the format names.
fn since_1970(text: &str, format: &str) -> Option<DateTime> {
    let unit = FRACTIONS.into_iter().find(|(name, _)| *name == format);
    let time = match unit {
        Some((_, nanos)) => {
            Timestamp::from_nanosecond(i128::from(text.parse::<i64>().ok()?) * nanos).ok()?
        }
        None => {
            let time = strtime::parse(format, text).ok()?.timestamp();
            time.filter(|time| time.as_second().abs() < MAX_SECONDS)?
        }
    };
    Some(Offset::UTC.to_datetime(time))
}

/// Parses the start of a text, and returns the rest.
fn start_of<'a>(text: &'a str, format: &str) -> Option<(BrokenDownTime, &'a str)> {
    let (parsed, length) = BrokenDownTime::parse_prefix(format, text).ok()?;
    Some((parsed, text.get(length..)?))
}

fn has_any(format: &str, directives: [&str; 2]) -> bool {
    let plain = format.replace("%-", "%");
    directives.into_iter().any(|one| plain.contains(one))
}

/// The formats of milliseconds, microseconds and nanoseconds since 1970, and their nanoseconds.
const FRACTIONS: [(&str, i128); 3] = [("%s%3f", 1_000_000), ("%s%6f", 1_000), ("%s%9f", 1)];
/// The seconds until the year 2286. A larger number counts something smaller than seconds.
const MAX_SECONDS: i64 = 10_000_000_000;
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
    use jiff::tz::{TimeZone, offset};

    use super::{Misfit, checked_format, to_rfc_3339};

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
            ("86400.5", Some("%s%.f"), "1970-01-02T00:00:00.500Z"),
            ("86400250", Some("%s%3f"), "1970-01-02T00:00:00.250Z"),
            (
                "2027-03-14 1:0:01.9",
                Some("%F %H:%M:%S.%f"),
                "2027-03-14T00:00:01.900Z",
            ),
            (
                "2027-03-14 09:30 +02:00",
                Some("%F %R %z"),
                "2027-03-14T07:30:00Z",
            ),
            (
                "4 March 2027 9:30:00.0001z",
                None,
                "2027-03-04T09:30:00.000100Z",
            ),
            ("0001-01-01", None, "0001-01-01"),
            ("9999-12-31 23:59:59Z", None, "9999-12-31T23:59:59Z"),
            ("2016-12-31T23:59:60Z", None, "2016-12-31T23:59:60Z"),
        ] {
            let time = to_rfc_3339(text, format, &TimeZone::fixed(offset(1)));
            format.map(checked_format).transpose().unwrap();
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
            let time = to_rfc_3339(text, None, &TimeZone::UTC);
            assert_eq!(time, Err(Misfit::Time), "{text}");
        }
        let milliseconds = to_rfc_3339("163800000000", Some("%s"), &TimeZone::UTC);
        assert_eq!(milliseconds, Err(Misfit::Time));
        for format in ["%F %Z", "%Q", "%F %I:%M", "%H:%M", "%F %K"] {
            assert!(checked_format(format).is_err(), "{format}");
        }
    }
}
