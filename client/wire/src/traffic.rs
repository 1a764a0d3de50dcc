//! A node's traffic in the last seconds, by bucket, client and key.

use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

use super::requests::Key;

/// A node's recent requests, estimated by sampling. Each list holds the busiest entries in
/// descending order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrafficReport {
    /// The time that the report covers, in milliseconds.
    pub window_ms: u64,
    /// All requests for the data of buckets.
    pub total: Usage,
    /// By bucket. Without any right on a bucket, its name is `(hidden)`.
    pub buckets: Vec<(String, Usage)>,
    /// By the holder of the certificate.
    pub clients: Vec<(String, Usage)>,
    /// By key.
    pub keys: Vec<HotKey>,
}

/// A key that gets many requests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HotKey {
    /// The key's bucket.
    pub bucket: String,
    /// The key. `None` without the right to read the bucket.
    pub key: Option<Key>,
    /// The client that sent the most requests for the key.
    pub client: String,
    /// The requests of all clients.
    pub usage: Usage,
}

/// Estimated request counts and bytes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The number of read-only requests.
    pub reads: u64,
    /// The number of all other requests.
    pub writes: u64,
    /// The number of reads and writes that were refused or failed.
    pub failures: u64,
    /// The bytes of the requests and of their responses.
    pub bytes: u64,
}

impl Usage {
    /// Returns the number of reads and writes.
    #[must_use]
    pub fn requests(self) -> u64 {
        self.reads.saturating_add(self.writes)
    }
}

impl AddAssign for Usage {
    fn add_assign(&mut self, other: Self) {
        self.reads = self.reads.saturating_add(other.reads);
        self.writes = self.writes.saturating_add(other.writes);
        self.failures = self.failures.saturating_add(other.failures);
        self.bytes = self.bytes.saturating_add(other.bytes);
    }
}
