//! Client-side state machines for leases. They schedule requests and track how long a lease is
//! valid. The client library and the simulator both drive them. All times come from a monotonic
//! clock.
//!
//! The holder measures the time to live from **sending** a request, and the proposer from receiving
//! that request. So a holder stops before the next holder starts, whatever the network delay.

use std::time::Duration;

use super::mutants::{Mutant, is_active};
use super::strong::LeaseAction;

/// A client that waits for a lease.
#[derive(Debug, Clone)]
pub struct LeaseWaiter {
    ttl: Duration,
    note: String,
    /// The deadline for acquiring the lease. `None` to try once without joining the queue.
    until: Option<Duration>,
    /// When the last request was sent.
    sent: Duration,
    /// The start of the current series of failed requests.
    fails_since: Option<Duration>,
    /// Whether the last request was answered.
    is_queued: bool,
}

/// The waiter's state after a response.
#[derive(Debug, Clone)]
pub enum LeaseTurn {
    /// The lease was acquired.
    Held(LeaseTenure),
    /// The caller should send another request.
    Waiting,
    /// The wait has timed out. The caller should release its place in the queue.
    GivenUp,
}

/// A client that holds a lease.
#[derive(Debug, Clone)]
pub struct LeaseTenure {
    ttl: Duration,
    fencing_token: u64,
    valid_until: Duration,
    /// When the last request was sent. The next renewal is due `pause` later.
    sent: Duration,
    pause: Duration,
}

impl LeaseWaiter {
    /// Begins to wait, for at most `wait`.
    #[must_use]
    pub fn new(now: Duration, ttl: Duration, note: String, wait: Duration) -> Self {
        Self {
            ttl,
            note,
            until: (!wait.is_zero()).then(|| now.saturating_add(wait)),
            sent: now,
            fails_since: None,
            is_queued: false,
        }
    }

    /// Returns the request to send now. Once the client is in the queue, the request is a long poll
    /// that the node answers as soon as the lease is granted, so repeating it only keeps the place.
    pub fn request(&mut self, now: Duration) -> LeaseAction {
        self.sent = now;
        // A call cannot tell a long poll from a node whose disk stalls, and would stay there.
        let longest = match std::mem::take(&mut self.is_queued) {
            true => part(self.ttl, 3).min(LONGEST_WAIT),
            false => Duration::ZERO,
        };
        let held_back = self
            .until
            .map(|until| until.saturating_sub(now).min(longest));
        LeaseAction::Acquire {
            ttl_ms: milliseconds(self.ttl),
            note: self.note.clone(),
            wait_ms: held_back.map(milliseconds),
        }
    }

    /// Handles the answer to the last request: the fencing token, if the lease is this client's.
    #[must_use]
    pub fn handle_answer(&mut self, now: Duration, token: Option<u64>) -> LeaseTurn {
        self.fails_since = None;
        self.is_queued = true;
        match token {
            // The response was so slow that too little time is left to renew. Acquire again.
            Some(_) if now.saturating_sub(self.sent) > part(self.ttl, 2) => LeaseTurn::Waiting,
            Some(fencing_token) => LeaseTurn::Held(LeaseTenure {
                ttl: self.ttl,
                fencing_token,
                valid_until: valid_until(self.ttl, self.sent, now),
                sent: self.sent,
                pause: part(self.ttl, 3),
            }),
            // After a failover, a waiting request is answered without an attempt to acquire. So
            // give up only after a request that was sent at or past the deadline.
            None if self.until.is_some_and(|until| self.sent < until) => LeaseTurn::Waiting,
            None => LeaseTurn::GivenUp,
        }
    }

    /// Handles a retryable failure. Returns the delay before the next request, or `None` to give
    /// up.
    pub fn handle_failure(&mut self, now: Duration) -> Option<Duration> {
        let failing = now.saturating_sub(*self.fails_since.get_or_insert(now));
        let has_time = self.until.is_some_and(|until| now < until);
        (has_time && failing < LONGEST_OUTAGE).then_some(RETRY_AFTER)
    }
}

impl LeaseTenure {
    /// Returns the fencing token.
    #[must_use]
    pub fn fencing_token(&self) -> u64 {
        self.fencing_token
    }

