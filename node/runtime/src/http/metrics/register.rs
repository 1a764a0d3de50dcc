//! Registers metrics by their names, and sets gauges.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Metric, Registry};

/// Registers metrics of one type, each with its name and its help text.
pub(super) fn register<M: Metric + Clone, const N: usize>(
    registry: &mut Registry,
    metrics: [(&'static str, &'static str, &M); N],
) {
    for (name, help, metric) in metrics {
        registry.register(name, help, metric.clone());
    }
}

/// Sets gauges to numbers that are never negative.
pub(super) fn set<const N: usize>(gauges: [(&Gauge, u64); N]) {
    for (gauge, value) in gauges {
        gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
    }
}
