//! A rolling restart as described in `docs/operate.md`, while clients read and write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use anyhow::{Context, ensure};
use tokio::task::JoinSet;

use ring::NodeId;
use starling::wire::MemberStatus;
use starling::{Client, Kind};
use starling_tests::cluster::{Cluster, Options, until};
use starling_tests::environment::number;

/// The number of concurrent clients.
const WORKERS: usize = 16;

/// `STARLING_RESTARTS` sets the total number of restarts, for example 30 for ten per node.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_operation_fails_during_a_rolling_restart() -> anyhow::Result<()> {
    let restarts = number("STARLING_RESTARTS").unwrap_or(3);
    let mut cluster = Cluster::start(Options::default()).await?;
    let client = cluster.client().await?;
    client.create_bucket("users").await?;
    client.create_bucket("hits").kind(Kind::Counter).await?;

    let is_over = Arc::new(AtomicBool::new(false));
    let done = Arc::new(AtomicUsize::new(0));
    let mut workers = JoinSet::new();
    for worker in 0..WORKERS {
        let work = work(
            client.clone(),
            worker,
            Arc::clone(&is_over),
            Arc::clone(&done),
        );
        workers.spawn(work);
    }
    for restart in 0..restarts {
        let node = usize::try_from(restart)? % cluster.nodes().len();
        let before = done.load(Ordering::Relaxed);
        if restart == 0 {
            let name = cluster.nodes()[node].name().to_owned();
            let drained = cluster.run_line(&format!("node drain {name}")).await?;
            ensure!(drained.code == 0, "{}", drained.err);
        }
        cluster.node(node).stop().await?;
        cluster.node(node).start()?;
        cluster.wait_ready().await?;
        let restarted = cluster.node(node).id();
        wait_complete(&cluster, &client, restarted).await?;
        ensure!(
            done.load(Ordering::Relaxed) > before,
            "no operation ended during the restart"
        );
    }
    is_over.store(true, Ordering::Relaxed);
    let mut failed = Vec::new();
    while let Some(worker) = workers.join_next().await {
        failed.extend(worker?);
    }
    let done = done.load(Ordering::Relaxed);
    ensure!(
        failed.is_empty(),
        "{} of {done} failed: {failed:#?}",
        failed.len()
    );
    cluster.finish()
}

/// Reads and writes until `is_over` is set, and returns the errors.
async fn work(
    client: Client,
    worker: usize,
    is_over: Arc<AtomicBool>,
    done: Arc<AtomicUsize>,
) -> Vec<String> {
    let users = client.bucket("users");
    let hits = client.bucket("hits");
    let mut failed = Vec::new();
    for turn in 0.. {
        if is_over.load(Ordering::Relaxed) {
            break;
        }
        let key = format!("{worker}-{}", turn % 50);
        let put = users.put(&key, "x").await.map(|_| ());
        let add = hits.counter(&key).add(1).await.map(|_| ());
        let get = users.get(&key).await.map(|_| ());
        for (what, result) in [("put", put), ("add", add), ("get", get)] {
            done.fetch_add(1, Ordering::Relaxed);
            failed.extend(result.err().map(|error| format!("{what} {key}: {error}")));
        }
    }
    failed
}

/// Waits until every other node reports that the restarted node has caught up.
async fn wait_complete(
    cluster: &Cluster,
    client: &Client,
    restarted: NodeId,
) -> anyhow::Result<()> {
    for node in cluster.nodes().iter().filter(|node| node.id() != restarted) {
        let complete = until("the restarted node has caught up", || async {
            let status = client.status().on_node(node.id()).await.ok()?;
            let is_there = |member: &MemberStatus| member.reachable && member.catching_up == 0;
            let is_restarted = |member: &&MemberStatus| member.node == restarted.0;
            let lacks = status.members.iter().find(is_restarted)?.missing_there;
            let others = status.members.iter().filter(|member| !is_restarted(member));
            let most = others.map(|member| member.missing_there).max()?;
            let is_complete = status.members.iter().all(is_there) && lacks <= most + IN_TRANSIT;
            is_complete.then_some(())
        });
        complete.await.with_context(|| node.name().to_owned())?;
    }
    Ok(())
}

/// The number of writes that may be missing because they are still being replicated.
const IN_TRANSIT: u64 = 100;
