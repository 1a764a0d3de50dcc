//! Documents: serde structs that are stored as maps, and so merge field by field.

mod at;
mod attempts;
mod change;
mod document;
mod edit;
mod filter;
mod find;
mod form;
mod listing;
mod mapping;
pub(crate) mod partition;
mod records;
mod refusals;
mod replace;
mod rounds;
mod save;
mod warnings;
mod write;

use std::borrow::Borrow;
use std::fmt;
use std::marker::PhantomData;
use std::ops::ControlFlow;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::watch::{Live, MirrorRequest, Watch};
use super::{Bucket, Session};
use crate::answers::MapState;
use crate::context::Context;
use crate::error::Error;
use crate::key_target::KeyTarget;
use crate::notice::DocumentProblem;
use crate::operations::{Entry, MultiGet, Plain, Query, Scan, Write};
use wire::{Key, Kind, State, WatchScope};

pub use at::{Addition, At};
pub use document::Document;
pub use edit::{DocumentEdit, Ignorable};
pub use filter::Filter;
pub use find::{Find, FindSource};
pub use listing::{Listing, ListingSource};
pub(crate) use mapping::shape_of;
pub use mapping::{check_document_size, compact_json};
pub use partition::{DocumentBatch, Within};
pub use records::{RecordChange, RecordItem, RecordWrite};
pub use replace::Replace;
pub use save::Save;
pub use write::DocumentWrite;

/// A bucket of maps that are read and written as the struct `T`. Saving sends only what changed, so
/// concurrent edits merge without any merge code. [`field`](crate::field) lists the rules.
///
/// ```no_run
/// use std::collections::BTreeMap;
/// use starling::field::{Counter, Set};
///
/// #[derive(Default, serde::Serialize, serde::Deserialize)]
/// #[serde(default)]
/// struct Customer {
///     name: String,
///     emails: Set<String>,
///     cart: BTreeMap<String, Counter>,
/// }
///
/// # async fn run(client: starling::Client) -> Result<(), starling::Error> {
/// client.create_bucket("customers").documents::<Customer>().await?;
/// let customers = client.documents::<Customer>("customers");
/// customers.edit("ada", |ada| *ada.cart.entry("milk".into()).or_default() += 2).w(3).await?;
///
/// if let Some(mut ada) = customers.get("ada").r(1).await? {
///     ada.emails.remove("old@example.org");
///     ada.save().await?;
/// }
/// # Ok(())
/// # }
/// ```
///
/// A closure runs again if another writer has [changed the document](DocumentEdit). A
/// condition has one winner in its region, but writers in two regions can both pass it. Where that
/// must never happen, use a [`BoundedCounter`](crate::BoundedCounter) or a
/// [strong key](crate::StrongBucket).
///
/// Any field may be missing from the stored map, so every struct needs `#[serde(default)]`. Fields
/// that `T` does not know stay untouched. A value that would not read back equal is refused with
/// [`Codec`](crate::ErrorKind::Codec) before anything is sent.
///
/// Such values are NaN and infinity, a [`Max`](crate::field::Max) that is lowered without
/// [`replace`](Self::replace), `None` in a field whose default is `Some`, and a new entry of a map
/// that holds only an empty collection. A save may empty the collection in a stored entry. The
/// entry then disappears, unless another writer has added to it.
///
/// # Defaults
///
/// If only one writer has changed a field, the field has that writer's value. A writer changes a
/// field by saving another value than it has read. In a new entry of a map, any value other than
/// the default is a change, and so is a generated value. [`create`](Self::create),
/// [`replace`](Self::replace), a restore and an import change every field.
///
/// A save that creates a document or writes a value into it also stores the defaults of the missing
/// fields. The same holds for each entry of a map, but a form stores defaults only in the entries
/// that it adds. So a stored register keeps its value when the program gets another default.
///
/// - An assigned value wins over a stored default, even if the default was written later.
/// - Of two stored defaults, the earlier one wins, so a generated id stays the same. A default that
///   was read can still change, if another writer has stored an earlier one concurrently.
/// - `None` and skipped fields are not stored. Never change a default from `None` to `Some`.
/// - If the defaults would exceed the limits of one write, the save stores only some of them.
///
/// An edit that only adds to a deleted document creates it again, and so does any write that only
/// adds to a removed entry of a map. The other fields then read as their defaults. A document
/// without any stored field does not exist.
///
/// # Fields that other programs have written
///
/// A field that `T` does not know is lost only if its parent is removed. That holds inside a
/// register too, such as a `Whole` or an enum. But there it also goes with a changed item of a
/// `Vec`, or a changed variant of an enum without `tag`.
///
/// If a register is stored under both its name and an `alias`, the name wins, unless it holds only
/// a default and the alias holds an assigned value. Counters under both names are added up, and
/// collections are combined.
///
/// A key of a map or an element of a set may be stored in a spelling that its type reads but does
/// not write, such as a UUID in capitals. Saves and forms edit it under that spelling, a removal
/// removes all of its spellings, and `replace` stores the type's own. A read merges the entries of
/// a key with several spellings: counters are added up, collections are combined, and a register
/// comes from the last spelling in byte order that has it assigned.
///
/// # Size
///
/// A document can take up to 4 MiB. Each value counts with its own size, the size of the key, and
/// about 110 bytes more. A save that would grow the document further fails with
/// [`TooLarge`](crate::ErrorKind::TooLarge), and names the largest field. Concurrent saves can
/// still exceed the limit together. This client then reads up to 64 MiB in several requests, so
/// that the program can shrink the document. Such a read may show only a part of a concurrent save.
pub struct Documents<T> {
    bucket: Bucket,
    marker: PhantomData<fn() -> T>,
}

