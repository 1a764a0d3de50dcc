//! Repeats an operation for as long as a cluster may need to recover. Each attempt has its own
//! retries and timeout; this is for tools that would rather wait than stop, such as an import.

use std::time::Duration;

use crate::clock::Clock;
use crate::error::Error;
use wire::Outcome;

/// Decides whether and when a tool repeats one operation.
///
/// ```no_run
/// # async fn run(users: starling::Bucket) -> Result<starling::Read, starling::Error> {
/// let mut retries = starling::OuterRetries::start();
/// loop {
///     match users.get("ada").await {
///         Err(error) => retries.wait(error).await?,
///         read => return read,
///     }
/// }
/// # }
/// ```
#[derive(Debug)]
pub struct OuterRetries {
    clock: Clock,
    /// How long before the start an earlier run may have sent the operation.
    tried_before: Duration,
    may_be_applied: bool,
}

impl OuterRetries {
    /// How long an operation is repeated.
    pub const LIMIT: Duration = Duration::from_secs(60);

    /// Starts the time of an operation.
    pub fn start() -> Self {
        Self::resume(Duration::ZERO)
    }

    /// Continues the retries of a write that an earlier run may have sent `tried_before` ago.
    pub fn resume(tried_before: Duration) -> Self {
        Self {
            clock: Clock::new(),
            tried_before,
            may_be_applied: !tried_before.is_zero(),
        }
    }

    /// Returns the next attempt's `tried_before`: the time since the first attempt, or zero if no
    /// attempt was applied.
    pub fn age(&self) -> Duration {
        if self.may_be_applied {
            self.tried_before + self.clock.now()
        } else {
            Duration::ZERO
        }
    }

    /// Waits for the time of the next attempt.
    ///
    /// # Errors
    /// The given error, if it is not [transient](Error::is_transient) or the time is over.
    pub async fn wait(&mut self, error: Error) -> Result<(), Error> {
        if !error.is_transient() || self.clock.now() >= Self::LIMIT {
            return Err(error);
        }
        self.may_be_applied |= error.outcome() != Outcome::NotApplied;
        tokio::time::sleep(error.retry_after().unwrap_or(PAUSE)).await;
        Ok(())
    }
}

const PAUSE: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use super::{Duration, Error, OuterRetries, PAUSE};
    use crate::ErrorKind;

    /// Returns how often an operation is repeated that always fails.
    async fn repetitions(kind: ErrorKind) -> u32 {
        let mut retries = OuterRetries::start();
        let mut count = 0;
        while retries.wait(Error::local(kind, "it failed")).await.is_ok() {
            assert_eq!(retries.age(), Duration::ZERO, "nothing was applied");
            count += 1;
        }
        count
    }

    #[tokio::test(start_paused = true)]
    async fn only_transient_errors_are_repeated_and_not_for_ever() {
        for kind in [
            ErrorKind::Unavailable,
            ErrorKind::Storage,
            ErrorKind::NotInitialised,
        ] {
            assert_eq!(
                PAUSE * repetitions(kind).await,
                OuterRetries::LIMIT,
                "{kind}"
            );
        }
        for kind in [ErrorKind::Denied, ErrorKind::DiskFull, ErrorKind::TooLarge] {
            assert_eq!(repetitions(kind).await, 0, "{kind}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_write_that_may_be_applied_has_the_age_of_its_first_attempt() {
        let before = Duration::from_secs(7);
        let mut retries = OuterRetries::resume(before);
        let error = Error::local(ErrorKind::Unavailable, "it failed");
        retries.wait(error).await.unwrap();
        assert_eq!(retries.age(), before + PAUSE);
    }
}
