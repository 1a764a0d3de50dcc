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

use smallvec::SmallVec;

use crate::actor::Actor;
use crate::codec::{DecodeError, Decoder, Encoder};
use crate::dot::Dot;

/// Sorted ranges of counters from 1, both ends included. They are disjoint and not adjacent.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranges(SmallVec<[(u64, u64); 1]>);

impl Clone for Ranges {
    /// Copies all ranges at once, which the derived method does not.
    fn clone(&self) -> Self {
        Self(SmallVec::from_slice(&self.0))
    }
}

impl Ranges {
    fn contains(&self, counter: u64) -> bool {
        let after = self.0.partition_point(|&(first, _)| first <= counter);
        after
            .checked_sub(1)
            .and_then(|i| self.0.get(i))
            .is_some_and(|&(_, last)| counter <= last)
    }

    fn base(&self) -> u64 {
        match self.0.first() {
            Some(&(1, last)) => last,
            _ => 0,
        }
    }

    fn insert(&mut self, first: u64, last: u64) {
        // Most events arrive in order.
        match self.0.last_mut() {
            Some((begin, _)) if first < *begin => self.insert_between(first, last),
            Some((_, end)) if first <= end.saturating_add(1) => *end = last.max(*end),
            Some(_) | None => self.0.push((first, last)),
        }
    }

    fn insert_between(&mut self, first: u64, last: u64) {
        // All ranges that overlap or touch the new one are merged with it.
        let from = self
            .0
            .partition_point(|&(_, end)| end.saturating_add(1) < first);
        let to = self
            .0
            .partition_point(|&(begin, _)| begin <= last.saturating_add(1));
        let merged =
            self.0.get(from..to).unwrap_or_default().iter().fold(
                (first, last),
                |(begin, end), &(other_begin, other_end)| {
                    (begin.min(other_begin), end.max(other_end))
                },
            );
        if from < to {
            self.0[from] = merged;
            self.0.drain(from + 1..to);
        } else {
            self.0.insert(from, merged);
        }
    }

    fn join(&mut self, other: &Self) {
        if let [(first, last)] = other.0[..] {
            return self.insert(first, last);
        }
        let mut joined: Vec<(u64, u64)> = Vec::with_capacity(self.0.len() + other.0.len());
        let mut here = self.0.iter().copied().peekable();
        let mut there = other.0.iter().copied().peekable();
        while let Some((first, last)) = match (here.peek(), there.peek()) {
            (Some(a), Some(b)) if b < a => there.next(),
            (Some(_), _) => here.next(),
            (None, _) => there.next(),
        } {
            match joined.last_mut() {
                Some((_, end)) if first <= end.saturating_add(1) => *end = last.max(*end),
                _ => joined.push((first, last)),
            }
        }
        self.0 = joined.into();
    }

    /// Returns the counters that are in `self` and not in `other`.
    fn difference(&self, other: &Self) -> Self {
        let mut left = SmallVec::new();
        let mut others = other.0.iter().copied().peekable();
        for &(first, last) in &self.0 {
            while others.next_if(|&(_, end)| end < first).is_some() {}
            // The start of the part that is not decided yet; `None` once a range of `other` covers
            // the end.
            let mut rest = Some(first);
            while let Some((from, (begin, end))) = rest.zip(others.peek().copied()) {
                if begin > last {
                    break;
                }
                if from < begin {
                    left.push((from, begin - 1));
                }
                rest = (end < last).then(|| end + 1);
                if rest.is_some() {
                    others.next();
                }
            }
            if let Some(from) = rest {
                left.push((from, last));
            }
        }
        Self(left)
    }

    fn encode(&self, encoder: &mut Encoder) {
        encoder.varint(self.0.len() as u64);
        let mut before = 0;
        for &(first, last) in &self.0 {
            encoder.varint(first - before);
            encoder.varint(last - first);
            before = last;
        }
    }

