//! The retry window, from which the retention of records and the pace of their sweep follow.

use std::time::Duration;

/// How long after its first try an operation may be retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryWindow {
    milliseconds: u64,
}

impl RetryWindow {
    /// 15 minutes.
    pub const DEFAULT: Self = Self::of_milliseconds(15 * 60 * 1_000);

    /// A window of this many milliseconds.
    pub const fn of_milliseconds(milliseconds: u64) -> Self {
        Self { milliseconds }
    }

    /// The window in milliseconds.
    pub const fn milliseconds(self) -> u64 {
        self.milliseconds
    }

    /// Returns true if an operation first tried `age_ms` ago is too old to be retried.
    pub const fn has_passed(self, age_ms: u64) -> bool {
        age_ms > self.milliseconds
    }

    /// Returns how long a record is kept: two windows, because a last-moment retry may itself take
    /// a while.
    pub const fn record_life_ms(self) -> u64 {
        self.milliseconds.saturating_mul(2)
    }

    pub(super) const fn record_life(self) -> Duration {
        Duration::from_millis(self.record_life_ms())
    }

    /// The pause between two sweeps. Each record is read about five times before its removal.
    pub(super) const fn sweep_pause(self) -> Duration {
        Duration::from_millis(self.milliseconds / 2)
    }
}

impl Default for RetryWindow {
    fn default() -> Self {
        Self::DEFAULT
    }
}

#[cfg(test)]
mod tests {
    use super::RetryWindow;

    #[test]
    fn a_record_outlives_every_retry_that_is_accepted() {
        let window = RetryWindow::of_milliseconds(100);
        assert!(!window.has_passed(100) && window.has_passed(101));
        assert_eq!(window.record_life().as_millis(), 200);
    }
}
