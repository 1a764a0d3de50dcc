//! A struct together with the map that it was read from.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};

use super::change::{Change, checked_edits};
use super::mapping::{Difference, Mismatch, Reading, encode, has_register, read, reader};
use super::save::Save;
use crate::answers::{Found, MapState, ReadAnswer};
use crate::context::Context;
use crate::error::Error;
use crate::key_target::KeyTarget;
use wire::Requirement;

/// A document that was read. It dereferences to your struct: change that, and call
/// [`save`](Self::save).
pub struct Document<T> {
    value: T,
    target: KeyTarget,
    stored: Found<MapState>,
    before: Reading,
}

impl<T: Serialize + DeserializeOwned> Document<T> {
    pub(super) fn new(answer: ReadAnswer) -> Result<Self, Error> {
        let target = answer.target.clone();
        let stored = answer.map()?;
        let unreadable = |mismatch: Mismatch| mismatch.into_error(&target, "read");
        let (value, before) = read(stored.value()).map_err(unreadable)?;
        Ok(Self {
            value,
            target,
            stored,
            before,
        })
    }

    /// Returns `None` if the key has no field.
    pub(super) fn if_stored(answer: ReadAnswer) -> Result<Option<Self>, Error> {
        Ok(Some(Self::new(answer)?).filter(Self::exists))
    }

    /// Writes the changes since the read, atomically. This consumes the document, so that no change
    /// is sent twice. [`Save`] says which concurrent changes make it fail.
    pub fn save(self) -> Save {
        Save::new(self.target.clone(), self.into_saved_change())
    }

    /// Returns the change that [`save`](Self::save) writes.
    pub(super) fn into_saved_change(self) -> Result<Change, Error> {
        // The changed fields alone would be a document that nobody has written.
        let must_exist = self.exists();
        let has_read_register = has_register(self.stored.value());
        let (target, context) = (&self.target, self.context().clone());
        let difference = Difference {
            after: encode(&self.value).map_err(|it| it.into_error(target, "saved"))?,
            stored: Arc::new(self.stored.into_value()),
            before: Arc::new(self.before),
            read: reader::<T>(),
        };
        let edits = checked_edits::<T>(target, &difference)?;
        let guards = difference.guards_of_save(&edits);
        let mut change = Change::of_difference(&target.key, edits, Arc::new(difference), &context);
        change.require(guards);
        change.require(must_exist.then_some(Requirement::Exists));
        // After `Exists`, which names the cause better if the document is gone.
        change.require(has_read_register.then_some(Requirement::SeenRegister));
        Ok(change)
    }

    /// Returns the change that turns the document, as it was read, into exactly this value.
    pub(super) fn replacement_by(&self, value: &T) -> Result<Change, Error> {
        let wanted = encode(value).map_err(|it| it.into_error(&self.target, "saved"))?;
        Change::of_replacement(&self.target, &self.stored, &wanted, reader::<T>())
    }
}

impl<T> Document<T> {
    /// Returns the struct.
    pub fn into_value(self) -> T {
        self.value
    }

    /// Returns whether the read found any stored field.
    pub fn exists(&self) -> bool {
        !self.stored.value().is_empty()
    }

    /// Returns the context of the read.
    pub fn context(&self) -> &Context {
        self.stored.context()
    }

    /// Returns the remaining time to live at the read, if the document expires.
    pub fn ttl(&self) -> Option<Duration> {
        self.stored.ttl()
    }

    pub(super) fn target(&self) -> &KeyTarget {
        &self.target
    }
}

impl<T> Deref for Document<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.value
    }
}

impl<T> DerefMut for Document<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.value
    }
}

impl<T: Serialize> Serialize for Document<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.value.serialize(serializer)
    }
}

impl<T: fmt::Debug> fmt::Debug for Document<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value.fmt(f)
    }
}
