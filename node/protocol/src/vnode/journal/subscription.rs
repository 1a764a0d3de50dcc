//! Subscriptions: for how long the owners keep the journal of a bucket.
//!
//! ```text
//!   body of a version   varint keep | varint until
//! ```

use bytes::Bytes;

use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::{Dot, Row};

/// A request for a journal. Both times are in milliseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Subscription {
    /// How long each entry is kept.
    pub(super) keep_ms: u64,
    /// When the subscription ends, since the Unix epoch.
    pub(super) until_ms: u64,
}

impl Subscription {
    /// Returns the subscription that keeps a poll's cursor usable for `keep_ms`.
    pub(crate) fn needed(now_ms: u64, keep_ms: u64) -> Self {
        let until_ms = now_ms.saturating_add(keep_ms);
        Self { keep_ms, until_ms }
    }

    /// Extends the subscription by a quarter of its retention, so that few polls need a renewal.
    pub(crate) fn with_margin(self) -> Self {
        let until_ms = self.until_ms.saturating_add(self.keep_ms / 4);
        Self { until_ms, ..self }
    }

    /// Returns true if `self` keeps entries at least as long as `other`, and ends no earlier.
    pub(crate) fn includes(self, other: Self) -> bool {
        self.keep_ms >= other.keep_ms && self.until_ms >= other.until_ms
    }

    pub(crate) fn has_ended(self, now_ms: u64) -> bool {
        self.until_ms <= now_ms
    }

    /// Returns the subscriptions in a row with their dots.
    pub(crate) fn all_in(row: &Row) -> impl Iterator<Item = (Dot, Self)> {
        row.versions().iter().filter_map(|(&dot, version)| {
            Some((dot, Self::decode(&mut Decoder::new(&version.body)).ok()?))
        })
    }

    /// Encodes the subscription as the body of a version.
    pub(crate) fn body(self) -> Bytes {
        let mut encoder = Encoder::default();
        self.encode(&mut encoder);
        encoder.finish().into()
    }

    pub(super) fn encode(self, encoder: &mut Encoder) {
        encoder.varint(self.keep_ms);
        encoder.varint(self.until_ms);
    }

    pub(super) fn decode(decoder: &mut Decoder<'_>) -> Result<Self, DecodeError> {
        Ok(Self {
            keep_ms: decoder.varint("subscription's retention")?,
            until_ms: decoder.varint("subscription's end")?,
        })
    }
}
