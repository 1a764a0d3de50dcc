//! Sorted sets and lists, and how a bucket holds them: as maps of registers, within the field `o`.
//!
//! ```text
//!         name of a register                      its value
//!   o.z   16 bytes of the SHA-256 of a member     score (8) | member
//!   o.l   index (8) | random (8)                  item
//! ```
//!
//! So concurrent additions all stay, and a removal removes only what it has seen. Items that two
//! regions push at once get the same index, and the random bytes order them. A list that
//! is written as a whole has hashes of its items instead, so two such writes make one list.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;

use starling::wire::{Edit, Field, Kind, MAX_ELEMENT, Mutation, State};

pub(crate) type SortedSet = BTreeMap<Bytes, Scored>;
pub(crate) type List = VecDeque<Item>;

#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Scored {
    pub(crate) score: f64,
    /// A command has assigned the score, even if it was the same.
    is_assigned: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Item {
    pub(crate) bytes: Bytes,
    /// `None` if a command has just pushed the item. Such items are only ever at the ends.
    position: Option<u128>,
    /// The item is part of a list that is written as a whole.
    is_copied: bool,
}

/// What a bucket holds in the field `o`.
#[derive(Debug, Default)]
pub(super) struct Ordered {
    pub(super) sorted_set: SortedSet,
    pub(super) list: List,
}

impl Scored {
    pub(crate) fn assigned(score: f64) -> Self {
        Self {
            score,
            is_assigned: true,
        }
    }
}

impl Item {
    pub(crate) fn pushed(bytes: Bytes) -> Self {
        Self {
            bytes,
            position: None,
            is_copied: false,
        }
    }

    pub(crate) fn copied(bytes: Bytes) -> Self {
        Self {
            is_copied: true,
            ..Self::pushed(bytes)
        }
    }

    /// Returns whether the item is a placeholder for one that was counted but not read.
    pub(super) fn is_unread(&self) -> bool {
        self.position == Some(UNREAD)
    }

    /// Returns the second half of a new item's position.
    fn tiebreak(&self) -> u64 {
        if self.is_copied {
            let hash = name_of(&self.bytes);
            u64::from_be_bytes(hash.first_chunk().copied().unwrap_or_default())
        } else {
            fastrand::u64(..)
        }
    }
}

impl Ordered {
    pub(super) fn of(fields: Vec<Field>) -> Self {
        let mut ordered = Self::default();
        for field in fields {
            let State::Map(registers) = field.state else {
                continue;
            };
            let registers = registers.into_iter().filter_map(|it| match it.state {
                State::Register(value) => Some((it.name, Bytes::from(value?.into_vec()))),
                _ => None,
            });
            match &field.name[..] {
                SORTED_SET => {
                    ordered.sorted_set = registers.map(|(_, value)| member_of(&value)).collect();
                }
                LIST => {
                    let items = registers.filter_map(|(name, bytes)| {
                        let position = Some(u128::from_be_bytes(name[..].try_into().ok()?));
                        Some(Item {
                            bytes,
                            position,
                            is_copied: false,
                        })
                    });
                    ordered.list = items.collect();
                }
                _ => {}
            }
        }
        ordered
    }

    /// Stands for a field that was not read.
    pub(super) fn unread() -> Self {
        Self {
            sorted_set: SortedSet::new(),
            list: [Item::pushed(Bytes::new())].into(),
        }
    }

    /// Fills the gap after the `first` items with placeholders, until the list has this length.
    pub(super) fn fill_list(&mut self, first: usize, length: usize) {
        let placeholder = Item {
            position: Some(UNREAD),
            ..Item::pushed(Bytes::new())
        };
        let mut last = self.list.split_off(first.min(self.list.len()));
        let before_last = length.saturating_sub(last.len()).max(self.list.len());
        self.list.resize(before_last, placeholder);
        self.list.append(&mut last);
    }

