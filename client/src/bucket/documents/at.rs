//! Additions to the fields of a document, which need neither a read nor a closure.

use std::fmt;
use std::marker::PhantomData;

use serde::Serialize;

use super::change::Change;
use super::mapping::{Mismatch, Reader, addition, element};
use super::save::Save;
use crate::answers::Written;
use crate::bucket::{Counter, Extreme, Flag, List, Map, Set};
use crate::error::Error;
use crate::key_target::{KeyTarget, OperationFuture};
use crate::operations::{ListEnd, WriteOptions, find_end, sloppy_options, write_options};
use wire::{Edit, Kind, Mutation, Requirement};

/// A document or one of its fields, to add to it without a read. `K` is the kind of the field.
///
/// ```no_run
/// # use std::collections::BTreeMap;
/// # use starling::field::{Counter, Set};
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # #[serde(default)]
/// # struct Customer { visits: Counter, emails: Set<String>, cart: BTreeMap<String, Counter> }
/// # async fn run(customers: starling::Documents<Customer>) -> Result<(), starling::Error> {
/// let ada = customers.at("ada");
/// ada.counter("visits").add(1).await?;
/// ada.set("emails").add("ada@example.org").only_if_exists().await?;
/// ada.map("cart").counter("milk").add(2).idempotency_key("click-7").await?;
/// # Ok(())
/// # }
/// ```
///
/// A name is that which serde gives the field, or a key of a map. Unless the document's type has a
/// field of that name and kind, and can read the added value, the addition fails with
/// [`BadRequest`](crate::ErrorKind::BadRequest) before anything is sent.
pub struct At<K = Map> {
    target: KeyTarget,
    /// The kinds that the field may have.
    kinds: &'static [Kind],
    read: Reader,
    marker: PhantomData<fn() -> K>,
}

/// An addition to a document, which is sent when awaited. It is a plain write: it merges with all
/// others, and creates a missing document or entry, whose other fields read as their defaults.
#[must_use = "nothing is added until this is awaited"]
pub struct Addition {
    target: KeyTarget,
    edit: Result<Edit, Error>,
    options: WriteOptions,
    must_exist: bool,
}

impl At {
    pub(super) fn new(target: KeyTarget, read: Reader) -> Self {
        Self {
            target,
            kinds: &[Kind::Map],
            read,
            marker: PhantomData,
        }
    }

    /// Returns a nested struct or map, or an entry of a map.
    #[must_use]
    pub fn map(&self, name: impl AsRef<[u8]>) -> Self {
        self.field(name, &[Kind::Map])
    }

    /// Returns a [`Counter`](crate::field::Counter).
    pub fn counter(&self, name: impl AsRef<[u8]>) -> At<Counter> {
        self.field(name, &[Kind::Counter])
    }

    /// Returns a [`Set`](crate::field::Set).
    pub fn set(&self, name: impl AsRef<[u8]>) -> At<Set> {
        self.field(name, &[Kind::Set])
    }

    /// Returns a [`List`](crate::field::List).
    pub fn list(&self, name: impl AsRef<[u8]>) -> At<List> {
        self.field(name, &[Kind::List])
    }

    /// Returns a [`Flag`](crate::field::Flag) or a [`DisableFlag`](crate::field::DisableFlag).
    pub fn flag(&self, name: impl AsRef<[u8]>) -> At<Flag> {
        self.field(name, &[Kind::Flag, Kind::DisableFlag])
    }

    /// Returns a [`Max`](crate::field::Max).
    pub fn max(&self, name: impl AsRef<[u8]>) -> At<Extreme> {
        self.field(name, &[Kind::Max])
    }

    /// Returns a [`Min`](crate::field::Min).
    pub fn min(&self, name: impl AsRef<[u8]>) -> At<Extreme> {
        self.field(name, &[Kind::Min])
    }

    fn field<K>(&self, name: impl AsRef<[u8]>, kinds: &'static [Kind]) -> At<K> {
        At {
            target: self.target.field(name),
            kinds,
            read: self.read,
            marker: PhantomData,
        }
    }
}

impl At<Counter> {
    /// Adds an amount, which may be negative.
    pub fn add(&self, amount: i64) -> Addition {
        self.write(Ok(Mutation::Increment(amount)))
    }
}

impl At<Set> {
    /// Inserts an element.
    pub fn add(&self, value: impl Serialize) -> Addition {
        self.write(element(&value).map(|bytes| Mutation::Add(vec![bytes])))
    }
}

impl At<List> {
    /// Reads the last item, and inserts another item after it.
    pub fn push_back(&self, item: impl Serialize) -> Addition {
        self.write(element(&item).map(|bytes| Mutation::insert(vec![bytes])))
    }
}

impl At<Flag> {
    /// Turns the flag on.
    pub fn enable(&self) -> Addition {
        self.write(Ok(Mutation::Switch(true)))
    }

    /// Turns the flag off.
    pub fn disable(&self) -> Addition {
        self.write(Ok(Mutation::Switch(false)))
    }
}

impl At<Extreme> {
    /// Offers a number, which replaces a smaller maximum or a larger minimum.
    pub fn offer(&self, number: i64) -> Addition {
        self.write(Ok(Mutation::Offer(number)))
    }
}

impl<K> At<K> {
    fn write(&self, mutation: Result<Mutation, Mismatch>) -> Addition {
        let edit = mutation.and_then(|it| addition(&self.target.path, self.kinds, it, self.read));
        Addition {
            target: self.target.clone(),
            edit: edit.map_err(|mismatch| mismatch.into_refusal(&self.target)),
            options: WriteOptions::new(self.target.client.profile()),
            must_exist: false,
        }
    }
}

impl Addition {
    write_options!(options, target);

    sloppy_options!(options);

    /// Fails with [`NotFound`](crate::ErrorKind::NotFound) instead of creating the document. That
    /// makes the write a conditional one.
    pub fn only_if_exists(mut self) -> Self {
        self.must_exist = true;
        self
    }

    async fn run(mut self) -> Result<Written, Error> {
        let (mut edit, deadline) = (self.edit?, self.target.deadline(self.options.timeout));
        if let Mutation::Insert { after, .. } = &mut edit.mutation {
            *after = Box::pin(find_end(&self.target, ListEnd::Back, deadline)).await?;
        }
        let mut change = Change::blind(&self.target.key, vec![edit]);
        change.require(self.must_exist.then_some(Requirement::Exists));
        self.target.path.clear();
        let save = Save::of_options(self.target, change, self.options);
        save.run(Some(deadline)).await
    }
}

impl IntoFuture for Addition {
    type Output = Result<Written, Error>;
    type IntoFuture = OperationFuture<Written>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run())
    }
}

impl<K> fmt::Debug for At<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("At")
            .field("key", &self.target.key)
            .field("path", &self.target.path)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for Addition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Addition")
            .field("key", &self.target.key)
            .field("edit", &self.edit)
            .finish_non_exhaustive()
    }
}
