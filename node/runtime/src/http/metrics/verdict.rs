//! The metrics for what `starling status` says: readiness, problems, and partitions that lack
//! owners.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;

use super::register::{register, set};
use crate::http::statistics::Statistics;
use protocol::cluster::ClusterState;
use protocol::health::{Coverage, Problem};

type Labelled = Family<[(&'static str, &'static str); 1], Gauge>;

/// The health of a node, and of the cluster as that node sees it.
#[derive(Debug, Default)]
pub(crate) struct VerdictMetrics {
    ready: Gauge,
    problems: Labelled,
    partitions: Labelled,
    build: Labelled,
    overdue: Gauge,
    format: Gauge,
    enforces_access: Gauge,
    layouts: Gauge,
    clock_ahead: Gauge<f64, AtomicU64>,
}

impl VerdictMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        self.build
            .get_or_create(&[("version", env!("CARGO_PKG_VERSION"))])
            .set(1);
        register(
            registry,
            [
                (
                    "problem",
                    "1 for each problem that `/readyz` and `starling status` report of this node, \
                     by its `code`",
                    &self.problems,
                ),
                (
                    "partitions",
                    "Partitions by how many of their owners this node considers up. `state` is \
                     complete, below_n, below_quorum or unavailable",
                    &self.partitions,
                ),
                (
                    "build_info",
                    "1, with the `version` of the program",
                    &self.build,
                ),
            ],
        );
        register(
            registry,
            [
                (
                    "ready",
                    "1 if `/readyz` answers 200, otherwise 0",
                    &self.ready,
                ),
                (
                    "overdue_there_dots",
                    "Writes that peers have lacked for many seconds. Above 0 while all are up, a \
                     disk hangs or a node is too slow",
                    &self.overdue,
                ),
                (
                    "cluster_format",
                    "The format that the cluster has turned on",
                    &self.format,
                ),
                (
                    "access_enforced",
                    "1 if the access rules are enforced, otherwise 0",
                    &self.enforces_access,
                ),
                (
                    "ring_layouts",
                    "Layouts in use: more than 1 while the ring changes",
                    &self.layouts,
                ),
            ],
        );
        registry.register("clock_ahead_seconds", CLOCK_AHEAD, self.clock_ahead.clone());
    }

    pub(super) fn show(&self, statistics: &Statistics) {
        set([(
            &self.overdue,
            statistics.lags.values().map(|lag| lag.overdue_there).sum(),
        )]);
        self.clock_ahead.set(statistics.clock_ahead_ms as f64 / 1e3);
    }

    pub(crate) fn show_readiness(&self, is_ready: bool, problems: &[Problem]) {
        self.ready.set(is_ready.into());
        self.problems.clear();
        for problem in problems {
            self.problems
                .get_or_create(&[("code", problem.code())])
                .set(1);
        }
    }

    pub(crate) fn show_cluster(&self, state: &ClusterState) {
        self.format.set(state.gate.format.into());
        self.enforces_access.set(state.access.is_enforced().into());
        set([(
            &self.layouts,
            state.ring.iter().flat_map(|ring| ring.layouts()).count() as u64,
        )]);
    }

    pub(crate) fn show_partitions(&self, coverage: Coverage) {
        for (state, count) in [
            ("complete", coverage.complete),
            ("below_n", coverage.below_n),
            ("below_quorum", coverage.below_quorum),
            ("unavailable", coverage.unavailable),
        ] {
            self.partitions
                .get_or_create(&[("state", state)])
                .set(count.into());
        }
    }
}

const CLOCK_AHEAD: &str = "How far the wall clock is ahead of the cluster's median time; negative \
    if it is behind, 0 within half a second. If it is not 0, correct this clock";
