//! Finds the map edits that save a program's changes to a document.
//!
//! serde attributes can make almost any edit read back differently. So the edits are tried on a
//! local copy of the map, and are refused unless the copy decodes to the program's value.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Path;
use super::changes::{Comparison, Rules};
use super::defaults::missing_defaults;
use super::edit_list::EditList;
use super::encode::{Field, Fields, Leaf, field_at};
use super::guards::{Counters, hash_at, present, unchanged};
use super::members::keep_unknown_members;
use super::mismatch::Mismatch;
use super::reading::{Reader, Reading};
use super::replacement::{stored_form, stores_nothing};
use super::verify::verify;
use crate::answers::{FieldState, MapState};
use wire::{Edit, Kind, MAX_REQUIREMENTS, Mutation, Requirement};

/// A document as it was read, and as the program wants it.
pub(crate) struct Difference {
    pub(crate) stored: Arc<MapState>,
    pub(crate) before: Arc<Reading>,
    pub(crate) after: Fields,
    pub(crate) read: Reader,
}

/// A form, fitted to the document as it is now.
pub(crate) struct FittedForm {
    /// The edits, with their pushes at the present ends of their lists. Nodes ignore these ends and
    /// the guards when they compare two attempts of a write.
    pub(crate) edits: Vec<Edit>,
    /// The edits with the stored spellings of keys and elements, and with the members of registers
    /// that the type does not know, if those make a difference.
    pub(crate) respelled: Option<Vec<Edit>>,
    pub(crate) guards: Vec<Requirement>,
}

impl Difference {
    /// Returns the difference between two structs, as if all of the first were stored.
    pub(crate) fn of_form(
        shown: Fields,
        submitted: Fields,
        read: Reader,
    ) -> Result<Self, Mismatch> {
        let stored = stored_form(&shown)?;
        let before = Reading {
            fields: shown,
            names: read(&stored)?.names,
        };
        Ok(Self {
            stored: Arc::new(stored),
            before: Arc::new(before),
            after: submitted,
            read,
        })
    }

    /// Returns the edits that save the document.
    pub(crate) fn edits(&self, rules: Rules) -> Result<Vec<Edit>, Mismatch> {
        let stored = self.before.renamed_or(&self.stored);
        let document = Comparison {
            rules,
            read: self.read,
            stored: Some(stored).filter(|stored| !stored.is_empty()),
            before: Some(&self.before.fields),
            defaults: None,
        };
        let mut list = EditList::default();
        document.compare(&self.after, &mut list)?;
        let mut edits = list.edits;
        let read = (&*self.stored, &*self.before);
        keep_unknown_members(&mut edits, read, &self.after, self.read)?;
        if rules == Rules::Edit {
            edits.extend(missing_defaults(stored, &edits, &self.after)?);
        }
        let mut left_out = BTreeSet::new();
        let mut first_mismatch = None;
        loop {
            let mismatch = match self.try_out(&edits, rules, &left_out) {
                Ok(more) => {
                    edits.extend(more);
                    return Ok(self.stored_edits(&edits));
                }
                Err(mismatch) => mismatch,
            };
            // Some defaults cannot be stored, such as infinity. They must not fail the save.
            let suspects = take_nearest_defaults(&mut edits, &mismatch.path);
            if suspects.first() != Some(&mismatch.path) {
                let mismatch = first_mismatch.take().unwrap_or(mismatch);
                if suspects.is_empty() {
                    return Err(mismatch);
                }
                first_mismatch = Some(mismatch);
            }
            left_out.extend(suspects);
        }
    }

    /// Returns the edits with only those defaults that 0.4.0 stored. So a large document of that
    /// release can still be saved. `None` if no default would go.
    pub(crate) fn with_fewer_defaults(&self, edits: &[Edit]) -> Option<Vec<Edit>> {
        let needed: BTreeSet<Path> = self
            .edits(Rules::FewerDefaults)
            .ok()?
            .into_iter()
            .map(|edit| edit.path)
            .collect();
        let fewer = edits
            .iter()
            .filter(|edit| !is_default(edit) || needed.contains(&edit.path));
        Some(Vec::from_iter(fewer.cloned())).filter(|fewer| fewer.len() < edits.len())
    }

