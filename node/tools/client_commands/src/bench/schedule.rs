//! Decides when operations start: whenever a worker is free, or at a fixed rate.
//!
//! At a fixed rate, operation i is due i / rate seconds after the start, whether earlier ones have
//! finished or not, as with users who do not wait for each other. If all workers are busy at that
//! time, the delay counts as latency, because the cluster caused it. A closed loop hides such
//! delays (Tene, *How NOT to Measure Latency*, "coordinated omission").
//!
//! Operations that still wait for a worker at the end of the duration are dropped, and reported as
//! missed. Otherwise a slow or absent cluster would prolong the benchmark without limit.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use views::clock::Stopwatch;

/// Hands out operations with their start times.
#[derive(Debug)]
pub(super) struct Schedule {
    /// Operations per second; `None` for as many as the workers can run.
    rate: Option<u32>,
    stop_after: StopAfter,
    watch: Stopwatch,
    started: AtomicU64,
}

/// When to stop.
#[derive(Debug, Clone, Copy)]
pub(super) enum StopAfter {
    Elapsed(Duration),
    Count(u64),
}

/// An operation that was handed out to a worker.
#[derive(Debug, Clone, Copy)]
pub(super) struct ScheduledOperation {
    /// When it should start, since the start of the benchmark.
    pub(super) due: Duration,
}

impl Schedule {
    pub(super) fn new(rate: Option<u32>, stop_after: StopAfter) -> Self {
        Self {
            rate,
            stop_after,
            watch: Stopwatch::start(),
            started: AtomicU64::new(0),
        }
    }

    /// Hands out the next operation, or `None` at the end.
    pub(super) fn next(&self) -> Option<ScheduledOperation> {
        let number = self.started.fetch_add(1, Ordering::Relaxed);
        let due = self
            .rate
            .map_or_else(|| self.watch.elapsed(), |rate| due(number, rate));
        let is_wanted = match self.stop_after {
            StopAfter::Elapsed(end) => {
                due < end && self.watch.elapsed() < end.saturating_add(LATE_START)
            }
            StopAfter::Count(count) => number < count,
        };
        is_wanted.then_some(ScheduledOperation { due })
    }

    /// Returns how long an operation may still take, if there is a rate and a duration.
    pub(super) fn time_left(&self) -> Option<Duration> {
        let (Some(_), StopAfter::Elapsed(end)) = (self.rate, self.stop_after) else {
            return None;
        };
        Some(
            end.saturating_add(LATE_ANSWER)
                .saturating_sub(self.watch.elapsed()),
        )
    }

    /// Returns how many operations were due until now, beyond the `done` ones.
    pub(super) fn missed(&self, done: u64) -> u64 {
        let (Some(rate), StopAfter::Elapsed(end)) = (self.rate, self.stop_after) else {
            return 0;
        };
        let due = self.watch.elapsed().min(end).as_nanos() * u128::from(rate) / 1_000_000_000;
        u64::try_from(due).unwrap_or(u64::MAX).saturating_sub(done)
    }

    /// Returns the time until an operation is due, or zero if it is overdue.
    pub(super) fn time_until(&self, operation: ScheduledOperation) -> Duration {
        operation.due.saturating_sub(self.watch.elapsed())
    }

    /// Returns how long an operation is overdue. Without a rate, none ever is.
    pub(super) fn overdue(&self, operation: ScheduledOperation) -> Duration {
        match self.rate {
            Some(_) => self.watch.elapsed().saturating_sub(operation.due),
            None => Duration::ZERO,
        }
    }
}

fn due(number: u64, rate: u32) -> Duration {
    let nanos = u128::from(number) * 1_000_000_000 / u128::from(rate.max(1));
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

/// An operation that was due just before the end may start this long after it.
const LATE_START: Duration = Duration::from_millis(100);
/// Operations that have no answer this long after the end count as failed.
const LATE_ANSWER: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{Schedule, StopAfter, due};

    #[test]
    fn operations_are_due_at_equal_intervals() {
        assert_eq!(due(0, 2_000), Duration::ZERO);
        assert_eq!(due(1, 2_000), Duration::from_micros(500));
        assert_eq!(due(2_000_000, 2_000), Duration::from_secs(1_000));
    }

    #[test]
    fn without_a_rate_operations_are_due_at_once_and_never_overdue() {
        let schedule = Schedule::new(None, StopAfter::Count(2));
        let operations: Vec<_> = std::iter::from_fn(|| schedule.next()).collect();
        assert_eq!(operations.len(), 2);
        assert_eq!(schedule.time_until(operations[0]), Duration::ZERO);
        assert_eq!(schedule.overdue(operations[0]), Duration::ZERO);
    }
}
