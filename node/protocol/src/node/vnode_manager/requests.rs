//! Answers to the requests of peers.

use crate::base::messages::{
    Again, CopyJournal, Fitness, Kept, Outlook, OwnFitness, PeerReply, PeerRequest, Pull, PullKey,
    ReadRows, Refusal, Replicate, RowsRead,
};
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use crate::node::batch::{Ack, Batch, Output};
use crate::node::vnode_manager::VnodeManager;
use crate::vnode::core::Vnode;
use common::time::Time;
use crdt::dots::DotSet;
use ring::{NodeId, VnodeId};
use wire::Durability;

impl VnodeManager {
    /// Handles a peer's request. The answer is deferred if something must be fetched first.
    pub(super) fn handle_request(
        &mut self,
        from: NodeId,
        call: u64,
        request: PeerRequest,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        self.consents.presence.handle_heard(from, batch.now.time);
        let asked = self.asked_durability(&request);
        match (self.answer(from, call, request, batch)?, asked) {
            (Some(reply), Some(asked)) => batch.answer((from, call), reply, asked),
            (Some(reply), None) => {
                let to = from;
                batch.outputs.push(Output::Answer { to, call, reply });
            }
            (None, _) => {}
        }
        Ok(())
    }

    /// Handles a read of this node's coordinator.
    pub(super) fn handle_read(
        &mut self,
        ticket: u64,
        read: &ReadRows,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        match self.read(read, batch)? {
            Ok(rows) if self.durability_of(read) == Durability::Synced => {
                let ack = Ack::Read(ticket, Box::new(rows));
                batch.acks.push((read.vnode, ack));
            }
            result => batch.outputs.push(Output::RowsRead { ticket, result }),
        }
        Ok(())
    }

    /// Returns which vnode must be how durable before the reply to a request leaves.
    fn asked_durability(&self, request: &PeerRequest) -> Option<(VnodeId, Durability)> {
        let is_durable = |again: &Again| {
            let durable = self
                .vnodes
                .get(&again.vnode)
                .map(|it| it.owners().durable());
            // A request without events asks for all that this owner has.
            !again.dots.is_empty() && durable.is_some_and(|it| it.dots().covers(&again.dots))
        };
        match request {
            PeerRequest::Again(again) if is_durable(again) => None,
            PeerRequest::Replicate(replicate) | PeerRequest::Keep(Kept::Changes(replicate)) => {
                Some((replicate.vnode, replicate.durability))
            }
            PeerRequest::Again(again) | PeerRequest::Keep(Kept::Again(again)) => {
                Some((again.vnode, again.durability))
            }
            PeerRequest::Absorb(absorb) => Some((absorb.vnode, absorb.durability)),
            PeerRequest::Read(read) => Some((read.vnode, self.durability_of(read))),
            // Relays and votes wait for the sync themselves.
            PeerRequest::Relay(_)
            | PeerRequest::Intent(..)
            | PeerRequest::Strong(..)
            | PeerRequest::Rights(_)
            | PeerRequest::Repair { .. }
            | PeerRequest::Compare(_)
            | PeerRequest::Pull(_)
            | PeerRequest::PullKey(_)
            | PeerRequest::SyncRun(..)
            | PeerRequest::Journal(_)
            | PeerRequest::Survey(_)
            | PeerRequest::Consent(_)
            | PeerRequest::CompareKeys(_)
            | PeerRequest::Examine(_) => None,
        }
    }

    /// Returns the durability that a read waits for. A full disk cannot raise a barrier, so a read
    /// waits for none then, and only a vnode that is durable already answers.
    fn durability_of(&self, read: &ReadRows) -> Durability {
        let durable = read.durable.filter(|_| self.room().takes_writes());
        durable.unwrap_or(Durability::Memory)
    }

