//! What a client's request becomes: an operation for the coordinator with the format of its answer,
//! or something that the node answers by itself.

use serde_bytes::ByteBuf;

use super::entries::EntryPage;
use super::failure::Work;
use super::fields::FieldPage;
use super::kinds::StateQuery;
use super::slices::EarlierSlices;
use super::token::Subject;
use crate::base::certainty::Certainty;
use crate::base::field_index::IndexSearch;
use crate::base::keys::StrongRow;
use crate::base::messages::Excerpt;
use crate::coordinator::ClientOperation;
use crate::service::cluster::{BucketProperties, BucketRecord};
use common::time::{Moment, Time};
use crdt::Context;
use ring::{BucketId, NodeId, PartitionId, Token, VnodeId};
use wire::{AccessChange, BucketChange, Filter, FindBasis, Response, RingRequest};

/// What the server must do with a request.
#[derive(Debug)]
pub enum Accepted {
    /// Hand the operation to the coordinator, and its result with the format to
    /// [`ClientApi::respond`](super::ClientApi::respond).
    Operation {
        /// The operation.
        operation: ClientOperation,
        /// The format of the answer.
        format: ResponseFormat,
    },
    /// Send this response.
    Reply(Response),
    /// The request concerns the whole node or the cluster: hand it to the control machine.
    Task(NodeTask),
    /// Search an index in this node's vnodes. The client itself collects the quorum.
    Find(Box<AcceptedFind>),
    /// Find out whether this member still runs.
    Knock(NodeId),
}

/// A valid find.
#[derive(Debug)]
pub struct AcceptedFind {
    pub basis: FindBasis,
    pub search: IndexSearch,
    pub deadline: Time,
}

/// What a client asks of a node as a whole.
#[derive(Debug)]
pub enum NodeTask {
    /// Create a bucket.
    CreateBucket {
        /// Its name, which is valid.
        name: String,
        /// Its properties.
        properties: BucketProperties,
    },
    /// Change, empty or drop a bucket.
    ChangeBucket {
        /// Its name, which is valid.
        name: String,
        /// The change.
        change: BucketChange,
    },
    /// Send [`ClientApi::status`](super::ClientApi::status) with the reports of the peers.
    Status,
    /// Send the status that this node knows by itself.
    NodeStatus,
    /// Send what is known of a member.
    MemberInfo {
        /// The member.
        node: NodeId,
    },
    /// Send the members that cannot be reached.
    Unreachable,
    /// Send the forming that this node belongs to.
    Forming,
    /// Says who has used this node recently.
    Traffic,
    /// Send what is known of each vnode of this node.
    Vnodes {
        /// Compare the vnodes' content with the other owners now.
        scrub: bool,
    },
    /// Show or change which nodes own data.
    Ring(RingRequest),
    /// Start or stop refusing operations, and send the status of this node.
    Drain(bool),
    /// Start refusing operations even if no other owner serves some keys.
    DrainAcceptingOutage,
    /// Stop reporting that writes may be lost, and send the status of this node.
    AcknowledgeLoss,
    /// Change the access rules.
    ChangeAccess(AccessChange),
    /// Send the requests that the access rules do not allow.
    AuditAccess,
    /// Turn on the newest format.
    FinishUpgrade,
}

/// How to answer an operation: what is kept of the request while the operation is in flight.
#[derive(Debug)]
pub struct ResponseFormat {
    pub(super) answer: Answer,
    /// What the answer to a session is sealed with.
    pub(super) session: Option<SessionSeal>,
    /// Whether the client may read the bucket. If not, a failure must not tell what a key holds.
    pub(super) may_read: bool,
    /// How far the time in the answer can be relied on.
    pub(super) certainty: Certainty,
}

