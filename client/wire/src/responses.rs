//! The responses of nodes.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::backup::BackupResponse;
use super::buckets::{BucketDetails, Sample};
use super::entries::EntriesResponse;
use super::find::{FindResponse, Index};
use super::index_definition::IndexDefinition;
use super::traffic::TrafficReport;
use super::{
    AccessAudit, AccessCheck, AccessList, Confirmation, ContentsResponse, Durability, Failure,
    Forming, Key, KeyExpiry, Kind, KnockResult, MemberInfo, MemberView, NodeStatus,
    RestoreResponse, RingReport, SessionResponse, Siblings, StrongResponse, WatchResponse,
};

/// The answer to a [`Request`](super::Request).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Response {
    /// The result of a read.
    Read(ReadResponse),
    /// The result of a scan.
    Scanned(ScanResponse),
    /// A page of a bucket's keys.
    Keys(KeysResponse),
    /// A page of a bucket's keys with their contents.
    Entries(EntriesResponse),
    /// The result of a write.
    Written(WriteResponse),
    /// The map of the cluster.
    Topology(Topology),
    /// The properties of a bucket that exists now.
    Bucket(Bucket),
    /// The state of the cluster.
    Status(Status),
    /// The node's information about a member.
    MemberInfo(MemberInfo),
    /// All vnodes of the node, in order of their ids.
    Vnodes(Vec<VnodeStatus>),
    /// The rows of a key at all replicas.
    Inspection(Inspection),
    /// The request failed. The failure says whether it may have been applied.
    Failed(Failure),
    /// The result of a request in a session.
    InSession(Box<SessionResponse>),
    /// The ids of the members that the node cannot reach or considers down.
    Unreachable(Vec<u64>),
    /// The node's own state.
    NodeStatus(Box<NodeStatus>),
    /// A page of a key's full contents.
    Contents(ContentsResponse),
    /// The ring, the staged plan, and the nodes' progress.
    Ring(Box<RingReport>),
    /// The access rules.
    AccessList(AccessList),
    /// Whether a client has a right.
    AccessCheck(AccessCheck),
    /// The requests that the rules do not allow.
    AccessAudit(AccessAudit),
    /// The result of a change that every node must learn.
    Confirmed(Confirmation),
    /// The details of a bucket.
    BucketDetails(BucketDetails),
    /// The keys of a bucket in a part of the ring.
    Sample(Sample),
    /// The result of an operation on a strong key or a lease.
    Strong(StrongResponse),
    /// The answer to a poll for changes.
    Watch(WatchResponse),
    /// The answer to a request of a backup.
    Backup(BackupResponse),
    /// The forming that the node belongs to.
    Forming(Forming),
    /// The median of the nodes' wall clocks, in milliseconds since the Unix epoch.
    Time(u64),
    /// The answer to a request of a restore.
    Restore(RestoreResponse),
    /// The details of a bucket whose keys expire as a whole.
    ExpiringBucket(BucketDetails, KeyExpiry),
    /// The node's recent traffic.
    Traffic(TrafficReport),
    /// The plain indexes of a bucket.
    Indexes(Vec<Index>),
    /// The candidates for a find.
    Candidates(Box<FindResponse>),
    /// All indexes of a bucket.
    IndexDefinitions(Vec<IndexDefinition>),
    /// The result of a knock.
    Knocked(KnockResult),
    /// The result of each key of a read of many. `None` for a key that must be read alone.
    ReadMany(Vec<Option<ReadResponse>>),
}

/// The state of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadResponse {
    /// The state.
    pub state: State,
    /// The opaque context token for a write that is based on this state.
    pub context: ByteBuf,
    /// How many replicas the answer was joined from.
    pub answered: u8,
    /// The cursor of the next page. `None` at the end, and if this is not a page.
    pub next: Option<ByteBuf>,
    /// The milliseconds that the key has left, if it expires as a whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
}

/// The state of a key, by kind. A key that was never written or was deleted has an empty state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// The values: none, one, or several siblings.
    Value(Vec<ByteBuf>),
    /// The counter's value.
    Counter(i64),
    /// The elements of a set of any kind, in byte order.
    Set(Vec<ByteBuf>),
    /// The latest assignment of the register.
    Register(Option<ByteBuf>),
    /// A maximum or minimum. `None` if no number was offered. Also the answer to
    /// [`Part::Count`](super::Part::Count).
    Number(Option<i64>),
    /// Whether the flag is on.
    Flag(bool),
    /// The estimated number of different items in a sketch. Also the answer to
    /// [`Part::Estimate`](super::Part::Estimate).
    Estimate(u64),
    /// The items of a list, in order.
    List(Vec<Item>),
    /// The fields of a map, in byte order of their names.
    Map(Vec<Field>),
}

