//! Pushes a change of the agreed state to the members at once, and answers its client when enough
//! of them have it on disk.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_bytes::ByteBuf;

use super::buckets::BucketTask;
use super::persistence::Promise;
use super::{Call, Control, Effect};
use crate::service::api::failure;
use crate::service::cluster::{
    BucketRecord, ClusterRequest, Holders, Offer, uninformed_majorities,
};
use common::time::{Moment, Time};
use ring::{NodeId, ReplicaCount};
use wire::{Confirmation, Failure, Response};

/// A change whose client waits for the members.
#[derive(Debug)]
pub(super) struct PendingChange {
    change: Change,
    holders: Holders,
}

/// What was changed, or is about to be.
#[derive(Debug)]
pub(super) enum Change {
    /// Nothing yet: a task waits for the states of a majority of the owners.
    Intended { name: String, task: BucketTask },
    /// A new bucket. It needs a majority of the owners.
    NewBucket(BucketRecord),
    /// A bucket that was changed, emptied or dropped. It needs a majority of the owners.
    Bucket {
        name: String,
        is_new: bool,
        /// Keys with this n were deleted. No majority of their owners may stay uninformed.
        needs_owners_of: Option<ReplicaCount>,
    },
    /// The access rules or the gate. It needs no majority.
    Access { is_new: bool },
}

impl Change {
    /// Returns whether its client waits for every member that answers. A member that does not know
    /// a new bucket has its clients wait; one that has missed another change would mislead them.
    fn waits_for_all(&self) -> bool {
        match self {
            Self::Intended { .. } => false,
            Self::NewBucket(record) => !record.is_ordinary(),
            Self::Bucket { .. } | Self::Access { .. } => true,
        }
    }
}

impl PendingChange {
    pub(super) fn deadline(&self) -> Time {
        self.holders.deadline()
    }

    fn is_over(&self, now: Time) -> bool {
        let holders = &self.holders;
        match self.change {
            // Without a majority, the few that answer may still know more than this node.
            Change::Intended { .. } => holders.is_reached() || holders.has_all_answers(now),
            _ if self.change.waits_for_all() => holders.has_all_answers(now),
            Change::NewBucket(_) | Change::Bucket { .. } | Change::Access { .. } => {
                holders.is_over(now)
            }
        }
    }
}

impl Control {
    /// Refuses a change while too many others wait.
    pub(super) fn check_room_for_change(&self) -> Result<(), Failure> {
        let has_room = self.changes.len() + self.ballots.tasks.len() < MAX_PENDING;
        has_room.then_some(()).ok_or_else(failure::too_many_changes)
    }

    /// Fetches the states of these members where they differ, and then continues the task.
    pub(super) fn consult(
        &mut self,
        now: Moment,
        ticket: u64,
        name: String,
        task: BucketTask,
        members: BTreeSet<NodeId>,
    ) {
        let change = Change::Intended { name, task };
        let peers = self.wait_for(ticket, change, members, now.time.after(CONSULT_WITHIN));
        let offer = Offer::Digest(self.exchange.digest());
        self.offer(peers, Call::Consult(ticket), offer);
        self.handle_consulted(now, ticket, self.here.node, true);
    }

    /// Sends the present state to these members, and counts those that store it.
    pub(super) fn spread(
        &mut self,
        now: Moment,
        ticket: u64,
        change: Change,
        members: BTreeSet<NodeId>,
    ) {
        let within = match change.waits_for_all() {
            true => ALL_WITHIN,
            false => MAJORITY_WITHIN,
        };
        let peers = self.wait_for(ticket, change, members, now.time.after(within));
        self.promise(now, Promise::Change { ticket });
        if let Some(state) = self.exchange.encoded_state().map(ByteBuf::from) {
            self.offer(peers, Call::Change(ticket), Offer::State(state));
        }
        self.finish_changes(now);
    }

