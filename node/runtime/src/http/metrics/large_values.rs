//! The metrics of reads of large values.

use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;

use super::register::register;

/// How often large values were left out of replies, and fetched later.
#[derive(Debug, Default)]
pub(crate) struct LargeValueMetrics {
    /// The versions that peers sent without their values.
    pub(crate) left_out: Counter,
    /// The owners that were asked again for such values.
    pub(crate) fetched: Counter,
}

impl LargeValueMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let left_out =
            "Large values that peers left out of their answers, because another owner sends them";
        let fetched = "Owners that were asked again for a value that they had left out";
        register(
            registry,
            [
                ("bodies_left_out", left_out, &self.left_out),
                ("bodies_fetched", fetched, &self.fetched),
            ],
        );
    }
}
