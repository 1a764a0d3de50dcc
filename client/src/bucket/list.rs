//! Lists.

use std::borrow::Borrow;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::typed::{MessagePack, Typed};
use crate::answers::{Gap, Items, ListItem, Position};
use crate::key_target::{IntoBytes, KeyTarget};
use crate::operations::{Length, ListEnd, Plain, Query, Scan, Write, estimated_length, insertion};
use wire::{Kind, Mutation, Part};

/// Items in an order. Items that several writers insert at the same place concurrently stay
/// together, grouped by writer.
///
/// An item is inserted between two neighbours, which come from a read:
///
/// ```no_run
/// # async fn run(tasks: starling::List) -> Result<(), starling::Error> {
/// let items = tasks.read().await?;
/// tasks.insert(&items.gap(1), ["after the first"]).await?;
/// # Ok(())
/// # }
/// ```
#[derive(Debug, Clone)]
pub struct List {
    pub(crate) target: KeyTarget,
}

impl List {
    pub(super) fn new(target: KeyTarget) -> Self {
        Self { target }
    }

    /// Returns the same list with items of a Rust type, encoded as MessagePack.
    pub fn typed<T: Serialize + DeserializeOwned>(&self) -> Typed<T, MessagePack, Self> {
        Typed::new(self.clone())
    }

    /// Reads all items at once. Use [`scan`](List::scan) for a list that does not fit into a
    /// message.
    pub fn read(&self) -> Query<Items> {
        Query::whole(&self.target, Kind::List, Items::new)
    }

    /// Reads the items page by page, in order. Ranges are of [positions](Position::as_bytes).
    pub fn scan(&self) -> Scan<ListItem> {
        Scan::of_items(self.target.clone(), |_, item| Ok(item))
    }

    /// Counts the items without reading them: see [`Length`].
    pub fn len(&self) -> Length {
        Length::new(self.target.clone(), Kind::List)
    }

    /// Estimates the number of items. The cost does not grow with the list: see [`Length`].
    pub fn approximate_len(&self) -> Query<u64> {
        let target = self.target.clone();
        Query::new(target, Kind::List, Part::Estimate, estimated_length)
    }

    /// Inserts items into a gap, in this order.
    pub fn insert<E: IntoBytes>(
        &self,
        gap: &Gap,
        items: impl IntoIterator<Item = E>,
    ) -> Write<Plain> {
        Write::new(self.target.clone(), Kind::List, insertion(gap, items))
    }

    /// Reads the last item, and inserts another item after it. A repeat with the same operation id
    /// counts once, unless two owners that cannot reach each other see different last items.
    pub fn push_back(&self, item: impl IntoBytes) -> Write<Plain> {
        self.insert(&Gap::between(None, None), [item])
            .at_end(ListEnd::Back)
    }

    /// Reads the first item, and inserts another item before it.
    pub fn push_front(&self, item: impl IntoBytes) -> Write<Plain> {
        self.insert(&Gap::between(None, None), [item])
            .at_end(ListEnd::Front)
    }

    /// Removes an item. With a context, the item is removed only if that read has seen it.
    pub fn remove(&self, position: &Position) -> Write<Plain> {
        self.remove_all([position])
    }

    /// Removes several items in one write.
    pub fn remove_all<P: Borrow<Position>>(
        &self,
        positions: impl IntoIterator<Item = P>,
    ) -> Write<Plain> {
        let positions = positions
            .into_iter()
            .map(|position| position.borrow().to_wire());
        Write::new(
            self.target.clone(),
            Kind::List,
            Mutation::Remove(positions.collect()),
        )
    }

    /// Removes the items that the context covers, or without a context those that the owners have.
    pub fn clear(&self) -> Write<Plain> {
        Write::new(self.target.clone(), Kind::List, Mutation::Delete)
    }
}
