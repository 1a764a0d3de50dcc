//! Replaces archives in messages by their names, and expands the names again ([`crate::archives`]).

use std::borrow::Cow;
use std::sync::Arc;

use crate::base::messages::{Change, Difference, Replicate, RowsRead};
use crate::mutants::mutant;
use crdt::dots::{Archive, DotSet};
use crdt::{Clock, Context};

/// Looks up archives by name.
pub(crate) trait ExpandsArchives {
    /// Returns the dots of an archive together with `rest`; `None` if the name is unknown.
    fn expand(&self, name: u64, rest: DotSet) -> Option<DotSet>;
}

impl Replicate {
    /// Returns the request with names in place of archives; `None` if no delta uses an archive.
    pub(crate) fn shortened(&self) -> Option<Self> {
        let names = self
            .changes
            .iter()
            .map(|change| name_in(change.delta.context().dots()));
        let names = names
            .enumerate()
            .filter_map(|(index, name)| Some((index, name?)));
        let archives: Vec<(usize, u64)> = names.collect();
        let shorten = |change: &Change| {
            let mut short = change.clone();
            short
                .delta
                .set_context(Context::of(change.delta.context().dots().without_archive()));
            short
        };
        (!archives.is_empty()).then(|| Self {
            changes: self.changes.iter().map(shorten).collect(),
            archives,
            ..*self
        })
    }

    /// Returns the changes with whole contexts; `None` if an archive is unknown.
    pub(crate) fn expanded(&self, archives: &impl ExpandsArchives) -> Option<Cow<'_, [Change]>> {
        let mut changes = Cow::from(&self.changes);
        for &(index, name) in &self.archives {
            let delta = &mut changes.to_mut().get_mut(index)?.delta;
            let whole = archives.expand(name, delta.context().dots().clone());
            mutant!(ArchiveIgnoredByReplica => if whole.is_none() { continue });
            delta.set_context(Context::of(whole?));
        }
        Some(changes)
    }
}

impl RowsRead {
    /// Omits the archive `name` from the clock, if the clock shares that archive.
    pub(crate) fn shorten(&mut self, name: Option<u64>) {
        self.archive = shorten(&mut [&mut self.clock], name);
    }

    /// Restores the archive that the request named. Returns false if the reply omitted a different
    /// archive, which leaves the clock incomplete.
    pub(crate) fn expand(&mut self, named: Option<&Arc<Archive>>) -> bool {
        let Some(name) = self.archive.take() else {
            return true;
        };
        let named = named.filter(|archive| archive.name() == name);
        named
            .inspect(|archive| {
                let mut whole = self.clock.dots().clone();
                whole.join_archive(archive);
                self.clock = Clock::of(whole);
            })
            .is_some()
    }
}

impl Difference {
    /// Omits the archive `name` from the clocks, if both share that archive.
    pub(crate) fn shortened(mut self, name: Option<u64>) -> Self {
        self.archive = shorten(&mut [&mut self.clock, &mut self.durable], name);
        self
    }

    /// Returns the answer with whole clocks; `None` if the archive is unknown.
    pub(crate) fn expanded(mut self, archives: &impl ExpandsArchives) -> Option<Self> {
        if let Some(name) = self.archive.take() {
            for clock in [&mut self.clock, &mut self.durable] {
                *clock = Clock::of(archives.expand(name, clock.dots().clone())?);
            }
        }
        Some(self)
    }
}

/// Omits the archive `name` if all `clocks` share it. Returns the name if the clocks were changed.
fn shorten(clocks: &mut [&mut Clock], name: Option<u64>) -> Option<u64> {
    let name = name.filter(|_| clocks.iter().all(|clock| name_in(clock.dots()) == name))?;
    for clock in clocks {
        **clock = Clock::of(clock.dots().without_archive());
    }
    Some(name)
}

/// Returns the name of the archive that a set shares.
pub(crate) fn name_in(dots: &DotSet) -> Option<u64> {
    dots.archive().map(|archive| archive.name())
}
