//! Plans the removal of a whole key, of a field, or of one leaf of a field.
//!
//! A few rows are removed one by one, each by an event that names exactly the versions that were
//! seen. Many or large rows are removed by one clear ([`crdt::kinds::cleared`]). Only the counters
//! among them are still reset one by one; marks tell where they are (`marks/in_maps`).

use crate::command::Target;
use crate::keys::{Bounds, RowKey};
use crate::marks::in_maps;
use crate::messages::KeyedRow;
use crate::storage::{SourceError, Step, Table, decode_keyed, versions_of};
use crate::vnode::plan::{Body, Checked, Planner};
use crdt::Row;
use crdt::kinds::cleared::{self, ClearScope};
use crdt::kinds::map::{self, Path};
use crdt::kinds::rules::RowLayout;
use crdt::kinds::{Edit, Leaf};

impl Planner<'_> {
    pub(super) fn clear(
        &mut self,
        target: &Target,
        path: &Path,
        leaf: Option<Leaf>,
    ) -> Checked<()> {
        if let Some(leaf) = leaf.filter(|leaf| matches!(leaf.rules().rows, RowLayout::One)) {
            // In a single row, the client's context may cover versions that are not here yet.
            let key = target.prefix.row_at(path, leaf, &[]);
            let row = self.row(&key)?;
            let context = target.removal_context(versions_of(&row));
            self.push(key, row, Body::None, context);
            return Ok(Ok(()));
        }
        let range = match leaf {
            Some(leaf) => target.prefix.leaf_range(path, leaf),
            None => target.prefix.field_range(path),
        };
        // A clear removes all that this vnode has seen, which may be more than a client's context
        // covers.
        let may_clear = target.is_blind()
            && leaf != Some(Leaf::Share)
            && self.vnode.has_room_for_clear(self.limits);
        let limit = if may_clear {
            self.limits.rows_cleared_singly
        } else {
            self.limits.rows_per_operation
        };
        let (from, to) = &range;
        let step = self.stage.step(Table::Data, from, to, limit + 1)?;
        if step.next.is_none() || !may_clear {
            return self.erase_all(target, step, to);
        }
        let scope = leaf.map_or(ClearScope::Below, ClearScope::Leaf);
        let seen = self.vnode.clock.dots();
        let key = target.prefix.cleared(path, scope);
        let row = self.row(&key)?;
        let clear = cleared::clear(&row, seen);
        let Edit { body, context } =
            clear.map_err(|error| SourceError::senseless(key.as_bytes(), error))?;
        self.push(key, row, body.map_or(Body::None, Body::Bytes), context);
        match leaf {
            Some(_) => Ok(Ok(())),
            None => self.reset_shares(target, path, &range),
        }
    }

    /// Plans the removal of the rows of `step`, and of those that follow it up to `end`. Only one
    /// step is in memory at a time.
    fn erase_all(&mut self, target: &Target, mut step: Step, end: &[u8]) -> Checked<()> {
        let mut room = self.limits.rows_per_operation;
        loop {
            let Some(left) = room.checked_sub(step.entries.len()) else {
                return Ok(Err(self.too_many_rows()));
            };
            room = left;
            for (key, stored) in step.entries.iter() {
                let KeyedRow { key, row } = decode_keyed(key, stored)?;
                if key.leaf() != Leaf::Cleared {
                    self.erase(target, key, row)?;
                }
            }
            let size = self.check_size();
            let Some(from) = step.next.filter(|_| size.is_ok()) else {
                return Ok(size);
            };
            step = self.stage.step(Table::Data, &from, end, room + 1)?;
        }
    }

    /// Plans the removal of one row of a whole.
    fn erase(&mut self, target: &Target, key: RowKey, mut row: Row) -> Result<(), SourceError> {
        self.vnode
            .clears()
            .remove(&key, &mut row, &self.vnode.clock);
        let erased = map::erase(key.leaf(), &row);
        let erased = erased.map_err(|error| SourceError::senseless(key.as_bytes(), error))?;
        if let Some(Edit { body, context }) = erased {
            let (body, context) = match body {
                Some(reset) => (Body::Reset(reset), context),
                None => (Body::None, target.removal_context(context)),
            };
            self.push(key, row, body, context);
        }
        Ok(())
    }

    /// Plans the reset of the counters at a path and below it. A counter that is a key of its own
    /// has no mark.
    fn reset_shares(&mut self, target: &Target, path: &Path, range: &Bounds) -> Checked<()> {
        let limit = self.limits.rows_per_operation;
        let root = target.prefix.leaf_range(&Path::root(), Leaf::Share);
        let mut keys = Vec::new();
        if path.names().is_empty() {
            let own = self.stage.range(Table::Data, &root.0, &root.1, limit + 1)?;
            keys.extend(own.into_iter().map(|(key, _)| key));
        }
        let (from, to) = in_maps::marks_range(range);
        let marks = self.stage.range(Table::Meta, &from, &to, limit + 1)?;
        let marked = marks.iter().map(|(mark, _)| in_maps::row_of_mark(mark));
        keys.extend(marked.map(<[u8]>::to_vec));
        if keys.len() > limit {
            return Ok(Err(self.too_many_rows()));
        }
        for key in keys {
            let key = RowKey::decode(&key).map_err(|error| SourceError::corrupt(&key, error))?;
            let row = self.stage.row(&key)?;
            self.erase(target, key, row)?;
        }
        Ok(Ok(()))
    }
}
