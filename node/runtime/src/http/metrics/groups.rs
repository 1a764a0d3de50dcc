//! The groups of metrics, as the reference lists them. Each help text says what a metric counts,
//! and what to do about an unusual value.

use prometheus_client::registry::Registry;

use super::Metrics;
use super::register::register;
use crate::log_queue::LogQueue;

/// Registers one group of metrics.
pub(super) type Register = fn(&Metrics, &mut Registry);

/// The heading of each group, and what registers it.
pub(super) const GROUPS: [(&str, Register); 8] = [
    ("Health", |metrics, registry| {
        metrics.verdict.register(registry);
    }),
    ("Clients", clients),
    ("By client and bucket", |metrics, registry| {
        metrics.access.register(registry);
    }),
    ("Store", store),
    ("Vnodes", |metrics, registry| {
        metrics.vnodes.register(registry);
        metrics.strong.register(registry);
        metrics.watches.register(registry);
    }),
    ("Replication", replication),
    ("Hints", |metrics, registry| {
        metrics.hints.register(registry);
    }),
    ("Members", |metrics, registry| {
        metrics.gossip.register(registry);
        metrics.regions.register(registry);
    }),
];

fn clients(metrics: &Metrics, registry: &mut Registry) {
    let all = "Client requests answered, by `kind` (read, write, lease, watch, inspect, cluster, \
               or refused before anything was done) and `outcome` (ok, or the kind of failure)";
    registry.register("operations", all, metrics.operations.clone());
    let latency = "Seconds from a client's request to its answer, by `kind`";
    registry.register("operation_seconds", latency, metrics.latency.clone());
    let dropped = "Spans that were lost, because the collector failed or was too slow";
    registry.register("dropped_spans", dropped, metrics.dropped_spans.clone());
    let dropped = "Lines of the log and the audit log that were lost, because stderr was not read";
    registry.register("dropped_log_lines", dropped, LogQueue::dropped());
    let counters = [
        (
            "received_bytes",
            "Bytes of client requests",
            &metrics.received_bytes,
        ),
        (
            "sent_bytes",
            "Bytes of responses to clients",
            &metrics.sent_bytes,
        ),
        (
            "expired_requests",
            "Requests from clients and nodes that were dropped because their deadline had passed. \
             If it grows, the node is overloaded",
            &metrics.expired,
        ),
        (
            "malformed_frames",
            "Frames that could not be decoded. Above 0, something is sending a different version \
             or protocol",
            &metrics.malformed_frames,
        ),
    ];
    register(registry, counters);
    let gauges = [
        (
            "client_connections",
            "Clients currently connected",
            &metrics.client_connections,
        ),
        (
            "certificate_end_seconds",
            "When the node's certificate, an intermediate or its authority expires, whichever is \
             first, as a Unix timestamp. Renew it a month ahead",
            &metrics.certificate_end,
        ),
        (
            "client_certificate_end_seconds",
            "The earliest expiry in the certificate chains of connected clients, as a Unix \
             timestamp. The largest integer if there are none",
            &metrics.client_certificate_end,
        ),
    ];
    register(registry, gauges);
}

fn store(metrics: &Metrics, registry: &mut Registry) {
    let inputs = "Writes, peers' requests and answers in one commit. It grows with the load";
    registry.register("commit_inputs", inputs, metrics.batch_inputs.clone());
    let counters = [
        ("commits", "Batches written to the store", &metrics.commits),
        (
            "written_bytes",
            "Bytes of keys and values written",
            &metrics.written_bytes,
        ),
        (
            "failed_commits",
            "Batches aborted because the store failed. Nothing in them was acknowledged",
            &metrics.failed_commits,
        ),
        (
            "corruptions",
            "Damaged rows or files found. Above 0, check the disk",
            &metrics.corruptions,
        ),
        (
            "inline_reads",
            "Replica reads that needed no commit",
            &metrics.inline_reads,
        ),
        (
            "disk_reads",
            "Requests to a replica that had to read rows from disk. If most do, raise \
             `storage.cache`",
            &metrics.disk_reads,
        ),
    ];
    register(registry, counters);
    let gauges = [
        ("rows", "Rows, approximately", &metrics.rows),
        (
            "dotlog_events",
            "Events in the event log. They are kept until all owners have them, so \
             the number grows while an owner is down",
            &metrics.dotlog_events,
        ),
        (
            "records",
            "Operation records, which make a repeated write count once: one for each write in the \
             last half hour",
            &metrics.records,
        ),
        (
            "store_bytes",
            "Bytes of the store's files",
            &metrics.store_bytes,
        ),
    ];
    register(registry, gauges);
    metrics.disk.register(registry);
}

fn replication(metrics: &Metrics, registry: &mut Registry) {
    let gauges = [
        (
            "peers_reachable",
            "Peers that this node is connected to",
            &metrics.peers_reachable,
        ),
        (
            "missing_here_dots",
            "Writes that peers have and this node lacks, at the last comparison",
            &metrics.missing_here,
        ),
        (
            "missing_there_dots",
            "Writes that this node has and peers lack, at the last comparison",
            &metrics.missing_there,
        ),
        (
            "stamps_ahead",
            "Timestamps from peers that were over half a second in the future. Above 0, check the \
             clocks",
            &metrics.stamps_ahead,
        ),
        (
            "clock_ahead_milliseconds",
            "`starling_clock_ahead_seconds` in milliseconds",
            &metrics.clock_ahead,
        ),
    ];
    register(registry, gauges);
    repairs(metrics, registry);
    metrics.large_values.register(registry);
}

fn repairs(metrics: &Metrics, registry: &mut Registry) {
    let counters = [
        (
            "pulls",
            "Requests to peers for missing writes",
            &metrics.pulls,
        ),
        (
            "rows_pulled",
            "Rows received through pulls and full syncs",
            &metrics.rows_pulled,
        ),
        (
            "pulled_but_equal_dots",
            "Pulled writes that this node already had. Usually near 0",
            &metrics.pulled_but_equal,
        ),
        (
            "repairs",
            "Keys on which a read found two owners to differ",
            &metrics.repairs,
        ),
        (
            "hedges",
            "Reads that asked one more owner early, because one was slow",
            &metrics.hedges,
        ),
        (
            "trimmed_events",
            "Events removed from the event log, because every owner has them on disk",
            &metrics.trimmed,
        ),
    ];
    register(registry, counters);
}
