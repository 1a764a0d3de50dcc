//! Who has used a node in the last seconds, and which keys. Older nodes do not report this.

use std::ops::AddAssign;

use serde::{Deserialize, Serialize};

use super::requests::Key;

/// The requests that a node has answered recently, estimated from a sample of them. Each list has
/// its busiest entries, the busiest first.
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
    /// Its bucket.
    pub bucket: String,
    /// The key. `None` without the right to read the bucket.
    pub key: Option<Key>,
    /// The client that has sent the most of its requests.
    pub client: String,
    /// The requests of all clients.
    pub usage: Usage,
}

/// An estimate of some requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// Those that change nothing.
    pub reads: u64,
    /// The others.
    pub writes: u64,
    /// Those of both that were refused or have failed.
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
