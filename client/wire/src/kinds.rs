//! The kinds of buckets and of map fields, and the changes that each kind allows.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use thiserror::Error;

use super::expiry::Expiry;

/// The kind of a bucket's keys, or of a field of a map.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Kind {
    /// Opaque bytes. Concurrent writes create siblings.
    Value,
    /// A number that can be incremented, decremented and reset.
    Counter,
    /// A set of byte strings in which an add wins over a concurrent removal.
    Set,
    /// Opaque bytes in which the latest assignment wins.
    Register,
    /// A number that only grows.
    Max,
    /// A number that only shrinks.
    Min,
    /// On or off. Enabling wins over concurrent disabling.
    Flag,
    /// On or off. Disabling wins over concurrent enabling.
    DisableFlag,
    /// A set of byte strings that only grows.
    GrowSet,
    /// A set of byte strings in which a removal wins over a concurrent add.
    RemoveSet,
    /// An estimate of how many different items were added (`HyperLogLog`).
    Sketch,
    /// Items in an order. Concurrent inserts at one place are not interleaved.
    List,
    /// Named fields of any of these kinds except a bounded counter, including other maps.
    Map,
    /// A number that can be added to and spent from, and never falls below 0.
    BoundedCounter,
}

impl Kind {
    /// All kinds and their names.
    pub const ALL: [(Self, &'static str); 14] = [
        (Self::Value, "value"),
        (Self::Counter, "counter"),
        (Self::Set, "set"),
        (Self::Register, "register"),
        (Self::Max, "max"),
        (Self::Min, "min"),
        (Self::Flag, "flag"),
        (Self::DisableFlag, "disable-flag"),
        (Self::GrowSet, "grow-set"),
        (Self::RemoveSet, "remove-set"),
        (Self::Sketch, "hll"),
        (Self::List, "list"),
        (Self::Map, "map"),
        (Self::BoundedCounter, "bounded-counter"),
    ];

    /// The name of the kind.
    #[must_use]
    pub fn name(self) -> &'static str {
        let mut all = Self::ALL.into_iter();
        all.find(|(kind, _)| *kind == self)
            .map_or("", |(_, name)| name)
    }

    /// Whether data of this kind supports a time to live per write.
    #[must_use]
    pub fn takes_ttl(self) -> bool {
        match self {
            Self::Value | Self::Set | Self::GrowSet | Self::Register | Self::List => true,
            Self::Counter
            | Self::Max
            | Self::Min
            | Self::Flag
            | Self::DisableFlag
            | Self::RemoveSet
            | Self::Sketch
            | Self::Map
            | Self::BoundedCounter => false,
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The text is not the name of a kind.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("there is no kind '{text}'; the kinds are {}", names())]
pub struct UnknownKind {
    text: String,
}

fn names() -> String {
    Kind::ALL.map(|(_, name)| name).join(", ")
}

impl FromStr for Kind {
    type Err = UnknownKind;

    fn from_str(text: &str) -> Result<Self, UnknownKind> {
        let mut all = Self::ALL.into_iter();
        let found = all.find(|(_, name)| *name == text);
        found.map(|(kind, _)| kind).ok_or_else(|| UnknownKind {
            text: text.to_owned(),
        })
    }
}

/// A change of a key or of a field of a map.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edit {
    /// The path to a field of a map, outermost first. Empty for the key itself.
    pub path: Vec<ByteBuf>,
    /// The kind of the field or of the bucket.
    pub kind: Kind,
    /// The change.
    pub mutation: Mutation,
}

impl Mutation {
    /// Returns the total size of the mutation's value, elements or items.
    #[must_use]
    pub fn bytes(&self) -> usize {
        match self {
            Self::Put(value) | Self::PutDefault(value) => value.len(),
            Self::Add(all) | Self::Remove(all) | Self::Insert { items: all, .. } => {
                all.iter().map(|bytes| bytes.len()).sum()
            }
            Self::Delete
            | Self::Increment(_)
            | Self::Offer(_)
            | Self::Switch(_)
            | Self::Expire(_) => 0,
        }
    }