    /// Returns the lease's remaining validity, or `None` once the lease is lost. A loss is
    /// permanent.
    #[must_use]
    pub fn time_left(&self, now: Duration) -> Option<Duration> {
        Some(self.valid_until.saturating_sub(now)).filter(|left| !left.is_zero())
    }

    /// Returns the pause before the next renewal. `None` if the lease is lost.
    #[must_use]
    pub fn next_renewal(&self, now: Duration) -> Option<Duration> {
        let due = self.sent.saturating_add(self.pause);
        self.time_left(now).map(|_| due.saturating_sub(now))
    }

    /// Records that a renewal is sent now. Returns how long to wait for its answer at most.
    pub fn begin_renewal(&mut self, now: Duration) -> Duration {
        self.sent = now;
        part(self.ttl, 3)
    }

    /// Handles the answer to a renewal: the fencing token, if the lease is this client's.
    pub fn handle_answer(&mut self, now: Duration, token: Option<u64>) {
        // A late response must not revive a lease that the program may have seen as lost.
        let is_renewed = token == Some(self.fencing_token) && self.time_left(now).is_some();
        self.valid_until = if is_renewed {
            valid_until(self.ttl, self.sent, now)
        } else {
            Duration::ZERO
        };
        self.pause = part(self.ttl, 3);
    }

    /// Handles a renewal that has failed.
    pub fn handle_failure(&mut self, is_retryable: bool) {
        self.pause = RETRY_AFTER;
        if !is_retryable {
            self.valid_until = Duration::ZERO;
        }
    }
}

/// Returns for how long a client may rely on a lease, counted from **sending** the request that has
/// acquired or renewed it. The margin allows for a clock that runs 2 % slower than the node's.
#[must_use]
pub fn lease_validity(ttl: Duration) -> Duration {
    ttl.saturating_sub(part(ttl, 50))
}

fn valid_until(ttl: Duration, sent: Duration, answered: Duration) -> Duration {
    let from = if is_active(Mutant::LeaseCountedFromAnswer) {
        answered
    } else {
        sent
    };
    from.saturating_add(lease_validity(ttl))
}

fn part(ttl: Duration, parts: u32) -> Duration {
    ttl.checked_div(parts).unwrap_or_default()
}

fn milliseconds(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

/// The maximum duration of a waiter's long poll.
const LONGEST_WAIT: Duration = Duration::from_secs(3);
/// A waiter gives up after this long of consecutive failures.
const LONGEST_OUTAGE: Duration = Duration::from_secs(15);
/// The pause after a failed request. A holder renews after a third of the time to live, so many
/// retries must fit into the rest. A much shorter pause would hammer a failing node.
const RETRY_AFTER: Duration = Duration::from_millis(100);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_request_after_an_answer_is_a_long_poll() {
        let at = Duration::from_secs;
        let mut waiter = LeaseWaiter::new(at(0), at(60), String::new(), at(100));
        assert_eq!(waiter.request(at(0)).wait(), Duration::ZERO);
        assert!(matches!(
            waiter.handle_answer(at(0), None),
            LeaseTurn::Waiting
        ));
        assert_eq!(waiter.request(at(0)).wait(), LONGEST_WAIT);
        assert!(waiter.handle_failure(at(8)).is_some());
        assert_eq!(waiter.request(at(8)).wait(), Duration::ZERO);
    }

    #[test]
    fn a_waiter_gives_up_only_after_an_outage_or_at_the_end_of_its_wait() {
        let at = Duration::from_secs;
        let mut waiter = LeaseWaiter::new(at(0), at(1), String::new(), at(100));
        assert!(waiter.handle_failure(at(20)).is_some());
        assert!(waiter.handle_failure(at(34)).is_some());
        assert!(waiter.clone().handle_failure(at(35)).is_none());
        let turn = waiter.handle_answer(at(36), None);
        assert!(matches!(turn, LeaseTurn::Waiting));
        assert!(waiter.handle_failure(at(99)).is_some());
        assert!(waiter.handle_failure(at(100)).is_none());
    }
}
