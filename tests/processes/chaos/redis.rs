//! Two regions with a Redis front each lose a front, a node each, and then their link.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::ensure;
use tokio::runtime::Builder;
use tokio::task::JoinSet;

use super::is_inside;
use super::regions::{cut_between_regions, start};
use crate::redis::{Connection, Front};
use starling_tests::cluster::{Cluster, until};
use starling_tests::netns::{Links, Network};

#[test]
fn both_regions_serve_during_faults_and_agree_afterwards() -> anyhow::Result<()> {
    if !is_inside("redis::both_regions_serve_during_faults_and_agree_afterwards")? {
        return Ok(());
    }
    let mut builder = Builder::new_multi_thread();
    builder
        .worker_threads(2)
        .enable_all()
        .build()?
        .block_on(run())
}

#[derive(Default)]
struct Load {
    is_over: AtomicBool,
    acknowledged: AtomicU64,
    unanswered: AtomicU64,
    /// When each successful request for the lock was sent, and answered.
    grants: Mutex<Vec<(Instant, Instant)>>,
}

async fn run() -> anyhow::Result<()> {
    let mut network = Network::make(6)?;
    let mut cluster = start(&network).await?;
    let mut east = start_front(&cluster, "east").await?;
    let west = start_front(&cluster, "west").await?;
    for line in [
        "SET session ada EX 1000",
        "HSET cart tea 1",
        "ZADD window 1 old 2 renewed",
        "RPUSH recent old",
        "SET visits 40",
    ] {
        east.connect().await?.ask(line).await?;
    }
    until_reply(&west, "MGET session visits", "[ada 40]").await?;
    until_reply(&west, "HLEN cart", ":1").await?;
    until_reply(&west, "ZCARD window", ":2").await?;
    until_reply(&west, "LLEN recent", ":1").await?;
    let load = Arc::<Load>::default();
    let mut tasks = JoinSet::new();
    load.start(east.address, &mut tasks);
    load.start(west.address, &mut tasks);
    load.wait_for_more(2).await?;

    east.process.kill().await?;
    cluster.node(0).kill()?;
    cluster.node(3).kill()?;
    east = start_front(&cluster, "east").await?;
    load.start(east.address, &mut tasks);
    load.wait_for_more(2).await?;
    network.set(&cut_between_regions())?;
    east.connect()
        .await?
        .expect("DEL session cart visits", ":3")
        .await?;
    let mut near = east.connect().await?;
    near.expect("ZADD window 3 east", ":1").await?;
    near.expect("ZREMRANGEBYSCORE window 0 2", ":2").await?;
    near.expect("LPUSH recent east", ":2").await?;
    near.expect("LTRIM recent 0 0", "+OK").await?;
    let mut far = west.connect().await?;
    far.expect("ZADD window 0 west 2 renewed", ":1").await?;
    far.expect("RPUSH recent west", ":2").await?;
    far.expect("EXPIRE session 5000", ":1").await?;
    far.expect("HSET cart cups 2", ":1").await?;
    far.expect("INCR visits", ":41").await?;
    far.expect("SET lock:other 1 NX", "-").await?;
    load.wait_for_more(0).await?;

    network.set(&Links::default())?;
    cluster.node(0).start()?;
    cluster.node(3).start()?;
    load.wait_for_more(2).await?;
    load.is_over.store(true, SeqCst);
    tasks.join_all().await;
    for front in [&east, &west] {
        until_reply(front, "MGET session visits", "[nil 1]").await?;
        until_reply(front, "HGETALL cart", "[cups 2]").await?;
        until_reply(front, "ZRANGE window 0 -1", "[west renewed east]").await?;
        until_reply(front, "LRANGE recent 0 -1", "[east west]").await?;
        until_reply(front, "KEYS s*", "[]").await?;
    }
    load.check([&east, &west]).await?;
    cluster.finish()
}

impl Load {
    fn start(self: &Arc<Self>, front: SocketAddr, tasks: &mut JoinSet<anyhow::Result<()>>) {
        for _ in 0..3 {
            tasks.spawn(Arc::clone(self).count(front));
        }
        tasks.spawn(Arc::clone(self).compete(front));
    }

    /// Ends with an error when its front is killed.
    async fn count(self: Arc<Self>, front: SocketAddr) -> anyhow::Result<()> {
        let mut redis = Connection::with_token(front).await?;
        while !self.is_over.load(SeqCst) {
            self.unanswered.fetch_add(1, SeqCst);
            let reply = redis.ask("INCR hits").await?;
            self.acknowledged
                .fetch_add(reply.starts_with(':').into(), SeqCst);
            self.unanswered
                .fetch_sub((!reply.contains("may have been")).into(), SeqCst);
        }
        Ok(())
    }

    async fn compete(self: Arc<Self>, front: SocketAddr) -> anyhow::Result<()> {
        let mut redis = Connection::with_token(front).await?;
        let line = format!("SET lock:job 1 NX PX {}", HELD.as_millis());
        while !self.is_over.load(SeqCst) {
            let sent = Instant::now();
            if redis.ask(&line).await? == "+OK" {
                self.grants.lock().unwrap().push((sent, Instant::now()));
            }
        }
        Ok(())
    }

    async fn wait_for_more(&self, grants: usize) -> anyhow::Result<()> {
        let counts = || {
            (
                self.acknowledged.load(SeqCst),
                self.grants.lock().unwrap().len(),
            )
        };
        let before = counts();
        until("the load goes on", async || {
            (counts().0 > before.0 + 100 && counts().1 >= before.1 + grants).then_some(())
        })
        .await
    }

    async fn check(&self, fronts: [&Front; 2]) -> anyhow::Result<()> {
        let acknowledged = self.acknowledged.load(SeqCst);
        let hits = async |front: &Front| {
            front
                .connect()
                .await
                .ok()?
                .ask("GET hits")
                .await
                .ok()?
                .parse::<u64>()
                .ok()
        };
        let total = until("both have every acknowledged increment", async || {
            let total = hits(fronts[0]).await?;
            (total >= acknowledged && hits(fronts[1]).await? == total).then_some(total)
        });
        ensure!(total.await? <= acknowledged + self.unanswered.load(SeqCst));
        let grants = self.grants.lock().unwrap();
        for (at, earlier) in grants.iter().enumerate() {
            for later in &grants[at + 1..] {
                // A holder relies on the lock from its answer until its time has run out.
                ensure!(
                    later.1 >= earlier.0.min(later.0) + HELD,
                    "two holders: {grants:?}"
                );
            }
        }
        Ok(())
    }
}

async fn start_front(cluster: &Cluster, region: &str) -> anyhow::Result<Front> {
    Front::start_with(
        cluster,
        &format!("&region={region}"),
        "--strong lock: --timeout 5s",
    )
    .await
}

async fn until_reply(front: &Front, line: &str, expected: &str) -> anyhow::Result<()> {
    until(line, async || {
        front
            .connect()
            .await
            .ok()?
            .expect(line, expected)
            .await
            .ok()
    })
    .await
}

const HELD: Duration = Duration::from_millis(700);
