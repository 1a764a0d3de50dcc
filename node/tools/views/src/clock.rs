//! The wall clock and a stopwatch. No other file of the commands reads a clock.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Measures elapsed time.
#[derive(Debug, Clone, Copy)]
pub struct Stopwatch(Instant);

impl Stopwatch {
    /// Starts a stopwatch.
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Returns the time since the start.
    pub fn elapsed(&self) -> Duration {
        self.0.elapsed()
    }
}

/// Returns the time since the Unix epoch, in whole milliseconds.
pub fn wall() -> Duration {
    let wall = SystemTime::now().duration_since(UNIX_EPOCH);
    Duration::from_millis(u64::try_from(wall.unwrap_or_default().as_millis()).unwrap_or(u64::MAX))
}
