//! The wait of one request for its nodes: when to ping them, and when to give them up.

use std::time::Duration;

use super::EARLIEST_WRITE_HEDGE;
use super::liveness::{LONGEST_QUIET, Liveness, TIMER_DELAY};
use ring::NodeId;

/// Watches the nodes that a request waits for.
#[derive(Debug)]
pub struct SilenceTimer {
    begun: Duration,
    patience: Duration,
    /// No node is given up before this time, even if it is already silent.
    earliest: Duration,
    due: Duration,
}

impl SilenceTimer {
    /// Watches a wait that has begun at `begun`, and gives silent nodes this `patience`.
    #[must_use]
    pub fn new(begun: Duration, patience: Duration) -> Self {
        Self {
            begun,
            patience,
            earliest: begun.saturating_add(EARLIEST_WRITE_HEDGE),
            due: begun.saturating_add(SHORTEST_QUIET),
        }
    }

    /// Returns when to call [`Self::handle_timeout`]. From its first call on, the driver also calls
    /// it whenever the [`Liveness`] has news.
    #[must_use]
    pub fn poll_timeout(&self) -> Duration {
        self.due
    }

    /// Pings those of the nodes that have been quiet. Returns whether all of them are given up.
    pub fn handle_timeout(
        &mut self,
        now: Duration,
        nodes: &[NodeId],
        liveness: &mut Liveness,
    ) -> bool {
        if now > self.due.saturating_add(TIMER_DELAY) {
            self.earliest = now.saturating_add(EARLIEST_WRITE_HEDGE);
        }
        self.due = Duration::MAX;
        let mut are_given_up = true;
        for &node in nodes {
            let heard = liveness.heard(node).unwrap_or_default().max(self.begun);
            let mut due = self.next_ping(heard);
            if due <= now {
                liveness.ping(node);
                due = self.next_ping(now);
            }
            let given_up_at = liveness.given_up_at(node, self.patience);
            let given_up_at = given_up_at.map_or(Duration::MAX, |at| at.max(self.earliest));
            if now < given_up_at {
                are_given_up = false;
                due = due.min(given_up_at);
            }
            self.due = self.due.min(due);
        }
        are_given_up
    }

    /// The pauses double, so that a long wait costs few pings.
    fn next_ping(&self, after: Duration) -> Duration {
        let waited = after.saturating_sub(self.begun);
        after.saturating_add(waited.clamp(SHORTEST_QUIET, LONGEST_QUIET))
    }
}

/// How long a request hears nothing before its node is pinged. Most are answered by then, so a
/// healthy cluster gets hardly any pings.
const SHORTEST_QUIET: Duration = Duration::from_millis(20);
