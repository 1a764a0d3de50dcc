//! Typed strong keys.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::update::{merged, replacing};
use super::{Codec, Typed, decode, encode};
use crate::bucket::handle::Bucket;
use crate::bucket::strong::{
    self, StrongBucket, StrongCall, StrongUpdate, StrongWritten, Versioned,
};
use crate::operations::rounds::Closure;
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
    pub fn update<F: FnMut(Option<T>) -> T>(
        &self,
        key: impl Into<Key>,
        change: F,
    ) -> StrongUpdate<F, T> {
        let closure = Closure {
            function: change,
            change: |change, target, stored| {
                let old = merged::<T, C>(target, stored, only)?;
                replacing::<T, C, _>(target, stored, Ok(change(old)))
            },
            decode: |_, target, stored| merged::<T, C>(target, stored, only),
            finish: |value, version| Versioned { value, version },
        };
        StrongUpdate::new(self.handle.target(key), closure)
    }

    /// Changes a value unless `change` refuses, like [`StrongBucket::try_update`].
    pub fn try_update<E, F: FnMut(Option<T>) -> Result<T, E>>(
        &self,
        key: impl Into<Key>,
        change: F,
    ) -> TryUpdate<F, T, E> {
        let closure = Closure {
            function: change,
            change: |change, target, stored| {
                let old = merged::<T, C>(target, stored, only)?;
                replacing::<T, C, _>(target, stored, change(old).map_err(Err))
            },
            decode: |_, target, stored| merged::<T, C>(target, stored, only),
            finish: |value, version| Ok(Versioned { value, version }),
        };
        StrongUpdate::new(self.handle.target(key), closure)
    }
}

type TryUpdate<F, T, E> = StrongUpdate<F, T, Result<Versioned<T>, E>>;

/// Stands for the merge of siblings, which a strong key never has.
fn only<T>(mut siblings: Vec<T>) -> T {
    siblings.swap_remove(0)
}
