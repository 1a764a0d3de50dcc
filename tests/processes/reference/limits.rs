//! The page of limits: those that users meet, with the values of the code. Internal limits are
//! documented where they are defined.

use std::fmt::Write;
use std::time::Duration;

use protocol::access::{MAX_AUDITED, MAX_AUDITED_OF_CLIENT, MAX_REVOKED_KEYS, MAX_RULES};
use protocol::api::MAX_TTL_MS;
use protocol::cluster::{MAX_BUCKETS, MAX_STATE, REMEMBERED_REQUESTS};
use protocol::coordinator::{MAX_POLLS, MAX_POLLS_OF_CLIENT, MAX_STRONG_OPERATIONS};
use protocol::proposals::{MAX_CONTENDERS, MAX_LEASES};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::{MAX_MEMBERS, MAX_REGIONS, QBits, ReplicaCount};
use runtime::config::Config;
use runtime::http::{MAX_BUCKET_LABELS, MAX_CLIENT_LABELS};
use starling::{MAX_SESSION_BYTES, wire};

/// What is limited, the limit, and what happens above it.
type Row = (&'static str, String, &'static str);

/// Returns the page.
pub fn page() -> anyhow::Result<String> {
    let mut page = INTRODUCTION.to_owned();
    for (heading, rows) in [
        ("Requests", requests()),
        ("Keys and buckets", keys()),
        ("Indexes and shapes", indexes()),
        ("Strong keys", strong_keys()),
        ("Watches", watches()),
        ("Clusters and nodes", [nodes(), disks()].concat()),
        ("Access rules", access()),
    ] {
        write!(
            page,
            "\n## {heading}\n\n| what | limit | above it |\n|---|--:|---|\n"
        )?;
        for (what, limit, above) in rows {
            writeln!(page, "| {what} | {limit} | {above} |")?;
        }
    }
    Ok(page + RECORDS + BACKGROUND + UNLIMITED)
}

fn requests() -> Vec<Row> {
    let path = format!("{} names", wire::MAX_DEPTH);
    let ttl = format!("1 ms to {} years", MAX_TTL_MS / (366 * 24 * 3_600 * 1_000));
    vec![
        ("key: partition key and sort key", bytes(wire::MAX_KEY), ""),
        ("value", bytes(wire::MAX_VALUE), ""),
        (
            "element of a set, item of a list",
            bytes(wire::MAX_ELEMENT),
            "",
        ),
        (
            "elements or items in one change",
            count(wire::MAX_ELEMENTS),
            "",
        ),
        (
            "changes of one key in one write",
            count(wire::MAX_EDITS),
            "A write with `only_if_unchanged` may have 20,000.",
        ),
        ("keys in one batch", count(wire::MAX_ITEMS), ""),
        ("path to a field of a map", path, ""),
        ("name of a field", bytes(wire::MAX_FIELD_NAME), ""),
        (
            "name of a bucket",
            bytes(wire::MAX_BUCKET_NAME),
            "`BadRequest`",
        ),
        ("entries on one page", count(wire::MAX_PAGE as usize), ""),
        ("time to live", ttl, "`BadRequest`"),
        (
            "context",
            bytes(wire::MAX_CONTEXT),
            "A read returns a context of only the versions that it shows",
        ),
        (
            "session",
            bytes(MAX_SESSION_BYTES),
            "Start a new session. One that touches most of 4,096 partitions is too large",
        ),
        ("request", bytes(wire::MAX_MESSAGE), ""),
        ("response", bytes(wire::MAX_RESPONSE), ""),
    ]
}

fn keys() -> Vec<Row> {
    let limits = VnodeManagerConfig::default().limits;
    let set = Config::default().limits;
    // A record is removed at the latest two and a half retry windows after its write.
    let life = set.retry_window.duration().mul_f64(2.5).as_secs();
    let sustained = usize::try_from(limits.records / life).unwrap_or(usize::MAX);
    let replicas = format!(
        "{} to {}, default {}",
        ReplicaCount::MIN,
        ReplicaCount::MAX,
        ReplicaCount::DEFAULT
    );
    vec![
        ("replicas of a key", replicas, "`BadRequest`"),
        ("buckets", count(MAX_BUCKETS), "Drop some"),
        (
            "names of buckets, dropped ones included",
            "10,000 long ones, 28,000 of 20 bytes".to_owned(),
            "Use the name of a dropped bucket again",
        ),
        (
            "changes of buckets whose retries are recognised",
            count(REMEMBERED_REQUESTS),
            "A bucket still recognises the last request that emptied or dropped it",
        ),
        (
            "siblings of a key",
            set.siblings.to_string(),
            "The put is refused. Merge the siblings. `limits.siblings`, `bucket create --siblings`",
        ),
        (
            "siblings of a key together",
            bytes(limits.sibling_bytes),
            "A new put is refused. Merge the siblings",
        ),
        (
            "rows that one operation changes, each with its key and 160 bytes more",
            bytes(wire::MAX_MESSAGE),
            "Write smaller batches, or use a shorter key",
        ),
        (
            "rows (elements, fields) that one operation changes",
            count(set.rows_per_operation.get() as usize),
            "Remove the elements in smaller batches. `limits.rows_per_operation`",
        ),
        (
            "values that one operation touches and its context does not cover",
            bytes(limits.rewritten_bytes),
            "Read the key again, or change it in smaller steps",
        ),
        (
            "a set, list or map that is read at once",
            bytes(limits.message_bytes),
            "Read it in pages",
        ),
        (
            "value of a counter",
            "64 bits".to_owned(),
            "`BadRequest`. Reset the counter, or subtract",
        ),
        (
            "window in which a repeated write counts once",
            set.retry_window.to_string(),
            "It may count again: read the key first. `limits.retry_window`",
        ),
        (
            "writes to one partition that [keep a record](#which-writes-keep-a-record), \
             for over half an hour",
            format!("{} per second", count(sustained / 100 * 100)),
            "`Overloaded`. Put several changes into one write",
        ),
    ]
}

