//! The part of a write that concerns one document: its edits and its conditions.

use std::sync::Arc;

use super::mapping::{
    Difference, Fields, Mismatch, Reader, Rules, check_size, never_met, replacement,
};
use super::warnings;
use crate::answers::{Found, MapState};
use crate::context::Context;
use crate::error::Error;
use crate::key_target::KeyTarget;
use crate::operations::{Condition, Draft};
use wire::{Edit, FailureCode, Key, Kind, MAX_REQUIREMENTS, Mutation, Requirement, no_change};

#[derive(Clone)]
pub(super) struct Change {
    pub(super) key: Key,
    pub(super) edits: Vec<Edit>,
    /// `None` for a creation, an addition or a blind deletion.
    context: Option<Context>,
    pub(super) requirements: Vec<Requirement>,
    /// The source of the edits, in case their defaults do not fit into one write.
    difference: Option<Arc<Difference>>,
    is_conditional: bool,
}

impl Change {
    /// Returns the change of a document that was read.
    pub(super) fn new(key: &Key, edits: Vec<Edit>, context: &Context) -> Self {
        Self {
            context: Some(context.clone()),
            ..Self::blind(key, edits)
        }
    }

    /// Returns the change with these edits of a difference.
    pub(super) fn of_difference(
        key: &Key,
        edits: Vec<Edit>,
        difference: Arc<Difference>,
        context: &Context,
    ) -> Self {
        Self {
            difference: Some(difference),
            ..Self::new(key, edits, context)
        }
    }

    /// Returns a change whose condition no document meets.
    pub(super) fn impossible(key: &Key, context: &Context) -> Self {
        let mut change = Self::new(key, vec![no_change(b"impossible")], context);
        change.require([never_met()]);
        change
    }

    pub(super) fn blind(key: &Key, edits: Vec<Edit>) -> Self {
        Self {
            key: key.clone(),
            edits,
            context: None,
            requirements: Vec::new(),
            difference: None,
            is_conditional: false,
        }
    }

    pub(super) fn of_creation(
        target: &KeyTarget,
        wanted: Result<Fields, Mismatch>,
        read: Reader,
    ) -> Result<Self, Error> {
        let nothing = MapState::default();
        let edits = wanted.and_then(|wanted| match replacement(&nothing, &wanted, read)? {
            edits if edits.is_empty() => Err(Mismatch::new(NOTHING_TO_STORE)),
            edits => Ok(edits),
        });
        let edits = edits.map_err(|mismatch| mismatch.into_error(target, "saved"))?;
        check_size(target, &nothing, &edits)?;
        Ok(Self::blind(&target.key, edits).only_if_unchanged())
    }

    pub(super) fn of_replacement(
        target: &KeyTarget,
        stored: &Found<MapState>,
        wanted: &Fields,
        read: Reader,
    ) -> Result<Self, Error> {
        let edits = replacement(stored.value(), wanted, read)
            .map_err(|mismatch| mismatch.into_error(target, "saved"))?;
        check_size(target, stored.value(), &edits)?;
        Ok(Self::new(&target.key, edits, stored.context()).only_if_unchanged())
    }

    pub(super) fn of_deletion(key: &Key, context: Option<&Context>) -> Self {
        let edit = Edit {
            path: Vec::new(),
            kind: Kind::Map,
            mutation: Mutation::Delete,
        };
        Self {
            context: context.cloned(),
            ..Self::blind(key, vec![edit])
        }
    }

    pub(super) fn only_if_unchanged(mut self) -> Self {
        self.is_conditional = true;
        self.requirements.clear();
        self
    }

    /// Adds guards. The condition on the whole document implies them all, and takes their place if
    /// they are too many.
    pub(super) fn require(&mut self, guards: impl IntoIterator<Item = Requirement>) {
        self.requirements.extend(guards);
        self.is_conditional |= self.requirements.len() > MAX_REQUIREMENTS;
        if self.is_conditional {
            self.requirements.clear();
        }
    }

    /// Returns whether a concurrent change of a field can fail this change.
    fn is_guarded(&self) -> bool {
        let is_guard = |requirement: &Requirement| {
            !matches!(requirement, Requirement::Exists | Requirement::Present(_))
        };
        self.is_conditional || self.requirements.iter().any(is_guard)
    }

