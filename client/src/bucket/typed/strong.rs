//! Typed strong keys.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Codec, Typed, decode, encode};
use crate::bucket::handle::Bucket;
use crate::bucket::strong::{
    self, Rounds, StrongBucket, StrongCall, StrongUpdate, StrongWritten, Versioned,
};
use crate::error::Error;
use wire::{Key, Precondition};

impl<T, C> Typed<T, C, Bucket> {
    /// Returns the same handle for a [strong bucket](StrongBucket). [`raw`](Typed::raw) has its
    /// leases and listings.
    pub fn strong(self) -> Typed<T, C, StrongBucket> {
        Typed::of(StrongBucket::new(self.handle))
    }
}

impl<T: Serialize + DeserializeOwned + 'static, C: Codec> Typed<T, C, StrongBucket> {
    /// Reads a key; `None` if it has no value.
    pub fn get(&self, key: impl Into<Key>) -> StrongCall<Option<Versioned<T>>> {
        strong::get(self.handle.target(key), |target, bytes| {
            decode::<T, C>(target, &bytes)
        })
    }

    /// Writes a value, whatever the key holds.
    pub fn put(&self, key: impl Into<Key>, value: &T) -> StrongCall<StrongWritten> {
        let target = self.handle.target(key);
        let value = encode::<T, C>(&target, value).map(|bytes| Some(bytes.into()));
        strong::write(target, value)
    }

    /// Writes a value if the key has none.
    pub fn create(&self, key: impl Into<Key>, value: &T) -> StrongCall<StrongWritten> {
        self.put(key, value).only_if(Precondition::Absent)
    }

    /// Writes a value if the present one has this version.
    pub fn compare_and_set(
        &self,
        key: impl Into<Key>,
        version: u64,
        value: &T,
    ) -> StrongCall<StrongWritten> {
        self.put(key, value).if_version(version)
    }

    /// Deletes a key, whatever it holds, or only [one version](StrongCall::if_version).
    pub fn delete(&self, key: impl Into<Key>) -> StrongCall<StrongWritten> {
        self.handle.delete(key)
    }

    /// Changes a value, like [`StrongBucket::update`].
    ///
    /// # Errors
    /// As there, and if a value cannot be decoded or encoded.
    pub async fn update(
        &self,
        key: impl Into<Key>,
        change: impl FnMut(Option<T>) -> T,
    ) -> Result<Versioned<T>, Error> {
        self.rounds(key).update(change).await
    }

    /// Changes a value with options, like [`StrongBucket::modify`].
    pub fn modify<'a>(
        &self,
        key: impl Into<Key>,
        change: impl FnMut(Option<T>) -> T + Send + 'a,
    ) -> StrongUpdate<'a, T> {
        self.rounds(key).modify(change)
    }

    /// Changes a value unless `change` refuses, like [`StrongBucket::try_update`].
    pub fn try_update<'a, E>(
        &self,
        key: impl Into<Key>,
        change: impl FnMut(Option<T>) -> Result<T, E> + Send + 'a,
    ) -> StrongUpdate<'a, T, Result<Versioned<T>, E>> {
        self.rounds(key).try_update(change)
    }

    fn rounds(&self, key: impl Into<Key>) -> Rounds<T> {
        Rounds::new(
            self.handle.target(key),
            |target, bytes| decode::<T, C>(target, &bytes),
            |target, value| encode::<T, C>(target, value).map(Into::into),
        )
    }
}
