//! `starling bench`: measures throughput, latency, and the CPU time that an operation costs.
//!
//! The benchmark is a closed loop: each worker has one operation in flight, so latencies are those
//! of a cluster under full load, or with `--rate` those at a fixed rate. Each worker has its own
//! keys, and a put carries the context of the previous put, so no siblings arise. Sets, maps and
//! partition keys are preloaded, and shared by all workers. The kernel accounts the CPU time of
//! nodes and client separately.
//!
//! Files: `workload` the kinds of operations · `operations` running one · `worker` the loop ·
//! `preload` the data they need · `schedule` when operations start · `cpu` CPU time and memory of
//! processes · `report` the result · `latency_log` the single latencies · `other_data` keys that
//! a benchmark must not change · `distribution` the choice of keys · `ycsb` its workloads ·
//! `documents` the workloads on documents and their index · `orders` those on large documents ·
//! `values` what is written.

mod cpu;
mod distribution;
mod documents;
mod latency_log;
mod operations;
mod orders;
mod other_data;
mod preload;
mod report;
mod schedule;
mod values;
mod worker;
mod workload;
mod ycsb;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::Context as _;
use bytesize::ByteSize;
use clap::Args;
use indicatif::ProgressBar;
use tokio::task::JoinSet;

use super::data::DurabilityName;
use super::exit::{Exit, UsageError};
use super::output::Output;
use super::progress_bar;
pub use cpu::PortIn;
use cpu::ProcessMonitor;
use distribution::Distribution;
use latency_log::LatencyLog;
use report::BenchReport;
use schedule::StopAfter;
use starling::wire::MAX_VALUE;
use starling::{Client, Context, Durability, Siblings};
use views::bucket::BucketKind;
use views::clock::Stopwatch;
use worker::{Benchmark, KeyContexts};
use workload::Workload;

/// What to measure.
#[derive(Debug, Clone, Args)]
pub struct BenchOptions {
    /// The type of operations to run.
    #[arg(long, value_enum, default_value = "mixed")]
    workload: Workload,
    /// For `mixed` and `queue`: the percentage of reads.
    #[arg(long, default_value_t = 50, value_name = "PERCENT",
          value_parser = clap::value_parser!(u8).range(0..=100))]
    reads: u8,
    /// How keys are chosen; `uniform` if omitted, and as YCSB says for its workloads. Where each
    /// worker has its own keys, that many keys share each popularity.
    #[arg(long, value_enum)]
    distribution: Option<Distribution>,
    /// How long to measure.
    #[arg(long, value_parser = starling::parse_duration, default_value = "10s",
          value_name = "DURATION")]
    duration: Duration,
    /// Stop after this many operations, instead of after a duration.
    #[arg(long, value_name = "COUNT", conflicts_with = "duration")]
    count: Option<u64>,
    /// Start operations at this rate per second, instead of as fast as possible. If all
    /// --concurrency workers are busy when an operation is due, the delay counts as latency.
    /// Operations that have not started by the end of --duration are reported as missed, and those
    /// without an answer 2 s later as failed.
    #[arg(long, value_name = "COUNT",
          value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    rate: Option<u32>,
    /// Size of a value, at most 1MiB.
    #[arg(long, default_value = "100B", value_name = "SIZE", value_parser = value_size)]
    value_size: ByteSize,
    /// Write the same value every time, instead of random ones. The store then compresses them.
    #[arg(long)]
    equal_values: bool,
    /// Draw the same keys as another run with this number. They are then likely to be cached.
    #[arg(long, value_name = "NUMBER")]
    random_seed: Option<u64>,
    /// Number of keys; 100,000 if omitted, 1,000 for `watch` and `find-queue`, and 1 for workloads
    /// on --elements.
    #[arg(long, value_name = "COUNT",
          value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    keys: Option<u64>,
    /// Elements, fields or sort keys of each set, map or partition key. They are written before the
    /// measurement.
    #[arg(long, value_name = "COUNT",
          value_parser = clap::value_parser!(u64).range(1..=100_000_000))]
    elements: Option<u64>,
    /// For `scan`, `queue`, `members` and `length`: elements to request at a time.
    #[arg(long, default_value_t = 1_000, value_name = "COUNT",
          value_parser = clap::value_parser!(u32).range(1..=10_000))]
    page_size: u32,
    /// Operations in flight at a time; 64 if omitted, and 1 for `queue`, `members` and
    /// `length`.
    #[arg(long, value_name = "COUNT",
          value_parser = clap::value_parser!(u16).range(1..=8192))]
    concurrency: Option<u16>,
    /// Replicas that must answer.
    #[arg(short, long, value_name = "COUNT")]
    r: Option<u8>,
    /// Replicas that must acknowledge the write.
    #[arg(short, long, value_name = "COUNT")]
    w: Option<u8>,
    /// Durability of the write at each replica.
    #[arg(long, value_enum, value_name = "LEVEL")]
    durability: Option<DurabilityName>,
    /// Replicas of each key, if the bucket is created.
    #[arg(long, value_name = "COUNT")]
    n: Option<u8>,
    /// The bucket, created if it does not exist; one that begins with bench- if omitted.
    #[arg(long)]
    bucket: Option<String>,
    /// Prefix of all keys; random if omitted, so that runs do not share keys.
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    /// Do not write the keys and elements first, because an earlier run with the same --prefix
    /// wrote them.
    #[arg(long)]
    no_load: bool,
    /// Overwrite or delete data that no benchmark wrote, if --bucket has any under --prefix.
    /// Counters and sketches are only added to, and are not checked.
    #[arg(long)]
    overwrite: bool,
    /// Process ids of the nodes, if they run on this machine; detected if omitted.
    #[arg(long, value_delimiter = ',', value_name = "PID")]
    pids: Vec<u32>,
    /// Write the start time, latency, result and name of each operation to this new file, as CSV.
    #[arg(long, value_name = "FILE")]
    latency_log: Option<PathBuf>,
}

