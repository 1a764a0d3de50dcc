//! The Starling client.
//!
//! Starling is a leaderless key-value store. Every node accepts writes, replicas that were
//! disconnected converge again, and concurrent writes are never silently dropped.
//!
//! ```no_run
//! use starling::prelude::*;
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::builder()
//!     .seeds(["kv-0:7401", "kv-1:7401"])
//!     .tls(Tls::ca_file("ca.pem").identity_files("app.pem", "app.key"))
//!     .connect()
//!     .await?;
//!
//! // Values. A read returns the siblings and the context for the next write.
//! client.create_bucket("users").await?;
//! let users = client.bucket("users");
//! let written = users.put("ada", "Ada").await?;
//! users.put("ada", "Ada Lovelace").context(written.context()).w(3).await?;
//! let read = users.get("ada").r(2).await?;
//! assert_eq!(read.single()?.map(|value| value.as_ref()), Some(&b"Ada Lovelace"[..]));
//!
//! // Counters and sets merge concurrent changes.
//! client.create_bucket("hits").kind(Kind::Counter).await?;
//! client.bucket("hits").counter("/home").add(1).await?;
//! client.create_bucket("tags").kind(Kind::Set).await?;
//! client.bucket("tags").set("post-42").add("rust").add("kv").await?;
//!
//! // Maps have fields of any kind, and all changes in one write are one atomic batch.
//! client.create_bucket("profiles").kind(Kind::Map).await?;
//! let ada = client.bucket("profiles").map("ada");
//! ada.update(|m| {
//!     m.counter("logins").add(1);
//!     m.set("emails").add("ada@example.org").remove("old@example.org");
//!     m.map("address").register("city").set("London");
//! })
//! .await?;
//! # Ok(())
//! # }
//! ```
//!
//! # Documents
//!
//! Most programs start with [`Client::documents`], which stores a serde struct as a map. Concurrent
//! edits then merge field by field: see [`Documents`].
//!
//! # Kinds
//!
//! A bucket has keys of one [`Kind`]. The fields of a map can have any kind except bounded counter.
//! The handle of a field works like that of a key.
//!
//! | kind | handle | concurrent writes | time to live |
//! |---|---|---|---|
//! | value | [`Bucket::get`], [`put`](Bucket::put), [`value`](Bucket::value) | siblings | yes |
//! | counter | [`Bucket::counter`] | both count | |
//! | set | [`Bucket::set`] | the add wins | each element |
//! | grow-set | [`Bucket::grow_set`] | both apply | each element |
//! | remove-set | [`Bucket::remove_set`] | the removal wins | |
//! | register | [`Bucket::register`] | the later one wins | yes |
//! | max, min | [`Bucket::max`], [`min`](Bucket::min) | the larger or smaller one wins | |
//! | flag | [`Bucket::flag`] | on wins | |
//! | disable-flag | [`Bucket::disable_flag`] | off wins | |
//! | hll | [`Bucket::hll`] | both count | |
//! | list | [`Bucket::list`] | both apply, not interleaved | each item |
//! | bounded-counter | [`Bucket::bounded_counter`] | both count, never below 0 | |
//! | map | [`Bucket::map`] | as for the kind of the field | as for the kind |
//!
//! In a bucket with [`key_expiry`](NewBucket::key_expiry), a key of any kind but a bounded counter
//! can expire as a whole, and be [extended](Bucket::extend).
//!
//! [`Client::typed`] reads and writes values of Rust types, as MessagePack or, with the feature
//! `json`, as JSON. The handles of registers, sets and lists have a `typed` method for their
//! contents, also in a map. [`Typed`] says which types can be elements of sets.
//!
//! # Writes with and without a context
//!
//! A write with a [`context`](Write::context) replaces exactly the values that were read. A write
//! without one is *blind*: a value becomes a sibling of existing ones, and a removal removes
//! everything that the owners have. [`blind`](Write::blind) says so explicitly, and
//! [`Profile::explicit_blind_puts`] requires that for puts.
//!
//! [`Bucket::update`] and [`Typed::update`] read, change and write a value with its context, and
//! start again if another write came first. [`only_if_current`](Write::only_if_current) writes
//! nothing if the key has a version that the context does not cover, and
//! [`only_if_unchanged`](Write::only_if_unchanged) also notices removals. With majority quorums,
//! such a condition has one winner in its region.
//!
//! # Strong keys and leases
//!
//! A [`StrongBucket`] gives that availability up: each request needs a majority of the key's
//! owners, and is linearizable. It has compare-and-set, and [leases](Lease) for locks and
//! elections.
//!
//! # Watches
//!
//! A [`Watch`] returns a snapshot of a key, a range or a bucket, and then its changes. A [`Mirror`]
//! of a bucket and a [`Live`] key are copies in memory that stay current.
//!
//! # Many keys
//!
//! | | keys | guarantee |
//! |---|---|---|
//! | [`Bucket::batch`], [`Within::batch`] | with one partition key | all or nothing |
//! | [`Client::bulk`] | any | a result for each write |
//! | [`Bucket::multi_get`] | any | a result for each read, as they arrive |
//! | [`Bucket::scan`], [`Within::scan`] | with one partition key | ordered by sort key, in pages |
//! | [`Documents::find`] | with a value in an indexed field | as consistent as a read, in pages |
//! | [`Bucket::keys`] | all | every key that exists the whole time, in pages |
//!
//! `stream()` converts a scan, a list of keys or a `multi_get` to a
//! [`Stream`](futures_util::Stream). Scans and lists of keys have a cursor, a text with which any
//! process can continue them later.
//!
//! # Tasks and cancellation
//!
//! Operations are builders that can be awaited. For functions that need a future,
//! [`into_future`](IntoFuture::into_future) returns one. It borrows nothing, and can be sent to
//! another thread:
//!
//! ```no_run
//! use futures_util::future::join_all;
//!
//! # async fn run(users: starling::Bucket) -> Result<(), Box<dyn std::error::Error>> {
//! let put = tokio::spawn(users.put("ada", "Ada").into_future());
//! let names = ["eve", "joe"];
//! let reads = join_all(names.map(|name| users.get(name).into_future())).await;
//! put.await??;
//! # Ok(())
//! # }
//! ```
//!
//! An operation starts when its future is first polled, and is cancelled when the future is
//! dropped, for example by `select!` or a timeout. A cancelled write is neither resent nor rolled
//! back, so the write may still reach all replicas. To be sure, set an
//! [`operation_id`](Write::operation_id), and resend the write with that id. Spawn a write that
//! must finish even if the caller is cancelled.
//!
//! # Traces and metrics
//!
//! Each operation is a [`tracing`] span with level `debug` and target `starling::operation`. Its
//! fields are `name`, `bucket`, `token` (the hash of the partition key that `starling inspect`
//! shows, never the key itself), `node`, `attempts` and `outcome`. An [`Observer`] gets the same
//! data and the duration, without a subscriber.
//!
//! # Errors and retries
//!
//! An [`Error`] says what went wrong ([`Error::kind`]), whether a write was applied
//! ([`Error::outcome`]) and whether the operation can succeed later ([`Error::is_retryable`]).
//! Every write has an [`OperationId`], so it counts once however often it arrives. Therefore the
//! client can retry automatically, until the operation's deadline. Retries may be a tenth of all
//! requests:
//!
//! | failure | read | write |
//! |---|---|---|
//! | no connection, or node silent before sending | next owner, free | next owner, free |
//! | connection lost after sending | next owner, free | same node once, then the next, free |
//! | no answer in time, `Timeout` | next owner | same node once, then the next |
//! | certificate or cluster not accepted | two more nodes, free | two more nodes, free |
//! | answer not understood | next owner, once | next owner, once |
//! | `Overloaded`, own queue full, throttled | next owner, after a pause, free | the same |
//! | `Unavailable` | next owner, after a pause, free | next owner, after a pause, free |
//! | `QuorumNotReached` | next owner, after a pause, free | same node, after a pause, free |
//! | `NotOwner`, node of another forming | refresh, next owner, free | refresh, next owner, free |
//! | `UnknownBucket`, but known elsewhere | refresh, after a pause | refresh, after a pause |
//! | `NotInitialised`, `ShuttingDown` | next owner, free | next owner, free |
//! | `DiskFull`, `Storage` | next owner, three times, free | next owner, three times, free |
//! | `Insufficient` with a time to wait | | same node once more, after a pause |
//! | `Insufficient` without a time to wait | | no |
//! | `SessionBehind` | next owner | next owner |
//! | `UnknownBucket` otherwise, `WrongKind`, `SessionLost` | no | no |
//! | `Denied` by the access rules, or for a revoked key | no | no |
//! | `TooLarge`, `BadContext`, `BadRequest`, `BadOperation`, `NotCurrent` | no | no |
//!
//! "Free" retries do not use up the retry budget, because they cost the cluster almost nothing. So
//! the client waits for restarting owners until the operation's deadline. After all owners were
//! asked, it pauses before the next round, with exponential backoff and full jitter. It avoids a
//! node whose calls fail until a probe succeeds. The error is that of the most informative attempt,
//! and lists all of them ([`Error::tried`]). If a failed attempt may have been applied, the client
//! waits 50 ms before it sends that write to another owner.
//!
//! A write that returns its value or has a condition is cheapest at the first owner. It also asks
//! a first owner that other calls avoid, and is not throttled. After `Overloaded` it asks the same
//! node again for a second, and after a refusal for a quota until its deadline.
//!
//! The client *hedges* operations: it asks a second owner before the first has answered, and uses
//! the first answer. A write has the same operation id at both nodes, so it counts once.
//!
//! - When a call has heard nothing for 20 ms, the client pings its node. A node that sends no
//!   packet for another 30 ms, or for four round trips, is *silent*. Its calls, its queue and the
//!   polls of watches then move to an owner that answers, for free.
//! - A read is also hedged when it takes longer than 19 of 20 reads. At most one in twenty reads
//!   is. A node that leaves a request unanswered for three times that long is asked after the
//!   others until it answers, also for writes.
//! - A write is also hedged if its node runs, but has answered no request for three times as long
//!   as writes usually take, and at least for 50 ms. The retry budget pays for it.
//!
//! With [`Profile::max_retries`] set to 0 there are no hedges.
//!
//! # Many operations at once
//!
//! A program can start any number of operations at once, for example with `join_all`. The client
//! limits how many are in flight at each node: 64 reads and 64 writes at first, more while the node
//! answers within about 20 ms, and fewer if it refuses any or takes half a second. The other
//! operations wait in the client in the order in which they were started, so that other clients get
//! their share of the node.
//!
//! The [`timeout`](Profile::timeout) of an operation starts when it is first sent. So 300,000 puts
//! that are started at once all succeed, although the last of them wait longer than their timeout.
//! A waiting operation fails only if the nodes have completed nothing for this client for as long
//! as its timeout, or if it has waited for [`Profile::queue_timeout`]; nothing was sent then. If
//! the program is so busy that it notices an answer too late, the operation has time for another
//! attempt. To limit waiting and running together, wrap the operation in `tokio::time::timeout`.