    /// Adds the members that the nodes have ranked, in place of the excerpt's sample.
    pub(super) fn add_ranked(&mut self, values: impl Iterator<Item = Bytes>) {
        self.sorted_set.remove(&TOO_LONG[..]);
        self.sorted_set.extend(values.map(|it| member_of(&it)));
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sorted_set.is_empty() && self.list.is_empty()
    }

    pub(super) fn change_sorted_set(&self, new: &SortedSet, edits: &mut Vec<Edit>) {
        let edit = |member: &[u8], mutation| register(SORTED_SET, &name_of(member), mutation);
        let removed = self.sorted_set.keys().filter(|it| !new.contains_key(*it));
        edits.extend(removed.map(|member| edit(member, Mutation::Delete)));
        for (member, scored) in new.iter().filter(|(_, scored)| scored.is_assigned) {
            let value = [&scored.score.to_be_bytes()[..], member].concat();
            edits.push(edit(member, Mutation::Put(value.into())));
        }
    }

    pub(super) fn change_list(&self, new: &List, edits: &mut Vec<Edit>) {
        let edit = |position: u128, mutation| register(LIST, &position.to_be_bytes(), mutation);
        let stored = || positions(&self.list);
        let kept = BTreeSet::from_iter(positions(new));
        let removed = stored().filter(|position| !kept.contains(position));
        edits.extend(removed.map(|position| edit(position, Mutation::Delete)));

        let index_of = |position: Option<u128>| position.map_or(MIDDLE, |it| it >> 64);
        let is_pushed = |item: &&Item| item.position.is_none();
        let in_front = new.iter().take_while(is_pushed).count();
        let behind = new.range(in_front..).filter(is_pushed);
        let lower = (0..index_of(stored().next())).rev();
        let higher = index_of(stored().next_back()) + 1..;
        let pushed = new
            .range(..in_front)
            .rev()
            .zip(lower)
            .chain(behind.zip(higher));
        edits.extend(pushed.map(|(item, index)| {
            let position = index << 64 | u128::from(item.tiebreak());
            edit(position, Mutation::Put(item.bytes.to_vec().into()))
        }));
    }
}

/// Returns the positions of the items that were read.
fn positions(list: &List) -> impl DoubleEndedIterator<Item = u128> {
    let read = list.iter().filter(|item| !item.is_unread());
    read.filter_map(|item| item.position)
}

/// Returns the name of a member's register. A member may be empty, or longer than a name.
pub(super) fn name_of(member: &[u8]) -> Vec<u8> {
    digest(&SHA256, member).as_ref()[..16].to_vec()
}

/// Decodes the register of a member. An excerpt omits the value of its sample entry, so the sample
/// gets a placeholder member that is too long for any command to name.
fn member_of(value: &Bytes) -> (Bytes, Scored) {
    let (member, score) = match value.first_chunk() {
        Some(score) => (value.slice(score.len()..), f64::from_be_bytes(*score)),
        None => (Bytes::from_static(&TOO_LONG), 0.0),
    };
    let is_assigned = false;
    (member, Scored { score, is_assigned })
}

fn register(map: &[u8], name: &[u8], mutation: Mutation) -> Edit {
    Edit {
        path: [ORDERED, map, name].map(|name| name.to_vec().into()).into(),
        kind: Kind::Register,
        mutation,
    }
}

pub(crate) const ORDERED: &[u8] = b"o";
pub(crate) const SORTED_SET: &[u8] = b"z";
pub(crate) const LIST: &[u8] = b"l";
pub(crate) const MAX_MEMBER: usize = MAX_ELEMENT;
static TOO_LONG: [u8; MAX_MEMBER + 1] = [0; MAX_MEMBER + 1];
/// The starting index of a new list, with room for pushes at both ends.
const MIDDLE: u128 = 1 << 63;
/// The position of placeholders, which no list reaches from [`MIDDLE`].
const UNREAD: u128 = 0;
