//! Strong keys: each key is a register that a majority of its owners agrees on.
//!
//! Proposals are ordinary versions of rows ([`crate::proposals`]), so pulls, transfers and scrubs
//! carry them. Storing a proposal decides nothing: only **votes** do. One promise covers all keys
//! of a partition. Any owner can claim a term, and is the **proposer** until it learns of a greater
//! claim.
//!
//! ```text
//!   takeover   Survey ──> pull ──> claim the next term ──> Vote ──> pull the voters' events
//!   write      change the top proposal, write the result with the next ballot ──> Vote
//!   read       Vote for the top proposal, proposing it again first if its term is earlier
//!   elsewhere  Forward to the proposer, or through a relay; take over if that fails
//! ```
//!
//! A quorum must include this node, and a majority of the owners in every live layout. Votes wait
//! for a background sync, so strong keys do not make other buckets wait for the disk.
//!
//! - The proposer applies a command to the proposal with the greatest **ballot**, and sends the
//!   result in parallel with its own sync. Commands are pipelined. So a read or a write takes
//!   one round trip, also on a cold key.
//! - An owner votes if it knows no greater claim, has the same view of the owners, and has the
//!   proposal on its disk.
//! - The other owners take over if the proposer does not answer within 200 ms, or a second with
//!   regions (`takeover.rs`).
//! - The record of a write has its ballot and outcome. A retry gets that outcome if the ballot is
//!   in the **lineage** of the current proposal; otherwise the first attempt has lost.
//! - A new, emptied or restored vnode votes only after fetching the events of all other owners,
//!   and only if half of the owners still remember their votes (`maintenance.rs`).
//! - A delete proposes a tombstone. A lease is a queue in one row (`leases.rs`). A release leaves a
//!   record, which keeps a late attempt of its acquisition out of the queue.
//!
//! `tests/simulator/models/strong_keys/traces.txt` shows what goes wrong without each rule.
//!
//! Sources: Rystsov, `CASPaxos` (2018); Skrzypczak et al., `RMWPaxos` (TPDS 2020); Michael et al.,
//! *Recovering Shared Objects Without Stable Storage* (DISC 2017).

mod decide;
mod jobs;
mod leases;
mod maintenance;
mod partition;
mod takeover;
mod votes;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::messages::{
    PeerReply, Refusal, Standing, StrongCall, StrongCommand, StrongError, StrongFailure,
    StrongReply,
};
use crate::base::storage::SourceError;
use crate::node::batch::{Batch, Output, Pending};
use crate::node::lifecycle::Vnodes;
use crate::node::replication::{Peers, Stamps, StrongPurpose, VnodeManagerConfig};
use crate::node::votes::{Halt, QuorumCall, View};
use common::time::Time;
use jobs::Origin;
use partition::{Owner, Partition};
use ring::{NodeId, VnodeId};

/// The vnode manager's in-memory state for partitions with strong keys.
#[derive(Debug, Default)]
pub(crate) struct StrongKeys {
    partitions: BTreeMap<VnodeId, Partition>,
    /// When each partition has something to do next.
    timers: BTreeSet<(Time, VnodeId)>,
    /// The partitions that have something to do now.
    due: BTreeSet<VnodeId>,
    /// The partitions in which a vote waits for the disk.
    unsynced: BTreeSet<VnodeId>,
    takeovers: u64,
}

/// The parts of the vnode manager that run consensus on strong keys.
pub(crate) struct StrongHandler<'a> {
    pub(crate) keys: &'a mut StrongKeys,
    pub(crate) pending: &'a mut Vec<Pending>,
    pub(crate) config: &'a VnodeManagerConfig,
    pub(crate) hlc: &'a mut Stamps,
    pub(crate) vnodes: &'a mut Vnodes,
    pub(crate) peers: &'a mut Peers,
}

impl StrongKeys {
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let at_once = self.due.first().map(|_| Time::default());
        at_once.or_else(|| self.timers.first().map(|&(at, _)| at))
    }

    /// Returns true if a vote is waiting for a disk sync.
    pub(crate) fn awaits_sync(&self) -> bool {
        !self.unsynced.is_empty()
    }

    /// Notes that a sync has ended, or failed.
    pub(crate) fn handle_sync(&mut self) {
        self.due.append(&mut self.unsynced);
    }

    /// Moves all waiting requests to `pending` after a failed batch, which restarts every vnode.
    pub(crate) fn give_up(&mut self, pending: &mut Vec<Pending>) {
        for (&id, partition) in &mut self.partitions {
            pending.extend(partition.take_waiting());
            self.due.insert(id);
        }
    }

    pub(crate) fn takeovers(&self) -> u64 {
        self.takeovers
    }
}

