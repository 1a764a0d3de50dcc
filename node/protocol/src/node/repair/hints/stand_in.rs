//! The stand-in's side of hinted handoff: requests to store hints, and calls to the owners.

use crate::base::messages::{Kept, PeerReply, PeerRequest, Pulled, Refusal};
use crate::base::storage::{Source, SourceError};
use crate::node::batch::{Batch, WriteError};
use crate::node::lifecycle::Vnodes;
use crate::node::repair::hints::Hints;
use crate::node::repair::hints::keep::KeepResult;
use crate::node::repair::hints::store::StoreSetup;
use crate::node::replication::{
    AnswerTo, HintCall, Peers, Purpose, Replication, Stamps, VnodeManagerConfig, WaitingRequest,
};
use crate::vnode::core::{Command, Written};
use crdt::dots::DotSet;
use ring::{NodeId, VnodeId};
use wire::Durability;

/// The parts of the vnode manager that store and deliver hints.
pub(crate) struct StandIn<'a> {
    pub(crate) hints: &'a mut Hints,
    pub(crate) config: &'a VnodeManagerConfig,
    pub(crate) hlc: &'a mut Stamps,
    pub(crate) vnodes: &'a mut Vnodes,
    pub(crate) peers: &'a mut Peers,
}

impl StandIn<'_> {
    /// Loads the hint stores from disk, each with the current owners of its vnode.
    pub(crate) fn load_hints(&mut self, source: &dyn Source) {
        let vnodes = &mut *self.vnodes;
        self.hints.load(source, &mut |id| setup(id, vnodes));
    }

    /// Retries loading the unreadable hint stores whose backoff has expired.
    pub(crate) fn retry_hints(&mut self, batch: &Batch<'_>) {
        let vnodes = &mut *self.vnodes;
        self.hints.retry(&batch.stage, &mut |id| setup(id, vnodes));
    }

    /// Handles a coordinator's request to store a hint. Returns `None` if the reply is deferred
    /// until missing events have been pulled.
    pub(crate) fn keep(
        &mut self,
        from: NodeId,
        call: u64,
        kept: &Kept,
        batch: &mut Batch<'_>,
    ) -> Result<Option<PeerReply>, SourceError> {
        let vnode = kept.vnode();
        if self.vnodes.get(&vnode).is_some() {
            // This node has become an owner since the sender learnt of the topology.
            return match kept {
                Kept::Changes(replicate) => self
                    .replication()
                    .replicate(from, replicate, batch)
                    .map(Some),
                Kept::Again(again) => Ok(self
                    .replication()
                    .confirm_for_peer(from, call, again, batch)),
            };
        }
        let refused = |refusal| Ok(Some(PeerReply::Refused(refusal)));
        if let Err(refusal) = self.may_stand_in(vnode) {
            return refused(refusal);
        }
        let mut dots = DotSet::default();
        let mut stamps = Vec::new();
        let durability = match kept {
            Kept::Changes(replicate) if self.replication().are_dropped(&replicate.changes) => {
                return refused(Refusal::Dropped);
            }
            Kept::Changes(replicate) if !replicate.archives.is_empty() => {
                return refused(Refusal::UnknownArchive);
            }
            Kept::Changes(replicate) => {
                for event in replicate.changes.iter().map(|change| &change.event) {
                    dots.insert(event.dot);
                    stamps.push(event.hlc);
                }
                replicate.durability
            }
            Kept::Again(again) => {
                dots = again.dots.clone();
                again.durability
            }
        };
        let hlc = self.hlc.observe(stamps, batch.now);
        let setup = setup(vnode, self.vnodes);
        match self.hints.keep(hlc, setup, kept, &mut batch.stage) {
            KeepResult::Kept(answers) => {
                self.replication().spread(vnode, &answers, batch);
                if !self.hints.holds(vnode, dots.iter()) {
                    return refused(Refusal::Behind);
                }
                batch.log(durability);
                Ok(Some(PeerReply::Acked))
            }
            KeepResult::Refused(refusal) => refused(refusal),
            KeepResult::Lacks(pull) => {
                let waiting = WaitingRequest {
                    from,
                    answer_to: AnswerTo::Peer(call),
                    vnode,
                    dots,
                    durability,
                    need: None,
                    unrelated: DotSet::default(),
                };
                let purpose = Purpose::Hint(HintCall::Complete(Box::new(waiting)));
                self.peers.call(from, purpose, pull, batch);
                Ok(None)
            }
        }
    }

    /// Accepts a client's write for which no owner can be reached.
    pub(crate) fn write(
        &mut self,
        id: VnodeId,
        command: &Command,
        durability: Durability,
        batch: &mut Batch<'_>,
    ) -> Result<Result<Written, WriteError>, SourceError> {
        if self.vnodes.get(&id).is_some() {
            return self.replication().write(id, command, durability, batch);
        }
        if let Err(refusal) = self.may_stand_in(id) {
            return Ok(Err(WriteError::Refused(refusal)));
        }
        batch.log(durability);
        let hlc = self.hlc.stamp(batch.now.wall_ms);
        let setup = setup(id, self.vnodes);
        let limits = &self.config.limits;
        Ok(self.hints.write(
            hlc,
            setup,
            command,
            limits,
            &self.vnodes.conditions,
            &mut batch.stage,
        ))
    }

    /// Compares clocks with the owners, deletes fully delivered hint stores, and sends missing
    /// events.
    pub(crate) fn deliver_hints(&mut self, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        if self.hints.is_empty() {
            return Ok(());
        }
        let every = self.config.compare_every;
        let here = self.vnodes.topology.node();
        for (owner, prints) in self.hints.compare(batch.now.time, every) {
            // This node has become an owner since storing the hints, so no call is needed.
            if owner == here {
                let differences = self
                    .replication()
                    .differences(batch.now.time, here, &prints);
                self.hints
                    .handle_differences(batch.now.time, here, differences);
                continue;
            }
            let request = PeerRequest::Compare(prints);
            self.peers
                .call(owner, Purpose::Hint(HintCall::Compare), request, batch);
        }
        if self.vnodes.conditions.room.takes_writes() {
            self.hints.delete_delivered(&mut batch.stage);
        }
        self.send_hints(batch)
    }

    /// Handles the reply to a call about hints, and then sends the next deliveries.
    pub(crate) fn handle_hint_reply(
        &mut self,
        from: NodeId,
        call: HintCall,
        reply: Option<PeerReply>,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        match (call, reply) {
            (HintCall::Compare, Some(PeerReply::Differences(differences))) => {
                let now = batch.now.time;
                self.hints.handle_differences(now, from, differences);
            }
            (HintCall::Compare, _) => self.hints.handle_no_differences(from),
            (HintCall::Deliver(id), reply) => {
                let is_acked = reply == Some(PeerReply::Acked);
                self.hints.handle_delivered(from, id, is_acked);
            }
            (HintCall::Complete(waiting), Some(PeerReply::Pulled(pulled))) => {
                self.complete(&waiting, &pulled, batch);
            }
            (HintCall::Complete(waiting), _) => {
                waiting.answer(PeerReply::Refused(Refusal::Behind), batch);
            }
        }
        self.send_hints(batch)
    }

    /// Notes that a call about hints was not answered.
    pub(crate) fn handle_failed_hint(&mut self, peer: NodeId, call: &HintCall) {
        match call {
            HintCall::Compare => self.hints.handle_no_differences(peer),
            HintCall::Deliver(id) => self.hints.handle_delivered(peer, *id, false),
            // The deadline of the coordinator's own request has passed too.
            HintCall::Complete(_) => {}
        }
    }

    /// Stores the events pulled from a coordinator, such as a counter's earlier increments, and
    /// answers the coordinator's waiting request.
    fn complete(&mut self, waiting: &WaitingRequest, pulled: &Pulled, batch: &mut Batch<'_>) {
        if let Err(refusal) = self.may_stand_in(waiting.vnode) {
            return waiting.answer(PeerReply::Refused(refusal), batch);
        }
        let stamps = pulled.bundle.events.iter().map(|event| event.hlc);
        let hlc = self.hlc.observe(stamps, batch.now);
        let refusal = match self.hints.complete(hlc, pulled, &mut batch.stage) {
            KeepResult::Kept(answers) => {
                self.replication().spread(waiting.vnode, &answers, batch);
                Refusal::Behind
            }
            KeepResult::Refused(refusal) => refusal,
            KeepResult::Lacks(_) => Refusal::Behind,
        };
        let reply = if self.hints.holds(waiting.vnode, waiting.dots.iter()) {
            batch.log(waiting.durability);
            PeerReply::Acked
        } else {
            PeerReply::Refused(refusal)
        };
        waiting.answer(reply, batch);
    }

    fn send_hints(&mut self, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        let limits = self.config.limits.clone();
        let here = self.vnodes.topology.node();
        while let Some((owner, absorb)) = self.hints.next_delivery(&limits, &batch.stage) {
            if owner == here {
                let id = absorb.vnode;
                let reply = self.replication().absorb(here, &absorb, batch)?;
                self.hints
                    .handle_delivered(here, id, reply == PeerReply::Acked);
                continue;
            }
            let purpose = Purpose::Hint(HintCall::Deliver(absorb.vnode));
            self.peers
                .call(owner, purpose, PeerRequest::Absorb(Box::new(absorb)), batch);
        }
        Ok(())
    }

    /// Checks that this node may store hints for the vnode.
    fn may_stand_in(&self, id: VnodeId) -> Result<(), Refusal> {
        if !self.vnodes.topology.is_known() {
            return Err(Refusal::Starting);
        }
        let refusal = self.vnodes.refusal(id);
        if self.vnodes.get(&id).is_none() && refusal != Refusal::NotOwner {
            // This node is an owner whose vnode is out of use, and will pull the write later.
            return Err(refusal);
        }
        if self.vnodes.other_owners(id).is_empty() {
            // All owners were removed, and the next layout has yet to name their successors.
            return Err(Refusal::NotOwner);
        }
        if !self.vnodes.takes_growth() {
            return Err(Refusal::DiskFull);
        }
        Ok(())
    }

    fn replication(&mut self) -> Replication<'_> {
        Replication {
            config: self.config,
            hlc: self.hlc,
            vnodes: self.vnodes,
            peers: self.peers,
        }
    }
}

/// Returns the setup of a vnode's hint store. The store may lack the owners' data, so it never
/// counts for reads. The owners include this node if it has gained the partition since.
fn setup(id: VnodeId, vnodes: &mut Vnodes) -> StoreSetup {
    StoreSetup {
        id,
        vnode: vnodes.vnode_setup(true),
        owners: vnodes.topology.all_owners(id),
    }
}
