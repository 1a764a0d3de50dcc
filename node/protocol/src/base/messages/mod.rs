//! The messages between replicas. [`codec`] encodes them.
//!
//! | request | reply | purpose |
//! |---|---|---|
//! | [`Replicate`] | [`PeerReply::Acked`] | write: new deltas with their dots |
//! | [`Relay`] | [`PeerReply::Relayed`] | write: new deltas for all owners in another region |
//! | [`Again`] | [`PeerReply::Acked`] | a repeated operation: pull its events if they are missing |
//! | [`Absorb`] | [`PeerReply::Acked`] | hinted handoff: rows with their dots |
//! | [`Kept`] | [`PeerReply::Acked`] | deltas, or a repeated operation, for a stand-in |
//! | [`ReadRows`] | [`PeerReply::Rows`] | read |
//! | [`CompareKeys`] | [`PeerReply::KeysCompared`] | read of many keys: clocks, or else versions |
//! | [`PeerRequest::Repair`] | [`PeerReply::Acked`] | read repair: pull the key from the sender |
//! | [`GiftRequest`] | [`PeerReply::Acked`] | bounded counter: asks for rights to spend |
//! | [`PeerRequest::Compare`] | [`PeerReply::Differences`] | dot pull, step 1: compares clocks |
//! | [`Pull`] | [`PeerReply::Pulled`] | dot pull, step 2: the rows of missing dots |
//! | [`PullKey`] | [`PeerReply::Pulled`] | the rows of all missing dots of one key |
//! | [`Sync`] | [`PeerReply::Run`] | full sync, when events are trimmed: pages of the vnode |
//! | [`PeerRequest::SyncRun`] | [`PeerReply::Run`] | full sync: several pages at once |
//! | [`Examine`] | [`PeerReply::Examined`] | scrub: digests of ranges of rows |
//! | [`StrongCall`] | [`PeerReply::Strong`] | strong keys: surveys, votes, forwarded commands |
//! | [`CopyJournal`] | [`PeerReply::Journal`] | watches: which rows events have changed |
//! | [`PeerRequest::Survey`] | [`PeerReply::Surveyed`] | folds: the state of a node's vnode |
//! | [`IntentCall`] | [`PeerReply::Intent`] | conditional writes: surveys, claims and votes |
//! | [`ConsentRequest`] | [`PeerReply::Consent`] | conditional writes before the gate |

pub mod codec;
mod compact;
mod comparison;
mod encoded;
mod excerpt;
mod full_sync;
mod intents;
mod key_comparison;
mod need;
mod page_limit;
mod reading;
mod shortened;
mod strong;
mod watch;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use self::codec::MessageError;
use crate::base::event::Event;
use crate::base::keys::{KeyPrefix, RowKey};
use crdt::dots::DotSet;
use crdt::{Clock, Dot, Row};
use ring::{NodeId, VnodeId};
use wire::{Durability, Finished};

