//! The metrics of regions. A cluster with one region has none.

use std::collections::BTreeMap;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use protocol::control::MemberGauge;
use ring::{MemberState, Region};

type Labels = [(&'static str, String); 1];

/// The other regions, as this node sees them.
#[derive(Debug, Default)]
pub(crate) struct RegionMetrics {
    lag: Family<Labels, Gauge<f64, AtomicU64>>,
    nodes_up: Family<Labels, Gauge>,
}

impl RegionMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let lag = "How far another `region` is behind: the age of the oldest write here that most \
                   of its owners there are not known to have. Up to 2 while it keeps up";
        registry.register("region_lag_seconds", lag, self.lag.clone());
        let nodes_up = "Nodes with data in another `region` that this node considers up. 0 if the \
                        region is down or cut off";
        registry.register("region_nodes_up", nodes_up, self.nodes_up.clone());
    }

    pub(super) fn show(&self, lags: &BTreeMap<Region, Duration>) {
        self.lag.clear();
        for (region, lag) in lags {
            let labels = [("region", region.to_string())];
            self.lag.get_or_create(&labels).set(lag.as_secs_f64());
        }
    }

    pub(crate) fn show_members(&self, members: &[MemberGauge]) {
        let mut up = BTreeMap::new();
        for member in members {
            if let Some(region) = &member.other_region {
                *up.entry(region).or_default() += i64::from(member.state < MemberState::Down);
            }
        }
        self.nodes_up.clear();
        for (region, nodes) in up {
            let labels = [("region", region.to_string())];
            self.nodes_up.get_or_create(&labels).set(nodes);
        }
    }
}
