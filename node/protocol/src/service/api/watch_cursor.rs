//! The cursor of a watch. It is encrypted like that of a listing, because a snapshot stops at any
//! row, and so that no client invents events.
//!
//! ```text
//!   u8 0xF1 | u64 bucket's generation | u64 hash of the scope | u8 has an archive | shown | unseen
//!   | the bounds of the snapshot, if one is under way
//! ```

use super::token::SealedDots;
use crate::base::keys::Bounds;
use crate::base::messages::Position;
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::DotSet;
use ring::BucketId;

/// A [`Position`], and the watch that it belongs to.
pub(super) struct Cursor {
    pub(super) bucket: BucketId,
    pub(super) scope: u64,
    pub(super) shown: SealedDots,
    pub(super) unseen: DotSet,
    pub(super) scan: Option<Bounds>,
}

impl Cursor {
    pub(super) fn of(bucket: BucketId, scope: u64, position: &Position) -> Self {
        Self {
            bucket,
            scope,
            shown: SealedDots::of(&position.shown),
            unseen: position.unseen.clone(),
            scan: position.scan.clone(),
        }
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

/// The cursor of a listing is a row key, and none begins with this byte.
const FORMAT: u8 = 0xF1;
