//! The metrics of one node, as `OpenMetrics`. The reference of metrics in the documentation is
//! generated from their help texts.

mod access;
mod disk;
mod gossip;
mod groups;
mod hints;
mod large_values;
mod outcome;
mod regions;
mod register;
mod requests;
mod strong;
mod verdict;
mod vnodes;
mod watches;

use std::sync::{Mutex, OnceLock, PoisonError};
use std::time::Duration;

use prometheus_client::encoding::text::encode;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use super::statistics::Statistics;
use access::AccessMetrics;
pub(crate) use access::{BucketSeries, ClientSeries};
pub use access::{MAX_BUCKET_LABELS, MAX_CLIENT_LABELS};
use disk::DiskMetrics;
pub(crate) use gossip::GossipMetrics;
use groups::{GROUPS, Register};
use hints::HintMetrics;
use large_values::LargeValueMetrics;
pub(crate) use outcome::outcome;
use protocol::health::{Coverage, Problem};
use protocol::replica::Lag;
use regions::RegionMetrics;
use register::set;
use requests::RequestCounts;
use ring::{MemberState, NodeId, Region};
use strong::StrongMetrics;
use verdict::VerdictMetrics;
use vnodes::VnodeMetrics;
use watches::WatchMetrics;
use wire::{Response, Role};

/// The metrics of one node. Any thread may use them.
#[derive(Debug)]
pub struct Metrics {
    registry: Mutex<Registry>,
    operations: Family<[Label; 2], Counter>,
    latency: Latencies,
    /// The series of these two metrics for successful reads and for writes. They are cached,
    /// because the lookup costs more than the update.
    frequent: [OnceLock<(Counter, Histogram)>; 2],
    pub(crate) requests: RequestCounts,
    commits: Counter,
    batch_inputs: Histogram,
    written_bytes: Counter,
    records: Gauge,
    rows: Gauge,
    dotlog_events: Gauge,
    store_bytes: Gauge,
    missing_here: Gauge,
    missing_there: Gauge,
    stamps_ahead: Gauge,
    clock_ahead: Gauge,
    disk: DiskMetrics,
    /// Clients, buckets and refusals.
    pub(crate) access: AccessMetrics,
    /// Reads of large values.
    pub(crate) large_values: LargeValueMetrics,
    hints: HintMetrics,
    vnodes: VnodeMetrics,
    strong: StrongMetrics,
    watches: WatchMetrics,
    pub(crate) regions: RegionMetrics,
    /// What `starling status` says.
    pub(crate) verdict: VerdictMetrics,
    /// The spans that did not reach the collector.
    pub(crate) dropped_spans: Counter,
    /// Gossip and membership.
    pub(crate) gossip: GossipMetrics,
    /// The batches that were aborted because the store failed.
    pub(crate) failed_commits: Counter,
    /// The damaged rows and files that were found.
    pub(crate) corruptions: Counter,
    /// The reads that were answered without the committer.
    pub(crate) inline_reads: Counter,
    /// Requests to this replica that needed rows from a file.
    pub(crate) disk_reads: Counter,
    /// The bytes of client requests.
    pub(crate) received_bytes: Counter,
    /// The bytes of responses to clients.
    pub(crate) sent_bytes: Counter,
    /// The connected clients.
    pub(crate) client_connections: Gauge,
    /// When the first certificate that the node depends on expires, as a Unix time.
    pub(crate) certificate_end: Gauge,
    /// The same for the connected clients.
    pub(crate) client_certificate_end: Gauge,
    /// The peers that this node's calls reach.
    pub(crate) peers_reachable: Gauge,
    /// The frames that could not be decoded.
    pub(crate) malformed_frames: Counter,
    /// The requests that were not carried out because their deadline had passed.
    pub(crate) expired: Counter,
    /// The dot pulls that this node has asked for.
    pub(crate) pulls: Counter,
    /// The rows that pulls and full syncs have brought.
    pub(crate) rows_pulled: Counter,
    /// The keys that a read found different at two owners.
    pub(crate) repairs: Counter,
    /// The reads that were hedged.
    pub(crate) hedges: Counter,
    /// The pulled dots that this node had already.
    pub(crate) pulled_but_equal: Counter,
    /// The events that were trimmed from the dotlog.
    pub(crate) trimmed: Counter,
}

/// The name and the value of a label.
type Label = (&'static str, &'static str);

type Latencies = Family<[Label; 1], Histogram, fn() -> Histogram>;

/// What a client asked for, as far as the metrics distinguish it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// A read of data.
    Read,
    /// A write.
    Write,
    /// A request about a lease. Those of waiters are slow on purpose.
    Lease,
    /// The poll of a watch. It is slow on purpose too.
    Watch,
    /// An inspection of replicas.
    Inspect,
    /// A request about the ring, a status or a bucket.
    Cluster,
    /// A request that was refused before anything was done, or could not be decoded.
    Refused,
}

impl Default for Metrics {
    fn default() -> Self {
        Self::new()
    }
}

