//! Client-side throttling. An overloaded node spends time even on the requests that it
//! refuses, and has less left for the others. So the client drops requests that the node would
//! probably refuse.
//!
//! The client sends up to 1.5 times as many requests as the node has recently accepted, and drops
//! the rest at random before anything is sent (Beyer et al., *Site Reliability Engineering*, 2016,
//! chapter 21, "Handling Overload").
//!
//! ```text
//!   probability to drop a request = (requests - 1.5 * accepted - FREE_REFUSALS) / requests
//!   both counts halve every two seconds, so the client notices when the node has capacity again
//! ```

use std::time::Duration;

/// The recent requests to a node, in counts that decay with time. They are zero unless the node has
/// recently refused a request.
#[derive(Debug, Default)]
pub(super) struct Throttle {
    requests: f64,
    accepted: f64,
    decayed: Duration,
}

impl Throttle {
    /// Decides whether to drop a request. `fraction` is a random number from 0 to 1.
    pub(super) fn rejects(&mut self, now: Duration, fraction: f64) -> bool {
        self.decay(now);
        let excess = self.requests - ACCEPTED_FACTOR * self.accepted - FREE_REFUSALS;
        let rejects = fraction * self.requests < excess;
        if rejects {
            self.requests += 1.0;
        }
        rejects
    }

    /// Records that the node accepted a request, even one that failed later, or that it refused the
    /// request because it is overloaded.
    pub(super) fn handle_answer(&mut self, now: Duration, is_accepted: bool) {
        self.decay(now);
        self.requests += 1.0;
        if is_accepted {
            self.accepted += 1.0;
            if self.requests - self.accepted < 1.0 {
                *self = Self::default();
            }
        }
    }

    fn decay(&mut self, now: Duration) {
        let passed = now.saturating_sub(std::mem::replace(&mut self.decayed, now));
        if self.requests > 0.0 {
            let left = 0.5_f64.powf(passed.as_secs_f64() / HALF_LIFE.as_secs_f64());
            self.requests *= left;
            self.accepted *= left;
        }
    }
}

/// How many requests are sent for each one that was accepted recently.
const ACCEPTED_FACTOR: f64 = 1.5;
/// This many refusals have no effect, so that a client that sends little asks the node itself.
const FREE_REFUSALS: f64 = 20.0;
/// The time in which a count halves.
const HALF_LIFE: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::{Duration, Throttle};

    /// Sends `rate` requests a second to a node that accepts `capacity` of them. Returns how many
    /// requests were sent in the last second, and how many of these were accepted.
    fn send(
        throttle: &mut Throttle,
        from: u64,
        seconds: u64,
        rate: u32,
        capacity: u32,
    ) -> [u32; 2] {
        let mut last = [0, 0];
        let mut random = fastrand::Rng::with_seed(from);
        for second in from..from + seconds {
            last = [0, 0];
            for request in 0..rate {
                let now = Duration::from_secs(second) + Duration::from_secs(1) * request / rate;
                if throttle.rejects(now, random.f64()) {
                    continue;
                }
                last[0] += 1;
                // The node accepts requests evenly over the second.
                if u64::from(last[1]) * u64::from(rate) <= u64::from(capacity) * u64::from(request)
                {
                    last[1] += 1;
                    throttle.handle_answer(now, true);
                } else {
                    throttle.handle_answer(now, false);
                }
            }
        }
        last
    }

    #[test]
    fn an_overloaded_node_is_sent_half_as_many_requests_again_as_it_accepts() {
        let mut throttle = Throttle::default();
        let [sent, accepted] = send(&mut throttle, 0, 10, 3_000, 1_000);
        assert!((990..=1_001).contains(&accepted), "{accepted}");
        assert!((1_400..=1_650).contains(&sent), "{sent}");
        // When the node has capacity again, the client soon sends everything.
        let [sent, accepted] = send(&mut throttle, 10, 12, 3_000, 3_000);
        assert!(sent == accepted && accepted >= 2_950, "{sent} {accepted}");
        send(&mut throttle, 22, 20, 100, 100);
        assert!(throttle.requests < f64::EPSILON);
    }

    #[test]
    fn a_few_refusals_have_no_effect() {
        let mut throttle = Throttle::default();
        let now = Duration::ZERO;
        assert!(!throttle.rejects(now, 0.0));
        (0..20).for_each(|_| throttle.handle_answer(now, false));
        assert!(!throttle.rejects(now, 0.0));
        (0..20).for_each(|_| throttle.handle_answer(now, false));
        assert!(throttle.rejects(now, 0.4));
        // After a minute the refusals are forgotten.
        assert!(!throttle.rejects(Duration::from_secs(60), 0.0));
    }
}