pub(crate) use compact::{ListReader, ListWriter};
pub use comparison::{
    Difference, Differences, Fingerprint, Fitness, Holdings, Outlook, OwnFitness,
};
pub(crate) use excerpt::Ends;
pub use excerpt::{EntryCount, Excerpt};
pub use full_sync::{Cursor, Page, Run, Sync};
pub use intents::{Intent, IntentCall, IntentReply, Pledge, Question, Report, Term};
pub(crate) use key_comparison::hash_of_clock;
pub use key_comparison::{CompareKeys, GroupReply, KeyGroup};
pub use need::Need;
pub use page_limit::PageLimit;
pub(crate) use page_limit::{PageCount, key_before_boundary};
pub use reading::{EntryRange, Range, ReadRows, RowsRead, Selection};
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
    /// Asks the receiver to confirm the events of a retried operation, pulling any that are
    /// missing.
    Again(Again),
    /// Stores rows with their dots.
    Absorb(Box<Absorb>),
    /// Keeps hints for the owners; the receiver is a stand-in.
    Keep(Kept),
    /// Reads rows atomically with the vnode's clock.
    Read(ReadRows),
    /// Read repair: asks the receiver to pull a key's missing events from the sender.
    Repair {
        vnode: VnodeId,
        #[serde(with = "encoded")]
        prefix: KeyPrefix,
    },
    /// Asks for rights to spend from a bounded counter.
    #[serde(rename = "Grant")]
    Rights(GiftRequest),
    /// Compares clocks by their fingerprints.
    Compare(Vec<Fingerprint>),
    /// Asks for the rows of missing dots.
    Pull(Pull),
    /// Asks for all events of a key that the sender lacks.
    PullKey(PullKey),
    /// Asks for digests of ranges of rows.
    Examine(Examine),
    /// Concerns the strong keys of a vnode.
    Strong(VnodeId, Box<StrongCall>),
    /// Asks for entries of a journal.
    Journal(CopyJournal),
    /// Stores new deltas, and forwards them.
    Relay(Box<Relay>),
    /// Asks for the receiver's [`Holdings`]. Sent by the vnode's first owner.
    Survey(VnodeId),
    /// Asks for consecutive pages of about this many bytes, and at least one.
    SyncRun(Sync, u32),
    /// Compares keys that the sender has read. The server answers without its vnode managers.
    CompareKeys(CompareKeys),
    /// Asks for consent in a vnode.
    #[serde(rename = "Turn")]
    Consent(ConsentRequest),
    /// Concerns the intents of a vnode.
    Intent(VnodeId, Box<IntentCall>),
}

impl PeerRequest {
    /// Decodes a request. Unlike a call of the generic decoder, this is compiled only once.
    pub fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        codec::decode(bytes)
    }

    /// Returns the deltas that an owner is asked to store.
    pub fn as_replicate(&self) -> Option<&Replicate> {
        if let Self::Replicate(replicate) = self {
            Some(replicate)
        } else if let Self::Relay(relay) = self {
            Some(&relay.replicate)
        } else {
            None
        }
    }

    /// Lets several deltas travel in their compact form, which only nodes behind the gate read.
    pub(crate) fn make_compact(&mut self) {
        let replicate = if let Self::Replicate(replicate) = self {
            replicate
        } else if let Self::Relay(relay) = self {
            &mut relay.replicate
        } else {
            return;
        };
        replicate.is_compact = replicate.changes.len() > 1;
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
    /// Answers [`PeerRequest::Examine`].
    Examined(Examined),
    /// The request was refused.
    Refused(Refusal),
    /// Answers [`PeerRequest::Strong`].
    Strong(StrongReply),
    /// Answers [`PeerRequest::Journal`]. Empty if the journal knows no more of the wanted events.
    Journal(ChangedRows),
    /// Answers [`PeerRequest::Relay`] with the owners that have acknowledged.
    Relayed(Vec<NodeId>),
    /// Answers [`PeerRequest::Survey`]. `None` from a node that has nothing of the vnode.
    Surveyed(Option<Box<Holdings>>),
    /// Answers [`PeerRequest::SyncRun`].
    Run(Box<Run>),
    /// Answers [`PeerRequest::Again`]: all events are stored except these, which are not needed.
    AckedExcept(#[serde(with = "encoded")] DotSet),
    /// Answers [`PeerRequest::CompareKeys`], with the number of each group.
    KeysCompared(Vec<(usize, GroupReply)>),
    /// Answers [`PeerRequest::Consent`], with the clock after the sender's last conditional write.
    Consent(#[serde(with = "encoded")] Clock),
    /// Answers [`PeerRequest::Intent`].
    Intent(IntentReply),
    /// Like [`PeerReply::Consent`], from a node that chooses intents. The asker does so too then.
    LastConsent(#[serde(with = "encoded")] Clock),
}

impl PeerReply {
    /// Decodes a reply. Unlike a call of the generic decoder, this is compiled only once.
    pub fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        codec::decode_reply(bytes)
    }
}

/// Why a peer refused a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    /// The peer does not own the vnode in its layout.
    NotOwner,
    /// The peer has not finished recovery.
    Starting,
    DiskFull,
    /// The peer's store failed.
    Storage,
    /// The peer does not understand the request.
    Malformed,
    Overloaded,
    /// The answer would exceed the limit of a message.
    TooLarge,
    /// The peer is pulling earlier increments that this increment builds on, or is in the middle of
    /// a full sync that will bring the change.
    Behind,
    /// The peer's vnode is damaged, and out of use until refilled from the other owners.
    Quarantined,
    /// The peer accepts no more hints: the limit is reached, some are too old, or hints are
    /// disabled.
    HintsFull,
    /// The rows belong to a bucket that was dropped or emptied.
    Dropped,
    /// The peer lacks an archive that the request names. The sender retries without archive names.
    UnknownArchive,
}

/// A new event and the delta of its row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    #[serde(with = "encoded")]
    pub event: Event,
    #[serde(with = "encoded")]
    pub delta: Row,
}

