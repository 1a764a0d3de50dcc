//! The requirements under which the edits of a document overwrite no concurrent change.
//!
//! A guard compares values, not versions. So it needs no further read, and holds whenever the
//! program would have computed the same change.

use super::Path;
use super::difference::Difference;
use super::encode::{Field, Leaf, field_at};
use super::reading::Reading;
use crate::answers::{FieldState, MapState};
use wire::{Edit, Kind, Mutation, Requirement, hash_of_value};

impl Difference {
    /// Returns the guards of a save, in which the later assignment wins. But that must not
    /// overwrite a concurrent increment, so the registers around counters must be as they were
    /// read.
    pub(crate) fn guards_of_save(&self, edits: &[Edit]) -> Vec<Requirement> {
        self.assigned(edits, Leaf::needs_guard)
            .flat_map(|path| unchanged(&self.stored, &self.before, &path))
            .collect()
    }

    /// Returns whether a node refuses the save of these edits while the document is as `now`: a
    /// guard fails, or the save removes a counter that has changed.
    pub(crate) fn is_outdated(&self, edits: &[Edit], now: &MapState) -> bool {
        let fails = |guard: &Requirement| match guard {
            Requirement::Register(path, hash) => hash_at(now, path) != *hash,
            _ => false,
        };
        let removes_changed_counter = |edit: &Edit| {
            edit.mutation == Mutation::Delete && has_changed_counter(&self.stored, now, &edit.path)
        };
        self.guards_of_save(edits).iter().any(fails) || edits.iter().any(removes_changed_counter)
    }

    /// Returns the guards of a closure, which can run again: for each register that the closure has
    /// assigned or removed, and for each counter that it has taken to zero.
    pub(crate) fn guards_of_closure(&self, edits: &[Edit]) -> Vec<Requirement> {
        let mut guards = Vec::new();
        for edit in edits {
            let shown = || self.before.names.spellings.shown_path(&edit.path);
            match edit.mutation {
                Mutation::Put(_) => guards.extend(unchanged(&self.stored, &self.before, &shown())),
                Mutation::Delete => guard_registers_in(&self.stored, &edit.path, &mut guards),
                Mutation::Increment(amount) if amount != 0 => {
                    guards.extend(self.guards_of_reset(&shown(), amount));
                }
                _ => {}
            }
        }
        guards
    }

    /// If an increment takes its counter to zero, requires that the counter still has the amount
    /// that is taken away. The counter may have grown, so a reset gets through beside increments.
    fn guards_of_reset(&self, path: &Path, amount: i64) -> Vec<Requirement> {
        if field_at(&self.after, path) != Some(&Field::Counter(0)) {
            return Vec::new();
        }
        let guard = |path: Path| {
            let read = match self.stored.at(&path, Kind::Counter) {
                Some(FieldState::Counter(read)) => *read,
                _ => 0,
            };
            let allowed = if amount < 0 {
                read..=i64::MAX
            } else {
                i64::MIN..=read
            };
            Requirement::Counter(path, allowed)
        };
        let paths = self.before.names.aliases.paths(path);
        paths.into_iter().map(guard).collect()
    }
}

/// Returns the requirements that a register is as in `stored`, under all of its names.
pub(super) fn unchanged(stored: &MapState, reading: &Reading, path: &Path) -> Vec<Requirement> {
    let requirement = |path: Path| {
        let hash = hash_at(stored, &path);
        Requirement::Register(path, hash)
    };
    let paths = reading.names.aliases.paths(path);
    paths.into_iter().map(requirement).collect()
}

/// Adds the requirements that the registers at or below a stored path are as in `stored`.
fn guard_registers_in(stored: &MapState, path: &Path, guards: &mut Vec<Requirement>) {
    if let Some(hash) = hash_at(stored, path) {
        guards.push(Requirement::Register(path.clone(), Some(hash)));
    }
    if let Some(FieldState::Map(map)) = stored.at(path, Kind::Map) {
        for name in map.names() {
            let inner = [&path[..], &[name.to_vec().into()]].concat();
            guard_registers_in(stored, &inner, guards);
        }
    }
}

/// Returns whether a counter at or below a stored path has another value than was read.
fn has_changed_counter(read: &MapState, now: &MapState, path: &Path) -> bool {
    if let Some(FieldState::Map(map)) = read.at(path, Kind::Map) {
        let inner = |name: &[u8]| [&path[..], &[name.to_vec().into()]].concat();
        let mut names = map.names();
        if names.any(|name| has_changed_counter(read, now, &inner(name))) {
            return true;
        }
    }
    let counters = (read.at(path, Kind::Counter), now.at(path, Kind::Counter));
    matches!(counters, (Some(read), Some(now)) if read != now)
}

pub(super) fn hash_at(map: &MapState, path: &Path) -> Option<u64> {
    match map.at(path, Kind::Register)? {
        FieldState::Register(value) => value.as_deref().map(hash_of_value),
        _ => None,
    }
}