    /// Returns the number of elements or items in the change, and 1 for any other change.
    #[must_use]
    pub fn rows(&self) -> usize {
        match self {
            Self::Add(all) | Self::Remove(all) | Self::Insert { items: all, .. } => all.len(),
            Self::Put(_)
            | Self::PutDefault(_)
            | Self::Delete
            | Self::Increment(_)
            | Self::Offer(_)
            | Self::Switch(_)
            | Self::Expire(_) => 1,
        }
    }

    /// Returns an insertion of items that names no neighbours.
    #[must_use]
    pub fn insert(items: Vec<ByteBuf>) -> Self {
        Self::Insert {
            after: None,
            before: None,
            items,
        }
    }
}

impl Edit {
    /// Returns a change of the key itself.
    #[must_use]
    pub fn of_key(kind: Kind, mutation: Mutation) -> Self {
        Self {
            path: Vec::new(),
            kind,
            mutation,
        }
    }

    /// Returns a change of the key's time to live.
    #[must_use]
    pub fn of_expiry(expiry: Expiry) -> Self {
        Self::of_key(Kind::Value, Mutation::Expire(expiry))
    }

    /// Returns the new expiry if this edit changes the key's time to live.
    #[must_use]
    pub fn expiry(&self) -> Option<Expiry> {
        match self.mutation {
            Mutation::Expire(expiry) => Some(expiry),
            _ => None,
        }
    }

    /// Returns whether both change the same key or field.
    #[must_use]
    pub fn is_of_same_field(&self, other: &Self) -> bool {
        self.path == other.path && self.kind == other.kind
    }

    /// Merges `next` into this edit if both add, remove or insert in the same field. Returns `next`
    /// unchanged if the edits are incompatible or this edit is full.
    #[must_use]
    pub fn append(&mut self, mut next: Self) -> Option<Self> {
        if self.is_of_same_field(&next)
            && let (Mutation::Add(all), Mutation::Add(more))
            | (Mutation::Remove(all), Mutation::Remove(more))
            | (Mutation::Insert { items: all, .. }, Mutation::Insert { items: more, .. }) =
                (&mut self.mutation, &mut next.mutation)
            && all.len() < crate::limits::MAX_ELEMENTS
        {
            all.append(more);
            return None;
        }
        Some(next)
    }
}

/// The change of a key or a field, by kind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mutation {
    /// All kinds except `grow-set` and `bounded-counter`: removes the writes that the context
    /// covers, or without a context all writes that the owners have. Removes all fields of a map,
    /// and resets a counter to zero.
    Delete,
    /// `value`: replaces the values that the context covers with these bytes. `register`: assigns
    /// them. `hll`: merges these registers, which come from [`Content`](super::Content).
    Put(ByteBuf),
    /// `counter`: adds the amount, which may be negative. `bounded-counter`: adds a positive
    /// amount, or spends a negative amount.
    Increment(i64),
    /// Sets and `hll`: adds the elements.
    Add(Vec<ByteBuf>),
    /// `set`, `remove-set`: removes the elements: the additions that the context covers, or without
    /// a context all that the owners have. `list`: removes the items at these positions.
    Remove(Vec<ByteBuf>),
    /// `max`: raises the number to at least this. `min`: lowers it to at most this.
    Offer(i64),
    /// Flags: turns the flag on or off.
    Switch(bool),
    /// `list`: inserts items between two neighbours that a read of the list has returned.
    Insert {
        /// The position before; `None` for the beginning.
        after: Option<ByteBuf>,
        /// The position after; `None` for the end.
        before: Option<ByteBuf>,
        /// The items, in order.
        items: Vec<ByteBuf>,
    },
    /// In a bucket whose keys expire as a whole: changes the time to live of the key. The kind of
    /// the edit does not matter. In a write with this edit, the request's own time to live applies
    /// to the added elements.
    Expire(Expiry),
    /// `register`: stores a default. Every assignment and every earlier default wins against it.
    PutDefault(ByteBuf),
}

#[cfg(test)]
mod tests {
    use super::Kind;

    #[test]
    fn every_kind_is_parsed_from_its_name() {
        for (kind, name) in Kind::ALL {
            assert_eq!(name.parse(), Ok(kind));
            assert_eq!(kind.to_string(), name);
        }
        let error = "sett".parse::<Kind>().unwrap_err().to_string();
        assert!(error.contains("'sett'") && error.contains("disable-flag"));
    }
}
