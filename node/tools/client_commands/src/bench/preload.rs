//! Writes the data that a workload needs before it is measured: every key, so that gets find
//! something, or all elements of every key.
//!
//! The number of concurrent writes does not depend on `--concurrency`.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::{Context, bail};
use tokio::task::JoinSet;

use super::operations::{ELEMENTS_PER_WRITE, OperationResult, OperationRunner};
use super::worker::{Benchmark, KeyContexts};
use super::workload::{Workload, documents};
use super::{BenchOptions, draw_progress};
use crate::concurrency::ConcurrencyLimit;
use crate::output::Output;
use starling::{Client, Error};
use views::clock::Stopwatch;
use views::text::{group_digits, seconds};

/// Writes the data. Returns the last context of each key, if keys were written as a whole.
pub(super) async fn run(
    client: &Client,
    options: &BenchOptions,
    bucket: &str,
    output: Output,
) -> anyhow::Result<KeyContexts> {
    let benchmark = Arc::new(Benchmark::new(options, bucket.to_owned())?);
    let is_preloaded = options.workload.elements(options.elements).is_preloaded;
    let (writes, limit, noun) = if options.workload.loads_keys() {
        (benchmark.keys, ConcurrencyLimit::new(None), "keys")
    } else if is_preloaded {
        let writes = benchmark.keys.saturating_mul(writes_per_key(&benchmark));
        let limit = ConcurrencyLimit::new(Some(LARGE_WRITES));
        (writes, limit, "elements")
    } else {
        return Ok(KeyContexts::new());
    };
    let watch = Stopwatch::start();
    let contexts = write_all(client, &benchmark, writes, limit).await;
    let contexts = contexts
        .with_context(|| format!("the {noun} could not be written before the measurement"))?;
    let count = group_digits(benchmark.done.load(Ordering::Relaxed));
    let took = seconds(watch.elapsed());
    output.note(format_args!("loaded {count} {noun} in {took}"));
    Ok(if is_preloaded {
        KeyContexts::new()
    } else {
        contexts
    })
}

async fn write_all(
    client: &Client,
    benchmark: &Arc<Benchmark>,
    writes: u64,
    mut limit: ConcurrencyLimit,
) -> anyhow::Result<KeyContexts> {
    let bar = draw_progress(Some(writes));
    let mut contexts = vec![None; usize::try_from(writes).context("too many keys")?];
    let mut in_flight = JoinSet::new();
    let mut numbers = 0..writes;
    loop {
        while in_flight.len() < limit.current()
            && let Some(number) = numbers.next()
        {
            limit.record_size(benchmark.values.size());
            let client = client.clone();
            let benchmark = Arc::clone(benchmark);
            in_flight.spawn(async move { (number, write(&client, &benchmark, number).await) });
        }
        let finished = tokio::select! {
            finished = in_flight.join_next() => finished,
            _ = tokio::signal::ctrl_c() => bail!("interrupted"),
        };
        let Some(finished) = finished else { break };
        let (number, result) = finished.context("a write task failed")?;
        let result = result?;
        benchmark
            .done
            .fetch_add(result.elements.max(1), Ordering::Relaxed);
        bar.inc(1);
        let slot = usize::try_from(number).ok();
        if let Some(slot) = slot.and_then(|slot| contexts.get_mut(slot)) {
            *slot = result.context;
        }
    }
    bar.finish_and_clear();
    Ok(contexts)
}

async fn write(
    client: &Client,
    benchmark: &Benchmark,
    number: u64,
) -> Result<OperationResult, Error> {
    let mut runner = OperationRunner {
        benchmark,
        client,
        bucket: &client.bucket(&benchmark.bucket),
        random: &mut fastrand::Rng::with_seed(number),
    };
    if benchmark.elements.is_preloaded {
        let from = number % writes_per_key(benchmark) * ELEMENTS_PER_WRITE;
        let key = benchmark.key(number / writes_per_key(benchmark));
        runner.preload(key, from).await
    } else if benchmark.workload.is_ycsb() {
        runner.write_record(number).await
    } else if matches!(benchmark.workload, documents!()) {
        runner.create_document(number).await
    } else {
        runner.write(benchmark.key(number), None).await
    }
}

/// Returns how many writes preload the elements of one key.
fn writes_per_key(benchmark: &Benchmark) -> u64 {
    benchmark.elements.count.div_ceil(ELEMENTS_PER_WRITE)
}

/// Concurrent writes of [`ELEMENTS_PER_WRITE`] elements: a few of them keep the cluster busy.
const LARGE_WRITES: u16 = 16;
