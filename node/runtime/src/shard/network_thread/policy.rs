//! Decides whether the network thread commits inline.
//!
//! It stops doing so when it needs most of a core, because two threads then get more done, and when
//! most commits are slow, because reads would wait for them.

use std::time::Duration;

use protocol::time::Time;

/// The decision, and what was observed since it was made.
#[derive(Debug)]
pub(super) struct Policy {
    is_inline: bool,
    since: Time,
    /// The processor time of the network thread at `since`.
    cpu_time: Duration,
    quick_commits: u32,
    slow_commits: u32,
}

impl Policy {
    /// Begins with inline commits.
    pub(super) fn new(now: Time, cpu_time: Duration) -> Self {
        Self {
            is_inline: true,
            since: now,
            cpu_time,
            quick_commits: 0,
            slow_commits: 0,
        }
    }

    pub(super) fn is_inline(&self) -> bool {
        self.is_inline
    }

    /// Notes how long an inline commit took.
    pub(super) fn handle_commit(&mut self, took: Duration) {
        if took < SLOW {
            self.quick_commits += 1;
        } else {
            self.slow_commits += 1;
        }
    }

    /// Returns when to call [`Policy::review`]. `None` if the review can wait for the next commit.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        (!self.is_inline).then(|| self.since.after(HANDED_OVER_FOR))
    }

    /// Decides again, if it is time. `cpu_time` reads the processor time of the network thread.
    pub(super) fn review(&mut self, now: Time, cpu_time: impl FnOnce() -> Duration) {
        // The committer thread takes over about half of the work, hence the lower limit.
        let (period, most_percent) = if self.is_inline {
            (INLINE_FOR, 80)
        } else {
            (HANDED_OVER_FOR, 40)
        };
        let passed = now.since(self.since);
        if passed < period {
            return;
        }
        let cpu_time = cpu_time();
        let has_time = cpu_time.saturating_sub(self.cpu_time) * 100 < passed * most_percent;
        *self = Self {
            is_inline: has_time && self.slow_commits <= self.quick_commits,
            ..Self::new(now, cpu_time)
        };
    }
}

/// Compared with a commit this long, waking another thread is cheap.
const SLOW: Duration = Duration::from_millis(2);
/// How long a decision for inline commits stands.
const INLINE_FOR: Duration = Duration::from_millis(250);
/// How long a decision for the committer thread stands.
const HANDED_OVER_FOR: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::{Duration, Policy, Time};

    fn is_inline_at(policy: &mut Policy, now_ms: u64, cpu_ms: u64) -> bool {
        let [now, cpu_time] = [now_ms, cpu_ms].map(Duration::from_millis);
        policy.review(Time::at(now), || cpu_time);
        policy.is_inline()
    }

    #[test]
    fn a_busy_thread_hands_commits_over_until_it_has_time_for_them() {
        let mut policy = Policy::new(Time::default(), Duration::ZERO);
        assert!(is_inline_at(&mut policy, 1_000, 700));
        assert_eq!(policy.poll_timeout(), None);
        assert!(!is_inline_at(&mut policy, 2_000, 1_600));
        assert_eq!(
            policy.poll_timeout(),
            Some(Time::at(Duration::from_secs(4)))
        );
        assert!(!is_inline_at(&mut policy, 4_000, 2_600));
        assert!(is_inline_at(&mut policy, 6_000, 3_000));
    }

    #[test]
    fn a_slow_disk_ends_inline_commits_and_one_slow_commit_does_not() {
        let mut policy = Policy::new(Time::default(), Duration::ZERO);
        for took_ms in [0, 50, 0] {
            policy.handle_commit(Duration::from_millis(took_ms));
        }
        assert!(is_inline_at(&mut policy, 1_000, 0));
        for took_ms in [5, 5, 0] {
            policy.handle_commit(Duration::from_millis(took_ms));
        }
        assert!(!is_inline_at(&mut policy, 2_000, 0));
        assert!(!is_inline_at(&mut policy, 3_000, 0));
        assert!(is_inline_at(&mut policy, 4_000, 0));
    }
}
