//! The time of `restore --at`.

use chrono::{DateTime, Local, NaiveDate, NaiveDateTime, Offset, SecondsFormat, TimeZone};

/// Returns the milliseconds since the Unix epoch.
pub(super) fn parse(text: &str) -> Result<u64, String> {
    let ms = parse_in(text, &Local)?;
    Ok(u64::try_from(ms).ok().ok_or("expected a time after 1970")?)
}

/// A date means the end of that day in `zone`. A time without an offset could mean that zone or
/// UTC, and the wrong guess would restore the mistake.
fn parse_in(text: &str, zone: &impl TimeZone) -> Result<i64, String> {
    let text = text
        .trim()
        .to_uppercase()
        .replace("UTC", "Z")
        .replacen(' ', "T", 1);
    let with_offset = |format| DateTime::parse_from_str(&text, &format!("{format}%#z")).ok();
    if let Some(time) = FORMATS.into_iter().find_map(with_offset) {
        return Ok(time.timestamp_millis());
    }
    if let Some(end) = text
        .parse()
        .ok()
        .and_then(|date: NaiveDate| date.and_hms_milli_opt(23, 59, 59, 999))
    {
        let local = zone.from_local_datetime(&end).latest();
        return Ok(local
            .map_or_else(|| end.and_utc(), |time| time.to_utc())
            .timestamp_millis());
    }
    let bare = |format| NaiveDateTime::parse_from_str(&text, format).ok();
    let time = FORMATS.into_iter().find_map(bare).ok_or(EXPECTED)?;
    let local = zone.offset_from_local_datetime(&time).earliest();
    let offset = local
        .unwrap_or_else(|| zone.offset_from_utc_datetime(&time))
        .fix();
    if offset.local_minus_utc() == 0 {
        return Ok(time.and_utc().timestamp_millis());
    }
    let utc = time.and_utc().to_rfc3339_opts(SecondsFormat::AutoSi, true);
    Err(format!(
        "it has no zone, and that of this machine is not UTC: write {}{offset} for local time, or \
         {utc} for UTC",
        utc.trim_end_matches('Z')
    ))
}

const FORMATS: [&str; 2] = ["%Y-%m-%dT%H:%M:%S%.f", "%Y-%m-%dT%H:%M"];
const EXPECTED: &str =
    "expected a date or a time, such as 2026-12-27, 2026-12-27T06:45Z or 2026-12-27T15:45:00+09:00";

#[cfg(test)]
mod tests {
    use chrono::{FixedOffset, Utc};

    use super::parse_in;

    const NOON_MS: i64 = 1_798_372_800_000;

    #[test]
    fn every_spelling_with_a_zone_means_the_same_everywhere() {
        let tokyo = FixedOffset::east_opt(9 * 3_600).unwrap();
        for text in [
            "2026-12-27T12:00:00Z",
            "2026-12-27t12:00z",
            "2026-12-27 12:00:00.000 UTC",
            "2026-12-27T21:00:00+09:00",
            "2026-12-27 07:00:00 -0500",
            "2026-12-27 13:00+01",
        ] {
            assert_eq!(parse_in(text, &tokyo), Ok(NOON_MS), "{text}");
        }
        assert_eq!(
            parse_in("2026-12-27", &tokyo),
            Ok(NOON_MS + 3 * 3_600_000 - 1)
        );
        assert!(parse_in("yesterday", &Utc).is_err());
    }

    #[test]
    fn a_time_without_a_zone_counts_only_in_utc() {
        assert_eq!(parse_in("2026-12-27 12:00:00", &Utc), Ok(NOON_MS));
        let said = parse_in("2026-12-27 12:00", &FixedOffset::west_opt(3_600).unwrap());
        let said = said.unwrap_err();
        assert!(
            said.contains("2026-12-27T12:00:00-01:00 for local"),
            "{said}"
        );
        assert!(said.contains("2026-12-27T12:00:00Z for UTC"), "{said}");
    }
}
