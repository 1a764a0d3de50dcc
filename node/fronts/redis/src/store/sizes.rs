//! The numbers of keys that `INFO` shows. Some libraries send `INFO` on every connection, so the
//! numbers are estimated from samples, kept for a while, and never waited for long.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::Store;
use crate::mutex::lock;
use listener::DATABASES;
use starling::Error;
use views::clock::Stopwatch;

/// The number and the key count of each database that has keys.
pub(crate) type KeyCounts = Vec<(u8, u64)>;

/// The last estimate, and when the last try began.
#[derive(Debug, Default)]
pub(super) struct Sizes {
    counts: KeyCounts,
    began: Option<Stopwatch>,
    /// How long the last try took. `None` while a try is running.
    took: Option<Duration>,
}

impl Store {
    /// Returns the last estimate.
    pub(crate) fn key_counts(&self) -> KeyCounts {
        lock(&self.sizes).counts.clone()
    }

    /// Begins a new estimate if one is due, and waits for it if the last one was quick.
    pub(crate) async fn update_key_counts(self: &Arc<Self>) {
        let Some(last_took) = lock(&self.sizes).begin() else {
            return;
        };
        let store = Arc::clone(self);
        let estimate = tokio::spawn(async move {
            let counts = store.estimate_keys().await;
            let mut sizes = lock(&store.sizes);
            sizes.took = sizes.began.map(|began| began.elapsed());
            if let Ok(counts) = counts {
                sizes.counts = counts;
            }
        });
        if last_took < LONGEST_WAIT {
            timeout(LONGEST_WAIT, estimate).await.ok();
        }
    }

    async fn estimate_keys(&self) -> Result<KeyCounts, Error> {
        let mut counts = Vec::new();
        for number in 0..DATABASES {
            let mut keys = 0;
            for name in self.bucket_names(number) {
                if self.client.topology().bucket(&name).is_some() {
                    keys += self.client.bucket_size(&name).await?.keys;
                }
            }
            counts.extend((keys > 0).then_some((number, keys)));
        }
        Ok(counts)
    }
}

impl Sizes {
    /// Returns how long the last try took, if it is time for another one.
    fn begin(&mut self) -> Option<Duration> {
        if let Some(began) = self.began
            && began.elapsed() < (self.took? * PAUSE_FACTOR).clamp(SHORTEST_PAUSE, LONGEST_PAUSE)
        {
            return None;
        }
        self.began = Some(Stopwatch::start());
        Some(self.took.take().unwrap_or_default())
    }
}

/// How long `INFO` waits for a new estimate. Some libraries send `INFO` when they connect, so a
/// longer wait would delay their first command.
const LONGEST_WAIT: Duration = Duration::from_secs(1);
/// The pause between estimates as a multiple of their duration, to bound the load on the nodes.
const PAUSE_FACTOR: u32 = 20;
/// Limits the rate of quick estimates, which many new connections would otherwise run back to back.
const SHORTEST_PAUSE: Duration = Duration::from_secs(2);
/// Caps the pause, so that one very slow estimate does not leave the counts stale for long.
const LONGEST_PAUSE: Duration = Duration::from_secs(300);
