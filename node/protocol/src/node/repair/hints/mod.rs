//! Hints: the writes that this node keeps, as a stand-in, for owners that were unreachable.
//!
//! For each vnode that it stands in for, a stand-in has a **hint store**: a vnode of its own, which
//! starts like that of an owner with a new disk, in a table of its own. Events that other nodes ask
//! it to keep are stored under the dots that they have. A write that it coordinates itself, because
//! no owner can be reached, gets a dot of the store's own actor. So a hint store needs no rules
//! that owners do not need: it knows retries, takes spans whole, and removes only what a context
//! covers.
//!
//! ```text
//!   Keep(deltas or rows)            stored, in the batch of the acknowledgement
//!   Compare(fingerprints)           every second: how far are the owners?
//!   Absorb(rows behind the dots)    to an owner that lacks them; the next comparison tells more
//!   held durably by every owner     the hint store is deleted, in one batch
//! ```
//!
//! Bounded counters are never kept: a node's rights must not reach an owner by a way on which they
//! could outlive the node's disk (`counters/rights`).
//!
//! Owners pull from each other, so convergence never depends on hints: a hint adds a copy.
//!
//! Invariants: an event is dropped only when the durable clock of every owner holds it; its dot
//! never changes; the actor of a hint store is new whenever the store starts.

mod delivery;
mod keep;
mod loading;
mod stand_in;
mod store;

use std::collections::BTreeMap;

use crate::mutants::mutant;
use crate::node::lifecycle::Slots;
use crate::node::shards::Shard;
use crate::partition::vnode::Vnode;
use common::time::Time;
use crdt::Dot;
use loading::ListError;
use ring::{NodeId, VnodeId};
use store::HintStore;

pub use crate::node::replication::HintConfig;
pub(crate) use stand_in::StandIn;
pub use store::{KeptDot, kept_dot};

/// All hints of a node.
#[derive(Debug)]
pub struct Hints {
    config: HintConfig,
    /// The vnodes for which hints are kept here.
    shard: Shard,
    /// The hint store of each vnode that this node stands in for. A damaged one has its reason.
    stores: Slots<HintStore, String>,
    /// The hint stores in the table of hints were loaded.
    are_loaded: bool,
    /// Some hint stores may not have been found.
    list_error: Option<ListError>,
    /// The time of the current batch.
    now: Time,
    /// Owners that have been asked how far they are, and about which vnodes.
    asked: BTreeMap<NodeId, Vec<VnodeId>>,
    next_compare: Time,
    delivered: u64,
}

/// What a node keeps for one owner.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeptFor {
    /// Events that the owner is not known to hold durably.
    pub events: u64,
    /// Bytes of the hint stores that hold them. Other owners may share these.
    pub bytes: u64,
    /// When the oldest of those hint stores was created, in milliseconds since the Unix epoch.
    pub since_ms: u64,
}

impl Hints {
    /// Creates a node without hints.
    pub(crate) fn new(config: &HintConfig, shard: Shard) -> Self {
        Self {
            config: HintConfig {
                events: shard.part_of(config.events),
                bytes: shard.part_of(config.bytes),
                ..config.clone()
            },
            shard,
            stores: Slots::default(),
            are_loaded: false,
            list_error: None,
            now: Time::default(),
            asked: BTreeMap::new(),
            next_compare: Time::default(),
            delivered: 0,
        }
    }

    /// Were the hint stores loaded since the start of the node?
    pub(crate) fn are_loaded(&self) -> bool {
        self.are_loaded
    }

    /// Tells the hint stores who owns their vnodes now.
    pub(crate) fn set_owners(&mut self, owners: impl Fn(VnodeId) -> Vec<NodeId>) {
        for store in self.stores.values_mut() {
            let id = store.vnode.id();
            store.vnode.set_owners(owners(id));
        }
    }

    /// Sets the time of the current batch.
    pub(crate) fn handle_time(&mut self, now: Time) {
        self.now = now;
    }

    /// The vnodes for which hints are kept.
    pub(crate) fn vnodes_mut(&mut self) -> impl Iterator<Item = &mut Vnode> {
        self.stores.values_mut().map(|store| &mut store.vnode)
    }

    /// May there be a hint for a vnode, perhaps one that cannot be read?
    pub(crate) fn may_keep(&self, id: VnodeId) -> bool {
        mutant!(FoldedDespiteHints => return false);
        !self.are_loaded || self.list_error.is_some() || self.stores.contains(id)
    }

    /// Does the hint store of a vnode hold all of these events? An event that its sender had
    /// already trimmed does not count: a row may show it, but no delivery brings it to an owner.
    #[must_use]
    pub fn holds(&self, id: VnodeId, mut dots: impl Iterator<Item = Dot>) -> bool {
        let store = self.stores.get(&id);
        store.is_some_and(|store| dots.all(|dot| store.vnode.is_logged(dot)))
    }

    /// Returns what is kept, by owner.
    #[must_use]
    pub fn kept(&self) -> BTreeMap<NodeId, KeptFor> {
        let mut kept: BTreeMap<NodeId, KeptFor> = BTreeMap::new();
        for store in self.stores.values() {
            for (owner, events) in store.vnode.lacking().filter(|(_, events)| *events > 0) {
                let of_owner = kept.entry(owner).or_insert_with(|| KeptFor {
                    since_ms: u64::MAX,
                    ..KeptFor::default()
                });
                of_owner.events += events;
                of_owner.bytes += store.size.bytes;
                of_owner.since_ms = of_owner.since_ms.min(store.size.since_ms);
            }
        }
        kept
    }

    /// Returns the events and bytes that are kept for all owners together.
    #[must_use]
    pub fn total(&self) -> (u64, u64) {
        let sizes = self.stores.values().map(|store| &store.size);
        sizes.fold((0, 0), |(events, bytes), size| {
            (events + size.events, bytes + size.bytes)
        })
    }

    /// Returns how many events owners have acknowledged since the node started.
    #[must_use]
    pub fn delivered(&self) -> u64 {
        self.delivered
    }

    /// Is there no hint to deliver?
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.stores.values().next().is_none()
    }
}
