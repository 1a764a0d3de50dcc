//! Converts the values that the closure of a typed update takes and returns.

use std::ops::ControlFlow;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::members::encode_over;
use super::{Codec, decode, unwritable};
use crate::error::Error;
use crate::key_target::KeyTarget;
use crate::operations::rounds::Changed;

/// Decodes the siblings, and merges them if there are several.
pub(super) fn merged<T: DeserializeOwned, C: Codec>(
    target: &KeyTarget,
    stored: &[Bytes],
    merge: impl FnOnce(Vec<T>) -> T,
) -> Result<Option<T>, Error> {
    let values = stored.iter().map(|bytes| decode::<T, C>(target, bytes));
    let mut values = values.collect::<Result<Vec<_>, _>>()?;
    Ok(match values.len() {
        0 | 1 => values.pop(),
        _ => Some(merge(values)),
    })
}

/// Encodes the value that replaces these siblings. An `Err` is the output after a refusal.
pub(super) fn replacing<T: Serialize + DeserializeOwned, C: Codec, O>(
    target: &KeyTarget,
    stored: &[Bytes],
    new: Result<T, O>,
) -> Changed<T, O> {
    Ok(match new {
        Ok(value) => {
            let bytes = encode_over::<T, C>(stored, &value);
            let bytes = bytes.map_err(|reason| unwritable::<C>(target, reason))?;
            ControlFlow::Continue((bytes.into(), value))
        }
        Err(refusal) => ControlFlow::Break(refusal),
    })
}
