//! Plans the removal of a whole key, a field, or a leaf of a field.
//!
//! A few rows are removed individually, each by an event that names exactly the versions that were
//! seen. Many or large rows are removed by a single clear ([`crdt::kinds::cleared`]). Counters in
//! the range must still be reset individually, and are found through an index (`marks/in_maps`).
//!
//! A clear need not name its rows, so it is also used when some rows may exist only at other
//! owners. A counter cannot be reset without its increments, so a vnode that may lack increments
//! refuses the removal.
//!
//! A delete that is too large for a batch proceeds in **steps**. Each attempt removes some rows,
//! leaves no record, and fails as unfinished. Only the last step is recorded as the operation.

use std::collections::BTreeSet;

use super::{Seen, outdone};
use crate::base::command::{Action, QuorumClocks, Rejected, Target};
use crate::base::event::{Effect, Event};
use crate::base::keys::{Bounds, RowKey};
use crate::base::marks::in_maps;
use crate::base::messages::KeyedRow;
use crate::base::storage::{SourceError, Step, Table, decode_keyed, versions_of};
use crate::mutants::{Mutant, is_active, mutant};
use crate::vnode::core::plan::{Body, Checked, Planner};
use crate::vnode::core::write::share_of;
use crdt::dots::DotSet;
use crdt::kinds::cleared::{self, ClearScope};
use crdt::kinds::counter::Share;
use crdt::kinds::map::{self, Path};
use crdt::kinds::{Edit, Leaf};
use crdt::{Context, Dot, Row};

/// Earlier removals from a key that have not reached every owner in the clock query.
#[derive(Default)]
struct Unshared {
    /// Whether such removals may exist. Also true if the search of the log was incomplete.
    has_removals: bool,
    /// The counter shares that these removals reset.
    resets: BTreeSet<RowKey>,
}

