//! The metrics of the hints that a node keeps as a stand-in.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::register::{register, set};
use crate::http::statistics::Statistics;

/// The gauges of one node's hints.
#[derive(Debug, Default)]
pub(super) struct HintMetrics {
    events: Gauge,
    bytes: Gauge,
    delivered: Gauge,
    damaged: Gauge,
}

impl HintMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let gauges = [
            (
                "hints",
                "Writes kept as a stand-in for owners that were down. If it keeps growing, an \
                 owner is still down",
                &self.events,
            ),
            (
                "hints_bytes",
                "Bytes of the hints that this node keeps",
                &self.bytes,
            ),
            (
                "hints_delivered",
                "Hints delivered to owners since the node started",
                &self.delivered,
            ),
            (
                "hints_damaged",
                "Partitions whose hints are damaged or unreadable, and not delivered. Above 0, \
                 check the disk; the log says what may be lost",
                &self.damaged,
            ),
        ];
        register(registry, gauges);
    }

    /// Shows the latest statistics.
    pub(super) fn show(&self, statistics: &Statistics) {
        let (events, bytes) = statistics.hints_kept;
        set([
            (&self.events, events),
            (&self.bytes, bytes),
            (&self.delivered, statistics.hints_delivered),
            (&self.damaged, statistics.hints_damaged.len() as u64),
        ]);
    }
}