    /// Returns the reply to a peer's request, or `None` if the reply is deferred.
    fn answer(
        &mut self,
        from: NodeId,
        call: u64,
        request: PeerRequest,
        batch: &mut Batch<'_>,
    ) -> Result<Option<PeerReply>, SourceError> {
        if let Some((id, report)) = request.as_replicate().and_then(Replicate::report) {
            self.reports.handle_report(id, report, batch.now.time);
        }
        let reply = match request {
            PeerRequest::Keep(kept) => return self.stand_in().keep(from, call, &kept, batch),
            PeerRequest::Again(again) => {
                return Ok(self
                    .replication()
                    .confirm_for_peer(from, call, &again, batch));
            }
            PeerRequest::Rights(request) => {
                self.rights()
                    .handle_rights_request(from, call, request, batch)?;
                return Ok(None);
            }
            PeerRequest::Strong(id, request) => {
                return self
                    .strong()
                    .handle_request(from, call, id, *request, batch);
            }
            PeerRequest::Intent(id, request) => {
                return Ok((self.intents()).handle_request(id, (from, call), *request, batch));
            }
            PeerRequest::Consent(request) => {
                let now = batch.now.time;
                return Ok(self.consents().handle_request((from, call), request, now));
            }
            PeerRequest::Relay(relay) => {
                return self.replication().relay(from, call, *relay, batch);
            }
            PeerRequest::Replicate(replicate) => {
                self.replication().replicate(from, &replicate, batch)?
            }
            PeerRequest::Absorb(absorb) => self.replication().absorb(from, &absorb, batch)?,
            PeerRequest::Read(read) => {
                let rows = self.read(&read, batch)?;
                rows.map_or_else(PeerReply::Refused, PeerReply::Rows)
            }
            PeerRequest::Repair { vnode, prefix } => {
                self.replication().repair(from, vnode, prefix, batch);
                PeerReply::Acked
            }
            PeerRequest::Compare(prints) => {
                let now = batch.now.time;
                // A node whose disk hangs still asks for verdicts, but learns no events that way.
                if !prints.is_empty() {
                    self.peers.handle_contact(from, now);
                }
                let mut differences = self.replication().differences(now, from, &prints);
                differences.outlook = Some(self.outlook_for(from, now));
                // Times to live are refused until the clock of this peer is known.
                if let Some(peer) = self.peers.get_mut(&from).filter(|_| self.hlc.awaits(from)) {
                    peer.next_compare = now;
                }
                self.peers.compare_hurried(&mut self.vnodes, batch);
                PeerReply::Differences(differences)
            }
            PeerRequest::Pull(pull) => self.answer_pull(from, &pull, batch)?,
            PeerRequest::PullKey(pull) => self.answer_pull_key(&pull, batch)?,
            PeerRequest::SyncRun(sync, bytes) => {
                return self
                    .anti_entropy()
                    .begin_run(from, call, sync, bytes, batch);
            }
            PeerRequest::Journal(copy) => self.answer_copy(&copy, batch)?,
            PeerRequest::CompareKeys(_) => PeerReply::Refused(Refusal::Malformed),
            PeerRequest::Survey(id) => self.surveyor().answer(from, id),
            PeerRequest::Examine(examine) => self.scrubber().examine(&examine, batch)?,
        };
        Ok(Some(reply))
    }

    fn outlook_for(&self, caller: NodeId, now: Time) -> Outlook {
        let fitness = Fitness {
            caller_lags: self.peers.lags(caller),
            full_for_ms: u64::try_from(now.since(self.vnodes.grew_at).as_millis())
                .ok()
                .filter(|_| !self.vnodes.takes_growth()),
            reserved: false,
            own: Some(OwnFitness {
                lags: self.peers.lags_here(),
                compaction_lag: 0,
            }),
        };
        Outlook {
            silent: self.peers.silences(now),
            keeps_hints: !self.hints.is_empty(),
            agreed_ms: self.hlc.agreed_ms(),
            fitness: Some(fitness),
        }
    }

