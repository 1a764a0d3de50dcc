//! The messages between clients and nodes, as bytes. This crate does no I/O. Programs
//! use it through the client library, as `starling::wire`.
//!
//! ```text
//!   message = u8 version (1) | MessagePack of the request or response, as compact arrays
//! ```
//!
//! New fields are added at the end with `#[serde(default)]`, so that a new reader accepts old
//! messages. A field that a request has gained since the previous release is left out while it has
//! its default (`skip_serializing_if`), so that nodes of that release accept the request. Clients
//! ignore unknown fields of a response. Decoding accepts any bytes without a panic, and refuses
//! trailing bytes.
//!
//! A node refuses requests with unknown fields. A client ignores unknown failure codes.

#![deny(missing_docs)]
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::arithmetic_side_effects)
)]
#![deny(clippy::expect_used)]

mod access;
mod as_read;
mod backup;
mod buckets;
#[doc(hidden)]
pub mod call;
mod codec;
mod contention;
mod contents;
mod decoders;
mod duration;
mod entries;
mod excerpt;
mod expiry;
mod failure;
mod field_path;
mod filter;
mod find;
mod find_hits;
mod find_round;
mod fingerprint;
mod finished;
mod forming;
mod identity;
mod index_definition;
mod index_fit;
mod index_order;
mod key;
mod kinds;
mod knock;
mod lease;
mod limits;
mod list_end;
mod markers;
mod members;
#[doc(hidden)]
pub mod mutants;
mod no_change;
mod node_status;
mod operation_id;
mod read_many;
mod requests;
mod responses;
mod restore;
mod ring;
mod session;
mod shape;
mod siblings;
mod strong;
pub mod trace;
mod traffic;
mod watch;

pub use access::{
    AccessAudit, AccessChange, AccessCheck, AccessList, AccessRequest, BadPattern, BucketPattern,
    CertifiedKey, Confirmation, EVERY_CLIENT, Grant, MissingRight, Quota, RevokedKey, Right,
    UnknownRight,
};
pub use as_read::{AsRead, hash_of_part};
pub use backup::{
    BackupBucket, BackupChange, BackupEntry, BackupPage, BackupRead, BackupRequest, BackupResponse,
    LoadRequest,
};
pub use buckets::{BucketChange, BucketDetails, BucketSetting, Sample, SampleRequest};
pub use codec::{
    Lenient, MessagePack, VERSION, WireError, decode, decode_response, encode, encode_own,
    encode_within, trailing_bytes,
};
#[doc(hidden)]
pub use contention::Contention;
pub use contents::{Content, ContentsRequest, ContentsResponse};
pub use duration::{BadDuration, format_duration, parse_duration};
pub use entries::{EntriesRequest, EntriesResponse, EntryForm, Held, ListedKey};
pub use excerpt::{COUNT_FIELD, Pick, Requirement, hash_of_value};
pub use expiry::{Expiry, KeyExpiry, UnknownKeyExpiry};
pub use failure::{Failure, FailureCode, FailureKind, Outcome};
pub use field_path::{BadFieldPath, FieldPath};
pub use filter::{Filter, MAX_FILTERS, check_filters};
pub use find::{
    Candidate, CandidatePage, FindBasis, FindCursor, FindExtension, FindRequest, FindResponse,
    Index, IndexBuild, Lacking, MAX_BUCKET_INDEXES, MAX_CANDIDATES, MAX_COUNT, MAX_INDEX_PATH,
    MAX_INDEXES, Partitions,
};
pub use find_hits::FindHits;
pub use find_round::FindRound;
pub use fingerprint::{FINGERPRINTED, HAS_FORMAT_7, NOTHING_SHOWN, fingerprint_in};
pub use finished::{Finished, FinishedTracker, OperationEnding};
pub use forming::{ForeignNode, Forming};
pub use identity::{ANONYMOUS, BadClientName, KeyId, MAX_CLIENT_NAME, Role, validate_client_name};
pub use index_definition::{IndexDefinition, IndexMember, IndexedValue, MAX_INDEX_MEMBERS};
pub use index_fit::{IndexOmissions, Misfit};
pub use index_order::{Condition, IndexOrder, ValueOrder};
pub use kinds::{Edit, Kind, Mutation, UnknownKind};
pub use knock::KnockResult;
pub use lease::{LeaseTenure, LeaseTurn, LeaseWaiter, lease_validity};
pub use limits::{
    LimitError, MAX_BUCKET_NAME, MAX_CONTEXT, MAX_DEPTH, MAX_EDITS, MAX_ELEMENT, MAX_ELEMENTS,
    MAX_FIELD_NAME, MAX_ITEMS, MAX_KEY, MAX_MESSAGE, MAX_PAGE, MAX_REQUIREMENTS, MAX_RESPONSE,
    MAX_TTL_MS, MAX_VALUE, check_context, check_element, check_path, check_picks,
    validate_bucket_name,
};
#[doc(hidden)]
pub use list_end::EndSearch;
pub use markers::Markers;
pub use members::{EdgeInfo, MemberInfo, MemberView, RecordInfo, Suspecting};
#[doc(hidden)]
pub use no_change::no_change;
pub use node_status::{
    Formats, LimitedBucket, MemoryUsage, NodeStatus, Overdue, ProcessUsage, Reason, Refill, Vitals,
};
pub use operation_id::BadOperationId;
pub use read_many::{MAX_READ_KEYS, ReadManyRequest};
pub use requests::{
    CreateBucket, Durability, InspectRequest, Key, KeysRequest, NO_TTL, OperationId, Page, Part,
    ReadRequest, Request, ScanRequest, Scope, WriteItem, WriteRequest,
};
pub use responses::{
    AllRegions, Bucket, Field, HintStatus, Inspection, Item, KeysResponse, MemberAddress,
    MemberStatus, ReadResponse, ReplicaState, Response, RowState, ScanResponse, ScannedKey,
    ScrubStatus, State, Status, Topology, VersionState, VnodeStatus, WriteResponse,
};
pub use restore::{KeySurvey, NotesChange, RestoreAction, RestoreRequest, RestoreResponse};
pub use ring::{AcceptedHarm, AppliedChange, RingNode, RingReport, RingRequest, RoleChange};
pub use session::{MAX_SEEN, SessionDone, SessionRequest, SessionResponse, SessionWork};
pub use shape::{
    BadShape, KEY_MEMBER, MAX_SHAPE, MAX_SHAPES, SORT_MEMBER, Shape, ShapeMisfit, ValueType,
    Variant,
};
pub use siblings::{Siblings, UnknownSiblings};
pub use strong::{
    LeaseAction, LeaseHolder, MAX_LEASE_MS, MAX_LEASE_NOTE, MAX_LONG_STRONG_TTL_MS,
    MAX_STRONG_TTL_MS, MIN_LEASE_MS, Precondition, StrongAction, StrongRequest, StrongResponse,
    StrongTtl,
};
pub use traffic::{HotKey, TrafficReport, Usage};
pub use watch::{
    FollowerStep, KeyPart, MAX_KEEP_MS, MAX_WAIT_MS, MIN_KEEP_MS, PollFailure, ResetRule,
    WatchEvent, WatchFollower, WatchPage, WatchRequest, WatchResponse, WatchScope, WatchStart,
};
