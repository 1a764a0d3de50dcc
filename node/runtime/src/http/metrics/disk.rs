//! The metrics of the disk under the store, and of the store's backlog.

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
}

impl DiskMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let gauges = [
            (
                "disk_free_bytes",
                "Bytes free on the disk under the store",
                &self.free,
            ),
            (
                "disk_full",
                "0 with free space, 1 if writes that grow the store are refused, 2 if all are. \
                 Above 0, add space",
                &self.full,
            ),
            (
                "store_unsorted_files",
                "Files that the store has not compacted yet, of the table with the most. Usually \
                 about 4",
                &self.unsorted_files,
            ),
            (
                "store_unsorted_bytes",
                "Bytes that the store has not compacted yet, of the table with the most",
                &self.unsorted_bytes,
            ),
            (
                "store_pressure",
                "Thousandths of its clients' writes that the node refuses because its store lags. \
                 If it stays above 0, the processor is too busy or the disk too slow",
                &self.pressure,
            ),
            (
                "store_stalls",
                "Times that the store slowed or stopped its writers since it was opened. Usually 0",
                &self.stalls,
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
        ]);
    }
}
