//! Plans the writes that turn a key's live contents into its saved contents.

use std::collections::{BTreeMap, BTreeSet};

use serde_bytes::ByteBuf;

use super::fields::{Field, Fields, Piece, are_equal};
use ring::mutant;
use starling::Kind;
use starling::wire::{Edit, MAX_EDITS, MAX_ELEMENTS, MAX_VALUE, Mutation};

/// The writes for one key, in order.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    /// Whether the plan increases a bounded counter, which could undo spending.
    pub(super) raises_stock: bool,
    /// A grow-only set has elements that the backup lacks.
    pub(super) leaves_elements: bool,
    /// Whether the writes have a context. A put without a context only adds a sibling.
    has_context: bool,
    key_bytes: usize,
}

/// One atomic write.
#[derive(Debug, Default)]
pub(super) struct Step {
    pub(super) edits: Vec<Edit>,
    pub(super) expires_ms: Option<u64>,
    /// Whether the write must be sent without the context of the read.
    pub(super) is_blind: bool,
    pub(super) pieces: usize,
    /// The size of the changed rows, each with its key.
    pub(super) bytes: usize,
}

/// Whether a change is written with the context of the read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Writing {
    WithContext,
    Blind,
}

impl Plan {
    /// Plans writes for the fields that differ. Without `has_context`, a live value is deleted
    /// first, since a put would only add a sibling.
    pub(super) fn new(
        kind: Kind,
        key_bytes: usize,
        saved: &Fields,
        live: &Fields,
        has_context: bool,
    ) -> Self {
        let mut plan = Self {
            has_context,
            key_bytes,
            ..Self::default()
        };
        // Delete a whole map in a single edit only if its counters fit into a write, since each
        // counter is reset separately.
        let counters = live.kinds().filter(|&kind| kind == Kind::Counter);
        if kind == Kind::Map && saved.is_empty() && counters.count() * SHARES <= MAX_ELEMENTS {
            plan.delete(&(Vec::new(), kind), &[]);
            return plan;
        }
        for field in saved
            .all
            .keys()
            .chain(live.all.keys())
            .collect::<BTreeSet<_>>()
        {
            let saved = saved.pieces(field);
            let live = live.pieces(field);
            if !are_equal(field.1, saved, live) {
                plan.change_field(field, saved, live);
            }
        }
        if let Some(expiry) = saved.key_expiry() {
            if plan.steps.is_empty() {
                plan.steps.push(Step::default());
            }
            // Set the expiry in every write, so that an interruption cannot leave a key that never
            // expires.
            plan.steps
                .iter_mut()
                .for_each(|step| step.edits.push(expiry.clone()));
        }
        plan
    }

    fn change_field(&mut self, field: &Field, saved: &[Piece], live: &[Piece]) {
        match field.1 {
            Kind::BoundedCounter => self.change_counter(field, saved, live),
            Kind::GrowSet => self.change_set(field, saved, live),
            _ if saved.is_empty() => self.delete(field, live),
            Kind::Counter => self.change_counter(field, saved, live),
            Kind::Set | Kind::RemoveSet => self.change_set(field, saved, live),
            Kind::Value | Kind::Register | Kind::Flag | Kind::DisableFlag => {
                if field.1 == Kind::Value && !live.is_empty() && !self.has_context {
                    self.delete(field, live);
                }
                for (at, piece) in saved.iter().enumerate() {
                    // The first put replaces the live value. Later puts are blind, and so become
                    // siblings.
                    let writing = if at == 0 {
                        Writing::WithContext
                    } else {
                        Writing::Blind
                    };
                    self.add(field, piece.mutation.clone(), piece.expires_ms, writing);
                }
            }
            // These kinds cannot be lowered or reordered in place, so delete and recreate.
            Kind::List | Kind::Max | Kind::Min | Kind::Sketch | Kind::Map => {
                if !live.is_empty() {
                    self.delete(field, live);
                }
                for piece in saved {
                    self.add(
                        field,
                        piece.mutation.clone(),
                        piece.expires_ms,
                        Writing::WithContext,
                    );
                }
            }
        }
    }

