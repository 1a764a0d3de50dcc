//! A vnode: the replica of one partition on this node.
//!
//! ```text
//!   clock   the events that the rows reflect
//!   rows    the data that readers see
//!   log     the events of the clock that another owner may still have to pull
//! ```
//!
//! A vnode handles inputs sequentially, reads and writes through a [`Stage`], and returns the
//! changes to send. There are no other effects, so the committer, the simulator and the tests all
//! drive the same code. If a batch cannot be written, the vnode is dropped and recovered from the
//! store under a new actor.
//!
//! Invariants: I1 and I2 of [`crdt`]; an actor's own dots have no gaps; one dot names one row;
//! rows, event log, records and checkpoint change in one batch.
//!
//! Only this folder sees the fields of a vnode. Every event changes the `State`. Each larger
//! feature has a handler type, which borrows the `State` and any other fields that the feature
//! needs (`handlers.rs`). Background jobs are listed in `housekeeping.rs`. `repair` decides when a
//! vnode contacts which peer.

mod absorb;
mod archives;
mod bounded_counters;
mod cap;
pub mod clears;
mod comparison;
mod conditions;
mod donor;
mod draft;
mod dropped;
mod event_log;
mod expiry;
mod folds;
mod full_sync;
mod handlers;
mod housekeeping;
mod intents;
mod journals;
mod key_sizes;
mod lifetimes;
mod limits;
mod operations;
mod outlasting;
mod overflow;
mod plan;
mod pledge;
mod poll;
mod read;
mod receive;
mod recover;
mod refusals;
mod rows;
mod state;
mod strong;
mod summary;
mod trim;
mod write;
#[cfg(feature = "mutants")]
pub(crate) mod wrong;

pub use crate::base::command::{
    Action, Command, FieldEdit, PartUpdate, QuorumClocks, Rejected, Sending, Target, Written,
};
pub use crate::base::command::{Fingerprint, Requirement, TargetExpiry};
use crate::base::messages::{Page, Pull, PullKey, Pulled, Sync};
use crate::base::proposals::Voting;
use crate::base::storage::{SourceError, Stage};
use crate::vnode::owners::Filling;
pub use crate::vnode::owners::{Owners, PeerView, mark_all_catching_up, mark_all_restored};
use crate::vnode::transfer::{FullSync, MissingCauses};
use cap::Cuts;
pub(crate) use comparison::{fingerprint_of_nothing, hash};
pub use conditions::{Conditions, Policies};
use crdt::{Actor, Clock};
pub(crate) use expiry::SearchId;
pub(crate) use folds::Barrier;
pub(crate) use housekeeping::Round;
pub(crate) use intents::Outcome;
pub(crate) use lifetimes::Absence;
pub use limits::Limits;
pub(crate) use overflow::OVERFLOW_BYTES;
pub use read::{Selected, read_rows, select};
pub(crate) use recover::Remains;
pub use recover::VnodeSetup;
use ring::VnodeId;
use rows::Rows;
pub(crate) use state::State;
pub use strong::forget_votes;
use summary::Summarised;
pub use trim::Trimmed;

/// The replica of one partition on this node.
#[derive(Debug)]
pub struct Vnode {
    state: State,
    cuts: Cuts,
    summarised: Summarised,
    full_sync: FullSync,
    /// The clocks that other owners have reported since a ring change assigned the partition to
    /// this node. `None` outside that phase of the change.
    filling: Option<Filling>,
    /// Events that are not here although the rows may show their effects.
    missing_causes: MissingCauses,
    /// Whether this vnode may vote on strong keys. `Unknown` until loaded from the store.
    voting: Voting,
    /// All other owners have replied, and too few still remember their votes.
    lacks_voters: bool,
}

impl Vnode {
    /// The partition and its replica count.
    pub fn id(&self) -> VnodeId {
        self.state.id
    }

    /// The actor in the dots of this vnode's new events.
    pub fn actor(&self) -> Actor {
        self.state.actor
    }

    /// The events that this vnode has seen.
    pub fn clock(&self) -> &Clock {
        &self.state.clock
    }

    /// The last known clocks of the other owners.
    pub fn owners(&self) -> &Owners {
        &self.state.owners
    }

    /// Remembers the current clock when a disk sync starts that covers all batches so far.
    pub(crate) fn begin_disk_sync(&mut self) {
        debug_assert!(
            self.state.clock.covers(self.state.owners.durable()),
            "the clock never loses a durable event"
        );
        self.state.owners.begin_sync(&self.state.clock);
    }

    /// Marks the clock from the start of the disk sync as durable.
    pub(crate) fn end_disk_sync(&mut self) {
        self.state.owners.end_sync();
    }

    /// Marks the whole clock as durable, after a disk sync of all batches so far.
    pub fn handle_synced(&mut self) {
        self.state.owners.set_durable(&self.state.clock);
    }

    /// Carries the durable clock over from `before`, when a vnode restarts within a running
    /// process. Recovery treats the whole store as durable, but events that `before` had not synced
    /// are still unsynced.
    pub(crate) fn handle_restart(&mut self, before: &Self) {
        let durable = before.state.owners.durable();
        let lost = durable.missing_from(&self.state.clock);
        let durable = Clock::of(durable.dots().difference(&lost));
        self.state.owners.set_durable(&durable);
        self.state.owners.keep_incarnations_of(&before.state.owners);
    }

    /// Stages the checkpoint: the dots that have no entry in the event log. A stored checkpoint
    /// also shows that the vnode exists.
    pub fn checkpoint(&self, stage: &mut Stage<'_>) {
        self.state.log.checkpoint(stage);
    }

    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    pub(crate) fn state_mut(&mut self) -> &mut State {
        &mut self.state
    }

    pub(crate) fn rows(&self) -> &Rows {
        &self.state.rows
    }

    /// Returns the rows that the wanted events changed, as many as fit into a message.
    pub fn answer_pull(
        &self,
        pull: &Pull,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Pulled, SourceError> {
        self.donor().answer_pull(pull, limits, stage)
    }

    /// Returns the rows and events of a single key that the requester lacks. If the log search or
    /// the message reaches its limit, the answer sets `more`, and the next pull brings the rest.
    pub fn answer_pull_key(
        &self,
        pull: &PullKey,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Pulled, SourceError> {
        self.donor().answer_pull_key(pull, limits, stage)
    }

    /// Returns the requested page of a full sync.
    pub fn answer_sync(
        &self,
        sync: &Sync,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Page, SourceError> {
        self.donor().answer_sync(sync, limits, stage)
    }
}

#[cfg(test)]
mod tests;
