//! The conditions that the client gives the writes of documents and of `update`.
//!
//! A lone caller has no rival, so half of its guards are drawn at random. Such a guard may fail
//! now, and hold again when an abandoned attempt arrives. The model then shows whether a write that
//! was reported as not applied has taken effect.

use fastrand::Rng;

use crate::sim::calls::CallEnd;
use wire::{FailureKind, Kind, Requirement, Response, WriteItem, fingerprint_in, hash_of_value};

/// The condition of a write.
#[derive(Debug, Default)]
pub(super) struct Guard {
    requirements: Vec<Requirement>,
    fingerprint: Option<u64>,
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

    /// Adds the condition to a write.
    pub(super) fn apply(&self, item: &mut WriteItem) {
        item.requirements.clone_from(&self.requirements);
        item.only_if_current = self.fingerprint.is_some();
        item.fingerprint = self.fingerprint;
    }

    /// Returns true if a call has ended because this condition did not hold.
    pub(super) fn has_failed(&self, end: &CallEnd) -> bool {
        let response = end.reply.as_ref().map(|reply| &reply.response);
        (self.fingerprint.is_some() || !self.requirements.is_empty())
            && matches!(response, Some(Response::Failed(it)) if it.kind == FailureKind::NotCurrent)
    }
}