    fn change_counter(&mut self, field: &Field, saved: &[Piece], live: &[Piece]) {
        let value = |pieces: &[Piece]| match pieces.first().map(|piece| &piece.mutation) {
            Some(&Mutation::Increment(value)) => i128::from(value),
            _ => 0,
        };
        mutant!(CounterAddedNotSet => return {
            self.add(field, saved[0].mutation.clone(), None, Writing::WithContext);
        });
        let mut missing = value(saved) - value(live);
        if field.1 == Kind::BoundedCounter {
            // Nodes refuse a change by 0, and a sold-out counter reads the same as a missing
            // counter.
            if missing == 0 {
                return;
            }
            self.raises_stock |= missing > 0;
        }
        // The difference may need 65 bits, and so several increments.
        loop {
            let amount =
                i64::try_from(missing).unwrap_or(if missing < 0 { i64::MIN } else { i64::MAX });
            self.add(
                field,
                Mutation::Increment(amount),
                None,
                Writing::WithContext,
            );
            missing -= i128::from(amount);
            if missing == 0 {
                return;
            }
        }
    }

    fn change_set(&mut self, field: &Field, saved: &[Piece], live: &[Piece]) {
        let mut extra: BTreeMap<_, _> = live.iter().map(|piece| (piece.bytes(), piece)).collect();
        for piece in saved {
            if !extra
                .remove(piece.bytes())
                .is_some_and(|live| live.equals(piece))
            {
                self.add(
                    field,
                    piece.mutation.clone(),
                    piece.expires_ms,
                    Writing::WithContext,
                );
            }
        }
        if field.1 == Kind::GrowSet {
            self.leaves_elements |= !extra.is_empty();
            return;
        }
        for element in extra.into_keys() {
            self.add(
                field,
                Mutation::Remove(vec![ByteBuf::from(element)]),
                None,
                Writing::WithContext,
            );
        }
    }

    fn delete(&mut self, field: &Field, live: &[Piece]) {
        // A counter reset is based on the coordinator's state, not on a context.
        let is_counter = field.1 == Kind::Counter;
        let writing = if is_counter {
            Writing::Blind
        } else {
            Writing::WithContext
        };
        self.add(field, Mutation::Delete, None, writing);
        if let Some(step) = self.steps.last_mut() {
            step.pieces += if is_counter { SHARES } else { live.len() };
        }
    }

    /// Appends an edit to the last step if compatible, and otherwise starts a new step.
    fn add(
        &mut self,
        (path, kind): &Field,
        mutation: Mutation,
        expires_ms: Option<u64>,
        writing: Writing,
    ) {
        let is_blind = writing == Writing::Blind;
        let edit = Edit {
            path: path.clone(),
            kind: *kind,
            mutation,
        };
        let takes = |step: &Step| {
            (step.expires_ms, step.is_blind) == (expires_ms, is_blind) && step.has_room_for(&edit)
        };
        let mut step = self
            .steps
            .pop_if(|step| takes(step))
            .unwrap_or_else(|| Step {
                expires_ms,
                is_blind,
                ..Step::default()
            });
        step.add(edit, self.key_bytes);
        debug_assert!(
            step.edits.len() < MAX_EDITS,
            "no room is left for the key's expiry"
        );
        self.steps.push(step);
    }
}

impl Step {
    fn has_room_for(&self, edit: &Edit) -> bool {
        // The fields come in order, so only the last change can concern the same rows.
        let collides = self.edits.last().is_some_and(|last| {
            let deletes =
                |a: &Edit, b: &Edit| a.mutation == Mutation::Delete && b.path.starts_with(&a.path);
            let is_again =
                last.is_of_same_field(edit) && matches!(edit.kind, Kind::Value | Kind::Counter);
            is_again || deletes(last, edit) || deletes(edit, last)
        });
        // Reserve room for the edit that sets the key's expiry.
        !collides
            && self.edits.len() + 1 < MAX_EDITS
            && self.pieces < MAX_ELEMENTS
            && self.bytes < MAX_VALUE
    }

    fn add(&mut self, edit: Edit, key_bytes: usize) {
        let path_bytes: usize = edit.path.iter().map(|name| name.len()).sum();
        self.pieces += 1;
        self.bytes += key_bytes + path_bytes + edit.mutation.bytes();
        let rest = match self.edits.last_mut() {
            Some(last) => last.append(edit),
            None => Some(edit),
        };
        self.edits.extend(rest);
    }
}

/// The assumed number of rows in a counter, for sizing writes.
const SHARES: usize = 10;
