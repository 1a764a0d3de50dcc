//! The requests that clients send to nodes.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::access::AccessRequest;
use super::backup::{BackupRequest, LoadRequest};
use super::buckets::{BucketChange, BucketSetting, SampleRequest};
use super::contents::ContentsRequest;
use super::entries::EntriesRequest;
use super::excerpt::{Pick, Requirement};
use super::expiry::KeyExpiry;
use super::filter::Filter;
use super::find::FindRequest;
use super::kinds::{Edit, Kind};
use super::read_many::ReadManyRequest;
use super::restore::RestoreRequest;
use super::ring::RingRequest;
use super::session::SessionRequest;
use super::siblings::Siblings;
use super::strong::StrongRequest;
use super::watch::WatchRequest;
use crate::finished::Finished;

/// The time to live of a write that must not expire, whatever the default of its bucket.
pub const NO_TTL: u64 = u64::MAX;

/// How durable a write must be at each replica that acknowledges it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Durability {
    /// Applied in the replica's memory. Does not survive a crash of the process.
    Memory,
    /// In the log and passed to the operating system. Survives `kill -9`, but not a power loss.
    Wal,
    /// Synced to disk. Survives a power loss. The default of new buckets.
    Synced,
}

impl Durability {
    /// Returns its name in commands and in the manual.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Memory => "memory",
            Self::Wal => "wal",
            Self::Synced => "synced",
        }
    }
}

/// The regions in which a request needs its r or w. It makes no difference with a single region.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Scope {
    /// Only the coordinator's region. Writes reach other regions in the background.
    #[default]
    Local,
    /// Every region. The request waits for the farthest region, and fails while any region is
    /// unreachable.
    Each,
}

impl Scope {
    /// Returns whether this is [`Scope::Local`].
    #[must_use]
    pub fn is_local(&self) -> bool {
        *self == Self::Local
    }
}

/// A key: a partition key and a sort key, which is often empty.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Key {
    /// Places the key on the ring. Keys with the same partition key have the same owners.
    pub partition: ByteBuf,
    /// Orders the keys with the same partition key.
    pub sort: ByteBuf,
}

/// The operation's id, which stays the same across retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct OperationId {
    /// The client: 128 random bits, upper half first.
    pub client: (u64, u64),
    /// The number of the operation at this client.
    pub sequence: u64,
}

/// A request. Every request gets one [`Response`](super::Response).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Reads a key.
    Read(ReadRequest),
    /// Reads the keys with one partition key.
    Scan(ScanRequest),
    /// Lists the keys of a bucket.
    Keys(KeysRequest),
    /// Lists the keys of a bucket with their contents.
    Entries(EntriesRequest),
    /// Changes keys.
    Write(WriteRequest),
    /// Returns the layout, the members and the buckets, for routing.
    Topology,
    /// Creates a bucket.
    CreateBucket(CreateBucket),
    /// Returns this node's view of the cluster.
    Status,
    /// Returns this node's view of a member, including heartbeat statistics.
    MemberInfo {
        /// The member's node id.
        node: u64,
    },
    /// Returns the rows of a key from every replica.
    Inspect(InspectRequest),
    /// Returns the state of each vnode of this node.
    Vnodes {
        /// Whether to compare their content with the other owners now, without pauses.
        scrub: bool,
    },
    /// Runs a read, scan or write in a session.
    InSession(Box<SessionRequest>),
    /// Returns the members that this node cannot reach or considers down.
    Unreachable,
    /// Returns this node's local status. No peer is contacted, so the answer is immediate even
    /// during an outage.
    NodeStatus,
    /// Reads the full contents of a key, to write them elsewhere.
    Contents(ContentsRequest),
    /// Shows or changes which nodes own data.
    Ring(RingRequest),
    /// Sets whether the node refuses to coordinate, so that clients use the others. A drained node
    /// still serves its peers. Answered by [`Response::NodeStatus`](super::Response::NodeStatus).
    /// The node refuses to drain if no other owner would be left to serve some keys.
    Drain(bool),
    /// Drains the node even if requests fail then.
    DrainAcceptingOutage,
    /// Shows or changes the access rules.
    Access(AccessRequest),
    /// Turns on the newest format that all nodes with a role support. Answered by
    /// [`Response::Confirmed`](super::Response::Confirmed).
    FinishUpgrade,
    /// Returns the details of a bucket.
    ShowBucket {
        /// The bucket's name.
        name: String,
    },
    /// Changes, empties or drops a bucket. Answered by
    /// [`Response::Confirmed`](super::Response::Confirmed).
    ChangeBucket {
        /// The bucket's name.
        name: String,
        /// The change.
        change: BucketChange,
    },
    /// Counts some keys of a bucket.
    Sample(SampleRequest),
    /// Creates a bucket of strong keys and leases.
    CreateStrongBucket {
        /// The bucket's name.
        name: String,
        /// The number of replicas of each key.
        n: u8,
    },
    /// Works on a strong key or a lease.
    Strong(StrongRequest),
    /// Lists the leases of a strong bucket that may be held.
    Leases(KeysRequest),
    /// Polls for changes.
    Watch(WatchRequest),
    /// Reads for a backup.
    Backup(BackupRequest),
    /// Writes many keys at once.
    Load(LoadRequest),
    /// Returns the forming that this node belongs to.
    Forming,
    /// Returns the cluster's time.
    Time,
    /// Surveys a key or accesses a bucket's notes, for a restore.
    Restore(RestoreRequest),
    /// Returns this node's recent traffic.
    Traffic,
    /// Returns this node's candidates for a find.
    Find(Box<FindRequest>),
    /// Returns the plain indexes of a bucket.
    Indexes {
        /// The bucket's name.
        name: String,
    },
    /// Returns all indexes of a bucket.
    IndexDefinitions {
        /// The bucket's name.
        name: String,
        /// Always true. Otherwise a node of 0.7.0 leaves out the indexes within partition keys.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        includes_within: bool,
    },
    /// Finds out whether another member still runs.
    Knock {
        /// The member's node id.
        node: u64,
    },
    /// Reads several keys.
    ReadMany(Box<ReadManyRequest>),
    /// Makes the node stop reporting that acknowledged writes may be lost. Answered by
    /// [`Response::NodeStatus`](super::Response::NodeStatus), which may still have that report.
    AcknowledgeLoss,
}