fn indexes() -> Vec<Row> {
    let refused = "`BadRequest`";
    vec![
        (
            "indexes of a bucket",
            count(wire::MAX_BUCKET_INDEXES),
            refused,
        ),
        ("indexes of a cluster", count(wire::MAX_INDEXES), refused),
        (
            "shape of a bucket, as JSON",
            bytes(wire::MAX_SHAPE),
            refused,
        ),
        ("all shapes of a cluster", bytes(wire::MAX_SHAPES), refused),
        (
            "all names in the path of an indexed field",
            bytes(wire::MAX_INDEX_PATH),
            refused,
        ),
        (
            "members of a compound index",
            count(wire::MAX_INDEX_MEMBERS),
            refused,
        ),
        ("limit of a count", count(wire::MAX_COUNT as usize), refused),
        (
            "start of a text that an index stores",
            "128 bytes".to_owned(),
            "A find stays exact, but reads all documents whose texts share that start, and does \
             not sort them",
        ),
        (
            "finds that wait at a shard",
            "1,024".to_owned(),
            "`Overloaded`",
        ),
    ]
}

fn strong_keys() -> Vec<Row> {
    let ttl = format!(
        "{} s to {} h",
        wire::MIN_LEASE_MS / 1_000,
        wire::MAX_LEASE_MS / 3_600_000
    );
    vec![
        (
            "time to live of a strong key",
            format!("1 ms to {} days", wire::MAX_LONG_STRONG_TTL_MS / 86_400_000),
            "`BadRequest`",
        ),
        ("time to live of a lease", ttl, "`BadRequest`"),
        ("note of a lease", bytes(wire::MAX_LEASE_NOTE), ""),
        (
            "clients that hold or wait for one lease",
            count(MAX_CONTENDERS),
            "",
        ),
        (
            "leases that are held in one partition of the ring",
            count(MAX_LEASES),
            "`Overloaded`",
        ),
        (
            "requests in flight at a shard, waiters included",
            count(MAX_STRONG_OPERATIONS),
            "`Overloaded`",
        ),
    ]
}

fn watches() -> Vec<Row> {
    let keep = format!("{} days", wire::MAX_KEEP_MS / (24 * 3_600_000));
    let waits = "Further watches wait.";
    vec![
        ("time for which changes are kept", keep, "`BadRequest`"),
        (
            "polls at a shard: one for each key, range or partition",
            count(MAX_POLLS),
            waits,
        ),
        (
            "those of one client's name",
            count(MAX_POLLS_OF_CLIENT),
            waits,
        ),
        (
            "journals",
            "what the event log leaves".to_owned(),
            "The largest lose their oldest entries, and watchers that need those are reset. \
             `limits.event_log`",
        ),
    ]
}

fn access() -> Vec<Row> {
    let audited = format!(
        "{}; {} of one client",
        count(MAX_AUDITED),
        count(MAX_AUDITED_OF_CLIENT)
    );
    let labels = format!("{MAX_CLIENT_LABELS} clients, {MAX_BUCKET_LABELS} buckets");
    vec![
        (
            "name of a client",
            bytes(wire::MAX_CLIENT_NAME),
            "`BadRequest`",
        ),
        (
            "grants, past revocations and quotas; each right on each pattern counts",
            count(MAX_RULES),
            "`BadRequest`. Existing grants can still be revoked",
        ),
        (
            "revoked keys",
            count(MAX_REVOKED_KEYS),
            "`BadRequest`. Replace the authority",
        ),
        (
            "missing rights that a node keeps for `access audit`",
            audited,
            "The requests are only counted",
        ),
        (
            "names in the labels of a node's metrics",
            labels,
            "Later ones count as `(other)`",
        ),
    ]
}

