//! Syncs of the disk, and the acknowledgements that wait for them.
//!
//! ```text
//!   batches   1 | 2 | 3 | 4 | 5 | 6 | 7
//!   syncs       └── of 1 ──┘└─ of 2 to 4 ─┘
//!   acks                   1              2 3 4
//! ```
//!
//! One sync runs at a time, in the background, and covers the batches that were written before it
//! began. So a slow disk delays only the acknowledgements of its own node. If none waits, a sync
//! runs about once a second.

use std::time::Duration;

use crate::base::messages::{PeerReply, Refusal};
use crate::base::storage::WriteBatch;
use crate::mutants::mutant;
use crate::node::batch::{Ack, Batch, Output};
use crate::node::vnode_manager::VnodeManager;
use crate::vnode::core::Vnode;
use common::time::Time;
use crdt::Actor;
use ring::VnodeId;
use wire::Durability;

/// The schedule of syncs.
#[derive(Debug, Default)]
pub(super) struct Syncs {
    is_needed: bool,
    /// When the last background sync began, or the last synced batch was committed.
    last: Time,
    background: Background,
    /// The acknowledgements that the running sync covers.
    covered: Vec<WaitingAck>,
    /// The acknowledgements that need the next sync.
    uncovered: Vec<WaitingAck>,
}

/// The sync that continues while further batches are written.
#[derive(Debug, Default, PartialEq, Eq)]
enum Background {
    #[default]
    None,
    /// The sync begins once the current batch is written.
    Begins,
    UnderWay,
}

#[derive(Debug)]
struct WaitingAck {
    ack: Ack,
    vnode: VnodeId,
    /// The vnode's actor when it had the events; `None` at a stand-in.
    actor: Option<Actor>,
}

impl Syncs {
    pub(super) fn handle_changes(&mut self, changes: &WriteBatch) {
        self.is_needed |= !changes.is_empty();
    }

    fn handle_synced(&mut self, now: Time) {
        self.is_needed = false;
        self.last = now;
    }

    /// Notes that the current batch begins a sync in the background.
    pub(super) fn begin(&mut self, now: Time) {
        debug_assert!(self.may_begin(), "background syncs do not overlap");
        self.handle_synced(now);
        self.background = Background::Begins;
    }

    fn end(&mut self, is_done: bool) {
        self.is_needed |= !is_done;
        self.background = Background::None;
    }

    fn may_begin(&self) -> bool {
        self.background == Background::None
    }

    /// Returns when to begin the next sync. `None` while a sync is running, or if there are no
    /// unsynced writes and no sync is awaited.
    pub(super) fn next(&self, every: Duration, is_awaited: bool) -> Option<Time> {
        (self.may_begin() && (self.is_needed || is_awaited)).then(|| self.last.after(every))
    }
}

impl VnodeManager {
    /// Notes that the batch is written and its barrier raised.
    pub fn handle_committed(&mut self, now: Time, barrier: Durability) {
        self.pending.clear();
        self.pace.end_batch(now);
        if barrier == Durability::Synced {
            self.syncs.handle_synced(now);
            self.visit_unsynced(Vnode::handle_synced);
            self.strong.handle_sync();
            self.ring_work.begin_sync();
            self.ring_work.end_sync(true);
        }
        if self.syncs.background == Background::Begins {
            self.cover_batches();
        }
    }

    /// Handles the end of a background sync, and returns the acknowledgements that waited for it.
    /// `is_done` is true if all writes from before the sync are on disk; otherwise all waiting
    /// requests are refused. Call [`Self::poll_sync`] next.
    pub fn handle_sync(&mut self, is_done: bool) -> Vec<Output> {
        self.syncs.end(is_done);
        self.ring_work.end_sync(is_done);
        self.strong.handle_sync();
        mutant!(FailedSyncAcknowledged => if !is_done { return self.release_covered() });
        if !is_done {
            return self.refuse_acks(Refusal::Storage);
        }
        if self.visit_unsynced(Vnode::end_disk_sync) {
            self.repeat_for_restarted_vnodes();
        }
        mutant!(LaterBatchesAcknowledged => self.syncs.covered.append(&mut self.syncs.uncovered));
        self.release_covered()
    }

