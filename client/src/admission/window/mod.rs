//! How many calls may be in flight at a node at the same time.
//!
//! A node with more calls than it can process delays all of them and refuses the rest. So a client
//! with many calls lets them wait in the client instead. It finds the right number by additive
//! increase and multiplicative decrease, which gives the clients of a node equal shares (Chiu and
//! Jain, "Analysis of the Increase and Decrease Algorithms for Congestion Avoidance in Computer
//! Networks", 1989).
//!
//! ```text
//!   a round ends after as many answers as the window holds calls
//!
//!     a call was refused          halve the window at once, and leave it at the end of the round
//!     the answers were slow       a tenth less, but at least SLOW_MIN
//!     the answers were very slow  half, but at least VERY_SLOW_MIN
//!     the window was full         add its square root; double it until the first slow answer
//! ```

#[cfg(test)]
mod tests;

use std::time::Duration;

/// The limit of calls in flight at one node.
#[derive(Debug)]
pub(super) struct CallWindow {
    size: usize,
    round: Round,
    /// Whether no answer was slow and no call refused so far.
    is_growing_fast: bool,
}

/// The answers since the window last changed.
#[derive(Debug, Default)]
struct Round {
    answers: usize,
    /// How many answers have a meaningful duration, and the sum of these durations.
    measured: u32,
    took: Duration,
    was_full: bool,
    /// After a refusal: the number of answers that still belong to calls sent before it.
    sent_before_refusal: Option<usize>,
}

impl CallWindow {
    pub(super) fn new() -> Self {
        Self {
            size: SLOW_MIN,
            round: Round::default(),
            is_growing_fast: true,
        }
    }

    /// Returns how many calls may be in flight.
    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// Records an answer. `took` is the time that the node needed, without the round trip, if it
    /// says something about the node's load. `is_full` says whether the window is used up.
    pub(super) fn handle_answer(&mut self, took: Option<Duration>, is_full: bool) {
        let round = &mut self.round;
        round.answers += 1;
        round.was_full |= is_full;
        if let Some(took) = took {
            round.measured += 1;
            round.took = round.took.saturating_add(took);
        }
        if round.answers >= round.sent_before_refusal.unwrap_or(self.size) {
            let round = std::mem::take(round);
            self.end(&round);
        }
    }

    /// Records that the node refused a call because it is overloaded.
    pub(super) fn handle_refusal(&mut self) {
        self.is_growing_fast = false;
        if self.round.sent_before_refusal.is_none() {
            self.round = Round {
                sent_before_refusal: Some(self.size),
                ..Round::default()
            };
            self.size = (self.size / 2).max(1);
        }
        self.handle_answer(None, false);
    }

    fn end(&mut self, round: &Round) {
        if round.sent_before_refusal.is_some() {
            return;
        }
        let mean = round.took.checked_div(round.measured);
        let is_slow = mean.is_some_and(|mean| mean > SLOW);
        self.is_growing_fast &= !is_slow;
        if mean.is_some_and(|mean| mean > VERY_SLOW) {
            self.size = (self.size / 2).max(VERY_SLOW_MIN).min(self.size);
        } else if is_slow && self.size >= SLOW_MIN {
            self.size = (self.size - self.size / 10).max(SLOW_MIN);
        } else if round.was_full {
            let more = if self.is_growing_fast {
                self.size
            } else {
                self.size.isqrt()
            };
            self.size = (self.size + more).min(MAX);
        }
    }
}

/// The initial size. Slow answers do not reduce the window further, because this many calls keep a
/// node busy.
const SLOW_MIN: usize = 64;
/// Very slow answers do not reduce the window further. Only refusals do.
const VERY_SLOW_MIN: usize = 8;
/// The largest window. A node stops reading while it has this many open requests of a connection.
const MAX: usize = 8_192;
/// A node that takes longer has a queue, in which the calls of other clients wait too.
const SLOW: Duration = Duration::from_millis(20);
/// If a node takes longer, and many calls share it, they time out.
const VERY_SLOW: Duration = Duration::from_millis(500);
