//! The latest statistics of a node, put together from those of its shards.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use protocol::server::Statistics;

/// The latest statistics. The committers publish them, and any thread may read them.
#[derive(Clone, Debug)]
pub(crate) struct SharedStatistics {
    shards: usize,
    published: Arc<Mutex<Published>>,
}

#[derive(Debug, Default)]
struct Published {
    /// What each shard last published.
    parts: BTreeMap<usize, Arc<Statistics>>,
    latest: Arc<Statistics>,
}

impl SharedStatistics {
    /// Creates the statistics of a node with this many shards.
    pub(crate) fn new(shards: usize) -> Self {
        Self {
            shards,
            published: Arc::default(),
        }
    }

    /// Returns the latest statistics. They are empty until each shard has published its own.
    pub(crate) fn latest(&self) -> Arc<Statistics> {
        let published = self.published.lock();
        Arc::clone(&published.unwrap_or_else(PoisonError::into_inner).latest)
    }

    /// Returns what a shard has published last.
    pub(crate) fn of_shard(&self, shard: usize) -> Arc<Statistics> {
        let published = self.published.lock();
        let published = published.unwrap_or_else(PoisonError::into_inner);
        published.parts.get(&shard).cloned().unwrap_or_default()
    }

    /// Replaces the statistics of a shard.
    pub(crate) fn publish(&self, shard: usize, statistics: Statistics) {
        let published = self.published.lock();
        let mut published = published.unwrap_or_else(PoisonError::into_inner);
        published.parts.insert(shard, Arc::new(statistics));
        if published.parts.len() < self.shards {
            return;
        }
        let mut parts = published.parts.values();
        let first = parts.next().cloned().unwrap_or_default();
        published.latest = parts.fold(first, |mut all, part| {
            Arc::make_mut(&mut all).add(part);
            all
        });
    }
}

#[cfg(test)]
mod tests {
    use super::{SharedStatistics, Statistics};

    fn of(vnodes: u64, catching_up: u64) -> Statistics {
        Statistics {
            vnodes,
            catching_up,
            disk_bytes: 100,
            ..Statistics::default()
        }
    }

    #[test]
    fn the_statistics_of_a_node_are_those_of_all_its_shards() {
        let statistics = SharedStatistics::new(2);
        statistics.publish(0, of(3, 0));
        assert_eq!(statistics.latest().vnodes, 0, "the other shard starts");
        statistics.publish(1, of(2, 2));
        let latest = statistics.latest();
        assert_eq!((latest.vnodes, latest.catching_up), (5, 2));
        assert_eq!(latest.disk_bytes, 100, "they share the store");
        statistics.publish(1, of(2, 0));
        assert_eq!(statistics.latest().catching_up, 0);
        assert_eq!(statistics.of_shard(0).vnodes, 3);
    }
}
