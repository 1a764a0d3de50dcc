//! Tells additions from other changes, for edits that let concurrent additions pass.

use std::collections::BTreeSet;

use super::Path;
use super::difference::Difference;
use super::encode::{Field, Fields, field_at};
use super::reading::Reading;
use crate::answers::{FieldState, MapState};
use crate::field::Arithmetic;
use wire::{AsRead, Edit, Kind, MAX_EDITS, Mutation, Requirement, hash_of_part};

impl Reading {
    /// Returns the counters that a closure has taken to zero, and those that it may have assigned:
    /// all that have changed, unless its `+=` and `-=` explain them.
    pub(crate) fn assigned_counters(
        &self,
        after: &Fields,
        arithmetic: Arithmetic,
    ) -> BTreeSet<Path> {
        let mut changed = Vec::new();
        visit_fields(after, &mut Path::new(), &mut |path, field| {
            let before = count_at(&self.fields, path);
            if let Field::Counter(count) = *field
                && count != before
            {
                changed.push((path.clone(), count.wrapping_sub(before), count == 0));
            }
        });
        let others = changed.iter().filter(|(_, _, is_zero)| !is_zero);
        let is_explained = arithmetic.explains(changed.iter().map(|(_, amount, _)| *amount))
            || arithmetic.explains(others.map(|(_, amount, _)| *amount));
        changed.retain(|&(_, _, is_zero)| is_zero || !is_explained);
        changed.into_iter().map(|(path, ..)| path).collect()
    }
}

impl Difference {
    /// Returns the requirements of edits that let concurrent additions pass. `None` if the edits
    /// are too many for a write without a fingerprint.
    pub(crate) fn guards_beside_additions(
        &self,
        edits: &[Edit],
        assigned_counters: &BTreeSet<Path>,
    ) -> Option<Vec<Requirement>> {
        let is_removal = |edit: &&Edit| {
            matches!(
                edit.mutation,
                Mutation::Delete | Mutation::Remove(_) | Mutation::Switch(false)
            )
        };
        let removals = edits
            .iter()
            .filter(is_removal)
            .map(|edit| edit.path.clone());
        let aliases = &self.before.names.aliases;
        let counters = assigned_counters
            .iter()
            .flat_map(|path| aliases.paths(path));
        let closed = Vec::from_iter(removals.chain(counters));
        let is_assignment = |edit: &Edit| matches!(edit.mutation, Mutation::Put(_));
        // A time to live and an idempotency key each add an edit.
        if edits.len().max(closed.len()) + 2 > MAX_EDITS {
            None
        } else if closed.is_empty() && !edits.iter().any(is_assignment) {
            Some(self.guards_of_entries(edits).collect())
        } else {
            let mut parts = Vec::new();
            add_parts(&self.stored, &mut Vec::new(), &mut parts);
            Some(vec![Requirement::AsRead(AsRead { parts, closed })])
        }
    }
}

/// Returns the value of a counter. One that serde has skipped is zero.
pub(super) fn count_at(fields: &Fields, path: &Path) -> i64 {
    match field_at(fields, path) {
        Some(Field::Counter(count)) => *count,
        _ => 0,
    }
}

/// Visits all fields but maps, at any depth.
fn visit_fields(fields: &Fields, path: &mut Path, visit: &mut impl FnMut(&Path, &Field)) {
    for (name, field) in fields {
        path.push(name.clone().into());
        match field {
            Field::Map(inner, _) => visit_fields(inner, path, visit),
            other => visit(path, other),
        }
        path.pop();
    }
}

fn add_parts<'a>(map: &'a MapState, path: &mut Vec<&'a [u8]>, parts: &mut Vec<u64>) {
    for (name, kind, state) in map.iter() {
        path.push(name);
        let hash = |content: &[u8]| hash_of_part(path, kind, content);
        match state {
            FieldState::Map(inner) => add_parts(inner, path, parts),
            FieldState::Register(value) => parts.extend(value.as_deref().map(hash)),
            FieldState::Set(elements) if kind == Kind::Set => {
                parts.extend(elements.iter().map(|element| hash(element)));
            }
            FieldState::List(items) => {
                parts.extend(items.iter().map(|item| hash(item.position.as_bytes())));
            }
            FieldState::Counter(_) | FieldState::Number(Some(_)) | FieldState::Flag(true) => {
                parts.push(hash(b""));
            }
            _ => {}
        }
        path.pop();
    }
}
