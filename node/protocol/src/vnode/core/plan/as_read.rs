//! Checks the conditions that relate a map to a client's read, but let some later writes pass.

use std::collections::BTreeSet;

use crate::base::command::Target;
use crate::base::fingerprint::shows_something;
use crate::base::keys::RowKey;
use crate::base::storage::SourceError;
use crate::vnode::core::plan::Planner;
use crate::vnode::core::plan::second_copies::Copies;
use crdt::Row;
use crdt::kinds::flag::{self, Wins};
use crdt::kinds::map::Path;
use crdt::kinds::{Leaf, value};
use wire::{Kind, hash_of_part};

impl Planner<'_> {
    /// Returns true if the map meets [`wire::AsRead`].
    pub(super) fn is_as_read(
        &self,
        target: &Target,
        parts: &BTreeSet<u64>,
        closed: &[Path],
    ) -> Result<bool, SourceError> {
        let mut missing = parts.clone();
        let has_other_register =
            self.find(&target.prefix.field_range(&Path::root()), |key, row| {
                let is_new = part_of(key, row).is_some_and(|part| !missing.remove(&part));
                is_new && key.leaf() == Leaf::Register
            })?;
        if has_other_register || !missing.is_empty() {
            return Ok(false);
        }
        for path in closed {
            if !self.has_seen_all(target, path)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Returns true if the client's context covers a visible version of a register, or an alias of
    /// one.
    pub(super) fn has_seen_register(&self, target: &Target) -> Result<bool, SourceError> {
        let mut copies = Copies::default();
        let is_seen = self.find(&target.prefix.field_range(&Path::root()), |key, row| {
            key.leaf() == Leaf::Register && {
                self.note_copies(key, row, &mut copies);
                (row.versions().keys()).any(|&dot| target.context.contains(dot))
            }
        })?;
        Ok(is_seen || !self.seen_copies(&copies, &target.context)?.is_empty())
    }
}

/// Returns the hash of the part that a reader sees of this row, if any.
fn part_of(key: &RowKey, row: &Row) -> Option<u64> {
    let hash = |kind, content: &[u8]| hash_of_part(key.path().names(), kind, content);
    let flag = |kind, wins| flag::is_enabled(row, wins).then(|| hash(kind, b""));
    match key.leaf() {
        _ if !shows_something(key, row) => None,
        Leaf::Register => value::latest(row).map(|latest| hash(Kind::Register, &latest.value)),
        Leaf::Element => Some(hash(Kind::Set, key.part())),
        Leaf::Item => Some(hash(Kind::List, key.part())),
        Leaf::Share => Some(hash(Kind::Counter, b"")),
        Leaf::Max => Some(hash(Kind::Max, b"")),
        Leaf::Min => Some(hash(Kind::Min, b"")),
        Leaf::Flag => flag(Kind::Flag, Wins::Enable),
        Leaf::DisableFlag => flag(Kind::DisableFlag, Wins::Disable),
        Leaf::Value
        | Leaf::GrowElement
        | Leaf::RemoveWinsElement
        | Leaf::Sketch
        | Leaf::Rights
        | Leaf::Cleared => None,
    }
}
