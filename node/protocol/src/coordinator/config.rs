//! The coordinator's timeouts and limits.

use std::time::Duration;

/// The coordinator's timeouts and limits.
#[derive(Debug, Clone)]
pub struct CoordinatorConfig {
    /// How long a read waits for an owner before also asking the next owner. Default 50 ms.
    pub ask_next_after: Duration,
    /// How long a sloppy write waits for a reachable owner before a stand-in takes its place.
    /// Default 500 ms.
    pub stand_in_after: Duration,
    /// The minimum age of a version that triggers read repair. Younger versions are presumed to be
    /// still in transit. Default 500 ms.
    pub repair_after: Duration,
    /// The longest value, in bytes, that every owner sends. For a longer value, all owners but the
    /// first send only the version. Default 4 KiB.
    pub bodies_up_to: u32,
    /// A node that was away, and is this many events behind another owner, leaves a write to the
    /// other owners instead of pulling the events first. With a much higher limit, each pull would
    /// delay all writes. Default 256.
    pub backlog_events: u64,
    /// The most operations in flight; more are refused as overload. Usually the limit is lower: see
    /// the coordinator's admission control. Default 16,384.
    pub operations: usize,
    /// The bytes that the reads of clients may take together. The pages that peers ask for may take
    /// half as many again. Default 32 MiB: more than a connection has on its way at one time.
    pub read_bytes: usize,
}

impl Default for CoordinatorConfig {
    fn default() -> Self {
        Self {
            ask_next_after: Duration::from_millis(50),
            stand_in_after: Duration::from_millis(500),
            repair_after: Duration::from_millis(500),
            bodies_up_to: 4 << 10,
            backlog_events: 256,
            operations: 16_384,
            read_bytes: 32 << 20,
        }
    }
}
