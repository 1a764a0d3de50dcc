//! The combined change of the closures that share a write.
//!
//! Each closure gets the document with the changes so far. But its edits are always those from the
//! document that was read: only a node can give new list items their positions.

use std::any::TypeId;
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::answers::MapState;
use crate::bucket::documents::change::{Change, checked_edits};
use crate::bucket::documents::mapping::{Difference, Path, encode, read, reader};
use crate::bucket::documents::refusals::not_found;
use crate::context::Context;
use crate::error::Error;
use crate::field::Arithmetic;
use crate::key_target::KeyTarget;
use crate::operations::WriteOptions;
use wire::{Edit, Key};

/// All of an edit but its closure.
#[derive(Clone)]
pub(super) struct Terms {
    pub(super) target: KeyTarget,
    pub(super) document_type: TypeId,
    pub(super) options: WriteOptions,
    pub(super) r: Option<u8>,
    pub(super) is_exact: bool,
    pub(super) must_exist: bool,
}

/// The input of the next closure. It is shared, so that a closure that panics cannot damage it.
#[derive(Clone)]
pub(super) struct Draft {
    pub(super) stored: Arc<MapState>,
    pub(super) so_far: Option<Arc<Plan>>,
}

#[derive(Clone)]
pub(super) struct Plan {
    difference: Arc<Difference>,
    edits: Vec<Edit>,
    /// The counters that a closure has assigned or taken to zero.
    assigned_counters: BTreeSet<Path>,
}

impl Terms {
    pub(super) fn agree_with(&self, other: &Self) -> bool {
        let plain = |it: &Self| {
            let Self { target, .. } = it;
            (
                target.scope,
                it.document_type,
                it.r,
                it.is_exact,
                it.must_exist,
            )
        };
        Arc::ptr_eq(&self.target.client, &other.target.client)
            && self.options == other.options
            && plain(self) == plain(other)
    }
}

/// A plan with the value after its last closure, or the output after a refusal.
type Planned<T, O> = ControlFlow<O, (Plan, T)>;

impl Draft {
    /// Runs a closure on the document with the changes so far.
    pub(super) fn changed_by<T: Serialize + DeserializeOwned, O>(
        &self,
        Terms {
            target, must_exist, ..
        }: &Terms,
        change: impl FnOnce(&mut T) -> ControlFlow<O>,
    ) -> Result<Planned<T, O>, Error> {
        let mut document = Cow::Borrowed(&*self.stored);
        if let Some(plan) = &self.so_far {
            document.to_mut().apply(&plan.edits);
        }
        if *must_exist && document.is_empty() {
            return Err(not_found(target));
        }
        let (mut value, shown) =
            read::<T>(&document).map_err(|it| it.into_error(target, "read"))?;
        let arithmetic = match Arithmetic::of(|| change(&mut value)) {
            (ControlFlow::Break(refusal), _) => return Ok(ControlFlow::Break(refusal)),
            (ControlFlow::Continue(()), arithmetic) => arithmetic,
        };
        let after = encode(&value).map_err(|it| it.into_error(target, "saved"))?;
        let mut assigned_counters = shown.assigned_counters(&after, arithmetic);
        let before = match &self.so_far {
            Some(plan) => {
                assigned_counters.extend(plan.assigned_counters.iter().cloned());
                Arc::clone(&plan.difference.before)
            }
            None => Arc::new(shown),
        };
        let difference = Difference {
            stored: Arc::clone(&self.stored),
            before,
            after,
            read: reader::<T>(),
        };
        let plan = Plan {
            edits: checked_edits::<T>(target, &difference)?,
            difference: Arc::new(difference),
            assigned_counters,
        };
        Ok(ControlFlow::Continue((plan, value)))
    }
}

impl Plan {
    /// Returns the change that needs the document exactly as it was read.
    pub(super) fn into_exact_change(self, key: &Key, context: &Context) -> Change {
        Change::of_difference(key, self.edits, self.difference, context).only_if_unchanged()
    }

    /// Returns the change that lets concurrent additions pass.
    pub(super) fn into_tolerant_change(self, key: &Key, context: &Context) -> Change {
        let guards =
            (self.difference).guards_beside_additions(&self.edits, &self.assigned_counters);
        let Some(guards) = guards else {
            return self.into_exact_change(key, context);
        };
        let mut change = Change::of_difference(key, self.edits, self.difference, context);
        change.require(guards);
        change
    }
}
