//! The vnode manager's state, as exposed to readers, metrics and operators.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::AddAssign;
use std::time::Duration;

use crate::base::field_index::IndexId;
use crate::mutants::mutant;
use crate::node::lifecycle::{Quarantine, Unreadable};
use crate::node::repair::hints::Hints;
use crate::node::repair::scrub::ScrubCounts;
use crate::node::replication::Past;
use crate::node::shards::Shard;
use crate::node::vnode_manager::Certainty;
use crate::node::vnode_manager::VnodeManager;
use crate::vnode::core::Vnode;
use crate::vnode::journal::Journal;
use crate::vnode::owners::Lag;
use common::time::Time;
use ring::{NodeId, Region, VnodeId};
use wire::Refill;

/// The resources that watches use in a shard.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct WatchCounts {
    /// The polls that wait for a change.
    pub waiting: u64,
    /// The journals: one for each watched bucket in each vnode.
    pub journals: u64,
    /// The approximate total size of the journals.
    pub journal_bytes: u64,
    /// How often entries were deleted before their time, since the start.
    pub journal_cuts: u64,
    /// The polls whose cursors could not be continued, since the start.
    pub gaps: u64,
}

impl AddAssign for WatchCounts {
    fn add_assign(&mut self, other: Self) {
        self.waiting += other.waiting;
        self.journals += other.journals;
        self.journal_bytes += other.journal_bytes;
        self.journal_cuts += other.journal_cuts;
        self.gaps += other.gaps;
    }
}

impl VnodeManager {
    pub fn watch_counts(&self) -> WatchCounts {
        let journals = || {
            self.vnodes
                .values()
                .flat_map(|vnode| vnode.journals().iter())
        };
        WatchCounts {
            waiting: self.watches.waiting() as u64,
            journals: journals().count() as u64,
            journal_bytes: journals().map(Journal::bytes).sum(),
            journal_cuts: self.journal_cuts,
            gaps: self.watches.gaps(),
        }
    }

    /// Returns the progress of the vnodes that copy their data; `None` if there are none.
    pub fn refill(&self, now: Time) -> Option<Refill> {
        self.pulls.refill.report(now, &self.vnodes)
    }

    /// Returns the sum of the vnodes' progress for each index, in percent of one vnode.
    pub(crate) fn index_progress(&self) -> BTreeMap<IndexId, u64> {
        self.vnodes
            .field_indexes
            .progress(self.vnodes.topology.bits(), |id| {
                self.vnodes.get(id).is_some()
            })
    }

    /// Returns how many values each index skips in the vnodes that serve.
    pub(crate) fn index_skips(&self) -> BTreeMap<IndexId, u64> {
        let serves = |id: &_| self.vnodes.get(id).is_some();
        self.vnodes.field_indexes.skips(serves)
    }

    /// Returns how often a vnode has rebuilt a damaged index since the node started.
    pub fn index_rebuilds(&self) -> u64 {
        self.vnodes.field_indexes.rebuilds
    }

    /// Returns how many records were forgotten because their operations were finished.
    pub fn freed_records(&self) -> u64 {
        self.freed_records
    }

    pub fn shard(&self) -> Shard {
        self.config.shard
    }

    /// Returns a vnode that serves.
    pub fn vnode(&self, id: VnodeId) -> Option<&Vnode> {
        self.vnodes.get(&id)
    }

    /// Returns all vnodes that serve, in the order of their ids.
    pub fn vnodes(&self) -> impl Iterator<Item = &Vnode> {
        self.vnodes.values()
    }

    /// Returns the serving vnodes that are awake. Sleeping vnodes have empty event logs.
    pub fn awake(&self) -> impl Iterator<Item = &Vnode> {
        self.vnodes.awake()
    }

    /// Returns true if the vnode may hold strong keys but cannot vote yet. This includes a vnode
    /// waiting for events that another owner has truncated.
    pub fn recovers_votes(&self, vnode: &Vnode) -> bool {
        let lacks_events = || !vnode.is_catching_up() && !vnode.may_be_compared();
        self.vnodes.recovers_votes(vnode)
            || (self.vnodes.topology.is_strong(vnode.id()) && lacks_events())
    }

    /// Returns how often this node has become the proposer of a partition since it started.
    pub fn takeovers(&self) -> u64 {
        self.strong.takeovers()
    }

    /// Returns how many vnodes this node owns, in use or not.
    pub fn owned(&self) -> usize {
        self.vnodes.count()
    }

    /// Returns the vnodes that are out of use after a read error.
    pub fn unreadable(&self) -> impl Iterator<Item = (VnodeId, &Unreadable<Vnode>)> {
        self.vnodes.unreadable()
    }

    /// Returns the vnodes that are out of use because of damage.
    pub fn quarantined(&self) -> impl Iterator<Item = (VnodeId, &Quarantine)> {
        self.vnodes.quarantined()
    }

    /// Returns how many vnodes have been put into quarantine since the node started.
    pub fn quarantines(&self) -> u64 {
        self.vnodes.quarantines()
    }

