//! The clocks of the node. No other file reads them; state machines get a [`Moment`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use rustix::time::{ClockId, clock_gettime};

use protocol::time::{Moment, Time};
use protocol::vnode_manager::Certainty;

/// A monotonic clock that starts at zero. Copies share the start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Steady {
    start: Instant,
}

impl Steady {
    /// Starts the clock.
    pub(crate) fn start() -> Self {
        Self {
            start: Instant::now(),
        }
    }

    /// The time since the start.
    pub(crate) fn time(self) -> Time {
        Time::at(self.start.elapsed())
    }
}

/// The steady clock and the corrected wall clock of one node. Clones share both.
#[derive(Clone, Debug)]
pub struct Clock {
    steady: Steady,
    /// The corrected wall clock at the start of the steady clock, in milliseconds. Only a
    /// correction reads the wall clock again. So a change of the system's clock has no effect until
    /// it has been compared with the other nodes.
    began_ms: Arc<AtomicI64>,
    confirmation: Arc<Confirmation>,
}

/// How far the corrected wall clock can be relied on.
#[derive(Debug)]
struct Confirmation {
    /// The millisecond of the steady clock since which the wall clock has had the agreed time.
    /// `u64::MAX` while there is no agreement.
    agreed_from_ms: AtomicU64,
    is_alone: AtomicBool,
}

impl Clock {
    /// Starts the clocks of a node.
    pub fn start() -> Self {
        let clock = Self {
            steady: Steady::start(),
            began_ms: Arc::default(),
            confirmation: Arc::new(Confirmation {
                agreed_from_ms: AtomicU64::new(u64::MAX),
                is_alone: AtomicBool::new(false),
            }),
        };
        clock.correct(clock.own(), 0);
        clock
    }

    /// Both clocks, the wall clock corrected.
    pub(crate) fn now(&self) -> Moment {
        let time = self.time();
        let began_ms = self.began_ms.load(Ordering::Relaxed);
        let wall_ms = milliseconds(time).saturating_add_signed(began_ms);
        Moment { time, wall_ms }
    }

    /// Corrects the wall clock: at the moment `own`, read by [`Clock::own`], it was `ahead_ms`
    /// ahead.
    pub(crate) fn correct(&self, own: Moment, ahead_ms: i64) {
        let right = i64::try_from(own.wall_ms)
            .unwrap_or(i64::MAX)
            .saturating_sub(ahead_ms);
        let passed = i64::try_from(milliseconds(own.time)).unwrap_or(i64::MAX);
        self.began_ms
            .store(right.saturating_sub(passed), Ordering::Relaxed);
    }

    /// Sets how far the wall clock can be relied on, after it was corrected.
    pub(crate) fn confirm(&self, certainty: Certainty) {
        let Confirmation {
            agreed_from_ms,
            is_alone,
        } = &*self.confirmation;
        is_alone.store(certainty == Certainty::Alone, Ordering::Relaxed);
        if certainty != Certainty::Agreed {
            agreed_from_ms.store(u64::MAX, Ordering::Relaxed);
        } else if agreed_from_ms.load(Ordering::Relaxed) == u64::MAX {
            agreed_from_ms.store(milliseconds(self.time()) + 1, Ordering::Release);
        }
    }

    /// Returns how far the wall clock could be relied on when it was read at this time.
    pub(crate) fn certainty_at(&self, time: Time) -> Certainty {
        if self.confirmation.agreed_from_ms.load(Ordering::Acquire) <= milliseconds(time) {
            Certainty::Agreed
        } else if self.confirmation.is_alone.load(Ordering::Relaxed) {
            Certainty::Alone
        } else {
            Certainty::Unknown
        }
    }

    /// Both clocks, the wall clock uncorrected.
    pub(crate) fn own(&self) -> Moment {
        // A wall clock before 1970 is useless.
        let wall = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let wall_ms = u64::try_from(wall.as_millis()).unwrap_or(u64::MAX);
        Moment {
            time: self.time(),
            wall_ms,
        }
    }

    /// The uncorrected wall clock at an earlier time, since the Unix epoch and not rounded.
    pub(crate) fn wall_at(&self, time: Time) -> Duration {
        let wall = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        wall.saturating_sub(self.time().since(time))
    }

    /// The steady clock.
    pub(crate) fn time(&self) -> Time {
        self.steady.time()
    }

    /// The duration until `time`; zero if it has passed.
    pub(crate) fn until(&self, time: Time) -> Duration {
        time.since(self.time())
    }

    /// Waits until `time`, or forever if there is none.
    pub(crate) async fn sleep_until(&self, time: Option<Time>) {
        match time {
            Some(time) => {
                let instant = self.steady.start + time.since_start();
                tokio::time::sleep_until(tokio::time::Instant::from_std(instant)).await;
            }
            None => std::future::pending().await,
        }
    }
}

/// The processor time that the calling thread has used.
pub(crate) fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}

fn milliseconds(time: Time) -> u64 {
    u64::try_from(time.since_start().as_millis()).unwrap_or(u64::MAX)
}
