//! The fixed limits of a vnode.

use crate::vnode::retries::RetryWindow;

/// Limits on a vnode's stored state, and on the size of an operation, message or pass.
#[derive(Debug, Clone)]
pub struct Limits {
    /// Concurrent versions of one row. A write that would make more is refused. Default 64.
    pub siblings: usize,
    /// Bytes of the concurrent versions of one row. A client's new put that would make more is
    /// refused. Default 4 MiB.
    pub sibling_bytes: usize,
    /// Rows that one operation may change. A larger operation is refused. Default 10,000.
    pub rows_per_operation: usize,
    /// Bytes of stored values that an operation may rewrite, because the values survive in the
    /// changed rows. A larger operation is refused. Default 64 MiB.
    pub rewritten_bytes: usize,
    /// Deleting a key or field removes up to this many rows individually, with up to twice as many
    /// KiB. A larger delete uses a single clear. Default 128.
    pub rows_cleared_singly: usize,
    /// A bucket with fewer rows in a vnode stays in the index of small buckets. Default 64.
    pub rows_of_large_bucket: usize,
    /// Clears that a vnode keeps while an owner is down. Beyond this limit rows are removed
    /// individually, up to `rows_per_operation`. Default 1,024.
    pub clears: usize,
    /// Bytes of rows in one message. A pull or a full sync continues in the next message; a read
    /// of several rows that needs more is refused. Default 4 MiB.
    pub message_bytes: usize,
    /// Rows per page of a full sync, with up to twice as many KiB. While a node reads or applies a
    /// page, its clients wait: a few milliseconds for 512 rows. Default 256.
    pub rows_per_page: usize,
    /// Rows that housekeeping reads at a time, while all writes wait. Default 4,096.
    pub rows_at_once: usize,
    /// Events that one pull reads from the event log. Default 4,096.
    pub events_per_pull: usize,
    /// Events trimmed from the event log in one batch. Default 4,096.
    pub events_per_trim: usize,
    /// The fewest events that are trimmed with a range delete. Each range delete slows
    /// reads of the log until compaction. Default 16.
    pub events_per_range: u64,
    /// How long after its first try an operation may be retried. A later retry is refused. Default
    /// 15 minutes.
    pub retry_window: RetryWindow,
    /// Operation records of one vnode. Beyond this limit writes are refused until the oldest
    /// records expire. A record takes about 150 bytes; if the write inserted list items, 20 more
    /// and 8 for each item. Default 4,194,304.
    pub records: u64,
    /// The expired records that a vnode may keep for an absent node, however small the cap of the
    /// event logs or the free space is. Default 1,024.
    pub least_spare_records: u64,
    /// Deferred records of one shard. Each takes about 120 bytes of memory. Beyond this limit
    /// records are stored at once. Default 262,144.
    pub deferred_records: usize,
    /// Bytes that the event logs of a node may take, including the records of the logged
    /// operations. Beyond this limit the logs are cut. Default 1 GiB.
    pub event_log_bytes: u64,
    /// The number of unarchived actors at which a vnode writes a new archive. Default 8.
    pub actors_per_archive: usize,
    /// Events between two summaries of a vnode, and so roughly the log entries read at startup.
    /// Default 256.
    pub events_per_summary: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            siblings: 64,
            sibling_bytes: 4 << 20,
            rows_per_operation: 10_000,
            rewritten_bytes: 64 << 20,
            rows_cleared_singly: 128,
            rows_of_large_bucket: 64,
            clears: 1_024,
            message_bytes: 4 << 20,
            rows_per_page: 256,
            rows_at_once: 4_096,
            events_per_pull: 4_096,
            events_per_trim: 4_096,
            events_per_range: 16,
            retry_window: RetryWindow::DEFAULT,
            records: 4_194_304,
            least_spare_records: 1_024,
            deferred_records: 262_144,
            event_log_bytes: 1 << 30,
            actors_per_archive: 8,
            events_per_summary: 256,
        }
    }
}
