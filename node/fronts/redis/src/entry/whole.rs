//! The value of a key as a whole. A strong key is stored as its MessagePack.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{Cell, Entry, Item, Scored, Value};

/// The value of a key, by its type in Redis.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Contents {
    /// A string, which may represent a number.
    String(ByteBuf),
    /// The value of each field.
    Hash(BTreeMap<ByteBuf, ByteBuf>),
    /// The members of a set.
    Set(BTreeSet<ByteBuf>),
    /// The score of each member.
    SortedSet(BTreeMap<ByteBuf, f64>),
    /// The items of a list.
    List(Vec<ByteBuf>),
}

impl Contents {
    /// Encodes the contents as the value of a strong key.
    pub(crate) fn to_whole(&self) -> Vec<u8> {
        starling::wire::encode_own(self)
    }
}

impl Entry {
    /// Fills this missing entry from the stored value of a strong key. `None` if the value was not
    /// written by a front.
    pub(crate) fn with_whole(mut self, stored: &[u8], ttl_ms: Option<i64>) -> Option<Self> {
        self.replace(rmp_serde::from_slice(stored).ok()?);
        Some(Self { ttl_ms, ..self })
    }

    /// Returns `None` if the key is missing.
    pub(crate) fn to_whole(&self) -> Option<Vec<u8>> {
        Some(self.contents()?.to_whole())
    }

    pub(crate) fn contents(&self) -> Option<Contents> {
        let buffer = |bytes: &Bytes| ByteBuf::from(&bytes[..]);
        Some(match self.value.as_ref()? {
            Value::String(cell) => Contents::String(buffer(&cell.bytes)),
            Value::Hash(hash) => {
                let fields = hash
                    .iter()
                    .map(|(name, cell)| (buffer(name), buffer(&cell.bytes)));
                Contents::Hash(fields.collect())
            }
            Value::Set(members) => Contents::Set(members.keys().map(buffer).collect()),
            Value::SortedSet(members) => {
                let scored = members
                    .iter()
                    .map(|(member, it)| (buffer(member), it.score));
                Contents::SortedSet(scored.collect())
            }
            Value::List(items) => {
                Contents::List(items.iter().map(|it| buffer(&it.bytes)).collect())
            }
        })
    }

    /// Replaces a value of any type. Fields and members that stay the same are not written again.
    pub(crate) fn replace(&mut self, new: Contents) {
        let bytes = |buffer: ByteBuf| Bytes::from(buffer.into_vec());
        self.value = Some(match new {
            Contents::String(string) => Value::String(Cell::assigned(bytes(string))),
            Contents::Hash(hash) => {
                let field = |(name, value): (ByteBuf, ByteBuf)| {
                    let old = self.hash().ok().and_then(|old| old.get(&name[..]));
                    let same = old.filter(|old| old.bytes == value[..]).cloned();
                    (
                        bytes(name),
                        same.unwrap_or_else(|| Cell::assigned(bytes(value))),
                    )
                };
                Value::Hash(hash.into_iter().map(field).collect())
            }
            Contents::Set(members) => {
                let member = |member: ByteBuf| {
                    let old = self.members().ok().and_then(|old| old.get(&member[..]));
                    (bytes(member), old.copied().unwrap_or(true))
                };
                Value::Set(members.into_iter().map(member).collect())
            }
            Contents::SortedSet(members) => {
                let member = |(member, score): (ByteBuf, f64)| {
                    let old = self.sorted_set().ok().and_then(|old| old.get(&member[..]));
                    let same = old.filter(|old| old.score == score).copied();
                    (
                        bytes(member),
                        same.unwrap_or_else(|| Scored::assigned(score)),
                    )
                };
                Value::SortedSet(members.into_iter().map(member).collect())
            }
            Contents::List(items) => {
                Value::List(items.into_iter().map(bytes).map(Item::copied).collect())
            }
        });
    }
}
