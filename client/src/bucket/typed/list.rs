//! Typed lists.

use std::borrow::Borrow;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Codec, Typed, decode, encode, write};
use crate::answers::{Gap, Items, ListItem, Position, ReadAnswer};
use crate::bucket::handle::Bucket;
use crate::bucket::list::List;
use crate::error::Error;
use crate::operations::{Entry, ListEnd, Plain, Query, Scan, Write};
use wire::{Kind, Mutation};

impl<T: Serialize + DeserializeOwned + 'static, C: Codec> Typed<T, C, List> {
    /// Reads all items at once.
    pub fn read(&self) -> Query<Items<T>> {
        Query::whole(&self.handle.target, Kind::List, decoded::<T, C>)
    }

    /// Reads the items page by page, in order.
    pub fn scan(&self) -> Scan<ListItem<T>> {
        let target = self.handle.target.clone();
        Scan::of_items(target, |target, bytes| decode::<T, C>(target, &bytes))
    }

    /// Inserts items into a gap, in this order. An item that cannot be encoded is an error when the
    /// write is awaited.
    pub fn insert(
        &self,
        gap: &Gap,
        items: impl IntoIterator<Item = impl Borrow<T>>,
    ) -> Write<Plain> {
        let position = |of: &Option<Position>| of.as_ref().map(Position::to_wire);
        let after = position(&gap.after);
        let before = position(&gap.before);
        let target = &self.handle.target;
        write(encode::<T, C>, target, Kind::List, items, |items| {
            Mutation::Insert {
                after,
                before,
                items,
            }
        })
    }

    /// Reads the last item, and inserts another item after it.
    pub fn push_back(&self, item: &T) -> Write<Plain> {
        self.insert(&Gap::between(None, None), [item])
            .at_end(ListEnd::Back)
    }

    /// Reads the first item, and inserts another item before it.
    pub fn push_front(&self, item: &T) -> Write<Plain> {
        self.insert(&Gap::between(None, None), [item])
            .at_end(ListEnd::Front)
    }
}

impl<T: Serialize + DeserializeOwned + 'static, C: Codec> Typed<T, C, Bucket> {
    /// Reads the lists with this partition key, in order of their sort keys.
    pub fn scan_lists(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Items<T>>> {
        self.handle
            .scan_of(partition_key, Kind::List, decoded::<T, C>)
    }
}

fn decoded<T: DeserializeOwned, C: Codec>(answer: ReadAnswer) -> Result<Items<T>, Error> {
    let target = answer.target.clone();
    Items::new(answer)?.decoded(|bytes| decode::<T, C>(&target, &bytes))
}
