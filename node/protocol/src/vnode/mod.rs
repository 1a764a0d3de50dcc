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
//! This folder is about the partition itself. How it is filled from other owners is in `transfer`,
//! how it is compared with them in `anti_entropy`.

mod absorb;
mod bounded_counters;
mod change;
pub mod clears;
pub(super) mod clocks;
mod command;
pub(super) mod event_log;
mod expiry;
mod limits;
mod operations;
pub(super) mod plan;
mod read;
mod receive;
mod recover;
pub(super) mod rows;
mod trim;
mod write;

pub(crate) use crate::anti_entropy::comparison::fingerprint_of_nothing;
pub use crate::anti_entropy::owners::{Owners, PeerView};
use crate::counters::rights::BoundedCounters;
use crate::retries::Records;
use crate::storage::Stage;
pub use crate::transfer::catch_up::mark_all_catching_up;
use crate::transfer::full_sync::FullSync;
use crate::transfer::missing_causes::MissingCauses;
use crate::transfer::ring_change::Filling;
pub use command::{Action, Command, FieldEdit, PartUpdate, Rejected, Sending, Target, Written};
use crdt::{Actor, Clock};
use event_log::EventLog;
pub use limits::Limits;
pub use read::{Selected, read_rows, select};
pub(crate) use recover::Remains;
pub use recover::VnodeSetup;
use ring::VnodeId;
use rows::Rows;
pub use trim::Trimmed;

/// The replica of one partition on this node.
#[derive(Debug)]
pub struct Vnode {
    pub(super) id: VnodeId,
    /// The name under which it makes events, drawn anew at each start.
    pub(super) actor: Actor,
    /// The events that the rows reflect.
    pub(super) clock: Clock,
    pub(super) rows: Rows,
    pub(super) log: EventLog,
    /// What is known of the clocks of the other owners.
    pub(super) owners: Owners,
    pub(super) full_sync: FullSync,
    /// What it has heard since this node was given the partition. `None` before and afterwards.
    pub(super) filling: Option<Filling>,
    /// Events that are not here although the rows may show their effects.
    pub(super) missing_causes: MissingCauses,
    /// The records of operations, by which each counts once.
    records: Records,
    /// Who may spend from bounded counters, and when.
    pub(super) counters: BoundedCounters,
}

impl Vnode {
    /// The partition, and how many replicas it has.
    #[must_use]
    pub fn id(&self) -> VnodeId {
        self.id
    }

    /// The actor under which it makes events.
    #[must_use]
    pub fn actor(&self) -> Actor {
        self.actor
    }

    /// The events that it has seen.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// What is known of the clocks of the other owners.
    #[must_use]
    pub fn owners(&self) -> &Owners {
        &self.owners
    }

    /// Handles the beginning of a sync that covers all batches so far.
    pub(crate) fn begin_disk_sync(&mut self) {
        self.owners.begin_sync(&self.clock);
    }

    /// Handles the end of this sync: those batches survive power loss.
    pub(crate) fn end_disk_sync(&mut self) {
        self.owners.end_sync();
    }

    /// Handles a sync of the disk: all batches so far survive power loss.
    pub fn handle_synced(&mut self) {
        self.owners.set_durable(&self.clock);
    }

    /// Handles a restart of the vnode within one process. What `before` had not synced to the disk
    /// is not synced now either.
    pub(crate) fn handle_restart(&mut self, before: &Self) {
        let durable = before.owners.durable();
        let lost = durable.missing_from(&self.clock);
        let durable = Clock::of(durable.dots().difference(&lost));
        self.owners.set_durable(&durable);
        self.keep_incarnations_of(before);
    }

    /// Writes the dots that have no entry in the event log. For a new vnode this says that it
    /// exists.
    pub fn checkpoint(&self, stage: &mut Stage<'_>) {
        self.log.checkpoint(stage);
    }
}

#[cfg(test)]
mod tests;
