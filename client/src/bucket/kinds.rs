//! Handles for keys and fields of the simpler kinds.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::typed::{MessagePack, Typed};
use crate::answers::{Count, Found, Read, ReadAnswer};
use crate::key_target::{IntoBytes, KeyTarget};
use crate::operations::{Adding, Plain, Query, Write, buffer, buffers};
use wire::{Kind, Mutation};

/// A value: opaque bytes. Concurrent writes create siblings.
#[derive(Debug, Clone)]
pub struct Value {
    pub(crate) target: KeyTarget,
}

/// A counter.
#[derive(Debug, Clone)]
pub struct Counter {
    target: KeyTarget,
}

/// A counter that never falls below 0, whichever node accepts a spend and however the network is
/// split.
///
/// Each owner has rights to spend a part of the value, and asks the other owners for more when they
/// run low. So a spend can fail as [`Insufficient`](crate::ErrorKind::Insufficient) although
/// [`value`](Self::value) is high enough; [`Error::is_sold_out`](crate::Error::is_sold_out) tells
/// the two cases apart. An added amount can be spent once all owners have it, so not while one of
/// them is down.
#[derive(Debug, Clone)]
pub struct BoundedCounter {
    target: KeyTarget,
}

/// A register: opaque bytes. The latest assignment wins, by the clocks of the nodes that accepted
/// them. One of two concurrent assignments is lost; use a [`Value`] if that matters.
#[derive(Debug, Clone)]
pub struct Register {
    pub(crate) target: KeyTarget,
}

/// A maximum or a minimum of the numbers offered to it.
///
/// An offer is stored even if it does not change the number, so that it survives a concurrent
/// delete. After more than 16 offers in a row that are each worse than the one before, such a
/// delete may leave one of the earlier, better offers instead.
#[derive(Debug, Clone)]
pub struct Extreme {
    target: KeyTarget,
    kind: Kind,
}

/// A flag. Its kind decides whether enabling or disabling wins if both happen concurrently.
#[derive(Debug, Clone)]
pub struct Flag {
    target: KeyTarget,
    kind: Kind,
}

/// Estimates how many different items were added (`HyperLogLog`), to about one percent and in a few
/// kilobytes.
#[derive(Debug, Clone)]
pub struct Sketch {
    target: KeyTarget,
}

impl Value {
    pub(super) fn new(target: KeyTarget) -> Self {
        Self { target }
    }

    /// Returns the same value with contents of a Rust type, encoded as MessagePack.
    pub fn typed<T: Serialize + DeserializeOwned>(&self) -> Typed<T, MessagePack, Self> {
        Typed::new(self.clone())
    }

    /// Reads the value, with its siblings and the context for the next write.
    pub fn get(&self) -> Query<Read> {
        Query::whole(&self.target, Kind::Value, Read::new)
    }

    /// Replaces the values that the context covers. Without a context, the new value becomes a
    /// sibling of the existing values.
    pub fn put(&self, value: impl IntoBytes) -> Write<Plain> {
        let mutation = Mutation::Put(buffer(value));
        Write::new(self.target.clone(), Kind::Value, mutation)
    }

    /// Removes the values that the context covers, or without a context those that the owners have.
    pub fn delete(&self) -> Write<Plain> {
        Write::new(self.target.clone(), Kind::Value, Mutation::Delete)
    }
}

impl Counter {
    pub(super) fn new(target: KeyTarget) -> Self {
        Self { target }
    }

    /// Adds an amount. A negative amount subtracts. Automatic retries count once.
    pub fn add(&self, amount: i64) -> Write<Plain> {
        Write::new(
            self.target.clone(),
            Kind::Counter,
            Mutation::Increment(amount),
        )
    }

    /// Reads the counter. A missing counter reads as 0.
    pub fn read(&self) -> Query<Count> {
        Query::whole(&self.target, Kind::Counter, Count::new)
    }

    /// Resets the counter to zero. Concurrent increments still count.
    ///
    /// A node keeps only the running total of its increments, so it cannot remove just the part
    /// that a reader saw. If the counter has changed since the read that gave a context, a reset
    /// with that context can fail with [`NotCurrent`](crate::ErrorKind::NotCurrent), and writes
    /// nothing. Read again, and use the new context. The same holds for a counter in a map.
    pub fn reset(&self) -> Write<Plain> {
        Write::new(self.target.clone(), Kind::Counter, Mutation::Delete)
    }
}

impl BoundedCounter {
    pub(super) fn new(target: KeyTarget) -> Self {
        Self { target }
    }