impl State {
    /// Returns whether the state differs from that of a key which was never written. An empty set
    /// or map does not.
    #[must_use]
    pub fn is_something(&self) -> bool {
        match self {
            Self::Value(siblings) => !siblings.is_empty(),
            Self::Set(elements) => !elements.is_empty(),
            Self::Register(value) => value.is_some(),
            Self::Number(number) => number.is_some(),
            Self::List(items) => !items.is_empty(),
            Self::Map(fields) => !fields.is_empty(),
            Self::Counter(value) => *value != 0,
            Self::Flag(_) | Self::Estimate(_) => true,
        }
    }

    /// Returns whether a key exists, given the fingerprint of the read that returned this state. A
    /// counter at 0, a flag that is off and an empty sketch look like keys that were never written.
    #[must_use]
    pub fn is_of_existing_key(&self, fingerprint: Option<u64>) -> bool {
        match (self, fingerprint) {
            (Self::Counter(_) | Self::Flag(_) | Self::Estimate(_), Some(fingerprint)) => {
                fingerprint != super::NOTHING_SHOWN
            }
            _ => self.is_something(),
        }
    }

    /// Returns about how many bytes the state takes in memory. Its encoding is not larger.
    #[must_use]
    pub fn size(&self) -> usize {
        const OVERHEAD: usize = 32;
        let of_bytes = |bytes: &ByteBuf| bytes.len().saturating_add(OVERHEAD);
        match self {
            Self::Value(all) | Self::Set(all) => all.iter().map(of_bytes).sum(),
            Self::Register(value) => value.iter().map(of_bytes).sum(),
            Self::List(items) => items
                .iter()
                .flat_map(|item| [&item.position, &item.item])
                .map(of_bytes)
                .sum(),
            Self::Map(fields) => fields
                .iter()
                .flat_map(|field| [of_bytes(&field.name), OVERHEAD, field.state.size()])
                .sum(),
            Self::Counter(_) | Self::Number(_) | Self::Flag(_) | Self::Estimate(_) => OVERHEAD,
        }
    }
}

/// An item of a list.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Item {
    /// The item's position, which also identifies it. Positions are ordered like the list.
    pub position: ByteBuf,
    /// The item's content.
    pub item: ByteBuf,
}

/// A field of a map. A name can have one field of each kind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Field {
    /// The field's name.
    pub name: ByteBuf,
    /// The field's kind.
    pub kind: Kind,
    /// The field's state.
    pub state: State,
    /// Whether the field is a register that shows a [default](crate::Mutation::PutDefault).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_default: bool,
}

impl Field {
    /// Creates a field that is not a default.
    #[must_use]
    pub fn new(name: ByteBuf, kind: Kind, state: State) -> Self {
        Self {
            name,
            kind,
            state,
            is_default: false,
        }
    }
}

/// The keys with one partition key, in order of their sort keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScanResponse {
    /// The keys that are not empty.
    pub keys: Vec<ScannedKey>,
    /// The cursor of the next page. `None` at the end.
    pub next: Option<ByteBuf>,
    /// How many replicas the answer was joined from.
    pub answered: u8,
}

/// A key in a scan.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScannedKey {
    /// The sort key.
    pub sort: ByteBuf,
    /// The key's state. An empty register if the scan asks for
    /// [only keys](crate::ScanRequest::only_keys).
    pub state: State,
    /// The context token for a write that is based on this state. Empty for only keys.
    pub context: ByteBuf,
    /// The milliseconds that the key has left, if it expires as a whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
}

/// A page of a bucket's keys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeysResponse {
    /// The keys that are not empty.
    pub keys: Vec<Key>,
    /// The cursor of the next page. `None` at the end of the partition.
    pub next: Option<ByteBuf>,
}

