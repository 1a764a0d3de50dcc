//! The settings of the failure detector.

use std::time::Duration;

/// How often heartbeats are sent, and how silence is judged.
#[derive(Clone, Debug, PartialEq)]
pub struct DetectorConfig {
    /// The interval between two heartbeats to one observer, with a random jitter of up to a tenth.
    /// Default 500 ms. Each heartbeat costs some 30 bytes and the overhead of a packet. Values
    /// below 1 ms count as 1 ms.
    pub heartbeat: Duration,
    /// The greatest number of observers of a node. Default 8. A cluster of n nodes has at most n -
    /// 1.
    pub observers: usize,
    /// How much longer than the mean interval a silence can last without being suspicious. Default
    /// 1 s, two heartbeats. It adds to the detection time.
    pub acceptable_pause: Duration,
    /// The smallest standard deviation that is used. Default 100 ms. With very regular heartbeats
    /// the measured deviation approaches zero, and the first late packet would cause a suspicion.
    pub sigma_floor: Duration,
    /// The phi at which other nodes are asked to probe. Default 3: one silence in a thousand.
    pub phi_probe: f64,
    /// The phi at which a suspicion is spread. Default 8: one silence in 10^8.
    pub phi_suspect: f64,
    /// How long a unanimous suspicion lasts before the verdict, so that a live node has time for a
    /// refutation. This delays detection. The default is 1 s.
    pub suspicion_min: Duration,
    /// How long a suspicion would have to last if only one observer had it. Default 6 s.
    pub suspicion_max: Duration,
    /// How long a suspicion is valid if it is not repeated. Default 30 s. Observers repeat theirs
    /// three times within that time.
    pub suspicion_ttl: Duration,
}

impl DetectorConfig {
    /// Returns the interval between heartbeats, never zero.
    pub fn interval(&self) -> Duration {
        self.heartbeat.max(Duration::from_millis(1))
    }

    /// Returns the longest interval that is used as a sample. Longer ones are failures, not
    /// intervals.
    pub(crate) fn longest_sample(&self) -> Duration {
        self.interval().saturating_mul(4)
    }
}

impl Default for DetectorConfig {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(500),
            observers: 8,
            acceptable_pause: Duration::from_secs(1),
            sigma_floor: Duration::from_millis(100),
            phi_probe: 3.0,
            phi_suspect: 8.0,
            suspicion_min: Duration::from_secs(1),
            suspicion_max: Duration::from_secs(6),
            suspicion_ttl: Duration::from_secs(30),
        }
    }
}