    /// Takes the last read error, for logging.
    pub fn take_read_error(&mut self) -> Option<String> {
        self.vnodes.take_read_error()
    }

    /// Returns the hints that this node keeps as a stand-in.
    pub fn hints(&self) -> &Hints {
        &self.hints
    }

    /// Returns how many inputs were refused because their deadline had passed.
    pub fn expired(&self) -> u64 {
        self.expired
    }

    /// Returns the peers that may have writes from before this node started that it still lacks.
    /// Vnodes that a change of the ring is filling do not count.
    pub fn peers_ahead(&self) -> BTreeSet<NodeId> {
        mutant!(ReadyWhileBehind => return BTreeSet::new());
        let owned = self
            .vnodes
            .awake()
            .filter(|vnode| !self.vnodes.topology.is_receiving(vnode));
        owned.flat_map(Vnode::owners_ahead).collect()
    }

    /// Returns the silent owners that vnodes need in order to recover lost data.
    pub fn needed_owners(&self) -> BTreeSet<NodeId> {
        let is_refilled =
            |vnode: &&Vnode| vnode.has_lost_data() && !self.vnodes.topology.is_receiving(vnode);
        let awaited = self
            .awake()
            .filter(is_refilled)
            .flat_map(|vnode| vnode.owners().awaited());
        awaited
            .filter(|&owner| self.peers.is_silent(owner))
            .collect()
    }

    /// Returns how many vnodes were refilled from too few intact owners.
    pub fn possible_losses(&self) -> usize {
        self.vnodes()
            .filter(|vnode| vnode.owners().catch_up().may_have_lost_writes())
            .count()
    }

    /// Returns how far each peer and this node are apart.
    pub fn lags(&self, now: Time) -> BTreeMap<NodeId, Lag> {
        let peers = self.peers.iter().map(|(peer, _)| (peer, Lag::default()));
        let mut lags: BTreeMap<NodeId, Lag> = peers.collect();
        for (peer, lag) in self
            .vnodes
            .awake()
            .flat_map(|vnode| vnode.owners().lags(now, vnode.clock()))
        {
            lags.entry(peer).or_default().add(lag);
        }
        lags
    }

    /// Returns how far each other region is behind this node: the age of the oldest event here that
    /// is not known to be at a majority of its owners there.
    pub fn region_lags(&self, now: Time) -> BTreeMap<Region, Duration> {
        let topology = &self.vnodes.topology;
        let Some(ring) = topology.ring().filter(|ring| ring.has_regions()) else {
            return BTreeMap::new();
        };
        let home = ring.region_of(topology.node());
        let others = ring
            .newest()
            .regions()
            .filter(|region| Some(*region) != home);
        let mut lags: BTreeMap<_, _> = others
            .map(|region| (region.clone(), Duration::ZERO))
            .collect();
        for vnode in self.vnodes.awake() {
            for owners in topology.distant_owners(vnode.id()) {
                let region = owners.first().and_then(|owner| ring.region_of(*owner));
                if let Some(lag) = region.and_then(|region| lags.get_mut(region)) {
                    *lag = vnode.owners().lag_of_majority(now, &owners).max(*lag);
                }
            }
        }
        lags
    }

    /// Returns the results of the scrub's comparisons with other owners.
    pub fn scrub_counts(&self) -> ScrubCounts {
        self.scrub.counts()
    }

    /// Returns the start time of the last scrub in which the vnode matched all other owners. `None`
    /// if there was none since the node started.
    pub fn agreed(&self, id: VnodeId) -> Option<Time> {
        self.scrub.agreed(id)
    }

    /// Returns how far this node's wall clock is ahead of most nodes, which is also the correction
    /// applied. 0 if the offset is within the allowed drift, or unknown.
    pub fn wall_ahead_ms(&self) -> i64 {
        self.hlc.wall_ahead_ms()
    }

    /// Returns how far this node can rely on its corrected wall clock.
    pub fn certainty(&self) -> Certainty {
        self.hlc.certainty()
    }

    /// Returns a peer whose wall clock disagrees with the local clock while nothing can break the
    /// tie, and the local clock's lead in milliseconds.
    pub fn clock_dispute(&self) -> Option<(NodeId, i64)> {
        self.hlc.dispute()
    }

    /// Returns how many stamps of peers were too far ahead to be followed: some node's clock is
    /// wrong.
    pub fn stamps_ahead(&self) -> u64 {
        self.hlc.rejected()
    }

    /// Returns the time state that is stored with the batches, for the next process.
    pub fn past(&self) -> Past {
        let past = self.hlc.past();
        mutant!(LoneClockBelieved => return past);
        // Without vnodes there are no peers, and so nobody has confirmed this clock.
        match self.vnodes.values().next() {
            Some(_) => past,
            None => Past {
                passed_ms: 0,
                ..past
            },
        }
    }

    /// Returns true if this shard tells the time to the rest of its node. That is the first shard
    /// with a vnode, because only such a shard compares its clock with other nodes.
    pub fn keeps_time(&self) -> bool {
        self.keeps_time
    }
}
