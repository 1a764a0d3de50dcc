//! The requirements under which the edits of a document overwrite no concurrent change.
//!
//! A guard compares values, not versions. So it needs no further read, and holds whenever the
//! program would have computed the same change.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use super::Path;
use super::additions::count_at;
use super::difference::Difference;
use super::encode::{Field, Fields, Leaf, Presence, field_at};
use super::reading::Reading;
use crate::answers::{FieldState, MapState};
use wire::{Edit, Kind, Mutation, Requirement, hash_of_value, no_change};

/// Which counters a write guards.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Counters {
    /// The counters that the write takes to zero.
    Zeroed,
    /// All counters that the write changes.
    Changed,
}

impl Difference {
    /// Returns the guards of a save, in which the later assignment wins. But that must not
    /// overwrite a concurrent increment, so the registers around counters must be as they were
    /// read. Nor may a save revive an entry, or take a counter below the zero that it wants.
    pub(crate) fn guards_of_save(&self, edits: &[Edit]) -> Vec<Requirement> {
        self.assigned(edits, Leaf::needs_guard)
            .flat_map(|path| unchanged(&self.stored, &self.before, &path))
            .chain(self.guards_of_entries(edits))
            .chain(self.guards_of_counters(edits, (&self.stored, &self.before), Counters::Zeroed))
            .collect()
    }

    /// Returns the guards of the counters that these edits change. `now` is the document as it was
    /// read last, which for a form is later than its difference.
    pub(super) fn guards_of_counters(
        &self,
        edits: &[Edit],
        (now, reading): (&MapState, &Reading),
        guarded: Counters,
    ) -> Vec<Requirement> {
        let mut guards = Vec::new();
        for edit in edits {
            let Mutation::Increment(amount @ (..=-1 | 1..)) = edit.mutation else {
                continue;
            };
            let shown = self.before.names.spellings.shown_path(&edit.path);
            if guarded == Counters::Zeroed && count_at(&self.after, &shown) != 0 {
                continue;
            }
            // A counter that is taken to zero may have grown, so a reset passes beside increments.
            let allowed = |count| match guarded {
                Counters::Changed => count..=count,
                Counters::Zeroed if amount < 0 => count..=i64::MAX,
                Counters::Zeroed => i64::MIN..=count,
            };
            let (then, since) = (&self.before.fields, &reading.fields);
            if !allowed(count_at(then, &shown)).contains(&count_at(since, &shown)) {
                return vec![never_met()];
            }
            guards.extend(reading.names.aliases.paths(&shown).into_iter().map(|path| {
                let count = counter_at(now, &path);
                Requirement::Counter(path, allowed(count))
            }));
        }
        guards
    }

    /// Returns whether the struct that a form has shown had a stored register. A register that
    /// shows its default, or may have been generated, proves nothing.
    pub(super) fn has_shown_stored_register(&self, fields: &Fields, parent: &Path) -> bool {
        let blank = || (self.read)(&MapState::with_empty_map(parent)).ok();
        let Some((blank, again)) = blank().zip(blank()) else {
            return false;
        };
        fields.iter().any(|(name, field)| {
            let path = [&parent[..], &[name.clone().into()]].concat();
            let default = field_at(&blank.fields, &path);
            match field {
                Field::Map(inner, _) => self.has_shown_stored_register(inner, &path),
                Field::Register(_) => {
                    default != Some(field) && default == field_at(&again.fields, &path)
                }
                _ => false,
            }
        })
    }

    /// Returns whether a node refuses the save of these edits while the document is as `now`: a
    /// guard fails, or the save removes a counter that has changed.
    pub(crate) fn is_outdated(&self, edits: &[Edit], now: &MapState) -> bool {
        let fails = |guard: &Requirement| match guard {
            Requirement::Register(path, hash) => hash_at(now, path) != *hash,
            Requirement::Present(path) => now.at(path, Kind::Map).is_none(),
            Requirement::Counter(path, allowed) => !allowed.contains(&counter_at(now, path)),
            _ => false,
        };
        let removes_changed_counter = |edit: &Edit| {
            edit.mutation == Mutation::Delete && has_changed_counter(&self.stored, now, &edit.path)
        };
        self.guards_of_save(edits).iter().any(fails) || edits.iter().any(removes_changed_counter)
    }

    pub(super) fn guards_of_entries(&self, edits: &[Edit]) -> impl Iterator<Item = Requirement> {
        let entries = self.written_entries(edits).into_iter();
        entries.filter_map(|entry| present(&self.stored, &self.before, &entry))
    }

    /// Returns the shown paths of the entries that were read and are written to, and that had
    /// stored registers. After a concurrent removal, such an entry would return without their
    /// values. Other entries, such as counters and sets, merge with a removal.
    pub(super) fn written_entries(&self, edits: &[Edit]) -> BTreeSet<Path> {
        let mut entries = BTreeSet::new();
        for edit in edits {
            if matches!(edit.mutation, Mutation::Delete | Mutation::Remove(_)) {
                continue;
            }
            let path = self.before.names.spellings.shown_path(&edit.path);
            let parents = (1..path.len()).map(|depth| &path[..depth]);
            let written = parents.filter(|parent| {
                let field = field_at(&self.before.fields, parent);
                matches!(field, Some(Field::Map(_, Presence::Entry)))
            });
            entries.extend(written.map(<[_]>::to_vec));
        }
        let read = self.before.renamed_or(&self.stored);
        entries.retain(|entry| {
            matches!(read.at(entry, Kind::Map), Some(FieldState::Map(map)) if has_register(map))
        });
        entries
    }
}

/// Returns the requirement that an entry still exists, if it is in `stored` under any of its names.
pub(super) fn present(stored: &MapState, reading: &Reading, entry: &Path) -> Option<Requirement> {
    let mut paths = reading.names.aliases.paths(entry).into_iter();
    let path = paths.find(|path| stored.at(path, Kind::Map).is_some());
    path.map(Requirement::Present)
}

/// Returns a requirement that no document meets.
pub(crate) fn never_met() -> Requirement {
    Requirement::Counter(no_change(b"").path, RangeInclusive::new(1, 0))
}

/// Returns whether a map has a register at any depth.
pub(crate) fn has_register(map: &MapState) -> bool {
    map.iter().any(|(_, _, state)| match state {
        FieldState::Map(inner) => has_register(inner),
        other => matches!(other, FieldState::Register(_)),
    })
}

fn counter_at(map: &MapState, path: &Path) -> i64 {
    match map.at(path, Kind::Counter) {
        Some(FieldState::Counter(count)) => *count,
        _ => 0,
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
