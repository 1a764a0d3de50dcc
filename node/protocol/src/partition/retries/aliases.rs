//! Aliases: one version under several dots, because two coordinators applied the same write.
//!
//! Readers see one of them, and a context that covers one alias covers all. So where one alias is
//! gone from a row and another still stands there, the vnode removes the one that stands, by an
//! event of its own: the delete had not seen it only because it was on its way.
//!
//! *Unless that alias alone overwrote something.* An add or an assignment overwrites what its
//! coordinator has, so an alias may stand for versions of other operations too, which those who
//! removed another alias had not seen. Such an alias stays, unless what it overwrote is gone
//! without it: another alias that is gone overwrote the same, or the overwritten version was gone
//! here before this alias came. So nothing is lost that nobody removed; at worst the operation
//! counts again. That is rare, since a retry leaves what others wrote standing (`siblings`).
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
use crdt::kinds::rules::Duplicates;
use crdt::{Clock, Context, Dot, OpId, Row};

/// How events have changed a row.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RowChange<'a> {
    pub key: &'a RowKey,
    pub before: &'a Row,
    pub after: &'a Row,
    /// The events that another node made, and that this vnode has entered.
    pub events: &'a [&'a Event],
}

impl Records {
    /// May a row hold aliases?
    pub(crate) fn may_have_aliases(&self, key: &RowKey) -> bool {
        mutant!(AliasForgotten => return false);
        !self.duplicates.is_empty() && key.leaf().rules().duplicates == Duplicates::Aliases
    }

    /// Returns the versions in a row that have to go, since the change has removed an alias of
    /// each.
    pub(crate) fn outdated_aliases(
        &self,
        change: &RowChange<'_>,
        seen: &Clock,
        stage: &Stage<'_>,
    ) -> Result<Context, SourceError> {
        let mut outdated = Context::default();
        let operations = change.operations().into_iter();
        for id in operations.filter(|id| self.duplicates.contains(*id)) {
            let Some(record) = self.get(id, stage)? else {
                continue;
            };
            let versions = change.after.versions().iter();
            let of_operation = versions.filter(|(_, version)| version.op == Some(id));
            for (&dot, _) in of_operation {
                if self.is_outdated(dot, &record, change, seen) {
                    outdated.insert(dot);
                }
            }
        }
        Ok(outdated)
    }

    /// Does a version have to go? It does if an alias of it is gone, unless it stands for versions
    /// of others.
    fn is_outdated(&self, dot: Dot, record: &Record, change: &RowChange<'_>, seen: &Clock) -> bool {
        let others = record.aliases_of(dot, change.key);
        let others = others.filter(|&alias| alias != dot && seen.contains(alias));
        let (visible, gone) = others.partition(|alias| change.after.versions().contains_key(alias));
        let aliases = Aliases {
            dot,
            record,
            visible,
            gone,
        };
        !aliases.gone.is_empty() && !self.has_overwritten_alone(&aliases, change, seen)
    }

    /// Did a version overwrite another one that is not gone without it?
    fn has_overwritten_alone(
        &self,
        aliases: &Aliases<'_>,
        change: &RowChange<'_>,
        seen: &Clock,
    ) -> bool {
        mutant!(AliasTakesAll => return false);
        let overwritten = aliases.record.covered_by(aliases.dot);
        let mut overwritten = overwritten.into_iter().flat_map(DotSet::iter);
        overwritten.any(|other| {
            // A version that has aliases may have gone with them, and they because of what this
            // version overwrote. That such a version is gone proves nothing.
            let was_gone = seen.contains(other)
                && change.lacked(aliases.dot, other)
                && !self.duplicates.contains_dot(other)
                && !aliases.have_overwritten(&aliases.visible, other);
            !was_gone && !aliases.have_overwritten(&aliases.gone, other)
        })
    }
}

/// The other aliases of a version in its row: those that still stand there, and those that are
/// gone.
struct Aliases<'a> {
    dot: Dot,
    record: &'a Record,
    visible: Vec<Dot>,
    gone: Vec<Dot>,
}

impl Aliases<'_> {
    /// Did one of these applications overwrite a version?
    fn have_overwritten(&self, applications: &[Dot], version: Dot) -> bool {
        let mut covers = applications
            .iter()
            .filter_map(|&dot| self.record.covered_by(dot));
        covers.any(|covers| covers.contains(version))
    }
}

impl RowChange<'_> {
    /// Returns the operations whose versions are gone from the row, and those of the events.
    fn operations(&self) -> BTreeSet<OpId> {
        let before = self.before.versions().iter();
        let gone = before.filter(|(dot, _)| !self.after.versions().contains_key(dot));
        let gone = gone.filter_map(|(_, version)| version.op);
        let entered = self.events.iter().filter_map(|event| event.operation);
        gone.chain(entered.map(|operation| operation.id)).collect()
    }

    /// Did `dot` come with this change, while `other` neither was in the row nor came too?
    fn lacked(&self, dot: Dot, other: Dot) -> bool {
        let was_here = |dot| self.before.versions().contains_key(&dot);
        let came = self.events.iter().any(|event| event.dot == other);
        !was_here(dot) && !was_here(other) && !came
    }
}
