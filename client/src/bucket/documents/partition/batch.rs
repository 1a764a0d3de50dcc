//! An atomic write of several documents with one partition key.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_bytes::ByteBuf;

use crate::answers::Batched;
use crate::bucket::documents::change::Change;
use crate::bucket::documents::mapping::{encode, reader};
use crate::bucket::documents::{Document, Save, warnings};
use crate::error::{Error, ErrorKind};
use crate::key_target::{KeyTarget, OperationFuture};
use crate::operations::{WriteOptions, write_options};
use wire::Key;

/// A write of up to 1,000 documents with one partition key, which is sent when awaited. It has one
/// operation id, and applies entirely or not at all.
///
/// ```no_run
/// # use starling::field::Counter;
/// # #[derive(Default, serde::Serialize, serde::Deserialize)]
/// # struct Message { text: String, replies: Counter }
/// # async fn run(messages: starling::Documents<Message>) -> Result<(), starling::Error> {
/// # let reply = Message::default();
/// let room = messages.within("acme/general");
/// if let Some(mut parent) = messages.get(("acme/general", "0007")).await? {
///     parent.replies += 1;
///     room.batch().create("0012", &reply).save(parent).await?;
/// }
/// # Ok(())
/// # }
/// ```
///
/// Each change has the conditions that it has alone, and like those they have
/// [one winner in a region](crate::Write::only_if_current). If one fails, nothing is written. The
/// error is [`AlreadyExists`](ErrorKind::AlreadyExists), [`NotFound`](ErrorKind::NotFound) or
/// [`NotCurrent`](ErrorKind::NotCurrent), and has the [key](Error::key). Where several changes can
/// have that cause, the client reads their documents to find the key. If that read fails or comes
/// too late, the error has no key, and its message lists the suspects.
///
/// After an error with another [outcome](Error::outcome) than `NotApplied`,
/// [`resend`](crate::Documents::resend) returns the same write. A batch that is built again under
/// the same [idempotency key](Self::idempotency_key) counts once too, but fails with
/// [`BadOperation`](ErrorKind::BadOperation) if its changes differ from those that were applied.
///
/// Documents that were read may have any type. To create one of another type, use [`of`](Self::of).
/// A time to live applies to all documents that the batch does not delete.
///
/// An empty batch, a repeated sort key, and a document of another partition key or bucket fail with
/// [`BadRequest`](ErrorKind::BadRequest). A change with a condition needs the rights `read` and
/// `write`.
#[must_use = "a batch does nothing until it is awaited"]
pub struct DocumentBatch<T> {
    target: KeyTarget,
    /// The changes by sort key, or the first one that cannot be sent.
    changes: Result<BTreeMap<ByteBuf, Change>, Error>,
    options: WriteOptions,
    marker: PhantomData<fn() -> T>,
}

impl<T: Serialize + DeserializeOwned> DocumentBatch<T> {
    pub(super) fn new(target: KeyTarget) -> Self {
        Self {
            options: WriteOptions::new(target.client.profile()),
            target,
            changes: Ok(BTreeMap::new()),
            marker: PhantomData,
        }
    }

    /// Returns the same batch for documents of another type, which share the bucket and the
    /// partition key: `batch.save(wallet).of::<Ride>().create("ride-7", ride)`.
    pub fn of<U: Serialize + DeserializeOwned>(self) -> DocumentBatch<U> {
        warnings::check_at_first_use::<U>(&self.target.client);
        DocumentBatch {
            target: self.target,
            changes: self.changes,
            options: self.options,
            marker: PhantomData,
        }
    }

    /// Stores a new document, as [`Documents::create`](crate::Documents::create) does. The batch
    /// fails with [`AlreadyExists`](ErrorKind::AlreadyExists) if the key has one.
    pub fn create(self, sort_key: impl AsRef<[u8]>, value: impl Borrow<T>) -> Self {
        let target = self.target_of(sort_key.as_ref());
        let change = Change::of_creation(&target, encode(value.borrow()), reader::<T>());
        self.with(&target, change)
    }

