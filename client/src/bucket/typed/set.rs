//! Typed sets. Elements are compared by their bytes: see [`Typed`].

use std::borrow::Borrow;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Codec, Typed, decode, encode_element, name_element, write};
use crate::answers::{Members, ReadAnswer};
use crate::bucket::handle::Bucket;
use crate::bucket::set::{GrowSet, Set};
use crate::error::Error;
use crate::operations::{Entry, Plain, Query, Scan, Write};
use wire::{Kind, Mutation};

impl<T: Serialize + DeserializeOwned + 'static, C: Codec> Typed<T, C, Set> {
    /// Adds an element. An element that cannot be encoded is an error when the write is awaited.
    pub fn add(&self, element: &T) -> Write<Plain> {
        self.add_all([element])
    }

    /// Adds several elements in one write.
    pub fn add_all(&self, elements: impl IntoIterator<Item = impl Borrow<T>>) -> Write<Plain> {
        let Set { target, kind } = &self.handle;
        write(
            encode_element::<T, C>,
            target,
            *kind,
            elements,
            Mutation::Add,
        )
    }

    /// Removes an element: the additions that the context covers, or without a context all that the
    /// owners have.
    pub fn remove(&self, element: &T) -> Write<Plain> {
        self.remove_all([element])
    }

    /// Removes several elements in one write.
    pub fn remove_all(&self, elements: impl IntoIterator<Item = impl Borrow<T>>) -> Write<Plain> {
        let Set { target, kind } = &self.handle;
        write(
            name_element::<T, C>,
            target,
            *kind,
            elements,
            Mutation::Remove,
        )
    }

    /// Reads all elements at once, in the order of their bytes.
    pub fn members(&self) -> Query<Members<T>> {
        let Set { target, kind } = &self.handle;
        Query::whole(target, *kind, decoded::<T, C>)
    }

    /// Reads the elements page by page, in the order of their bytes.
    pub fn scan(&self) -> Scan<T> {
        let Set { target, kind } = self.handle.clone();
        Scan::of_elements(target, kind, |target, bytes| decode::<T, C>(target, &bytes))
    }

    /// Reads whether the set contains an element, without reading the others.
    pub fn contains(&self, element: &T) -> Query<bool> {
        match name_element::<T, C>(&self.handle.target, element) {
            Ok(bytes) => self.handle.contains(bytes),
            Err(error) => self.handle.contains(Vec::new()).failing(error),
        }
    }
}

impl<T: Serialize + DeserializeOwned + 'static, C: Codec> Typed<T, C, GrowSet> {
    /// Adds an element. An element that cannot be encoded is an error when the write is awaited.
    pub fn add(&self, element: &T) -> Write<Plain> {
        self.set().add(element)
    }

    /// Adds several elements in one write.
    pub fn add_all(&self, elements: impl IntoIterator<Item = impl Borrow<T>>) -> Write<Plain> {
        self.set().add_all(elements)
    }

    /// Reads all elements at once, in the order of their bytes.
    pub fn members(&self) -> Query<Members<T>> {
        self.set().members()
    }

    /// Reads the elements page by page, in the order of their bytes.
    pub fn scan(&self) -> Scan<T> {
        self.set().scan()
    }

    /// Reads whether the set contains an element, without reading the others.
    pub fn contains(&self, element: &T) -> Query<bool> {
        self.set().contains(element)
    }

    fn set(&self) -> Typed<T, C, Set> {
        Typed::of(self.handle.set.clone())
    }
}

impl<T: Serialize + DeserializeOwned + 'static, C: Codec> Typed<T, C, Bucket> {
    /// Reads the sets with this partition key, in order of their sort keys.
    pub fn scan_sets(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Members<T>>> {
        self.handle
            .scan_of(partition_key, Kind::Set, decoded::<T, C>)
    }
}

fn decoded<T: DeserializeOwned, C: Codec>(answer: ReadAnswer) -> Result<Members<T>, Error> {
    let target = answer.target.clone();
    Members::new(answer)?.decoded(|bytes| decode::<T, C>(&target, &bytes))
}