/// The result of a write that reached enough replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WriteResponse {
    /// The context token of each key after the write. The next write can be based on it without a
    /// read.
    pub contexts: Vec<ByteBuf>,
    /// How many replicas, owners and stand-ins, had the write when the node answered.
    pub acks: u8,
    /// The state at the coordinator, if it was requested.
    pub state: Option<State>,
    /// Whether the operation had been applied before, so that this was a retry that counted once.
    pub repeated: bool,
    /// How many of these replicas are stand-ins, which keep the write for owners that are down.
    #[serde(default)]
    pub stand_ins: u8,
    /// How many owners the key has.
    #[serde(default)]
    pub owners: u8,
    /// The milliseconds that the key has left: 0 if it does not exist, and
    /// [`NO_TTL`](super::NO_TTL) if it does not expire. Only in a bucket whose keys expire as a
    /// whole, after a write of one key that has asked for a time to live or for its state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
}

/// A bucket's properties.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bucket {
    /// The bucket's name.
    pub name: String,
    /// The kind of the bucket's keys.
    pub kind: Kind,
    /// The number of replicas of each key.
    pub n: u8,
    /// The policy for concurrently written values.
    pub siblings: Siblings,
    /// The default r of reads; 0 in a [strong](Bucket::is_strong) bucket.
    pub r: u8,
    /// The default w of writes.
    pub w: u8,
    /// The default durability of writes.
    pub durability: Durability,
    /// The default for writes: whether stand-ins may replace owners that are down.
    #[serde(default)]
    pub sloppy: bool,
}

impl Bucket {
    /// Returns whether the bucket holds strong keys and leases. Such a bucket is encoded as
    /// [`Kind::Value`] with r = 0, because the first release cannot decode a new kind or field.
    #[must_use]
    pub fn is_strong(&self) -> bool {
        self.r == 0
    }
}

/// The map of the cluster, by which clients route requests. Clients of the first release refuse a
/// map with more than four fields, so any further information for clients belongs in [`Forming`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topology {
    /// The cluster id, 16 bytes.
    pub cluster: ByteBuf,
    /// The current layout, encoded as MessagePack by `ring`.
    pub layout: ByteBuf,
    /// The addresses of the members.
    pub members: Vec<MemberAddress>,
    /// All buckets.
    pub buckets: Vec<Bucket>,
    /// The rest of a multi-region cluster. The fields above describe a single region.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub regions: Option<AllRegions>,
}

/// The part of a [`Topology`] that concerns all regions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AllRegions {
    /// The region of the node that answers.
    pub home: String,
    /// The layout with the owners in all regions, as `MessagePack`.
    pub layout: ByteBuf,
    /// The members of the other regions.
    pub members: Vec<MemberAddress>,
}

/// The addresses of a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberAddress {
    /// The member's node id.
    pub node: u64,
    /// The member's name.
    pub name: String,
    /// The member's QUIC addresses as `host:port`, in order of preference.
    pub addresses: Vec<String>,
}

/// The answering node's view of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    /// The cluster id, 16 bytes.
    pub cluster: ByteBuf,
    /// The answering node.
    pub node: u64,
    /// The layout's epoch, and the first hexadecimal digits of its digest.
    pub layout: String,
    /// The number of partitions on the ring.
    pub partitions: u32,
    /// The members, the answering node first.
    pub members: Vec<MemberStatus>,
}

/// The answering node's view of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    /// The member's node id.
    pub node: u64,
    /// The member's name.
    pub name: String,
    /// The member's zone (failure domain).
    pub zone: String,
    /// The member's QUIC address as `host:port`.
    pub address: String,
    /// Whether the answering node's calls to the member succeed, and the cluster does not consider
    /// the member down.
    pub reachable: bool,
    /// The reason why the member is unreachable, or its current activity.
    pub note: String,
    /// The round-trip time in microseconds. 0 if unknown.
    pub rtt_us: u64,
    /// The number of vnodes that the member owns, for the default n.
    pub vnodes: u32,
    /// The number of vnodes that are catching up after a crash, and so do not count for reads.
    pub catching_up: u32,
    /// The approximate number of stored rows.
    pub rows: u64,
    /// The disk space in use.
    pub disk_bytes: u64,
    /// The number of client reads coordinated since startup.
    pub reads: u64,
    /// The number of client writes coordinated since startup.
    pub writes: u64,
    /// How many dots this member has and the answering node lacks, in the vnodes that both own.
    pub missing_here: u64,
    /// How many dots the answering node has and this member lacks, in the vnodes that both own.
    pub missing_there: u64,
    /// The answering node's view of the member's liveness.
    #[serde(default)]
    pub view: MemberView,
    /// The hints that the member keeps as a stand-in for owners that are down.
    #[serde(default)]
    pub hints: Vec<HintStatus>,
    /// The number of vnodes quarantined because of damage.
    #[serde(default)]
    pub vnodes_quarantined: u32,
    /// The results of the member's scrubs.
    #[serde(default)]
    pub scrub: ScrubStatus,
    /// How far the member's wall clock is ahead of the cluster's median time, in milliseconds. 0 if
    /// they agree. The node uses the median.
    #[serde(default)]
    pub clock_ahead_ms: i64,
    /// The number of partitions with damaged or unreadable hints. Such hints are not handed over.
    #[serde(default)]
    pub hints_damaged: u32,
    /// The member's region. Empty in a cluster without regions.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub region: String,
}