    fn decode(decoder: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let invalid = DecodeError::Invalid {
            field: "range of counters",
        };
        let count = decoder.count("ranges of counters")?;
        let mut ranges = SmallVec::with_capacity(count);
        let mut before = 0_u64;
        for index in 0..count {
            let gap = decoder.varint("gap before a range")?;
            // Adjacent ranges would have been merged. Only the first range may follow 0 directly.
            if gap == 0 || (index > 0 && gap == 1) {
                return Err(invalid);
            }
            let first = before.checked_add(gap).ok_or(invalid)?;
            let length = decoder.varint("length of a range")?;
            before = first.checked_add(length).ok_or(invalid)?;
            ranges.push((first, before));
        }
        if ranges.is_empty() {
            Err(invalid)
        } else {
            Ok(Self(ranges))
        }
    }
}

/// A set of dots.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct DotSet {
    /// Sorted by actor. Most sets have one actor with one range, and need no allocation.
    actors: SmallVec<[(Actor, Ranges); 1]>,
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
            self.ranges_mut(actor).insert(first, last);
        }
    }

    /// Adds every dot of `other`.
    pub fn join(&mut self, other: &Self) {
        for (actor, ranges) in &other.actors {
            match self.place_of(*actor) {
                Ok(place) => self.actors[place].1.join(ranges),
                Err(place) => self.actors.insert(place, (*actor, ranges.clone())),
            }
        }
    }

    /// Removes the dots at or below the base that `floor` has for their actor.
    pub fn remove_bases(&mut self, floor: &Self) {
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
            (base > 0).then(|| (actor, Ranges([(1, base)].into())))
        });
        Self {
            actors: bases.collect(),
        }
    }

    /// Returns the dots of this set that are not in `other`.
    #[must_use]
    pub fn difference(&self, other: &Self) -> Self {
        let none = Ranges::default();
        let left = self.actors.iter().filter_map(|&(actor, ref ranges)| {
            let left = ranges.difference(other.ranges_of(actor).unwrap_or(&none));
            (!left.0.is_empty()).then_some((actor, left))
        });
        Self {
            actors: left.collect(),
        }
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
        self.actors.is_empty()
    }

    /// Returns the number of dots in the set.
    #[must_use]
    pub fn len(&self) -> u64 {
        let lengths = self
            .ranges()
            .map(|(_, first, last)| (last - first).saturating_add(1));
        lengths.fold(0, u64::saturating_add)
    }

    /// Returns the actors that have dots in the set, in order.
    pub fn actors(&self) -> impl Iterator<Item = Actor> + '_ {
        self.actors.iter().map(|(actor, _)| *actor)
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
        self.actors.iter().flat_map(|&(actor, ref ranges)| {
            ranges
                .0
                .iter()
                .map(move |&(first, last)| (actor, first, last))
        })
    }

    /// Appends the number of actors, then each actor with its ranges as gaps and lengths.
    pub fn encode(&self, encoder: &mut Encoder) {
        encoder.varint(self.actors.len() as u64);
        for (actor, ranges) in &self.actors {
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
        Ok(Self { actors })
    }

    fn place_of(&self, actor: Actor) -> Result<usize, usize> {
        self.actors
            .binary_search_by_key(&actor, |(known, _)| *known)
    }

    fn ranges_of(&self, actor: Actor) -> Option<&Ranges> {
        self.place_of(actor).ok().map(|place| &self.actors[place].1)
    }

    /// Returns the ranges of an actor. The caller must not leave them empty.
    fn ranges_mut(&mut self, actor: Actor) -> &mut Ranges {
        let place = self.place_of(actor).unwrap_or_else(|place| {
            self.actors.insert(place, (actor, Ranges::default()));
            place
        });
        &mut self.actors[place].1
    }
}

impl FromIterator<Dot> for DotSet {
    fn from_iter<I: IntoIterator<Item = Dot>>(dots: I) -> Self {
        let mut set = Self::default();
        dots.into_iter().for_each(|dot| set.insert(dot));
        set
    }
}

#[cfg(test)]
mod tests;