    /// Returns the assigned registers that hold a counter or another merging type outside of a
    /// `Whole`.
    pub(crate) fn unmergeable(&self, edits: &[Edit]) -> impl Iterator<Item = Path> {
        self.assigned(edits, Leaf::hides_merging_type)
    }

    /// Fits the edits of a form to the document as it is now.
    pub(crate) fn fit_form(
        &self,
        mut edits: Vec<Edit>,
        current: &MapState,
        counters: Counters,
    ) -> Result<FittedForm, Mismatch> {
        let reading = (self.read)(current)?;
        for edit in &mut edits {
            if let Mutation::Insert { after, .. } = &mut edit.mutation {
                *after = match reading.renamed_or(current).at(&edit.path, Kind::List) {
                    Some(FieldState::List(items)) => {
                        items.last().map(|last| last.position.to_wire())
                    }
                    _ => None,
                };
            }
        }
        let names = &reading.names;
        let guards = self.assigned(&edits, Leaf::needs_guard).flat_map(|path| {
            // The shown value may be an unstored default, or be stored in another encoding.
            if field_at(&reading.fields, &path) == field_at(&self.before.fields, &path) {
                return unchanged(current, &reading, &path);
            }
            let main = names.spellings.stored_path(&path);
            let as_shown = |stored: Path| {
                let hash = hash_at(&self.stored, &path).filter(|_| stored == main);
                Requirement::Register(stored, hash)
            };
            names
                .aliases
                .paths(&path)
                .into_iter()
                .map(as_shown)
                .collect()
        });
        let mut guards = Vec::from_iter(guards);
        guards.extend(self.guards_of_counters(&edits, (current, &reading), counters));
        if self.has_shown_stored_register(&self.before.fields, &Path::new()) {
            guards.push(Requirement::SeenRegister);
        }
        let entries = self.written_entries(&edits);
        let is_gone = |entry: &&Path| field_at(&reading.fields, entry).is_none();
        if let Some(gone) = entries.iter().find(is_gone) {
            guards.push(Requirement::Present(names.spellings.stored_path(gone)));
        } else {
            // These entries were there a moment ago, so a form need not fail for their number.
            let room = (MAX_REQUIREMENTS - OTHER_REQUIREMENTS).saturating_sub(guards.len());
            let stored = entries
                .iter()
                .filter_map(|it| present(current, &reading, it));
            guards.extend(stored.take(room));
        }
        let mut complete = edits.clone();
        keep_unknown_members(&mut complete, (current, &reading), &self.after, self.read)?;
        let respelled = complete.iter().flat_map(|edit| {
            if names.spellings.affect(&edit.path) {
                names.stored_edits(edit)
            } else {
                vec![edit.clone()]
            }
        });
        Ok(FittedForm {
            respelled: Some(respelled.collect()).filter(|respelled| *respelled != edits),
            edits,
            guards,
        })
    }

    /// Returns the shown paths of the assigned registers whose old or new value is sought.
    pub(super) fn assigned(
        &self,
        edits: &[Edit],
        is_sought: fn(&Leaf) -> bool,
    ) -> impl Iterator<Item = Path> {
        let assigned = edits
            .iter()
            .filter(|edit| matches!(edit.mutation, Mutation::Put(_)));
        let holds = move |fields, path: &Path| {
            let field = field_at(fields, path);
            matches!(field, Some(Field::Register(leaf)) if is_sought(leaf))
        };
        assigned
            .map(|edit| self.before.names.spellings.shown_path(&edit.path))
            .filter(move |path| holds(&self.before.fields, path) || holds(&self.after, path))
    }

    fn stored_edits(&self, edits: &[Edit]) -> Vec<Edit> {
        let names = &self.before.names;
        Vec::from_iter(edits.iter().flat_map(|edit| names.stored_edits(edit)))
    }

