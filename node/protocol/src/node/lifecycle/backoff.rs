//! Schedules retries after store errors, and decides when an error counts as permanent.
//!
//! Most read errors are transient: a disk or its connection may fail for a moment. Data that stays
//! unreadable for ten seconds counts as damaged. Several attempts must have failed too, because
//! elapsed time proves nothing if the process was suspended.
//!
//! ```text
//!   reads      . . . . . . . . . . . . . . . . . . . . |        .                   .     ...
//!              every 0.5 s for ten seconds     permanent        as long again, up to a minute
//!   restarts   . . .   .       .               .                               .          ...
//!              as long again from the start, up to a minute
//! ```
//!
//! Restarts are rarer because each restart adds an actor to the vnode's clock forever.

use std::time::Duration;

use crate::base::storage::PERMANENT_AFTER;
use common::time::Time;

/// A series of consecutive failures.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Backoff {
    first: Time,
    /// The last attempt that was counted.
    last: Time,
    /// 0 while nothing has failed.
    attempts: u32,
}

impl Backoff {
    /// Counts a failed read or a restart. Failures before the next read is due are ignored, so a
    /// burst counts once.
    pub(crate) fn count(&mut self, now: Time) {
        if now < self.next_read() {
            return;
        }
        if self.attempts == 0 {
            self.first = now;
        }
        debug_assert!(self.first <= now, "failures are counted in time order");
        self.last = now;
        self.attempts = self.attempts.saturating_add(1);
    }

    /// Returns when to read again.
    pub(crate) fn next_read(&self) -> Time {
        let pause = if self.is_permanent() {
            self.age().min(LONGEST_PAUSE)
        } else {
            SHORTEST_PAUSE
        };
        self.after(pause)
    }

    /// Returns when the vnode may restart again.
    pub(crate) fn next_restart(&self) -> Time {
        self.after(self.age().clamp(SHORTEST_PAUSE, LONGEST_PAUSE))
    }

    /// Returns true if enough attempts have failed, for long enough, to assume damage.
    pub(crate) fn is_permanent(&self) -> bool {
        self.attempts >= FEWEST_ATTEMPTS && self.age() >= PERMANENT_AFTER
    }

    /// Forgets failures if there has been none for ten minutes.
    pub(crate) fn forgive(&mut self, now: Time) {
        if now.since(self.last) >= FORGIVEN_AFTER {
            *self = Self::default();
        }
    }

    fn after(&self, pause: Duration) -> Time {
        if self.attempts == 0 {
            Time::default()
        } else {
            self.last.after(pause)
        }
    }

    fn age(&self) -> Duration {
        self.last.since(self.first)
    }
}

/// Fits `FEWEST_ATTEMPTS` well into `PERMANENT_AFTER`. Ten times as long would delay both the
/// recovery from a transient error and the detection of damage.
const SHORTEST_PAUSE: Duration = Duration::from_millis(500);
/// Keeps a broken disk from causing constant restarts, yet a repair is noticed within a minute.
const LONGEST_PAUSE: Duration = Duration::from_secs(60);
/// Attempts that must have failed before a failure counts as permanent.
const FEWEST_ATTEMPTS: u32 = 5;
/// Far above `LONGEST_PAUSE`, or the pause itself would reset the backoff. If it were much longer,
/// unrelated transient errors would add up to a permanent one.
const FORGIVEN_AFTER: Duration = Duration::from_secs(600);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Backoff, Time};

    fn at(ms: u64) -> Time {
        Time::at(Duration::from_millis(ms))
    }

    /// Returns the times of attempts in milliseconds, when each attempt is made as soon as allowed.
    fn attempts(next: impl Fn(&Backoff) -> Time) -> Vec<u64> {
        let mut backoff = Backoff::default();
        let mut attempts = Vec::new();
        for ms in (0..300_000).step_by(500) {
            if at(ms) >= next(&backoff) {
                backoff.count(at(ms));
                attempts.push(ms);
            }
        }
        attempts
    }

    #[test]
    fn a_failure_is_permanent_after_ten_seconds_however_many_attempts_fail() {
        let mut backoff = Backoff::default();
        for ms in (7_000..17_000).step_by(20) {
            backoff.count(at(ms));
            assert!(!backoff.is_permanent(), "after {ms} ms");
        }
        backoff.count(at(17_000));
        assert!(backoff.is_permanent());
    }

    #[test]
    fn time_without_attempts_makes_no_failure_permanent() {
        let mut backoff = Backoff::default();
        backoff.count(at(0));
        // The process was suspended in between.
        backoff.count(at(60_000));
        assert!(!backoff.is_permanent());
    }

    #[test]
    fn a_disk_that_hangs_before_each_failure_is_tried_five_times() {
        let mut backoff = Backoff::default();
        for ms in [0, 30_000, 60_000, 90_000, 120_000] {
            assert!(!backoff.is_permanent());
            backoff.count(at(ms));
        }
        assert!(backoff.is_permanent());
    }

    #[test]
    fn reads_are_retried_more_and_more_rarely_and_once_a_minute_for_ever() {
        let attempts = attempts(Backoff::next_read).into_iter();
        let later = attempts.skip_while(|ms| *ms < 10_000);
        let expected = [10_000, 20_000, 40_000, 80_000, 140_000, 200_000, 260_000];
        assert!(later.eq(expected));
    }

    #[test]
    fn a_vnode_restarts_ten_times_in_two_minutes_at_most() {
        let restarts = attempts(Backoff::next_restart);
        let expected = [0, 500, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 64_000];
        assert_eq!(restarts[..9], expected);
        assert_eq!(restarts[9..], [124_000, 184_000, 244_000]);
    }

    #[test]
    fn failures_are_forgiven_after_ten_minutes_without_one() {
        let mut backoff = Backoff::default();
        for ms in [0, 1_000, 2_000] {
            backoff.count(at(ms));
        }
        backoff.forgive(at(601_000));
        assert!(backoff.next_restart() > at(2_000));
        backoff.forgive(at(602_000));
        assert_eq!(backoff, Backoff::default());
    }
}
