//! The latest statistics of a node, put together from those of its shards.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use super::statistics::Statistics;
use crdt::clock::ClockSize;
use protocol::repair::hints::KeptFor;
use protocol::replica::ScrubCounts;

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

impl Statistics {
    /// Adds the statistics of another shard. Figures for the whole node are not added up.
    fn add(&mut self, other: &Self) {
        self.each.extend(&other.each);
        self.each.sort_unstable_by_key(|vnode| vnode.id);
        self.vnodes += other.vnodes;
        self.catching_up += other.catching_up;
        self.recovering_votes += other.recovering_votes;
        self.lacking_voters += other.lacking_voters;
        self.takeovers += other.takeovers;
        self.watches += other.watches;
        self.quarantined.extend(other.quarantined.clone());
        self.records += other.records;
        self.freed_records += other.freed_records;
        self.events += other.events;
        self.log.bytes += other.log.bytes;
        self.log.limit += other.log.limit;
        self.log.cut_vnodes += other.log.cut_vnodes;
        self.clocks = ClockSize {
            actors: self.clocks.actors + other.clocks.actors,
            beyond_bases: self.clocks.beyond_bases + other.clocks.beyond_bases,
        };
        for (&owner, kept) in &other.hints {
            let of_owner = self.hints.entry(owner).or_insert_with(|| KeptFor {
                since_ms: u64::MAX,
                ..KeptFor::default()
            });
            of_owner.events += kept.events;
            of_owner.bytes += kept.bytes;
            of_owner.since_ms = of_owner.since_ms.min(kept.since_ms);
        }
        self.hints_kept.0 += other.hints_kept.0;
        self.hints_kept.1 += other.hints_kept.1;
        self.hints_delivered += other.hints_delivered;
        self.hints_damaged.extend(other.hints_damaged.clone());
        for (&peer, lag) in &other.lags {
            let of_peer = self.lags.entry(peer).or_default();
            of_peer.missing_here += lag.missing_here;
            of_peer.missing_there += lag.missing_there;
            of_peer.overdue_there += lag.overdue_there;
        }
        self.peers_ahead.extend(&other.peers_ahead);
        for (region, &lag) in &other.region_lags {
            let known = self.region_lags.entry(region.clone()).or_default();
            *known = lag.max(*known);
        }
        self.stamps_ahead += other.stamps_ahead;
        self.room = self.room.max(other.room);
        self.scrub = ScrubCounts {
            walked: self.scrub.walked + other.scrub.walked,
            restored: self.scrub.restored + other.scrub.restored,
            lacking_there: self.scrub.lacking_there + other.scrub.lacking_there,
            given_up: self.scrub.given_up + other.scrub.given_up,
            alarms: self.scrub.alarms + other.scrub.alarms,
        };
        self.unagreed_ms = self.unagreed_ms.max(other.unagreed_ms);
        self.shown_at = self.shown_at.min(other.shown_at);
        if self.failure.is_none() {
            self.failure.clone_from(&other.failure);
        }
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
