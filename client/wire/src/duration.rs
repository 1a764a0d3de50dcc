//! Human-readable durations. Commands, URLs and configuration files share this grammar.

use std::time::Duration;

/// Reads a duration such as `800ms`, `15m`, `1h30m` or `2 days`.
///
/// Units may be upper-case, except `M` alone: some people use it for months and others for minutes.
///
/// ```
/// # use std::time::Duration;
/// let quarter = starling_wire::parse_duration("15m")?;
/// assert_eq!(quarter, Duration::from_secs(900));
/// assert!(starling_wire::parse_duration("15M").is_err());
/// # Ok::<(), starling_wire::BadDuration>(())
/// ```
///
/// # Errors
/// If the text is not a duration, or is ambiguous.
pub fn parse_duration(text: &str) -> Result<Duration, BadDuration> {
    let bad = |reason: String| BadDuration {
        text: text.chars().take(MOST_SHOWN).collect(),
        reason,
    };
    let is_letter = |c: char| c.is_alphabetic();
    let around = |(at, _)| Some((text.get(..at)?, text.get(at..)?.strip_prefix('M')?));
    let mut places = text.match_indices('M').filter_map(around);
    let months = places
        .find(|(before, after)| !before.ends_with(is_letter) && !after.starts_with(is_letter));
    if let Some((before, after)) = months {
        let with = |unit: &str| format!("\"{before}{unit}{after}\"");
        return Err(bad(format!(
            "`M` can mean minutes or months: write {} or {}",
            with("m"),
            with("months")
        )));
    }
    #[expect(clippy::disallowed_methods, reason = "all durations are read here")]
    let read = humantime::parse_duration(&text.to_ascii_lowercase());
    read.map_err(|error| {
        bad(format!(
            "{error}: use a form such as \"30s\", \"15m\" or \"1h30m\""
        ))
    })
}

/// Writes a duration as [`parse_duration`] reads it, to the millisecond: `250ms`, `1h30m`, `3000d`.
#[must_use]
pub fn format_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let parts = [
        (seconds / 86_400, "d"),
        (seconds / 3_600 % 24, "h"),
        (seconds / 60 % 60, "m"),
        (seconds % 60, "s"),
        (duration.subsec_millis().into(), "ms"),
    ];
    let parts = parts.iter().filter(|(amount, _)| *amount > 0);
    match String::from_iter(parts.map(|(amount, unit)| format!("{amount}{unit}"))) {
        text if text.is_empty() => "0s".to_owned(),
        text => text,
    }
}

/// A text that is not a duration, or is ambiguous.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a duration: {reason}")]
pub struct BadDuration {
    text: String,
    reason: String,
}

const MOST_SHOWN: usize = 64;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{format_duration, parse_duration};

    const MINUTE: u64 = 60;
    const HOUR: u64 = 60 * MINUTE;
    const DAY: u64 = 24 * HOUR;

    #[test]
    fn durations_are_written_as_people_type_them() {
        for text in ["0s", "250ms", "1h30m", "3000d", "1d1s5ms"] {
            assert_eq!(format_duration(parse_duration(text).unwrap()), text);
        }
    }

    #[test]
    fn durations_are_read_as_people_write_them() {
        for (text, seconds) in [
            ("15m", 15 * MINUTE),
            ("15min", 15 * MINUTE),
            ("15 MIN", 15 * MINUTE),
            ("1h30m", HOUR + 30 * MINUTE),
            ("1h 30m", HOUR + 30 * MINUTE),
            ("1.5h", HOUR + 30 * MINUTE),
            ("2days", 2 * DAY),
            ("2 Days", 2 * DAY),
            ("15H", 15 * HOUR),
            ("15D", 15 * DAY),
            ("15S", 15),
            ("1W", 7 * DAY),
            ("1month", 2_630_016),
            ("1Month", 2_630_016),
            ("0s", 0),
        ] {
            assert_eq!(
                parse_duration(text),
                Ok(Duration::from_secs(seconds)),
                "{text}"
            );
        }
        assert_eq!(parse_duration("800MS"), Ok(Duration::from_millis(800)));
    }

    #[test]
    fn an_ambiguous_text_is_refused_with_both_readings() {
        for (text, fix) in [
            ("15M", "\"15m\" or \"15months\""),
            ("1h30M", "\"1h30m\" or \"1h30months\""),
            ("1 M 5s", "\"1 m 5s\" or \"1 months 5s\""),
        ] {
            let error = parse_duration(text).expect_err(text).to_string();
            assert!(error.contains(fix), "{error}");
        }
    }

    #[test]
    fn a_text_that_is_not_a_duration_is_refused_with_an_example() {
        for text in ["", "soon", "15", "-5m", "15x", "m", "99999999999999999y"] {
            let error = parse_duration(text).expect_err(text).to_string();
            assert!(error.contains("use a form such as"), "{error}");
        }
    }
}
