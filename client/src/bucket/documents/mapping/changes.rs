//! Compares a struct before and after the program's changes.

use super::edit_list::{EditList, encoded};
use super::encode::{Field, Fields, field_at};
use super::mismatch::Mismatch;
use super::reading::Reader;
use crate::answers::MapState;
use wire::{Kind, Mutation};

/// Which fields a save writes beside the changed ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rules {
    /// The missing defaults, as default writes.
    Edit,
    /// Only the defaults of new entries, because a form does not know what is stored.
    Form,
    /// Only the defaults that may be generated, as 0.4.0 stored them. A save falls back on these
    /// if all defaults would make the document too large.
    FewerDefaults,
}

/// One map in a walk over the fields.
#[derive(Clone, Copy)]
pub(super) struct Comparison<'a> {
    pub(super) rules: Rules,
    pub(super) read: Reader,
    /// `None` if this write creates the map.
    pub(super) stored: Option<&'a MapState>,
    /// `None` in a new entry.
    pub(super) before: Option<&'a Fields>,
    /// The defaults of a new entry, if its type has any.
    pub(super) defaults: Option<&'a Fields>,
}

impl Comparison<'_> {
    pub(super) fn compare(self, after: &Fields, list: &mut EditList) -> Result<(), Mismatch> {
        for name in self.before.into_iter().flat_map(Fields::keys) {
            if !after.contains_key(name) && self.stored.is_some_and(|stored| stored.contains(name))
            {
                list.delete(name);
            }
        }
        after.iter().try_for_each(|(name, new)| {
            list.within(name, |list| self.compare_field(name, new, list))
        })
    }

    fn compare_field(self, name: &[u8], new: &Field, list: &mut EditList) -> Result<(), Mismatch> {
        let old = self.before.and_then(|before| before.get(name));
        let default = self.defaults.and_then(|defaults| defaults.get(name));
        let assigns_defaults = self.rules == Rules::FewerDefaults && self.stored.is_none();
        match (old, new) {
            _ if old == Some(new) && !assigns_defaults => {}
            (_, Field::Register(leaf))
                if assigns_defaults && old.is_none_or(|old| old == new) && leaf.is_blank() => {}
            (_, Field::Register(leaf)) if default == Some(new) => list.store_default(leaf),
            (_, Field::Register(leaf)) => list.assign(leaf)?,
            (_, Field::Counter(count)) => {
                let read = if let Some(Field::Counter(read)) = old {
                    *read
                } else {
                    0
                };
                if read != *count {
                    list.count(read, *count)?;
                }
            }
            (_, Field::Extreme(kind, number)) => list.push(*kind, Mutation::Offer(*number)),
            (_, Field::Flag(kind, is_on)) => {
                if *is_on != matches!(old, Some(Field::Flag(_, true))) {
                    list.push(*kind, Mutation::Switch(*is_on));
                }
            }
            (_, Field::Set(new)) => {
                let old = match old {
                    Some(Field::Set(old)) => old.keys().map(Vec::as_slice).collect(),
                    _ => Vec::new(),
                };
                list.change_set(&old, &Vec::from_iter(new.keys().map(Vec::as_slice)));
            }
            (_, Field::List(new)) => {
                let old = if let Some(Field::List(old)) = old {
                    &old[..]
                } else {
                    &[]
                };
                let stored = self.stored.map_or(&[][..], |stored| stored.list(name));
                match new.strip_prefix(old) {
                    Some([]) => {}
                    Some(pushed) => list.push(
                        Kind::List,
                        Mutation::Insert {
                            after: stored.last().map(|last| last.position.to_wire()),
                            before: None,
                            items: encoded(pushed)?,
                        },
                    ),
                    None if self.rules == Rules::Form => return Err(Mismatch::new(ONLY_PUSHES)),
                    None => list.change_list(stored, &encoded(old)?, &encoded(new)?),
                }
            }
            (_, Field::Map(fields, _)) => {
                // The defaults of a new entry are what its type makes of an empty map.
                let is_new = old.or(default).is_none() && self.rules != Rules::FewerDefaults;
                let blank = is_new
                    .then(|| (self.read)(&MapState::with_empty_map(&list.path)).ok())
                    .flatten();
                let default = default.or_else(|| field_at(&blank.as_ref()?.fields, &list.path));
                let inner = Comparison {
                    stored: self.stored.and_then(|stored| stored.map(name)),
                    before: old.and_then(Field::as_map),
                    defaults: default.and_then(Field::as_map),
                    ..self
                };
                inner.compare(fields, list)?;
            }
        }
        Ok(())
    }
}

const ONLY_PUSHES: &str =
    "`save_changes` can only push to a `List`; use `update` to remove or change items";
