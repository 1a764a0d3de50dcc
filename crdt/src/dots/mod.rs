//! Sets of dots, stored as ranges of counters for each actor.
//!
//! Clocks and contexts are both such sets and differ in what they claim (see [`crate::clock`] and
//! [`crate::context`]). A range that starts at 1 is the actor's *base*: its contiguous history, one
//! entry of a version vector. The other ranges are exact dots.
//!
//! ```text
//!   counters   1 2 3 4 5 6 7 8 9
//!   in the set # # # # . # # . #      ranges (1,4) (6,7) (9,9)      base 4
//! ```

mod archive;
mod ranges;

use std::sync::Arc;

use smallvec::SmallVec;

use crate::actor::Actor;
use crate::codec::{DecodeError, Decoder, Encoder};
use crate::dot::Dot;
pub use archive::Archive;
use ranges::Ranges;

/// A set of dots.
#[derive(Debug, Clone, Default)]
pub struct DotSet {
    /// Sorted by actor. Most sets have one actor with one range, and need no allocation. An actor
    /// of the archive is listed only if it has further dots, and then with all of them.
    actors: SmallVec<[(Actor, Ranges); 1]>,
    /// The archive's dots belong to the set too.
    archive: Option<Arc<Archive>>,
}

impl DotSet {
    /// Adds one dot.
    pub fn insert(&mut self, dot: Dot) {
        self.insert_range(dot.actor, dot.counter, dot.counter);
    }

    /// Adds the dots `first..=last` of `actor`. Counter 0 names no event and is skipped.
    pub fn insert_range(&mut self, actor: Actor, first: u64, last: u64) {
        let first = first.max(1);
        if first <= last {
            self.join_actor(actor, &Ranges([(first, last)].into()));
        }
    }

    /// Adds every dot of `other`.
    pub fn join(&mut self, other: &Self) {
        if let Some(archive) = &other.archive {
            self.join_archive(archive);
        }
        self.join_entries(&other.actors);
        debug_assert!(self.covers(other), "a join has every dot of both sets");
    }

    /// Adds every dot of an archive. The set keeps a reference to the larger of this archive and
    /// the previous archive.
    pub fn join_archive(&mut self, archive: &Arc<Archive>) {
        match &self.archive {
            Some(own) if own.name() == archive.name() => {}
            Some(own) if own.events() > archive.events() => self.join_entries(&archive.bases),
            Some(_) | None => self.rebase(archive),
        }
    }

    /// Saves memory by referring to an archive, if the set covers the archive. The set's dots do
    /// not change.
    pub fn share(&mut self, archive: &Arc<Archive>) {
        let is_shared = self
            .archive()
            .is_some_and(|own| own.name() == archive.name());
        let has_base = |(actor, ranges): &(Actor, Ranges)| self.base(*actor) >= ranges.base();
        if !is_shared && archive.bases.iter().all(has_base) {
            self.rebase(archive);
        }
    }

    /// Returns the archive that the set shares.
    #[must_use]
    pub fn archive(&self) -> Option<&Arc<Archive>> {
        self.archive.as_ref()
    }

    /// Returns the dots of the actors that differ from the archive. Joining the result with the
    /// archive restores this set.
    #[must_use]
    pub fn without_archive(&self) -> Self {
        Self::of(self.actors.clone())
    }

    /// Removes the dots at or below the base that `floor` has for their actor.
    pub fn remove_bases(&mut self, floor: &Self) {
        if self.archive.is_some() {
            *self = Self::of(self.entries_beside(floor).cloned().collect());
        }
        self.actors.retain(|(actor, ranges)| {
            let base = floor.base(*actor);
            if base > 0 {
                ranges.0.retain_mut(|(first, last)| {
                    *first = (*first).max(base.saturating_add(1));
                    base < *last
                });
            }
            !ranges.0.is_empty()
        });
    }

    /// Returns whether `dot` is in the set.
    #[must_use]
    pub fn contains(&self, dot: Dot) -> bool {
        self.ranges_of(dot.actor)
            .is_some_and(|ranges| ranges.contains(dot.counter))
    }

