//! Conditional writes with one winner: **choose first, apply later.**
//!
//! A conditional write becomes an event only after a majority of its region's owners has chosen
//! it. From then on it is an ordinary write. An owner that applied first and then fell silent would
//! have its event merged later, whatever the others had decided meanwhile.
//!
//! ```text
//!   query     the coordinator's clock query, as for any write that depends on its key's state
//!   claim     once for a term: a majority promises, and reports the last intents that it voted for
//!   plan      all waiting commands, in order, without changing the vnode
//!   choose    a majority stores the planned rows, the intent, and syncs
//!   apply     the changes become events here, and the next intent may begin
//!   answer    after the coordinator's usual replication
//! ```
//!
//! This is Paxos on a log of which each owner keeps only the last entry, in its **pledge**. An
//! owner votes only if it has the events of the intent before, so nothing chosen is lost when an
//! entry is replaced. A refusal needs a chosen intent too, even an empty one: otherwise an earlier
//! proposer's intent could still be chosen after it.
//!
//! Any owner that gets a conditional write claims the term; no command is forwarded. Clients prefer
//! the first owner, so terms change only around faults. A quorum includes the proposer, and a
//! majority in each live layout.
//!
//! | file | job |
//! |---|---|
//! | `takeover.rs` | how an owner becomes the proposer |
//! | `proposer.rs` | planning, choosing and applying |
//! | `voter.rs` | the answers to claims and votes |
//! | `recovery.rs` | new and emptied vnodes, and changes of the ring |
//!
//! `tests/simulator/models/step_cluster/one_winner/` shows what goes wrong without each rule.

mod partition;
mod proposer;
mod recovery;
mod takeover;
mod voter;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::base::command::{Rejected, Written};
use crate::base::messages::{Change, IntentCall, IntentReply, PeerReply, Refusal};
use crate::base::storage::SourceError;
use crate::mutants::mutant;
use crate::node::batch::{Batch, ClientWrite, Pending, WriteError};
use crate::node::replication::{IntentPurpose, Replication};
use crate::node::votes::{Halt, View};
use common::time::Time;
use partition::{Owner, Partition};
use ring::{NodeId, VnodeId};

/// The vnode manager's in-memory state for the partitions that have had to do with intents.
#[derive(Debug, Default)]
pub(crate) struct Intents {
    partitions: BTreeMap<VnodeId, Partition>,
    /// When each partition has something to do next.
    timers: BTreeSet<(Time, VnodeId)>,
    /// The partitions that have something to do now.
    due: BTreeSet<VnodeId>,
    /// The proposers that have left a claim unanswered, and have been silent since. One wait for
    /// such a node serves all partitions.
    suspects: BTreeSet<NodeId>,
}

/// A write that no longer waits for an intent.
#[derive(Debug)]
pub(crate) enum Released {
    /// A write without a condition, which is to be applied now.
    Plain(VnodeId, ClientWrite),
    /// A conditional write, and its result.
    Decided(VnodeId, ClientWrite, Result<Written, WriteError>),
}

/// The parts of the vnode manager that choose intents.
pub(crate) struct IntentHandler<'a> {
    pub(crate) intents: &'a mut Intents,
    /// The requests that are refused if the batch fails.
    pub(crate) pending: &'a mut Vec<Pending>,
    pub(crate) replication: Replication<'a>,
}

impl Intents {
    pub(crate) fn poll_timeout(&self) -> Option<Time> {
        let at_once = self.due.first().map(|_| Time::default());
        at_once.or_else(|| self.timers.first().map(|&(at, _)| at))
    }

    /// Notes the end of the sync that a partition has asked for with this number.
    pub(crate) fn handle_sync(&mut self, id: VnodeId, number: u64, is_done: bool) {
        if let Some(partition) = self.partitions.get_mut(&id) {
            partition.handle_sync(number, is_done);
            self.due.insert(id);
        }
    }

    /// Lets no claim wait for a proposer whose port refuses packets.
    pub(crate) fn handle_death(&mut self, node: NodeId) {
        self.suspects.insert(node);
        self.due.extend(
            self.partitions
                .iter()
                .filter(|(_, it)| it.awaits_events())
                .map(|(&id, _)| id),
        );
    }