impl Change {
    /// Returns true if the delta removes the version `dot` from the row.
    pub(crate) fn overwrites(&self, dot: Dot) -> bool {
        self.delta.context().contains(dot) && !self.delta.versions().contains_key(&dot)
    }
}

/// New deltas for a vnode. The events of one atomic batch are sent together.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(from = "compact::ReceivedReplicate")]
pub struct Replicate {
    pub vnode: VnodeId,
    /// The durability required before acknowledging.
    pub durability: Durability,
    /// The changes, in the order of their dots.
    pub changes: Vec<Change>,
    /// The archives omitted from the deltas' contexts, as pairs of change index and archive name.
    pub archives: Vec<(usize, u64)>,
    /// The client's finished operations. `None` unless the client will also report on this write.
    pub finished: Option<Finished>,
    /// Whether the changes travel in their compact form. The server sets this as it sends them.
    pub is_compact: bool,
}

impl Replicate {
    /// Returns the operation of the write, and the report that its client has sent along.
    pub(crate) fn report(&self) -> Option<(crdt::OpId, Finished)> {
        let report = self.finished?;
        Some((self.changes.first()?.event.operation?.id, report))
    }
}

/// New deltas for all owners in the receiver's region.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Relay {
    pub replicate: Replicate,
    /// The owners to forward the deltas to.
    pub to: Vec<NodeId>,
    /// The relay replies once this many owners, including itself, have acknowledged, or once all
    /// have answered.
    pub needed: usize,
}

/// Asks for rights to spend from a bounded counter. Given rights arrive as a change to the
/// giver's row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GiftRequest {
    pub vnode: VnodeId,
    /// The counter.
    #[serde(with = "encoded")]
    pub prefix: KeyPrefix,
    /// How much the sender lacks.
    pub lacking: u64,
}

/// Asks an owner to apply no write that depends on the state of its key, until that owner has asked
/// for consent itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConsentRequest {
    pub vnode: VnodeId,
    /// Of two owners that ask at once, the one with the lower number goes first.
    pub number: u64,
}

/// Rows in the sender's stored state, with their events.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bundle {
    /// The events to apply. Each event's row is in `rows`.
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
    /// Dots that the receiver lacks, whose effects the rows may show, and whose events are not in
    /// this bundle. May also contain other dots of the sender's clock.
    #[serde(with = "encoded")]
    pub missing_causes: DotSet,
    /// The nonce of the sender's actor.
    pub sender: u64,
    /// The records of operations whose versions are in the rows and whose events are trimmed.
    pub records: Vec<KeyedRecord>,
}