    /// Returns the greatest counter up to which all events of `actor` are in the set, or 0.
    #[must_use]
    pub fn base(&self, actor: Actor) -> u64 {
        self.ranges_of(actor).map_or(0, Ranges::base)
    }

    /// Returns the greatest counter of `actor` in the set, or 0.
    #[must_use]
    pub fn last(&self, actor: Actor) -> u64 {
        self.ranges_of(actor)
            .and_then(|ranges| ranges.0.last())
            .map_or(0, |&(_, last)| last)
    }

    /// Returns only the contiguous histories: the set's version vector.
    #[must_use]
    pub fn bases(&self) -> Self {
        let bases = self.actors.iter().filter_map(|&(actor, ref ranges)| {
            let base = ranges.base();
            let archived = self.archived(actor).map_or(0, Ranges::base);
            (base > archived).then(|| (actor, Ranges([(1, base)].into())))
        });
        Self {
            actors: bases.collect(),
            archive: self.archive.clone(),
        }
    }

    /// Returns the dots of this set that are not in `other`.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let none = Ranges::default();
        let left = self
            .entries_beside(other)
            .filter_map(|&(actor, ref ranges)| {
                let left = ranges.difference(other.ranges_of(actor).unwrap_or(&none));
                (!left.0.is_empty()).then_some((actor, left))
            });
        Self::of(left.collect())
    }

    /// Returns the dots that are in both sets.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.difference(&self.difference(other))
    }

    /// Returns the dots of this set up to `last`, in the order of dots; none without `last`.
    #[must_use]
    pub fn up_to(&self, last: Option<Dot>) -> Self {
        let mut beginning = Self::default();
        for (actor, from, to) in self.ranges() {
            let Some(end) = last.filter(|last| Dot::new(actor, from) <= *last) else {
                break;
            };
            let to = if actor == end.actor {
                to.min(end.counter)
            } else {
                to
            };
            beginning.insert_range(actor, from, to);
        }
        beginning
    }

    /// Returns whether this set holds all dots of `other`.
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        other.difference(self).is_empty()
    }

    /// Returns whether the set is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries().next().is_none()
    }

    /// Returns the number of dots in the set.
    #[must_use]
    pub fn len(&self) -> u64 {
        let archived = |actor| self.archived(actor).map_or(0, Ranges::base);
        let lengths = self
            .actors
            .iter()
            .map(|(actor, ranges)| ranges.len() - archived(*actor));
        lengths.fold(
            self.archive().map_or(0, |it| it.events()),
            u64::saturating_add,
        )
    }

    /// Returns the actors that have dots in the set, in order.
    pub fn actors(&self) -> impl Iterator<Item = Actor> + '_ {
        self.entries().map(|(actor, _)| *actor)
    }

    /// Returns all dots in order. Ranges can be long, so use it only for sets that are known to be
    /// small.
    pub fn iter(&self) -> impl Iterator<Item = Dot> + '_ {
        let ranges = self.ranges();
        ranges.flat_map(|(actor, first, last)| {
            (first..=last).map(move |counter| Dot::new(actor, counter))
        })
    }

    /// Returns all ranges as (actor, first, last), in order.
    pub fn ranges(&self) -> impl Iterator<Item = (Actor, u64, u64)> + '_ {
        self.entries().flat_map(|&(actor, ref ranges)| {
            ranges
                .0
                .iter()
                .map(move |&(first, last)| (actor, first, last))
        })
    }

    /// Appends the number of actors, then each actor with its ranges as gaps and lengths.
    pub fn encode(&self, encoder: &mut Encoder) {
        let unarchived = self
            .actors
            .iter()
            .filter(|(actor, _)| self.archived(*actor).is_none());
        let archived = self.archive().map_or(0, |archive| archive.bases.len());
        encoder.varint((archived + unarchived.count()) as u64);
        for (actor, ranges) in self.entries() {
            actor.encode(encoder);
            ranges.encode(encoder);
        }
    }

    /// Reads a set that [`DotSet::encode`] wrote.
    ///
    /// # Errors
    /// When the bytes are not the canonical encoding of a set.
    pub fn decode(decoder: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let count = decoder.count("actors of a set of dots")?;
        let mut actors = SmallVec::new();
        for _ in 0..count {
            let actor = Actor::decode(decoder)?;
            if actors
                .last()
                .is_some_and(|(last, _): &(Actor, _)| *last >= actor)
            {
                return Err(DecodeError::Invalid {
                    field: "order of actors",
                });
            }
            actors.push((actor, Ranges::decode(decoder)?));
        }
        Ok(Self::of(actors))
    }

    fn of(actors: SmallVec<[(Actor, Ranges); 1]>) -> Self {
        Self {
            actors,
            archive: None,
        }
    }

    /// Returns all actors with their ranges, in order.
    fn entries(&self) -> impl Iterator<Item = &(Actor, Ranges)> {
        merge(
            &self.actors,
            self.archive().map_or(&[], |archive| &archive.bases),
        )
    }

    /// Returns the same without those that are in `other` because it shares the same archive.
    fn entries_beside(&self, other: &Self) -> impl Iterator<Item = &(Actor, Ranges)> + use<'_> {
        let archive = self.archive().filter(|_| !self.has_archive_of(other));
        merge(&self.actors, archive.map_or(&[], |archive| &archive.bases))
    }

    fn has_archive_of(&self, other: &Self) -> bool {
        self.archive().map(|it| it.name()) == other.archive().map(|it| it.name())
    }

    /// Adds the dots of an archive, and shares it in place of any other.
    fn rebase(&mut self, archive: &Arc<Archive>) {
        let before = std::mem::take(self);
        self.archive = Some(Arc::clone(archive));
        for (actor, ranges) in before.entries() {
            self.join_actor(*actor, ranges);
        }
    }

    fn join_entries(&mut self, entries: &[(Actor, Ranges)]) {
        for (actor, ranges) in entries {
            self.join_actor(*actor, ranges);
        }
    }

    fn join_actor(&mut self, actor: Actor, ranges: &Ranges) {
        match self.place_of(actor) {
            Ok(place) => self.actors[place].1.join(ranges),
            Err(place) => {
                let (mut all, archived) = (ranges.clone(), self.archived(actor));
                archived.inspect(|archived| all.join(archived));
                if archived != Some(&all) {
                    self.actors.insert(place, (actor, all));
                }
            }
        }
    }

    fn ranges_of(&self, actor: Actor) -> Option<&Ranges> {
        let listed = self.place_of(actor).ok().map(|place| &self.actors[place].1);
        listed.or_else(|| self.archived(actor))
    }

    fn archived(&self, actor: Actor) -> Option<&Ranges> {
        self.archive()?.ranges_of(actor)
    }

    fn place_of(&self, actor: Actor) -> Result<usize, usize> {
        self.actors
            .binary_search_by_key(&actor, |(known, _)| *known)
    }
}

/// Merges two sorted lists. Of an actor in both, `listed` has all ranges.
fn merge<'a>(
    mut listed: &'a [(Actor, Ranges)],
    mut archived: &'a [(Actor, Ranges)],
) -> impl Iterator<Item = &'a (Actor, Ranges)> {
    std::iter::from_fn(move || match (listed.first(), archived.first()) {
        (Some((next, _)), Some((old, _))) if next == old => {
            archived.split_off_first();
            listed.split_off_first()
        }
        (Some((next, _)), Some((old, _))) if old < next => archived.split_off_first(),
        (Some(_), _) => listed.split_off_first(),
        (None, _) => archived.split_off_first(),
    })
}

impl PartialEq for DotSet {
    fn eq(&self, other: &Self) -> bool {
        self.entries_beside(other).eq(other.entries_beside(self))
    }
}

impl Eq for DotSet {}

impl FromIterator<Dot> for DotSet {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut set = Self::default();
        dots.into_iter().for_each(|dot| set.insert(dot));
        set
    }
}

#[cfg(test)]
mod tests;
