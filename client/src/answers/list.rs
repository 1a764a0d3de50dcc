//! The result of reading a list: items, and the gaps between items.

use bytes::Bytes;
use serde_bytes::ByteBuf;

use super::{ReadAnswer, ReadInfo, owned, read_info};
use crate::error::Error;
use crate::key_target::IntoBytes;
use wire::{Item, State};

/// The position of an item. It never changes, and no other item ever has the same one. Positions
/// are ordered like the list.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Position(Bytes);

/// An item of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListItem<T = Bytes> {
    /// The item's position.
    pub position: Position,
    /// The item's content.
    pub value: T,
}

/// A gap between two neighbours, or at an end of the list.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Gap {
    pub(crate) after: Option<Position>,
    pub(crate) before: Option<Position>,
}

/// The items of a list, in order.
#[derive(Debug, Clone)]
pub struct Items<T = Bytes> {
    pub(super) items: Vec<ListItem<T>>,
    info: ReadInfo,
}

impl Position {
    /// Returns the position with these bytes, for example after they were stored.
    pub fn from_bytes(bytes: impl IntoBytes) -> Self {
        Self(bytes.into_bytes())
    }

    /// The position's bytes.
    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    pub(crate) fn to_bytes(&self) -> Bytes {
        self.0.clone()
    }

    pub(crate) fn to_wire(&self) -> ByteBuf {
        ByteBuf::from(self.0.to_vec())
    }
}

impl ListItem {
    pub(crate) fn new(Item { position, item }: Item) -> Self {
        Self {
            position: Position(owned(position)),
            value: owned(item),
        }
    }
}

impl<T> ListItem<T> {
    /// Returns the same item with decoded content.
    pub(crate) fn decoded<U>(
        self,
        decode: impl FnOnce(T) -> Result<U, Error>,
    ) -> Result<ListItem<U>, Error> {
        let Self { position, value } = self;
        let value = decode(value)?;
        Ok(ListItem { position, value })
    }
}

impl Gap {
    /// Returns the gap between two items, of which `after` comes first. `None` stands for the
    /// beginning or the end of the list. The items should be neighbours; otherwise the new item may
    /// end up on either side of the items between them.
    pub fn between(after: Option<&Position>, before: Option<&Position>) -> Self {
        Self {
            after: after.cloned(),
            before: before.cloned(),
        }
    }
}

impl Items {
    pub(crate) fn new(answer: ReadAnswer) -> Result<Self, Error> {
        match answer.split() {
            (State::List(items), info) => Ok(Self {
                items: items.into_iter().map(ListItem::new).collect(),
                info,
            }),
            (_, info) => Err(info.unexpected()),
        }
    }
}

impl<T> Items<T> {
    /// Returns the same items with decoded contents.
    pub(crate) fn decoded<U>(
        self,
        decode: impl Fn(T) -> Result<U, Error>,
    ) -> Result<Items<U>, Error> {
        let items = self.items.into_iter().map(|item| item.decoded(&decode));
        Ok(Items {
            items: items.collect::<Result<_, _>>()?,
            info: self.info,
        })
    }

    /// The items, in order.
    pub fn items(&self) -> &[ListItem<T>] {
        &self.items
    }

    /// The contents of the items, in order.
    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.items.iter().map(|item| &item.value)
    }

    /// The number of items.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether the list is empty.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Returns the gap before the item with this index, counted from 0. With the length of the list
    /// or more, it is the gap at the end.
    pub fn gap(&self, index: usize) -> Gap {
        let index = index.min(self.items.len());
        let position = |index: usize| self.items.get(index).map(|item| &item.position);
        Gap::between(index.checked_sub(1).and_then(position), position(index))
    }

    read_info!();
}
