//! The messages between replicas. [`codec`] encodes them.
//!
//! | request | reply | purpose |
//! |---|---|---|
//! | [`Replicate`] | [`PeerReply::Acked`] | write: new deltas with their dots |
//! | [`Relay`] | [`PeerReply::Relayed`] | the same for all owners in another region |
//! | [`Again`] | [`PeerReply::Acked`] | a repeated operation: pull its events if they are missing |
//! | [`Absorb`] | [`PeerReply::Acked`] | hinted handoff: rows with their dots |
//! | [`Kept`] | [`PeerReply::Acked`] | deltas, or a repeated operation, for a stand-in |
//! | [`ReadRows`] | [`PeerReply::Rows`] | read |
//! | [`PeerRequest::Repair`] | [`PeerReply::Acked`] | read repair: pull the key from the sender |
//! | [`Grant`] | [`PeerReply::Acked`] | bounded counter: asks for rights to spend |
//! | [`PeerRequest::Compare`] | [`PeerReply::Differences`] | dot pull, step 1: compares clocks |
//! | [`Pull`] | [`PeerReply::Pulled`] | dot pull, step 2: the rows of missing dots |
//! | [`PullKey`] | [`PeerReply::Pulled`] | the same for all missing dots of one key |
//! | [`Sync`] | [`PeerReply::Page`] | full sync, when events are trimmed: a page of the vnode |
//! | [`PeerRequest::SyncRun`] | [`PeerReply::Run`] | the same for several pages |
//! | [`Examine`] | [`PeerReply::Examined`] | scrub: digests of ranges of rows |
//! | [`StrongCall`] | [`PeerReply::Strong`] | strong keys: surveys, votes, forwarded commands |
//! | [`CopyJournal`] | [`PeerReply::Journal`] | watches: which rows events have changed |
//! | [`PeerRequest::Survey`] | [`PeerReply::Surveyed`] | folds: what a node has of a vnode |

pub mod codec;
mod comparison;
mod encoded;
mod excerpt;
mod full_sync;
mod need;
mod reading;
mod shortened;
mod strong;
mod watch;

use serde::ser::SerializeTuple;
use serde::{Deserialize, Serialize, Serializer};
use serde_bytes::ByteBuf;

use self::codec::MessageError;
use crate::base::event::Event;
use crate::base::keys::{KeyPrefix, RowKey};
use crdt::dots::DotSet;
use crdt::{Clock, Dot, Row};
use ring::{NodeId, VnodeId};
use wire::{Durability, Finished};

pub use comparison::{
    Difference, Differences, Fingerprint, Fitness, Holdings, Outlook, OwnFitness,
};
pub use excerpt::Excerpt;
pub use full_sync::{Cursor, Page, Run, Sync};
pub use need::Need;
pub use reading::{Range, ReadRows, RowsRead, Selection};
pub(crate) use shortened::{ExpandsArchives, name_in};
pub use strong::{
    Standing, StrongCall, StrongCommand, StrongError, StrongFailure, StrongReply, Vote,
};
pub use watch::{
    ChangePage, ChangedRow, ChangedRows, CopyJournal, KeyUpdate, Poll, PollAnswer, PollScope,
    Position, Shape, Start,
};

