//! Bounds the replies that wait at a Redis. They count towards its `maxmemory`, so a reader can
//! make the server evict keys or refuse writes.

use std::ops::RangeInclusive;
use std::time::Duration;

use anyhow::ensure;
use redis::cmd;
use tokio::sync::{Mutex, OnceCell, Semaphore, SemaphorePermit};

use super::copier::Stopped;
use super::redis_server::Database;
use views::clock::Stopwatch;

pub(super) struct ReplyBudget {
    shares: Semaphore,
    /// The server's free memory, and the time since the server reported it.
    free: Mutex<Option<(usize, Stopwatch)>>,
    /// The server's `replica-ignore-maxmemory`, or `None` if this user may not read it.
    replica_ignores_limit: OnceCell<Option<bool>>,
}

impl ReplyBudget {
    pub(super) fn new() -> Self {
        Self {
            shares: Semaphore::new(SHARES as usize),
            free: Mutex::default(),
            replica_ignores_limit: OnceCell::new(),
        }
    }

    /// Returns the bytes of the largest reply that the server has room for.
    pub(super) async fn room(&self, server: &Database) -> anyhow::Result<usize> {
        Ok(FIXED_BUFFER.max(self.free_bytes(server).await? / 2))
    }

    /// Waits for a share of the budget that covers the upper bound of `bytes`. Fails if the server
    /// has no room even for the lower bound.
    pub(super) async fn reserve(
        &self,
        server: &Database,
        bytes: RangeInclusive<usize>,
    ) -> anyhow::Result<SemaphorePermit<'_>> {
        let room = self.room(server).await?;
        ensure!(*bytes.start() <= room, Stopped(NO_ROOM));
        let share = (room / 4).clamp(FIXED_BUFFER, LARGEST_BUDGET) / SHARES as usize;
        let shares = u32::try_from(bytes.end().div_ceil(share)).unwrap_or(SHARES);
        Ok(self.shares.acquire_many(shares.min(SHARES)).await?)
    }

    async fn free_bytes(&self, server: &Database) -> anyhow::Result<usize> {
        let mut known = self.free.lock().await;
        if let Some((free, _)) = known.filter(|(_, age)| age.elapsed() < ASK_EVERY) {
            return Ok(free);
        }
        let memory = server.info("memory").await?;
        let figure = |name| memory.get::<usize>(name).unwrap_or(0);
        let limit = figure("maxmemory");
        let free = if limit == 0 || Box::pin(self.ignores_limit(server)).await? {
            usize::MAX
        } else {
            (limit + figure("mem_not_counted_for_evict")).saturating_sub(figure("used_memory"))
        };
        Ok(known.insert((free, Stopwatch::start())).0)
    }

    /// By default, a replica leaves eviction to its primary. A failover can promote it at any time.
    async fn ignores_limit(&self, server: &Database) -> anyhow::Result<bool> {
        let role: Option<String> = server.info("replication").await?.get("role");
        if role.as_deref() != Some("slave") {
            return Ok(false);
        }
        let setting = self.replica_ignores_limit.get_or_init(|| async {
            let mut command = cmd("CONFIG");
            command.arg(&["GET", "replica-ignore-maxmemory"]);
            let reply: Vec<String> = server.query(&command).await.ok()?;
            Some(reply.last()? == "yes")
        });
        match *setting.await {
            Some(is_ignored) => Ok(is_ignored),
            // Hosted servers deny `CONFIG`. The default is assumed while nothing contradicts it.
            None => Ok(server.statistic("evicted_keys").await? == Some(0)),
        }
    }
}

const SHARES: u32 = 1_024;
/// Each connection has a buffer of this size anyway.
const FIXED_BUFFER: usize = 16 << 10;
const LARGEST_BUDGET: usize = 16 << 20;
/// How long the server's free memory is cached. A shorter time sends more `INFO` commands; a longer
/// one risks evictions at a server that is filling up.
const ASK_EVERY: Duration = Duration::from_millis(100);

const NO_ROOM: &str = "Redis has too little free memory to send a large key without evicting \
    others, so the key was not read: raise its maxmemory by 32 MB, and run this again. --from can \
    also name a replica with `replica-ignore-maxmemory yes`";
