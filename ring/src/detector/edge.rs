//! An edge: one observer's history of one node's heartbeats, and the resulting suspicion level.
//!
//! ```text
//!   heartbeats   |    |    |     |    |                        now
//!   time       --+----+----+-----+----+--------------------------+-->
//!                 intervals: mean, sigma      elapsed
//!                                      '-------------------------'
//!   z = (elapsed - mean - pause) / max(sigma, floor)        phi = -log10 Q(z)
//! ```
//!
//! Only heartbeats are samples, because only they come at regular intervals. Any other message from
//! the node ends the silence too.

use std::time::Duration;

use super::config::DetectorConfig;
use super::phi::phi;
use super::window::IntervalWindow;
use crate::mutants::{self, Mutant};

/// The edge from a node to one of its observers, on the observer's side.
#[derive(Clone, Debug)]
pub struct Edge {
    window: IntervalWindow,
    heard: Duration,
    /// The last heartbeat, unless the interval after it must not be used as a sample.
    last_heartbeat: Option<Duration>,
}

impl Edge {
    /// Creates an edge. The node learns only after `grace` that it is observed here, so the silence
    /// is counted from then on. The window assumes regular heartbeats at first.
    pub fn new(now: Duration, grace: Duration, config: &DetectorConfig) -> Self {
        Self {
            window: IntervalWindow::new(config.interval()),
            heard: now.saturating_add(grace),
            last_heartbeat: None,
        }
    }

    /// Records a heartbeat. The interval since the last one becomes a sample, unless it is longer
    /// than four heartbeats or this node was paused within it.
    pub fn handle_heartbeat(&mut self, now: Duration, config: &DetectorConfig) {
        if let Some(last) = self.last_heartbeat.replace(now) {
            let interval = now.saturating_sub(last);
            if interval <= config.longest_sample() {
                self.window.insert(interval);
            }
        }
        self.handle_message(now);
    }

    /// Records any other message from the node.
    pub fn handle_message(&mut self, now: Duration) {
        // Not the later of the two times: a message also ends the grace period of a new edge.
        self.heard = now;
    }

    /// Records that this node itself was paused for `pause`. What it did not hear in that time does
    /// not count as silence.
    pub fn handle_pause(&mut self, now: Duration, pause: Duration) {
        let latest = self.heard.max(now);
        self.heard = self.heard.saturating_add(pause).min(latest);
        self.last_heartbeat = None;
    }

    /// Forgets everything, because the node has restarted or has a new address.
    pub fn reset(&mut self, now: Duration, grace: Duration, config: &DetectorConfig) {
        *self = Self::new(now, grace, config);
    }

    /// Returns how suspicious the silence is. `multiplier` extends the acceptable pause; it is 1
    /// unless this node is in bad health itself ([`LocalHealth`](super::LocalHealth)).
    pub fn phi(&self, now: Duration, multiplier: u32, config: &DetectorConfig) -> f64 {
        let floor = if mutants::is_active(Mutant::PhiWithoutSigmaFloor) {
            f64::MIN_POSITIVE
        } else {
            config.sigma_floor.as_secs_f64()
        };
        let sigma = self.window.sigma().max(floor);
        let expected =
            self.window.mean() + config.acceptable_pause.as_secs_f64() * f64::from(multiplier);
        let elapsed = now.saturating_sub(self.heard).as_secs_f64();
        phi((elapsed - expected) / sigma)
    }

    /// Returns whether a heartbeat has arrived at this time or later.
    pub(crate) fn has_heartbeat_since(&self, time: Duration) -> bool {
        self.last_heartbeat.is_some_and(|last| last >= time)
    }

    /// Returns when the node was last heard. For a new edge this can be in the future.
    pub fn heard(&self) -> Duration {
        self.heard
    }

    /// Returns the mean interval between heartbeats in seconds.
    pub fn mean(&self) -> f64 {
        self.window.mean()
    }

    /// Returns the measured standard deviation of the intervals in seconds.
    pub fn sigma(&self) -> f64 {
        self.window.sigma()
    }

