//! Bounds how often the same thing is logged, so that no client can flood the log.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use views::clock::Stopwatch;

/// Lets one event of each kind pass in a period.
#[derive(Debug)]
pub struct Throttle {
    period: Duration,
    kinds: Mutex<BTreeMap<String, Passed>>,
}

/// When an event last passed, and how many have not since.
type Passed = (Stopwatch, u64);

impl Throttle {
    /// Creates one that has seen no event.
    pub const fn new(period: Duration) -> Self {
        Self {
            period,
            kinds: Mutex::new(BTreeMap::new()),
        }
    }

    /// Returns `None` for an event that is left out. Otherwise returns the end of its line, which
    /// says how many were.
    pub fn admit(&self, kind: String) -> Option<String> {
        let mut kinds = self.kinds.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((passed, left_out)) = kinds.get_mut(&kind)
            && passed.elapsed() < self.period
        {
            *left_out += 1;
            return None;
        }
        let left_out = kinds.remove(&kind).map_or(0, |(_, left_out)| left_out);
        if kinds.len() >= MAX_KINDS {
            kinds.retain(|_, (passed, _)| passed.elapsed() < self.period);
        }
        (kinds.len() < MAX_KINDS).then(|| {
            kinds.insert(kind, (Stopwatch::start(), 0));
            match left_out {
                0 => String::new(),
                more => format!(" ({more} more like it since the last line)"),
            }
        })
    }
}

/// Further kinds do not pass within a period.
const MAX_KINDS: usize = 100;

#[cfg(test)]
mod tests {
    use super::{Duration, MAX_KINDS, Throttle};

    #[test]
    fn each_kind_passes_once_in_a_period_and_kinds_are_limited() {
        let throttle = Throttle::new(Duration::from_secs(3_600));
        let passed = (0..3_000).filter_map(|event| throttle.admit((event / 3).to_string()));
        assert_eq!(passed.count(), MAX_KINDS);
    }
}