impl BenchOptions {
    fn stop_after(&self) -> StopAfter {
        self.count
            .map_or(StopAfter::Elapsed(self.duration), StopAfter::Count)
    }

    fn keys(&self) -> u64 {
        let elements = self.workload.elements(self.elements);
        let default = match self.workload {
            Workload::Watch => WATCHED_KEYS,
            Workload::FindQueue => WAITING_JOBS,
            _ if elements.is_preloaded => 1,
            _ => KEYS,
        };
        self.keys.unwrap_or(default)
    }

    fn concurrency(&self) -> u16 {
        let default = match self.workload {
            Workload::Members | Workload::Length | Workload::Queue => 1,
            _ => CONCURRENCY,
        };
        let requested = self.concurrency.unwrap_or(default);
        if !self.workload.leaves_siblings() {
            return requested;
        }
        let limit = self.keys().saturating_mul(WRITERS_PER_KEY);
        requested.min(u16::try_from(limit).unwrap_or(u16::MAX))
    }
}

/// Parses the size of a value that nodes accept.
fn value_size(text: &str) -> Result<ByteSize, String> {
    let size = text.parse()?;
    let most = ByteSize(MAX_VALUE as u64);
    if size > most {
        return Err(format!(
            "a value can be at most {most}: choose a smaller size"
        ));
    }
    Ok(size)
}

/// Runs a benchmark and prints the result. Fails if any operation failed.
pub async fn run(
    client: &Client,
    options: BenchOptions,
    port_in: PortIn,
    output: Output,
) -> anyhow::Result<Exit> {
    let (bucket, durability) = prepare_bucket(client, &options).await?;
    other_data::check(client, &options, &bucket).await?;
    let log = options.latency_log.as_deref().map(LatencyLog::create);
    let log = log.transpose()?;
    let only_gets = options.workload == Workload::DocumentGet && options.no_load;
    if options.workload.has_index() && !only_gets {
        documents::prepare_index(client, &bucket, options.workload)
            .await
            .context("nothing was measured, because the index is not ready")?;
    }
    let monitor = ProcessMonitor::new(&options.pids, client, port_in);
    if let Some(requested) = options
        .concurrency
        .filter(|&requested| requested > options.concurrency())
    {
        output.note(format_args!(
            "only {} operations are in flight, not {requested}: more concurrent writers of one key \
             would leave more siblings than a key may have. Use more --keys",
            options.concurrency()
        ));
    }
    let contexts = if options.no_load {
        KeyContexts::new()
    } else {
        preload::run(client, &options, &bucket, output).await?
    };
    let benchmark = Benchmark::new(&options, bucket.clone())?;
    let benchmark = Arc::new(benchmark.with_watches(client).await?);
    benchmark.tally().log = log.map(LatencyLog::start);
    let before = monitor.usage();
    let watch = Stopwatch::start();
    measure(client, &benchmark, &options, &contexts.into()).await?;
    let elapsed = watch.elapsed();
    let used = monitor.usage().since(&before);
    let missed = benchmark
        .schedule
        .missed(benchmark.done.load(Ordering::Relaxed));
    let mut tally = benchmark.tally();
    let report = BenchReport::new(&options, durability, &tally, elapsed, used, missed);
    report.print(output)?;
    tally.log.take().map(LatencyLog::finish).transpose()?;
    Ok(if tally.errors.is_empty() {
        Exit::Done
    } else {
        Exit::Failed
    })
}

