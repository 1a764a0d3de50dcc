//! The crate's only access to the system clocks.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

pub(crate) fn now() -> Instant {
    Instant::now()
}

/// Returns the milliseconds since the Unix epoch.
pub(crate) fn wall_ms() -> u64 {
    millis(
        SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default(),
    )
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

pub(crate) const WEEK_MS: u64 = 7 * 24 * 3_600 * 1_000;