    pub(super) fn is_creation(&self) -> bool {
        self.is_conditional && self.context.is_none()
    }

    /// Leaves out the defaults that 0.4.0 did not store. Returns whether there were any.
    pub(super) fn drop_defaults(&mut self) -> bool {
        let difference = self.difference.as_ref();
        let fewer = difference.and_then(|it| it.with_fewer_defaults(&self.edits));
        fewer.map(|fewer| self.edits = fewer).is_some()
    }

    /// Replaces the requirements that nodes of 0.7.0 do not know. Returns whether there were any.
    pub(super) fn suit_older_node(&mut self) -> bool {
        let count = self.requirements.len();
        if (self.requirements.iter()).any(|it| matches!(it, Requirement::AsRead(_))) {
            *self = self.clone().only_if_unchanged();
        }
        (self.requirements).retain(|it| *it != Requirement::SeenRegister);
        self.requirements.len() < count
    }

    /// `expiry` sets the time to live of a document that stays.
    pub(super) fn to_draft(&self, expiry: Option<&Edit>) -> Draft {
        let mut edits = self.edits.clone();
        if edits.is_empty() {
            // Conditions and expiry need a write, even if nothing changes.
            edits.push(no_change(b"unchanged"));
        }
        let is_deletion = self.edits.iter().any(|edit| edit.path.is_empty());
        edits.extend(expiry.filter(|_| !is_deletion).cloned());
        Draft {
            context: self.context.clone(),
            requirements: self.requirements.clone(),
            condition: match self.is_conditional {
                true => Condition::Unchanged,
                false => Condition::None,
            },
            ..Draft::new(edits)
        }
    }

    /// Returns whether this change can be the reason for `NotCurrent` with this code.
    pub(super) fn may_cause(&self, code: Option<&FailureCode>) -> bool {
        // A node refuses the removal of a counter that has changed.
        let is_removal = |edit: &Edit| edit.mutation == Mutation::Delete;
        if code == Some(&FailureCode::KEY_MISSING) {
            self.requirements.contains(&Requirement::Exists)
        } else if code == Some(&FailureCode::OLD_CONTEXT) {
            self.context.is_some()
        } else {
            self.is_guarded()
                || self.requirements.iter().any(is_of_entry)
                || self.edits.iter().any(is_removal)
        }
    }

    /// Returns whether the document, as it is now, explains `NotCurrent` with this code.
    pub(super) fn is_refused_by(&self, now: &Found<MapState>, code: Option<&FailureCode>) -> bool {
        let fingerprint = self.context.as_ref().and_then(Context::fingerprint);
        if code == Some(&FailureCode::KEY_MISSING) {
            now.value().is_empty()
        } else if code == Some(&FailureCode::OLD_CONTEXT) {
            false
        } else if self.is_creation() {
            !now.value().is_empty()
        } else if self.is_conditional {
            now.context().fingerprint() != fingerprint
        } else {
            let difference = self.difference.as_ref();
            difference.is_some_and(|it| it.is_outdated(&self.edits, now.value()))
        }
    }
}

/// Returns the edits that save a document of the type `T`, within the limit on its size.
pub(super) fn checked_edits<T>(
    target: &KeyTarget,
    difference: &Difference,
) -> Result<Vec<Edit>, Error> {
    let edits = (difference.edits(Rules::Edit)).map_err(|it| it.into_error(target, "saved"))?;
    warnings::check_edits::<T>(&target.client, difference, &edits);
    match check_size(target, &difference.stored, &edits) {
        Ok(()) => Ok(edits),
        Err(error) => difference
            .with_fewer_defaults(&edits)
            .filter(|fewer| check_size(target, &difference.stored, fewer).is_ok())
            .ok_or(error),
    }
}

fn is_of_entry(requirement: &Requirement) -> bool {
    matches!(requirement, Requirement::Present(_))
}

const NOTHING_TO_STORE: &str =
    "all fields are empty, so the document would not exist; give it a value, or use `edit` later";
