//! Aliases: one version under several dots, because two coordinators applied the same write.
//!
//! Readers see one of them, and a context that covers one alias covers all. So where one alias is
//! gone from a row and another still stands there, the vnode removes the one that stands, by an
//! event of its own: the delete had not seen it only because it was on its way. That holds for
//! maxima, minima, sketches and the ends of windows, too.
//!
//! *Unless that alias alone overwrote something.* An add or an assignment overwrites what its
//! coordinator has, so an alias may stand for versions of other operations too, which those who
//! removed another alias had not seen. Such an alias stays, unless what it overwrote is gone
//! without it:
//!
//! - another alias that is gone overwrote the same,
//! - the write that removes the other alias covers it too,
//! - it was gone here before this alias came,
//! - an owner or a clear has removed it without knowing this alias, or
//! - one of these holds for an alias of it.
//!
//! So nothing is lost that nobody removed; at worst the operation counts again. For the third case,
//! the removal of an alias must not overtake its cause. So other owners pull it with its row. Nor
//! must an alias overtake what it overwrote ([`Records::may_overtake`]).
//!
//! *Only in one row.* A retry that has read a list anew may insert its items between other
//! neighbours, which is into other rows. No alias is gone there, since there never was one. The
//! record says into which row each item was inserted.

use std::collections::BTreeSet;

use crate::base::event::Event;
use crate::base::keys::RowKey;
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::partition::retries::{Record, Records};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Duplicates;
use crdt::{Clock, Context, Dot, OpId, Row};

/// How events have changed a row.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RowChange<'a> {
    pub key: &'a RowKey,
    pub before: &'a Row,
    /// The events that another node made, and that this vnode has entered.
    pub events: &'a [&'a Event],
    /// A client's operation and what it covers in the row, if the change is its delta.
    pub write: Option<(OpId, &'a Context)>,
    /// The row as the owner or the clear from which the change comes has it, with all it has seen.
    pub theirs: Option<&'a Row>,
}

/// Do the versions of this leaf have aliases? Two clears are two removals.
pub(crate) fn has_aliases(leaf: Leaf) -> bool {
    let duplicates = leaf.rules().duplicates;
    mutant!(OffersHaveNoAliases => return duplicates == Duplicates::Aliases);
    duplicates != Duplicates::Additive && leaf != Leaf::Cleared
}

impl Records {
    /// May a row hold aliases, or clear some?
    pub(crate) fn may_have_aliases(&self, key: &RowKey) -> bool {
        mutant!(AliasForgotten => return false);
        !self.duplicates.is_empty() && (has_aliases(key.leaf()) || key.leaf() == Leaf::Cleared)
    }

    /// May an event be an alias that has overwritten a version which this vnode has not seen? If
    /// that came later, nobody could tell any more whether it was gone without the alias.
    pub(crate) fn may_overtake(
        &self,
        event: &Event,
        is_seen: impl Fn(Dot) -> bool,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
        match event.operation {
            Some(operation) if !event.covers.iter().all(is_seen) => {
                Ok(self.get(operation.id, stage)?.is_some())
            }
            Some(_) | None => Ok(false),
        }
    }