impl StrongHandler<'_> {
    /// Adopts a new ring or scope. Later votes use the new view, and requests for partitions that
    /// this node no longer owns are refused.
    pub(crate) fn handle_topology(&mut self, batch: &mut Batch<'_>) {
        let topology = &self.vnodes.topology;
        let owned = self.vnodes.owned().filter(|&id| topology.is_strong(id));
        let views =
            owned.filter_map(|id| Some((id, View::of(topology.ring()?, id, topology.node())?)));
        let mut before = std::mem::take(&mut self.keys.partitions);
        for (id, view) in views {
            let partition = match before.remove(&id) {
                Some(partition) => partition.with_view(view),
                None => Partition::new(view, batch.now.time),
            };
            self.keys.partitions.insert(id, partition);
            self.keys.due.insert(id);
        }
        for waiting in before.values_mut().flat_map(Partition::take_waiting) {
            refuse(waiting, Refusal::NotOwner, self.pending, batch);
        }
    }

    /// Accepts the command of a client.
    pub(crate) fn handle_command(
        &mut self,
        ticket: u64,
        command: StrongCommand,
        until: Time,
        batch: &mut Batch<'_>,
    ) {
        let id = command.vnode;
        match self.owner(id, batch) {
            Some(mut owner) => owner.add_job(Origin::Client(ticket), command, until),
            None => {
                let result = Err(StrongFailure::unapplied(StrongError::NotReady));
                batch.outputs.push(Output::Decided { ticket, result });
            }
        }
    }

    /// Answers a peer. `None` if the answer comes later.
    pub(crate) fn handle_request(
        &mut self,
        from: NodeId,
        call: u64,
        id: VnodeId,
        request: StrongCall,
        batch: &mut Batch<'_>,
    ) -> Result<Option<PeerReply>, SourceError> {
        let Some(mut owner) = self.owner(id, batch) else {
            return Ok(Some(PeerReply::Strong(StrongReply::Abstained)));
        };
        let answer = owner.attach().and_then(|()| match request {
            StrongCall::Survey(view) => owner.answer_survey(view).map(Some),
            StrongCall::Vote(vote) => owner.vote(from, call, &vote),
            StrongCall::Forward { command, left_ms } => {
                let until = owner.now().after(Duration::from_millis(left_ms.into()));
                owner.add_job(Origin::Peer(from, call), command, until);
                Ok(None)
            }
        });
        match answer {
            Ok(reply) => Ok(reply.map(PeerReply::Strong)),
            Err(Halt::Refused(refusal)) => Ok(Some(PeerReply::Refused(refusal))),
            Err(Halt::Failed(error)) => Err(error),
        }
    }

    /// Handles the end of a call, which is given as its peer and its tag.
    pub(crate) fn handle_reply(
        &mut self,
        id: VnodeId,
        purpose: StrongPurpose,
        call: (NodeId, u64),
        reply: Option<PeerReply>,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let Some(mut owner) = self.owner(id, batch) else {
            return Ok(());
        };
        match purpose {
            StrongPurpose::Job(number) => owner.handle_reply_of_job(number, call, reply),
            StrongPurpose::Takeover => owner.handle_reply_of_takeover(call, reply),
            StrongPurpose::Maintenance => owner.handle_reply_of_maintenance(call, reply),
            StrongPurpose::Pull => owner.handle_pulled(call.0, reply)?,
        }
        Ok(())
    }

    /// Drives the partitions that received an input or whose timer has fired.
    pub(crate) fn drive(&mut self, batch: &mut Batch<'_>) -> Result<(), SourceError> {
        let keys = &mut *self.keys;
        keys.due.extend(self.vnodes.started.drain(..));
        while let Some(&(at, id)) = keys.timers.first()
            && at <= batch.now.time
        {
            keys.timers.pop_first();
            keys.due.insert(id);
        }
        for id in std::mem::take(&mut keys.due) {
            let Some(mut owner) = self.owner(id, batch) else {
                continue;
            };
            let next = owner.drive()?;
            let before = std::mem::replace(&mut owner.state.timer, next.at);
            self.keys.timers.remove(&(before, id));
            self.keys.timers.insert((next.at, id));
            if next.awaits_sync {
                self.keys.unsynced.insert(id);
            }
        }
        // `owner` has marked each driven partition as due again.
        self.keys.due.clear();
        Ok(())
    }

    /// Borrows a partition's state, and marks the partition to be driven at the end of the batch.
    fn owner<'a, 'b>(&'a mut self, id: VnodeId, batch: &'a mut Batch<'b>) -> Option<Owner<'a, 'b>> {
        let state = self.keys.partitions.get_mut(&id)?;
        self.keys.due.insert(id);
        Some(Owner {
            id,
            state,
            takeovers: &mut self.keys.takeovers,
            pending: self.pending,
            config: self.config,
            hlc: self.hlc,
            vnodes: self.vnodes,
            peers: self.peers,
            batch,
        })
    }
}

/// Refuses a waiting request. The entry in `pending` ensures a refusal even if the batch fails.
fn refuse(waiting: Pending, refusal: Refusal, pending: &mut Vec<Pending>, batch: &mut Batch<'_>) {
    pending.push(waiting);
    batch.outputs.push(waiting.refused(refusal));
}

/// A request for every other owner's clocks, greatest claim and voting status.
type SurveyCall = QuorumCall<Box<Standing>>;

/// The delay before retrying an owner that gave no usable reply.
const ASK_AGAIN: Duration = Duration::from_millis(25);
/// How long a proposer counts as active after its last message, and how long a reply may take.
const PATIENCE: Duration = Duration::from_millis(200);
/// Replaces `PATIENCE` with several regions, where a forwarded command takes two cross-region round
/// trips.
const PATIENCE_ACROSS_REGIONS: Duration = Duration::from_secs(1);