    /// Returns the last intervals between heartbeats, at most 128, the oldest first. A new edge
    /// starts with two assumed ones.
    pub fn intervals(&self) -> impl DoubleEndedIterator<Item = Duration> {
        self.window.iter()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::{prop_assert, proptest};

    use super::{DetectorConfig, Edge};

    fn ms(ms: u64) -> Duration {
        Duration::from_millis(ms)
    }

    /// Returns an edge with `beats` perfectly regular heartbeats, and the time of the last one.
    fn regular(beats: u64, config: &DetectorConfig) -> (Edge, Duration) {
        let mut edge = Edge::new(Duration::ZERO, Duration::ZERO, config);
        for last_heartbeat in 1..=beats {
            edge.handle_heartbeat(ms(500 * last_heartbeat), config);
        }
        (edge, ms(500 * beats))
    }

    #[test]
    fn phi_reaches_eight_after_two_seconds_of_silence() {
        // By the formula phi reaches 8 after a silence of 2.06 s.
        let config = DetectorConfig::default();
        let (edge, last) = regular(200, &config);
        assert!(edge.phi(last + ms(2_050), 1, &config) < 8.0);
        assert!(edge.phi(last + ms(2_075), 1, &config) > 8.0);
    }

    #[test]
    fn regular_heartbeats_do_not_make_the_first_late_one_suspicious() {
        let config = DetectorConfig {
            acceptable_pause: Duration::ZERO,
            ..DetectorConfig::default()
        };
        let (edge, last) = regular(200, &config);
        assert!(edge.phi(last + ms(650), 1, &config) < 2.0);
    }

    #[test]
    fn a_new_edge_has_a_grace_period() {
        let config = DetectorConfig::default();
        let edge = Edge::new(ms(10_000), ms(2_000), &config);
        assert!(edge.phi(ms(13_400), 1, &config) < 1.0);
        assert!(edge.phi(ms(14_500), 1, &config) > 8.0);
    }

    #[test]
    fn long_intervals_and_own_pauses_are_not_sampled() {
        let config = DetectorConfig::default();
        let (mut edge, last) = regular(20, &config);
        let before: Vec<Duration> = edge.intervals().collect();
        edge.handle_heartbeat(last + ms(2_001), &config);
        assert_eq!(edge.intervals().collect::<Vec<_>>(), before);
        edge.handle_pause(last + ms(2_400), ms(300));
        edge.handle_heartbeat(last + ms(2_500), &config);
        assert_eq!(edge.intervals().collect::<Vec<_>>(), before);
        edge.handle_heartbeat(last + ms(3_000), &config);
        assert_eq!(edge.intervals().count(), before.len() + 1);
    }

    #[test]
    fn a_pause_of_the_observer_does_not_count_as_silence() {
        let config = DetectorConfig::default();
        let (mut edge, last) = regular(20, &config);
        let woken = last + ms(30_200);
        assert!(edge.phi(woken, 1, &config) > 100.0);
        edge.handle_pause(woken, ms(30_000));
        assert!(edge.phi(woken, 1, &config) < 0.1);
        assert!(edge.heard() <= woken);
    }

    #[test]
    fn a_node_in_bad_health_waits_longer() {
        let config = DetectorConfig::default();
        let (edge, last) = regular(20, &config);
        assert!(edge.phi(last + ms(2_500), 1, &config) > 8.0);
        assert!(edge.phi(last + ms(2_500), 3, &config) < 1.0);
    }

    proptest! {
        #[test]
        fn phi_never_falls_during_a_silence(
            jitters in proptest::collection::vec(300_u64..1_500, 0..200),
            silence in 0_u64..100_000,
            more in 0_u64..10_000,
        ) {
            let config = DetectorConfig::default();
            let mut edge = Edge::new(Duration::ZERO, Duration::ZERO, &config);
            let mut last = Duration::ZERO;
            for jitter in jitters {
                last += ms(jitter);
                edge.handle_heartbeat(last, &config);
            }
            let early = edge.phi(last + ms(silence), 1, &config);
            let late = edge.phi(last + ms(silence + more), 1, &config);
            prop_assert!(early <= late && late.is_finite() && early >= 0.0);
        }
    }
}