impl Request {
    /// Returns the bucket whose keys the request reads or writes.
    #[must_use]
    pub fn bucket(&self) -> Option<&str> {
        Some(match self {
            Self::Read(read) => &read.bucket,
            Self::ReadMany(many) => &many.first.bucket,
            Self::Scan(scan) => &scan.bucket,
            Self::Keys(keys) | Self::Leases(keys) => &keys.bucket,
            Self::Entries(entries) => &entries.keys.bucket,
            Self::Strong(strong) => &strong.bucket,
            Self::Watch(watch) => &watch.bucket,
            Self::Find(find) => &find.bucket,
            Self::Sample(sample) => &sample.bucket,
            Self::Write(write) => &write.bucket,
            Self::Load(load) => &load.first.bucket,
            Self::Restore(restore) => &restore.bucket,
            Self::Inspect(inspect) => &inspect.bucket,
            Self::Contents(contents) => &contents.bucket,
            Self::InSession(session) => session.work.bucket_and_partition_key().0,
            _ => return None,
        })
    }
}

/// Reads a key, or a part of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadRequest {
    /// The bucket's name.
    pub bucket: String,
    /// The key.
    pub key: Key,
    /// The path to a field of a map, outermost first. Empty for the key itself.
    pub path: Vec<ByteBuf>,
    /// The kind that the client expects.
    pub kind: Kind,
    /// Which part to read.
    pub part: Part,
    /// How many replicas must answer. `None` for the bucket's default.
    pub r: Option<u8>,
    /// Whether to read only the replica of this node, for tests and inspection.
    pub local: bool,
    /// How long the node may take, in milliseconds.
    pub timeout_ms: u32,
    /// How many owners of the key must answer.
    #[serde(default)]
    pub pr: Option<u8>,
    /// Whether to answer only after more than half of the owners, and at least r, have the returned
    /// state, so that no later monotonic read returns an older state. Not for pages, counts and
    /// estimates.
    #[serde(default)]
    pub monotonic: bool,
    /// The regions in which the quorum is needed.
    #[serde(default)]
    pub scope: Scope,
    /// Whether a removal depends on this read. An owner with a full disk may then fetch the key
    /// into the space that is kept for deletes.
    #[serde(default)]
    pub precedes_removal: bool,
    /// How durable the state that a monotonic read returns must be. `None` for the bucket's
    /// default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub durability: Option<Durability>,
}

/// The part of a key or field to read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Part {
    /// The whole state. Fails if the state does not fit into a message.
    Whole,
    /// One element of a set.
    Element(ByteBuf),
    /// A page of a set's elements, a list's items or a map's fields.
    Page(Page),
    /// The number of elements, items or field names in a page.
    Count(Page),
    /// The estimated number of elements in a set, items in a list or field names in a map.
    Estimate,
    /// Selected parts of a map. The returned context holds only the fingerprint of these parts, and
    /// is empty if the owners could not cheaply determine the map's other contents.
    Excerpt(Vec<Pick>),
    /// The next rows of a map that is too large for one message. A slice may end within a nested
    /// map, a set or a list. Only the context of the last slice may be used for a write, and stands
    /// for all slices.
    Slice {
        /// The cursor of the previous slice. Empty for the first.
        cursor: ByteBuf,
        /// The context of the previous slice. Empty for the first.
        context: ByteBuf,
    },
    /// A whole map, or an empty one without a context if the map fails one of these filters.
    Passing(Vec<Filter>),
}

/// A range and page size for reading an ordered collection.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Page {
    /// The first entry to include. `None` for the beginning.
    pub from: Option<ByteBuf>,
    /// The first entry to exclude. `None` for the end.
    pub to: Option<ByteBuf>,
    /// Whether to start at the end and go backwards.
    pub reverse: bool,
    /// The cursor of the previous page. `None` for the first page.
    pub cursor: Option<ByteBuf>,
    /// The maximum number of entries to return. A shorter page does not imply the end.
    pub limit: u32,
}