    /// Writes the changes since the read, as [`Document::save`] does. The batch fails with
    /// [`NotFound`](ErrorKind::NotFound) if the document is gone.
    pub fn save<U: Serialize + DeserializeOwned>(self, document: Document<U>) -> Self {
        let target = document.target().clone();
        self.with(&target, document.into_saved_change())
    }

    /// Works like [`save`](Self::save), but the batch fails with
    /// [`NotCurrent`](ErrorKind::NotCurrent) unless the document is as it was read.
    pub fn save_if_unchanged<U: Serialize + DeserializeOwned>(self, document: Document<U>) -> Self {
        let target = document.target().clone();
        let change = document.into_saved_change();
        self.with(&target, change.map(Change::only_if_unchanged))
    }

    /// Makes the document's key hold exactly this value, and removes the fields that `U` does not
    /// know. The batch fails with [`NotCurrent`](ErrorKind::NotCurrent) unless the document is as
    /// it was read. For a key that may be missing, read it with
    /// [`get_or_default`](crate::Documents::get_or_default).
    ///
    /// Unlike [`Documents::replace`](crate::Documents::replace), the batch does not read again,
    /// because its changes must stay the same under its operation id.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "the document is outdated afterwards, and must not be saved"
    )]
    pub fn replace<U: Serialize + DeserializeOwned>(
        self,
        document: Document<U>,
        value: impl Borrow<U>,
    ) -> Self {
        self.with(document.target(), document.replacement_by(value.borrow()))
    }

    /// Deletes a document, as [`Documents::delete`](crate::Documents::delete) does. The key need
    /// not have one.
    pub fn delete(self, sort_key: impl AsRef<[u8]>) -> Self {
        let target = self.target_of(sort_key.as_ref());
        self.with(&target, Ok(Change::of_deletion(&target.key, None)))
    }

    /// Deletes a document that was read. The batch fails with
    /// [`NotCurrent`](ErrorKind::NotCurrent) unless the document is as it was read. With
    /// [`create`](Self::create), this moves a document to another sort key.
    pub fn delete_if_unchanged<U>(self, document: &Document<U>) -> Self {
        let target = document.target();
        let change = Change::of_deletion(&target.key, Some(document.context()));
        self.with(target, Ok(change.only_if_unchanged()))
    }

    write_options!(options, target);

    fn target_of(&self, sort_key: &[u8]) -> KeyTarget {
        let key = Key::new(&self.target.key.partition, sort_key);
        self.target.with_key(key)
    }

    fn with(mut self, of: &KeyTarget, change: Result<Change, Error>) -> Self {
        let KeyTarget { bucket, key, .. } = of;
        let own = &self.target;
        let refusal = |message| Err(Error::local(ErrorKind::BadRequest, message));
        let changes = self.changes.and_then(|mut changes| {
            let change = if *bucket != own.bucket || key.partition != own.key.partition {
                refusal(format!(
                    "document {key} of bucket {bucket} does not belong in a batch for {} of \
                     bucket {}; nothing was sent: write it separately",
                    own.key, own.bucket
                ))
            } else if changes.contains_key(&key.sort) {
                refusal(format!(
                    "the batch names document {key} twice; nothing was sent: combine all changes \
                     of a document"
                ))
            } else {
                change
            };
            let named = |error: Error| error.with(|details| details.key = Some(key.clone()));
            changes.insert(key.sort.clone(), change.map_err(named)?);
            Ok(changes)
        });
        self.changes = changes;
        self
    }
}

impl<T> IntoFuture for DocumentBatch<T> {
    type Output = Result<Batched, Error>;
    type IntoFuture = OperationFuture<Batched>;

    fn into_future(self) -> Self::IntoFuture {
        let changes = self.changes.map(|all| all.into_values().collect());
        let save = Save::of_batch(self.target, changes, self.options);
        Box::pin(save.run_batch(None))
    }
}

impl<T> fmt::Debug for DocumentBatch<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DocumentBatch")
            .field("bucket", &self.target.bucket)
            .field("key", &self.target.key)
            .finish_non_exhaustive()
    }
}