/// A request from one replica to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerRequest {
    /// Stores new deltas.
    Replicate(Replicate),
    /// Confirms the events of a repeated operation, or pulls them.
    Again(Again),
    /// Stores rows with their dots.
    Absorb(Box<Absorb>),
    /// Keeps hints for the owners; the receiver is a stand-in.
    Keep(Kept),
    /// Reads rows with the clock that belongs to them.
    Read(ReadRows),
    /// Asks the receiver to pull what it lacks of this key from the sender.
    Repair {
        /// The vnode.
        vnode: VnodeId,
        /// The key.
        #[serde(with = "encoded")]
        prefix: KeyPrefix,
    },
    /// Asks for rights to spend from a bounded counter.
    Grant(Grant),
    /// Compares clocks by their fingerprints.
    Compare(Vec<Fingerprint>),
    /// Asks for the rows of missing dots.
    Pull(Pull),
    /// Asks for all that the sender lacks of one key.
    PullKey(PullKey),
    /// Asks for a page of the whole vnode.
    Sync(Sync),
    /// Asks for digests of ranges of rows.
    Examine(Examine),
    /// Concerns the strong keys of a vnode.
    Strong(VnodeId, Box<StrongCall>),
    /// Asks for entries of a journal.
    Journal(CopyJournal),
    /// Stores new deltas, and forwards them. Only sent behind the gate.
    Relay(Box<Relay>),
    /// Asks what the receiver has of a vnode whose first owner the sender is. Only sent behind the
    /// gate.
    Survey(VnodeId),
    /// Asks for consecutive pages of about this many bytes, and at least one. Only sent behind the
    /// gate.
    SyncRun(Sync, u32),
}

impl PeerRequest {
    /// Decodes a request. Unlike a call of the generic decoder, this is compiled only once.
    ///
    /// # Errors
    /// If the bytes are not exactly one request.
    pub fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        codec::decode(bytes)
    }

    /// Returns the deltas that an owner is asked to store.
    #[must_use]
    pub fn as_replicate(&self) -> Option<&Replicate> {
        if let Self::Replicate(replicate) = self {
            Some(replicate)
        } else if let Self::Relay(relay) = self {
            Some(&relay.replicate)
        } else {
            None
        }
    }
}

/// The reply to a [`PeerRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerReply {
    /// Stored as durably as was asked, now or before.
    Acked,
    /// Answers [`PeerRequest::Read`].
    Rows(RowsRead),
    /// Answers [`PeerRequest::Compare`].
    Differences(Differences),
    /// Answers [`PeerRequest::Pull`] and [`PeerRequest::PullKey`].
    Pulled(Box<Pulled>),
    /// Answers [`PeerRequest::Sync`].
    Page(Box<Page>),
    /// Answers [`PeerRequest::Examine`].
    Examined(Examined),
    /// The request was refused.
    Refused(Refusal),
    /// Answers [`PeerRequest::Strong`].
    Strong(StrongReply),
    /// Answers [`PeerRequest::Journal`]. Without events, the journal knows no more of them.
    Journal(ChangedRows),
    /// Answers [`PeerRequest::Relay`] with the owners that have acknowledged.
    Relayed(Vec<NodeId>),
    /// Answers [`PeerRequest::Survey`]. `None` from a node that has nothing of the vnode.
    Surveyed(Option<Box<Holdings>>),
    /// Answers [`PeerRequest::SyncRun`].
    Run(Box<Run>),
    /// Answers [`PeerRequest::Again`]: all events are stored but these, which are not needed.
    AckedExcept(#[serde(with = "encoded")] DotSet),
}

impl PeerReply {
    /// Decodes a reply. Unlike a call of the generic decoder, this is compiled only once.
    ///
    /// # Errors
    /// If the bytes are not exactly one reply.
    pub fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        codec::decode_reply(bytes)
    }
}

/// Why a peer refused a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// It does not own the vnode in its layout.
    NotOwner,
    /// It has not recovered yet.
    Starting,
    /// Its disk is full.
    DiskFull,
    /// Its store failed.
    Storage,
    /// It does not understand the request.
    Malformed,
    /// It is overloaded.
    Overloaded,
    /// The answer would exceed the limit of a message.
    TooLarge,
    /// It lacks earlier increments that this one builds on, and pulls them. Or it is in the middle
    /// of a full sync, which will bring this change.
    Behind,
    /// Its copy of the vnode is damaged, and not in use until the other owners have refilled it.
    Quarantined,
    /// It accepts no more hints: it has reached the limit, some are too old, or hints are disabled.
    HintsFull,
    /// The rows belong to a bucket that was dropped or emptied. Only sent behind the gate.
    Dropped,
    /// It lacks an archive that the request names. The sender repeats the request without names.
    UnknownArchive,
}

