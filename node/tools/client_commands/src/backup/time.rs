//! The time of `restore --at`.

use jiff::civil::Date;
use jiff::fmt::strtime::BrokenDownTime;
use jiff::tz::{Offset, TimeZone};

use crate::zone;

/// Returns the milliseconds since the Unix epoch.
pub(super) fn parse(text: &str) -> Result<u64, String> {
    let ms = parse_in(text, zone::local)?;
    Ok(u64::try_from(ms).ok().ok_or("expected a time after 1970")?)
}

/// A date means the end of that day in the local zone. A time without an offset could mean that
/// zone or UTC, and the wrong guess would restore the mistake.
fn parse_in(text: &str, local: impl Fn() -> Result<TimeZone, String>) -> Result<i64, String> {
    let text = text.trim().to_uppercase().replacen(' ', "T", 1);
    if let Ok(date) = Date::strptime("%F", &text) {
        let end = local()?.to_ambiguous_timestamp(date.at(23, 59, 59, 999_000_000));
        return Ok(end.later().map_err(|_other| EXPECTED)?.as_millisecond());
    }
    let read = |format| BrokenDownTime::parse_prefix(format, &text).ok();
    let (parsed, length) = FORMATS.into_iter().find_map(read).ok_or(EXPECTED)?;
    let time = parsed.to_datetime().map_err(|_other| EXPECTED)?;
    let offset = match text[length..].trim_start() {
        "" => {
            let here = local()?.to_zoned_datetime(time);
            let offset = here.map_err(|_other| EXPECTED)?.offset();
            if offset != Offset::UTC {
                let mut zone = BrokenDownTime::default();
                zone.set_offset(Some(offset));
                return Err(format!(
                    "it has no zone, and that of this machine is not UTC: write {time}{} for local \
                     time, or {time}Z for UTC",
                    zone.to_string("%:z").unwrap_or_default()
                ));
            }
            offset
        }
        offset => zone::offset(offset).ok_or(EXPECTED)?,
    };
    let time = offset.to_timestamp(time).map_err(|_other| EXPECTED)?;
    Ok(time.as_millisecond())
}

const FORMATS: [&str; 2] = ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%dT%H:%M"];
const EXPECTED: &str =
    "expected a date or a time, such as 2026-12-27, 2026-12-27T06:45Z or 2026-12-27T15:45:00+09:00";

#[cfg(test)]
mod tests {
    use jiff::tz::{TimeZone, offset};

    use super::parse_in;

    const NOON_MS: i64 = 1_798_372_800_000;

    #[test]
    fn every_spelling_with_a_zone_means_the_same_everywhere() {
        let tokyo = || Ok(TimeZone::fixed(offset(9)));
        for text in [
            "2026-12-27T12:00:00Z",
            "2026-12-27t12:00z",
            "2026-12-27 12:00:00.000 UTC",
            "2026-12-27T21:00:00+09:00",
            "2026-12-27 07:00:00 -0500",
            "2026-12-27 13:00+01",
        ] {
            assert_eq!(parse_in(text, tokyo), Ok(NOON_MS), "{text}");
        }
        assert_eq!(
            parse_in("2026-12-27", tokyo),
            Ok(NOON_MS + 3 * 3_600_000 - 1)
        );
        assert!(parse_in("yesterday", || Ok(TimeZone::UTC)).is_err());
    }

    #[test]
    fn a_time_without_a_zone_counts_only_in_utc() {
        assert_eq!(
            parse_in("2026-12-27 12:00:00", || Ok(TimeZone::UTC)),
            Ok(NOON_MS)
        );
        let said = parse_in("2026-12-27 12:00", || Ok(TimeZone::fixed(offset(-1))));
        let said = said.unwrap_err();
        assert!(
            said.contains("2026-12-27T12:00:00-01:00 for local"),
            "{said}"
        );
        assert!(said.contains("2026-12-27T12:00:00Z for UTC"), "{said}");
    }
}