    /// Returns true if the driver has to begin a sync now, between two batches, because requests
    /// came during the last sync. [`Self::handle_sync`] ends it.
    pub fn poll_sync(&mut self, now: Time) -> bool {
        let begins = self.syncs.may_begin() && !self.syncs.uncovered.is_empty();
        if begins {
            self.syncs.begin(now);
            self.cover_batches();
        }
        begins
    }

    /// Keeps the acknowledgements of a batch, and asks for a sync if anything waits for one.
    pub(super) fn await_sync(&mut self, batch: &mut Batch<'_>) {
        let waiting = batch.acks.drain(..).map(|(vnode, ack)| WaitingAck {
            ack,
            vnode,
            actor: self.vnodes.get(&vnode).map(Vnode::actor),
        });
        self.syncs.uncovered.extend(waiting);
        let is_awaited = self.strong.awaits_sync() || !self.syncs.uncovered.is_empty();
        batch.sync |= is_awaited && self.syncs.may_begin();
    }

    /// Handles a batch that will not be written. Returns the refusals of all requests that wait for
    /// a sync, because the store may have lost their events too.
    pub(super) fn give_up_syncs(&mut self, refusal: Refusal) -> Vec<Output> {
        if self.syncs.background == Background::Begins {
            self.syncs.end(false);
        }
        self.refuse_acks(refusal)
    }

    /// Asks for another sync if a vnode has restarted during the last one, and so does not know
    /// what that sync covered. Without a further write, its events would never count as durable.
    fn repeat_for_restarted_vnodes(&mut self) {
        mutant!(RestartedVnodeStaysUnsynced => return);
        self.syncs.is_needed = true;
    }

    /// Notes that a sync of all batches so far is under way.
    fn cover_batches(&mut self) {
        self.syncs.background = Background::UnderWay;
        self.syncs.covered.append(&mut self.syncs.uncovered);
        self.visit_unsynced(Vnode::begin_disk_sync);
        self.ring_work.begin_sync();
    }

    /// Visits the vnodes and hint stores that may have unsynced writes. Returns whether a vnode
    /// still has some.
    fn visit_unsynced(&mut self, visit: fn(&mut Vnode)) -> bool {
        self.hints.vnodes_mut().for_each(visit);
        self.vnodes.visit_unsynced(visit)
    }

    fn release_covered(&mut self) -> Vec<Output> {
        let covered = std::mem::take(&mut self.syncs.covered);
        let outputs = covered.into_iter().filter_map(|waiting| {
            // During the sync, the vnode may have been given up or found damaged.
            let result = match (waiting.actor, self.vnodes.get(&waiting.vnode)) {
                (Some(_), None) => Err(self.vnodes.refusal(waiting.vnode)),
                (Some(actor), Some(vnode)) if vnode.actor() != actor => Err(Refusal::Storage),
                (Some(_), Some(_)) | (None, _) => Ok(()),
            };
            self.end_wait(waiting, result)
        });
        outputs.collect()
    }

    fn refuse_acks(&mut self, refusal: Refusal) -> Vec<Output> {
        let mut all = std::mem::take(&mut self.syncs.covered);
        all.append(&mut self.syncs.uncovered);
        let all = all.into_iter();
        all.filter_map(|waiting| self.end_wait(waiting, Err(refusal)))
            .collect()
    }

    fn end_wait(&mut self, waiting: WaitingAck, result: Result<(), Refusal>) -> Option<Output> {
        match waiting.ack {
            Ack::Write(ticket) => Some(Output::Synced { ticket, result }),
            Ack::Read(ticket, rows) => {
                let result = result.map(|()| *rows);
                Some(Output::RowsRead { ticket, result })
            }
            Ack::Answer(to, call, reply) => {
                let reply = result.map_or_else(PeerReply::Refused, |()| *reply);
                Some(Output::Answer { to, call, reply })
            }
            Ack::Relay(to, call) => {
                let actor = waiting.actor.filter(|_| result.is_ok());
                let stored_by = actor.map(|actor| (waiting.vnode, actor));
                let forwarded = &mut self.peers.forwarded;
                forwarded.handle_sync((to, call), stored_by, &self.vnodes)
            }
            Ack::Pledge(number) => {
                self.intents
                    .handle_sync(waiting.vnode, number, result.is_ok());
                None
            }
            Ack::Pages => {
                self.watches.handle_sync();
                None
            }
            Ack::Rights => {
                self.rights_queue.handle_sync(waiting.vnode);
                None
            }
        }
    }
}
