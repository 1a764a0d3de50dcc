//! The only module that reads a clock or draws random numbers. Everything that makes decisions gets
//! both as arguments. An instant is a [`Duration`] since the client started.

use std::time::{Duration, SystemTime};

use tokio::time::Instant;

/// A monotonic clock that starts at zero.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    start: Instant,
}

impl Clock {
    pub(crate) fn new() -> Self {
        Self {
            start: Instant::now(),
        }
    }

    pub(crate) fn now(&self) -> Duration {
        self.start.elapsed()
    }

    /// Returns a reading of a clock that also runs while the machine is suspended, where there is
    /// one. It has another zero than [`Clock::now`].
    #[cfg_attr(
        any(target_os = "linux", target_os = "macos"),
        expect(clippy::unused_self, reason = "other systems need it")
    )]
    pub(crate) fn uptime(&self) -> Duration {
        #[cfg(any(target_os = "linux", target_os = "macos"))]
        return Duration::try_from(rustix::time::clock_gettime(UPTIME)).unwrap_or(Duration::MAX);
        #[cfg(not(any(target_os = "linux", target_os = "macos")))]
        return self.now();
    }

    pub(crate) async fn sleep_until(&self, at: Duration) {
        match self.start.checked_add(at) {
            Some(instant) => tokio::time::sleep_until(instant).await,
            // An instant that overflows the clock is never reached.
            None => std::future::pending().await,
        }
    }
}

/// The end of an operation that takes several requests.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Deadline {
    pub(crate) clock: Clock,
    pub(crate) at: Duration,
}

impl Deadline {
    pub(crate) fn after(clock: Clock, timeout: Duration) -> Self {
        let at = clock.now().saturating_add(timeout);
        Self { clock, at }
    }

    pub(crate) fn left(self) -> Duration {
        self.at.saturating_sub(self.clock.now())
    }
}

/// Returns the time of day. Only the expiry of mirrored keys depends on it.
pub(crate) fn wall() -> SystemTime {
    SystemTime::now()
}

/// Returns a number in `0.0..1.0`, for jitter.
pub(crate) fn random_fraction() -> f64 {
    fastrand::f64()
}

/// Returns a number below `bound`, or 0 if `bound` is 0.
pub(crate) fn random_below(bound: usize) -> usize {
    fastrand::usize(..bound.max(1))
}

/// Returns 128 random bits that no other client has, for operation ids.
pub(crate) fn random_client_id() -> Result<(u64, u64), getrandom::Error> {
    Ok((getrandom::u64()?, getrandom::u64()?))
}

#[cfg(target_os = "linux")]
const UPTIME: rustix::time::ClockId = rustix::time::ClockId::Boottime;
/// On macOS this clock runs during sleep. [`Instant`] reads `CLOCK_UPTIME_RAW`, which stops.
#[cfg(target_os = "macos")]
const UPTIME: rustix::time::ClockId = rustix::time::ClockId::Monotonic;
