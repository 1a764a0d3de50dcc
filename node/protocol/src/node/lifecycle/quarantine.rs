//! Quarantine: a damaged vnode is taken out of use, emptied, and refilled by the other owners.
//!
//! ```text
//!   damage is found   the vnode stops serving requests and pulls at once
//!   next batch        a stored marker records the damage and each later step, for restarts
//!   owners reply      their clocks must cover all that every owner ever held durably
//!   inspection        all of the vnode's bytes are read once more, in steps, to test the disk
//!   deletion          the vnode restarts empty and catches up
//! ```
//!
//! An event that is in the clock but not in a row counts as deleted, so a vnode that had lost a row
//! would make the other owners delete that row too. A single damaged row therefore counts as the
//! loss of the whole vnode, and is repaired like a lost disk. Writes that no other owner has are
//! lost. Until the other owners cover the events that all owners once had, the damaged data is left
//! untouched, since it may be the last copy.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::keys::damaged_key;
use crate::base::messages::Fingerprint;
use crate::base::storage::{Budget, Source, SourceError, Table};
use crate::node::batch::Batch;
use crate::node::lifecycle::deletion::{Inspection, delete_all};
use crate::node::lifecycle::{Backoff, Vnodes};
use crate::vnode::core::{Remains, fingerprint_of_nothing};
use crdt::Clock;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// The state of a damaged vnode until the empty restart.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quarantine {
    reason: String,
    /// Matches the other owners' replies to this quarantine's request.
    nonce: u64,
    remains: Remains,
    /// The durable clock of each owner that has replied.
    durable: BTreeMap<NodeId, Clock>,
    /// The owners whose last answer was that their vnode is out of use too.
    unused_at: BTreeSet<NodeId>,
    /// Other owners have all that must not be lost, so the bytes are being deleted.
    is_emptying: bool,
    /// The marker in the store is up to date.
    is_marked: bool,
    inspection: Inspection,
    /// Why the bytes cannot be deleted.
    stuck: Option<String>,
}

impl Quarantine {
    fn new(reason: String, nonce: u64, remains: Remains) -> Self {
        Self {
            reason,
            nonce,
            remains,
            durable: BTreeMap::new(),
            unused_at: BTreeSet::new(),
            is_emptying: false,
            is_marked: false,
            inspection: Inspection::default(),
            stuck: None,
        }
    }

    /// Returns a description of the damage.
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Returns true if the data is being deleted, because other owners hold all that must survive.
    pub fn is_emptying(&self) -> bool {
        self.is_emptying
    }

    /// Returns the reason if the vnode cannot be emptied. An operator must then intervene.
    pub fn stuck(&self) -> Option<&str> {
        self.stuck.as_deref()
    }

    /// Returns the owners whose replica is out of use too. That is brief for an owner that has just
    /// started. If both replicas are damaged, each waits for the other until an operator
    /// intervenes.
    pub fn unused_at(&self) -> &BTreeSet<NodeId> {
        &self.unused_at
    }

    /// Returns true if the other owners hold enough for the damaged data to be deleted.
    fn is_covered(&self, others: &[NodeId]) -> bool {
        let nothing = Clock::default();
        let answers = self.durable.iter();
        // Former owners and owners with an empty clock do not count as copies.
        let answers = answers.filter(|(node, clock)| others.contains(node) && **clock != nothing);
        let mut count = 0;
        let mut joined = Clock::default();
        for (_, clock) in answers {
            joined.join(clock.dots());
            count += 1;
        }
        let Remains { settled, seen } = &self.remains;
        let covers = |clock: &Clock| joined.covers(clock);
        let have_all_answered = others.iter().all(|node| self.durable.contains_key(node));
        match settled {
            Some(settled) => {
                // Events that every owner once held durably must survive. Other events seen here
                // are given up only after every owner has replied without them.
                let covers_seen = seen.as_ref().is_some_and(covers);
                count > 0 && covers(settled) && (covers_seen || have_all_answered)
            }
            // The vnode's former contents are unknown, so every other owner must have a copy.
            None => count > 0 && count == others.len(),
        }
    }

