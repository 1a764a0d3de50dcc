//! Turns the candidates of one round of a find into hits.
//!
//! Each key is read once, and is a hit wherever its values match within the rest of the round's
//! range. So a value that changes meanwhile is not missed, unless it leaves that range. A stale
//! entry repeats no document: outside of the range, the document belongs to another round.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde_bytes::ByteBuf;

use crate::find::{Candidate, CandidatePage};
use crate::requests::Key;
use ring::mutant;

/// The unread candidates of a round, and the hits that have to wait for them.
#[derive(Debug)]
pub struct FindHits<H> {
    is_descending: bool,
    /// The bounds of the positions whose hits are not released, in the direction of the find.
    from: Option<ByteBuf>,
    to: Option<ByteBuf>,
    unread: VecDeque<Candidate>,
    read: BTreeSet<Key>,
    hits: BTreeMap<Candidate, H>,
}

impl<H> FindHits<H> {
    /// Begins the round whose request has continued at `from`.
    #[must_use]
    pub fn new(from: Option<ByteBuf>, page: CandidatePage) -> Self {
        let mut round = Self {
            is_descending: page.is_descending,
            from,
            to: page.next,
            unread: page.candidates.into(),
            read: BTreeSet::new(),
            hits: BTreeMap::new(),
        };
        let mut unread = std::mem::take(&mut round.unread);
        unread.retain(|candidate| round.contains(&candidate.position));
        Self { unread, ..round }
    }

    /// Returns whether every candidate is read.
    #[must_use]
    pub fn is_read(&self) -> bool {
        self.unread.is_empty()
    }

    /// Returns the next candidates to read, one for each key.
    pub fn unread(&self) -> impl Iterator<Item = &Candidate> {
        let mut listed = BTreeSet::new();
        let unread = self.unread.iter();
        unread.filter(move |it| !self.read.contains(&it.key) && listed.insert(&it.key))
    }

    /// Notes the read of a key, whose document matches at these positions. Returns those at which
    /// the caller must [add](Self::add) a hit.
    pub fn handle_read(
        &mut self,
        candidate: &Candidate,
        mut positions: Vec<ByteBuf>,
    ) -> Vec<Candidate> {
        mutant!(FindTrustsCandidates => positions = vec![candidate.position.clone()]);
        mutant!(FindDropsMovedValues => positions.retain(|it| {
            self.unread.iter().any(|unread| unread.position == *it)
        }));
        self.read.insert(candidate.key.clone());
        while (self.unread.pop_front_if(|it| self.read.contains(&it.key))).is_some() {}
        positions.retain(|position| self.contains(position));
        let hit = |position| Candidate {
            position,
            key: candidate.key.clone(),
        };
        positions.into_iter().map(hit).collect()
    }

    /// Keeps a hit until all candidates before it are read.
    pub fn add(&mut self, place: Candidate, hit: H) {
        self.hits.insert(place, hit);
    }

    /// Returns, in order, the hits that no unread candidate precedes.
    pub fn release(&mut self) -> Vec<(Candidate, H)> {
        let waiting = self.unread.front();
        let is_released = |hit: &Candidate, _: &mut H| {
            waiting.is_none_or(|it| (hit.position < it.position) != self.is_descending)
        };
        let mut released = Vec::from_iter(self.hits.extract_if(.., is_released));
        if self.is_descending {
            released.reverse();
        }
        let before_waiting = waiting.map(|it| it.passed(!self.is_descending));
        let behind_released = || Some(released.last()?.0.passed(self.is_descending));
        let from = before_waiting
            .or_else(|| self.to.clone())
            .or_else(behind_released);
        self.from = from.or_else(|| self.from.take());
        released
    }

    /// Returns the position before which all hits are released.
    #[must_use]
    pub fn progress(&self) -> Option<&ByteBuf> {
        self.from.as_ref()
    }

    fn contains(&self, position: &ByteBuf) -> bool {
        mutant!(FindMatchesAnyTerm => return true);
        let is_before = |bound: &ByteBuf| (position < bound) != self.is_descending;
        !self.from.as_ref().is_some_and(is_before) && self.to.as_ref().is_none_or(is_before)
    }
}

#[cfg(test)]
mod tests {
    use super::{ByteBuf, Candidate, CandidatePage, FindHits};
    use crate::mutants::{Mutant, assert_catches};

    fn position(value: u8, key: &str) -> ByteBuf {
        [&[value], key.as_bytes()].concat().into()
    }

    /// Reads a round of the values 10 to 49. Each key has an entry, and perhaps another value.
    fn hits(is_descending: bool, keys: &[(&str, u8, u8)]) -> String {
        let mut bounds = [10, 50].map(|value| Some(position(value, "")));
        bounds.rotate_left(is_descending.into());
        let [from, next] = bounds;
        let candidates = keys.iter().map(|&(key, entry, _)| Candidate {
            position: position(entry, key),
            key: key.into(),
        });
        let mut page = CandidatePage::default();
        page.unite(CandidatePage {
            candidates: candidates.collect(),
            next,
            is_descending,
            ..CandidatePage::default()
        });
        let mut round = FindHits::new(from, page);
        for candidate in Vec::from_iter(round.unread().cloned()) {
            let now = keys.iter().find(|it| candidate.key == it.0.into());
            let now = now.map(|&(key, _, value)| position(value, key));
            for place in round.handle_read(&candidate, Vec::from_iter(now)) {
                round.add(place, ());
            }
        }
        let released = round.release().into_iter();
        released.map(|(hit, ())| hit.key.to_string()).collect()
    }

    #[test]
    fn a_value_that_has_moved_within_the_round_is_sorted_at_its_new_position() {
        let keys = [("a", 20, 45), ("b", 30, 30), ("c", 40, 15)];
        assert_catches(Mutant::FindDropsMovedValues, || {
            hits(false, &keys) == "cba" && hits(true, &keys) == "abc"
        });
    }

    #[test]
    fn stale_entries_repeat_no_document() {
        let keys = [("a", 20, 5), ("b", 25, 30), ("b", 30, 30), ("c", 40, 55)];
        assert_catches(Mutant::FindMatchesAnyTerm, || {
            hits(false, &keys) == "b" && hits(true, &keys) == "b"
        });
    }
}
