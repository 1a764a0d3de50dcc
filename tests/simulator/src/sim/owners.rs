//! Keeps the ledger up to date while the ring changes: which node is bound by which promises.

use std::collections::{BTreeMap, BTreeSet};

use super::clients::Attempt;
use super::record::STALE_REPORTS;
use super::regions::region_of;
use super::simulation::Simulation;
use crdt::Dot;
use ring::{Ring, VnodeId};

/// What the simulator has seen of a node's ring.
#[derive(Debug)]
pub(crate) struct NodeRing {
    /// The ring that the node has used last.
    pub(crate) ring: Ring,
    /// The node was removed, or is down for good. Its process may live on.
    is_removed: bool,
    /// The events that the process had acknowledged when it began to leave a vnode.
    pub(crate) leaving: BTreeMap<VnodeId, Vec<Dot>>,
}

impl NodeRing {
    pub(crate) fn new(ring: &Ring) -> Self {
        Self {
            ring: ring.clone(),
            is_removed: false,
            leaving: BTreeMap::new(),
        }
    }
}

impl Simulation {
    /// Records that a node works by a ring from now on.
    pub(crate) fn observe_ring(&mut self, node: usize, ring: &Ring) {
        let before = std::mem::replace(&mut self.rings[node].ring, ring.clone());
        let now = self.queue.now();
        let reads = ring.layout().id();
        let newest = ring.newest().id();
        let oldest = ring.oldest();
        let what = format_args!("n{node} has {oldest} to {newest}, reads by {reads}");
        self.trace.note(now, what);
        if newest < before.newest().id() {
            self.ledger.forgot_layout.insert(node);
        }
        if oldest > before.oldest() {
            self.coverage.count("a change of owners ended");
        }
        for &removed in ring.removed().iter() {
            let removed = self.index_of(removed);
            if !self.is_removed(removed) && self.stack(removed).is_some() {
                self.coverage.count("a running node was removed");
            }
            self.note_removed(removed);
        }
        let id = self.nodes[node].id;
        let counts = self.plan.counts();
        let had = before.vnodes_of(id, &counts);
        let has = ring.vnodes_of(id, &counts);
        for vnode in had.difference(&has) {
            self.trace.say(now, format_args!("n{node} leaves {vnode}"));
            self.coverage.count("a vnode was left");
            self.hand_over(node, *vnode, ring);
        }
        for vnode in has.difference(&had) {
            self.trace.say(now, format_args!("n{node} gets {vnode}"));
            self.coverage.count("a vnode got a new owner");
            self.ledger.new_disks.insert(node);
            self.ledger.get_vnode(node, *vnode, now);
        }
    }

    pub(crate) fn is_removed(&self, node: usize) -> bool {
        self.rings[node].is_removed
    }

    /// Releases a node from all its promises.
    pub(crate) fn note_removed(&mut self, node: usize) {
        if !std::mem::replace(&mut self.rings[node].is_removed, true) {
            self.coverage.count("a node was removed");
            self.ledger.has_loss = true;
            self.ledger.has_lost_state = true;
            self.ledger.new_disks.insert(node);
            self.ledger.remove_node(node);
        }
    }

    /// Notes what a node has acknowledged of the vnodes that it is about to leave.
    pub(crate) fn note_leaving(&mut self, node: usize) {
        let id = self.nodes[node].id;
        let counts = self.plan.counts();
        let ring = self.rings[node].ring.clone();
        let kept: BTreeSet<VnodeId> = ring.newest().vnodes_of(id, &counts).collect();
        let left = ring.vnodes_of(id, &counts).into_iter();
        for vnode in left.filter(|vnode| !kept.contains(vnode)) {
            // The others may trim without this node before it knows that it has left.
            self.ledger.new_disks.insert(node);
            let process = self.nodes[node].process.as_ref();
            let clock = process.and_then(|process| process.manager.vnode(vnode));
            let Some(clock) = clock.map(|vnode| vnode.clock().clone()) else {
                continue;
            };
            let held = self.ledger.promised_of(node, vnode).into_iter();
            let held = held.filter(|dot| clock.contains(*dot)).collect();
            self.rings[node].leaving.insert(vnode, held);
        }
    }

    /// A node leaves a vnode. From now on the new owners are bound by what it had acknowledged when
    /// it began to leave.
    fn hand_over(&mut self, node: usize, vnode: VnodeId, ring: &Ring) {
        let now = self.queue.now();
        self.ledger.leave_vnode(node, vnode);
        self.ledger.last_left.insert(vnode, now);
        // A pending answer refers to this copy of the vnode, even if the node has a new copy by
        // then.
        if let Some(process) = &mut self.nodes[node].process {
            for (dots, _) in process.peer_writes.values_mut() {
                dots.retain(|&dot| self.ledger.vnode_of(dot) != Some(vnode));
            }
        }
        let held = self.rings[node].leaving.remove(&vnode).unwrap_or_default();
        // The next change may have begun: its new owners hold nothing yet.
        let owners = ring.owners(vnode.n, vnode.partition);
        let owners = owners.iter().flat_map(|list| list.iter());
        for owner in owners.filter(|owner| !ring.is_removed(*owner)) {
            let owner = self.index_of(owner);
            let disk_since = self.nodes[owner].disk_since;
            let is_new_disk = disk_since > 0 && disk_since + STALE_REPORTS > now;
            if !is_new_disk && !self.rings[owner].is_removed {
                self.ledger.promise_all(&held, owner, now);
            }
        }
    }

    /// Returns the regions in the scope of an acknowledged write that have owners of its key, each
    /// with the number of copies that it must have. Returns no regions if an owner may have
    /// acknowledged the write without making a promise.
    pub(crate) fn counted_regions(&self, attempt: &Attempt, w: u8) -> BTreeMap<usize, usize> {
        let operation = &self.ledger.operations[attempt.operation];
        let vnode = self.ledger.subjects[operation.subject].vnode;
        let ring = &self.rings[attempt.node].ring;
        let mut all = ring.all_owners(vnode.n, vnode.partition).into_iter();
        let last_left = self.ledger.last_left.get(&vnode);
        if last_left.is_some_and(|&at| at + STALE_REPORTS > operation.invoked)
            || all.any(|owner| self.is_removed(self.index_of(owner)))
        {
            return BTreeMap::new();
        }
        let scope = self.region_of_attempt(attempt);
        let mut needed = BTreeMap::new();
        for list in ring.owners(vnode.n, vnode.partition).iter() {
            let regions = list
                .iter()
                .map(|owner| region_of(&self.plan, self.index_of(owner)));
            let regions = Vec::from_iter(regions);
            for &region in regions
                .iter()
                .filter(|&&it| scope.is_none_or(|own| own == it))
            {
                // An `each` write needs all owners of a region that has fewer than w.
                let owners = regions.iter().filter(|&&other| other == region).count();
                let copies = needed.entry(region).or_insert(usize::from(w));
                *copies = owners.min(*copies);
            }
        }
        needed
    }

    /// Returns the nodes that reads of a key ask, as some node sees it.
    pub(crate) fn readable_owners(&mut self, vnode: VnodeId) -> Vec<usize> {
        let mut node = self.random.usize(..self.rings.len());
        // A client does not keep the map of a removed node for ever.
        if !self.has_faults() && self.is_removed(node) {
            node = (node + 1) % self.rings.len();
        }
        let owners = self.rings[node].ring.owners(vnode.n, vnode.partition);
        let owners = owners.iter().flat_map(|list| list.iter());
        owners.map(|owner| self.index_of(owner)).collect()
    }
}
