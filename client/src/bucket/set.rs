//! Sets.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::typed::{MessagePack, Typed};
use crate::answers::{Members, ReadAnswer};
use crate::key_target::{IntoBytes, KeyTarget};
use crate::operations::{
    Adding, Elements, Length, Plain, Query, Scan, Write, buffer, buffers, estimated_length,
};
use wire::{Kind, Mutation, Part};

/// A set of byte strings. If an element is added and removed concurrently, the add wins; in a
/// [`remove_set`](super::Bucket::remove_set) the removal wins.
#[derive(Debug, Clone)]
pub struct Set {
    pub(crate) target: KeyTarget,
    pub(crate) kind: Kind,
}

/// A set of byte strings that only grows.
#[derive(Debug, Clone)]
pub struct GrowSet {
    pub(crate) set: Set,
}

impl Set {
    pub(super) fn new(target: KeyTarget, kind: Kind) -> Self {
        Self { target, kind }
    }

    /// Returns the same set with elements of a Rust type, encoded as MessagePack.
    pub fn typed<T: Serialize + DeserializeOwned>(&self) -> Typed<T, MessagePack, Self> {
        Typed::new(self.clone())
    }

    /// Adds an element. More elements can be [added](Write::add) and [removed](Write::remove) in
    /// the same write.
    pub fn add(&self, element: impl IntoBytes) -> Write<Elements> {
        self.add_all([element])
    }

    /// Adds several elements in one write.
    pub fn add_all<E: IntoBytes>(&self, elements: impl IntoIterator<Item = E>) -> Write<Elements> {
        let mutation = Mutation::Add(buffers(elements));
        Write::new(self.target.clone(), self.kind, mutation)
    }

    /// Removes an element: the additions that the context covers, or without a context all that the
    /// owners have. More elements can be [added](Write::add) and [removed](Write::remove) in the
    /// same write.
    pub fn remove(&self, element: impl IntoBytes) -> Write<Elements> {
        self.remove_all([element])
    }

    /// Removes several elements in one write.
    pub fn remove_all<E: IntoBytes>(
        &self,
        elements: impl IntoIterator<Item = E>,
    ) -> Write<Elements> {
        let mutation = Mutation::Remove(buffers(elements));
        Write::new(self.target.clone(), self.kind, mutation)
    }

    /// Reads all elements at once. Use [`scan`](Set::scan) for a set that does not fit into a
    /// message.
    pub fn members(&self) -> Query<Members> {
        Query::whole(&self.target, self.kind, Members::new)
    }

    /// Reads the elements page by page, in byte order.
    pub fn scan(&self) -> Scan<Bytes> {
        Scan::of_elements(self.target.clone(), self.kind, |_, element| Ok(element))
    }

    /// Counts the elements without reading them: see [`Length`].
    pub fn len(&self) -> Length {
        Length::new(self.target.clone(), self.kind)
    }

    /// Estimates the number of elements. The cost does not grow with the set: see [`Length`].
    pub fn approximate_len(&self) -> Query<u64> {
        let target = self.target.clone();
        let kind = self.kind;
        Query::new(target, kind, Part::Estimate, estimated_length)
    }

    /// Reads whether the set contains an element, without reading the others.
    pub fn contains(&self, element: impl IntoBytes) -> Query<bool> {
        let part = Part::Element(buffer(element));
        let finish = |answer: ReadAnswer| Members::new(answer).map(|members| !members.is_empty());
        Query::new(self.target.clone(), self.kind, part, finish)
    }

    /// Removes the elements that the context covers, or without a context those that the owners
    /// have.
    pub fn clear(&self) -> Write<Plain> {
        Write::new(self.target.clone(), self.kind, Mutation::Delete)
    }
}

impl GrowSet {
    pub(super) fn new(target: KeyTarget) -> Self {
        let set = Set::new(target, Kind::GrowSet);
        Self { set }
    }

    /// Returns the same set with elements of a Rust type, encoded as MessagePack.
    pub fn typed<T: Serialize + DeserializeOwned>(&self) -> Typed<T, MessagePack, Self> {
        Typed::new(self.clone())
    }

    /// Adds an element. More elements can be [added](Write::add) to the same write.
    pub fn add(&self, element: impl IntoBytes) -> Write<Adding> {
        self.add_all([element])
    }

    /// Adds several elements in one write.
    pub fn add_all<E: IntoBytes>(&self, elements: impl IntoIterator<Item = E>) -> Write<Adding> {
        let mutation = Mutation::Add(buffers(elements));
        Write::new(self.set.target.clone(), Kind::GrowSet, mutation)
    }

    /// Reads all elements at once, like [`Set::members`].
    pub fn members(&self) -> Query<Members> {
        self.set.members()
    }

    /// Reads the elements page by page, in byte order.
    pub fn scan(&self) -> Scan<Bytes> {
        self.set.scan()
    }

    /// Counts the elements without reading them: see [`Length`].
    pub fn len(&self) -> Length {
        self.set.len()
    }

    /// Estimates the number of elements, like [`Set::approximate_len`].
    pub fn approximate_len(&self) -> Query<u64> {
        self.set.approximate_len()
    }

    /// Reads whether the set contains an element, without reading the others.
    pub fn contains(&self, element: impl IntoBytes) -> Query<bool> {
        self.set.contains(element)
    }
}