/// The results of comparing a node's rows with the other owners, since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubStatus {
    /// How many vnodes were completely compared. Each pass counts.
    pub walked: u64,
    /// How many versions only this node had lost and has restored.
    pub restored: u64,
    /// How many versions differ between owners without a way to tell which is right. Nothing was
    /// changed.
    pub alarms: u64,
    /// How many ranges of rows could not be compared. The next pass tries them again.
    pub given_up: u64,
    /// The longest time, in milliseconds, since any local vnode was found equal to all other
    /// replicas. Counted from startup for a vnode that has never been found equal.
    pub unagreed_ms: u64,
}

/// The state of a vnode: a node's replica of one partition, for one n.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VnodeStatus {
    /// The partition of the ring.
    pub ring_partition: u32,
    /// The number of replicas of the vnode's keys.
    pub n: u8,
    /// The number of other owners.
    pub others: u8,
    /// Whether the vnode is catching up. Such a vnode may lack acknowledged writes, and does not
    /// count for reads.
    pub catching_up: bool,
    /// The reason for the vnode's quarantine. Empty if the vnode is undamaged.
    pub damage: String,
    /// Milliseconds since all rows were last found equal on all owners. `None` if that has not
    /// happened since the node started.
    pub agreed_ms_ago: Option<u64>,
    /// Whether the vnode is still recovering, and cannot vote on strong keys yet.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub recovers_votes: bool,
}

/// The hints that a node keeps for one owner.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HintStatus {
    /// The owner's node id.
    pub node: u64,
    /// How many writes the owner may not have durably yet.
    pub events: u64,
    /// The approximate size of the hints, including hints for other owners of the same keys.
    pub bytes: u64,
    /// The age of the oldest hint, in milliseconds.
    pub age_ms: u64,
}

/// The rows of a key at every replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inspection {
    /// The bucket.
    pub bucket: Bucket,
    /// The key's token.
    pub token: u64,
    /// The key's partition.
    pub partition: u32,
    /// One entry for each owner, in the order of the preference list.
    pub replicas: Vec<ReplicaState>,
    /// A sentence that says whether the replicas are equal, or how they differ.
    pub verdict: String,
    /// Whether all owners answered and are equal.
    pub equal: bool,
}

/// One replica of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReplicaState {
    /// The owner.
    pub node: u64,
    /// The owner's name.
    pub name: String,
    /// The reason why the owner did not answer. Empty on success.
    pub error: String,
    /// Whether the replica is catching up, and so does not count for reads.
    pub catching_up: bool,
    /// The key's rows at this replica.
    pub rows: Vec<RowState>,
    /// The vnode's clock as text, with one entry for each actor.
    pub clock: Vec<String>,
    /// The dots of this key that other replicas have seen but this replica has not, as text.
    pub lacks: Vec<String>,
}

/// One row of a replica.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowState {
    /// The path to the row's field in a map, outermost first.
    pub path: Vec<ByteBuf>,
    /// The type of the row, as `crdt` names it: `value`, `share`, `element` and so on.
    pub leaf: String,
    /// The part of the row's key: empty, an element, or an item's position; an actor or a block
    /// number as text.
    pub part: ByteBuf,
    /// The current versions.
    pub versions: Vec<VersionState>,
    /// The row's context as text. Empty if the clock covers it.
    pub context: String,
}

/// One version of a row.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionState {
    /// The version's dot as text.
    pub dot: String,
    /// The version's timestamp in milliseconds since the Unix epoch.
    pub hlc_ms: u64,
    /// The operation that wrote the version, as text. Empty if unknown.
    pub operation: String,
    /// The version's expiry in milliseconds since the Unix epoch. `None` for no expiry.
    pub expires_ms: Option<u64>,
    /// The bytes of a value, register or item. For everything else its meaning as text.
    pub body: ByteBuf,
    /// Whether a [default write](crate::Mutation::PutDefault) has made the version.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_default: bool,
}
