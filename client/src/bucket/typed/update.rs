//! Updates of typed values.

use std::fmt;
use std::marker::PhantomData;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Codec, Marker, decode, encode};
use crate::answers::{Read, Written};
use crate::error::Error;
use crate::key_target::KeyTarget;
use crate::operations::Modify;

/// Merges the siblings of a value and changes the result.
pub struct ModifyTyped<T, C, M, F> {
    /// The key, for error messages.
    target: KeyTarget,
    merge: M,
    change: F,
    marker: Marker<T, C>,
}

impl<T: DeserializeOwned, C: Codec, M: FnMut(Vec<T>) -> T, F> ModifyTyped<T, C, M, F> {
    pub(super) fn new(target: KeyTarget, merge: M, change: F) -> Self {
        Self {
            target,
            merge,
            change,
            marker: PhantomData,
        }
    }

    fn current(&mut self, read: Read) -> Result<Option<T>, Error> {
        let read = read.decoded(|bytes| decode::<T, C>(&self.target, bytes))?;
        Ok(read.merge(&mut self.merge))
    }
}

impl<T, C, M, F> Modify for ModifyTyped<T, C, M, F>
where
    T: Serialize + DeserializeOwned,
    C: Codec,
    M: FnMut(Vec<T>) -> T,
    F: FnMut(Option<T>) -> T,
{
    type Kept = T;
    type Output = (T, Written);

    fn modify(&mut self, read: Read) -> Result<(Bytes, T), Error> {
        let current = self.current(read)?;
        let value = (self.change)(current);
        let bytes = encode::<T, C>(&self.target, &value)?;
        Ok((bytes.into(), value))
    }

    fn found(&mut self, read: Read, unused: T) -> Result<T, Error> {
        // If the key has been deleted since, only the unused value is left to return.
        Ok(self.current(read)?.unwrap_or(unused))
    }

    fn finish(value: T, written: Written) -> (T, Written) {
        (value, written)
    }
}

impl<T, C, M, F> fmt::Debug for ModifyTyped<T, C, M, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ModifyTyped")
    }
}

/// Merges the siblings of a value, and changes the result or refuses.
pub struct TryModifyTyped<T, C, M, F>(pub(super) ModifyTyped<T, C, M, F>);

impl<T, C, M, F, E> Modify for TryModifyTyped<T, C, M, F>
where
    T: Serialize + DeserializeOwned,
    C: Codec,
    M: FnMut(Vec<T>) -> T,
    F: FnMut(Option<T>) -> Result<T, E>,
{
    type Kept = Result<T, E>;
    type Output = Result<(T, Written), E>;

    fn modify(&mut self, read: Read) -> Result<(Bytes, Self::Kept), Error> {
        let current = self.0.current(read)?;
        let value = (self.0.change)(current);
        let bytes = value.as_ref().map_or(Ok(Vec::new()), |value| {
            encode::<T, C>(&self.0.target, value)
        })?;
        Ok((bytes.into(), value))
    }

    fn found(&mut self, read: Read, unused: Self::Kept) -> Result<Self::Kept, Error> {
        let value = self.0.current(read)?.or_else(|| unused.ok());
        value.map(Ok).ok_or_else(Error::applied_and_deleted)
    }

    fn is_refusal(kept: &Self::Kept) -> bool {
        kept.is_err()
    }

    fn finish(kept: Self::Kept, written: Written) -> Self::Output {
        kept.map(|value| (value, written))
    }
}

impl<T, C, M, F> fmt::Debug for TryModifyTyped<T, C, M, F> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TryModifyTyped")
    }
}