    /// Encodes the stored marker: a byte for the step, then the description of the damage.
    fn marker(&self) -> Vec<u8> {
        let step = if self.is_emptying { EMPTYING } else { FOUND };
        let mut marker = vec![step];
        marker.extend_from_slice(self.reason.as_bytes());
        marker
    }
}

impl Vnodes {
    /// Returns the damaged vnodes.
    pub(crate) fn quarantined(&self) -> impl Iterator<Item = (VnodeId, &Quarantine)> {
        self.slots.damaged()
    }

    /// Returns how many vnodes have been put into quarantine since the node started.
    pub(crate) fn quarantines(&self) -> u64 {
        self.quarantines
    }

    /// Notes why the current batch fails. If it is damage of one vnode, that vnode goes into
    /// quarantine when the requests of the batch are answered.
    pub(crate) fn note_damage(&mut self, error: &SourceError) {
        if let SourceError::Corrupt {
            vnode: Some(id), ..
        } = error
        {
            self.damage = Some((*id, error.to_string()));
        }
    }

    /// Quarantines the vnode whose damage failed the batch, if any. The batch's markers were not
    /// written, so all markers are staged again later.
    pub(super) fn handle_failed_batch(&mut self, source: &dyn Source) {
        // Vnodes that the failed batch deleted are still in the store.
        self.has_looked_for_leftovers = false;
        for id in self.damaged_ids() {
            if let Some((damaged, _)) = self.slots.damaged_mut(id) {
                damaged.is_marked = false;
            }
        }
        if let Some((id, reason)) = self.damage.take() {
            self.enter_quarantine(id, reason, source);
        }
    }

    /// Takes a damaged vnode out of use.
    pub(super) fn quarantine(&mut self, id: VnodeId, error: &SourceError, source: &dyn Source) {
        let damaged = self.enter_quarantine(id, error.to_string(), source);
        if let (Some(damaged), SourceError::Senseless { .. }) = (damaged, error) {
            // The other owners would bring the same bytes back.
            damaged.stuck = Some("the other owners have the same".to_owned());
        }
    }

    /// Takes a vnode out of use that was already damaged when the node stopped.
    pub(super) fn resume_quarantine(&mut self, id: VnodeId, marker: &[u8], source: &dyn Source) {
        let (step, reason) = marker.split_first().unwrap_or((&0, &[]));
        let reason = String::from_utf8_lossy(reason).into_owned();
        if let Some(damaged) = self.enter_quarantine(id, reason, source) {
            // Earlier releases wrote a third step for dropped vnodes.
            damaged.is_emptying = *step != FOUND;
            damaged.is_marked = true;
        }
    }

    fn enter_quarantine(
        &mut self,
        id: VnodeId,
        reason: String,
        source: &dyn Source,
    ) -> Option<&mut Quarantine> {
        self.quarantines += 1;
        let remains = Remains::of(id, self.topology.node(), source);
        let damaged = Quarantine::new(reason, self.random.u64(..), remains);
        self.slots.set_damaged(id, damaged);
        self.slots.damaged_mut(id).map(|(damaged, _)| damaged)
    }

    /// Returns the fingerprints with which damaged vnodes request the durable clocks of `peer`.
    pub(crate) fn questions_to(&self, peer: NodeId) -> Vec<Fingerprint> {
        let asking = self.slots.damaged().filter(|(id, damaged)| {
            !damaged.is_emptying && self.topology.other_owners(*id).contains(&peer)
        });
        asking
            .map(|(id, damaged)| fingerprint_of_nothing(id, damaged.nonce))
            .collect()
    }

    /// Returns true if `nonce` belongs to the current quarantine of vnode `id`.
    pub(crate) fn has_asked(&self, id: VnodeId, nonce: u64) -> bool {
        let damaged = self.slots.damage(id);
        damaged.is_some_and(|damaged| damaged.nonce == nonce)
    }

