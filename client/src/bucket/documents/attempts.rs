//! What is known about the failed attempts of a save. All resent copies of the save share it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::error::Error;
use crate::lock::lock;
use wire::Outcome;

/// When the first call of a save began that may have been applied.
#[derive(Clone, Default)]
pub(super) struct Attempts(Arc<Mutex<Option<Duration>>>);

impl Attempts {
    /// Records the failure of the call that began at `began`, and returns its error with the
    /// outcome of all calls.
    pub(super) fn handle_failure(&self, error: Error, began: Duration) -> Error {
        let mut first_try = lock(&self.0);
        if error.outcome() != Outcome::NotApplied {
            first_try.get_or_insert(began);
            error
        } else if first_try.is_none() || error.is_final() {
            error
        } else {
            // This call was never sent, which says nothing about the earlier one.
            error.with(|details| details.outcome = Outcome::MaybeApplied)
        }
    }

    pub(super) fn first_try(&self) -> Option<Duration> {
        *lock(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::{Attempts, Duration, Error, Outcome};
    use crate::error::ErrorKind;

    #[test]
    fn a_resend_stays_in_doubt_until_a_refusal_is_final() {
        let attempts = Attempts::default();
        let fail = |error| attempts.handle_failure(error, Duration::ZERO).outcome();
        let error = |kind| Error::local(kind, "failed");
        fail(error(ErrorKind::Timeout).with(|it| it.outcome = Outcome::MaybeApplied));
        assert_eq!(fail(error(ErrorKind::Overloaded)), Outcome::MaybeApplied);
        let refusal = error(ErrorKind::NotCurrent).with_finality(true);
        assert_eq!(fail(refusal), Outcome::NotApplied);
    }
}
