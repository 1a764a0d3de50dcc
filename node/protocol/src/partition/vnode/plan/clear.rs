//! Plans the removal of a whole key, of a field, or of one leaf of a field.
//!
//! A few rows are removed one by one, each by an event that names exactly the versions that were
//! seen. Many or large rows are removed by one clear ([`crdt::kinds::cleared`]). Only the counters
//! among them are still reset one by one; index entries tell where they are (`marks/in_maps`).
//!
//! A clear also takes over if some rows that have to go may exist only at other owners, because it
//! does not have to name them. A counter cannot be reset without its increments, so a vnode that
//! may lack some refuses.
//!
//! A delete that has more rows to change than one batch may takes **steps**. Each attempt removes
//! some, leaves no record, and fails as unfinished. The last one is the operation itself.

use std::collections::BTreeSet;

use super::Seen;
use crate::base::command::{Action, Heard, Rejected, Target};
use crate::base::event::{Effect, Event};
use crate::base::keys::{Bounds, RowKey};
use crate::base::marks::in_maps;
use crate::base::messages::KeyedRow;
use crate::base::storage::{SourceError, Step, Table, decode_keyed, versions_of};
use crate::mutants::mutant;
use crate::partition::vnode::plan::{Body, Checked, Planner};
use crate::partition::vnode::write::share_of;
use crdt::dots::DotSet;
use crdt::kinds::cleared::{self, ClearScope};
use crdt::kinds::counter::Share;
use crdt::kinds::map::{self, Path};
use crdt::kinds::{Edit, Leaf};
use crdt::{Context, Dot, Row};

/// Earlier removals from a key that some of the owners that were heard lack.
#[derive(Default)]
struct Unshared {
    /// There are some, or may be.
    has_removals: bool,
    /// The shares of counters that they have reset.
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
                let context = self.removal_context(target, &row);
                self.push(key, row, Body::None, context);
                Ok(Ok(()))
            }
            Some(_) | None => self.clear_range(target, path, leaf),
        }
    }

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
            // A clear does not look at the versions that it covers.
            if !earlier.covers(&heard.by_any) {
                return Ok(Err(Rejected::Unheard));
            }
            covered = covered.intersection(earlier);
        }
        self.write_clear(target, path, leaf, &covered)?;
        if leaf.is_some() {
            return Ok(Ok(()));
        }
        for (key, stored) in step.entries.iter() {
            let KeyedRow { key, row } = decode_keyed(key, stored)?;
            // The search of the log may have ended before it found this one.
            if key.leaf() == Leaf::Share && self.is_lacking_there(&row) {
                unshared.resets.insert(key);
            }
        }
        self.reset_shares(target, path, &range, unshared.resets)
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

    /// Is it certain that no owner has any of these events, which this vnode lacks?
    fn are_lost(&self, lacking: &DotSet) -> bool {
        let is_unknown = |heard: &Heard| heard.by_any.intersection(lacking).is_empty();
        lacking.is_empty()
            || self
                .heard
                .is_some_and(|heard| heard.is_everyone && is_unknown(heard))
    }

    /// Searches the events that other owners lack for removals from a range. The rows that those
    /// have emptied are not here to be removed again.
    fn unshared(&mut self, target: &Target, (from, to): &Bounds) -> Result<Unshared, SourceError> {
        let Some(disagreement) = &mut self.disagreement else {
            return Ok(Unshared::default());
        };
        let vnode = self.vnode;
        let limit = self.limits.events_per_pull;
        // All keys of a batch have the same partition key.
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
        let scope = leaf.map_or(ClearScope::Below, ClearScope::Leaf);
        let key = target.prefix.cleared(path, scope);
        let row = self.row(&key)?;
        let clear = cleared::clear(&row, covered);
        let Edit { body, context } =
            clear.map_err(|error| SourceError::senseless(key.as_bytes(), error))?;
        self.push(key, row, body.map_or(Body::None, Body::Bytes), context);
        Ok(())
    }

    /// Returns what the removal of a whole covers in one row.
    fn removal_context(&self, target: &Target, row: &Row) -> Context {
        if target.is_blind() {
            self.widened(target, &Action::Clear(None), row, versions_of(row))
        } else {
            // It may cover versions that are not here yet.
            target.context.clone()
        }
    }

    /// Plans the removal of the rows of `step`, and of those that follow it up to `end`. Only one
    /// step is in memory at a time.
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
                mutant!(DeleteRemovesWindows => if key.window().is_some() {
                    self.erase(target, key, row)?;
                    continue;
                });
                // A concurrent write that survives the delete still needs the end of its window.
                if key.leaf() != Leaf::Cleared && key.window().is_none() {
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

    /// Plans the removal of one row of a whole.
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
        let is_reset = share.is_some_and(|share| share.is_reset());
        if !is_reset && self.is_full(&key) {
            self.is_step = true;
            return Ok(());
        }
        mutant!(DeleteSparesHidden => row.hide(&self.windows.ended(&row, self.now_ms)));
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
                let context = self.removal_context(target, &row);
                self.push(key, row, Body::None, context);
            }
            None if key.leaf() == Leaf::Share && self.is_lacking_there(&row) => {
                // It is reset already, but the other owners must acknowledge that too.
                let reset = share_of(&key, &row)?.encode();
                let context = versions_of(&row);
                self.push(key, row, Body::Reset(reset), context);
            }
            None => {}
        }
        Ok(())
    }

    /// Does one of the owners that were heard lack a version of this row?
    pub(super) fn is_lacking_there(&self, row: &Row) -> bool {
        self.disagreement.as_ref().is_some_and(|disagreement| {
            let mut shown = row.versions().keys();
            shown.any(|&dot| disagreement.lacking_there.contains(dot))
        })
    }

    /// Plans the reset of the counters at a path and below it, and of the shares in `keys`. A
    /// counter that is a key of its own has no index entry.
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
            // Those that are reset take no room in a step, and must not hide the others.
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

/// Returns how much of a share a removal is meant for. A condition has compared the key already.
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

/// The fingerprint of an excerpt does not notice later writes to other rows.
fn checks_whole_key(target: &Target) -> bool {
    target.only_if_current
        && target
            .fingerprint
            .as_ref()
            .is_none_or(|read| read.excerpt.is_none())
}
