//! The metrics of a node's vnodes, and of the scrub that compares them with the other owners.

use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::register::{register, set};
use crate::http::statistics::Statistics;

/// The gauges of one node's vnodes.
#[derive(Debug, Default)]
pub(super) struct VnodeMetrics {
    all: Gauge,
    catching_up: Gauge,
    quarantined: Gauge,
    compared: Gauge,
    restored: Gauge,
    alarms: Gauge,
    given_up: Gauge,
    unagreed_seconds: Gauge,
    clock_actors: Gauge,
    clock_dots: Gauge,
}

impl VnodeMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let gauges = [
            ("vnodes", "Vnodes of this node", &self.all),
            (
                "vnodes_catching_up",
                "Vnodes that do not count for reads yet",
                &self.catching_up,
            ),
            (
                "vnodes_quarantined",
                "Vnodes that are out of use because they are damaged or unreadable. Above 0, check \
                 the disk; the other owners replace the data",
                &self.quarantined,
            ),
            (
                "scrub_walks",
                "Vnodes whose rows were all compared with the other owners since the node started",
                &self.compared,
            ),
            (
                "scrub_restored",
                "Versions that only this node had lost, and that were restored. Above 0, check its \
                 disk",
                &self.restored,
            ),
            (
                "scrub_alarms",
                "Versions on which owners with equal clocks differ for unknown reasons. Above 0, \
                 check the disks of all owners",
                &self.alarms,
            ),
            (
                "scrub_given_up",
                "Ranges of rows that could not be compared. The next pass tries again",
                &self.given_up,
            ),
            (
                "scrub_unagreed_seconds",
                "The longest time since any vnode was last found equal on all its owners. A pass \
                 takes at least five seconds per vnode",
                &self.unagreed_seconds,
            ),
            (
                "clock_actors",
                "Actors in the clocks of the vnodes, about 20 bytes each. Each restart of an owner \
                 adds one when it next writes",
                &self.clock_actors,
            ),
            (
                "clock_dots",
                "Writes in the clocks of the vnodes that follow a missing one. Usually near 0",
                &self.clock_dots,
            ),
        ];
        register(registry, gauges);
    }

    /// Shows the latest statistics.
    pub(super) fn show(&self, statistics: &Statistics) {
        let scrub = statistics.scrub;
        set([
            (&self.all, statistics.vnodes),
            (&self.catching_up, statistics.catching_up),
            (&self.quarantined, statistics.quarantined.len() as u64),
            (&self.clock_actors, statistics.clocks.actors),
            (&self.clock_dots, statistics.clocks.beyond_bases),
            (&self.compared, scrub.walked),
            (&self.restored, scrub.restored),
            (&self.alarms, scrub.alarms),
            (&self.given_up, scrub.given_up),
            (&self.unagreed_seconds, statistics.unagreed_ms / 1_000),
        ]);
    }
}
