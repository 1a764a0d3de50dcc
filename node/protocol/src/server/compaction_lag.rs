//! How far the compactions of this node and of its peers lag. The slowest healthy owner in the
//! region sets the pace of a write, because an owner must store every copy.

use std::collections::BTreeMap;
use std::time::Duration;

use super::MAX_COMPACTION_LAG;
use crate::base::messages::{Fitness, PeerReply};
use common::quorum::LiveOwners;
use common::time::Time;
use ring::{NodeId, Ring, VnodeId};

#[derive(Debug, Default)]
pub(super) struct CompactionLag {
    pub(super) own: u8,
    /// Only the peers that lag.
    of_peers: BTreeMap<NodeId, Report>,
}

#[derive(Debug, Clone, Copy)]
struct Report {
    level: u8,
    at: Time,
    /// When the peer was last known to be below the highest level.
    coped_at: Time,
}

impl CompactionLag {
    /// Adds this node's level to its answer to a comparison.
    pub(super) fn report_in(&self, reply: &mut PeerReply) {
        if let PeerReply::Differences(differences) = reply
            && let Some(outlook) = &mut differences.outlook
            && let Some(Fitness { own: Some(own), .. }) = &mut outlook.fitness
        {
            own.compaction_lag = self.own;
        }
    }

    /// Takes a peer's level from its answer to a comparison.
    pub(super) fn handle_report(&mut self, now: Time, peer: NodeId, fitness: Fitness) {
        self.of_peers
            .retain(|_, report| now.since(report.at) < STUCK_AFTER);
        let before = self.of_peers.remove(&peer);
        let own = fitness.own.unwrap_or_default();
        let is_in_region = fitness.caller_lags.is_some();
        if is_in_region && !own.lags && fitness.full_for_ms.is_none() && own.compaction_lag > 0 {
            let level = own.compaction_lag.min(MAX_COMPACTION_LAG);
            let stuck = before.filter(|_| level == MAX_COMPACTION_LAG);
            let coped_at = stuck.map_or(now, |report| report.coped_at);
            self.of_peers.insert(
                peer,
                Report {
                    level,
                    at: now,
                    coped_at,
                },
            );
        }
    }

    /// Returns the level that paces the writes to a vnode.
    pub(super) fn of_vnode(&self, now: Time, ring: Option<&Ring>, vnode: VnodeId) -> u8 {
        let ring = ring.filter(|_| !self.of_peers.is_empty());
        let owners = ring.and_then(|ring| LiveOwners::of(ring, vnode));
        let owners = owners.iter().flat_map(LiveOwners::all);
        owners
            .map(|owner| self.of_peer(now, owner))
            .fold(self.own, u8::max)
    }

    fn of_peer(&self, now: Time, peer: NodeId) -> u8 {
        let counts = |report: &&Report| {
            now.since(report.at) < REPORT_LIFE && now.since(report.coped_at) < STUCK_AFTER
        };
        self.of_peers
            .get(&peer)
            .filter(counts)
            .map_or(0, |report| report.level)
    }
}

/// Peers compare their clocks every second.
const REPORT_LIFE: Duration = Duration::from_secs(3);
/// A peer that gains nothing from the lowest pace for this long is sick, and is left behind.
const STUCK_AFTER: Duration = Duration::from_secs(30);

#[cfg(test)]
mod tests {
    use super::{CompactionLag, Duration, Fitness, MAX_COMPACTION_LAG, NodeId, Time};
    use crate::base::messages::OwnFitness;

    fn fitness(compaction_lag: u8, lags: bool) -> Fitness {
        Fitness {
            caller_lags: Some(false),
            own: Some(OwnFitness {
                lags,
                compaction_lag,
            }),
            ..Fitness::default()
        }
    }

    /// Returns the level at `now` of a peer that has reported every second before `end`.
    fn level(fitness: Fitness, end: u64, now: u64) -> u8 {
        let at = |seconds| Time::at(Duration::from_secs(seconds));
        let mut lag = CompactionLag::default();
        (0..end).for_each(|second| lag.handle_report(at(second), NodeId(2), fitness));
        lag.of_peer(at(now), NodeId(2))
    }

    #[test]
    fn only_a_healthy_peer_in_the_region_sets_the_pace() {
        let healthy = fitness(4, false);
        assert_eq!(level(healthy, 100, 100), 4);
        assert_eq!(level(healthy, 100, 110), 0, "silent");
        assert_eq!(level(fitness(4, true), 1, 1), 0, "sick");
        let distant = Fitness {
            caller_lags: None,
            ..healthy
        };
        let full = Fitness {
            full_for_ms: Some(1),
            ..healthy
        };
        assert_eq!([distant, full].map(|fitness| level(fitness, 1, 1)), [0, 0]);
    }

    #[test]
    fn a_peer_whose_compactions_are_stuck_is_left_behind() {
        assert_eq!(level(fitness(u8::MAX, false), 10, 10), MAX_COMPACTION_LAG);
        assert_eq!(level(fitness(u8::MAX, false), 100, 100), 0);
    }
}