    /// Reads the selected rows together with the matching clock.
    fn read(
        &mut self,
        read: &ReadRows,
        batch: &mut Batch<'_>,
    ) -> Result<Result<RowsRead, Refusal>, SourceError> {
        let is_synced = |vnode: &Vnode| vnode.owners().durable() == vnode.clock();
        if read.durable.is_some()
            && !self.room().takes_writes()
            && !self.vnodes.get(&read.vnode).is_some_and(is_synced)
        {
            return Ok(Err(Refusal::DiskFull));
        }
        batch.log(self.durability_of(read));
        if read.selection.listed_bucket().is_some() {
            // Listings use the bucket index, which must include this batch's earlier writes.
            self.vnodes.update_bucket_indexes(&mut batch.stage)?;
        }
        let Some(vnode) = self.vnodes.get(&read.vnode) else {
            return Ok(Err(self.vnodes.refusal(read.vnode)));
        };
        let rows = vnode.read(read, &self.config.limits, &batch.stage);
        let rows = self.vnodes.checked(read.vnode, rows)?;
        let mut rows = rows.and_then(|rows| rows);
        if let (Ok(rows), true) = (&mut rows, read.needs_missing_causes()) {
            rows.missing_causes = self.obtainable_causes(read.vnode);
        }
        Ok(rows)
    }

    /// Returns the missing causes of a vnode, except those that only silent owners may have. These
    /// would stop the sessions of all keys for as long as such an owner is down.
    pub(super) fn obtainable_causes(&self, id: VnodeId) -> DotSet {
        mutant!(SessionIgnoresMissingCauses => return DotSet::default());
        let Some(vnode) = self.vnodes.get(&id) else {
            return DotSet::default();
        };
        let causes = vnode.missing_causes();
        let is_silent = |(peer, _): &(NodeId, _)| self.peers.is_silent(*peer);
        if causes.is_empty() || !vnode.peers().any(|peer| is_silent(&peer)) {
            return causes;
        }
        let mut held = DotSet::default();
        for (_, view) in vnode.peers().filter(|peer| !is_silent(peer)) {
            held.join(view.clock().dots());
        }
        causes.intersection(&held)
    }

    /// Returns the rows for the dots that a peer lacks. A stand-in answers from its hints, because
    /// another stand-in may build on a write that this node coordinated.
    fn answer_pull(
        &mut self,
        from: NodeId,
        pull: &Pull,
        batch: &Batch<'_>,
    ) -> Result<PeerReply, SourceError> {
        let limits = &self.anti_entropy().limits_of(from, pull, batch.now.time);
        let pulled = match self.vnodes.get(&pull.vnode) {
            Some(vnode) => {
                let pulled = vnode.answer_pull(pull, limits, &batch.stage);
                self.vnodes.checked(pull.vnode, pulled)?
            }
            None => {
                let pulled = self.hints.answer_pull(pull, limits, &batch.stage);
                pulled.unwrap_or_else(|| Err(self.vnodes.refusal(pull.vnode)))
            }
        };
        Ok(pulled
            .map(Box::new)
            .map_or_else(PeerReply::Refused, PeerReply::Pulled))
    }

    /// Returns the changes to a key that a peer lacks, from the vnode or from hints.
    fn answer_pull_key(
        &mut self,
        pull: &PullKey,
        batch: &Batch<'_>,
    ) -> Result<PeerReply, SourceError> {
        let limits = &self.config.limits;
        let pulled = match self.vnodes.get(&pull.vnode) {
            Some(vnode) => {
                let pulled = vnode.answer_pull_key(pull, limits, &batch.stage);
                self.vnodes.checked(pull.vnode, pulled)?
            }
            None => {
                let pulled = self.hints.answer_pull_key(pull, limits, &batch.stage);
                pulled.unwrap_or_else(|| Err(self.vnodes.refusal(pull.vnode)))
            }
        };
        Ok(pulled
            .map(Box::new)
            .map_or_else(PeerReply::Refused, PeerReply::Pulled))
    }

    fn answer_copy(
        &mut self,
        copy: &CopyJournal,
        batch: &Batch<'_>,
    ) -> Result<PeerReply, SourceError> {
        let Some(vnode) = self.vnodes.get(&copy.vnode) else {
            return Ok(PeerReply::Refused(self.vnodes.refusal(copy.vnode)));
        };
        let rows = vnode.answer_copy(copy, &self.config.limits, &batch.stage);
        let rows = self.vnodes.checked(copy.vnode, rows)?;
        Ok(rows.map_or_else(PeerReply::Refused, PeerReply::Journal))
    }
}
