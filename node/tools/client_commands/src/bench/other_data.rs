//! Refuses a benchmark that would overwrite or delete data that no benchmark wrote.
//!
//! That can only happen if the user names both bucket and prefix. Running again on the keys of an
//! earlier benchmark is usual, so the keys are read: the values and names that benchmarks write can
//! be recognised.

use anyhow::{Context, ensure};
use tokio::task::JoinSet;

use super::BenchOptions;
use super::operations::{ELEMENT, FIELD};
use super::values::is_own_value;
use super::worker::Benchmark;
use super::workload::Workload;
use starling::wire::{Edit, Mutation};
use starling::{Bucket, Client, Error, Kind};

/// Reads the keys of the benchmark, if they may belong to someone else.
pub(super) async fn check(
    client: &Client,
    options: &BenchOptions,
    bucket: &str,
) -> anyhow::Result<()> {
    let workload = options.workload;
    let is_named = options.bucket.is_some() && options.prefix.is_some();
    let only_reads = options.no_load && workload.is_read(99, options.reads);
    let only_adds = matches!(workload.kind().of_keys(), Kind::Counter | Kind::Sketch)
        || workload == Workload::OrderCreate;
    if !is_named || only_reads || only_adds || options.overwrite {
        return Ok(());
    }
    // These write more keys than can be named beforehand.
    ensure!(
        !matches!(
            workload,
            Workload::YcsbD | Workload::YcsbE | Workload::FindQueue
        ),
        "this workload inserts keys, which may replace others; nothing was changed: leave out \
         --prefix or --bucket, or pass --overwrite"
    );
    let benchmark = Benchmark::new(options, bucket.to_owned())?;
    let mut keys = (0..benchmark.keys).map(|number| benchmark.key(number));
    let mut reads = JoinSet::new();
    loop {
        for key in keys.by_ref().take(CONCURRENCY - reads.len()) {
            let bucket = client.bucket(bucket);
            let r = options.r;
            reads.spawn(async move { (has_other_data(&bucket, &key, workload, r).await, key) });
        }
        let Some(read) = reads.join_next().await else {
            return Ok(());
        };
        let (found, key) = read.context("a read task failed")?;
        let found = found.with_context(|| {
            format!("nothing was measured, because it is unknown whether key {key} is in use")
        })?;
        ensure!(
            !found,
            "key {key} of bucket {bucket} has data that no benchmark wrote; nothing was changed: \
             choose another --prefix or --bucket, or replace the data with --overwrite"
        );
    }
}

async fn has_other_data(
    bucket: &Bucket,
    key: &str,
    workload: Workload,
    r: Option<u8>,
) -> Result<bool, Error> {
    if matches!(workload, Workload::Scan | Workload::Queue) {
        let mut scan = bucket.scan(key);
        if let Some(r) = r {
            scan = scan.r(r);
        }
        while let Some(entry) = scan.try_next().await? {
            if !entry
                .read
                .siblings()
                .iter()
                .all(|value| is_own_value(value))
            {
                return Ok(true);
            }
        }
        return Ok(false);
    }
    let mut contents = bucket.contents(key, workload.kind().of_keys());
    if let Some(r) = r {
        contents = contents.r(r);
    }
    while let Some(page) = contents.next_page().await? {
        if !page.iter().all(|content| is_own(&content.edit)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a benchmark could have written this part of a key.
fn is_own(edit: &Edit) -> bool {
    if matches!(&edit.path[..], [name, ..] if name.starts_with(DOCUMENT_FIELD)) {
        return true;
    }
    let is_named = |name: &[u8], start: &str| {
        let number = name.strip_prefix(start.as_bytes());
        number.is_some_and(|digits| digits.len() == 10 && digits.iter().all(u8::is_ascii_digit))
    };
    edit.path.iter().all(|name| is_named(name, FIELD))
        && match &edit.mutation {
            Mutation::Put(value) | Mutation::PutDefault(value) => is_own_value(value),
            Mutation::Insert { items, .. } => items.iter().all(|item| is_own_value(item)),
            Mutation::Add(elements) => elements.iter().all(|name| is_named(name, ELEMENT)),
            Mutation::Increment(_) | Mutation::Expire(_) => true,
            Mutation::Offer(_) | Mutation::Switch(_) | Mutation::Delete | Mutation::Remove(_) => {
                false
            }
        }
}

/// The prefix of the outermost field names in a benchmark's documents.
const DOCUMENT_FIELD: &[u8] = b"bench-";
/// Keys that are read at a time.
const CONCURRENCY: usize = 64;