/// Returns the name of the bucket and the durability of the run's writes. Creates the bucket unless
/// there is one that suits the options.
async fn prepare_bucket(
    client: &Client,
    options: &BenchOptions,
) -> anyhow::Result<(String, Durability)> {
    let kind = options.workload.kind();
    let has_quorums = options.r.or(options.w).is_some() || options.durability.is_some();
    if kind == BucketKind::Strong && has_quorums {
        let message = "-r, -w and --durability do not apply to strong keys; nothing was \
                       measured: leave them out";
        return Err(UsageError(message.to_owned()).into());
    }
    let name = options.bucket.clone();
    let name = name.unwrap_or_else(|| match options.workload {
        Workload::RateLimit => "bench-limits".to_owned(),
        Workload::FindPage => "bench-tickets".to_owned(),
        Workload::Overwrite => "bench-latest".to_owned(),
        workload if workload.has_index() => "bench-indexed".to_owned(),
        _ => format!("bench-{kind}"),
    });
    let topology = client.topology();
    let existing = topology.bucket(&name);
    let overwrites = options.workload == Workload::Overwrite;
    let suitable = existing.filter(|bucket| {
        BucketKind::of(bucket) == kind
            && options.n.is_none_or(|n| n == bucket.n)
            && (!overwrites || bucket.siblings == Siblings::Latest)
    });
    let usual = if let Some(bucket) = suitable {
        bucket.durability
    } else {
        let mut create = kind.create(client, &name);
        if let Some(n) = options.n {
            create = create.n(n);
        }
        if options.workload == Workload::RateLimit {
            create = create.key_expiry(starling::KeyExpiry::Fixed);
        }
        if overwrites {
            create = create.siblings(Siblings::Latest);
        }
        create.await?.durability
    };
    Ok((name, options.durability.map_or(usual, Into::into)))
}

/// Runs the workers. Each starts with the contexts of its preloaded keys.
async fn measure(
    client: &Client,
    benchmark: &Arc<Benchmark>,
    options: &BenchOptions,
    contexts: &Arc<[Option<Context>]>,
) -> anyhow::Result<()> {
    let bar = draw_progress(options.count);
    let workers = options.concurrency();
    let mut running = JoinSet::new();
    for number in 0..workers {
        let benchmark = Arc::clone(benchmark);
        let client = client.clone();
        let contexts = Arc::clone(contexts);
        running.spawn(async move {
            benchmark
                .run_worker(client, number.into(), workers.into(), &contexts)
                .await
        });
    }
    let mut tick = tokio::time::interval(Duration::from_millis(200));
    loop {
        tokio::select! {
            finished = running.join_next() => {
                let Some(finished) = finished else { break };
                finished.context("a worker task failed")??;
            }
            _ = tick.tick() => bar.set_position(benchmark.done.load(Ordering::Relaxed)),
            _ = tokio::signal::ctrl_c() => benchmark.stop(),
        }
    }
    bar.finish_and_clear();
    Ok(())
}

/// Draws a bar for `count` operations, or a plain counter if the number is unknown.
fn draw_progress(count: Option<u64>) -> ProgressBar {
    let template = match count {
        Some(_) => "{elapsed} {wide_bar} {human_pos} of {human_len}, {per_sec}",
        None => "{elapsed} {human_pos} operations, {per_sec}",
    };
    progress_bar::draw(count, template)
}

const KEYS: u64 = 100_000;
const WATCHED_KEYS: u64 = 1_000;
const WAITING_JOBS: u64 = 1_000;
const CONCURRENCY: u16 = 64;
/// Each concurrent writer of a key may leave a sibling. A key may have twice as many.
const WRITERS_PER_KEY: u64 = 32;
