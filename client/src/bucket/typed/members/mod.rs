//! Reads and rewrites typed values that another release of the program has written.

#[cfg(test)]
mod tests;

use std::borrow::Cow;

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_content::{Serializer, Value};

use super::Codec;
use crate::canonical::{Sort, sort};
use crate::unknown_members::{
    ReadBack, duplicate_name, with_difference, with_members_of, without_aliases,
};

/// A value, and its bytes without the aliases that stand beside their names.
type Repaired<'a, T> = (T, Cow<'a, [u8]>);

/// Decodes a value, even if it has a member under both its name and an alias.
pub(super) fn decode_repaired<T: DeserializeOwned, C: Codec>(
    bytes: &[u8],
) -> Result<Repaired<'_, T>, String> {
    let error = match C::decode(bytes) {
        Ok(value) => return Ok((value, bytes.into())),
        Err(error) => error,
    };
    let syntax = C::SYNTAX.filter(|_| duplicate_name(&error).is_some());
    let error_of = |bytes: &[u8]| C::decode::<T>(bytes).err();
    let repaired = syntax.and_then(|syntax| without_aliases(syntax, bytes, error_of));
    let repaired = repaired.ok_or(error)?;
    Ok((C::decode(&repaired)?, repaired.into()))
}

/// Encodes the value that replaces these siblings, with their members that `T` does not know.
pub(super) fn encode_over<T: Serialize + DeserializeOwned, C: Codec>(
    siblings: &[Bytes],
    value: &T,
) -> Result<Vec<u8>, String> {
    let after = C::encode_sorted(value)?;
    let read_after = || {
        let value = C::decode::<T>(&after);
        value.map_err(|reason| format!("the result cannot be read back: {reason}"))
    };
    let wanted = read_after()?;
    let (Some(syntax), Some((last, others))) = (C::SYNTAX, siblings.split_last()) else {
        return Ok(after);
    };
    // Siblings with two variants of an enum have no union.
    let union = (!others.is_empty())
        .then(|| with_members_of(syntax, last, others))
        .flatten();
    let of_union = (union.as_deref()).and_then(|union| decode_repaired::<T, C>(union).ok());
    let (old, stored) = of_union.map_or_else(|| decode_repaired::<T, C>(last), Ok)?;
    let before = C::encode_sorted(&old)?;
    let read = |bytes: Vec<u8>| {
        let (value, bytes) = decode_repaired::<T, C>(&bytes).ok()?;
        let wanted = comparable(&wanted);
        // A type with NaN, or with a member that each read generates, never reads back equal.
        let is_unstable = || read_after().is_ok_and(|again| comparable(&again) != wanted);
        Some(ReadBack {
            is_wanted: comparable(&value) == wanted || is_unstable(),
            bytes: bytes.into_owned(),
        })
    };
    with_difference(syntax, [&stored, &before, &after], read).ok_or_else(|| CANNOT_KEEP.to_owned())
}

/// The order of sequences does not count, because a `HashSet` has none.
fn comparable(value: &impl Serialize) -> Option<Value<'static>> {
    let mut value = Serializer::new().serialize(value).ok()?;
    sort(&mut value, Sort::Sequences);
    Some(value)
}

const CANNOT_KEEP: &str = "with the stored members that the type does not know, the new value \
    would read back differently; `put` replaces them all";
