//! Handles to buckets and keys, from which operations start.

mod answers;
mod any_kind;
mod batch;
mod bulk;
mod contents;
mod cursor;
mod edits;
mod into_bytes;
mod keys;
mod kinds;
mod length;
mod list;
mod map;
mod multi_get;
mod options;
mod read;
mod scan;
mod scan_by_kind;
mod send;
pub(crate) mod session;
mod set;
mod stream;
pub(crate) mod strong;
pub(crate) mod typed;
mod update;
pub(crate) mod watch;
mod write;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::future::Either;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use crate::call::{CallOptions, CallReply, ClientCore};
use crate::error::{Error, ErrorKind};
use session::Session;
use typed::{MessagePack, Typed};
use watch::watch_methods;
use wire::{Edit, Key, Kind, Mutation, Part, Request, SessionWork, State};

pub use answers::{
    Batched, Conflict, Count, FieldState, Found, Gap, Items, ListItem, MapEntry, MapState, Members,
    Position, Read, Written,
};
pub use batch::{Batch, BatchEdits, BatchItem};
pub use bulk::{Bulk, BulkReport};
pub use contents::Contents;
pub use edits::{
    CounterEdits, FlagEdits, ListEdits, NumberEdits, RegisterEdits, SetEdits, SketchEdits,
    ValueEdits,
};
pub use into_bytes::IntoBytes;
pub use keys::Keys;
pub use kinds::{BoundedCounter, Counter, Extreme, Flag, Register, Sketch, Value};
pub use length::Length;
pub use list::List;
pub use map::{Map, MapEdits};
pub use multi_get::{MultiGet, MultiGetItem};
pub use read::Query;
pub use scan::{Entry, Scan};
pub use set::{GrowSet, Set};
pub use update::{Modify, ModifyBytes, Update};
pub use write::{Adding, Elements, Plain, Write};

pub(crate) use answers::ReadAnswer;
pub(crate) use send::Draft;

/// The future of an operation.
pub(crate) type OperationFuture<T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;

/// A named set of keys. Its kind decides which methods can be used: [`get`](Bucket::get) and
/// [`put`](Bucket::put) for values, [`counter`](Bucket::counter) for counters, [`map`](Bucket::map)
/// for maps and so on. [`delete`](Bucket::delete), [`batch`](Bucket::batch) and
/// [`keys`](Bucket::keys) work for all kinds.
#[derive(Debug, Clone)]
pub struct Bucket {
    client: Arc<ClientCore>,
    name: String,
    session: Option<Session>,
}

/// The key or the field of a map that an operation reads or writes.
#[derive(Debug, Clone)]
pub(crate) struct KeyTarget {
    pub(crate) client: Arc<ClientCore>,
    pub(crate) bucket: String,
    pub(crate) key: Key,
    /// The names on the way to a field of a map, outermost first. Empty for the key itself.
    pub(crate) path: Vec<ByteBuf>,
    pub(crate) session: Option<Session>,
    pub(crate) scope: wire::Scope,
}

impl Bucket {
    pub(crate) fn new(client: Arc<ClientCore>, name: String) -> Self {
        Self {
            client,
            name,
            session: None,
        }
    }

    /// Returns the same bucket with all its operations in a session.
    pub fn in_session(mut self, session: &Session) -> Self {
        self.session = Some(session.clone());
        self
    }

    /// The bucket's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the same bucket for values of a Rust type, encoded as MessagePack.
    pub fn typed<T: Serialize + DeserializeOwned>(&self) -> Typed<T, MessagePack> {
        Typed::new(self.clone())
    }

    /// Reads a value, with its siblings and the context for the next write.
    pub fn get(&self, key: impl Into<Key>) -> Query<Read> {
        self.value(key).get()
    }

    /// Writes a value in place of those that its [`context`](Write::context) covers. Without a
    /// context the write is [`blind`](Write::blind): the value becomes a sibling of existing ones.
    pub fn put(&self, key: impl Into<Key>, value: impl IntoBytes) -> Write<Plain> {
        self.value(key).put(value)
    }

    /// Removes a key of any kind: the writes that the context covers, or without a context those
    /// that the owners have. Other concurrent writes remain. A counter restarts at zero and accepts
    /// no context.
    pub fn delete(&self, key: impl Into<Key>) -> Write<Plain> {
        let mut draft = Draft::new(vec![Edit::of_key(Kind::Value, Mutation::Delete)]);
        draft.is_of_any_kind = true;
        Write::of_draft(self.target(key), draft)
    }

    /// Reads a value, passes its siblings to `change` (none if the key does not exist), and writes
    /// the result in their place if they are still current. If another write came first, it starts
    /// again, until its timeout. So `change` may run several times. Two updates through different
    /// coordinators can still leave siblings. Nothing is lost, but `change` must be able to merge
    /// them in the next update.
    ///
    /// ```no_run
    /// # async fn run(users: starling::Bucket) -> Result<(), starling::Error> {
    /// users.update("ada", |siblings| siblings.concat()).await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// [`Update`] describes the options, and how to repeat an update that may have been applied.
    pub fn update<V: IntoBytes, F: FnMut(&[Bytes]) -> V>(
        &self,
        key: impl Into<Key>,
        change: F,
    ) -> Update<ModifyBytes<F>> {
        Update::new(self.target(key), ModifyBytes(change))
    }

    /// Returns a value of this bucket.
    pub fn value(&self, key: impl Into<Key>) -> Value {
        Value::new(self.target(key))
    }

    /// Returns a counter of this bucket.
    pub fn counter(&self, key: impl Into<Key>) -> Counter {
        Counter::new(self.target(key))
    }