/// A new event and the delta of its row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    /// The event.
    #[serde(with = "encoded")]
    pub event: Event,
    /// The delta.
    #[serde(with = "encoded")]
    pub delta: Row,
}

impl Change {
    /// Does the delta remove the version with this dot from its row?
    pub(crate) fn overwrites(&self, dot: Dot) -> bool {
        self.delta.context().contains(dot) && !self.delta.versions().contains_key(&dot)
    }
}

/// New deltas for a vnode. The events of one atomic batch are sent together.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct Replicate {
    /// The vnode.
    pub vnode: VnodeId,
    /// How durable they must be before the acknowledgement.
    pub durability: Durability,
    /// The changes, in the order of their dots.
    pub changes: Vec<Change>,
    /// The archives that were left out of the contexts of deltas: the index of a change, and a
    /// name.
    #[serde(default)]
    pub archives: Vec<(usize, u64)>,
    /// What the client of the write has reported as finished, if it will report on this write too.
    #[serde(default)]
    pub finished: Option<Finished>,
}

impl Replicate {
    /// Returns the operation of the write, and the report that its client has sent along.
    pub(crate) fn report(&self) -> Option<(crdt::OpId, Finished)> {
        let report = self.finished?;
        Some((self.changes.first()?.event.operation?.id, report))
    }
}

/// Leaves out the last fields while they are empty, because older nodes do not accept them.
impl Serialize for Replicate {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let length = match self.finished {
            Some(_) => 5,
            None if self.archives.is_empty() => 3,
            None => 4,
        };
        let mut fields = serializer.serialize_tuple(length)?;
        fields.serialize_element(&self.vnode)?;
        fields.serialize_element(&self.durability)?;
        fields.serialize_element(&self.changes)?;
        if length > 3 {
            fields.serialize_element(&self.archives)?;
        }
        if length > 4 {
            fields.serialize_element(&self.finished)?;
        }
        fields.end()
    }
}

/// New deltas for all owners in the receiver's region.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relay {
    /// The deltas.
    pub replicate: Replicate,
    /// The other owners.
    pub to: Vec<NodeId>,
    /// The answer waits until so many have acknowledged, the receiver included, or all have
    /// answered.
    pub needed: usize,
}

/// Asks for rights to spend from a bounded counter. If the receiver grants some, they arrive as a
/// change of its row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// The vnode.
    pub vnode: VnodeId,
    /// The counter.
    #[serde(with = "encoded")]
    pub prefix: KeyPrefix,
    /// How much the sender lacks.
    pub lacking: u64,
}

/// Rows as the sender has stored them, and their events.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bundle {
    /// The events to enter. The row of each is in `rows`.
    #[serde(with = "encoded::list")]
    pub events: Vec<Event>,
    /// The stored rows.
    pub rows: Vec<KeyedRow>,
    /// The contiguous part of the sender's clock, read atomically with the rows.
    #[serde(with = "encoded")]
    pub bases: Clock,
    /// Dots in `bases` that the receiver lacks and whose events the sender has trimmed. Only the
    /// rows show their effects. Empty unless the receiver has lost its disk.
    #[serde(with = "encoded")]
    pub trimmed: DotSet,
    /// Missing causes: dots that the receiver lacks, whose effects the rows may show, and whose
    /// events are not in this bundle. It may also contain other dots of the sender's clock.
    #[serde(with = "encoded")]
    pub missing_causes: DotSet,
    /// The nonce of the sender's actor.
    pub sender: u64,
    /// The records of operations whose versions are in the rows and whose events are trimmed.
    pub records: Vec<KeyedRecord>,
}

impl Bundle {
    /// Returns about how many bytes its rows and records have.
    #[must_use]
    pub fn size(&self) -> usize {
        let rows = self.rows.iter().map(KeyedRow::size);
        rows.chain(self.records.iter().map(KeyedRecord::size)).sum()
    }
}

