//! The metrics of strong keys.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::register::{register, set};
use crate::http::statistics::Statistics;

/// How the vnodes of a node take part in strong keys.
#[derive(Debug, Default)]
pub(super) struct StrongMetrics {
    recovering: Gauge,
    takeovers: Gauge,
}

impl StrongMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let recovering =
            "Vnodes that do not vote on strong keys until they have heard all other owners";
        let takeovers = "Times that this node has become the proposer of a partition's strong \
                         keys since it started";
        register(
            registry,
            [
                ("vnodes_recovering_votes", recovering, &self.recovering),
                ("strong_takeovers", takeovers, &self.takeovers),
            ],
        );
    }

    /// Shows the latest statistics.
    pub(super) fn show(&self, statistics: &Statistics) {
        set([
            (&self.recovering, statistics.recovering_votes),
            (&self.takeovers, statistics.takeovers),
        ]);
    }
}
