//! Pushes a change of the agreed state to the members at once, and answers its client when enough
//! of them have it on disk.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_bytes::ByteBuf;

use super::persistence::Promise;
use super::{Call, Control, Effect};
use crate::api::failure;
use crate::cluster::{BucketRecord, ClusterRequest, Holders, Offer};
use crate::time::{Moment, Time};
use ring::NodeId;
use wire::{Confirmation, Failure, Response};

/// A change whose client waits for the members.
#[derive(Debug)]
pub(super) struct PendingChange {
    change: Change,
    holders: Holders,
}

/// What was changed.
#[derive(Debug)]
pub(super) enum Change {
    /// A new bucket. It needs a majority of the owners.
    Bucket(BucketRecord),
    /// The access rules or the gate. It needs no majority, but waits for every member that answers.
    Access { is_new: bool },
}

impl PendingChange {
    pub(super) fn deadline(&self) -> Time {
        self.holders.deadline()
    }

    fn is_over(&self, now: Time) -> bool {
        match self.change {
            Change::Bucket(_) => self.holders.is_over(now),
            Change::Access { .. } => self.holders.has_all_answers(now),
        }
    }
}

impl Control {
    /// Refuses a change while too many others wait.
    pub(super) fn check_room_for_change(&self) -> Result<(), Failure> {
        let has_room = self.changes.len() < MAX_PENDING;
        has_room.then_some(()).ok_or_else(failure::too_many_changes)
    }

    /// Sends the present state to these members, and counts those that store it.
    pub(super) fn spread(
        &mut self,
        now: Moment,
        ticket: u64,
        change: Change,
        members: BTreeSet<NodeId>,
    ) {
        let mut peers: Vec<NodeId> = members.iter().copied().collect();
        peers.retain(|&peer| self.peers.is_connected(peer));
        let asked = peers.iter().copied().chain([self.here.node]);
        let within = match change {
            Change::Bucket(_) => MAJORITY_WITHIN,
            Change::Access { .. } => ALL_WITHIN,
        };
        let holders = Holders::new(members, asked, now.time.after(within));
        self.changes
            .insert(ticket, PendingChange { change, holders });
        self.promise(now, Promise::Change { ticket });
        let state = self.exchange.encoded_state().unwrap_or_default();
        let request = ClusterRequest::Exchange {
            instance: self.here.instance,
            offer: Offer::State(ByteBuf::from(state)),
        };
        self.emit(Effect::Call {
            peers,
            call: Call::Change(ticket),
            request,
        });
        self.finish_changes(now.time);
    }

    /// Handles a node's answer whether it has the change on disk.
    pub(super) fn handle_holder(&mut self, now: Time, ticket: u64, from: NodeId, holds: bool) {
        if let Some(pending) = self.changes.get_mut(&ticket) {
            pending.holders.handle_answer(from, holds);
        }
        self.finish_changes(now);
    }

    /// Answers the clients whose changes have reached enough members, or cannot do so in time.
    pub(super) fn finish_changes(&mut self, now: Time) {
        let is_over = |_: &u64, pending: &mut PendingChange| pending.is_over(now);
        let finished: Vec<_> = self.changes.extract_if(.., is_over).collect();
        for (ticket, PendingChange { change, holders }) in finished {
            let outcome = match change {
                Change::Bucket(record) => self.new_bucket(&record, &holders).map(Response::Bucket),
                Change::Access { .. } if holders.count() == 0 => Err(failure::change_not_stored()),
                Change::Access { is_new } => Ok(Response::Confirmed(Confirmation {
                    is_new,
                    unconfirmed: holders.missing().map(|node| node.0).collect(),
                })),
            };
            self.respond(ticket, outcome.unwrap_or_else(Response::Failed));
        }
    }
}

/// The most changes that wait at one time. More are refused as overload.
const MAX_PENDING: usize = 256;
/// How long a new bucket waits for a majority. A client's first try waits longer than this.
const MAJORITY_WITHIN: Duration = Duration::from_millis(1_500);
/// How long another change waits for all members. It may follow a survey.
const ALL_WITHIN: Duration = Duration::from_secs(1);
