//! Time zones and offsets, for the commands that read times as people write them.

use jiff::fmt::strtime;
use jiff::tz::{Offset, TimeZone};

/// Returns the zone of this machine. A machine that has none counts in UTC, but a misspelt `TZ`
/// must not: every time would be off by hours.
pub(crate) fn local() -> Result<TimeZone, String> {
    let Some(name) = std::env::var_os("TZ") else {
        return Ok(TimeZone::system());
    };
    TimeZone::try_system().map_err(|_other| {
        format!(
            "the variable TZ is {}, which this machine does not know as a time zone: correct it, \
             or install the package tzdata",
            name.display()
        )
    })
}

/// Parses `+01:00`, `+0100`, `+01`, or a name of UTC.
pub(crate) fn offset(text: &str) -> Option<Offset> {
    let is_text = |name: &str| name.eq_ignore_ascii_case(text);
    if ["Z", "UTC", "GMT"].into_iter().any(is_text) {
        return Some(Offset::UTC);
    }
    let read = |format| strtime::parse(format, text).ok()?.offset();
    ["%z", "%:::z"].into_iter().find_map(read)
}
