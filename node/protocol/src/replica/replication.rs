//! Events on their way between owners: storing received ones and sending new ones.

use crate::event::Event;
use crate::keys::KeyPrefix;
use crate::messages::{
    Absorb, Bundle, Change, PeerReply, PeerRequest, PullKey, Refusal, Replicate,
};
use crate::replica::calls::Purpose;
use crate::replica::{Batch, Replica};
use crate::storage::SourceError;
use crdt::Hlc;
use ring::{NodeId, VnodeId};
use wire::Durability;

impl Replica {
    /// Stores deltas. A duplicate is acknowledged too, and only as durably as was asked. A delta
    /// that builds on increments which are missing here is refused: a pull brings it with all of
    /// them.
    pub(crate) fn replicate(
        &mut self,
        from: NodeId,
        replicate: &Replicate,
        batch: &mut Batch<'_>,
    ) -> Result<PeerReply, SourceError> {
        let Replicate {
            vnode: id,
            durability,
            changes,
        } = replicate;
        if self.lacks_space(*id, &mut changes.iter().map(|change| &change.event)) {
            return Ok(PeerReply::Refused(Refusal::DiskFull));
        }
        let hlc = self.take_stamps(changes.iter().map(|change| change.event.hlc), batch);
        let Some(vnode) = self.vnodes.get(id) else {
            return Ok(PeerReply::Refused(self.unused(*id)));
        };
        let mut dots = changes.iter().map(|change| change.event.dot);
        if vnode.are_outdated(changes) || dots.any(|dot| vnode.sync_will_bring(dot)) {
            return Ok(PeerReply::Refused(Refusal::Behind));
        }
        if let Some(prefix) = vnode.lacks_increments(changes) {
            self.repair(from, *id, prefix, batch);
            return Ok(PeerReply::Refused(Refusal::Behind));
        }
        let answers = self.work(*id, batch, |vnode, _, stage| {
            vnode.receive(hlc, changes, stage)
        })?;
        Ok(match answers {
            Ok(answers) => {
                self.entered(*id, *durability, &answers, batch);
                PeerReply::Acked
            }
            Err(refusal) => PeerReply::Refused(refusal),
        })
    }

    /// Stores rows with their events, which a stand-in delivers.
    pub(crate) fn absorb(
        &mut self,
        from: NodeId,
        absorb: &Absorb,
        batch: &mut Batch<'_>,
    ) -> Result<PeerReply, SourceError> {
        let Absorb {
            vnode: id,
            durability,
            bundle,
        } = absorb;
        let Some(vnode) = self.vnodes.get(id) else {
            return Ok(PeerReply::Refused(self.unused(*id)));
        };
        if vnode.is_bundle_outdated(from, bundle) || vnode.sync_will_bring_some(bundle) {
            return Ok(PeerReply::Refused(Refusal::Behind));
        }
        if self.lacks_space(*id, &mut bundle.events.iter()) {
            return Ok(PeerReply::Refused(Refusal::DiskFull));
        }
        let absorbed = self.absorb_bundle(*id, bundle, *durability, batch)?;
        Ok(absorbed.map_or_else(PeerReply::Refused, |()| PeerReply::Acked))
    }

    /// Stores rows with their events.
    pub(crate) fn absorb_bundle(
        &mut self,
        id: VnodeId,
        bundle: &Bundle,
        durability: Durability,
        batch: &mut Batch<'_>,
    ) -> Result<Result<(), Refusal>, SourceError> {
        let hlc = self.take_stamps(bundle.events.iter().map(|event| event.hlc), batch);
        let answers = self.work(id, batch, |vnode, _, stage| {
            vnode.absorb(hlc, bundle, stage)
        })?;
        Ok(answers.map(|answers| self.entered(id, durability, &answers, batch)))
    }

    /// Is there too little free disk space for these events? Events that are here already take
    /// none.
    fn lacks_space(&self, id: VnodeId, events: &mut dyn Iterator<Item = &Event>) -> bool {
        let vnode = self.vnodes.get(&id);
        let is_new = |event: &&Event| vnode.is_none_or(|vnode| !vnode.clock().contains(event.dot));
        let grows = events.filter(is_new).any(Event::grows);
        !self.config.limits.room.takes(grows)
    }

    /// Pulls what this replica lacks of a key from a peer that has it.
    pub(crate) fn repair(
        &mut self,
        from: NodeId,
        id: VnodeId,
        prefix: KeyPrefix,
        batch: &mut Batch<'_>,
    ) {
        let Some(vnode) = self.vnodes.get(&id) else {
            return;
        };
        let purpose = Purpose::PullKey(id, prefix.clone());
        if !self.may_pull_key(from, &purpose) {
            return;
        }
        let pull = PullKey {
            vnode: id,
            incarnation: vnode.actor().nonce,
            prefix,
            have: vnode.clock().clone(),
        };
        self.call(from, purpose, PeerRequest::PullKey(pull), batch);
    }

    /// Notes that a vnode has stored events. `answers` are events that it made because of them.
    pub(crate) fn entered(
        &mut self,
        id: VnodeId,
        durability: Durability,
        answers: &[Change],
        batch: &mut Batch<'_>,
    ) {
        batch.barrier = batch.barrier.max(durability);
        batch.touched.push(id);
        self.spread(id, answers, batch);
    }

    /// Observes the stamps of received events, and returns one for what follows from them.
    pub(crate) fn take_stamps(
        &mut self,
        stamps: impl Iterator<Item = Hlc>,
        batch: &Batch<'_>,
    ) -> Hlc {
        self.hlc.observe(stamps, batch.now)
    }

    /// Sends events that no client asked for to the other owners, once. If they are lost, the other
    /// owners pull them.
    pub(crate) fn spread(&mut self, id: VnodeId, changes: &[Change], batch: &mut Batch<'_>) {
        if changes.is_empty() {
            return;
        }
        for peer in self.other_owners(id) {
            let replicate = Replicate {
                vnode: id,
                durability: Durability::Memory,
                changes: changes.to_vec(),
            };
            let request = PeerRequest::Replicate(replicate);
            self.call(peer, Purpose::Spread, request, batch);
        }
    }
}