    /// Records another owner's durable clock for a vnode that is damaged here.
    pub(crate) fn handle_durable(&mut self, id: VnodeId, from: NodeId, clock: Clock) {
        if let Some((damaged, _)) = self.slots.damaged_mut(id) {
            damaged.durable.insert(from, clock);
            damaged.unused_at.remove(&from);
        }
    }

    /// Records that another owner's replica is out of use too. Discards that owner's earlier clock,
    /// since the data behind the clock may now be damaged.
    pub(crate) fn handle_unused(&mut self, id: VnodeId, from: NodeId) {
        if let Some((damaged, _)) = self.slots.damaged_mut(id) {
            damaged.durable.remove(&from);
            damaged.unused_at.insert(from);
        }
    }

    /// Advances each damaged vnode by a step: storing the marker, inspecting entries (`most` in
    /// total), or emptying and restarting. Returns true if there is more to do soon.
    pub(crate) fn repair_damaged(&mut self, most: usize, batch: &mut Batch<'_>) -> bool {
        let mut has_more = false;
        let mut left = Budget::step(most);
        for id in self.damaged_ids() {
            let others = self.topology.other_owners(id);
            let damaged = self.slots.damaged_mut(id);
            let damaged = damaged.filter(|(damaged, _)| damaged.stuck.is_none());
            let Some((damaged, backoff)) = damaged else {
                continue;
            };
            if !damaged.is_emptying && damaged.is_covered(&others) {
                damaged.is_emptying = true;
                damaged.is_marked = false;
            }
            if !damaged.is_marked {
                let marker = damaged.marker();
                damaged.is_marked = true;
                // The marker must survive power loss before the first row is deleted.
                batch.barrier = Durability::Synced;
                batch.stage.put(Table::Meta, damaged_key(id), marker);
                has_more |= damaged.is_emptying;
            } else if damaged.is_emptying && backoff.next_read() <= batch.now.time {
                has_more |= left.is_spent() || self.empty(id, &mut left, batch);
            }
        }
        has_more
    }

    /// Continues the inspection of a damaged vnode, and at the end deletes and restarts the vnode.
    /// Returns true if the inspection made progress but is not finished.
    fn empty(&mut self, id: VnodeId, left: &mut Budget, batch: &mut Batch<'_>) -> bool {
        let bits = self.topology.bits();
        let Some((damaged, _)) = self.slots.damaged_mut(id) else {
            return false;
        };
        debug_assert!(
            damaged.is_emptying && damaged.is_marked,
            "the marker precedes the deletion"
        );
        let inspected = damaged.inspection.step(id, bits, left, &batch.stage);
        let restarted = inspected.and_then(|has_more| {
            if has_more {
                return Ok(None);
            }
            delete_all(id, bits, &mut batch.stage);
            self.bucket_indexes.forget(id);
            self.field_indexes.forget(id);
            self.restart_empty(id, &batch.stage).map(Some)
        });
        if let Some((damaged, backoff)) = self.slots.damaged_mut(id) {
            match &restarted {
                Ok(_) => *backoff = Backoff::default(),
                Err(error) => {
                    // Only this vnode waits: the error does not fail the batch.
                    backoff.count(batch.now.time);
                    let may_pass = matches!(error, SourceError::Unreadable { .. });
                    if !may_pass || backoff.is_permanent() {
                        damaged.stuck = Some(error.to_string());
                    }
                }
            }
        }
        let Ok(Some(mut vnode)) = restarted else {
            return restarted.is_ok();
        };
        vnode.checkpoint(&mut batch.stage);
        vnode.update_catch_up_marker(&mut batch.stage);
        batch.barrier = batch.barrier.max(Durability::Wal);
        batch.touched.push(id);
        self.slots.serve(id, vnode);
        false
    }

    fn damaged_ids(&self) -> Vec<VnodeId> {
        self.slots.damaged().map(|(id, _)| id).collect()
    }
}

// The first byte of the marker in the store.
const FOUND: u8 = 0;
const EMPTYING: u8 = 1;