impl<T: Serialize + DeserializeOwned + 'static> Documents<T> {
    pub(super) fn new(bucket: Bucket) -> Self {
        warnings::check_at_first_use::<T>(&bucket.target("").client);
        Self {
            bucket,
            marker: PhantomData,
        }
    }

    /// Lists the parts of `T` that do not work in a document. It needs no cluster, so call it in a
    /// unit test. A client also reports these problems as [notices](crate::Notice) at the first
    /// use.
    ///
    /// - A merging type, such as a `Counter`, does not merge inside a `Vec`, an enum, or a struct
    ///   named like `Range` or `Duration`, because that value is one register. An edit runs again
    ///   if the register has changed, and a save or a form fails with
    ///   [`NotCurrent`](crate::ErrorKind::NotCurrent). But a failover or a write in another region
    ///   can lose an increment. Wrap the value in [`Whole`](crate::field::Whole) to accept that.
    /// - Fields with `flatten` are not read, and saving one is refused.
    /// - A tagged or untagged enum, a `Decimal` or a `serde_json::Value` can be saved only in a
    ///   `Whole`.
    /// - Most edits are refused if a struct lacks `#[serde(default)]`, or if the default of a
    ///   merging type is not empty.
    ///
    /// ```
    /// use starling::{Documents, field::Counter};
    ///
    /// #[derive(Default, serde::Serialize, serde::Deserialize)]
    /// #[serde(default)]
    /// struct Poll {
    ///     votes: Vec<Counter>,
    /// }
    ///
    /// assert_eq!(Documents::<Poll>::check()[0].path, "votes");
    /// ```
    pub fn check() -> Vec<DocumentProblem> {
        mapping::problems::<T>()
    }

    /// Returns the same handle with all its operations in a session.
    pub fn in_session(self, session: &Session) -> Self {
        Self::new(self.bucket.in_session(session))
    }

    /// Returns the bucket, for its keys, its expiry operations and the stored maps.
    pub fn raw(&self) -> &Bucket {
        &self.bucket
    }

    /// Reads a document. Returns `None` if the key has no field.
    pub fn get(&self, key: impl Into<Key>) -> Query<Option<Document<T>>> {
        Query::of_document(&self.bucket.target(key), Document::if_stored)
    }

    /// Reads a document. A missing document has its defaults, and saving creates it.
    pub fn get_or_default(&self, key: impl Into<Key>) -> Query<Document<T>> {
        Query::of_document(&self.bucket.target(key), Document::new)
    }

    /// Reads many documents, several at a time.
    pub fn multi_get<K: Into<Key> + 'static, I: IntoIterator<Item = K>>(
        &self,
        keys: I,
    ) -> MultiGet<Option<Document<T>>>
    where
        I::IntoIter: Send + 'static,
    {
        let documents = self.clone();
        MultiGet::new(keys, move |key| documents.get(key))
    }

    /// Lists all documents with their keys. Like [`Bucket::keys`], it does not work in a session.
    pub fn list(&self) -> Listing<T> {
        Listing::new(&self.bucket)
    }

    /// Finds documents by an [index](crate::Client::create_index). `field` is the name of the
    /// index, which by default is the path of its field.
    pub fn find(&self, field: &str) -> Find<Document<T>> {
        Find::new(self.bucket.target(""), field, Document::new)
            .of_type(mapping::DocumentType::of::<T>())
    }

    /// Returns the handle for additions to one document, which need no read:
    /// `customers.at("ada").counter("visits").add(1)`.
    pub fn at(&self, key: impl Into<Key>) -> At {
        At::new(self.bucket.target(key), mapping::reader::<T>())
    }

    /// Returns the handle for the documents with this partition key.
    pub fn within(&self, partition_key: impl AsRef<[u8]>) -> Within<T> {
        Within::new(self.clone(), partition_key.as_ref())
    }

    /// Converts a map to a struct, for instance a map from the [raw](Self::raw) bucket.
    ///
    /// # Errors
    /// [`Codec`](crate::ErrorKind::Codec) with the field's path, if the map does not fit `T`.
    pub fn decode(map: &MapState) -> Result<T, Error> {
        mapping::decode(map).map_err(|mismatch| mismatch.into_error_about("the map", "read"))
    }

    /// Reads the documents with this partition key, in order of their sort keys. This is the scan
    /// that [`Within::scan`] returns.
    pub fn scan(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Document<T>>> {
        self.bucket
            .scan_of(partition_key, Kind::Map, Document::new)
            .with_large_maps()
    }

    /// Stores a new document, and assigns every register. Fails with
    /// [`AlreadyExists`](crate::ErrorKind::AlreadyExists) if the key has one.
    ///
    /// In two regions, two creations of one key can both succeed, and then merge. A name that is
    /// unique across regions needs a [strong key](crate::StrongBucket).
    pub fn create(&self, key: impl Into<Key>, value: impl Borrow<T>) -> DocumentWrite {
        DocumentWrite::of_creation(self.bucket.target(key), value.borrow())
    }

    /// Makes the key hold exactly this value, whether its document is missing, present or
    /// unreadable. Fields that `T` does not know are removed.
    ///
    /// A concurrent write through another coordinator, as in a failover or another region, still
    /// merges. Two such replacements both add their difference to a counter: if both replace 3
    /// with 5, the counter ends at 7.
    pub fn replace(&self, key: impl Into<Key>, value: impl Borrow<T>) -> Replace {
        Replace::new(
            self.bucket.target(key),
            mapping::encode(value.borrow()),
            mapping::reader::<T>(),
        )
    }

    /// Works like [`edit`](Self::edit), but fails with [`NotFound`](crate::ErrorKind::NotFound) if
    /// the document is missing at the read or at the write.
    ///
    /// The closure returns nothing, so that no error can be ignored:
    ///
    /// ```compile_fail,E0308
    /// # fn run(pages: starling::Documents<std::collections::BTreeMap<String, String>>) {
    /// pages.update("home", |page| page.remove("draft").ok_or("no draft"));
    /// # }
    /// ```
    pub fn update<'a>(
        &self,
        key: impl Into<Key>,
        change: impl FnMut(&mut T) + Send + 'a,
    ) -> DocumentEdit<'a, T> {
        self.edit(key, change).only_if_exists()
    }

    /// Works like [`try_edit`](Self::try_edit), but fails with
    /// [`NotFound`](crate::ErrorKind::NotFound) if the document is missing.
    pub fn try_update<'a, E>(
        &self,
        key: impl Into<Key>,
        change: impl FnMut(&mut T) -> Result<(), E> + Send + 'a,
    ) -> DocumentEdit<'a, T, Result<T, E>> {
        self.try_edit(key, change).only_if_exists()
    }

    /// Saves a web form: writes the fields in which `submitted` differs from `shown`, so that the
    /// edits of other writers survive. `context` is [that](Document::context) of the read of
    /// `shown`, in any process. Build `submitted` from a clone of `shown`, or omitted fields count
    /// as changed.
    ///
    /// With an [idempotency key](DocumentWrite::idempotency_key), a form that is submitted twice
    /// counts once. Without one, the counters that it changes must still be as shown. Otherwise a
    /// form fails where a [`Save`] would. A [`List`](crate::field::List) takes only pushes.
    ///
    /// The second submission of a form succeeds even if the document has been deleted since, and
    /// fails with [`BadOperation`](crate::ErrorKind::BadOperation) if its contents differ. If a
    /// form removes the last stored field of an entry in a map, the entry disappears.
    pub fn save_changes(
        &self,
        key: impl Into<Key>,
        shown: &T,
        submitted: &T,
        context: impl Borrow<Context>,
    ) -> DocumentWrite {
        DocumentWrite::of_form(
            self.bucket.target(key),
            shown,
            submitted,
            context.borrow().clone(),
        )
    }

    /// Reads a document or its default, calls `change`, and saves the difference. Returns the
    /// edited struct. If another writer comes first, `change` [runs again](DocumentEdit).
    ///
    /// A closure that may refuse needs [`try_edit`](Self::try_edit):
    ///
    /// ```compile_fail,E0277
    /// # fn run(pages: starling::Documents<std::collections::BTreeMap<String, String>>) {
    /// pages.edit("home", |page| page.remove("draft").ok_or("no draft"));
    /// # }
    /// ```
    pub fn edit<'a, R: Ignorable>(
        &self,
        key: impl Into<Key>,
        mut change: impl FnMut(&mut T) -> R + Send + 'a,
    ) -> DocumentEdit<'a, T> {
        let change = move |value: &mut T| {
            change(value);
            ControlFlow::Continue(())
        };
        DocumentEdit::new(self.bucket.target(key), Box::new(change), |value| value)
    }

    /// Works like [`edit`](Self::edit), but `change` may refuse. Then nothing is written, and the
    /// inner result is the refusal.
    pub fn try_edit<'a, E>(
        &self,
        key: impl Into<Key>,
        mut change: impl FnMut(&mut T) -> Result<(), E> + Send + 'a,
    ) -> DocumentEdit<'a, T, Result<T, E>> {
        let change = move |value: &mut T| match change(value) {
            Ok(()) => ControlFlow::Continue(()),
            Err(refusal) => ControlFlow::Break(Err(refusal)),
        };
        DocumentEdit::new(self.bucket.target(key), Box::new(change), Ok)
    }

    /// Returns the write of a failed save, edit, addition or [batch](DocumentBatch), with its
    /// operation id and options. The change counts once, however often you resend it within 15
    /// minutes. The result of a resent batch has the context of the batch's lowest sort key.
    ///
    /// Returns `None` if the error came before the write, or if a write that several edits have
    /// shared was not applied. A new edit is safe then.
    ///
    /// Once the owners that have left an attempt unanswered are back, the resent write succeeds, or
    /// fails as [`NotApplied`](crate::Outcome::NotApplied). A new edit is then safe too.
    pub fn resend(&self, error: &Error) -> Option<Save> {
        error.attachment().map(Save::duplicate)
    }

    /// Deletes one document, and succeeds also if the key has none. With the
    /// [context](Document::context) of a read, the delete removes only what that read has seen.
    ///
    /// A partition key alone names the document with the empty sort key. So
    /// `delete("acme/general")` leaves the messages of that channel: use [`Within::delete_all`] or
    /// [`Within::delete_range`] for those.
    pub fn delete(&self, key: impl Into<Key>) -> Write<Plain> {
        self.bucket.map(key).clear()
    }

    /// Follows all documents. Each change arrives as a whole struct, never in parts.
    /// A change of a document with more than 128 values or 1 MiB costs an extra read.
    pub fn watch(&self) -> Watch<T> {
        Watch::new(self.bucket.target(""), None, of_state).without_parts()
    }

    /// Follows one document, like [`watch`](Self::watch).
    pub fn watch_key(&self, key: impl Into<Key>) -> Watch<T> {
        Watch::new(
            self.bucket.target(""),
            Some(WatchScope::Key(key.into())),
            of_state,
        )
        .without_parts()
    }

    /// Keeps a copy of all documents in memory.
    pub fn mirror(&self) -> MirrorRequest<T> {
        MirrorRequest::new(
            Watch::new(self.bucket.target(""), None, of_state),
            |mirror| mirror,
        )
    }

    /// Keeps a copy of one document in memory.
    pub fn live(&self, key: impl Into<Key>) -> MirrorRequest<T, Live<T>> {
        let key = key.into();
        let watch = Watch::new(
            self.bucket.target(""),
            Some(WatchScope::Key(key.clone())),
            of_state,
        );
        MirrorRequest::new(watch, |mirror| Live::new(mirror, key))
    }
}

fn of_state<T: Serialize + DeserializeOwned>(
    target: &KeyTarget,
    state: State,
    _version: u64,
) -> Result<T, Error> {
    mapping::decode(&MapState::try_from(state)?)
        .map_err(|mismatch| mismatch.into_error(target, "read"))
}

impl<T> Clone for Documents<T> {
    fn clone(&self) -> Self {
        Self {
            bucket: self.bucket.clone(),
            marker: PhantomData,
        }
    }
}

impl<T> fmt::Debug for Documents<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Documents")
            .field(&self.bucket.name())
            .finish()
    }
}