impl Metrics {
    /// Creates the metrics, all at zero.
    pub(crate) fn new() -> Self {
        let metrics = Self {
            registry: Mutex::default(),
            operations: Family::default(),
            latency: Family::new_with_constructor(latency_histogram),
            frequent: Default::default(),
            requests: RequestCounts::default(),
            commits: Counter::default(),
            batch_inputs: Histogram::new(exponential_buckets(1.0, 2.0, 10)),
            written_bytes: Counter::default(),
            records: Gauge::default(),
            rows: Gauge::default(),
            dotlog_events: Gauge::default(),
            store_bytes: Gauge::default(),
            missing_here: Gauge::default(),
            missing_there: Gauge::default(),
            stamps_ahead: Gauge::default(),
            clock_ahead: Gauge::default(),
            disk: DiskMetrics::default(),
            access: AccessMetrics::default(),
            large_values: LargeValueMetrics::default(),
            hints: HintMetrics::default(),
            vnodes: VnodeMetrics::default(),
            strong: StrongMetrics::default(),
            watches: WatchMetrics::default(),
            regions: RegionMetrics::default(),
            verdict: VerdictMetrics::default(),
            dropped_spans: Counter::default(),
            gossip: GossipMetrics::default(),
            pulled_but_equal: Counter::default(),
            trimmed: Counter::default(),
            failed_commits: Counter::default(),
            corruptions: Counter::default(),
            inline_reads: Counter::default(),
            disk_reads: Counter::default(),
            received_bytes: Counter::default(),
            sent_bytes: Counter::default(),
            client_connections: Gauge::default(),
            certificate_end: Gauge::default(),
            client_certificate_end: Gauge::default(),
            peers_reachable: Gauge::default(),
            malformed_frames: Counter::default(),
            expired: Counter::default(),
            pulls: Counter::default(),
            rows_pulled: Counter::default(),
            repairs: Counter::default(),
            hedges: Counter::default(),
        };
        let mut registry = Registry::with_prefix("starling");
        for (_, register) in GROUPS {
            register(&metrics, &mut registry);
        }
        let shown = metrics.registry.lock();
        *shown.unwrap_or_else(PoisonError::into_inner) = registry;
        metrics
    }

    /// Counts a response to a client.
    pub(crate) fn count_response(&self, kind: RequestKind, response: &Response, took: Duration) {
        let look_up = || {
            let labels = [("kind", kind.label()), ("outcome", outcome(response))];
            let count = self.operations.get_or_create(&labels).clone();
            (count, self.latency.get_or_create(&[labels[0]]).clone())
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
            (RequestKind::Read, _) => self.frequent[0].get_or_init(look_up),
            (RequestKind::Write, _) => self.frequent[1].get_or_init(look_up),
        };
        count.inc();
        latency.observe(took.as_secs_f64());
        if matches!(kind, RequestKind::Read | RequestKind::Write) {
            self.requests
                .count(matches!(response, Response::Failed(_)), took);
        }
    }

    /// Counts a batch that was written.
    pub(crate) fn count_commit(&self, inputs: usize, bytes: usize) {
        self.commits.inc();
        // A batch has at most a few hundred inputs, so the conversion is exact.
        self.batch_inputs
            .observe(f64::from(u32::try_from(inputs).unwrap_or(u32::MAX)));
        self.written_bytes
            .inc_by(u64::try_from(bytes).unwrap_or(u64::MAX));
    }

    /// Shows the latest statistics of the vnodes and the store.
    pub(crate) fn show(&self, statistics: &Statistics) {
        let sum = |of: fn(&Lag) -> u64| -> u64 { statistics.lags.values().map(of).sum() };
        set([
            (&self.records, statistics.records),
            (&self.rows, statistics.rows),
            (&self.dotlog_events, statistics.events),
            (&self.store_bytes, statistics.disk_bytes),
            (&self.missing_here, sum(|lag| lag.missing_here)),
            (&self.missing_there, sum(|lag| lag.missing_there)),
            (&self.stamps_ahead, statistics.stamps_ahead),
        ]);
        self.clock_ahead.set(statistics.clock_ahead_ms);
        self.verdict.show(statistics);
        self.disk.show(statistics);
        self.hints.show(statistics);
        self.vnodes.show(statistics);
        self.strong.show(statistics);
        self.watches.show(statistics);
        self.regions.show(&statistics.region_lags);
    }

    /// Returns the text of `/metrics`.
    pub(crate) fn encode(&self) -> String {
        text_of(&self.registry.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Returns the heading of each group of metrics, and its text in `/metrics`, for the reference.
/// Each metric has at least one sample, because those without one are not in the text.
#[must_use]
pub fn metric_groups() -> Vec<(&'static str, String)> {
    let metrics = Metrics::new();
    let kind = ("kind", RequestKind::Read.label());
    let labels = [kind, ("outcome", "ok")];
    metrics.operations.get_or_create(&labels).inc();
    metrics.latency.get_or_create(&[kind]).observe(0.0);
    metrics.access.client(&Role::Client("shop".to_owned()));
    metrics.verdict.show_readiness(false, &[Problem::NoCluster]);
    metrics.verdict.show_partitions(Coverage::default());
    metrics.access.bucket("carts");
    let member = protocol::control::MemberGauge {
        is_former: false,
        id: NodeId(1),
        name: "n1".to_owned(),
        state: MemberState::Alive,
        phi: 0.0,
        other_region: Some(Region::DEFAULT),
    };
    metrics.gossip.show(&member);
    metrics.regions.show_members(&[member]);
    metrics
        .regions
        .show(&[(Region::DEFAULT, Duration::ZERO)].into());
    let text = |(heading, register): (_, Register)| {
        let mut registry = Registry::with_prefix("starling");
        register(&metrics, &mut registry);
        (heading, text_of(&registry))
    };
    GROUPS.map(text).into()
}

fn text_of(registry: &Registry) -> String {
    let mut text = String::new();
    if encode(&mut text, registry).is_err() {
        tracing::error!("the metrics could not be encoded");
    }
    text
}

impl RequestKind {
    fn label(self) -> &'static str {
        match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Lease => "lease",
            Self::Watch => "watch",
            Self::Inspect => "inspect",
            Self::Cluster => "cluster",
            Self::Refused => "refused",
        }
    }
}

fn latency_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.000_05, 2.0, 18))
}
