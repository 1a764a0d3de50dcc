//! Notes are metadata that restores store beside each bucket: claims and progress checkpoints.
//! Because notes live in the cluster, an interrupted restore can resume on any machine.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::time::Duration;

use serde_bytes::ByteBuf;

use super::Event;
use super::marks::Mark;
use crate::error::{Error, persist};
use starling::wire::{NotesChange, RestoreAction, RestoreRequest, RestoreResponse};
use starling::{AdminRequest, Client, Scope};

/// A note, encoded as a tag letter, a 16-byte id and a 4-byte count. Some have more bytes.
/// Every release ignores the notes that it does not know.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Note {
    /// A claim on the bucket: the holder's random id and the number of renewals.
    Claim(u128, u32),
    /// The restore with this hash has found the bucket empty, and has not ended.
    Filling(u128),
    /// A checkpoint: the restore's hash and the number of completed partitions. Stored only in the
    /// first target bucket.
    Finished(u128, u32),
    /// The rest of a checkpoint: the restore's hash, the number of completed partitions, and how
    /// many keys are completed in each of the partitions that are read next.
    Reached(u128, u32, u64),
    /// An unfinished restore in parts: its hash and the number of parts.
    Shared(u128, u32),
    /// The restore with this hash has put off the size limit until all parts have finished.
    LimitDue(u128),
    /// The restore with this hash has finished the part with this number.
    PartDone(u128, u32),
    /// The restore with this hash has left out keys in the part with this number.
    PartIncomplete(u128, u32),
    /// The restore with this hash, which has no parts, has left out keys before its checkpoint.
    LeftOut(u128),
    /// This restore is running, or was interrupted.
    Unfinished(Mark),
    /// The unfinished restore from this [source](Mark::source) has found the bucket without keys.
    WasEmpty(u128),
    /// The last restore that has finished, or the last that has filled the bucket, with a random
    /// number as its source. By this note, a backup notices a restore that began and ended while
    /// the backup ran.
    Ended(Mark),
    /// The key with this hash needs several writes, and may be half written.
    Begun(u128),
}

/// Reads and writes notes.
pub(super) struct Notes<'a> {
    client: &'a Client,
    observer: &'a dyn Fn(Event<'_>),
    scope: Cell<Scope>,
}

impl Note {
    /// Returns the hash of the restore in parts that this note is about.
    pub(super) fn shared_id(self) -> Option<u128> {
        match self {
            Self::Shared(id, _)
            | Self::LimitDue(id)
            | Self::PartDone(id, _)
            | Self::PartIncomplete(id, _) => Some(id),
            Self::Claim(..)
            | Self::Filling(_)
            | Self::Finished(..)
            | Self::Reached(..)
            | Self::LeftOut(_)
            | Self::Unfinished(_)
            | Self::WasEmpty(_)
            | Self::Ended(_)
            | Self::Begun(_) => None,
        }
    }

    fn encode(self) -> ByteBuf {
        let (letter, id, count) = match self {
            Self::Claim(holder, renewals) => (b'c', holder, renewals),
            Self::Filling(restore) => (b'f', restore, 0),
            Self::Finished(restore, partitions) => (b'p', restore, partitions),
            Self::Shared(restore, parts) => (b's', restore, parts),
            Self::LimitDue(restore) => (b'l', restore, 0),
            Self::PartDone(restore, part) => (b'd', restore, part),
            Self::PartIncomplete(restore, part) => (b'i', restore, part),
            Self::Reached(restore, partitions, _) => (b'r', restore, partitions),
            Self::LeftOut(restore) => (b'o', restore, 0),
            Self::Unfinished(mark) => (RestoreRequest::UNFINISHED, mark.source, mark.parts),
            Self::WasEmpty(source) => (b'w', source, 0),
            Self::Ended(mark) => (b'e', mark.source, mark.parts),
            Self::Begun(key) => (b'k', key, 0),
        };
        let mut bytes = [&[letter][..], &id.to_be_bytes(), &count.to_be_bytes()].concat();
        match self {
            Self::Unfinished(mark) | Self::Ended(mark) => bytes.extend(mark.encode_rest()),
            Self::Reached(_, _, keys) => bytes.extend(keys.to_be_bytes()),
            _ => {}
        }
        ByteBuf::from(bytes)
    }