/// A row and its key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyedRow {
    /// The key.
    #[serde(with = "encoded")]
    pub key: RowKey,
    /// The stored row.
    #[serde(with = "encoded")]
    pub row: Row,
}

impl KeyedRow {
    /// Returns about how many bytes it takes.
    #[must_use]
    pub fn size(&self) -> usize {
        let versions = self.row.versions().values();
        let bodies: usize = versions.map(|version| version.body.len() + VERSION).sum();
        self.key.as_bytes().len() + bodies
    }
}

/// Asks for the rows of missing dots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pull {
    /// The vnode.
    pub vnode: VnodeId,
    /// The nonce of the sender's actor. An answer to an earlier one is dropped.
    pub incarnation: u64,
    /// The missing dots.
    #[serde(with = "encoded")]
    pub want: DotSet,
    /// The sender's clock. All other events that it lacks of the same rows are sent too.
    #[serde(with = "encoded")]
    pub have: Clock,
    /// The sender wants only the events of these keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub need: Option<Box<Need>>,
}

/// Asks for all missing events of one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PullKey {
    /// The vnode.
    pub vnode: VnodeId,
    /// The nonce of the sender's actor.
    pub incarnation: u64,
    /// The key.
    #[serde(with = "encoded")]
    pub prefix: KeyPrefix,
    /// The sender's clock.
    #[serde(with = "encoded")]
    pub have: Clock,
}

/// The answer to a pull. It may lack some of the rows, but each row comes with all of its events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pulled {
    /// The vnode.
    pub vnode: VnodeId,
    /// The incarnation in the request.
    pub incarnation: u64,
    /// The rows and their events.
    pub bundle: Bundle,
    /// Requested dots whose events are trimmed: they need a full sync.
    #[serde(with = "encoded")]
    pub trimmed: DotSet,
    /// There is more: ask again.
    pub more: bool,
    /// Requested events that were left out, because they lie outside of [`Pull::need`].
    #[serde(default, with = "encoded", skip_serializing_if = "DotSet::is_empty")]
    pub unrelated: DotSet,
}

/// The record of an operation, as it is stored.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyedRecord {
    /// Its key.
    pub key: ByteBuf,
    /// Its value.
    pub value: ByteBuf,
}

impl KeyedRecord {
    pub(crate) fn size(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

/// The bytes of a version beside its body.
const VERSION: usize = 32;

/// The events of a repeated operation. The sender has all of them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Again {
    /// The vnode.
    pub vnode: VnodeId,
    /// How durable they must be before the acknowledgement.
    pub durability: Durability,
    /// Their dots.
    #[serde(with = "encoded")]
    pub dots: DotSet,
    /// A receiver with a full disk may leave out the events of other keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub need: Option<Box<Need>>,
}

/// Rows with their events, for a vnode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absorb {
    /// The vnode.
    pub vnode: VnodeId,
    /// How durable they must be before the acknowledgement.
    pub durability: Durability,
    /// The rows and events.
    pub bundle: Bundle,
}

/// What a stand-in keeps for the owners of a vnode: the request that an owner would get.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kept {
    /// New deltas.
    Changes(Replicate),
    /// The events of a repeated operation.
    Again(Again),
}

impl Kept {
    /// Returns the vnode that it is for.
    pub(crate) fn vnode(&self) -> VnodeId {
        match self {
            Self::Changes(replicate) => replicate.vnode,
            Self::Again(again) => again.vnode,
        }
    }
}

/// Asks for digests of some ranges.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Examine {
    /// The vnode.
    pub vnode: VnodeId,
    /// The beginning of each range, in order, and the end of the last one. At most [`MAX_BOUNDS`].
    pub bounds: Vec<ByteBuf>,
}

/// The digests, read atomically with the clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Examined {
    /// A hash of the clock.
    pub clock: u64,
    /// The digest of each range. `None` for the first range that exceeds the cost of one answer,
    /// and for those after it.
    pub digests: Vec<Option<u64>>,
}

/// One more than the most ranges in one request.
pub const MAX_BOUNDS: usize = 17;
