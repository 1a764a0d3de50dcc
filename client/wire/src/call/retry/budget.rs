//! The retry budget. Retries are limited to a tenth of all requests, so that they do not overload a
//! cluster that is already in trouble.

use std::time::Duration;

/// A token bucket. Each call adds a tenth of a retry, and each paid retry takes one.
///
/// A client that sends little has 10 retries, which refill at one a second. A client that
/// sends much can save up to 1,000 for the moment when a node fails. When the budget is
/// empty, calls fail with their first error instead of being retried.
#[derive(Debug)]
pub struct Budget {
    /// In tenths of a retry.
    tenths: u32,
    refilled: Duration,
}

impl Budget {
    /// Creates a budget with its minimum.
    #[must_use]
    pub fn new(now: Duration) -> Self {
        Self {
            tenths: MINIMUM * RETRY,
            refilled: now,
        }
    }

    /// Counts a call.
    pub(in crate::call) fn handle_call(&mut self) {
        self.tenths = self.tenths.saturating_add(1).min(SAVINGS * RETRY);
    }

    /// Takes one retry. Returns `false` if there is none.
    pub(in crate::call) fn take(&mut self, now: Duration) -> bool {
        self.refill(now);
        match self.tenths.checked_sub(RETRY) {
            Some(rest) => {
                self.tenths = rest;
                true
            }
            None => false,
        }
    }

    fn refill(&mut self, now: Duration) {
        let passed = now.saturating_sub(self.refilled).as_secs();
        if passed > 0 {
            self.refilled = now;
            let back = u32::try_from(passed)
                .unwrap_or(u32::MAX)
                .saturating_mul(RETRY);
            let refilled = self.tenths.saturating_add(back).min(MINIMUM * RETRY);
            self.tenths = self.tenths.max(refilled);
        }
    }
}

/// One retry, in tenths.
const RETRY: u32 = 10;
/// The retries that refill with time.
const MINIMUM: u32 = 10;
/// The most retries that a client can save.
const SAVINGS: u32 = 1_000;

#[cfg(test)]
mod tests {
    use super::{Budget, Duration, MINIMUM};

    fn drain(budget: &mut Budget, now: Duration) -> u32 {
        (0..).take_while(|_| budget.take(now)).map(|_| 1).sum()
    }

    #[test]
    fn a_tenth_of_the_calls_may_be_retried() {
        let mut budget = Budget::new(Duration::ZERO);
        assert_eq!(drain(&mut budget, Duration::ZERO), MINIMUM);
        (0..200).for_each(|_| budget.handle_call());
        assert_eq!(drain(&mut budget, Duration::ZERO), 20);
    }

    #[test]
    fn the_budget_refills_with_time_up_to_its_minimum() {
        let mut budget = Budget::new(Duration::ZERO);
        drain(&mut budget, Duration::ZERO);
        assert_eq!(drain(&mut budget, Duration::from_secs(3)), 3);
        assert_eq!(drain(&mut budget, Duration::from_secs(1_000_000)), MINIMUM);
    }

    #[test]
    fn savings_are_limited_and_kept() {
        let mut budget = Budget::new(Duration::ZERO);
        (0..1_000_000).for_each(|_| budget.handle_call());
        assert_eq!(drain(&mut budget, Duration::from_secs(60)), 1_000);
    }
}
