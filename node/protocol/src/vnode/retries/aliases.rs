//! Aliases: the copies of a version that arise when two coordinators apply the same write.
//!
//! Readers see a single copy. The rules here keep three of the [retry invariants](super).
//!
//! **Removed together.** A removal may have missed an alias that was still in transit. So when a
//! vnode finds one alias gone from a row and another surviving, the vnode removes the survivor with
//! an event of its own. This also applies to maxima, minima, sketches and the ends of lifetimes.
//! An attempt that finds an end as it should be writes none, which counts like a removed alias.
//!
//! **No lost writes** takes precedence. An add or an assignment overwrites the versions that its
//! coordinator has, so the survivor may be the last trace of another client's write:
//!
//! ```text
//!   A   has add x by client 2; client 1's add x overwrites that version     {A·7}
//!   B   applies client 1's retry, without having seen client 2's add        {B·3}
//!   B   client 3 removes x, having seen only B·3                            {}
//! ```
//!
//! Nobody has removed the add of client 2, so A·7 must stay. In general, a survivor is removed only
//! if every version that it overwrote would be gone anyway. `Alias::is_not_needed_for` lists the
//! evidence for that. Some evidence exists only while an alias arrives, so the record keeps the
//! finding for a later removal. Without evidence, the worst outcome is that the operation counts
//! again.
//!
//! For the same invariant, only versions in the same row are aliases. A retry that has reread a
//! list may insert its items between other neighbours, and so into other rows. The first attempt is
//! absent from these rows although nobody has removed it. The record therefore keeps the row of
//! each item.
//!
//! **Cause first.** The evidence depends on the order of arrival. So the removal of an alias must
//! not overtake its cause: other owners pull that removal together with its row. Nor may an alias
//! overtake a version that it overwrote ([`Records::may_overtake`]). A client's removal is pulled
//! too if only the sender's row can hold the evidence ([`Records::needs_senders_row`]).

use std::collections::BTreeSet;

use crate::base::event::Event;
use crate::base::keys::RowKey;
use crate::base::messages::Change;
use crate::base::storage::{Source, SourceError, Stage};
use crate::mutants::mutant;
use crate::vnode::retries::{Record, Records};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Duplicates;
use crdt::{Clock, Context, Dot, OpId, Row};

/// A change that was just applied to a row, and that may have added or removed an alias.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RowChange<'a> {
    pub key: &'a RowKey,
    pub before: &'a Row,
    /// The events that were applied with the change. Empty for a client's write at this vnode.
    pub events: &'a [&'a Event],
    /// For a client's write: the operation, and the versions that its delta overwrites.
    pub write: Option<(OpId, &'a Context)>,
    /// The row according to the owner or the clear that caused the change, with a full context.
    pub theirs: Option<&'a Row>,
}

/// Returns true if repeated writes to this leaf are aliases. Increments are cancelled instead, and
/// two clears are simply two removals.
pub(crate) fn has_aliases(leaf: Leaf) -> bool {
    let duplicates = leaf.rules().duplicates;
    mutant!(OffersHaveNoAliases => return duplicates == Duplicates::Aliases);
    duplicates != Duplicates::Additive && leaf != Leaf::Cleared
}

impl Records {
    /// Returns true if the row may hold aliases, or is a clear that may remove some.
    pub(crate) fn may_have_aliases(&self, key: &RowKey) -> bool {
        mutant!(AliasForgotten => return false);
        !self.duplicates.is_empty() && (has_aliases(key.leaf()) || key.leaf() == Leaf::Cleared)
    }

    /// Returns true if `event` may be an alias that overwrote a version which has not arrived yet.
    ///
    /// Such an event must be pulled with its row (*cause first*). If the version arrived after the
    /// alias, nobody could tell whether anything else had removed the version.
    pub(crate) fn may_overtake(
        &self,
        event: &Event,
        is_seen: impl Fn(Dot) -> bool,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        mutant!(AliasOvertakes => return Ok(false));
        match event.operation {
            Some(operation) if !event.covers.iter().all(is_seen) => {
                Ok(self.get(operation.id, stage)?.is_some())
            }
            Some(_) | None => Ok(false),
        }
    }

