//! The cursor of a watch. It is encrypted like that of a listing, because a snapshot stops at any
//! row, and so that no client invents events.
//!
//! ```text
//!   u8 0xF1 | u64 bucket's generation | u64 hash of the scope | u8 has an archive | shown | unseen
//!   | the bounds of the snapshot, if one is under way
//! ```
//!
//! What a bucket shows of concurrent values can be changed without any event. So the hash of the
//! scope is raised by 1 if the watcher was shown siblings, and by 2 if it was shown the latest.

use super::accepted::Watched;
use super::token::SealedDots;
use crate::base::keys::Bounds;
use crate::base::messages::Position;
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::DotSet;
use ring::BucketId;
use wire::Siblings;

/// A [`Position`], and the watch that it belongs to.
pub(super) struct Cursor {
    pub(super) bucket: BucketId,
    pub(super) scope: u64,
    pub(super) shown: SealedDots,
    pub(super) unseen: DotSet,
    pub(super) scan: Option<Bounds>,
}

impl Cursor {
    pub(super) fn of_watch(watched: Watched, position: &Position) -> Self {
        Self::of(
            watched.bucket,
            watched.scope.wrapping_add(siblings_of(watched)),
            position,
        )
    }

    pub(super) fn of(bucket: BucketId, scope: u64, position: &Position) -> Self {
        Self {
            bucket,
            scope,
            shown: SealedDots::of(&position.shown),
            unseen: position.unseen.clone(),
            scan: position.scan.clone(),
        }
    }

    /// Does it belong to a watch of these keys?
    pub(super) fn is_of(&self, watched: Watched) -> bool {
        self.scope.wrapping_sub(watched.scope) <= 2
    }

    /// Was its watcher shown concurrent values in another way than reads show them now?
    pub(super) fn has_other_siblings(&self, watched: Watched) -> bool {
        ![0, siblings_of(watched)].contains(&self.scope.wrapping_sub(watched.scope))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut encoder = Encoder::with_capacity(128);
        encoder.u8(FORMAT);
        encoder.u64(self.bucket.0);
        encoder.u64(self.scope);
        encoder.u8(self.shown.archive.is_some().into());
        self.shown.encode(&mut encoder);
        self.unseen.encode(&mut encoder);
        if let Some((from, to)) = &self.scan {
            encoder.bytes(from);
            encoder.bytes(to);
        }
        encoder.finish()
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        decoder.format(FORMAT, "cursor")?;
        let mut cursor = Self {
            bucket: BucketId(decoder.u64("bucket")?),
            scope: decoder.u64("scope")?,
            shown: SealedDots::decode(decoder.u8("archive")? != 0, &mut decoder)?,
            unseen: DotSet::decode(&mut decoder)?,
            scan: None,
        };
        if !decoder.rest().is_empty() {
            let from = decoder.bytes("snapshot")?.to_vec();
            cursor.scan = Some((from, decoder.bytes("snapshot")?.to_vec()));
        }
        decoder.finish().map(|()| cursor)
    }
}

fn siblings_of(watched: Watched) -> u64 {
    match watched.query.siblings {
        Siblings::Keep(_) => 1,
        Siblings::Latest => 2,
    }
}

/// The cursor of a listing is a row key, and none begins with this byte.
const FORMAT: u8 = 0xF1;
