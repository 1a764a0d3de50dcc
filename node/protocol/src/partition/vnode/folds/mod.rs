//! Folds the shares of a counter's ended actors into one, so that it does not grow with restarts.
//!
//! The first owner alone does so, with a **barrier** before each step (`node/repair/surveys.rs`):
//!
//! ```text
//!                 X      Y      F
//!                 +5     +2                     the shares of two ended actors
//!   announce      +5     +2     +7, cancelled   a share of its own, which counts nothing
//!   move          reset  reset  +7              one atomic batch
//!   remove                      +7              two barriers later
//! ```
//!
//! All of these are ordinary shares, so readers need no rule for them. The danger is a delete that
//! resets X and Y, and knows nothing of F. After the announcement's barrier there is none: a delete
//! has either arrived here, and then nothing moves, or it resets F too.
//!
//! F is named by a hash of the versions of X and Y, and of the running actors. So the vnode finds
//! its announcement again without any state, and only if nothing has changed. An announcement that
//! is not found again is an ended share like any other.
//!
//! A late increment of X still counts once after the move, because X's reset names what was moved.
//! Only the removal needs X to be gone for good: no node runs it, and none keeps a hint.
//!
//! A share waits while a record tells of a duplicate of one of its actor's events. Its reset would
//! otherwise be taken for a delete, which cancels the other application too.

mod steps;

use std::collections::BTreeSet;

use crate::base::keys::RowKey;
use crate::base::messages::{Holdings, KeyedRow};
use crate::mutants::mutant;
use crate::partition::vnode::{State, Vnode};
use crdt::dots::DotSet;
use crdt::kinds::counter::Share;
use crdt::{Actor, Row};
use ring::NodeId;
pub(crate) use steps::Folder;

/// The counters that a vnode is going to fold. Each is named by the key of a share of [`NOBODY`].
#[derive(Debug, Default)]
pub(super) struct Folds {
    /// Those that wait for the next barrier.
    waiting: BTreeSet<RowKey>,
    /// Those whose step after the last barrier is not taken yet.
    due: BTreeSet<RowKey>,
    last: Option<Barrier>,
    before_last: Option<Barrier>,
}

/// What a survey of all nodes has found. This vnode has all events that the owners had by then.
#[derive(Debug, Clone)]
pub(crate) struct Barrier {
    /// The events that this vnode had before the survey, and that every owner holds durably.
    pub(crate) settled: DotSet,
    /// The actors of the owners.
    pub(crate) running: BTreeSet<Actor>,
    /// Those with an event that was applied more than once.
    pub(crate) duplicated: BTreeSet<Actor>,
    /// The nodes that have answered, and those that can never be heard again.
    pub(crate) nodes: BTreeSet<NodeId>,
}

impl Barrier {
    /// Had the actor of a share ended? Of other nodes nothing is known.
    fn has_ended(&self, actor: Actor) -> bool {
        self.nodes.contains(&NodeId(actor.node)) && !self.running.contains(&actor)
    }

    /// Had the actor of a share ended, and did all owners have the share as it is now?
    fn is_at_rest(&self, actor: Actor, row: &Row) -> bool {
        mutant!(FoldedWithoutBarrier => return self.has_ended(actor));
        self.has_ended(actor)
            && !self.duplicated.contains(&actor)
            && row.versions().keys().all(|&dot| self.settled.contains(dot))
    }
}

impl State {
    /// Is it this vnode's job to fold?
    pub(super) fn folds_shares(&self) -> bool {
        self.counters.first_owner == Some(NodeId(self.actor.node))
    }

    /// Remembers the counters that these shares belong to, if they may need a step. Returns how
    /// many are new.
    pub(super) fn note_shares(&mut self, shares: &[KeyedRow]) -> usize {
        let mut new = 0;
        let counters = Vec::from_iter(shares.chunk_by(|a, b| a.key.head() == b.key.head()));
        for (at, shares) in counters.iter().enumerate() {
            // The sweep reads a few rows at a time, which may have cut the first and last counter.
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
        new
    }

    /// May one of these shares count nothing, or more than `allowed` be of ended actors?
    fn needs_step(&self, shares: &[KeyedRow], allowed: usize) -> bool {
        let last = self.rows.folds.last.as_ref();
        let mut ended = 0;
        for KeyedRow { key, row } in shares {
            let Some(actor) = key.actor().filter(|&actor| actor != self.actor) else {
                continue;
            };
            let is_known = last.is_none_or(|last| last.nodes.contains(&NodeId(actor.node)));
            let has_ended = last.is_none_or(|last| last.has_ended(actor));
            // An actor removes its share when that is reset, unless it ends first.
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
    /// Do counters wait for a barrier, now that all steps after the last one are taken?
    pub(crate) fn awaits_barrier(&self) -> bool {
        let folds = &self.state.rows.folds;
        self.state.folds_shares() && folds.due.is_empty() && !folds.waiting.is_empty()
    }

    /// May some counter take its next step?
    pub(crate) fn has_folds_due(&self) -> bool {
        !self.state.rows.folds.due.is_empty()
    }

    /// Lets the counters that have waited take their next step.
    pub(crate) fn pass_barrier(&mut self, barrier: Barrier) {
        let folds = &mut self.state.rows.folds;
        folds.before_last = folds.last.replace(barrier);
        folds.due.append(&mut folds.waiting);
    }

    /// Returns what the first owner has to know of this one. `None` while its rows may lack
    /// something that its clock has.
    pub(crate) fn holdings(&self) -> Option<Holdings> {
        self.may_be_compared().then(|| Holdings {
            incarnation: self.state.actor.nonce,
            clock: self.state.clock.clone(),
            durable: self.state.owners.durable().clone(),
            duplicates: self.state.records.duplicates.dots(),
        })
    }
}

const NOBODY: Actor = Actor { node: 0, nonce: 0 };

/// The most counters that a vnode remembers. The sweep finds the others again.
const MAX_COUNTERS: usize = 4_096;