    /// Begins to wait for this node and the members that are connected. Returns the latter.
    fn wait_for(
        &mut self,
        ticket: u64,
        change: Change,
        members: BTreeSet<NodeId>,
        deadline: Time,
    ) -> Vec<NodeId> {
        let mut peers: Vec<NodeId> = members.iter().copied().collect();
        peers.retain(|&peer| self.peers.is_connected(peer));
        let asked = peers.iter().copied().chain([self.here.node]);
        let holders = Holders::new(members, asked, deadline);
        self.changes
            .insert(ticket, PendingChange { change, holders });
        peers
    }

    fn offer(&mut self, peers: Vec<NodeId>, call: Call, offer: Offer) {
        let instance = self.here.instance;
        let request = ClusterRequest::Exchange { instance, offer };
        self.emit(Effect::Call {
            peers,
            call,
            request,
        });
    }

    /// Handles that this node now knows what another one does, or has failed to learn it.
    pub(super) fn handle_consulted(&mut self, now: Moment, ticket: u64, from: NodeId, knows: bool) {
        // A late answer says nothing about the change that has followed.
        let change = self.changes.get(&ticket).map(|pending| &pending.change);
        if matches!(change, Some(Change::Intended { .. })) {
            self.handle_holder(now, ticket, from, knows);
        }
    }

    /// Handles a node's answer whether it has the change on disk.
    pub(super) fn handle_holder(&mut self, now: Moment, ticket: u64, from: NodeId, holds: bool) {
        if let Some(pending) = self.changes.get_mut(&ticket) {
            pending.holders.handle_answer(from, holds);
        }
        self.finish_changes(now);
    }

    /// Continues with the changes that have reached enough members, or cannot do so in time.
    pub(super) fn finish_changes(&mut self, now: Moment) {
        let is_over = |_: &u64, pending: &mut PendingChange| pending.is_over(now.time);
        let finished: Vec<_> = self.changes.extract_if(.., is_over).collect();
        for (ticket, PendingChange { change, holders }) in finished {
            let count = holders.count();
            let required = holders.required();
            let missing = self.names_of(self.owners_without(&change, &holders));
            let outcome = match change {
                Change::Intended { name, task } => {
                    self.continue_bucket_task(now, ticket, name, task);
                    continue;
                }
                Change::NewBucket(record) => {
                    self.new_bucket(&record, &holders).map(Response::Bucket)
                }
                Change::Bucket { name, .. } if count < required => {
                    Err(failure::change_below_majority(&name, count, required))
                }
                Change::Bucket { name, .. } if !missing.is_empty() => {
                    Err(failure::owners_lost(&name, &missing))
                }
                Change::Access { .. } if count == 0 => Err(failure::change_not_stored()),
                Change::Bucket { is_new, .. } | Change::Access { is_new } => {
                    let unconfirmed = holders.missing().map(|node| node.0).collect();
                    Ok(Response::Confirmed(Confirmation {
                        is_new,
                        unconfirmed,
                    }))
                }
            };
            self.respond(ticket, outcome.unwrap_or_else(Response::Failed));
        }
    }

    /// Returns the owners that could go on serving the keys that a change has deleted.
    fn owners_without(&self, change: &Change, holders: &Holders) -> BTreeSet<NodeId> {
        let (
            Some(ring),
            &Change::Bucket {
                needs_owners_of: Some(n),
                ..
            },
        ) = (self.agreed_ring(), change)
        else {
            return BTreeSet::new();
        };
        uninformed_majorities(ring, n, |owner| holders.contains(owner))
    }
}

/// The most changes that wait at one time. More are refused as overload.
const MAX_PENDING: usize = 256;
/// How long a new bucket waits for a majority. A client's first try waits longer than this.
const MAJORITY_WITHIN: Duration = Duration::from_millis(1_500);
/// How long another change waits for all members. It may follow a survey.
const ALL_WITHIN: Duration = Duration::from_secs(1);
/// How long a task waits for the states of a majority.
const CONSULT_WITHIN: Duration = Duration::from_millis(500);
