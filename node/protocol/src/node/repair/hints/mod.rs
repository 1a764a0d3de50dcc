//! Hints: the writes that this node keeps, as a stand-in, for owners that were unreachable.
//!
//! A stand-in keeps a **hint store** for each vnode concerned. A hint store is itself a vnode, in a
//! separate table, and starts like the vnode of an owner with a new disk. Events from other nodes
//! keep their dots. If no owner is reachable, the stand-in coordinates the write, which gets a dot
//! of the store's own actor. So a hint store follows the same rules as an owner: it recognises
//! retries, stores spans atomically, and removes only the versions that a context covers.
//!
//! ```text
//!   Keep(deltas or rows)            stored, in the batch of the acknowledgement
//!   Compare(fingerprints)           every second, to learn the owners' clocks
//!   Absorb(rows behind the dots)    to an owner that lacks them; the next comparison tells more
//!   held durably by every owner     the hint store is deleted, in one batch
//! ```
//!
//! Bounded counters are never hinted: a node's rights must not travel by a path on which they could
//! outlive the node's disk (`counters/rights`).
//!
//! Owners pull from each other, so convergence never depends on hints: a hint adds a copy.
//!
//! Invariants: an event is dropped only when the durable clock of every owner holds it; its dot
//! never changes; the actor of a hint store is new whenever the store starts.
//!
//! If no owner is reachable, the stand-in lacks the archive that a context may name. A put then
//! replaces at least the first four values that were read, which the token names one by one. Other
//! writes with a context may be refused, and so may the delete of a collection or a counter. No
//! command reads or drops hints.

mod delivery;
mod keep;
mod loading;
mod stand_in;
mod store;

use std::collections::BTreeMap;

use crate::mutants::mutant;
use crate::node::lifecycle::Slots;
use crate::node::shards::Shard;
use crate::vnode::core::Vnode;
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
    /// The hint store of each vnode that this node stands in for, or a description of its damage.
    stores: Slots<HintStore, String>,
    /// The hint stores in the table of hints were loaded.
    are_loaded: bool,
    /// Some hint stores may not have been found.
    list_error: Option<ListError>,
    /// The time of the current batch.
    now: Time,
    /// The comparisons in flight: the vnodes that each owner was asked about.
    asked: BTreeMap<NodeId, Vec<VnodeId>>,
    next_compare: Time,
    delivered: u64,
}

/// Statistics of the hints that a node keeps for one owner.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeptFor {
    /// Events that the owner is not known to hold durably.
    pub events: u64,
    /// The size of the hint stores with these events. A store may count for several owners.
    pub bytes: u64,
    /// When the oldest of those hint stores was created, in milliseconds since the Unix epoch.
    pub since_ms: u64,
}

impl Hints {
    /// Creates an empty set of hints, with this shard's share of the node's limits.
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

    /// Returns true if the hint stores have been loaded since the node started.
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

    /// Returns true if hints for the vnode may exist, including unreadable or unloaded hints.
    pub(crate) fn may_keep(&self, id: VnodeId) -> bool {
        mutant!(FoldedDespiteHints => return false);
        !self.are_loaded || self.list_error.is_some() || self.stores.contains(id)
    }

    /// Returns true if the vnode's hint store has all `dots` in its event log. An event that the
    /// sender had already trimmed does not count: it may show in a row, but is never delivered.
    pub fn holds(&self, id: VnodeId, mut dots: impl Iterator<Item = Dot>) -> bool {
        let store = self.stores.get(&id);
        store.is_some_and(|store| dots.all(|dot| store.vnode.is_logged(dot)))
    }

    /// Returns hint statistics for each owner that lacks events.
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
    pub fn total(&self) -> (u64, u64) {
        let sizes = self.stores.values().map(|store| &store.size);
        sizes.fold((0, 0), |(events, bytes), size| {
            (events + size.events, bytes + size.bytes)
        })
    }

    /// Returns how many events owners have acknowledged since the node started.
    pub fn delivered(&self) -> u64 {
        self.delivered
    }

    /// Returns true if there is no hint to deliver.
    pub fn is_empty(&self) -> bool {
        self.stores.values().next().is_none()
    }
}
