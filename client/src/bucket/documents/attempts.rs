//! What is known about the failed attempts of a save. All resent copies of the save share it.

use std::sync::{Arc, Mutex};

use crate::error::{Error, ErrorKind};
use crate::lock::lock;
use wire::{Outcome, Withdrawal};

/// The attempts of one save.
#[derive(Clone, Default)]
pub(super) struct Attempts(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    /// The calls that have not said which nodes may apply them: they are running, were dropped, or
    /// have succeeded.
    unaccounted: u32,
    withdrawal: Withdrawal,
    /// The refusal that began the withdrawal. From then on, the save goes to no further owner.
    refusal: Option<Error>,
}

impl Attempts {
    /// Records that a call begins. If the save is being withdrawn, no call may begin, and this
    /// returns the [withdrawal](Self::withdrawal) instead.
    pub(super) fn begin_call(&self) -> Option<(Error, Withdrawal)> {
        let mut known = lock(&self.0);
        known.unaccounted += u32::from(known.refusal.is_none());
        Some((known.refusal.clone()?, known.withdrawal.clone()))
    }

    /// Records the failure of a call. A refusal with an unknown outcome begins the withdrawal, if
    /// all owners in doubt are known.
    pub(super) fn handle_failure(&self, error: &Error) {
        let Some(nodes) = error.doubtful_nodes() else {
            return;
        };
        let mut known = lock(&self.0);
        known.withdrawal.add_doubtful(nodes);
        known.unaccounted -= 1;
        let is_in_doubt = error.outcome() != Outcome::NotApplied;
        if error.kind() == ErrorKind::NotCurrent && is_in_doubt && known.unaccounted == 0 {
            known.refusal = Some(error.clone());
        }
    }

    /// Returns the refusal and the withdrawal, once that has begun.
    pub(super) fn withdrawal(&self) -> Option<(Error, Withdrawal)> {
        let known = lock(&self.0);
        Some((known.refusal.clone()?, known.withdrawal.clone()))
    }
}
