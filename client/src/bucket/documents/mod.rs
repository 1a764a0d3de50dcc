//! Documents: serde structs that are stored as maps, and so merge field by field.
//!
//! ```text
//!   map ── decode ──> struct ── the program's changes ──> struct
//!                       └─ encode ──> difference <── encode ─┘
//!                                         └──> one write, with the context of the read
//! ```

mod decode;
mod difference;
mod document;
mod edit;
mod encode;
mod mismatch;
mod save;
#[cfg(test)]
mod tests;

use std::fmt;
use std::marker::PhantomData;
use std::ops::ControlFlow;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::watch::{Live, MirrorRequest, Watch};
use super::{Bucket, Session};
use crate::answers::MapState;
use crate::error::Error;
use crate::key_target::KeyTarget;
use crate::operations::{Entry, Plain, Query, Scan, Write};
use wire::{Key, Kind, State, WatchScope};

pub use document::Document;
pub use edit::DocumentEdit;
pub use save::Save;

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
/// client.create_bucket("customers").kind(starling::Kind::Map).await?;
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
/// An edit is not a transaction: two closures can both see a balance of 1, and both subtract. Use a
/// [`BoundedCounter`](crate::BoundedCounter) or a [strong key](crate::StrongBucket) for that.
///
/// An edit that is concurrent with a delete leaves only the edited fields, so every struct needs
/// `#[serde(default)]`. Fields that `T` does not know stay untouched. A value that would not read
/// back equal is refused with [`Codec`](crate::ErrorKind::Codec) before anything is sent.
pub struct Documents<T> {
    bucket: Bucket,
    marker: PhantomData<fn() -> T>,
}

impl<T: Serialize + DeserializeOwned + 'static> Documents<T> {
    pub(super) fn new(bucket: Bucket) -> Self {
        Self {
            bucket,
            marker: PhantomData,
        }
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
        Query::of_document(&self.bucket.target(key), |answer| {
            Ok(Some(Document::new(answer)?).filter(Document::exists))
        })
    }

    /// Reads a document. A missing document has its defaults, and saving creates it.
    pub fn get_or_default(&self, key: impl Into<Key>) -> Query<Document<T>> {
        Query::of_document(&self.bucket.target(key), Document::new)
    }

    /// Reads the documents with this partition key, in order of their sort keys.
    pub fn scan(&self, partition_key: impl AsRef<[u8]>) -> Scan<Entry<Document<T>>> {
        self.bucket
            .scan_of(partition_key, Kind::Map, Document::new)
            .with_large_maps()
    }

    /// Reads a document or its default, calls `change`, and saves the difference. Returns the
    /// edited struct, without concurrent edits. `change` may run [more than once](DocumentEdit),
    /// and its result is ignored.
    pub fn edit<'a, R>(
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

    /// Returns the write of a failed save or edit, with its operation id and options. The change
    /// counts once, however often you resend it within 15 minutes. Returns `None` if the error came
    /// before the write, in which case a new edit is safe.
    pub fn resend(&self, error: &Error) -> Option<Save> {
        error.attachment().map(Save::duplicate)
    }

    /// Deletes a document. With the [context](Document::context) of a read, the delete removes only
    /// what that read has seen.
    pub fn delete(&self, key: impl Into<Key>) -> Write<Plain> {
        self.bucket.map(key).clear()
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

fn of_state<T: DeserializeOwned>(
    target: &KeyTarget,
    state: State,
    _version: u64,
) -> Result<T, Error> {
    decode::decode(&MapState::try_from(state)?)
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