    /// Moves all waiting requests to `pending` after a failed batch, which restarts every vnode.
    pub(crate) fn give_up(&mut self, pending: &mut Vec<Pending>) {
        for (&id, partition) in &mut self.partitions {
            pending.extend(partition.take_waiting());
            self.due.insert(id);
        }
    }

    /// Returns the changes that this node has planned and not applied, with their writes' tickets.
    /// The record of a refusal has none.
    pub(crate) fn planned(&self) -> impl Iterator<Item = (Option<u64>, &[Change])> {
        self.partitions.values().flat_map(Partition::planned)
    }
}

impl IntentHandler<'_> {
    /// Adopts a new ring, phase or policy. Later votes use the new view of the owners.
    pub(crate) fn review(&mut self) {
        let vnodes = &mut *self.replication.vnodes;
        let unsettled = vnodes.values().filter(|vnode| vnode.has_unsettled_pledge());
        let unsettled = Vec::from_iter(unsettled.map(crate::vnode::core::Vnode::id));
        vnodes.unsettled.extend(unsettled);
        for (&id, partition) in &mut self.intents.partitions {
            if let Some(view) = view_of(id, &self.replication) {
                partition.set_view(view);
            }
            self.intents.due.insert(id);
        }
    }

    /// Returns a write that may be applied at once, and keeps any other.
    pub(crate) fn admit(
        &mut self,
        id: VnodeId,
        write: ClientWrite,
        now: Time,
    ) -> Option<ClientWrite> {
        let vnodes = &*self.replication.vnodes;
        let Some(vnode) = vnodes.get(&id).filter(|_| vnodes.chooses_intents) else {
            return Some(write);
        };
        let command = &write.command;
        let needs_intent = command.needs_intent();
        mutant!(AppliedBeforeChosen => return Some(write));
        mutant!(PlainWriteOvertakesIntent => if !needs_intent { return Some(write) });
        let mut keys = command.targets.iter().map(|target| &target.prefix);
        if !needs_intent && !keys.any(|key| vnode.has_open_intent_on(key)) {
            return Some(write);
        }
        match self.partition(id) {
            Some(partition) if needs_intent => partition.commands.push_back(write),
            Some(partition) => partition.plain.push((now.after(PATIENCE), write)),
            None => return Some(write),
        }
        None
    }

    /// Answers a peer. `None` if the answer comes later.
    pub(crate) fn handle_request(
        &mut self,
        id: VnodeId,
        (from, call): (NodeId, u64),
        request: IntentCall,
        batch: &mut Batch<'_>,
    ) -> Option<PeerReply> {
        // No node sends such a request before the gate is open.
        self.switch();
        self.intents.suspects.remove(&from);
        let Some(partition) = self.partition(id) else {
            return Some(PeerReply::Intent(IntentReply::Abstained));
        };
        partition.add_request((from, call), request, batch.now.time);
        None
    }

    /// Ends the use of consents at this node, because the cluster has opened the gate.
    pub(crate) fn switch(&mut self) {
        if !std::mem::replace(&mut self.replication.vnodes.chooses_intents, true) {
            self.review();
        }
    }

    /// Handles the end of a call, which is given as its peer and its tag.
    pub(crate) fn handle_reply(
        &mut self,
        (id, purpose): (VnodeId, IntentPurpose),
        call: (NodeId, u64),
        reply: Option<PeerReply>,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let mut released = Vec::new();
        let Some(mut owner) = self.owner(id, &mut released, batch) else {
            return Ok(());
        };
        let reply = match reply {
            Some(PeerReply::Intent(reply)) => Some(reply),
            Some(PeerReply::Pulled(pulled)) => return owner.handle_pulled(call.0, Some(&pulled)),
            Some(_) | None => None,
        };
        match purpose {
            IntentPurpose::Claim => owner.handle_reply_of_claim(call, reply),
            IntentPurpose::Vote => owner.handle_reply_of_vote(call, reply.as_ref()),
            IntentPurpose::Survey => owner.handle_reply_of_survey(call, reply),
            IntentPurpose::Pull => return owner.handle_pulled(call.0, None),
        }
        Ok(())
    }

    /// Drives the partitions that have had an input or a timeout, or wait for events that may have
    /// come. Call again once the released writes are handled, until there are none.
    pub(crate) fn drive(&mut self, batch: &mut Batch<'_>) -> Result<Vec<Released>, SourceError> {
        let mut released = Vec::new();
        if !self.replication.vnodes.chooses_intents {
            self.replication.vnodes.unsettled.clear();
            return Ok(released);
        }
        for id in std::mem::take(&mut self.replication.vnodes.unsettled) {
            self.partition(id);
        }
        let Intents {
            partitions,
            timers,
            due,
            ..
        } = &mut *self.intents;
        let awaits_events =
            |id: &&VnodeId| partitions.get(id).is_some_and(Partition::awaits_events);
        due.extend(batch.touched.iter().filter(awaits_events));
        while let Some(&(at, id)) = timers.first()
            && at <= batch.now.time
        {
            timers.pop_first();
            due.insert(id);
        }
        for id in Vec::from_iter(due.iter().copied()) {
            self.drive_one(id, &mut released, batch)?;
        }
        Ok(released)
    }

    fn drive_one(
        &mut self,
        id: VnodeId,
        released: &mut Vec<Released>,
        batch: &mut Batch<'_>,
    ) -> Result<(), SourceError> {
        let now = batch.now.time;
        let is_owned = self.replication.vnodes.topology.is_owner(id);
        let before = released.len();
        let Some(mut owner) = self.owner(id, released, batch) else {
            self.intents.due.remove(&id);
            return Ok(());
        };
        let timer = std::mem::replace(&mut owner.state.timer, Time::NEVER);
        match owner.drive() {
            Ok(()) => {}
            Err(Halt::Refused(refusal)) => {
                owner.refuse_all(refusal);
                owner.state.timer = now.after(Duration::from_secs(1));
            }
            Err(Halt::Failed(error)) => return Err(error),
        }
        let next = owner.state.timer;
        self.intents.timers.remove(&(timer, id));
        if !is_owned {
            self.intents.partitions.remove(&id);
        } else if next != Time::NEVER {
            self.intents.timers.insert((next, id));
        }
        // Plain writes precede the next intent, which is then planned by the next call.
        if !(released.iter().skip(before)).any(|it| matches!(it, Released::Plain(..))) {
            self.intents.due.remove(&id);
        }
        Ok(())
    }

    /// Returns a partition's state, which is created if this node owns the partition. The partition
    /// is driven at the end of the batch.
    fn partition(&mut self, id: VnodeId) -> Option<&mut Partition> {
        if !self.intents.partitions.contains_key(&id) {
            let view = view_of(id, &self.replication)?;
            self.intents.partitions.insert(id, Partition::new(view));
        }
        self.intents.due.insert(id);
        self.intents.partitions.get_mut(&id)
    }

    fn owner<'a, 'b>(
        &'a mut self,
        id: VnodeId,
        released: &'a mut Vec<Released>,
        batch: &'a mut Batch<'b>,
    ) -> Option<Owner<'a, 'b>> {
        let state = self.intents.partitions.get_mut(&id)?;
        self.intents.due.insert(id);
        Some(Owner {
            id,
            state,
            suspects: &mut self.intents.suspects,
            pending: self.pending,
            released,
            replication: self.replication.reborrow(),
            batch,
        })
    }
}

fn view_of(id: VnodeId, replication: &Replication<'_>) -> Option<View> {
    let topology = &replication.vnodes.topology;
    let ring = topology.ring().filter(|_| topology.is_owner(id))?;
    View::in_region(ring, id, topology.node())
}

/// Returns the error of a write that was refused without having been proposed.
fn unproposed(refusal: Refusal) -> WriteError {
    match refusal {
        // These two would tell the client that the write may have been stored.
        Refusal::Storage | Refusal::DiskFull => WriteError::Rejected(Rejected::NoVotes),
        Refusal::NotOwner
        | Refusal::Starting
        | Refusal::Malformed
        | Refusal::Overloaded
        | Refusal::TooLarge
        | Refusal::Behind
        | Refusal::Quarantined
        | Refusal::HintsFull
        | Refusal::Dropped
        | Refusal::UnknownArchive => WriteError::Refused(refusal),
    }
}

/// The delay before an owner that gave no usable reply is asked again.
const ASK_AGAIN: Duration = Duration::from_millis(25);
/// How long a claim waits for the last proposer, and a plain write for an open intent on its key.
const PATIENCE: Duration = Duration::from_millis(100);
