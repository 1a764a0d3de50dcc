//! Reads stored values as instants, in the forms that common libraries write.
//!
//! ```text
//!   2027-01-04
//!   2027-01-04T09:30:00.250+01:00            RFC 3339; the offset may be missing
//!   2027-01-04 09:30:00.25 +01:00:00         the crate `time`, as text
//!   [2027,4,9,30,0,250000000,1,0,0]          the crate `time`, as a tuple of 2, 6 or 9 numbers
//!   {"secs_since_epoch":1799051400,"nanos_since_epoch":250000000}          `SystemTime`
//! ```

use chrono::{NaiveDate, NaiveDateTime, NaiveTime};
use serde::Deserialize;

/// An instant, to the nanosecond.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
pub(super) struct UnixTime {
    #[serde(rename = "secs_since_epoch")]
    seconds: i64,
    /// A leap second has more than a billion.
    #[serde(rename = "nanos_since_epoch")]
    nanoseconds: u32,
}

impl UnixTime {
    pub(super) fn parse(text: &str) -> Option<Self> {
        match text.as_bytes().first()? {
            b'{' => serde_json::from_str(text).ok(),
            b'[' => Self::of_tuple(&serde_json::from_str::<Vec<i32>>(text).ok()?),
            _ => Self::of_text(text),
        }
    }

    /// Returns 12 bytes that sort like the instant.
    pub(super) fn sortable(self) -> Vec<u8> {
        let seconds = self.seconds ^ i64::MIN;
        [&seconds.to_be_bytes()[..], &self.nanoseconds.to_be_bytes()].concat()
    }

    fn of_text(text: &str) -> Option<Self> {
        let (date, rest) = NaiveDate::parse_and_remainder(text, "%Y-%m-%d").ok()?;
        // The parser would take 01-02-03 for a day of the year 1.
        if text.strip_suffix(rest)?.len() < "2027-01-04".len() {
            return None;
        }
        if rest.is_empty() {
            return Self::of_local(date.into(), 0);
        }
        let time = rest.strip_prefix(['T', 't', ' '])?;
        let (time, offset) = NaiveTime::parse_and_remainder(time, "%H:%M:%S%.f").ok()?;
        Self::of_local(date.and_time(time), parse_offset(offset.trim_start())?)
    }

    fn of_tuple(numbers: &[i32]) -> Option<Self> {
        let (&[year, day], rest) = numbers.split_first_chunk()?;
        let date = NaiveDate::from_yo_opt(year, day.try_into().ok()?)?;
        if rest.is_empty() {
            return Self::of_local(date.into(), 0);
        }
        let (time, offset) = rest.split_first_chunk()?;
        let [hour, minute, second, nanosecond] = time.map(|part| u32::try_from(part).ok());
        let local = date.and_hms_nano_opt(hour?, minute?, second?, nanosecond?)?;
        Self::of_local(local, seconds_of(offset)?)
    }

    /// `offset` is in seconds east of UTC.
    fn of_local(local: NaiveDateTime, offset: i32) -> Option<Self> {
        Some(Self {
            seconds: local.and_utc().timestamp().checked_sub(offset.into())?,
            nanoseconds: local.and_utc().timestamp_subsec_nanos(),
        })
    }
}

/// Returns the seconds of an offset such as `Z`, `-03`, `+0530`, `+05:30` or `+05:30:00`.
fn parse_offset(text: &str) -> Option<i32> {
    if matches!(text, "" | "Z" | "z" | "UTC") {
        return Some(0);
    }
    let digits = text.strip_prefix(['+', '-'])?.replace(':', "");
    let parts = digits.as_bytes().chunks(2).map(|pair| {
        let is_part = pair.len() == 2 && pair.iter().all(u8::is_ascii_digit);
        is_part.then(|| str::from_utf8(pair).ok()?.parse().ok())?
    });
    let parts: Vec<i32> = parts.collect::<Option<_>>()?;
    let sign = if text.starts_with('-') { -1 } else { 1 };
    seconds_of(&parts)
        .filter(|_| !parts.is_empty())?
        .checked_mul(sign)
}

/// Adds up hours, minutes and seconds. The last of them may be missing.
fn seconds_of(parts: &[i32]) -> Option<i32> {
    let mut units = [3_600, 60, 1].into_iter();
    parts.iter().try_fold(0_i32, |sum, part| {
        sum.checked_add(part.checked_mul(units.next()?)?)
    })
}