/// The kind of answer, with what is needed to make it.
#[derive(Debug)]
pub(super) enum Answer {
    /// The state of a key, a field or a part of it.
    Read {
        query: StateQuery,
        /// What the context of the answer speaks for. `None` for a page: it has seen a part of its
        /// key, and no context can say so.
        subject: Option<Subject>,
        /// The whole key is read, so its context gets a fingerprint.
        is_whole: bool,
        filters: Vec<Filter>,
    },
    /// Many keys. `None` for a key that is not read.
    Many(Vec<Option<ResponseFormat>>),
    /// A page of a map's fields.
    Fields(Box<FieldPage>),
    /// Some parts of a map.
    Excerpt(StateQuery, Box<Excerpt>),
    /// The next rows of a large map.
    Slice(StateQuery, Box<EarlierSlices>),
    /// The keys of one partition key.
    Scan(ScanPage),
    /// The keys of a bucket.
    Keys(Listing),
    /// The keys of a bucket with their contents.
    Entries(EntryPage),
    /// The number of a bucket's keys in a part of the ring.
    Sample(SampleQuery),
    /// The result of a write.
    Write {
        query: StateQuery,
        /// What the contexts of the answer speak for.
        subjects: Vec<Subject>,
        reports_ttl: TtlReport,
    },
    /// The rows of every owner.
    Inspect(Box<InspectedKey>),
    /// The changes that would create the key elsewhere.
    Contents(StateQuery),
    /// The result of an operation on a strong key or a lease.
    Strong(Work),
    /// The change that would create a strong key elsewhere, as it is at this moment.
    StrongContents(Moment),
    /// The changes since a cursor.
    Watch(Watched),
    /// The changes of all buckets in a vnode.
    Backup(VnodeId),
    /// What a restore reads at this moment.
    Restore(Moment, Box<RestoreAnswer>),
    /// That the notes of a bucket were changed.
    NotesWritten,
}

/// What a restore reads.
#[derive(Debug)]
pub(super) enum RestoreAnswer {
    /// The notes of a bucket.
    Notes,
    /// A page of a key, after the earlier pages have shown this.
    Survey {
        subject: Subject,
        context: Context,
        has_remains: bool,
    },
}

/// What a poll watches.
#[derive(Debug, Clone, Copy)]
pub(super) struct Watched {
    /// The id of the bucket's name.
    pub(super) name: BucketId,
    /// That of its present generation.
    pub(super) bucket: BucketId,
    /// A hash of the keys that the poll names.
    pub(super) scope: u64,
    pub(super) is_strong: bool,
    pub(super) query: StateQuery,
}

/// What a listing shows.
#[derive(Debug, Clone, Copy)]
pub(super) struct Listing {
    pub(super) bucket: BucketId,
    pub(super) now_ms: u64,
    /// The rows of a strong bucket that are meant.
    pub(super) rows: Option<StrongRow>,
}

/// A page of a scan over sort keys.
#[derive(Debug)]
pub(super) struct ScanPage {
    pub(super) query: StateQuery,
    pub(super) bucket: BucketId,
    pub(super) partition: ByteBuf,
    pub(super) filters: Vec<Filter>,
    /// The most keys that the page may have.
    pub(super) limit: usize,
    pub(super) reverse: bool,
    /// Each key has a single row.
    pub(super) is_one_row: bool,
    pub(super) only_keys: bool,
}

/// What a sample counts.
#[derive(Debug, Clone, Copy)]
pub(super) struct SampleQuery {
    pub(super) bucket: BucketId,
    /// The first and the last token of the partition.
    pub(super) tokens: (Token, Token),
    pub(super) now_ms: u64,
}

/// The key that is inspected.
#[derive(Debug)]
pub(super) struct InspectedKey {
    pub(super) bucket: BucketRecord,
    pub(super) token: Token,
    pub(super) partition: PartitionId,
}

/// What the answer to a session's request is sealed with.
#[derive(Debug, Clone, Copy)]
pub(super) struct SessionSeal {
    pub(super) vnode: VnodeId,
    pub(super) until_ms: u64,
}

#[cfg(feature = "fixtures")]
impl ResponseFormat {
    /// For an operation whose response nobody reads.
    pub(crate) const PLACEHOLDER: Self = Self {
        answer: Answer::NotesWritten,
        session: None,
        may_read: true,
        certainty: Certainty::Agreed,
    };
}

impl Accepted {
    /// Accepts an operation outside of a session.
    pub(super) fn operation(operation: ClientOperation, answer: Answer) -> Self {
        let format = ResponseFormat {
            answer,
            session: None,
            may_read: false,
            certainty: Certainty::default(),
        };
        Self::Operation { operation, format }
    }
}

/// When the answer to a write tells the time to live of the key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TtlReport {
    Never,
    /// Only beside the state, which a node leaves out if it is not sure of the time.
    WithState,
    /// The write has set a time to live, so its node was sure of the time.
    Always,
}