fn nodes() -> Vec<Row> {
    let config = Config::default();
    let partitions = format!(
        "1 to {}, default {}",
        count(most_partitions()),
        QBits::DEFAULT.partition_count()
    );
    vec![
        (
            "nodes",
            count(MAX_MEMBERS),
            "Tests run 16 real ones and 200 simulated ones",
        ),
        (
            "regions",
            count(MAX_REGIONS),
            "Each holds n copies of every key",
        ),
        (
            "partitions",
            partitions,
            "`starling init` accepts more, but the cluster state can then outgrow its limit. The \
             number cannot be changed later",
        ),
        (
            "lines of the log that wait for their reader",
            bytes(runtime::LOG_QUEUE_BYTES),
            "new lines are dropped, and counted in `starling_dropped_log_lines_total`",
        ),
        (
            "event log, while an owner is down",
            format!("{} of the disk", String::from(config.limits.event_log)),
            "That owner [copies whole vnodes](../troubleshoot.md#a-node-stays-away). \
             `limits.event_log`",
        ),
        (
            "cluster state: members, buckets, partitions",
            bytes(MAX_STATE),
            "Refused",
        ),
        (
            "client requests in flight at a node",
            count(config.limits.requests.get() as usize),
            "`Overloaded`. Usually the limit is lower: what the node can finish in a quarter of a \
             second. `limits.requests`",
        ),
        (
            "memory for client reads in flight at a node",
            "a quarter of the cache, from 32 to 256 MiB".to_owned(),
            "Further reads wait; beyond 4,096 of them, `Overloaded`. Pages for other nodes may \
             take half as much again",
        ),
        (
            "connections of a node",
            "2,048 for each GiB of memory".to_owned(),
            "Refused, except for nodes and admins. `limits.connections`",
        ),
    ]
}

fn disks() -> Vec<Row> {
    let config = Config::default();
    let hints = VnodeManagerConfig::default().hints;
    vec![
        (
            "hints: writes that a stand-in keeps",
            count(config.limits.hints as usize),
            "Another stand-in is asked. `limits.hints`",
        ),
        (
            "size of these hints",
            bytes(usize::try_from(hints.bytes).unwrap_or(usize::MAX)),
            "The same",
        ),
        (
            "age of the oldest hint",
            format!(
                "{} h",
                Duration::from_millis(hints.age_ms).as_secs() / 3_600
            ),
            "The same. Existing hints are kept, and delivered when the owner is back",
        ),
        (
            "disk space that stays free",
            "256 MiB, or more on a large machine".to_owned(),
            "`DiskFull` for writes; reads and deletes still work. `storage.reserve`",
        ),
    ]
}

/// Returns the most partitions with which the cluster state fits while the ring changes. Each of
/// the two live layouts has a table for every n, with one byte for each owner of a partition.
fn most_partitions() -> usize {
    let owners: usize = (1..=usize::from(ReplicaCount::MAX)).sum();
    1 << (MAX_STATE / (2 * owners) - 1).ilog2()
}

/// Formats a number of bytes in its largest whole unit.
fn bytes(size: usize) -> String {
    match size {
        _ if size.is_multiple_of(1 << 20) => format!("{} MiB", size >> 20),
        _ if size.is_multiple_of(1 << 10) => format!("{} KiB", size >> 10),
        _ => format!("{size} bytes"),
    }
}

/// Formats a number with separators between the thousands.
fn count(number: usize) -> String {
    let digits = number.to_string();
    let groups = digits.as_bytes().rchunks(3).rev();
    let groups: Vec<_> = groups.map(String::from_utf8_lossy).collect();
    groups.join(",")
}

const INTRODUCTION: &str = "\
# Limits

A request above a limit is refused as a whole. The error is `TooLarge`, unless the table says \
otherwise, and nothing was written. Where a limit is configurable, the table names its setting.
";

const RECORDS: &str = "
## Which writes keep a record

Owners recognise a retry by a record of its write. A record takes about 150 bytes for 30 to 40 \
minutes, and longer [while an owner is down](../troubleshoot.md#a-node-stays-away). Most \
records are freed within seconds, when the client reports that it will not retry. These writes \
keep theirs:

- retried, hedged and cancelled writes, and writes whose outcome is unknown;
- writes with an idempotency key or an operation id from your program, which includes `update`, \
imports and restores;
- writes of strong keys, and releases of leases;
- a write that its client does not follow with another write to that bucket within a few seconds;
- writes that an owner fetches after it was down.
";

const BACKGROUND: &str = "
## Background work

Nodes clean up in the background, and keep up as long as work arrives below these rates. The \
rates are calculated, not measured. `starling_pass_age_seconds` shows when each pass was last \
complete.

| job | rate |
|---|---|
| free whole keys, from about a minute after they expire | 400 a second per partition |
| find expired values and elements, and counters to fold | 8,000 rows or 16 MiB a second per \
shard, and more while it finds some |
| fold counters | some hundred a second |
| expire the records of writes | 1,800 a second per partition |
";

const UNLIMITED: &str = "
## What has no limit

- Adds to bounded counters stay in the event log \
[while an owner is down](../troubleshoot.md#a-node-stays-away).
- Each start of a node adds about 20 bytes to the clock of each partition that it then writes \
to. These entries are never removed, but requests carry only the last few. While an owner is \
down, they carry all that were added since.
";
