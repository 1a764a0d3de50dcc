//! Typed values.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::update::{merged, replacing};
use super::{Codec, Typed, decode, encode, put, write};
use crate::answers::{Read, ReadAnswer, Written};
use crate::bucket::handle::Bucket;
use crate::bucket::kinds::Value;
use crate::error::Error;
use crate::operations::rounds::Closure;
use crate::operations::{Entry, MultiGet, Plain, Query, Scan, Update, Write};
use wire::{Key, Kind};

impl<T: Serialize + DeserializeOwned + 'static, C: Codec> Typed<T, C, Value> {
    /// Reads the value, with its siblings and the context for the next write.
    pub fn get(&self) -> Query<Read<T>> {
        Query::whole(&self.handle.target, Kind::Value, decoded::<T, C>)
    }

    /// Writes the value in place of those that its [`context`](Write::context) covers. Without a
    /// context the write is [`blind`](Write::blind): the value becomes a sibling of existing ones.
    /// A value that cannot be encoded is an error when the write is awaited.
    pub fn put(&self, value: &T) -> Write<Plain> {
        write(
            encode::<T, C>,
            &self.handle.target,
            Kind::Value,
            [value],
            put,
        )
    }

    /// Removes the values that the context covers, or without a context those that the owners have.
    pub fn delete(&self) -> Write<Plain> {
        self.handle.delete()
    }
}

impl<T: Serialize + DeserializeOwned + 'static, C: Codec> Typed<T, C, Bucket> {
    /// Returns a value of this bucket.
    pub fn value(&self, key: impl Into<Key>) -> Typed<T, C, Value> {
        Typed::of(self.handle.value(key))
    }

    /// Reads a value, with its siblings and the context for the next write.
    pub fn get(&self, key: impl Into<Key>) -> Query<Read<T>> {
        self.value(key).get()
    }

    /// Writes a value, like `put` of its own handle.
    pub fn put(&self, key: impl Into<Key>, value: &T) -> Write<Plain> {
        self.value(key).put(value)
    }

    /// Removes the values that the context covers, or without a context those that the owners have.
    pub fn delete(&self, key: impl Into<Key>) -> Write<Plain> {
        self.value(key).delete()
    }

    /// Reads a value, merges its siblings with `merge` if there are several, passes the result to
    /// `change` (`None` if the key does not exist), and writes the new value if the old one is
    /// still current. If another write came first, it starts again, until its timeout. Returns what
    /// was written. [`Read::merge`] takes the same `merge`.
    ///
    /// [`Update`] describes the options, and how to repeat an update that may have been applied. A
    /// repeated update returns the current value.
    pub fn update<M: FnMut(Vec<T>) -> T, F: FnMut(Option<T>) -> T>(
        &self,
        key: impl Into<Key>,
        merge: M,
        change: F,
    ) -> TypedUpdate<M, F, T> {
        let closure = Closure {
            function: (merge, change),
            change: |(merge, change), target, stored| {
                let old = merged::<T, C>(target, stored, merge)?;
                replacing::<T, C, _>(target, stored, Ok(change(old)))
            },
            decode: |(merge, _), target, stored| merged::<T, C>(target, stored, merge),
            finish: |value, written| (value, written),
        };
        Update::new(self.handle.target(key), closure)
    }

    /// Works like [`update`](Self::update), but `change` may refuse. Then nothing is written, and
    /// the inner result is the refusal.
    pub fn try_update<E, M: FnMut(Vec<T>) -> T, F: FnMut(Option<T>) -> Result<T, E>>(
        &self,
        key: impl Into<Key>,
        merge: M,
        change: F,
    ) -> TryUpdate<M, F, T, E> {
        let closure = Closure {
            function: (merge, change),
            change: |(merge, change), target, stored| {
                let old = merged::<T, C>(target, stored, merge)?;
                replacing::<T, C, _>(target, stored, change(old).map_err(Err))
            },
            decode: |(merge, _), target, stored| merged::<T, C>(target, stored, merge),
            finish: |value, written| Ok((value, written)),
        };
        Update::new(self.handle.target(key), closure)
    }

    /// Reads several values, a few at a time, and returns the results in order of arrival.
    pub fn multi_get<K: Into<Key> + 'static, I: IntoIterator<Item = K>>(
        &self,
        keys: I,
    ) -> MultiGet<Read<T>>
    where
        I::IntoIter: Send + 'static,
    {
        let typed = self.clone();
        MultiGet::new(keys, move |key| typed.get(key))
    }

    /// Reads the values with this partition key, in order of their sort keys.
    pub fn scan(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Read<T>>> {
        self.handle
            .scan_of(partition_key, Kind::Value, decoded::<T, C>)
    }
}

type TypedUpdate<M, F, T> = Update<(M, F), T, (T, Written)>;
type TryUpdate<M, F, T, E> = Update<(M, F), T, Result<(T, Written), E>>;

fn decoded<T: DeserializeOwned, C: Codec>(answer: ReadAnswer) -> Result<Read<T>, Error> {
    let target = answer.target.clone();
    Read::new(answer)?.decoded(|bytes| decode::<T, C>(&target, bytes))
}
