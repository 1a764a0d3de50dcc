//! Merges the shares of a counter's ended actors into a single share, so that restarts do not grow
//! the counter.
//!
//! Only the first owner folds, with a **barrier** before each step (`node/repair/surveys.rs`):
//!
//! ```text
//!                 X      Y      F
//!                 +5     +2                     the shares of two ended actors
//!   announce      +5     +2     +7, cancelled   a new share, which counts nothing yet
//!   move          reset  reset  +7              one atomic batch
//!   remove                      +7              two barriers later
//! ```
//!
//! X, Y and F are ordinary shares, so readers need no special rule. The danger is a delete that
//! resets X and Y, but does not know F. The barrier after the announcement rules that out: a delete
//! has either arrived here, and then nothing moves, or resets F too.
//!
//! F is named by a hash of the versions of X and Y, and of the running actors. So the vnode finds
//! its announcement again without any state, and only if nothing has changed. An announcement that
//! is not found again is an ended share like any other.
//!
//! A late increment of X still counts once after the move, because X's reset names the increments
//! that were moved. Only the removal needs X to be gone for good: no node runs X or keeps a hint
//! from X.
//!
//! A share is not folded while a record lists a duplicate of any event of its actor. The share's
//! reset would be mistaken for a delete, which cancels the other application too.
//!
//! # Limits
//!
//! - Nothing is folded while a node of the ring is down, the ring is changing, or a stand-in keeps
//!   hints for the partition.
//! - The shares of a node that has left the ring are never folded, because that node could still
//!   deliver an increment.
//! - A fold changes no value. But watchers may get an event, and a condition, or a removal with an
//!   older context, may fail with `NotCurrent`.
//! - If a restored copy of a data directory has increments that the cluster had lost, their share
//!   may count twice. Such a node should start with an empty disk instead.

mod steps;

use std::collections::BTreeSet;

use crate::base::keys::RowKey;
use crate::base::messages::{Holdings, KeyedRow};
use crate::mutants::mutant;
use crate::vnode::core::{State, Vnode};
use crdt::dots::DotSet;
use crdt::kinds::counter::Share;
use crdt::{Actor, Row};
use ring::NodeId;
pub(crate) use steps::Folder;

/// The counters that a vnode is going to fold. Each is named by the key of a share of [`NOBODY`].
#[derive(Debug, Default)]
pub(super) struct Folds {
    /// Counters that wait for the next barrier.
    waiting: BTreeSet<RowKey>,
    /// Counters that have passed the last barrier and may take their next step.
    due: BTreeSet<RowKey>,
    last: Option<Barrier>,
    before_last: Option<Barrier>,
}

/// The result of a survey of all nodes. This vnode has every event that the owners had when they
/// replied.
#[derive(Debug, Clone)]
pub(crate) struct Barrier {
    /// The events that this vnode had before the survey, and that every owner holds durably.
    pub(crate) settled: DotSet,
    /// The current actors of the owners, and those of their open intents.
    pub(crate) running: BTreeSet<Actor>,
    /// The actors with an event whose operation was applied more than once.
    pub(crate) duplicated: BTreeSet<Actor>,
    /// This node, the nodes that replied, and the nodes that were removed from the ring.
    pub(crate) nodes: BTreeSet<NodeId>,
}

impl Barrier {
    /// Returns true if `actor` is known to have ended. Actors of nodes outside `nodes` may still be
    /// running.
    fn has_ended(&self, actor: Actor) -> bool {
        self.nodes.contains(&NodeId(actor.node)) && !self.running.contains(&actor)
    }

    /// Returns true if a share is safe to fold: its actor has ended and has no duplicates, and
    /// every owner holds the current versions of `row` durably.
    fn is_at_rest(&self, actor: Actor, row: &Row) -> bool {
        mutant!(FoldedWithoutBarrier => return self.has_ended(actor));
        self.has_ended(actor)
            && !self.duplicated.contains(&actor)
            && row.versions().keys().all(|&dot| self.settled.contains(dot))
    }
}