#![deny(missing_docs)]
#![deny(clippy::expect_used)]

mod admission;
mod answers;
mod bucket;
mod call;
mod canonical;
mod client;
mod clock;
mod context;
mod error;
pub mod field;
mod key_target;
mod lock;
mod notice;
mod observer;
mod operation_id;
mod operations;
mod outer_retries;
pub mod prelude;
mod routing;
mod unknown_members;

// The nodes and our tools share these crates with the client. They can change in any release.
#[doc(hidden)]
pub use {transport, wire};

pub use answers::{
    Batched, Conflict, Count, FieldState, Found, Gap, Items, ListItem, MapEntry, MapState, Members,
    Position, Read, Written,
};
pub use bucket::documents::partition::live::{LivePage, Newest, PageChange};
pub use bucket::documents::{
    Addition, At, Document, DocumentBatch, DocumentEdit, DocumentWrite, Documents, Filter, Find,
    Ignorable, Listing, Replace, Save, Within, check_document_size,
};
#[doc(hidden)]
pub use bucket::documents::{
    FindSource, ListingSource, RecordChange, RecordItem, RecordWrite, compact_json,
};
pub use bucket::range_delete::{RangeDelete, RangeDeleted};
pub use bucket::strong::{
    DetachedLease, Lease, LeaseRequest, StrongBucket, StrongCall, StrongUpdate, StrongWritten,
    Versioned,
};
#[cfg(feature = "json")]
pub use bucket::typed::Json;
pub use bucket::typed::{Codec, MessagePack, Typed};
pub use bucket::watch::{Changes, Event, Live, Mirror, MirrorRequest, Outage, Watch};
pub use bucket::{
    BoundedCounter, Bucket, Counter, Extreme, Flag, GrowSet, Keys, List, Map, Register, Session,
    Set, Sketch, Value,
};
#[doc(hidden)]
pub use bucket::{Contents, KeySource};
pub use bytes::Bytes;
pub use call::Profile;
pub use client::{
    AdminRequest, BucketSize, BucketTtl, Client, ClientBuilder, IndexCreation, IndexSurvey,
    NewBucket, NewIndex, Tls,
};
pub use context::{BadContextToken, Context};
pub use error::{Error, ErrorKind, FailedAttempt};
pub use key_target::{IntoBytes, MAX_SESSION_BYTES};
pub use notice::{DocumentProblem, Notice};
pub use observer::{Observation, Observer, OperationEnd};
pub use operations::{
    Adding, Batch, BatchEdits, BatchItem, Bulk, BulkReport, CounterEdits, Elements, Entry,
    FlagEdits, Length, ListEdits, MapEdits, MultiGet, MultiGetItem, NumberEdits, Pager, Plain,
    Query, RegisterEdits, Scan, SetEdits, SketchEdits, Update, Updated, ValueEdits, Write,
};
#[doc(hidden)]
pub use operations::{Demand, Paging, ScanSource, Source};
#[doc(hidden)]
pub use outer_retries::OuterRetries;
pub use routing::{ClusterMap, NodeInfo};
#[doc(hidden)]
pub use unknown_members::Syntax;
pub use wire::trace::TraceParent;
pub use wire::{
    AccessAudit, AccessCheck, AccessList, BadDuration, BadOperationId, BadShape,
    Bucket as BucketProperties, BucketDetails, BucketPattern, BucketSetting, Confirmation,
    Durability, FailureCode, Grant, IndexDefinition, IndexMember, IndexOrder, IndexedValue,
    Inspection, Key, KeyExpiry, KeyPart, Kind, LeaseHolder, MemberInfo, NodeStatus, OperationId,
    Outcome, Quota, Right, Scope, Shape, Siblings, State, Status, ValueOrder, parse_duration,
};

/// Compiles the example of the README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
