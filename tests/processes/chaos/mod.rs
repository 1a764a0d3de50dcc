//! Five real nodes, each with its own network namespace, disk and clock, are exposed to cuts,
//! packet loss, SIGSTOP, `kill -9`, full disks and wrong clocks while clients write. In most rounds
//! a node leaves or joins meanwhile. Then all faults are healed and the history is checked
//! ([`starling_tests::history`]). That of strong keys must be linearizable, transfers
//! between documents must keep their sum, and the copies of watchers must equal their buckets.
//!
//! A run consists of rounds. Each round draws its faults from a seed, heals them, waits until the
//! replicas are equal, and checks its own history. `STARLING_CHAOS_SECONDS` makes the run longer.
//! `STARLING_CHAOS_SEED` sets the seed of the first round, so the seed of a failed round repeats
//! its faults at the same times. The timing of the kernel and the network does not repeat.
//!
//! With `STARLING_CHAOS_CARELESS=1` the nodes keep their data in memory, and the test must fail.
//! This shows that the checker finds lost data.
//!
//! Where network namespaces cannot be created, the tests are skipped and print the reason.
#![cfg(feature = "rocksdb")]

mod access;
mod fault_effects;
mod full_disk;
mod large_values;
mod nemesis;
mod new_buckets;
mod plan;
mod redis;
mod regions;
mod ring_changes;
mod strong_keys;
mod summary;
mod turns;
mod watches;

use std::collections::BTreeSet;
use std::env;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tokio::runtime::Builder;
use tokio::task::JoinSet;

use nemesis::Nemesis;
use plan::{Fault, RoundPlan};
use starling::{Client, Kind};
use starling_tests::cluster::{Engine, PATIENCE, print_notice};
use starling_tests::environment::number;
use starling_tests::netns::{Sandbox, enter};
use starling_tests::workload::{
    BUCKETS, Bank, HistoryCheck, Session, Shared, check_history, clients, make_bucket,
};
use strong_keys::StrongCounts;
use summary::RunSummary;
use watches::Watchers;

#[test]
fn real_faults_lose_no_acknowledged_write_and_count_none_twice() -> anyhow::Result<()> {
    let name = "real_faults_lose_no_acknowledged_write_and_count_none_twice";
    if !is_inside(name)? {
        return Ok(());
    }
    let mut builder = Builder::new_multi_thread();
    let runtime = builder.worker_threads(2).enable_all().build()?;
    runtime.block_on(run())
}

/// Returns whether the test of this name runs in its sandbox. If not, it has nothing left to do.
fn is_inside(name: &str) -> anyhow::Result<bool> {
    let place = enter(&format!("chaos::{name}"))?;
    if let Sandbox::Unavailable(reason) = &place {
        // Setting the duration means that the faults must really be injected.
        let is_required = number("STARLING_CHAOS_SECONDS").is_some();
        ensure!(!is_required, "{name} cannot run here: {reason}");
        print_notice(&format!("SKIPPED {name}: {reason}"))?;
    }
    Ok(place == Sandbox::Inside)
}

/// The seed is fixed unless `make chaos` has drawn one.
fn first_seed() -> u64 {
    number("STARLING_CHAOS_SEED").unwrap_or(1)
}

/// Runs rounds until the time is up, and enough writes have succeeded.
async fn run() -> anyhow::Result<()> {
    let time = Duration::from_secs(number("STARLING_CHAOS_SECONDS").unwrap_or(25));
    let first = first_seed();
    println!("STARLING_CHAOS_SEED={first}, {time:?}");
    let began = Instant::now();
    let engine = match env::var_os("STARLING_CHAOS_CARELESS") {
        Some(_) => Engine::Memory,
        None => Engine::Rocks,
    };
    let mut nemesis = Nemesis::start(engine).await?;
    if !nemesis.has_clocks() {
        print_notice("SKIPPED wrong clocks: libfaketime is missing (apt: libfaketime)")?;
    }
    let client = nemesis.cluster.client().await?;
    for (bucket, kind) in BUCKETS {
        make_bucket(&nemesis.cluster, &client, bucket, *kind).await?;
    }
    make_bucket(&nemesis.cluster, &client, large_values::BUCKET, Kind::Value).await?;
    make_bucket(&nemesis.cluster, &client, Bank::BUCKET, Kind::Map).await?;
    client.create_bucket(strong_keys::BUCKET).strong().await?;
    let mut watchers = Watchers::start(&nemesis.cluster).await?;
    let mut summary = RunSummary::default();
    for seed in (0..).map(|round| first.wrapping_add(round)) {
        let plan = RoundPlan::draw(seed);
        let result = round(&mut nemesis, &client, &mut watchers, seed, &plan).await;
        let (result, strong) =
            result.with_context(|| format!("in the round with STARLING_CHAOS_SEED={seed}"))?;
        summary.add(&plan, &result, strong);
        // A busy machine, or a round with long outages, takes more rounds to get enough writes.
        let has_enough = summary.operations().acknowledged > ENOUGH_WRITES;
        if began.elapsed() >= if has_enough { time } else { time + PATIENCE } {
            break;
        }
    }
    println!(
        "\nSTARLING_CHAOS_SEED={first}, {:.0?}\n\n{summary}",
        began.elapsed()
    );
    let Watchers {
        keys_compared,
        resets,
        ..
    } = watchers;
    println!("{keys_compared} mirrored keys were equal; {resets} partitions were reset");
    // If hardly any write succeeds, the checks prove nothing.
    let operations = summary.operations();
    ensure!(
        operations.acknowledged > ENOUGH_WRITES,
        "too few writes: {operations}"
    );
    nemesis.cluster.finish()
}