    /// Applies edits to a copy of the map, and reads that back. Returns the further edits without
    /// which an entry or the document would not exist.
    fn try_out(
        &self,
        edits: &[Edit],
        rules: Rules,
        left_out: &BTreeSet<Path>,
    ) -> Result<Vec<Edit>, Mismatch> {
        let check = |saved: &MapState, read_back: &Reading| {
            verify(
                read_back,
                &self.after,
                &|path, field| match (rules, field) {
                    // A default that stays unstored may be generated again by each read.
                    (Rules::Edit, Field::Register(_)) => {
                        !left_out.contains(path)
                            && field_at(&read_back.fields, path).is_some()
                            && read_back
                                .renamed_or(saved)
                                .at(path, Kind::Register)
                                .is_none()
                    }
                    // A form removes an entry together with its last field.
                    (Rules::Form, Field::Map(..)) => field_at(&self.before.fields, path).is_some(),
                    // An entry goes with its last element, and the save sends only that removal.
                    _ => {
                        stores_nothing(field)
                            && field_at(&self.before.fields, path).is_some()
                            && field_at(&read_back.fields, path).is_none()
                    }
                },
            )
        };
        let edits = &self.stored_edits(edits);
        let mut saved = MapState::clone(&self.stored);
        saved.apply(edits);
        let read_back = (self.read)(&saved)?;
        let is_missing = self.stored.is_empty() && saved.is_empty();
        let mut more = EditList::default();
        if is_missing || check(&saved, &read_back).is_err() {
            let found = Some(&read_back.fields).filter(|_| !is_missing);
            store_missing(
                Some(read_back.renamed_or(&saved)),
                found,
                &self.after,
                rules,
                &mut more,
            )?;
            saved.apply(&self.stored_edits(&more.edits));
            check(&saved, &(self.read)(&saved)?)?;
        }

        // A concurrent delete leaves only these edits, and the document must still be readable
        // then.
        let mut remains = MapState::default();
        remains.apply(edits);
        remains.apply(&self.stored_edits(&more.edits));
        (self.read)(&remains)?;
        Ok(more.edits)
    }
}

/// Writes the unstored counters that would not read back as zero. With fewer defaults, does the
/// same for registers.
fn store_missing(
    stored: Option<&MapState>,
    read_back: Option<&Fields>,
    wanted: &Fields,
    rules: Rules,
    list: &mut EditList,
) -> Result<(), Mismatch> {
    wanted.iter().try_for_each(|(name, field)| {
        let found = read_back.and_then(|fields| fields.get(name));
        list.within(name, |list| match field {
            _ if found == Some(field) => Ok(()),
            Field::Map(fields, _) => store_missing(
                stored.and_then(|stored| stored.map(name)),
                found.and_then(Field::as_map),
                fields,
                rules,
                list,
            ),
            _ if stored.is_some_and(|stored| stored.contains(name)) => Ok(()),
            Field::Register(leaf) if rules == Rules::FewerDefaults => list.assign(leaf),
            Field::Counter(0) => list.count(0, 0),
            _ => Ok(()),
        })
    })
}

/// Removes the default writes in a field, or else in its nearest parent that has any. Returns their
/// paths.
fn take_nearest_defaults(edits: &mut Vec<Edit>, path: &Path) -> Vec<Path> {
    for depth in (0..=path.len()).rev() {
        let taken = edits.extract_if(.., |edit| {
            is_default(edit) && edit.path.starts_with(&path[..depth])
        });
        let taken = Vec::from_iter(taken.map(|edit| edit.path));
        if !taken.is_empty() {
            return taken;
        }
    }
    Vec::new()
}

fn is_default(edit: &Edit) -> bool {
    matches!(edit.mutation, Mutation::PutDefault(_))
}

/// A form also requires that its document exists, and is not too large.
const OTHER_REQUIREMENTS: usize = 2;