    /// Adds an amount. Automatic retries count once. The node refuses an amount above 2^63 - 1.
    pub fn add(&self, amount: u64) -> Write<Plain> {
        self.change(i128::from(amount))
    }

    /// Spends an amount, or fails and spends nothing. Automatic retries count once.
    pub fn spend(&self, amount: u64) -> Write<Plain> {
        self.change(-i128::from(amount))
    }

    /// Reads how much is left. It is 0 if the counter was never written. The result may be more
    /// than can be spent at the moment. After a retry through another node it may be too high or
    /// too low for a while, but never below 0.
    pub fn value(&self) -> Query<Count> {
        Query::whole(&self.target, Kind::BoundedCounter, Count::new)
    }

    fn change(&self, amount: i128) -> Write<Plain> {
        let change = i64::try_from(amount);
        // An amount that is too large becomes 0, which the node refuses.
        let mutation = Mutation::Increment(change.unwrap_or(0));
        Write::new(self.target.clone(), Kind::BoundedCounter, mutation)
    }
}

impl Register {
    pub(super) fn new(target: KeyTarget) -> Self {
        Self { target }
    }

    /// Returns the same register with contents of a Rust type, encoded as MessagePack.
    pub fn typed<T: Serialize + DeserializeOwned>(&self) -> Typed<T, MessagePack, Self> {
        Typed::new(self.clone())
    }

    /// Assigns a value.
    pub fn set(&self, value: impl IntoBytes) -> Write<Plain> {
        let mutation = Mutation::Put(buffer(value));
        Write::new(self.target.clone(), Kind::Register, mutation)
    }

    /// Reads the latest assignment. `None` if there is none.
    pub fn read(&self) -> Query<Found<Option<Bytes>>> {
        Query::whole(&self.target, Kind::Register, ReadAnswer::register)
    }

    /// Removes the assignments that the context covers, or those that the owners have.
    pub fn delete(&self) -> Write<Plain> {
        Write::new(self.target.clone(), Kind::Register, Mutation::Delete)
    }
}

impl Extreme {
    pub(super) fn new(target: KeyTarget, kind: Kind) -> Self {
        Self { target, kind }
    }

    /// Raises a maximum to at least this number, or lowers a minimum to at most this number.
    pub fn offer(&self, number: i64) -> Write<Plain> {
        Write::new(self.target.clone(), self.kind, Mutation::Offer(number))
    }

    /// Reads the largest or smallest number offered. `None` if there is none.
    pub fn read(&self) -> Query<Found<Option<i64>>> {
        Query::whole(&self.target, self.kind, ReadAnswer::number)
    }

    /// Removes the numbers that the context covers, or those that the owners have.
    pub fn delete(&self) -> Write<Plain> {
        Write::new(self.target.clone(), self.kind, Mutation::Delete)
    }
}

impl Flag {
    pub(super) fn new(target: KeyTarget, kind: Kind) -> Self {
        Self { target, kind }
    }

    /// Turns the flag on.
    pub fn enable(&self) -> Write<Plain> {
        Write::new(self.target.clone(), self.kind, Mutation::Switch(true))
    }

    /// Turns the flag off.
    pub fn disable(&self) -> Write<Plain> {
        Write::new(self.target.clone(), self.kind, Mutation::Switch(false))
    }

    /// Reads whether the flag is on. A flag that was never written is off.
    pub fn read(&self) -> Query<Found<bool>> {
        Query::whole(&self.target, self.kind, ReadAnswer::flag)
    }
}

impl Sketch {
    pub(super) fn new(target: KeyTarget) -> Self {
        Self { target }
    }

    /// Counts an item, unless it was counted before. More items can be [added](Write::add) to the
    /// same write.
    pub fn add(&self, item: impl IntoBytes) -> Write<Adding> {
        self.add_all([item])
    }

    /// Counts several items in one write.
    pub fn add_all<E: IntoBytes>(&self, items: impl IntoIterator<Item = E>) -> Write<Adding> {
        let mutation = Mutation::Add(buffers(items));
        Write::new(self.target.clone(), Kind::Sketch, mutation)
    }

    /// Reads the estimated number of different items.
    pub fn estimate(&self) -> Query<Found<u64>> {
        Query::whole(&self.target, Kind::Sketch, ReadAnswer::estimate)
    }

    /// Removes the items that the context covers, or without a context those that the owners have.
    pub fn clear(&self) -> Write<Plain> {
        Write::new(self.target.clone(), Kind::Sketch, Mutation::Delete)
    }
}