/// Runs one round: injects faults under load, heals them, and checks the history.
async fn round(
    nemesis: &mut Nemesis,
    client: &Client,
    watchers: &mut Watchers,
    seed: u64,
    plan: &RoundPlan,
) -> anyhow::Result<(HistoryCheck, StrongCounts)> {
    println!("\nround with seed {seed}, {:.1?}:", plan.window);
    for episode in &plan.episodes {
        let begin = episode.begin.as_secs_f64();
        let end = episode.end.as_secs_f64();
        println!("  {begin:>4.1} s to {end:>4.1} s  {}", episode.fault);
    }
    let shared = Arc::new(Shared::new(&format!("{seed:016x}-")));
    let mut work = JoinSet::new();
    for number in 0..SESSIONS {
        let clients = clients(&nemesis.cluster).await?;
        work.spawn(Session::new(number, seed, clients, Arc::clone(&shared)).run());
    }
    let bank = Bank::open(&nemesis.cluster, &format!("{seed:016x}"), &shared).await?;
    let strong = strong_keys::run(clients(&nemesis.cluster).await?, seed, Arc::clone(&shared));
    let strong = tokio::spawn(strong);
    if plan.fills_a_disk() {
        let [_, once] = clients(&nemesis.cluster).await?;
        work.spawn(large_values::overwrite_large_values(
            once,
            Arc::clone(&shared),
        ));
    }
    if let Some(node) = plan.changed_node {
        ring_changes::change(&nemesis.cluster, client, node).await?;
    }
    let faults = async {
        let outcome = inject(nemesis, plan).await;
        shared.stop();
        outcome
    };
    let (outcome, followed) = tokio::join!(faults, watchers.follow(Arc::clone(&shared)));
    while let Some(ended) = work.join_next().await {
        ended?;
    }
    outcome.and(followed)?;
    let strong = strong.await??;
    ring_changes::wait(&nemesis.cluster).await?;
    println!("  {} transfers kept their sum", bank.audit().await?);
    let result = check_history(&nemesis.cluster, client, &shared).await?;
    let equal = result.equal_after;
    let settled = result.settled_after;
    println!("  {}", result.summary);
    println!("  equal after {equal:.1?}, checked after {settled:.1?}");
    print!("{}", shared.failures());
    result.ensure_correct(seed)?;
    watchers.check().await?;
    let may_be_refused = plan.fills_a_disk();
    ensure!(
        may_be_refused || shared.refused_retries() == 0,
        "a retry was refused permanently"
    );
    Ok((result, strong))
}

/// Injects the faults of a plan at their times, and heals them.
async fn inject(nemesis: &mut Nemesis, plan: &RoundPlan) -> anyhow::Result<()> {
    let start = tokio::time::Instant::now();
    let mut filled = BTreeSet::new();
    for moment in plan.moments() {
        tokio::time::sleep_until(start + moment).await;
        let active = plan.active_at(moment);
        nemesis.enact(&active)?;
        filled.extend(active.iter().filter_map(|fault| match fault {
            Fault::FullDisk { node } => Some(*node),
            _ => None,
        }));
    }
    tokio::time::sleep_until(start + plan.window).await;
    nemesis.heal(&filled).await
}

const SESSIONS: usize = 8;

const ENOUGH_WRITES: usize = 200;
