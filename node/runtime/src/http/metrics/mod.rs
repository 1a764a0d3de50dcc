//! The metrics of one node, as `OpenMetrics`. The reference of metrics in the documentation is
//! generated from their help texts.

mod access;
mod cluster;
mod outcome;
mod requests;
mod table;

use std::sync::OnceLock;
use std::time::Duration;

use prometheus_client::encoding::text::{encode_eof, encode_registry};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;

use access::LabelLimit;
pub(crate) use access::{BucketSeries, ClientSeries};
pub use access::{MAX_BUCKET_LABELS, MAX_CLIENT_LABELS};
pub(crate) use outcome::outcome;
use protocol::disk_space::Room;
use protocol::health::{Coverage, Problem};
use protocol::server::{RequestKind, Statistics};
use requests::RequestCounts;
use ring::{MemberState, NodeId, Region};
pub use table::Metrics;
use table::set;
use wire::{Response, Role};

/// What [`Metrics`] keeps beside the metrics.
#[derive(Debug, Default)]
struct Tracked {
    /// The series of successful reads and writes. The lookup costs more than the update.
    reads: OnceLock<(Counter, Histogram)>,
    writes: OnceLock<(Counter, Histogram)>,
    requests: RequestCounts,
    clients: LabelLimit,
    buckets: LabelLimit,
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// Creates the metrics, all at zero.
    pub(crate) fn new() -> Self {
        let metrics = Self::at_zero();
        let version = [("version", env!("CARGO_PKG_VERSION"))];
        metrics.build_info.get_or_create(&version).set(1);
        metrics
    }

    /// Counts a response to a client.
    pub(crate) fn count_response(&self, kind: RequestKind, response: &Response, took: Duration) {
        let look_up = || {
            let labels = [("kind", label_of(kind)), ("outcome", outcome(response))];
            let count = self.operations.get_or_create(&labels).clone();
            (
                count,
                self.operation_seconds.get_or_create(&[labels[0]]).clone(),
            )
        };
        let (count, latency) = match (kind, response) {
            (_, Response::Failed(_))
            | (
                RequestKind::Lease
                | RequestKind::Watch
                | RequestKind::Inspect
                | RequestKind::Cluster
                | RequestKind::Refused,
                _,
            ) => &look_up(),
            (RequestKind::Read, _) => self.tracked.reads.get_or_init(look_up),
            (RequestKind::Write, _) => self.tracked.writes.get_or_init(look_up),
        };
        count.inc();
        latency.observe(took.as_secs_f64());
        if matches!(kind, RequestKind::Read | RequestKind::Write) {
            self.tracked
                .requests
                .count(matches!(response, Response::Failed(_)), took);
        }
    }

    /// Counts a batch that was written.
    pub(crate) fn count_commit(&self, inputs: usize, bytes: usize) {
        self.commits.inc();
        // A batch has at most a few hundred inputs, so the conversion is exact.
        self.commit_inputs
            .observe(f64::from(u32::try_from(inputs).unwrap_or(u32::MAX)));
        self.written_bytes
            .inc_by(u64::try_from(bytes).unwrap_or(u64::MAX));
    }

    /// Counts a gossip message that was sent.
    pub(crate) fn count_gossip_sent(&self, bytes: usize) {
        self.gossip_sent_messages.inc();
        self.gossip_sent_bytes.inc_by(bytes as u64);
    }

    /// Counts a gossip message that has arrived.
    pub(crate) fn count_gossip_received(&self, bytes: usize) {
        self.gossip_received_messages.inc();
        self.gossip_received_bytes.inc_by(bytes as u64);
    }

    pub(crate) fn requests(&self) -> &RequestCounts {
        &self.tracked.requests
    }

    /// Shows the latest statistics of the vnodes and the store.
    pub(crate) fn show(&self, statistics: &Statistics) {
        self.show_gauges(statistics);
        self.show_region_lags(&statistics.region_lags);
        self.show_pass_ages(&statistics.pass_ages);
        self.clock_ahead_milliseconds.set(statistics.clock_ahead_ms);
        self.clock_ahead_seconds
            .set(statistics.clock_ahead_ms as f64 / 1e3);
        if let Some(free) = statistics.free_bytes {
            set(&self.disk_free_bytes, free);
        }
        self.disk_full.set(match statistics.room {
            Room::Ample => 0,
            Room::Scarce => 1,
            Room::Spent => 2,
        });
    }

    /// Returns the text of `/metrics`.
    pub(crate) fn encode(&self) -> String {
        let own = self.groups().into_iter().map(|(_, registry)| registry);
        text_of(own.chain([process::metrics()]))
    }
}

/// Returns the heading of each group of metrics, and its text in `/metrics`, for the reference.
/// Each metric has at least one sample, because those without one are not in the text.
pub fn metric_groups() -> Vec<(&'static str, String)> {
    let metrics = Metrics::new();
    let kind = ("kind", label_of(RequestKind::Read));
    let labels = [kind, ("outcome", "ok")];
    metrics.operations.get_or_create(&labels).inc();
    metrics
        .operation_seconds
        .get_or_create(&[kind])
        .observe(0.0);
    metrics.client(&Role::Client("shop".to_owned()));
    metrics.show_readiness(false, &[Problem::SweepWaits(vec!["n1".to_owned()])]);
    metrics.show_partitions(Coverage::default());
    metrics.show_pass_ages(&[("expiry", Duration::ZERO)].into());
    metrics.bucket("carts");
    let member = protocol::control::MemberGauge {
        is_former: false,
        id: NodeId(1),
        name: "n1".to_owned(),
        state: MemberState::Alive,
        phi: 0.0,
        other_region: Some(Region::DEFAULT),
    };
    metrics.show_member(&member);
    metrics.show_region_members(&[member]);
    metrics.show_region_lags(&[(Region::DEFAULT, Duration::ZERO)].into());
    metrics.show_limited_buckets(&[wire::LimitedBucket {
        name: "cache".to_owned(),
        size: 0,
        max_size: 1,
    }]);
    metrics.show_unfinished_restores(vec!["carts".to_owned()]);
    let groups = metrics.groups().into_iter();
    groups
        .chain([("The process", process::metrics())])
        .map(|(heading, registry)| (heading, text_of([registry])))
        .collect()
}

fn text_of(registries: impl IntoIterator<Item = Registry>) -> String {
    let mut text = String::new();
    let mut registries = registries.into_iter();
    let encoded = registries.try_for_each(|registry| encode_registry(&mut text, &registry));
    if encoded.and_then(|()| encode_eof(&mut text)).is_err() {
        tracing::error!("the metrics could not be encoded");
    }
    text
}

fn label_of(kind: RequestKind) -> &'static str {
    match kind {
        RequestKind::Read => "read",
        RequestKind::Write => "write",
        RequestKind::Lease => "lease",
        RequestKind::Watch => "watch",
        RequestKind::Inspect => "inspect",
        RequestKind::Cluster => "cluster",
        RequestKind::Refused => "refused",
    }
}
