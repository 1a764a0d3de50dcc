//! The ring of real nodes changes while clients write: from 3 to 6 to 4 nodes, with a lost machine
//! replaced in between. Senders and receivers of data are killed with SIGKILL meanwhile. Then the
//! history is checked ([`starling_tests::history`]).
//!
//! `STARLING_RING_LOAD_SEED` repeats the random choices of a run, but not the timing of the
//! operating system and the network.
#![cfg(feature = "rocksdb")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::Value;
use tokio::task::JoinSet;

use starling::{Client, Kind};
use starling_tests::cluster::{Cluster, Options, POLL, until};
use starling_tests::environment::number;
use starling_tests::workload::{
    BUCKETS, Bank, Session, Shared, check_history, clients, make_bucket,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_ring_changes_under_load_and_loses_no_acknowledged_write() -> anyhow::Result<()> {
    let seed = number("STARLING_RING_LOAD_SEED").unwrap_or(1);
    println!("STARLING_RING_LOAD_SEED={seed}");
    let mut cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    for (bucket, kind) in BUCKETS {
        make_bucket(&cluster, &client, bucket, *kind).await?;
    }
    make_bucket(&cluster, &client, STOCK, Kind::BoundedCounter).await?;
    client
        .bucket(STOCK)
        .bounded_counter(ITEM)
        .add(IN_STOCK)
        .await?;
    let shared = Arc::new(Shared::new(""));
    make_bucket(&cluster, &client, Bank::BUCKET, Kind::Map).await?;
    let bank = Bank::open(&cluster, "branch", &shared).await?;
    let mut sessions = JoinSet::new();
    for number in 0..SESSIONS {
        let clients = clients(&cluster).await?;
        let session = Session::new(number, seed, clients, Arc::clone(&shared));
        sessions.spawn(session.run());
    }
    let mut random = fastrand::Rng::with_seed(seed);
    for name in ["n4", "n5", "n6"] {
        cluster.add(name).await?;
    }
    let mut change = Change {
        cluster: &mut cluster,
        shared: &shared,
        random: &mut random,
    };
    change.run("ring join n4 n5 n6 --apply").await?;
    change.replace_a_lost_machine().await?;
    change.run("ring leave n1 n5 --apply").await?;
    shared.stop();
    while let Some(ended) = sessions.join_next().await {
        ended?;
    }

    let result = check_history(&cluster, &client, &shared).await?;
    let summary = result.summary;
    println!("{summary}\n{}", shared.failures());
    result.ensure_correct(seed)?;
    ensure!(summary.acknowledged > 500, "too few writes: {summary}");
    ensure!(bank.audit().await? > 20, "too few transfers");
    sell_out(&client).await?;
    let plan = command(&cluster, "ring plan --json").await?;
    let owners = plan["nodes"].as_array().context("the nodes")?;
    let has_share = |node: &&Value| node["after"].as_u64() > Some(0);
    ensure!(owners.iter().filter(has_share).count() == 4, "{plan}");
    cluster.finish()
}

/// Changes the ring while nodes are killed.
struct Change<'a> {
    cluster: &'a mut Cluster,
    shared: &'a Shared,
    random: &'a mut fastrand::Rng,
}

impl Change<'_> {
    /// Runs a command that changes the ring, and kills nodes until everything has moved.
    async fn run(&mut self, line: &str) -> anyhow::Result<()> {
        let began = Instant::now();
        command(self.cluster, line).await?;
        let mut kills = 0;
        while kills < KILLS || !is_done(self.cluster).await? {
            ensure!(began.elapsed() < CHANGE_WITHIN, "{line}: not done in time");
            if kills == KILLS {
                tokio::time::sleep(POLL).await;
                continue;
            }
            let started = |at: &usize| self.cluster.nodes()[*at].is_started();
            let running: Vec<usize> = (0..self.cluster.nodes().len()).filter(started).collect();
            let victim = running[self.random.usize(..running.len())];
            self.cluster.node(victim).kill()?;
            kills += 1;
            let count = self.random.usize(10..100);
            self.shared.attempts_more(count, MAX_WAIT).await;
            self.cluster.node(victim).start()?;
            self.cluster.node(victim).wait_ready().await?;
            self.shared.attempts_more(count, MAX_WAIT).await;
        }
        println!("{line}: {:.1?}, {kills} kills", began.elapsed());
        Ok(())
    }

    /// Loses the machine n2 with its disk and its certificate, and gives its place to a new one of
    /// the same name.
    async fn replace_a_lost_machine(&mut self) -> anyhow::Result<()> {
        self.cluster.node(1).kill()?;
        self.cluster.node(1).wipe()?;
        let lost = self.cluster.nodes()[1].id();
        self.cluster.replace(1).await?;
        let new = self.cluster.nodes()[1].id();
        self.run(&format!("ring replace {lost} {new} --apply"))
            .await
    }
}

/// Spends everything in stock. Nodes that have left, and one that was lost with its disk, had a
/// part of the rights.
async fn sell_out(client: &Client) -> anyhow::Result<()> {
    let item = client.bucket(STOCK).bounded_counter(ITEM);
    for sold in 0..IN_STOCK / AT_A_TIME {
        let what = format!("{AT_A_TIME} more can be spent after {sold} times {AT_A_TIME}");
        let item = &item;
        until(&what, || async move { item.spend(AT_A_TIME).await.ok() }).await?;
    }
    let too_much = item.spend(1).await;
    ensure!(too_much.is_err(), "more was spent than was in stock");
    ensure!(item.value().await?.value() == 0, "something is left");
    Ok(())
}

async fn is_done(cluster: &Cluster) -> anyhow::Result<bool> {
    let transfers = command(cluster, "ring transfers --json").await?;
    transfers["done"].as_bool().context("`done` is missing")
}

/// Runs a command until it succeeds, and returns what it has printed as JSON.
async fn command(cluster: &Cluster, line: &str) -> anyhow::Result<Value> {
    let line = format!("{line} --json");
    let line = line.replace("--json --json", "--json");
    until(&line, || async {
        let output = cluster.run_line(&line).await.ok()?;
        if output.code != 0 {
            println!("{line}: {}", output.err.trim());
            return None;
        }
        serde_json::from_str(&output.out).ok()
    })
    .await
}

const STOCK: &str = "stock";
const ITEM: &str = "lamp";
const IN_STOCK: u64 = 300;
const AT_A_TIME: u64 = 50;
const SESSIONS: usize = 6;
/// How many nodes are killed during each change.
const KILLS: usize = 4;
/// How long the workload may take for a number of operations.
const MAX_WAIT: Duration = Duration::from_secs(1);
const CHANGE_WITHIN: Duration = Duration::from_secs(120);
