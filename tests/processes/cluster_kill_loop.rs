//! Kills one, two or all of three real nodes with SIGKILL while clients write. Then all nodes run
//! again, and the history is checked ([`starling_tests::history`]).
//!
//! `STARLING_KILL_SECONDS` makes the test longer. `STARLING_KILL_SEED` repeats the random choices
//! of a run, but not the timing of the operating system and the network.
//!
//! All writes are acknowledged at `wal` or better, so they must survive `kill -9`. With
//! `STARLING_KILL_CARELESS=1` the nodes keep their data in memory, and the test must fail. This
//! shows that the checker finds lost data.
#![cfg(feature = "rocksdb")]

use std::env;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::task::JoinSet;

use starling_tests::cluster::{Cluster, Engine, Options};
use starling_tests::environment::number;
use starling_tests::workload::{BUCKETS, Session, Shared, check_history, clients, make_bucket};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kill_9_loses_no_acknowledged_write_and_counts_none_twice() -> anyhow::Result<()> {
    let seconds = number("STARLING_KILL_SECONDS").unwrap_or(40);
    let seed = number("STARLING_KILL_SEED").unwrap_or(1);
    println!("STARLING_KILL_SEED={seed}, kills for {seconds} s");
    let mut cluster = Cluster::start(options()).await?;
    let client = cluster.client().await?;
    for (bucket, kind) in BUCKETS {
        make_bucket(&cluster, &client, bucket, *kind).await?;
    }

    let shared = Arc::new(Shared::new(""));
    let mut sessions = JoinSet::new();
    for number in 0..SESSIONS {
        let clients = clients(&cluster).await?;
        let session = Session::new(number, seed, clients, Arc::clone(&shared));
        sessions.spawn(session.run());
    }
    let mut random = fastrand::Rng::with_seed(seed);
    let kills = kill_for(
        &mut cluster,
        &shared,
        Duration::from_secs(seconds),
        &mut random,
    )
    .await?;
    shared.stop();
    while let Some(ended) = sessions.join_next().await {
        ended?;
    }

    let result = check_history(&cluster, &client, &shared).await?;
    let summary = result.summary;
    let equal = result.equal_after;
    let settled = result.settled_after;
    println!("{kills} kills; {summary}; equal after {equal:.1?}, settled after {settled:.1?}");
    println!("{}", shared.failures());
    result.ensure_correct(seed)?;
    ensure!(
        shared.refused_retries() == 0,
        "a retry was refused permanently"
    );
    // If hardly any node was killed or any write succeeded, the checks prove nothing.
    ensure!(kills >= seconds / 10, "only {kills} kills");
    ensure!(summary.acknowledged > 500, "too few writes: {summary}");
    ensure!(summary.unknown > 0, "no write was interrupted: {summary}");
    cluster.finish()
}

/// Returns a cluster on RocksDB, or in memory with `STARLING_KILL_CARELESS`.
fn options() -> Options {
    let mut options = Options::default();
    if env::var_os("STARLING_KILL_CARELESS").is_some() {
        options.engine = Engine::Memory;
    }
    options
}

/// Kills and restarts nodes until the time is up, then starts all. Returns the number of kills.
async fn kill_for(
    cluster: &mut Cluster,
    shared: &Shared,
    time: Duration,
    random: &mut fastrand::Rng,
) -> anyhow::Result<u64> {
    let start = Instant::now();
    let mut kills = 0;
    while start.elapsed() < time {
        shared.attempts_more(random.usize(20..160), MAX_WAIT).await;
        // Sometimes too few nodes for a quorum are left, or none.
        let victims = match random.u8(..8) {
            0 => cluster.nodes().len(),
            1 => 2,
            _ => 1,
        };
        let first = random.usize(..cluster.nodes().len());
        for offset in 0..victims {
            let victim = (first + offset) % cluster.nodes().len();
            cluster.node(victim).kill()?;
            kills += 1;
            shared.attempts_more(random.usize(..40), MAX_WAIT).await;
        }
        shared.attempts_more(random.usize(10..120), MAX_WAIT).await;
        for offset in 0..victims {
            let victim = (first + offset) % cluster.nodes().len();
            cluster.node(victim).start()?;
        }
        // Sometimes the next kill happens before all nodes are ready again.
        if random.u8(..5) > 0 {
            cluster.wait_ready().await?;
        }
    }
    cluster.wait_ready().await?;
    Ok(kills)
}

/// How long the loop waits for operations of the sessions before it goes on.
const MAX_WAIT: Duration = Duration::from_secs(1);
const SESSIONS: usize = 8;