impl State {
    /// Returns true on the first owner, which alone folds shares.
    pub(super) fn folds_shares(&self) -> bool {
        self.counters.first_owner == Some(NodeId(self.actor.node))
    }

    /// Queues the counters of `shares` that may need a fold step. Returns the number of newly
    /// queued counters.
    pub(super) fn note_shares(&mut self, shares: &[KeyedRow]) -> usize {
        let mut new = 0;
        let counters = Vec::from_iter(shares.chunk_by(|a, b| a.key.head() == b.key.head()));
        for (at, shares) in counters.iter().enumerate() {
            // A sweep step may have read only part of the first and the last counter, so a single
            // ended share is enough to queue these two.
            let is_cut = at == 0 || at + 1 == counters.len();
            let needs_step = self.needs_step(shares, usize::from(!is_cut));
            let Some(first) = shares.first().filter(|_| needs_step) else {
                continue;
            };
            let folds = &mut self.rows.folds;
            let counter = first.key.share_of(NOBODY);
            if folds.waiting.len() + folds.due.len() >= MAX_COUNTERS {
                self.rows.expiry.expect_more();
            } else if !folds.due.contains(&counter) {
                new += usize::from(folds.waiting.insert(counter));
            }
        }
        debug_assert!(
            self.rows.folds.waiting.len() + self.rows.folds.due.len() <= MAX_COUNTERS,
            "the queue of counters is bounded"
        );
        new
    }

    /// Returns true if some share may be removable, or more than `allowed` shares may belong to
    /// ended actors. Before the first barrier, every other actor is assumed to have ended.
    fn needs_step(&self, shares: &[KeyedRow], allowed: usize) -> bool {
        let last = self.rows.folds.last.as_ref();
        let mut ended = 0;
        for KeyedRow { key, row } in shares {
            let Some(actor) = key.actor().filter(|&actor| !self.is_own(actor)) else {
                continue;
            };
            let is_known = last.is_none_or(|last| last.nodes.contains(&NodeId(actor.node)));
            let has_ended = last.is_none_or(|last| last.has_ended(actor));
            // An actor removes its own share after a reset, but may end before doing so.
            let is_spent = |share: Share| share.is_reset() || (has_ended && share.is_void());
            if is_known && Share::of(row).is_ok_and(is_spent) {
                return true;
            }
            ended += usize::from(has_ended);
        }
        ended > allowed
    }
}

impl Vnode {
    /// Returns true if a new barrier is needed: counters are waiting, and no step is due.
    pub(crate) fn awaits_barrier(&self) -> bool {
        let folds = &self.state.rows.folds;
        self.state.folds_shares() && folds.due.is_empty() && !folds.waiting.is_empty()
    }

    /// Returns true if some counter may take its next fold step.
    pub(crate) fn has_folds_due(&self) -> bool {
        !self.state.rows.folds.due.is_empty()
    }

    /// Lets the counters that have waited take their next step.
    pub(crate) fn pass_barrier(&mut self, barrier: Barrier) {
        let folds = &mut self.state.rows.folds;
        folds.before_last = folds.last.replace(barrier);
        folds.due.append(&mut folds.waiting);
    }

    /// Returns this vnode's reply to the first owner's survey. `None` while the rows may not match
    /// the clock.
    pub(crate) fn holdings(&self) -> Option<Holdings> {
        self.may_be_compared().then(|| Holdings {
            incarnation: self.state.actor.nonce,
            clock: self.state.clock.clone(),
            durable: self.state.owners.durable().clone(),
            duplicates: self.state.records.duplicates.dots(),
            intent_actors: (self.state.actors_of_intents().into_iter())
                .map(|actor| (actor.node, actor.nonce))
                .collect(),
        })
    }
}

const NOBODY: Actor = Actor { node: 0, nonce: 0 };

/// The most counters that a vnode remembers. The sweep finds the others again.
const MAX_COUNTERS: usize = 4_096;
