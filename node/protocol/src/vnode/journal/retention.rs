//! Groups a journal's entries into segments, so that old entries can be deleted without being read.
//!
//! New entries belong to the open segment. That segment is closed after an eighth of the retention,
//! or when so large that a restart should not forget its size.

use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::DotSet;

/// The age and the size of the entries of a journal.
#[derive(Debug, Default)]
pub(super) struct Segments {
    /// Oldest first.
    closed: Vec<Segment>,
    /// When the open segment began, in milliseconds since the Unix epoch.
    opened_ms: u64,
    open_bytes: u64,
}

#[derive(Debug)]
struct Segment {
    closed_ms: u64,
    bytes: u64,
    events: DotSet,
}

impl Segments {
    pub(super) fn bytes(&self) -> u64 {
        self.open_bytes + self.closed.iter().map(|period| period.bytes).sum::<u64>()
    }

    /// Counts a new entry.
    pub(super) fn add(&mut self, bytes: usize) {
        self.open_bytes += bytes as u64;
    }

    /// Returns whether the open segment is to be closed.
    pub(super) fn is_full(&self, now_ms: u64, keep_ms: u64) -> bool {
        self.open_bytes >= SEGMENT_BYTES || self.closes_ms(keep_ms) <= now_ms
    }

    /// Returns whether the oldest segment has been kept long enough.
    pub(super) fn has_expired(&self, now_ms: u64, keep_ms: u64) -> bool {
        self.expires_ms(keep_ms) <= now_ms
    }

    pub(super) fn next_due_ms(&self, keep_ms: u64) -> u64 {
        self.closes_ms(keep_ms).min(self.expires_ms(keep_ms))
    }

    fn closes_ms(&self, keep_ms: u64) -> u64 {
        self.opened_ms.saturating_add(keep_ms / 8)
    }

    fn expires_ms(&self, keep_ms: u64) -> u64 {
        let oldest = self.closed.first();
        oldest.map_or(u64::MAX, |period| period.closed_ms.saturating_add(keep_ms))
    }

    /// Closes the open segment, which gets the `known` events that no closed segment has. Returns
    /// false if there are no such events.
    pub(super) fn close(&mut self, now_ms: u64, known: DotSet) -> bool {
        self.opened_ms = now_ms;
        let closed = self.closed.iter();
        let events = closed.fold(known, |rest, period| rest.difference(&period.events));
        let bytes = std::mem::take(&mut self.open_bytes);
        if events.is_empty() {
            return false;
        }
        self.closed.push(Segment {
            closed_ms: now_ms,
            bytes,
            events,
        });
        if self.closed.len() > MAX_SEGMENTS {
            self.merge_smallest();
        }
        true
    }

    /// Merges the smallest pair of adjacent segments. The result expires when the younger would.
    fn merge_smallest(&mut self) {
        let pairs = self.closed.windows(2).enumerate();
        let smallest =
            pairs.min_by_key(|(_, pair)| pair.iter().map(|period| period.bytes).sum::<u64>());
        if let Some((at, _)) = smallest {
            let older = self.closed.remove(at);
            self.closed[at].bytes += older.bytes;
            self.closed[at].events.join(&older.events);
        }
    }

    /// Removes the oldest closed segment, and returns its events.
    pub(super) fn take_oldest(&mut self) -> DotSet {
        let oldest = (!self.closed.is_empty()).then(|| self.closed.remove(0));
        oldest.map(|period| period.events).unwrap_or_default()
    }

    pub(super) fn encode(&self, encoder: &mut Encoder) {
        encoder.varint(self.opened_ms);
        encoder.varint(self.open_bytes);
        encoder.varint(self.closed.len() as u64);
        for segment in &self.closed {
            encoder.varint(segment.closed_ms);
            encoder.varint(segment.bytes);
            segment.events.encode(encoder);
        }
    }

    pub(super) fn decode(decoder: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        let opened_ms = decoder.varint("segment's beginning")?;
        let open_bytes = decoder.varint("segment's bytes")?;
        let closed = (0..decoder.varint("journal's segments")?).map(|_| {
            Ok(Segment {
                closed_ms: decoder.varint("segment's end")?,
                bytes: decoder.varint("segment's bytes")?,
                events: DotSet::decode(decoder)?,
            })
        });
        let closed = closed.collect::<Result<_, DecodeError>>()?;
        Ok(Self {
            closed,
            opened_ms,
            open_bytes,
        })
    }
}

const SEGMENT_BYTES: u64 = 64 << 10;
const MAX_SEGMENTS: usize = 16;

#[cfg(test)]
mod tests {
    use super::{DotSet, MAX_SEGMENTS, SEGMENT_BYTES, Segments};
    use crdt::Actor;

    #[test]
    fn a_busy_journal_has_few_segments_and_keeps_little_more_than_asked() {
        let mut segments = Segments::default();
        let keep_ms = 1_000;
        let mut deleted = 0;
        for now_ms in 1..10_000 {
            let mut known = DotSet::default();
            known.insert_range(Actor { node: 1, nonce: 1 }, deleted + 1, now_ms);
            segments.add(usize::try_from(SEGMENT_BYTES).unwrap());
            assert!(segments.is_full(now_ms, keep_ms) && segments.close(now_ms, known));
            while segments.has_expired(now_ms, keep_ms) {
                deleted += segments.take_oldest().len();
            }
            let kept = now_ms - deleted;
            assert!(
                (keep_ms.min(now_ms)..keep_ms * 5 / 4).contains(&kept),
                "{kept}"
            );
            assert_eq!(segments.bytes(), kept * SEGMENT_BYTES);
            assert!(segments.closed.len() <= MAX_SEGMENTS);
        }
    }
}
