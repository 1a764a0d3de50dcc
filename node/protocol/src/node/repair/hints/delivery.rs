//! Hint delivery. Owners report their clocks, and receive the missing events under their original
//! dots. A hint store is deleted once every owner holds all its events durably.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::base::messages::{
    Absorb, Bundle, Differences, Fingerprint, Pull, PullKey, Pulled, Refusal,
};
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::node::repair::hints::Hints;
use crate::node::repair::hints::store::HintStore;
use crate::vnode::core::{Limits, Vnode};
use common::time::Time;
use crdt::Clock;
use crdt::dots::DotSet;
use ring::{NodeId, VnodeId};
use wire::Durability;

impl Hints {
    /// Returns when to ask the owners next; `None` while there is nothing to deliver.
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        (!self.is_empty()).then_some(self.next_compare)
    }

    /// Returns the clock comparisons that are due, at most one in flight per owner, and schedules
    /// the next round after `every`.
    pub(super) fn compare(
        &mut self,
        now: Time,
        every: Duration,
    ) -> Vec<(NodeId, Vec<Fingerprint>)> {
        if self.is_empty() || now < self.next_compare {
            return Vec::new();
        }
        self.next_compare = now.after(every);
        let owners = self.stores.values().flat_map(|store| store.vnode.peers());
        let owners: BTreeSet<NodeId> = owners.map(|(owner, _)| owner).collect();
        let mut questions = Vec::new();
        for owner in owners {
            if self.asked.contains_key(&owner) {
                continue;
            }
            let stores = self.stores.values_mut();
            let prints = stores.filter_map(|store| store.vnode.fingerprint(owner));
            let prints: Vec<Fingerprint> = prints.collect();
            let about = prints.iter().map(|print| print.vnode).collect();
            self.asked.insert(owner, about);
            questions.push((owner, prints));
        }
        questions
    }

    /// Handles an owner's reply to a comparison, and queues deliveries where the clocks differ.
    pub(super) fn handle_differences(&mut self, now: Time, from: NodeId, differences: Differences) {
        let mut equal = self.asked.remove(&from).unwrap_or_default();
        equal.retain(|id| !differences.unknown.contains(id));
        for id in differences.unknown {
            if let Some(store) = self.stores.get_mut(&id) {
                store.vnode.handle_unknown(from);
            }
        }
        for difference in differences.differing {
            equal.retain(|id| *id != difference.vnode);
            if let Some(store) = self.stores.get_mut(&difference.vnode) {
                store.vnode.handle_difference(now, from, difference);
                store.acked.remove(&from);
                store.waiting.retain(|owner| *owner != from);
                store.waiting.push(from);
            }
        }
        for id in equal {
            if let Some(store) = self.stores.get_mut(&id) {
                store.vnode.handle_equal(from);
            }
        }
    }

    /// Notes that an owner did not answer.
    pub(super) fn handle_no_differences(&mut self, from: NodeId) {
        self.asked.remove(&from);
    }

    /// Returns the next delivery and its recipient; `None` if nothing is due or too many deliveries
    /// are in flight.
    pub(super) fn next_delivery(
        &mut self,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Option<(NodeId, Absorb)> {
        let in_flight = self.stores.values().map(|store| store.in_flight.len());
        if in_flight.sum::<usize>() >= self.config.deliveries {
            return None;
        }
        let limits = Limits {
            message_bytes: self.config.delivery_bytes.min(limits.message_bytes),
            ..limits.clone()
        };
        let ids: Vec<VnodeId> = self.stores.keys().copied().collect();
        let mut ids = ids.into_iter();
        ids.find_map(|id| self.delivery_of(id, &limits, stage))
    }

    fn delivery_of(
        &mut self,
        id: VnodeId,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Option<(NodeId, Absorb)> {
        let store = self.stores.get_mut(&id)?;
        while let Some(owner) = store.next_waiting() {
            match store.delivery(owner, limits, stage) {
                Ok(Some(absorb)) => {
                    self.handle_read(id);
                    return Some((owner, absorb));
                }
                Ok(None) => {}
                Err(error) => {
                    self.handle_read_error(id, &error);
                    return None;
                }
            }
        }
        None
    }

    /// Answers a pull from the vnode's hint store; `None` if there is no such store.
    pub(crate) fn answer_pull(
        &mut self,
        pull: &Pull,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Option<Result<Pulled, Refusal>> {
        self.read(pull.vnode, stage, |vnode, stage| {
            vnode.answer_pull(pull, limits, stage)
        })
    }

    /// Answers a pull of one key from the vnode's hint store; `None` if there is no such store.
    pub(crate) fn answer_pull_key(
        &mut self,
        pull: &PullKey,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Option<Result<Pulled, Refusal>> {
        self.read(pull.vnode, stage, |vnode, stage| {
            vnode.answer_pull_key(pull, limits, stage)
        })
    }

    fn read(
        &mut self,
        id: VnodeId,
        stage: &Stage<'_>,
        read: impl FnOnce(&Vnode, &Stage<'_>) -> Result<Pulled, SourceError>,
    ) -> Option<Result<Pulled, Refusal>> {
        if !self.stores.contains(id) {
            return None;
        }
        let Some(store) = self.stores.get(&id) else {
            return Some(Err(Refusal::Storage));
        };
        Some(match store.read(stage, read) {
            Ok(pulled) => {
                self.handle_read(id);
                Ok(pulled)
            }
            Err(error) => {
                self.handle_read_error(id, &error);
                Err(Refusal::Storage)
            }
        })
    }

    /// Notes whether an owner has acknowledged a delivery.
    pub(super) fn handle_delivered(&mut self, owner: NodeId, id: VnodeId, is_acked: bool) {
        let Some(store) = self.stores.get_mut(&id) else {
            return;
        };
        let Some(dots) = store.in_flight.remove(&owner) else {
            return;
        };
        if is_acked {
            debug_assert!(!dots.is_empty(), "a delivery is never empty");
            self.delivered += dots.len();
            store.acked.entry(owner).or_default().join(&dots);
            // The owner may lack more: the size of one delivery is limited.
            store.waiting.push(owner);
        }
    }

    /// Deletes the hint stores whose events every owner holds durably.
    pub(super) fn delete_delivered(&mut self, stage: &mut Stage<'_>) {
        let stores = self.stores.values();
        let delivered = stores.filter(|store| store.is_delivered());
        let delivered = delivered.map(|store| store.vnode.id());
        for id in delivered.collect::<Vec<_>>() {
            match self.stores.get(&id).map(|store| store.delete(stage)) {
                Some(Err(error)) => self.handle_read_error(id, &error),
                Some(Ok(())) | None => self.stores.remove(id),
            }
        }
    }
}

impl HintStore {
    /// Returns true if every owner holds all events of this store durably.
    fn is_delivered(&self) -> bool {
        mutant!(HintDroppedEarly => return !self.in_flight.is_empty());
        mutant!(HintForOneOwner => return self.vnode.lacking().any(|(_, events)| events == 0));
        let mut owners = self.vnode.lacking().peekable();
        owners.peek().is_some() && owners.all(|(_, events)| events == 0)
    }

    /// Returns an owner that waits for a delivery and has none in flight.
    fn next_waiting(&mut self) -> Option<NodeId> {
        let is_free = |owner: &NodeId| !self.in_flight.contains_key(owner);
        let at = self.waiting.iter().position(is_free)?;
        Some(self.waiting.remove(at))
    }

    /// Builds one message of events that `owner` lacks, and marks those events as in flight.
    fn delivery(
        &mut self,
        owner: NodeId,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Option<Absorb>, SourceError> {
        debug_assert!(
            !self.in_flight.contains_key(&owner),
            "one delivery per owner is in flight"
        );
        let mut peers = self.vnode.peers();
        let Some((_, view)) = peers.find(|(peer, _)| *peer == owner) else {
            return Ok(None);
        };
        let mut have = view.clock().dots().clone();
        if let Some(acked) = self.acked.get(&owner) {
            have.join(acked);
        }
        let have = Clock::of(have);
        let pull = Pull {
            vnode: self.vnode.id(),
            incarnation: 0,
            want: self.vnode.clock().missing_from(&have),
            have,
            need: None,
        };
        if pull.want.is_empty() {
            return Ok(None);
        }
        let pulled = self.read(stage, |vnode, stage| {
            vnode.answer_pull(&pull, limits, stage)
        })?;
        let mut dots = DotSet::default();
        for event in &pulled.bundle.events {
            dots.insert(event.dot);
        }
        if dots.is_empty() {
            return Ok(None);
        }
        self.in_flight.insert(owner, dots);
        Ok(Some(Absorb {
            vnode: self.vnode.id(),
            // The next clock comparison reveals which events have become durable.
            durability: Durability::Memory,
            bundle: sent(pulled.bundle),
        }))
    }
}

/// Returns `bundle` unchanged: delivered rows must keep their original dots.
fn sent(bundle: Bundle) -> Bundle {
    mutant!(HintUnderNewDot => return crate::vnode::core::wrong::with_new_dots(bundle));
    bundle
}
