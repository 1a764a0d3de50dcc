//! How long an operation may be retried. All other times of records follow from it.

use crdt::Hlc;

/// How long after its first try an operation may be retried.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RetryWindow {
    milliseconds: u64,
}

impl RetryWindow {
    /// 15 minutes.
    pub const DEFAULT: Self = Self::of_milliseconds(15 * 60 * 1_000);

    /// A window of this many milliseconds.
    #[must_use]
    pub const fn of_milliseconds(milliseconds: u64) -> Self {
        Self { milliseconds }
    }

    /// The window in milliseconds.
    #[must_use]
    pub const fn milliseconds(self) -> u64 {
        self.milliseconds
    }

    /// Is an operation too old to be retried, whose first try was so long ago?
    #[must_use]
    pub const fn has_passed(self, age_ms: u64) -> bool {
        age_ms > self.milliseconds
    }

    /// For how long a record is kept, from the stamp of the operation on: for two windows. A retry
    /// in its last moment may itself take a while, and clocks of nodes differ.
    #[must_use]
    pub const fn record_life_ms(self) -> u64 {
        self.milliseconds.saturating_mul(2)
    }

    /// Has the record of an operation with this stamp expired?
    pub(super) fn has_record_expired(self, stamp: Hlc, now_ms: u64) -> bool {
        now_ms.saturating_sub(stamp.milliseconds()) > self.record_life_ms()
    }

    /// How long after the end of one pass over the records the next one begins. So a pass looks at
    /// each record about five times before it removes it.
    pub(super) const fn sweep_pause_ms(self) -> u64 {
        self.milliseconds / 2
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
    use crdt::Hlc;

    #[test]
    fn a_record_outlives_every_retry_that_is_accepted() {
        let window = RetryWindow::of_milliseconds(100);
        assert!(!window.has_passed(100) && window.has_passed(101));
        let stamp = Hlc::at(1_000);
        assert!(!window.has_record_expired(stamp, 1_200));
        assert!(window.has_record_expired(stamp, 1_201));
        assert!(
            !window.has_record_expired(stamp, 0),
            "a clock that was set back"
        );
    }
}
