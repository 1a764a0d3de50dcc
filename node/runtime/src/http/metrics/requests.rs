//! The reads and writes of clients as the status of a node tells them. Dashboards plot them without
//! access to the node's HTTP port.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use wire::Vitals;

#[derive(Debug)]
pub(crate) struct RequestCounts {
    failures: AtomicU64,
    latencies: [AtomicU64; Vitals::BUCKETS],
}

impl Default for RequestCounts {
    fn default() -> Self {
        Self {
            failures: AtomicU64::default(),
            latencies: std::array::from_fn(|_| AtomicU64::default()),
        }
    }
}

impl RequestCounts {
    pub(super) fn count(&self, has_failed: bool, took: Duration) {
        self.latencies[Vitals::bucket_of(took)].fetch_add(1, Relaxed);
        if has_failed {
            self.failures.fetch_add(1, Relaxed);
        }
    }

    pub(crate) fn failures(&self) -> u64 {
        self.failures.load(Relaxed)
    }

    pub(crate) fn latencies(&self) -> Vec<u64> {
        self.latencies
            .iter()
            .map(|count| count.load(Relaxed))
            .collect()
    }
}
