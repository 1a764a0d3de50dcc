//! Bounds the replies that wait at a Redis. They count towards its `maxmemory`, so a reader can
//! make the server evict keys or refuse writes.

use std::time::Duration;

use anyhow::ensure;
use tokio::sync::{Mutex, Semaphore, SemaphorePermit};

use super::copier::Stopped;
use super::redis_server::Database;
use views::clock::Stopwatch;

pub(super) struct ReplyBudget {
    shares: Semaphore,
    /// The server's free memory, and the time since the server reported it.
    free: Mutex<Option<(usize, Stopwatch)>>,
}

impl ReplyBudget {
    pub(super) fn new() -> Self {
        Self {
            shares: Semaphore::new(SHARES as usize),
            free: Mutex::default(),
        }
    }

    /// Waits until the server has room for a reply. A reply of unknown size counts as the largest
    /// one.
    pub(super) async fn reserve(
        &self,
        server: &Database,
        bytes: Option<usize>,
    ) -> anyhow::Result<SemaphorePermit<'_>> {
        let free = self.free_bytes(server).await?;
        ensure!(
            bytes.is_none_or(|bytes| bytes <= FIXED_BUFFER.max(free / 2)),
            Stopped(NO_ROOM)
        );
        let share = (free / 8).clamp(FIXED_BUFFER, LARGEST_BUDGET) / SHARES as usize;
        let shares =
            u32::try_from(bytes.unwrap_or(LARGEST_REPLY).div_ceil(share)).unwrap_or(SHARES);
        Ok(self.shares.acquire_many(shares.min(SHARES)).await?)
    }

    async fn free_bytes(&self, server: &Database) -> anyhow::Result<usize> {
        let mut known = self.free.lock().await;
        if let Some((free, _)) = known.filter(|(_, age)| age.elapsed() < ASK_EVERY) {
            return Ok(free);
        }
        let memory = server.info("memory").await?;
        let figure = |name| memory.get::<usize>(name).unwrap_or(0);
        let free = match figure("maxmemory") {
            0 => usize::MAX,
            limit => {
                (limit + figure("mem_not_counted_for_evict")).saturating_sub(figure("used_memory"))
            }
        };
        Ok(known.insert((free, Stopwatch::start())).0)
    }
}

const SHARES: u32 = 1_024;
/// Each connection has a buffer of this size anyway.
const FIXED_BUFFER: usize = 16 << 10;
const LARGEST_REPLY: usize = 3 << 20;
const LARGEST_BUDGET: usize = 16 << 20;
const ASK_EVERY: Duration = Duration::from_millis(100);

const NO_ROOM: &str = "Redis has too little free memory to send a large key without evicting \
    others, so the key was not read: raise its maxmemory by 32 MB, and run this again";
