//! What is known about the failed attempts of a save. All resent copies of the save share it.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::error::{Error, ErrorKind};
use crate::lock::lock;
use wire::{Outcome, Withdrawal};

/// The attempts of one save.
#[derive(Clone, Default)]
pub(super) struct Attempts(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    /// Whether the program has named the operation. Other processes may then have sent attempts
    /// too, so this one cannot withdraw them all. `None` before the first call.
    is_named: Option<bool>,
    /// When the first call began that may have been applied.
    first_try: Option<Duration>,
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
    pub(super) fn begin_call(&self, has_id: bool) -> Option<(Error, Withdrawal)> {
        let mut known = lock(&self.0);
        known.is_named.get_or_insert(has_id);
        known.unaccounted += u32::from(known.refusal.is_none());
        Some((known.refusal.clone()?, known.withdrawal.clone()))
    }

    /// Records the failure of the call that began at `began`, and returns its error with the
    /// outcome of all calls. A refusal with an unknown outcome begins the withdrawal, if all owners
    /// in doubt are known.
    pub(super) fn handle_failure(&self, mut error: Error, began: Duration) -> Error {
        let mut known = lock(&self.0);
        if let Some(nodes) = error.doubtful_nodes() {
            known.withdrawal.add_doubtful(nodes);
            known.unaccounted -= 1;
        }
        match (error.outcome(), known.first_try) {
            (Outcome::NotApplied, None) => return error,
            // This call was never sent, which says nothing about the earlier one.
            (Outcome::NotApplied, Some(_)) => {
                error = error.with(|details| details.outcome = Outcome::MaybeApplied);
            }
            (_, first_try) => known.first_try = first_try.or(Some(began)),
        }
        let knows_all = known.unaccounted == 0 && known.is_named == Some(false);
        if error.kind() == ErrorKind::NotCurrent && knows_all {
            known.refusal = Some(error.clone());
        }
        error
    }

    pub(super) fn first_try(&self) -> Option<Duration> {
        lock(&self.0).first_try
    }

    /// Returns the refusal and the withdrawal, once that has begun.
    pub(super) fn withdrawal(&self) -> Option<(Error, Withdrawal)> {
        let known = lock(&self.0);
        Some((known.refusal.clone()?, known.withdrawal.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::{Attempts, Duration, Error, ErrorKind, Outcome};
    use ring::NodeId;
    use wire::WithdrawalStep;

    /// Makes a call that fails, with an unanswered attempt at each of these nodes.
    fn fail(attempts: &Attempts, has_id: bool, kind: ErrorKind, doubtful: &[NodeId]) -> Outcome {
        assert!(attempts.begin_call(has_id).is_none());
        let error = Error::local(kind, "failed").with_doubtful_nodes(doubtful);
        let error = error.with(|details| {
            if !doubtful.is_empty() {
                details.outcome = Outcome::MaybeApplied;
            }
        });
        attempts.handle_failure(error, Duration::ZERO).outcome()
    }

    #[test]
    fn a_resend_stays_in_doubt_until_the_owner_of_an_earlier_call_has_answered() {
        let attempts = Attempts::default();
        fail(&attempts, false, ErrorKind::Timeout, &[NodeId(1)]);
        let unsent = fail(&attempts, true, ErrorKind::Overloaded, &[]);
        assert_eq!(unsent, Outcome::MaybeApplied);
        fail(&attempts, true, ErrorKind::NotCurrent, &[]);
        let (_, withdrawal) = attempts.begin_call(true).unwrap();
        assert_eq!(withdrawal.step(), WithdrawalStep::Withdraw(NodeId(1)));
    }

    #[test]
    fn a_save_with_attempts_at_unknown_nodes_is_not_withdrawn() {
        let (named, dropped) = (Attempts::default(), Attempts::default());
        dropped.begin_call(false);
        for attempts in [named, dropped] {
            fail(&attempts, true, ErrorKind::NotCurrent, &[NodeId(1)]);
            assert!(attempts.withdrawal().is_none());
        }
    }
}