impl Bundle {
    /// Returns the approximate size of the rows and records in bytes.
    pub fn size(&self) -> usize {
        let rows = self.rows.iter().map(KeyedRow::size);
        rows.chain(self.records.iter().map(KeyedRecord::size)).sum()
    }
}

/// A row and its key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyedRow {
    #[serde(with = "encoded")]
    pub key: RowKey,
    /// The stored row.
    #[serde(with = "encoded")]
    pub row: Row,
}

impl KeyedRow {
    /// Returns the approximate size in bytes.
    pub fn size(&self) -> usize {
        let versions = self.row.versions().values();
        let bodies: usize = versions.map(|version| version.body.len() + VERSION).sum();
        self.key.as_bytes().len() + bodies
    }
}

/// Asks for the rows of missing dots.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pull {
    pub vnode: VnodeId,
    /// The nonce of the sender's actor. A reply to an earlier incarnation is dropped.
    pub incarnation: u64,
    /// The missing dots.
    #[serde(with = "encoded")]
    pub want: DotSet,
    /// The sender's clock. The reply also includes any other events of the same rows that this
    /// clock lacks.
    #[serde(with = "encoded")]
    pub have: Clock,
    /// The sender wants only the events of these keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub need: Option<Box<Need>>,
}

/// Asks for all missing events of one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PullKey {
    pub vnode: VnodeId,
    /// The nonce of the sender's actor.
    pub incarnation: u64,
    #[serde(with = "encoded")]
    pub prefix: KeyPrefix,
    /// The sender's clock.
    #[serde(with = "encoded")]
    pub have: Clock,
}

/// The reply to a pull. Some rows may be missing, but each row comes with all of its events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pulled {
    pub vnode: VnodeId,
    /// The incarnation in the request.
    pub incarnation: u64,
    /// The rows and their events.
    pub bundle: Bundle,
    /// Requested dots whose events are trimmed, and so require a full sync.
    #[serde(with = "encoded")]
    pub trimmed: DotSet,
    /// Whether the reply was truncated, so that another pull is needed.
    pub more: bool,
    /// Requested events that were omitted for being outside [`Pull::need`].
    #[serde(default, with = "encoded", skip_serializing_if = "DotSet::is_empty")]
    pub unrelated: DotSet,
}

/// An operation's record in stored form.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyedRecord {
    pub key: ByteBuf,
    pub value: ByteBuf,
}

impl KeyedRecord {
    pub(crate) fn size(&self) -> usize {
        self.key.len() + self.value.len()
    }
}

/// The approximate overhead of a version in bytes, excluding the body.
const VERSION: usize = 32;

/// Asks an owner to confirm the events of a retried operation. The sender has all the events, so
/// the owner can pull any that are missing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Again {
    pub vnode: VnodeId,
    /// The durability required before acknowledging.
    pub durability: Durability,
    #[serde(with = "encoded")]
    pub dots: DotSet,
    /// A receiver with a full disk may leave out the events of other keys.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub need: Option<Box<Need>>,
}

/// Rows with their events, for a vnode.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Absorb {
    pub vnode: VnodeId,
    /// The durability required before acknowledging.
    pub durability: Durability,
    /// The rows and events.
    pub bundle: Bundle,
}

/// A hint for a stand-in to keep: the request that an owner would have received.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kept {
    /// New deltas.
    Changes(Replicate),
    /// The events of a repeated operation.
    Again(Again),
}

impl Kept {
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
    pub vnode: VnodeId,
    /// The start of each range, in order, then the end of the last range. At most [`MAX_BOUNDS`].
    pub bounds: Vec<ByteBuf>,
}

/// The digests, read atomically with the clock.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Examined {
    /// A hash of the clock.
    pub clock: u64,
    /// The digest of each range. `None` from the first range that exceeds the reply's budget
    /// onwards.
    pub digests: Vec<Option<u64>>,
}

/// The maximum number of ranges in a request, plus one for the final bound.
pub const MAX_BOUNDS: usize = 17;
