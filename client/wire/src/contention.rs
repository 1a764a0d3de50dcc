//! The pauses of a read-modify-write whose write has lost against another.
//!
//! A plain exponential back-off starves: the writer that has lost most often tries least often,
//! while the winner begins its next call at once. So the pauses grow at first, which thins out the
//! crowd, and shrink again towards the deadline, which lets the oldest calls win.

use std::time::Duration;

/// The conflicts of one read-modify-write.
#[derive(Debug, Clone, Copy)]
pub struct Contention {
    timeout: Duration,
    conflicts: u32,
}

impl Contention {
    /// Begins a call that has this much time for all rounds.
    #[must_use]
    pub fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            conflicts: 0,
        }
    }

    /// Returns the number of rounds that have ended in a conflict.
    #[must_use]
    pub fn conflicts(&self) -> u32 {
        self.conflicts
    }

    /// Counts a conflict, and returns the pause before the next round. `round` is the time that the
    /// last round took, and `fraction` a random number in `0.0..1.0`.
    ///
    /// Returns `None` if the deadline might cut off another round, whose outcome would be unknown.
    pub fn pause(&mut self, round: Duration, left: Duration, fraction: f64) -> Option<Duration> {
        self.conflicts = self.conflicts.saturating_add(1);
        let round = round.max(SHORTEST_ROUND);
        let grown = round.saturating_mul(8_u32.saturating_pow(self.conflicts));
        let for_crowd = round
            .saturating_mul(CROWD)
            .clamp(SHORT_PAUSE, LONGEST_PAUSE);
        let longest = for_crowd.min(self.timeout.mul_f64(0.3));
        let pause = grown.min(longest.mul_f64(self.patience(left)));
        let pause = pause.mul_f64(fraction);
        let needed = round.saturating_mul(2).min(LONGEST_LAST_ROUND);
        (pause.saturating_add(needed) < left).then_some(pause)
    }

    /// Returns 1 at the start of a call, and nearly 0 in its last third.
    fn patience(&self, left: Duration) -> f64 {
        left.div_duration_f64(self.timeout).min(1.0).powi(4)
    }
}

/// Keeps the pauses of a very quick round above the resolution of timers.
const SHORTEST_ROUND: Duration = Duration::from_millis(2);
/// The most time that is kept for a last round. A slower round has probably waited for a dead node,
/// and says nothing about the next.
const LONGEST_LAST_ROUND: Duration = Duration::from_millis(200);
/// Pauses grow to this many rounds, so that as many writers leave the key free for most rounds.
const CROWD: u32 = 32;
/// The bounds of that pause.
const SHORT_PAUSE: Duration = Duration::from_millis(200);
const LONGEST_PAUSE: Duration = Duration::from_millis(1_500);

#[cfg(test)]
mod tests {
    use super::{Contention, Duration};

    const ROUND: Duration = Duration::from_millis(10);
    const TIMEOUT: Duration = Duration::from_secs(5);

    #[test]
    fn pauses_grow_and_then_shrink_until_no_round_fits() {
        let (mut contention, mut left) = (Contention::new(TIMEOUT), TIMEOUT);
        let mut pauses = Vec::new();
        while let Some(pause) = contention.pause(ROUND, left, 0.5) {
            pauses.push(pause);
            left -= pause + ROUND;
        }
        assert!(pauses[0] < pauses[1]);
        assert!(pauses[10] > pauses[50] && pauses.len() > 200, "{pauses:?}");
        assert!(left >= ROUND && left <= 3 * ROUND, "{left:?}");
    }

    #[test]
    fn a_round_that_has_waited_for_a_dead_node_is_not_the_last() {
        let (round, left) = (Duration::from_secs(3), Duration::from_secs(2));
        assert!(Contention::new(TIMEOUT).pause(round, left, 0.9).is_some());
    }

    #[test]
    fn a_call_without_time_has_no_next_round() {
        let pause = Contention::new(Duration::ZERO).pause(ROUND, Duration::ZERO, 0.5);
        assert_eq!(pause, None);
    }
}
