//! Limits a rate, by the generic cell rate algorithm (ITU-T I.371): each use costs time, and the
//! user may be in debt by a bounded amount.

use std::time::Duration;

use common::time::Time;

/// How far a user is ahead of its rate.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Meter {
    /// When everything so far is paid for.
    paid_at: Time,
}

impl Meter {
    /// Returns how long it takes until the debt is at most `allowed`.
    pub(crate) fn wait(self, now: Time, allowed: Duration) -> Duration {
        self.paid_at.since(now.after(allowed))
    }

    pub(crate) fn is_in_debt(self, now: Time) -> bool {
        now < self.paid_at
    }

    pub(crate) fn charge(&mut self, now: Time, cost: Duration) {
        self.paid_at = self.paid_at.max(now).after(cost);
    }
}
