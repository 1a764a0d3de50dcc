//! Damaged vnodes: kept from use, emptied, and filled again by the other owners.
//!
//! ```text
//!   damage is found      out of use at once: nothing of it is served, nothing is pulled from it
//!   next batch           a marker in the store records the damage and each later step for a
//!   restart an owner compares    does its clock cover all that every owner ever held durably? then
//!   all its bytes are read once more, step by step: is the disk sound? the end              they
//!   are deleted, and it starts as an empty vnode and catches up
//! ```
//!
//! "Seen and absent" means deleted. A vnode that lacks a row which its clock holds would make the
//! other owners delete that row too. So one damaged row counts as the loss of the whole vnode, and
//! is repaired like a lost disk. What no other owner has is lost with it, as with a lost disk.
//! While no other owner covers what all owners had, the bytes stay as they are: they may be the
//! last copy.

use std::collections::{BTreeMap, BTreeSet};

use crate::base::keys::damaged_key;
use crate::base::messages::Fingerprint;
use crate::base::storage::{Budget, Source, SourceError, Table};
use crate::node::batch::Batch;
use crate::node::lifecycle::deletion::{Inspection, delete_all};
use crate::node::lifecycle::{Backoff, Vnodes};
use crate::partition::vnode::{Remains, fingerprint_of_nothing};
use crdt::Clock;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// A damaged vnode, until it has restarted empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Quarantine {
    reason: String,
    /// Names the question to the other owners.
    nonce: u64,
    remains: Remains,
    /// What the owners that have answered hold durably.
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

    /// Returns what is damaged, and how.
    #[must_use]
    pub fn reason(&self) -> &str {
        &self.reason
    }

    /// Are its bytes being deleted, because other owners have all that must not be lost?
    #[must_use]
    pub fn is_emptying(&self) -> bool {
        self.is_emptying
    }

    /// Returns why its bytes cannot be deleted, if that has failed: an operator has to act.
    #[must_use]
    pub fn stuck(&self) -> Option<&str> {
        self.stuck.as_deref()
    }

    /// Returns the owners whose vnode is out of use too. An owner that has just started serves it
    /// in a moment. If it is damaged there as well, each waits for the other: an operator has to
    /// act.
    #[must_use]
    pub fn unused_at(&self) -> &BTreeSet<NodeId> {
        &self.unused_at
    }

    /// May the bytes be deleted? The owners that have answered must hold what every owner ever held
    /// durably. They must also hold all that was seen here, or every owner must have answered: what
    /// none of them has is lost with this copy. If the store does not tell any more what this vnode
    /// had, every owner must have answered.
    fn is_covered(&self, others: &[NodeId]) -> bool {
        let nothing = Clock::default();
        let answers = self.durable.iter();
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
                let covers_seen = seen.as_ref().is_some_and(covers);
                count > 0 && covers(settled) && (covers_seen || have_all_answered)
            }
            None => count > 0 && count == others.len(),
        }
    }

    /// Returns the marker in the store: the step, and what is damaged.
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

    /// Puts the vnode into quarantine whose damage made a batch fail. The markers of that batch
    /// were not written, so they are made again.
    pub(super) fn handle_failed_batch(&mut self, source: &dyn Source) {
        // What it has dropped is still there.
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
            // Earlier versions marked what they dropped with a third step.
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

    /// Returns what the damaged vnodes ask an owner: what does it hold durably?
    pub(crate) fn questions_to(&self, peer: NodeId) -> Vec<Fingerprint> {
        let asking = self.slots.damaged().filter(|(id, damaged)| {
            !damaged.is_emptying && self.topology.other_owners(*id).contains(&peer)
        });
        asking
            .map(|(id, damaged)| fingerprint_of_nothing(id, damaged.nonce))
            .collect()
    }

    /// Has a damaged vnode asked under this nonce?
    pub(crate) fn has_asked(&self, id: VnodeId, nonce: u64) -> bool {
        let damaged = self.slots.damage(id);
        damaged.is_some_and(|damaged| damaged.nonce == nonce)
    }

    /// An owner has told what it holds durably of a vnode that is damaged here.
    pub(crate) fn handle_durable(&mut self, id: VnodeId, from: NodeId, clock: Clock) {
        if let Some((damaged, _)) = self.slots.damaged_mut(id) {
            damaged.durable.insert(from, clock);
            damaged.unused_at.remove(&from);
        }
    }

    /// An owner has told that its vnode is out of use too. Its earlier answer does not count any
    /// more: what it held then may be what is damaged there.
    pub(crate) fn handle_unused(&mut self, id: VnodeId, from: NodeId) {
        if let Some((damaged, _)) = self.slots.damaged_mut(id) {
            damaged.durable.remove(&from);
            damaged.unused_at.insert(from);
        }
    }

    /// Takes the next step of damaged vnodes: records them, reads up to `most` of their entries, or
    /// empties and restarts them. Returns whether there is more to do soon.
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

    /// Deletes a damaged vnode and restarts it. Returns whether it has to read more of it before
    /// that.
    fn empty(&mut self, id: VnodeId, left: &mut Budget, batch: &mut Batch<'_>) -> bool {
        let bits = self.topology.bits();
        let Some((damaged, _)) = self.slots.damaged_mut(id) else {
            return false;
        };
        let inspected = damaged.inspection.step(id, bits, left, &batch.stage);
        let restarted = inspected.and_then(|has_more| {
            if has_more {
                return Ok(None);
            }
            delete_all(id, bits, &mut batch.stage);
            self.indexes.forget(id);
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
