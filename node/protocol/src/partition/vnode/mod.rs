//! A vnode: the replica of one partition on this node.
//!
//! ```text
//!   clock   the events that the rows reflect
//!   rows    what readers see
//!   log     the events among them that another owner may still have to pull
//! ```
//!
//! A vnode handles its inputs one after the other. It reads and writes through a [`Stage`], and it
//! returns what must be sent. It has no other effects, so the committer, the simulator and the
//! tests drive it alike. If a batch cannot be written, the vnode is dropped and recovered from the
//! store under a new actor.
//!
//! Invariants: I1 and I2 of [`crdt`]; an actor's own dots have no gaps; one dot names one row;
//! rows, event log, records and checkpoint change in one batch.
//!
//! Only this folder sees the fields of a vnode. Every event changes its `State`. A feature with
//! more to do has a type of its own, which borrows that and what else it needs (`handlers.rs`).
//! Its background work is one table (`housekeeping.rs`). When a vnode talks to whom is decided in
//! `repair`.

mod absorb;
mod archives;
mod bounded_counters;
mod cap;
pub mod clears;
mod comparison;
mod conditions;
mod donor;
mod dropped;
mod event_log;
mod expiry;
mod folds;
mod full_sync;
mod handlers;
mod housekeeping;
mod journals;
mod key_sizes;
mod limits;
mod operations;
mod outlasting;
mod plan;
mod poll;
mod read;
mod receive;
mod recover;
mod rows;
mod state;
mod strong;
mod summary;
mod trim;
mod windows;
mod write;
#[cfg(feature = "mutants")]
pub(crate) mod wrong;

pub use crate::base::command::{
    Action, Command, FieldEdit, Heard, PartUpdate, Rejected, Sending, Target, Written,
};
pub use crate::base::command::{Fingerprint, Requirement, TargetExpiry};
use crate::base::messages::{Page, Pull, PullKey, Pulled, Sync};
use crate::base::proposals::Voting;
use crate::base::storage::{SourceError, Stage};
use crate::partition::owners::Filling;
pub use crate::partition::owners::{Owners, PeerView, mark_all_catching_up, mark_all_restored};
use crate::partition::transfer::{FullSync, MissingCauses};
use cap::Cuts;
pub(crate) use comparison::{fingerprint_of_nothing, hash};
pub use conditions::{Conditions, Policies};
use crdt::{Actor, Clock};
pub(crate) use folds::Barrier;
pub(crate) use housekeeping::Round;
pub use limits::Limits;
pub use read::{Selected, read_rows, select};
pub(crate) use recover::Remains;
pub use recover::VnodeSetup;
use ring::VnodeId;
use rows::Rows;
pub(crate) use state::State;
pub use strong::forget_votes;
use summary::Summarised;
pub use trim::Trimmed;
pub(crate) use windows::Absence;

/// The replica of one partition on this node.
#[derive(Debug)]
pub struct Vnode {
    state: State,
    cuts: Cuts,
    summarised: Summarised,
    full_sync: FullSync,
    /// What it has heard since this node was given the partition. `None` before and afterwards.
    filling: Option<Filling>,
    /// Events that are not here although the rows may show their effects.
    missing_causes: MissingCauses,
    /// Whether it votes on strong keys, as far as that was looked up.
    voting: Voting,
    /// It has heard all other owners, and too few of them remember their votes.
    lacks_voters: bool,
}

impl Vnode {
    /// The partition, and how many replicas it has.
    #[must_use]
    pub fn id(&self) -> VnodeId {
        self.state.id
    }

    /// The actor under which it makes events.
    #[must_use]
    pub fn actor(&self) -> Actor {
        self.state.actor
    }

    /// The events that it has seen.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.state.clock
    }

    /// What is known of the clocks of the other owners.
    #[must_use]
    pub fn owners(&self) -> &Owners {
        &self.state.owners
    }

    /// Handles the beginning of a sync that covers all batches so far.
    pub(crate) fn begin_disk_sync(&mut self) {
        self.state.owners.begin_sync(&self.state.clock);
    }

    /// Handles the end of this sync: those batches survive power loss.
    pub(crate) fn end_disk_sync(&mut self) {
        self.state.owners.end_sync();
    }

    /// Handles a sync of the disk: all batches so far survive power loss.
    pub fn handle_synced(&mut self) {
        self.state.owners.set_durable(&self.state.clock);
    }

    /// Handles a restart of the vnode within one process. What `before` had not synced to the disk
    /// is not synced now either.
    pub(crate) fn handle_restart(&mut self, before: &Self) {
        let durable = before.state.owners.durable();
        let lost = durable.missing_from(&self.state.clock);
        let durable = Clock::of(durable.dots().difference(&lost));
        self.state.owners.set_durable(&durable);
        self.state.owners.keep_incarnations_of(&before.state.owners);
    }

    /// Writes the dots that have no entry in the event log. For a new vnode this says that it
    /// exists.
    pub fn checkpoint(&self, stage: &mut Stage<'_>) {
        self.state.log.checkpoint(stage);
    }

    pub(crate) fn state(&self) -> &State {
        &self.state
    }

    pub(crate) fn state_mut(&mut self) -> &mut State {
        &mut self.state
    }

    /// Its rows.
    pub(crate) fn rows(&self) -> &Rows {
        &self.state.rows
    }

    /// Returns the rows that the wanted events changed, as many as fit into a message.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn answer_pull(
        &self,
        pull: &Pull,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Pulled, SourceError> {
        self.donor().answer_pull(pull, limits, stage)
    }

    /// Returns what the asker lacks of one key. The search is bounded, and the answer says if it
    /// ended early. The next pull brings what it did not reach.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn answer_pull_key(
        &self,
        pull: &PullKey,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Pulled, SourceError> {
        self.donor().answer_pull_key(pull, limits, stage)
    }

    /// Returns a page of this vnode for another owner.
    ///
    /// # Errors
    /// When the store cannot be read.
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
