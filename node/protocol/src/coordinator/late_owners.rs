//! Retries replication to owners that refused a write for a transient reason.
//!
//! During a ring change, a new owner may not know the newest layout yet, or may lack the increments
//! that a write builds on. The coordinator asks again after a pause. The owner then pulls the
//! missing events from this node and acknowledges the write.
//!
//! The increments of a busy counter can also arrive out of order. The client could retry such a
//! write, but might then see a later state. So writes that return the new value use this mechanism
//! too.

use std::time::Duration;

use common::time::Time;
use ring::NodeId;

/// The owners that are asked again.
#[derive(Debug, Default)]
pub(crate) struct LateOwners {
    waiting: Vec<NodeId>,
    ask_at: Option<Time>,
    asked: u32,
}

impl LateOwners {
    /// Schedules a retry for `owner`. Returns false if all rounds are used up.
    pub(super) fn add(&mut self, now: Time, owner: NodeId) -> bool {
        if self.asked >= MOST_ROUNDS {
            return false;
        }
        self.waiting.push(owner);
        let pause = FIRST_PAUSE.saturating_mul(1 << self.asked.min(7));
        self.ask_at.get_or_insert_with(|| now.after(pause));
        true
    }

    /// Takes the owners to retry, once the pause is over.
    pub(super) fn take_due(&mut self, now: Time) -> Option<Vec<NodeId>> {
        self.ask_at.take_if(|at| *at <= now)?;
        debug_assert!(
            !self.waiting.is_empty(),
            "the timer runs only while owners wait"
        );
        debug_assert!(self.asked < MOST_ROUNDS, "retries are bounded");
        self.asked += 1;
        Some(std::mem::take(&mut self.waiting))
    }

    /// Returns when to ask next.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.ask_at
    }
}

/// The pause before the first round. Doubles with each round, up to seven times.
const FIRST_PAUSE: Duration = Duration::from_millis(3);
const MOST_ROUNDS: u32 = 14;

#[cfg(test)]
mod tests {
    use super::{Duration, LateOwners, MOST_ROUNDS, NodeId, Time};

    fn at(ms: u64) -> Time {
        Time::at(Duration::from_millis(ms))
    }

    #[test]
    fn a_late_owner_is_asked_again_a_limited_number_of_times() {
        let mut late = LateOwners::default();
        let mut now = at(0);
        let mut rounds = 0;
        while late.add(now, NodeId(4)) {
            assert_eq!(late.take_due(now), None, "not at once");
            now = late.poll_timeout().expect("it is asked later");
            assert_eq!(late.take_due(now), Some(vec![NodeId(4)]));
            rounds += 1;
        }
        assert_eq!((rounds, late.poll_timeout()), (MOST_ROUNDS, None));
    }
}
