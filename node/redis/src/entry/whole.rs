//! A key as one value, as strong keys are stored: MessagePack of [`Whole`].

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Cell, Entry, Item, Scored, Value};

#[derive(Serialize, Deserialize)]
enum Whole {
    String(ByteBuf),
    Hash(BTreeMap<ByteBuf, ByteBuf>),
    Set(Vec<ByteBuf>),
    SortedSet(BTreeMap<ByteBuf, f64>),
    List(Vec<ByteBuf>),
}

impl Entry {
    /// Returns this key with a stored value assigned. `None` if something else has written it.
    pub(crate) fn with_whole(self, stored: &[u8], ttl_ms: Option<i64>) -> Option<Self> {
        let bytes = |buffer: ByteBuf| Bytes::from(buffer.into_vec());
        let value = match rmp_serde::from_slice(stored).ok()? {
            Whole::String(string) => Value::String(Cell::assigned(bytes(string))),
            Whole::Hash(hash) => Value::Hash(
                hash.into_iter()
                    .map(|(name, value)| (bytes(name), Cell::assigned(bytes(value))))
                    .collect(),
            ),
            Whole::Set(members) => Value::Set(
                members
                    .into_iter()
                    .map(|member| (bytes(member), true))
                    .collect(),
            ),
            Whole::SortedSet(members) => Value::SortedSet(
                members
                    .into_iter()
                    .map(|(member, score)| (bytes(member), Scored::assigned(score)))
                    .collect(),
            ),
            Whole::List(items) => {
                Value::List(items.into_iter().map(bytes).map(Item::pushed).collect())
            }
        };
        Some(Self {
            value: Some(value),
            ttl_ms,
            ..self
        })
    }

    /// Returns `None` if the key is missing.
    pub(crate) fn to_whole(&self) -> Option<Vec<u8>> {
        let buffer = |bytes: &Bytes| ByteBuf::from(&bytes[..]);
        let whole = match self.value.as_ref()? {
            Value::String(cell) => Whole::String(buffer(&cell.bytes)),
            Value::Hash(hash) => Whole::Hash(
                hash.iter()
                    .map(|(name, cell)| (buffer(name), buffer(&cell.bytes)))
                    .collect(),
            ),
            Value::Set(members) => Whole::Set(members.keys().map(buffer).collect()),
            Value::SortedSet(members) => Whole::SortedSet(
                members
                    .iter()
                    .map(|(member, scored)| (buffer(member), scored.score))
                    .collect(),
            ),
            Value::List(items) => Whole::List(items.iter().map(|it| buffer(&it.bytes)).collect()),
        };
        Some(rmp_serde::to_vec(&whole).unwrap_or_default())
    }
}