    fn decode(bytes: &[u8]) -> Option<Self> {
        let (&[letter, id @ ..], rest) = bytes.split_first_chunk::<17>()?;
        let (count, rest) = rest.split_first_chunk()?;
        let id = u128::from_be_bytes(id);
        let count = u32::from_be_bytes(*count);
        match letter {
            b'c' => Some(Self::Claim(id, count)),
            b'f' => Some(Self::Filling(id)),
            b'p' => Some(Self::Finished(id, count)),
            b's' => Some(Self::Shared(id, count)),
            b'l' => Some(Self::LimitDue(id)),
            b'd' => Some(Self::PartDone(id, count)),
            b'i' => Some(Self::PartIncomplete(id, count)),
            b'r' => Some(Self::Reached(
                id,
                count,
                u64::from_be_bytes(*rest.first_chunk()?),
            )),
            b'o' => Some(Self::LeftOut(id)),
            RestoreRequest::UNFINISHED => Mark::decode(id, count, rest).map(Self::Unfinished),
            b'w' => Some(Self::WasEmpty(id)),
            b'e' => Mark::decode(id, count, rest).map(Self::Ended),
            b'k' => Some(Self::Begun(id)),
            _ => None,
        }
    }
}

impl<'a> Notes<'a> {
    pub(super) fn new(client: &'a Client, observer: &'a dyn Fn(Event<'_>)) -> Self {
        let has_regions = client.topology().all_regions().has_regions();
        Self {
            client,
            observer,
            scope: Cell::new(if has_regions {
                Scope::Each
            } else {
                Scope::Local
            }),
        }
    }

    /// Returns the notes of a bucket.
    pub(super) async fn read(&self, bucket: &str) -> Result<BTreeSet<Note>, Error> {
        let read = persist(|_| request(self.client, bucket));
        Ok(decode_all(&read.await?))
    }

    /// Atomically adds and removes notes. Requires a majority in every region until the first
    /// transient failure, and only in the local region afterwards.
    pub(super) async fn write(
        &self,
        bucket: &str,
        add: &[Note],
        remove: &[Note],
    ) -> Result<(), Error> {
        if add.is_empty() && remove.is_empty() {
            return Ok(());
        }
        let operation = self.client.next_operation();
        let encode = |notes: &[Note]| notes.iter().copied().map(Note::encode).collect();
        let write = async |_: Duration| {
            let scope = self.scope.get();
            let change = NotesChange {
                add: encode(add),
                remove: encode(remove),
                ttl_ms: TTL_MS,
                operation,
                scope,
            };
            let written = self
                .client
                .ask_for_restore(bucket, RestoreAction::WriteNotes(change))
                .await;
            if written.as_ref().is_err_and(starling::Error::is_transient)
                && !self.scope.replace(Scope::Local).is_local()
            {
                (self.observer)(Event::Notice(WITHOUT_REGION));
            }
            written
        };
        persist(write).await.map(drop)
    }
}

/// Returns the request that reads the notes of a bucket.
pub(super) fn request(client: &Client, bucket: &str) -> AdminRequest<RestoreResponse> {
    client.ask_for_restore(bucket, RestoreAction::ReadNotes)
}

pub(super) fn decode_all(response: &RestoreResponse) -> BTreeSet<Note> {
    match response {
        RestoreResponse::Notes(all) => all.iter().filter_map(|bytes| Note::decode(bytes)).collect(),
        _ => BTreeSet::new(),
    }
}

/// For how long an interrupted restore can be continued.
pub(crate) const TTL_MS: u64 = 30 * 24 * 3_600 * 1_000;
const WITHOUT_REGION: &str = "a region cannot be reached, so a restore that runs there would not \
                              be noticed";