impl Planner<'_> {
    pub(super) fn clear(
        &mut self,
        target: &Target,
        path: &Path,
        leaf: Option<Leaf>,
    ) -> Checked<()> {
        match leaf {
            Some(leaf) if !Action::Clear(Some(leaf)).is_of_range() => {
                let key = target.prefix.row_at(path, leaf, &[]);
                let row = self.row(&key)?;
                let context = self.removal_context(target, &key, &row);
                self.push(key, row, Body::None, context);
                Ok(Ok(()))
            }
            Some(_) | None => self.clear_range(target, path, leaf),
        }
    }

    /// Plans the removal of a range of rows, either row by row or with a clear.
    fn clear_range(&mut self, target: &Target, path: &Path, leaf: Option<Leaf>) -> Checked<()> {
        let range = match leaf {
            Some(leaf) => target.prefix.leaf_range(path, leaf),
            None => target.prefix.field_range(path),
        };
        let mut covered = self.covered_by(target);
        let lacking = covered.difference(self.vnode.clock.dots());
        let may_have_counters = leaf.is_none_or(|leaf| leaf == Leaf::Share);
        if may_have_counters && !self.are_lost(&lacking) {
            return Ok(Err(Rejected::OwnersDiffer));
        }
        // An increment of the client that has not arrived here would survive the removal.
        let is_missing = |dot: Dot| self.vnode.clock.base(dot.actor) < dot.counter;
        if may_have_counters && target.omitted.iter().any(is_missing) {
            return Ok(Err(Rejected::CounterChanged));
        }
        let (from, to) = &range;
        let limit = self.limits.rows_cleared_singly;
        let step = self.stage.step(Table::Data, from, to, limit + 1)?;
        if leaf == Some(Leaf::Share) {
            return self.erase_all(target, step, to);
        }
        let mut unshared = self.unshared(target, &range)?;
        // Only a clear reaches rows that exist just at other owners. For a large range, a clear is
        // merely cheaper.
        let needs_clear = !lacking.is_empty() || unshared.has_removals;
        let prefers_clear = step.next.is_some();
        let has_room = || self.vnode.has_room_for_clear(self.limits);
        if !((needs_clear || prefers_clear) && has_room()) {
            return match needs_clear {
                true => Ok(Err(Rejected::OwnersDiffer)),
                false => self.erase_all(target, step, to),
            };
        }
        if let Some((heard, earlier)) = self.heard.zip(self.earlier)
            && target.is_blind()
            && !checks_whole_key(target)
        {
            // A clear does not inspect the versions that it covers. In case this attempt is late,
            // cover only events that are known to be earlier (*no lost writes*).
            if !earlier.covers(&heard.by_any) || self.has_write_since(earlier, target) {
                return Ok(Err(Rejected::Unheard));
            }
            covered = covered.intersection(earlier);
        }
        if let Err(rejected) = self.check_cleared_rows(target, &step, to)? {
            return Ok(Err(rejected));
        }
        if leaf.is_none() && !target.is_blind() {
            covered.join(&self.outdone_in_range(target, &step, to)?);
        }
        self.write_clear(target, path, leaf, &covered)?;
        if leaf.is_some() {
            return Ok(Ok(()));
        }
        for (key, stored) in step.entries.iter() {
            let KeyedRow { key, row } = decode_keyed(key, stored)?;
            // The search of the log may have stopped before reaching this share's reset.
            if key.leaf() == Leaf::Share && self.is_lacking_there(&row) {
                unshared.resets.insert(key);
            }
        }
        self.reset_shares(target, path, &range, unshared.resets)
    }

    /// Returns true if the key may have been written here since the clock query. A clear must not
    /// leave such a write: its condition or its answer may rest on the versions that are removed.
    fn has_write_since(&self, earlier: &DotSet, target: &Target) -> bool {
        mutant!(ClearLeavesRecentWrite => return false);
        let later = self.vnode.clock.dots().difference(earlier);
        !(self.vnode.log.possibly_of(&later, &target.prefix)).is_empty()
    }

    /// Returns the events whose versions the removal of a range covers.
    fn covered_by(&self, target: &Target) -> DotSet {
        if !target.is_blind() {
            let context = target.context.dots();
            mutant!(DeleteCoversOnlyRowsHere => {
                return context.intersection(self.vnode.clock.dots());
            });
            return self.heard.map_or_else(
                || context.clone(),
                |heard| context.difference(&heard.unrelated),
            );
        }
        let mut seen = self.vnode.clock.dots().clone();
        if let Some(disagreement) = self
            .disagreement
            .as_ref()
            .filter(|_| !target.only_if_current)
        {
            seen.join(&disagreement.lacking_here);
        }
        seen
    }

    /// Returns true if certainly no owner has any of the `lacking` events, or there are none.
    fn are_lost(&self, lacking: &DotSet) -> bool {
        let is_unknown = |heard: &QuorumClocks| heard.by_any.intersection(lacking).is_empty();
        lacking.is_empty()
            || self
                .heard
                .is_some_and(|heard| heard.is_everyone && is_unknown(heard))
    }

    /// Searches the events that other owners lack for removals within a range. Only the log can
    /// reveal these removals, because the emptied rows no longer exist here.
    fn unshared(&mut self, target: &Target, (from, to): &Bounds) -> Result<Unshared, SourceError> {
        let Some(disagreement) = &mut self.disagreement else {
            return Ok(Unshared::default());
        };
        let vnode = self.vnode;
        let limit = self.limits.events_per_pull;
        // All keys of a batch have the same partition key, so a single search serves the batch.
        let wanted = || {
            vnode
                .log
                .possibly_of(&disagreement.lacking_there, &target.prefix)
        };
        let found = match &mut disagreement.logged {
            Some(found) => found,
            empty => empty.insert(
                vnode
                    .log
                    .search(&wanted(), &vnode.clock, limit, self.stage)?,
            ),
        };
        let mut unshared = Unshared {
            has_removals: found.is_cut || !found.unlogged.is_empty(),
            resets: BTreeSet::new(),
        };
        let of_key = |event: &&Event| event.row.is_of(&target.prefix);
        for Event { row, operation, .. } in found.events.iter().filter(of_key) {
            let is_removal = operation.is_none_or(|operation| operation.effect == Effect::Removal);
            let is_within = (&from[..]..&to[..]).contains(&row.as_bytes());
            unshared.has_removals |= row.leaf() == Leaf::Cleared || (is_removal && is_within);
            if is_removal && is_within && row.leaf() == Leaf::Share {
                unshared.resets.insert(row.clone());
            }
        }
        Ok(unshared)
    }

    /// Plans a clear that removes the versions of these events.
    fn write_clear(
        &mut self,
        target: &Target,
        path: &Path,
        leaf: Option<Leaf>,
        covered: &DotSet,
    ) -> Result<(), SourceError> {
        // An empty clear would never be in effect, and so never be forgotten.
        if covered.is_empty() && !is_active(Mutant::EmptyClearStored) {
            return Ok(());
        }
        let scope = leaf.map_or(ClearScope::Below, ClearScope::Leaf);
        let key = target.prefix.cleared(path, scope);
        let row = self.row(&key)?;
        let clear = cleared::clear(&row, covered);
        let Edit { body, context } =
            clear.map_err(|error| SourceError::senseless(key.as_bytes(), error))?;
        self.push(key, row, body.map_or(Body::None, Body::Bytes), context);
        Ok(())
    }

    /// Returns the versions to remove from `row` when its key or field is removed.
    fn removal_context(&self, target: &Target, key: &RowKey, row: &Row) -> Context {
        if target.is_blind() {
            self.widened(target, &Action::Clear(None), row, versions_of(row))
        } else {
            // The client's context may cover versions that are not here yet.
            let mut context = target.context.clone();
            context.join(&Context::of(outdone::in_row(target, key, row)));
            context
        }
    }

    /// Plans the removal of each row from the start of `step` up to `end`, reading a step at a time
    /// to bound memory.
    fn erase_all(&mut self, target: &Target, mut step: Step, end: &[u8]) -> Checked<()> {
        let mut room = self.limits.rows_per_operation;
        loop {
            if !self.may_take_steps {
                let Some(left) = room.checked_sub(step.entries.len()) else {
                    return Ok(Err(self.too_many_rows()));
                };
                room = left;
            }
            for (key, stored) in step.entries.iter() {
                let KeyedRow { key, row } = decode_keyed(key, stored)?;
                mutant!(DeleteRemovesWindows => if key.lifetime().is_some() {
                    self.erase(target, key, row)?;
                    continue;
                });
                // A concurrent write that survives the delete still needs the end of its lifetime.
                if key.leaf() != Leaf::Cleared && key.lifetime().is_none() {
                    self.erase(target, key, row)?;
                }
                if self.is_step {
                    return Ok(Ok(()));
                }
            }
            let size = self.check_size();
            let Some(from) = step.next.filter(|_| size.is_ok()) else {
                return Ok(size);
            };
            step = self.stage.step(Table::Data, &from, end, room + 1)?;
        }
    }

    /// Plans the removal of a single row of a range, or the reset of a counter share. Sets
    /// `is_step` instead if the batch is full.
    fn erase(&mut self, target: &Target, key: RowKey, mut row: Row) -> Result<(), SourceError> {
        let share = (key.leaf() == Leaf::Share)
            .then(|| share_of(&key, &row))
            .transpose()?;
        let seen = share
            .as_ref()
            .map_or(Seen::All, |share| seen_by(target, &key, &row, share));
        if seen != Seen::All {
            self.has_changed_counter |= seen == Seen::Unknown;
            return Ok(());
        }
        let is_reset = share.as_ref().is_some_and(Share::is_reset);
        self.has_changed_counter |=
            share.is_some() && !is_reset && self.spares_increment(target, &key, &row);
        if !is_reset && self.is_full(&key) {
            self.is_step = true;
            return Ok(());
        }
        mutant!(DeleteSparesHidden => row.hide(&self.lifetimes.ended(&row, self.now_ms)));
        self.vnode
            .rows
            .clears
            .remove(&key, &mut row, &self.vnode.clock);
        let erased = map::erase(key.leaf(), &row);
        let erased = erased.map_err(|error| SourceError::senseless(key.as_bytes(), error))?;
        match erased {
            Some(Edit {
                body: Some(reset),
                context,
            }) => self.push(key, row, Body::Reset(reset), context),
            Some(Edit { body: None, .. }) => {
                let context = self.removal_context(target, &key, &row);
                self.push(key, row, Body::None, context);
            }
            None if key.leaf() == Leaf::Share && self.is_lacking_there(&row) => {
                // The share is already reset here, but other owners must acknowledge that too.
                let reset = share_of(&key, &row)?.encode();
                let context = versions_of(&row);
                self.push(key, row, Body::Reset(reset), context);
            }
            None => {}
        }
        Ok(())
    }

    /// Returns true if an owner that replied to the clock query lacks a version of `row`.
    pub(super) fn is_lacking_there(&self, row: &Row) -> bool {
        self.disagreement.as_ref().is_some_and(|disagreement| {
            let mut shown = row.versions().keys();
            shown.any(|&dot| disagreement.lacking_there.contains(dot))
        })
    }

    /// Plans the reset of all counters at or below `path`, and of the shares in `keys`. Counters in
    /// maps are found by their index entries; a top-level counter has none, and is scanned.
    fn reset_shares(
        &mut self,
        target: &Target,
        path: &Path,
        range: &Bounds,
        mut keys: BTreeSet<RowKey>,
    ) -> Checked<()> {
        let limit = self.limits.rows_per_operation;
        let decode =
            |key: &[u8]| RowKey::decode(key).map_err(|error| SourceError::corrupt(key, error));
        if path.names().is_empty() {
            let (from, to) = target.prefix.leaf_range(path, Leaf::Share);
            // Shares that earlier steps have reset must not use up the limit and hide the rest.
            let most = if self.may_take_steps {
                usize::MAX
            } else {
                limit + 1
            };
            for (key, _) in self.stage.range(Table::Data, &from, &to, most)? {
                keys.insert(decode(&key)?);
            }
        }
        let (from, to) = in_maps::marks_range(range);
        for (entry, _) in self.stage.range(Table::Meta, &from, &to, limit + 1)? {
            keys.insert(decode(in_maps::row_of_mark(&entry))?);
        }
        if keys.len() > limit && !self.may_take_steps {
            return Ok(Err(self.too_many_rows()));
        }
        for key in keys {
            let row = self.stage.row(&key)?;
            self.erase(target, key, row)?;
            if self.is_step {
                break;
            }
        }
        Ok(Ok(()))
    }
}

/// Returns how much of a share the removal covers. A conditional removal covers everything, since
/// its condition has already shown the key to be unchanged.
fn seen_by(target: &Target, key: &RowKey, row: &Row, share: &Share) -> Seen {
    mutant!(UnseenIncrementsReset => return Seen::All);
    if target.is_blind() || target.only_if_current {
        return Seen::All;
    }
    let has_omitted = |actor| target.omitted.last(actor) > share.reset_part().upto;
    match Seen::of(key, row, share, &target.context) {
        Seen::Nothing if key.actor().is_some_and(has_omitted) => Seen::Unknown,
        seen @ (Seen::All | Seen::Nothing | Seen::Unknown) => seen,
    }
}

/// Returns true if the target's condition fails after any later write to the key. The fingerprint
/// of an excerpt does not notice writes to other rows.
fn checks_whole_key(target: &Target) -> bool {
    target.only_if_current
        && target
            .fingerprint
            .as_ref()
            .is_none_or(|read| read.excerpt.is_none())
}