    /// Does another owner's row show an unseen version whose operation is recorded here under
    /// other dots?
    pub(crate) fn has_new_alias(
        &self,
        key: &RowKey,
        row: &Row,
        seen: &Clock,
        stage: &Stage<'_>,
    ) -> Result<bool, SourceError> {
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

    /// Returns the versions in a row that have to go, since the change has removed an alias of
    /// each.
    pub(crate) fn outdated_aliases(
        &self,
        change: &RowChange<'_>,
        after: &Row,
        seen: &Clock,
        stage: &Stage<'_>,
    ) -> Result<Context, SourceError> {
        let mut outdated = Context::default();
        let operations = change.operations(after).into_iter();
        for id in operations.filter(|id| self.duplicates.contains(*id)) {
            let Some(record) = self.get(id, stage)? else {
                continue;
            };
            let versions = after.versions().iter();
            for (&dot, _) in versions.filter(|(_, version)| version.op == Some(id)) {
                let others = record.aliases_of(dot, change.key).into_iter();
                let others = others.filter(|&alias| alias != dot && seen.contains(alias));
                let (visible, gone): (Vec<Dot>, Vec<Dot>) =
                    others.partition(|alias| after.versions().contains_key(alias));
                if gone.is_empty() {
                    continue;
                }
                let alias = Alias {
                    dot,
                    id,
                    covered_by_visible: covered_by(&record, &visible),
                    covered_by_gone: covered_by(&record, &gone),
                    change,
                    seen,
                };
                if !self.has_overwritten_alone(&alias, &covered_by(&record, &[dot]), stage)? {
                    outdated.insert(dot);
                }
            }
        }
        Ok(outdated)
    }

    /// Does an alias stand for one of the `overwritten` versions, which is not gone without it?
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
            let id = self.duplicates.of_dot(dot);
            let Some(record) = id.map_or(Ok(None), |id| self.get(id, stage))? else {
                return Ok(true);
            };
            let mut gone = record.aliases_of(dot, alias.change.key);
            gone.retain(|&other| alias.is_not_needed_for(other));
            if gone.is_empty() {
                return Ok(true);
            }
            // That version would go with its alias, unless it stands for others in turn.
            let alone = covered_by(&record, &[dot]).difference(&covered_by(&record, &gone));
            left.extend(alone.iter());
        }
        Ok(false)
    }
}

/// Returns what these applications of an operation have overwritten.
fn covered_by(record: &Record, applications: &[Dot]) -> DotSet {
    let mut all = DotSet::default();
    let covers = applications
        .iter()
        .filter_map(|&dot| record.covered_by(dot));
    covers.for_each(|covers| all.join(covers));
    all
}

/// A version that stands in its row, although an alias of it is gone.
struct Alias<'a> {
    dot: Dot,
    id: OpId,
    /// What its other aliases have overwritten: those that still stand, and those that are gone.
    covered_by_visible: DotSet,
    covered_by_gone: DotSet,
    change: &'a RowChange<'a>,
    seen: &'a Clock,
}

impl Alias<'_> {
    /// Is another version of the row gone without this one?
    fn is_not_needed_for(&self, other: Dot) -> bool {
        let is_removed = |(id, covered): (OpId, &Context)| id != self.id && covered.contains(other);
        let was_gone_here = self.seen.contains(other) && self.change.lacked(self.dot, other);
        let is_gone_there = self.change.theirs.is_some_and(|theirs| {
            let is_shown = |dot| theirs.versions().contains_key(&dot);
            theirs.context().contains(other) && !is_shown(other) && !is_shown(self.dot)
        });
        ((was_gone_here || is_gone_there) && !self.covered_by_visible.contains(other))
            || self.covered_by_gone.contains(other)
            || self.change.write.is_some_and(is_removed)
    }
}

impl RowChange<'_> {
    /// Returns the operations whose versions have come or gone, and those of the events. If only
    /// the clock has changed, it returns those of all versions.
    fn operations(&self, after: &Row) -> BTreeSet<OpId> {
        let (before, after) = (self.before.versions(), after.versions());
        let both = before.iter().chain(after);
        let is_unchanged = self.events.is_empty() && before == after;
        let changed = both
            .filter(|(dot, _)| is_unchanged || before.contains_key(dot) != after.contains_key(dot));
        let changed = changed.filter_map(|(_, version)| version.op);
        let entered = self.events.iter().filter_map(|event| event.operation);
        changed
            .chain(entered.map(|operation| operation.id))
            .collect()
    }

    /// Did `dot` come with this change, while `other` neither was in the row nor came too?
    fn lacked(&self, dot: Dot, other: Dot) -> bool {
        let was_here = |dot| self.before.versions().contains_key(&dot);
        let came = self.events.iter().any(|event| event.dot == other);
        !was_here(dot) && !was_here(other) && !came
    }
}
