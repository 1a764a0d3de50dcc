//! The table of all metrics. The comment of each is its help text, and its line in the reference:
//! it says what the metric counts, and what to do about an unusual value.

use std::sync::atomic::AtomicU64;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;

use super::Tracked;
use crate::log_queue::LogQueue;
use protocol::server::Statistics;

/// Defines [`Metrics`]. A row is `name: Type;`, with `= value` if it does not begin with the
/// default, and with `=> number` if it is a gauge of the statistics.
macro_rules! table {
    ($statistics:ident; $($heading:literal {$(
        $(#[doc = $help:literal])+
        $name:ident: $type:ty $(= $initial:expr)? $(=> $number:expr)?;
    )*})*) => {
        /// The metrics of one node, each under its name without `starling_`. Any thread may use
        /// them.
        #[derive(Debug)]
        pub struct Metrics {
            $($(pub(crate) $name: $type,)*)*
            pub(super) tracked: Tracked,
        }

        impl Metrics {
            pub(super) fn at_zero() -> Self {
                Self {
                    tracked: Tracked::default(),
                    $($($name: table!(@initial $($initial)?),)*)*
                }
            }

            /// Returns the heading and the metrics of each group.
            pub(super) fn groups(&self) -> Vec<(&'static str, Registry)> {
                vec![$({
                    let mut registry = Registry::with_prefix("starling");
                    $(
                        let help = concat!($($help),+).trim_start().trim_end_matches('.');
                        registry.register(stringify!($name), help, self.$name.clone());
                    )*
                    ($heading, registry)
                }),*]
            }

            pub(super) fn show_gauges(&self, $statistics: &Statistics) {
                $($($(set(&self.$name, $number);)?)*)*
            }
        }
    };
    (@initial) => { Default::default() };
    (@initial $initial:expr) => { $initial };
}

table! {
    statistics;

    "Health" {
        /// 1 for each problem that `/readyz` and `starling status` report of this node, by its
        /// `code`.
        problem: Family<Labels<1>, Gauge>;
        /// Partitions by how many of their owners this node considers up. `state` is complete,
        /// below_n, below_quorum or unavailable.
        partitions: Family<Labels<1>, Gauge>;
        /// 1, with the `version` of the program.
        build_info: Family<Labels<1>, Gauge>;
        /// 1 if `/readyz` answers 200, otherwise 0.
        ready: Gauge;
        /// Writes that peers have lacked for many seconds. Above 0 while all are up, a disk hangs
        /// or a node is too slow.
        overdue_there_dots: Gauge => statistics.lags.values().map(|lag| lag.overdue_there).sum();
        /// The format that the cluster has turned on.
        cluster_format: Gauge;
        /// 1 if the access rules are enforced, otherwise 0.
        access_enforced: Gauge;
        /// Layouts in use: more than 1 while the ring changes.
        ring_layouts: Gauge;
        /// How far the wall clock is ahead of the cluster's median time; negative if it is behind,
        /// 0 within half a second. If it is not 0, correct this clock.
        clock_ahead_seconds: FloatGauge;
    }

    "Clients" {
        /// Client requests answered, by `kind` (read, write, lease, watch, inspect, cluster, or
        /// refused before anything was done) and `outcome` (ok, or the kind of failure).
        operations: Family<Labels<2>, Counter>;
        /// Seconds from a client's request to its answer, by `kind`.
        operation_seconds: Latencies = Family::new_with_constructor(latency_histogram);
        /// Spans that were lost, because the collector failed or was too slow.
        dropped_spans: Counter;
        /// Lines of the log and the audit log that were lost, because stderr was not read.
        dropped_log_lines: Counter = LogQueue::dropped();
        /// Bytes of client requests.
        received_bytes: Counter;
        /// Bytes of responses to clients.
        sent_bytes: Counter;
        /// Requests from clients and nodes that were dropped because their deadline had passed. If
        /// it grows, the node is overloaded.
        expired_requests: Counter;
        /// Frames that could not be decoded. Above 0, something is sending a different version or
        /// protocol.
        malformed_frames: Counter;
        /// Clients currently connected.
        client_connections: Gauge;
        /// When the node's certificate, an intermediate or its authority expires, whichever is
        /// first, as a Unix timestamp. Renew it a month ahead.
        certificate_end_seconds: Gauge;
        /// The earliest expiry in the certificate chains of connected clients, as a Unix timestamp.
        /// The largest integer if there are none.
        client_certificate_end_seconds: Gauge;
    }

    "By client and bucket" {
        /// Requests by `client` and `result`: allowed, tolerated (only because the rules are not
        /// enforced), denied, or over_quota.
        client_requests: Family<Names<2>, Counter>;
        /// Bytes of requests and responses, by `client` and `direction` (received or sent).
        client_bytes: Family<Names<2>, Counter>;
        /// Admitted requests by `bucket` and `kind` (read or write).
        bucket_requests: Family<Names<2>, Counter>;
        /// Bytes of these requests and their responses, by `bucket` and `direction`.
        bucket_bytes: Family<Names<2>, Counter>;
        /// The share of its limit that a `bucket` uses. At 1, writes that add data fail.
        bucket_limit_used_ratio: Family<Names<1>, FloatGauge>;
        /// 1 for a `bucket` that a restore has begun to write and has not finished. Only some nodes
        /// report each bucket.
        bucket_restore_unfinished: Family<Names<1>, Gauge>;
        /// The bytes of a `bucket` that count towards its limit.
        bucket_used_bytes: Family<Names<1>, Gauge>;
        /// Requests and connections refused for a missing right, a quota, a revoked key, or because
        /// their node was removed. The audit log says whose.
        refusals: Counter;
        /// Refusals that are not in the audit log, because one client had too many.
        refusals_unlogged: Counter;
    }

    "Store" {
        /// Writes, peers' requests and answers in one commit. It grows with the load.
        commit_inputs: Histogram = Histogram::new(exponential_buckets(1.0, 2.0, 10));
        /// Batches written to the store.
        commits: Counter;
        /// Bytes of keys and values written.
        written_bytes: Counter;
        /// Batches aborted because the store failed. Nothing in them was acknowledged.
        failed_commits: Counter;
        /// Damaged rows or files found. Above 0, check the disk.
        corruptions: Counter;
        /// Replica reads that needed no commit.
        inline_reads: Counter;
        /// Requests to a replica that had to read rows from disk, or hundreds of rows. If most gets
        /// and writes do, raise `storage.cache`.
        disk_reads: Counter;
        /// Rows, approximately.
        rows: Gauge => statistics.rows;
        /// Events in the event log. They are kept until all owners have them, so the number grows
        /// while an owner is down.
        dotlog_events: Gauge => statistics.events;
        /// Operation records, which make a repeated write count once. A record is kept for two
        /// retry windows, unless it is freed early.
        records: Gauge => statistics.records;
        /// Records that were freed early since the node started, because their clients reported
        /// that they will not repeat the writes.
        records_freed: Gauge => statistics.freed_records;
        /// Bytes of the store's files.
        store_bytes: Gauge => statistics.disk_bytes;
        /// Free bytes on the store's disk.
        disk_free_bytes: Gauge;
        /// 0 if there is enough space, 1 if writes that grow the store are refused, 2 if all are.
        /// Above 0, add space.
        disk_full: Gauge;
        /// Files awaiting compaction, in the table that has the most. Usually about 4. From 6 on,
        /// the heaviest writers are slowed down.
        store_unsorted_files: Gauge => statistics.unsorted_files;
        /// Bytes awaiting compaction, in the table that has the most.
        store_unsorted_bytes: Gauge => statistics.unsorted_bytes;
        /// Client writes that the node refuses because its store is falling behind, per thousand.
        /// If it stays above 0, the CPU is overloaded or the disk is too slow.
        store_pressure: Gauge => statistics.pressure.into();
        /// Write stalls and slowdowns since the store was opened. Usually 0.
        store_stalls: Gauge => statistics.stalls;
        /// Lookups of a row or a range in RocksDB since the store was opened. Rows in the row cache
        /// need none.
        store_lookups: Gauge => statistics.lookups;
        /// Bytes of the event log and the records that it holds back, estimated. It grows while an
        /// owner is down.
        event_log_bytes: Gauge => statistics.log.bytes;
        /// The limit of the event log: `limits.event_log`, or the free space if that is less.
        event_log_limit_bytes: Gauge => statistics.log.limit;
        /// Vnodes that another owner has to copy whole, because the event log reached its limit.
        event_log_cut_vnodes: Gauge => statistics.log.cut_vnodes;
        /// While a node is away: how much of its space for operation ids the fullest vnode has
        /// used. At 100, a retried write can count twice.
        id_space_used_percent: Gauge => statistics.id_space_percent;
    }

    "Memory" {
        /// Bytes of cached rows, blocks, indexes and filters. They grow up to `storage.cache`.
        memory_cache_bytes: Gauge => statistics.cache_bytes;
        /// Bytes of write buffers: up to four times `storage.write_buffer`, and more in a burst.
        memory_write_buffer_bytes: Gauge => statistics.write_buffer_bytes;
        /// Bytes that the reads and writes of clients hold or have reserved.
        memory_request_bytes: Gauge;
        /// Estimated bytes of the records of operations in memory. They grow while an owner is
        /// down, up to a limit.
        memory_record_bytes: Gauge => statistics.record_bytes;
    }

    "Vnodes" {
        /// Vnodes of this node.
        vnodes: Gauge => statistics.vnodes;
        /// Vnodes that do not count for reads yet.
        vnodes_catching_up: Gauge => statistics.catching_up;
        /// Vnodes that were refilled from too few intact owners. Above 0, acknowledged writes may
        /// be lost.
        vnodes_with_possible_loss: Gauge => statistics.possible_losses;
        /// Vnodes that are out of use because they are damaged or unreadable. Above 0, check the
        /// disk; the other owners replace the data.
        vnodes_quarantined: Gauge => statistics.quarantined.len() as u64;
        /// Vnodes whose rows were all compared with the other owners since the node started.
        scrub_walks: Gauge => statistics.scrub.walked;
        /// Versions that only this node had lost, and that were restored. Above 0, check its disk.
        scrub_restored: Gauge => statistics.scrub.restored;
        /// Versions on which owners with equal clocks differ for unknown reasons. Above 0, check
        /// the disks of all owners.
        scrub_alarms: Gauge => statistics.scrub.alarms;
        /// Ranges of rows that could not be compared. The next pass tries again.
        scrub_given_up: Gauge => statistics.scrub.given_up;
        /// The longest time since any vnode was last found equal on all its owners. A pass takes at
        /// least five seconds per vnode.
        scrub_unagreed_seconds: Gauge => statistics.unagreed_ms / 1_000;
        /// Actors in the clocks of the vnodes, about 20 bytes each. Each restart of an owner adds
        /// one when it next writes.
        clock_actors: Gauge => statistics.clocks.actors;
        /// Writes in the clocks of the vnodes that follow a missing one. Usually near 0.
        clock_dots: Gauge => statistics.clocks.beyond_bases;
        /// Vnodes that do not vote on strong keys until they have heard all other owners.
        vnodes_recovering_votes: Gauge => statistics.recovering_votes;
        /// Times that this node has become the proposer of a partition's strong keys since it
        /// started.
        strong_takeovers: Gauge => statistics.takeovers;
        /// Times since the start that a vnode has found its index damaged, and has built it again.
        index_rebuilds: Gauge => statistics.index_rebuilds;
        /// Polls of watches that wait for a change.
        watch_polls_waiting: Gauge => statistics.watches.waiting;
        /// Polls since the start whose cursors were older than the journal.
        watch_gaps: Gauge => statistics.watches.gaps;
        /// Journals: one for each watched bucket in each vnode.
        journals: Gauge => statistics.watches.journals;
        /// Approximate bytes of all journals.
        journal_bytes: Gauge => statistics.watches.journal_bytes;
        /// Times since the start that a journal lost entries early, for lack of space.
        journal_cuts: Gauge => statistics.watches.journal_cuts;
    }

    "Replication" {
        /// Peers that this node is connected to.
        peers_reachable: Gauge;
        /// Writes that peers have and this node lacks, at the last comparison.
        missing_here_dots: Gauge => statistics.lags.values().map(|lag| lag.missing_here).sum();
        /// Writes that this node has and peers lack, at the last comparison.
        missing_there_dots: Gauge => statistics.lags.values().map(|lag| lag.missing_there).sum();
        /// Timestamps from peers that were over half a second in the future. Above 0, check the
        /// clocks.
        stamps_ahead: Gauge => statistics.stamps_ahead;
        /// `starling_clock_ahead_seconds` in milliseconds.
        clock_ahead_milliseconds: Gauge;
        /// Requests to peers for missing writes.
        pulls: Counter;
        /// Rows received through pulls and full syncs.
        rows_pulled: Counter;
        /// Vnodes that this node is copying from other owners.
        refill_vnodes: Gauge => statistics.refill.map_or(0, |refill| refill.vnodes);
        /// For how long those vnodes have received nothing. A pause does not count.
        refill_stalled_seconds: Gauge => statistics.refill.unwrap_or_default().stalled_seconds;
        /// Pulled writes that this node already had. Usually near 0.
        pulled_but_equal_dots: Counter;
        /// Keys on which a read found two owners to differ.
        repairs: Counter;
        /// Reads that asked one more owner early, because one was slow.
        hedges: Counter;
        /// Events removed from the event log, because every owner has them on disk.
        trimmed_events: Counter;
        /// Large values that peers left out of their answers, because another owner sends them.
        bodies_left_out: Counter;
        /// Owners that were asked again for a value that they had left out.
        bodies_fetched: Counter;
    }

    "Hints" {
        /// Writes kept as a stand-in for owners that were down. If it keeps growing, an owner is
        /// still down.
        hints: Gauge => statistics.hints_kept.0;
        /// Bytes of the hints that this node keeps.
        hints_bytes: Gauge => statistics.hints_kept.1;
        /// Hints delivered to owners since the node started.
        hints_delivered: Gauge => statistics.hints_delivered;
        /// Partitions whose hints are damaged or unreadable, and not delivered. Above 0, check the
        /// disk; the log says what may be lost.
        hints_damaged: Gauge => statistics.hints_damaged.len() as u64;
    }

    "Members" {
        /// How suspicious a peer's silence is: normally near 0. At 3 other nodes probe it, and at 8
        /// it is suspected.
        phi: Family<Names<2>, FloatGauge>;
        /// The state of a peer: 0 up, 1 suspected, 2 down, 3 removed.
        member_state: Family<Names<2>, Gauge>;
        /// How much this node distrusts its own observations, from 0 to 8. The higher it is, the
        /// longer the node waits before suspecting others.
        gossip_local_health: Gauge;
        /// Gossip messages sent: 5 to 17 per second when idle.
        gossip_sent_messages: Counter;
        /// Bytes of gossip sent.
        gossip_sent_bytes: Counter;
        /// Gossip messages received.
        gossip_received_messages: Counter;
        /// Bytes of gossip received.
        gossip_received_bytes: Counter;
        /// Gossip messages dropped because the queue was full. Their content is sent again.
        gossip_dropped_messages: Counter;
        /// How often this node has marked a member down.
        members_down: Counter;
        /// How often this node has refuted a suspicion against it.
        refutations: Counter;
        /// How often this process was paused for half a second or longer. If it grows, check CPU,
        /// memory and disk.
        pauses: Counter;
        /// How far another `region` is behind: the age of the oldest write here that most of its
        /// owners there are not known to have. Up to 2 while it keeps up.
        region_lag_seconds: Family<Names<1>, FloatGauge>;
        /// 1 for each running `owner` that keeps this node from removing expired keys.
        sweep_blocked: Family<Names<1>, Gauge>;
        /// How long ago each `pass` over the store was last complete, or the node started:
        /// `expiry`, which also finds counters to fold, `records` or `checksums`.
        pass_age_seconds: Family<Names<1>, FloatGauge>;
        /// How many clients may be connected: `limits.connections`.
        client_connection_limit: Gauge;
        /// Nodes with data in another `region` that this node considers up. 0 if the region is down
        /// or cut off.
        region_nodes_up: Family<Names<1>, Gauge>;
    }
}

/// Labels whose values are fixed.
type Labels<const N: usize> = [(&'static str, &'static str); N];
/// Labels whose values are names.
pub(super) type Names<const N: usize> = [(&'static str, String); N];
type Latencies = Family<Labels<1>, Histogram, fn() -> Histogram>;
type FloatGauge = Gauge<f64, AtomicU64>;

/// Sets a gauge to a number that is never negative.
pub(super) fn set(gauge: &Gauge, number: u64) {
    gauge.set(i64::try_from(number).unwrap_or(i64::MAX));
}

fn latency_histogram() -> Histogram {
    Histogram::new(exponential_buckets(0.000_05, 2.0, 18))
}