    /// Returns a bounded counter of this bucket, which never falls below 0.
    pub fn bounded_counter(&self, key: impl Into<Key>) -> BoundedCounter {
        BoundedCounter::new(self.target(key))
    }

    /// Returns a set of this bucket in which an add wins over a concurrent removal.
    pub fn set(&self, key: impl Into<Key>) -> Set {
        Set::new(self.target(key), Kind::Set)
    }

    /// Returns a set of this bucket in which a removal wins over a concurrent add.
    pub fn remove_set(&self, key: impl Into<Key>) -> Set {
        Set::new(self.target(key), Kind::RemoveSet)
    }

    /// Returns a set of this bucket that only grows.
    pub fn grow_set(&self, key: impl Into<Key>) -> GrowSet {
        GrowSet::new(self.target(key))
    }

    /// Returns a register of this bucket, in which the latest assignment wins.
    pub fn register(&self, key: impl Into<Key>) -> Register {
        Register::new(self.target(key))
    }

    /// Returns a maximum of this bucket.
    pub fn max(&self, key: impl Into<Key>) -> Extreme {
        Extreme::new(self.target(key), Kind::Max)
    }

    /// Returns a minimum of this bucket.
    pub fn min(&self, key: impl Into<Key>) -> Extreme {
        Extreme::new(self.target(key), Kind::Min)
    }

    /// Returns a flag of this bucket in which enabling wins over concurrent disabling.
    pub fn flag(&self, key: impl Into<Key>) -> Flag {
        Flag::new(self.target(key), Kind::Flag)
    }

    /// Returns a flag of this bucket in which disabling wins over concurrent enabling.
    pub fn disable_flag(&self, key: impl Into<Key>) -> Flag {
        Flag::new(self.target(key), Kind::DisableFlag)
    }

    /// Returns a sketch of this bucket, which counts different items (`HyperLogLog`).
    pub fn hll(&self, key: impl Into<Key>) -> Sketch {
        Sketch::new(self.target(key))
    }

    /// Returns a list of this bucket.
    pub fn list(&self, key: impl Into<Key>) -> List {
        List::new(self.target(key))
    }

    /// Returns a map of this bucket.
    pub fn map(&self, key: impl Into<Key>) -> Map {
        Map::new(self.target(key))
    }

    /// Changes several keys with the same partition key as one atomic batch: either all changes are
    /// applied or none, and a read of a replica sees either all or none.
    ///
    /// ```no_run
    /// # async fn run(orders: starling::Bucket) -> Result<(), starling::Error> {
    /// let batch = orders.batch("customer-7", |keys| {
    ///     keys.key("2026-11-21").value().put("two books");
    ///     keys.key("2026-11-20").delete();
    /// });
    /// batch.w(2).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn batch(
        &self,
        partition_key: impl AsRef<[u8]>,
        change: impl FnOnce(&mut BatchEdits),
    ) -> Batch {
        let mut edits = BatchEdits::default();
        change(&mut edits);
        Batch::new(self.target(Key::new(partition_key, "")), edits)
    }

    /// Reads several values, a few at a time, and returns them in the order in which they arrive.
    pub fn multi_get<K: Into<Key> + 'static, I: IntoIterator<Item = K>>(
        &self,
        keys: I,
    ) -> MultiGet<Read>
    where
        I::IntoIter: Send + 'static,
    {
        let bucket = self.clone();
        MultiGet::new(keys, move |key| bucket.get(key))
    }

    /// Lists the keys of the bucket, in no particular order.
    pub fn keys(&self) -> Keys {
        Keys::new(self.target(Key::new("", "")))
    }

    watch_methods!(State, |_, state, _| Ok(state),);

    pub(crate) fn target(&self, key: impl Into<Key>) -> KeyTarget {
        KeyTarget {
            scope: self.client.profile().scope,
            client: Arc::clone(&self.client),
            bucket: self.name.clone(),
            key: key.into(),
            path: Vec::new(),
            session: self.session.clone(),
        }
    }
}

impl KeyTarget {
    /// Runs a read, a scan or a write, in the target's session if it has one.
    pub(crate) fn call(
        &self,
        options: CallOptions,
        request: Request,
    ) -> impl Future<Output = Result<CallReply, Error>> + Send {
        let Some(session) = &self.session else {
            return Either::Left(self.client.call(options, request));
        };
        // Boxed, so that operations without a session do not take this memory.
        Either::Right(Box::pin(async move {
            let work = match request {
                Request::Read(read) => SessionWork::Read(read),
                Request::Scan(scan) => SessionWork::Scan(scan),
                Request::Write(write) => SessionWork::Write(write),
                _ => return Err(Error::local(ErrorKind::BadRequest, KEYS_IN_SESSION)),
            };
            session.call(options, work).await
        }))
    }

    pub(crate) fn read<T>(
        &self,
        kind: Kind,
        finish: fn(ReadAnswer) -> Result<T, Error>,
    ) -> Query<T> {
        Query::new(self.clone(), kind, Part::Whole, finish)
    }

    pub(crate) fn write<M>(&self, kind: Kind, mutation: Mutation) -> Write<M> {
        Write::new(self.clone(), kind, mutation)
    }

    /// Returns the key with the same partition key and another sort key.
    fn sibling(&self, sort: &ByteBuf) -> Key {
        Key {
            partition: self.key.partition.clone(),
            sort: sort.clone(),
        }
    }

    /// Returns a field of the map that this is.
    pub(crate) fn field(&self, name: impl AsRef<[u8]>) -> Self {
        let mut field = self.clone();
        field.path.push(ByteBuf::from(name.as_ref()));
        field
    }
}

const KEYS_IN_SESSION: &str = "the keys of a bucket cannot be listed in a session; nothing was \
                               sent: list them without one";
