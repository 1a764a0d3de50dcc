//! The metrics of the store's disk, and of the store's backlog.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::register::{register, set};
use crate::http::statistics::Statistics;
use protocol::disk_space::Room;

/// The gauges of one disk.
#[derive(Debug, Default)]
pub(super) struct DiskMetrics {
    free: Gauge,
    full: Gauge,
    unsorted_files: Gauge,
    unsorted_bytes: Gauge,
    pressure: Gauge,
    stalls: Gauge,
    log_bytes: Gauge,
    log_limit: Gauge,
    cut_vnodes: Gauge,
}

impl DiskMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let gauges = [
            (
                "disk_free_bytes",
                "Free bytes on the store's disk",
                &self.free,
            ),
            (
                "disk_full",
                "0 if there is enough space, 1 if writes that grow the store are refused, 2 if all \
                 are. Above 0, add space",
                &self.full,
            ),
            (
                "store_unsorted_files",
                "Files awaiting compaction, in the table that has the most. Usually about 4",
                &self.unsorted_files,
            ),
            (
                "store_unsorted_bytes",
                "Bytes awaiting compaction, in the table that has the most",
                &self.unsorted_bytes,
            ),
            (
                "store_pressure",
                "Client writes that the node refuses because its store is falling behind, per \
                 thousand. If it stays above 0, the CPU is overloaded or the disk is too slow",
                &self.pressure,
            ),
            (
                "store_stalls",
                "Write stalls and slowdowns since the store was opened. Usually 0",
                &self.stalls,
            ),
            (
                "event_log_bytes",
                "Bytes of the event log and the records that it holds back, estimated. It grows \
                 while an owner is down",
                &self.log_bytes,
            ),
            (
                "event_log_limit_bytes",
                "The limit of that: `limits.event_log`, or the free space if that is less",
                &self.log_limit,
            ),
            (
                "event_log_cut_vnodes",
                "Vnodes that another owner has to copy whole, because the event log reached its \
                 limit",
                &self.cut_vnodes,
            ),
        ];
        register(registry, gauges);
    }

    /// Shows the latest statistics.
    pub(super) fn show(&self, statistics: &Statistics) {
        if let Some(free) = statistics.free_bytes {
            set([(&self.free, free)]);
        }
        self.full.set(match statistics.room {
            Room::Ample => 0,
            Room::Scarce => 1,
            Room::Spent => 2,
        });
        let backlog = statistics.backlog;
        set([
            (&self.unsorted_files, backlog.files),
            (&self.unsorted_bytes, backlog.bytes),
            (&self.pressure, u64::from(backlog.pressure())),
            (&self.stalls, statistics.stalls),
            (&self.log_bytes, statistics.log.bytes),
            (&self.log_limit, statistics.log.limit),
            (&self.cut_vnodes, statistics.log.cut_vnodes),
        ]);
    }
}