/// Reads the keys with one partition key, in order of their sort keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanRequest {
    /// The bucket's name.
    pub bucket: String,
    /// The kind that the client expects.
    pub kind: Kind,
    /// The partition key.
    pub partition: ByteBuf,
    /// The range of sort keys.
    pub page: Page,
    /// How many replicas must answer. `None` for the bucket's default.
    pub r: Option<u8>,
    /// How long the node may take, in milliseconds.
    pub timeout_ms: u32,
    /// The regions in which the quorum is needed.
    #[serde(default)]
    pub scope: Scope,
    /// Whether to leave out the states and contexts of the keys.
    #[serde(default)]
    pub only_keys: bool,
    /// The page leaves out the maps that fail one of these. They still count towards its limit.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub filters: Vec<Filter>,
}

/// Lists the keys of a bucket in one partition of the ring, in no particular order. The node reads
/// a limited number of rows for each page, so a page can be empty without being the last.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeysRequest {
    /// The bucket's name.
    pub bucket: String,
    /// The partition of the ring.
    pub ring_partition: u32,
    /// The cursor of the previous page. `None` for the first page.
    pub cursor: Option<ByteBuf>,
    /// How many replicas must answer. `None` for the bucket's default.
    pub r: Option<u8>,
    /// How long the node may take, in milliseconds.
    pub timeout_ms: u32,
    /// The regions in which the quorum is needed.
    #[serde(default, skip_serializing_if = "Scope::is_local")]
    pub scope: Scope,
}

/// Changes keys with the same partition key, as one atomic batch.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteRequest {
    /// The bucket's name.
    pub bucket: String,
    /// The partition key.
    pub partition: ByteBuf,
    /// The changes of each key. Each sort key appears once.
    pub items: Vec<WriteItem>,
    /// The operation's id, which stays the same across retries.
    pub operation: OperationId,
    /// Milliseconds since the operation was first tried, by the client's monotonic clock.
    pub age_ms: u64,
    /// The time to live in milliseconds, or [`NO_TTL`]. `None` for the bucket's default.
    pub ttl_ms: Option<u64>,
    /// How many replicas must have the write. `None` for the bucket's default.
    pub w: Option<u8>,
    /// How durable the write must be at each acknowledging replica. `None` for the bucket's
    /// default.
    pub durability: Option<Durability>,
    /// Whether to return the key's state at the coordinator after the write. Only for one item.
    pub return_value: bool,
    /// How long the node may take, in milliseconds.
    pub timeout_ms: u32,
    /// Whether stand-ins may replace owners that are down. `None` for the bucket's default.
    #[serde(default)]
    pub sloppy: Option<bool>,
    /// How many of the replicas that have the write must be owners.
    #[serde(default)]
    pub pw: Option<u8>,
    /// The regions in which the quorum is needed.
    #[serde(default)]
    pub scope: Scope,
    /// The client's finished operations. Set only if this write's id is private to the client.
    #[serde(default)]
    pub finished: Option<Finished>,
}

/// The changes of one key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteItem {
    /// The sort key.
    pub sort: ByteBuf,
    /// The changes, in order.
    pub edits: Vec<Edit>,
    /// The context token that the changes are based on. Empty for none.
    pub context: ByteBuf,
    /// Whether to write only if the context covers every version of the key.
    pub only_if_current: bool,
    /// With `only_if_current`: the condition is instead that the key still has this
    /// [fingerprint](super::fingerprint_in).
    #[serde(default)]
    pub fingerprint: Option<u64>,
    /// If not empty, restricts the fingerprint and the returned state to this
    /// [excerpt](Part::Excerpt).
    #[serde(default)]
    pub excerpt: Vec<Pick>,
    /// Further preconditions.
    #[serde(default)]
    pub requirements: Vec<Requirement>,
}

/// Creates a bucket. Also succeeds if the bucket exists with the same properties.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CreateBucket {
    /// 1 to 255 letters, digits, `.`, `_` and `-`.
    pub name: String,
    /// The kind of the keys. Cannot be changed later.
    pub kind: Kind,
    /// The number of replicas of each key, 1 to 7. Cannot be changed later.
    pub n: u8,
    /// The policy for concurrently written values.
    pub siblings: Siblings,
    /// Whether stand-ins may replace owners that are down, unless a write says otherwise.
    #[serde(default)]
    pub sloppy: bool,
    /// Further default settings.
    #[serde(default)]
    pub settings: Vec<BucketSetting>,
    /// Makes keys expire as a whole. Cannot be changed later.
    #[serde(default)]
    pub key_expiry: Option<KeyExpiry>,
}

/// Requests the rows of a key from every replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InspectRequest {
    /// The bucket's name.
    pub bucket: String,
    /// The key.
    pub key: Key,
    /// How long the node may take, in milliseconds.
    pub timeout_ms: u32,
}