    /// Returns true if `change` removes one alias and leaves another, which overwrote a version
    /// that the delta does not mention.
    ///
    /// A delta lacks the versions that were already gone at the sender. Without the sender's row,
    /// the surviving alias would stay for *no lost writes*, and reads would show a deleted value.
    pub(crate) fn needs_senders_row(
        &self,
        change: &Change,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        mutant!(RemovalLeavesAlias => return Ok(false));
        let key = &change.event.row;
        let overwrites = |dot| change.overwrites(dot);
        if !self.may_have_aliases(key) || stage.overwritten(key.as_bytes(), &overwrites).is_some() {
            return Ok(false);
        }
        let row = stage.row(key)?;
        for (&dot, version) in row.versions().iter().filter(|(dot, _)| !overwrites(**dot)) {
            if let Some(id) = version.op.filter(|id| self.duplicates.contains(*id))
                && let Some(record) = self.get(id, stage)?
                && record.aliases_of(dot, key).into_iter().any(overwrites)
                && !covered_by(&record, &[dot]).iter().all(overwrites)
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns true if a peer's `row` has an unseen version whose operation is recorded here under
    /// other dots. The vnode may have removed that other attempt (*removed together*).
    pub(crate) fn has_new_alias(
        &self,
        key: &RowKey,
        row: &Row,
        seen: &Clock,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        mutant!(SyncKeepsNewAlias => return Ok(false));
        for (&dot, version) in row.versions() {
            if has_aliases(key.leaf())
                && !seen.contains(dot)
                && let Some(id) = version.op
                && let Some(record) = self.get(id, stage)?
                && (record.has_duplicates() || record.applied.offset_of(dot).is_none())
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns the versions in `after` that must be removed because an alias is gone (*removed
    /// together*), and records the evidence about the aliases that stay. `after` is the row after
    /// `change`, and `seen` is the vnode's clock.
    pub(crate) fn outdated_aliases(
        &mut self,
        change: &RowChange<'_>,
        after: &Row,
        seen: &Clock,
        stage: &mut Stage<'_>,
    ) -> Result<Context, SourceError> {
        let mut outdated = Context::default();
        let mut operations = change.operations(after);
        operations.retain(|id| self.duplicates.contains(*id));
        for id in operations {
            let Some(record) = self.get(id, stage)? else {
                continue;
            };
            let survivors =
                |row| self.covered_by_survivors(row, id, (change.key, after), seen, stage);
            let covered_here = survivors(change.before)?;
            let covered_there = change
                .theirs
                .map(survivors)
                .transpose()?
                .unwrap_or_default();
            let versions = after.versions().iter();
            for (&dot, _) in versions.filter(|(_, version)| version.op == Some(id)) {
                // An alias that is in the clock but not in the row has been removed.
                let others = record.aliases_of(dot, change.key).into_iter();
                let others = others.filter(|&alias| alias != dot && seen.contains(alias));
                let (visible, gone): (Vec<Dot>, Vec<Dot>) =
                    others.partition(|alias| after.versions().contains_key(alias));
                let overwritten = covered_by(&record, &[dot]);
                let alias = Alias {
                    dot,
                    id,
                    covered_by_visible: covered_by(&record, &visible),
                    covered_by_gone: covered_by(&record, &gone),
                    covered_here: &covered_here,
                    covered_there: &covered_there,
                    change,
                    seen,
                };
                let is_removed = !gone.is_empty()
                    || is_optional_end(&record, dot, &overwritten, change.key, seen);
                if is_removed && !self.has_overwritten_alone(&alias, &overwritten, stage)? {
                    outdated.insert(dot);
                } else {
                    self.keep_evidence(alias, &overwritten, after, stage)?;
                }
            }
        }
        Ok(outdated)
    }

    /// Returns the versions that may be missing from `row` only because a surviving alias of
    /// another operation than `id` has overwritten them. That alias may be removed too, so their
    /// absence is no evidence. `after` is the local row after the change.
    fn covered_by_survivors(
        &self,
        row: &Row,
        id: OpId,
        (key, after): (&RowKey, &Row),
        seen: &Clock,
        stage: &Stage<'_>,
    ) -> Result<DotSet, SourceError> {
        let mut covered = DotSet::default();
        mutant!(SurvivorIsEvidence => return Ok(covered));
        let mut left: Vec<Dot> = row.versions().keys().copied().collect();
        while let Some(dot) = left.pop() {
            let other = self.duplicates.of_dot(dot).filter(|&other| other != id);
            let Some(record) = other.map_or(Ok(None), |other| self.get(other, stage))? else {
                continue;
            };
            let mut gone = record.aliases_of(dot, key);
            gone.retain(|&it| {
                it != dot && seen.contains(it) && !after.versions().contains_key(&it)
            });
            if !gone.is_empty() {
                let mut anyway = covered_by(&record, &gone);
                anyway.insert(dot);
                let alone = covered_by(&record, &[dot]).difference(&anyway);
                left.extend(alone.difference(&covered).iter());
                covered.join(&alone);
            }
        }
        Ok(covered)
    }

    /// Drops from the record those `overwritten` versions that would be gone without `alias`. The
    /// context of a write does not name them, so a removal with that context could not tell.
    fn keep_evidence(
        &mut self,
        mut alias: Alias<'_>,
        overwritten: &DotSet,
        row: &Row,
        stage: &mut Stage<'_>,
    ) -> Result<(), SourceError> {
        mutant!(EvidenceForgotten => return Ok(()));
        if overwritten.iter().all(|dot| dot == alias.dot) {
            return Ok(());
        }
        // Another version that overwrote the same one may prove to be an alias too. If each relied
        // on the other, both could be removed (*no lost writes*).
        for (&dot, version) in row.versions().iter().filter(|(dot, _)| **dot != alias.dot) {
            if let Some(record) = version.op.map_or(Ok(None), |id| self.get(id, stage))? {
                alias.covered_by_visible.join(&covered_by(&record, &[dot]));
            }
        }
        let mut gone_anyway = DotSet::default();
        for dot in overwritten.iter().filter(|&dot| dot != alias.dot) {
            if !self.has_overwritten_alone(&alias, &DotSet::from_iter([dot]), stage)? {
                gone_anyway.insert(dot);
            }
        }
        if !gone_anyway.is_empty()
            && let Some(mut record) = self.get(alias.id, stage)?
        {
            record.narrow_covers(alias.dot, &overwritten.difference(&gone_anyway));
            self.write(alias.id, record, stage);
        }
        Ok(())
    }

    /// Returns true if `alias` may be the only reason why some `overwritten` version is gone. The
    /// alias must then stay (*no lost writes*).
    fn has_overwritten_alone(
        &self,
        alias: &Alias<'_>,
        overwritten: &DotSet,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        mutant!(AliasTakesAll => return Ok(false));
        let mut left: Vec<Dot> = overwritten.iter().collect();
        let mut visited = BTreeSet::from([alias.dot]);
        while let Some(dot) = left.pop() {
            if !visited.insert(dot) || alias.is_not_needed_for(dot) {
                continue;
            }
            // There is no direct evidence, but the overwritten version may have aliases too.
            let id = self.duplicates.of_dot(dot);
            let Some(record) = id.map_or(Ok(None), |id| self.get(id, stage))? else {
                return Ok(true);
            };
            let mut gone = record.aliases_of(dot, alias.change.key);
            gone.retain(|&other| alias.is_not_needed_for(other));
            if gone.is_empty() {
                return Ok(true);
            }
            // An alias of the overwritten version is gone anyway, so that version would go too
            // (*removed together*), unless it alone overwrote further versions. Check these next.
            let alone = covered_by(&record, &[dot]).difference(&covered_by(&record, &gone));
            left.extend(alone.iter());
        }
        Ok(false)
    }
}

/// Returns true if `dot` has changed the end of a lifetime, and another application has left that
/// end as it was.
fn is_optional_end(
    record: &Record,
    dot: Dot,
    overwritten: &DotSet,
    key: &RowKey,
    seen: &Clock,
) -> bool {
    mutant!(AbandonedEndStays => return false);
    if key.lifetime().is_none() || overwritten.is_empty() {
        return false;
    }
    let ends = record.aliases_of(dot, key);
    record.applied.spans().any(|(first, last)| {
        let is_in_span =
            |end: &Dot| end.actor == first.actor && (first.counter..=last).contains(&end.counter);
        seen.contains(first) && !ends.is_empty() && !ends.iter().any(is_in_span)
    })
}

/// Returns the versions of other operations that the given applications overwrote unseen.
pub(super) fn covered_by(record: &Record, applications: &[Dot]) -> DotSet {
    let mut all = DotSet::default();
    let covers = applications
        .iter()
        .filter_map(|&dot| record.covered_by(dot));
    covers.for_each(|covers| all.join(covers));
    all
}

/// A surviving alias: a version that is still in its row although another copy is gone.
struct Alias<'a> {
    dot: Dot,
    id: OpId,
    /// The versions overwritten by the other aliases that are still in the row.
    covered_by_visible: DotSet,
    /// The versions overwritten by the aliases that are gone.
    covered_by_gone: DotSet,
    /// The versions overwritten by the survivors of other operations, in the local row before the
    /// change and in the sender's row.
    covered_here: &'a DotSet,
    covered_there: &'a DotSet,
    change: &'a RowChange<'a>,
    seen: &'a Clock,
}

impl Alias<'_> {
    /// Returns true if the version `other` would be gone even without this alias, so that removing
    /// the alias keeps *no lost writes*.
    fn is_not_needed_for(&self, other: Dot) -> bool {
        // The write being applied belongs to another operation, and removes `other` itself.
        let is_removed = |(id, covered): (OpId, &Context)| id != self.id && covered.contains(other);
        // `other` was gone here before this alias arrived. This relies on *cause first*.
        let was_gone_here = self.seen.contains(other) && self.change.lacked(self.dot, other);
        // A peer or a clear has removed `other`, and does not show this alias in its place.
        let is_gone_there = self.change.theirs.is_some_and(|theirs| {
            mutant!(SendersRowIgnored => return false);
            let is_shown = |dot| theirs.versions().contains_key(&dot);
            theirs.context().contains(other) && !is_shown(other) && !is_shown(self.dot)
        });
        // Being gone here or there proves nothing if another surviving alias overwrote `other`. But
        // if a removed alias overwrote `other`, that removal applies to `other` as well.
        let is_gone = (was_gone_here && !self.covered_here.contains(other))
            || (is_gone_there && !self.covered_there.contains(other));
        (is_gone && !self.covered_by_visible.contains(other))
            || self.covered_by_gone.contains(other)
            || self.change.write.is_some_and(is_removed)
    }
}

impl RowChange<'_> {
    /// Returns the operations to check for aliases: each that gained or lost a version, or has an
    /// event in the change. If only the clock changed, returns the operations of all versions.
    fn operations(&self, after: &Row) -> BTreeSet<OpId> {
        let (before, after) = (self.before.versions(), after.versions());
        let both = before.iter().chain(after);
        // An end may become needless although its own version is untouched.
        let is_unchanged =
            (self.events.is_empty() && before == after) || self.key.lifetime().is_some();
        let changed = both
            .filter(|(dot, _)| is_unchanged || before.contains_key(dot) != after.contains_key(dot));
        let changed = changed.filter_map(|(_, version)| version.op);
        let entered = self.events.iter().filter_map(|event| event.operation);
        changed
            .chain(entered.map(|operation| operation.id))
            .collect()
    }

    /// Returns true if `dot` is new in the row, while `other` was neither in the row before nor
    /// among the events of this change.
    pub(super) fn lacked(&self, dot: Dot, other: Dot) -> bool {
        let was_here = |dot| self.before.versions().contains_key(&dot);
        let came = self.events.iter().any(|event| event.dot == other);
        !was_here(dot) && !was_here(other) && !came
    }
}
