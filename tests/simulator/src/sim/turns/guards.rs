//! The conditions that the client gives the writes of documents and of `update`, and the withdrawal
//! of a refused write that another owner may have applied.
//!
//! A lone caller has no rival, so half of its guards are drawn at random. Such a guard may fail
//! now, and hold again when an abandoned attempt arrives. The model then shows whether a write that
//! was reported as not applied has taken effect.

use fastrand::Rng;

use super::Current;
use crate::sim::calls::CallEnd;
use wire::{
    FailureKind, Kind, Requirement, Response, Withdrawal, WithdrawalStep, WriteItem,
    fingerprint_in, hash_of_value,
};

/// The condition of a write, and the owners that may have applied the write.
#[derive(Debug, Default)]
pub(super) struct Guard {
    requirements: Vec<Requirement>,
    fingerprint: Option<u64>,
    withdrawal: Withdrawal,
    is_refused: bool,
}

impl Guard {
    /// Draws the condition of a write. `context` is that of the read before, or empty.
    pub(super) fn draw(kind: Kind, context: &[u8], random: &mut Rng) -> Self {
        let mut guard = Self::default();
        if random.u32(..if context.is_empty() { 5 } else { 2 }) > 0 {
            return guard;
        }
        let field = |kind: Kind| vec![kind.name().as_bytes().to_vec().into()];
        match (kind, random.u32(..6)) {
            (Kind::Value, _) | (Kind::Map, 0 | 1) => guard.fingerprint = fingerprint_in(context),
            (Kind::Map, 2) => guard.requirements.push(Requirement::Exists),
            (Kind::Map, 3) => {
                let allowed = random.i64(-1..=2)..=i64::MAX;
                (guard.requirements).push(Requirement::Counter(field(Kind::Counter), allowed));
            }
            (Kind::Map, _) => {
                let value = vec![b'x'; random.usize(..3)];
                let hash = random.bool().then(|| hash_of_value(&value));
                (guard.requirements).push(Requirement::Register(field(Kind::Register), hash));
            }
            _ => {}
        }
        guard
    }

    /// Returns the next step of the withdrawal, once an owner has refused the write.
    pub(super) fn step(&self) -> Option<WithdrawalStep> {
        self.is_refused.then(|| self.withdrawal.step())
    }

    /// Adds the condition to a write, or turns the write into its withdrawal.
    pub(super) fn apply(&self, item: &mut WriteItem) {
        if let Some(WithdrawalStep::Withdraw(_)) = self.step() {
            item.edits = vec![Withdrawal::edit()];
            item.context.clear();
        } else {
            item.requirements.clone_from(&self.requirements);
            item.only_if_current = self.fingerprint.is_some();
            item.fingerprint = self.fingerprint;
        }
    }
}

impl Current {
    /// Handles the end of a call. Returns true if the call was a withdrawal or was refused, so that
    /// its reply says nothing more about the write.
    pub(super) fn handle_guarded_call(&mut self, end: &CallEnd) -> bool {
        let guard = &mut self.guard;
        let failure = end.reply.as_ref().map(|reply| match &reply.response {
            Response::Failed(failure) => Some(failure.kind),
            _ => None,
        });
        match (guard.step(), failure) {
            (Some(WithdrawalStep::Withdraw(node)), Some(None)) => {
                guard.withdrawal.handle_withdrawn(node);
            }
            (Some(WithdrawalStep::Withdraw(node)), Some(Some(FailureKind::BadOperation))) => {
                guard.withdrawal.handle_used_id(node);
            }
            (Some(_), _) => return false,
            (None, _) => {
                guard.withdrawal.add_doubtful(&end.doubtful_nodes);
                let has_condition = guard.fingerprint.is_some() || !guard.requirements.is_empty();
                guard.is_refused = has_condition && failure == Some(Some(FailureKind::NotCurrent));
            }
        }
        guard.is_refused
    }
}
