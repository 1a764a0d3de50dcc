//! The parts of a key's [fields](super::fields) that commands depend on.
//!
//! An excerpt has the entries that the commands name, and one other entry of each field that holds
//! more. So it shows the type of the whole key, and a hash does not become empty in it unless it
//! does in the bucket. Nothing may look at the values of those other entries.
//!
//! An excerpt may also have the ends of a list or sorted set, and the length of one collection.

use serde_bytes::ByteBuf;

use super::fields::{COUNTER, HASH, HASH_COUNTERS, MEMBERS, STRING, TOUCHED};
use super::ordered::{LIST, ORDERED, SORTED_SET, name_of};
use starling::wire::{Edit, Pick, Requirement};

/// A type with entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Collection {
    Hash,
    Set,
    SortedSet,
    List,
}

impl Collection {
    /// Returns the picks that count the entries. They also give the version of the whole key.
    pub(crate) fn picks_of_length(self) -> Vec<Pick> {
        let paths: &[&[&[u8]]] = match self {
            Self::Hash => &[&[HASH], &[HASH_COUNTERS]],
            Self::Set => &[&[MEMBERS]],
            Self::SortedSet => &[&[ORDERED, SORTED_SET]],
            Self::List => &[&[ORDERED, LIST]],
        };
        paths.iter().map(|names| Pick::Count(path(names))).collect()
    }
}

/// Returns the picks that give the version of the whole key, by the cheapest count.
pub(crate) fn picks_of_version() -> Vec<Pick> {
    vec![Pick::Count(path(&[TOUCHED]))]
}

/// Returns the picks that show a key's type, and the first and last items if it is a list. At least
/// one item must be picked, to show that the list exists.
pub(crate) fn picks_of_ends(first: u32, last: u32) -> Vec<Pick> {
    let path = path(&[ORDERED, LIST]);
    let mut picks = picks_of_type();
    picks.retain(|pick| pick.path() != path);
    picks.push(Pick::Ends { path, first, last });
    picks
}

/// Returns the pick of the members with the lowest and the highest scores, and of their number.
pub(crate) fn pick_of_ranks(lowest: u32, highest: u32) -> Pick {
    let path = path(&[ORDERED, SORTED_SET]);
    Pick::Ranked {
        path,
        lowest,
        highest,
    }
}

/// Returns the picks that show whether a key exists, and its type.
pub(crate) fn picks_of_type() -> Vec<Pick> {
    let fields = [STRING, COUNTER, HASH, HASH_COUNTERS, MEMBERS, TOUCHED];
    let ordered = [SORTED_SET, LIST].map(|name| path(&[ORDERED, name]));
    let paths = fields.map(|name| path(&[name])).into_iter().chain(ordered);
    paths.map(Pick::AnyOther).collect()
}

pub(crate) fn picks_of_field(name: &[u8]) -> [Pick; 2] {
    [HASH, HASH_COUNTERS].map(|map| Pick::Field(path(&[map, name])))
}

pub(crate) fn pick_of_member(member: &[u8]) -> Pick {
    Pick::Element(path(&[MEMBERS]), ByteBuf::from(member))
}

pub(crate) fn pick_of_score(member: &[u8]) -> Pick {
    Pick::Field(path(&[ORDERED, SORTED_SET, &name_of(member)]))
}

/// Returns the fields of a hash that these edits increment. There are none for a string.
pub(crate) fn picks_of_increments(increments: &[Edit]) -> Vec<Pick> {
    let names = increments.iter().filter_map(|edit| edit.path.get(1));
    names.flat_map(|name| picks_of_field(name)).collect()
}

/// Returns the requirements under which increments computed for a missing key are also correct for
/// the stored key: the key has the increments' type or none, its numbers cannot overflow, and a new
/// key would inherit no time to live.
pub(crate) fn requirements_of_increments(increments: &[Edit]) -> Vec<Requirement> {
    let mut numbers = Vec::from_iter(
        picks_of_increments(increments)
            .iter()
            .map(|pick| pick.path().to_vec()),
    );
    let other_types = if numbers.is_empty() {
        numbers = vec![path(&[STRING]), path(&[COUNTER])];
        [HASH, HASH_COUNTERS, MEMBERS, ORDERED]
    } else {
        [STRING, COUNTER, MEMBERS, ORDERED]
    };
    let missing = other_types.map(|name| Requirement::Missing(path(&[name])));
    let numbers = numbers.into_iter().map(Requirement::SmallNumber);
    numbers
        .chain(missing)
        .chain([Requirement::NotAlone(path(&[TOUCHED]))])
        .collect()
}

fn path(names: &[&[u8]]) -> Vec<ByteBuf> {
    names.iter().map(|&name| ByteBuf::from(name)).collect()
}
