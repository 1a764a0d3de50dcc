//! The handle of a bucket, from which the handles of its keys and all operations start.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::keys::Keys;
use super::kinds::{BoundedCounter, Counter, Extreme, Flag, Register, Sketch, Value};
use super::list::List;
use super::map::Map;
use super::range_delete::{PartitionKeys, RangeDelete};
use super::session::Session;
use super::set::{GrowSet, Set};
use super::typed::{MessagePack, Typed};
use super::watch::watch_methods;
use crate::answers::{Found, Read, ReadAnswer, Written};
use crate::bucket::documents::{Documents, Find};
use crate::call::ClientCore;
use crate::key_target::{IntoBytes, KeyTarget, SessionState};
use crate::operations::rounds::Closure;
use crate::operations::{Batch, BatchEdits, Draft, MultiGet, Plain, Query, Update, Write};
use wire::{Edit, Key, Kind, Mutation, State};

/// A named set of keys. Its kind decides which methods can be used: [`get`](Bucket::get) and
/// [`put`](Bucket::put) for values, [`counter`](Bucket::counter) for counters, [`map`](Bucket::map)
/// for maps and so on. [`delete`](Bucket::delete), [`batch`](Bucket::batch) and
/// [`keys`](Bucket::keys) work for all kinds.
#[derive(Debug, Clone)]
pub struct Bucket {
    client: Arc<ClientCore>,
    name: String,
    session: Option<SessionState>,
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
        self.session = Some(session.0.clone());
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

    /// Returns a handle to a bucket of maps that are read and written as the struct `T`.
    pub fn documents<T: Serialize + DeserializeOwned + 'static>(&self) -> Documents<T> {
        Documents::new(self.clone())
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
    /// that the owners have. Other concurrent writes remain. A counter is
    /// [reset](Counter::reset).
    ///
    /// A large key is deleted as quickly as a small one, except for a map with many counters. A
    /// delete that resets more than `limits.rows_per_operation` rows of counters, or fewer under a
    /// long key, takes several steps, and readers see each step. After `MaybeApplied`, delete again
    /// to finish. In a batch, or with a context or a condition, such a delete fails with
    /// `TooLarge`.
    ///
    /// A majority chooses the delete of a map like a conditional write, so that no concurrent
    /// update leaves fields behind.
    pub fn delete(&self, key: impl Into<Key>) -> Write<Plain> {
        let mut draft = Draft::new(vec![Edit::of_key(Kind::Value, Mutation::Delete)]);
        draft.is_of_any_kind = true;
        Write::of_draft(self.target(key), draft)
    }

    /// Deletes all keys with this partition key, or a [range](RangeDelete::range) of them.
    pub fn delete_within(&self, partition_key: impl AsRef<[u8]>) -> RangeDelete {
        let partition_key = partition_key.as_ref().to_vec();
        RangeDelete::new(self.clone(), PartitionKeys::One(partition_key))
    }

    /// Deletes the keys of all partition keys that start with `prefix`, which must not be empty.
    /// End the prefix with a separator: `acme` also matches `acme-labs/general`.
    ///
    /// The search lists all [`keys`](Self::keys) of the bucket, so it does not work in a session.
    pub fn delete_partition_keys(&self, prefix: impl AsRef<[u8]>) -> RangeDelete {
        let prefix = prefix.as_ref().to_vec();
        RangeDelete::new(self.clone(), PartitionKeys::WithPrefix(prefix))
    }

    /// Reads a value, passes its siblings to `change` (none if the key does not exist), and writes
    /// the result in their place if they are still current. If another write came first, it starts
    /// again, until its timeout. So `change` may run several times. Updates in two regions, or with
    /// w = 1, can still leave siblings. Nothing is lost, but `change` must be able to merge them in
    /// the next update.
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
    ) -> Update<F> {
        let closure = Closure {
            function: change,
            change: |change, _, old| Ok(ControlFlow::Continue((change(old).into_bytes(), ()))),
            decode: |_, _, _| Ok(Some(())),
            finish: |(), written| written,
        };
        Update::new(self.target(key), closure)
    }

    /// Works like [`update`](Self::update), but `change` may refuse. Then nothing is written, and
    /// the inner result is the refusal.
    pub fn try_update<V: IntoBytes, E, F: FnMut(&[Bytes]) -> Result<V, E>>(
        &self,
        key: impl Into<Key>,
        change: F,
    ) -> Update<F, (), Result<Written, E>> {
        let closure = Closure {
            function: change,
            change: |change, _, old| {
                Ok(match change(old) {
                    Ok(value) => ControlFlow::Continue((value.into_bytes(), ())),
                    Err(refusal) => ControlFlow::Break(Err(refusal)),
                })
            },
            decode: |_, _, _| Ok(Some(())),
            finish: |(), written| Ok(written),
        };
        Update::new(self.target(key), closure)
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

    /// Reads several values, a few at a time, and returns the results in order of arrival.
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

    /// Finds maps by an [index](crate::Client::create_index). `field` is the name of the index.
    pub fn find(&self, field: &str) -> Find<Found<State>> {
        Find::new(self.target(""), field, ReadAnswer::any)
    }

    /// Finds maps [within one partition key](crate::Within::find).
    pub fn find_within(&self, partition_key: impl AsRef<[u8]>, field: &str) -> Find<Found<State>> {
        self.find(field).within(partition_key.as_ref())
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
