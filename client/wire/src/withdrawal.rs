//! Finds out whether a write was applied, after one owner has refused it and another has left an
//! attempt unanswered.
//!
//! A second refusal would prove nothing: the first attempt may still wait in a socket, and meet its
//! condition later. So each owner in doubt gets a *withdrawal*, which is a write that changes
//! nothing, under the same operation id. An owner keeps the record of whichever arrives first, and
//! refuses the other.
//!
//! ```text
//!   Withdraw(owner) ── accepted ──> the next owner ── none is left ──> NotApplied
//!          └── the id is in use ──> Confirm(owner): the write again, for its acknowledgements
//! ```
//!
//! The outcome stays unknown if an owner in doubt has left the ring, or if a resend was cancelled.
//! It also does for a write with an idempotency key, which another process may have sent too.

use crate::{Edit, Kind, Mutation};
use ring::{NodeId, mutant};

/// The owners that may have applied a write to a map, or may still apply it.
#[derive(Debug, Clone, Default)]
pub struct Withdrawal {
    doubtful: Vec<NodeId>,
    /// The owner that knows the operation id already.
    holder: Option<NodeId>,
}

/// What the driver of a [`Withdrawal`] does next. Each request goes to the named owner alone, with
/// the write's operation id and age.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WithdrawalStep {
    /// Send [`Withdrawal::edit`], without a context or a condition.
    Withdraw(NodeId),
    /// Send the write itself. Its answer is the result.
    Confirm(NodeId),
    /// The write was not applied, and never will be.
    NotApplied,
}

impl Withdrawal {
    /// Adds the [doubtful nodes](crate::call::Call::doubtful_nodes) of a failed call.
    pub fn add_doubtful(&mut self, nodes: &[NodeId]) {
        self.doubtful.extend(nodes);
        self.doubtful.sort_unstable();
        self.doubtful.dedup();
    }

    /// Returns the next step. After any failure but a used id, the step stays the same.
    #[must_use]
    pub fn step(&self) -> WithdrawalStep {
        mutant!(RefusalBelieved => return WithdrawalStep::NotApplied);
        match (self.holder, self.doubtful.first()) {
            (Some(holder), _) => WithdrawalStep::Confirm(holder),
            (None, Some(&node)) => WithdrawalStep::Withdraw(node),
            (None, None) => WithdrawalStep::NotApplied,
        }
    }

    /// Records that an owner has accepted the withdrawal.
    pub fn handle_withdrawn(&mut self, node: NodeId) {
        self.doubtful.retain(|&other| other != node);
    }

    /// Records that an owner has refused the withdrawal as a
    /// [`BadOperation`](crate::FailureKind::BadOperation).
    pub fn handle_used_id(&mut self, node: NodeId) {
        self.holder = Some(node);
    }

    /// Returns the only edit of a withdrawal.
    #[must_use]
    pub fn edit() -> Edit {
        no_change(b"withdrawn")
    }
}

/// Returns an edit of a map that deletes a field that cannot exist. `label` tells such edits apart.
#[must_use]
pub fn no_change(label: &[u8]) -> Edit {
    Edit {
        path: vec![[NOT_UTF8, label].concat().into()],
        kind: Kind::Map,
        mutation: Mutation::Delete,
    }
}

const NOT_UTF8: &[u8] = b"\xff\xfe";
