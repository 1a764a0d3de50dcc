//! The counters of one actor in a set of dots.

use smallvec::SmallVec;

use crate::codec::{DecodeError, Decoder, Encoder};

/// Sorted ranges of counters from 1, both ends included. They are disjoint and not adjacent.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Ranges(pub(super) SmallVec<[(u64, u64); 1]>);

impl Clone for Ranges {
    /// Copies all ranges at once, which the derived method does not.
    fn clone(&self) -> Self {
        Self(SmallVec::from_slice(&self.0))
    }
}

impl Ranges {
    pub(super) fn contains(&self, counter: u64) -> bool {
        let after = self.0.partition_point(|&(first, _)| first <= counter);
        after
            .checked_sub(1)
            .and_then(|i| self.0.get(i))
            .is_some_and(|&(_, last)| counter <= last)
    }

    pub(super) fn base(&self) -> u64 {
        match self.0.first() {
            Some(&(1, last)) => last,
            _ => 0,
        }
    }

    pub(super) fn len(&self) -> u64 {
        let lengths = self
            .0
            .iter()
            .map(|(first, last)| (last - first).saturating_add(1));
        lengths.fold(0, u64::saturating_add)
    }

    pub(super) fn insert(&mut self, first: u64, last: u64) {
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

    pub(super) fn join(&mut self, other: &Self) {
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
        debug_assert!(
            joined.is_sorted_by(|a, b| a.1.saturating_add(1) < b.0),
            "ranges are ordered, and never touch"
        );
        self.0 = joined.into();
    }

    /// Returns the counters that are in `self` and not in `other`.
    pub(super) fn difference(&self, other: &Self) -> Self {
        let mut left = SmallVec::new();
        // Most sets are clocks without gaps.
        if let ([(first, last)], [(begin, end)]) = (&self.0[..], &other.0[..])
            && begin <= first
        {
            if end < last {
                left.push((*first.max(&(end + 1)), *last));
            }
            return Self(left);
        }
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

    pub(super) fn encode(&self, encoder: &mut Encoder) {
        encoder.varint(self.0.len() as u64);
        let mut before = 0;
        for &(first, last) in &self.0 {
            encoder.varint(first - before);
            encoder.varint(last - first);
            before = last;
        }
    }

    pub(super) fn decode(decoder: &mut Decoder<'_>) -> Result<Self, DecodeError> {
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
