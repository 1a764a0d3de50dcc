//! A struct together with the map that it was read from.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};

use super::decode::decode;
use super::difference;
use super::encode::{Fields, encode};
use super::mismatch::Mismatch;
use super::save::Save;
use crate::answers::{Found, MapState, ReadAnswer};
use crate::context::Context;
use crate::error::Error;
use crate::key_target::KeyTarget;

/// A document that was read. It dereferences to your struct: change that, and call
/// [`save`](Self::save).
pub struct Document<T> {
    value: T,
    target: KeyTarget,
    stored: Found<MapState>,
    /// The value before the program's changes. Decoding again could generate other defaults.
    before: Fields,
}

impl<T: Serialize + DeserializeOwned> Document<T> {
    pub(super) fn new(answer: ReadAnswer) -> Result<Self, Error> {
        let target = answer.target.clone();
        let stored = answer.map()?;
        let unreadable = |mismatch: Mismatch| mismatch.into_error(&target, "read");
        let value = decode(stored.value()).map_err(unreadable)?;
        let before = encode(&value).map_err(unreadable)?;
        Ok(Self {
            value,
            target,
            stored,
            before,
        })
    }

    /// Writes the changes since the read, atomically. This consumes the document, so that no change
    /// is sent twice.
    pub fn save(self) -> Save {
        self.into_save().0
    }

    pub(super) fn into_save(self) -> (Save, T) {
        let context = self.context().clone();
        let edits = difference::edits(self.stored.into_value(), &self.before, &self.value)
            .map_err(|mismatch| mismatch.into_error(&self.target, "saved"));
        (Save::new(self.target, edits, context), self.value)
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
