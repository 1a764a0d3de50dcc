//! What the state of the cluster means for its buckets.

use std::cmp::Reverse;

use bytesize::ByteSize;

use common::health::{Assessment, BucketHealth, Fraction, MemberReports, Verdict};
use starling::wire::LimitedBucket;

/// Returns a paragraph for each group of buckets whose requests fail, or that lacks nodes.
pub(super) fn bucket_advice(health: &Assessment, reports: &MemberReports) -> Vec<String> {
    let advice = |buckets: &BucketHealth| [outage(buckets, reports), lack_of_nodes(buckets)];
    health.buckets.iter().flat_map(advice).flatten().collect()
}

/// Returns a paragraph for each bucket that some node finds near the limit on its size.
pub(super) fn size_advice(reports: &MemberReports) -> Vec<String> {
    let near = limited(reports).filter(|bucket| percent(bucket) >= WARNED_PERCENT);
    let advice = near.map(|bucket| {
        let effect = if bucket.size >= bucket.max_size {
            "Writes that add data fail"
        } else {
            "At the limit, writes that add data fail"
        };
        format!(
            "→ bucket {name} uses about {} % of its limit of {}: {}. {effect}; reads, deletes \
             and other buckets go on.\n  Next: delete keys, or \
             starling bucket set {name} --max-size SIZE",
            percent(bucket),
            ByteSize(bucket.max_size),
            ByteSize(bucket.size),
            name = bucket.name,
        )
    });
    advice.collect()
}

/// Says how much of their limits the other buckets use.
pub(in crate::report) fn size_notes(reports: &MemberReports) -> impl Iterator<Item = String> {
    let others = limited(reports).filter(|bucket| percent(bucket) < WARNED_PERCENT);
    others.map(|bucket| {
        let (size, limit) = (ByteSize(bucket.size), ByteSize(bucket.max_size));
        format!(
            "note: bucket {} uses about {size} of its limit of {limit}",
            bucket.name
        )
    })
}

/// Returns the largest estimate of each bucket that has a limit.
fn limited(reports: &MemberReports) -> impl Iterator<Item = &LimitedBucket> {
    let vitals = reports.values().filter_map(|report| report.vitals.as_ref());
    let mut all = Vec::from_iter(vitals.flat_map(|vitals| &vitals.limited_buckets));
    all.sort_by_key(|bucket| (&bucket.name, Reverse(bucket.size)));
    all.dedup_by_key(|bucket| &bucket.name);
    all.into_iter()
}

fn percent(bucket: &LimitedBucket) -> u64 {
    bucket.size / (bucket.max_size / 100).max(1)
}

/// Says what the loss of a node does to the buckets of a healthy cluster that have few copies.
pub(in crate::report) fn bucket_notes(health: &Assessment) -> impl Iterator<Item = String> {
    let is_healthy = health.verdict == Verdict::Healthy;
    let buckets = health.buckets.iter();
    let fragile = buckets.filter(move |buckets| is_healthy && !buckets.tolerates_a_stop());
    fragile.map(|buckets| {
        let group = &buckets.group;
        let copies = copies_text(buckets.copies);
        let place = if buckets.is_regional {
            "in the smallest region, "
        } else {
            ""
        };
        let fails = "fail while an owner is down";
        let fate = if survives_a_loss(buckets) {
            format!("survive the loss of either owner, with r = w = 1; {PRICE}")
        } else if buckets.copies == 2 && !group.is_strong {
            format!("{fails}, unless they use -r 1 -w 1; then {PRICE}")
        } else {
            fails.to_owned()
        };
        format!("note: {place}with {copies} of each key, requests to {group} {fate}")
    })
}

/// Returns whether the buckets have two copies, and their requests need only one by default.
fn survives_a_loss(buckets: &BucketHealth) -> bool {
    buckets.copies == 2 && buckets.group.r == Some(1) && buckets.group.w == Some(1)
}

fn outage(buckets: &BucketHealth, reports: &MemberReports) -> Option<String> {
    let coverage = buckets.partitions;
    let keys = coverage.failing()?;
    let without_owner = Fraction::nonzero(coverage.unavailable, coverage.all);
    let has_disk_problem = reports.values().any(|it| it.disk_problem().is_some());
    let why = match without_owner {
        None if has_disk_problem => "too few of their owners are available and accept writes. A \
                                     full disk alone does not stop reads"
            .to_owned(),
        None => "too few of their owners are available".to_owned(),
        Some(all) if all == keys => "none of their owners is serving clients".to_owned(),
        Some(some) => format!("too few of their owners are available, and for {some} none is"),
    };
    let place = if buckets.is_regional {
        " in some region"
    } else {
        ""
    };
    Some(format!(
        "→ Requests fail{place} for {keys} of the keys of {}: {why}.",
        buckets.group
    ))
}

fn lack_of_nodes(buckets: &BucketHealth) -> Option<String> {
    let risk = if survives_a_loss(buckets) {
        "Only one is left"
    } else {
        "Requests fail"
    };
    buckets.lacks_nodes.then(|| {
        format!(
            "→ Nodes have left, and each key of {} has only {}. {risk} if another node \
             stops.\n  Next: start a new node, then: starling ring join NODE --apply",
            buckets.group,
            copies_text(buckets.copies)
        )
    })
}

fn copies_text(copies: usize) -> String {
    match copies {
        1 => "one copy".to_owned(),
        copies => format!("{copies} copies"),
    }
}

const WARNED_PERCENT: u64 = 80;
/// What it costs to go on with one of two nodes.
const PRICE: &str = "reads may be stale, and strong keys and changes of buckets still need both";
