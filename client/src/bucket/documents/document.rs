//! A struct together with the map that it was read from.

use std::fmt;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Serialize, Serializer};

use super::mapping::{Difference, Mismatch, Reading, Rules, check_size, encode, read, reader};
use super::save::Save;
use super::warnings;
use crate::answers::{Found, MapState, ReadAnswer};
use crate::context::Context;
use crate::error::Error;
use crate::key_target::KeyTarget;
use wire::{Edit, Requirement};

/// A document that was read. It dereferences to your struct: change that, and call
/// [`save`](Self::save).
pub struct Document<T> {
    value: T,
    target: KeyTarget,
    stored: Found<MapState>,
    before: Reading,
}

type Guards = fn(&Difference, &[Edit]) -> Vec<Requirement>;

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

    /// Writes the changes since the read, atomically. This consumes the document, so that no change
    /// is sent twice. [`Save`] says which concurrent changes make it fail.
    pub fn save(self) -> Save {
        // The changed fields alone would be a document that nobody has written.
        let must_exist = self.exists();
        let mut save = self.into_save(Difference::guards_of_save).0;
        save.require(must_exist.then_some(Requirement::Exists));
        save
    }

    /// Returns the write of the changes, with the requirements that `guards` chooses for its edits.
    pub(super) fn into_save(self, guards: Guards) -> (Save, T) {
        let context = self.context().clone();
        let Self {
            value,
            target,
            stored,
            before,
        } = self;
        let planned = encode(&value).and_then(|after| {
            let difference = Difference {
                stored: stored.into_value(),
                before,
                after,
                read: reader::<T>(),
            };
            Ok((difference.edits(Rules::Edit)?, difference))
        });
        let (edits, difference) = match planned {
            Ok(planned) => planned,
            Err(mismatch) => {
                let error = mismatch.into_error(&target, "saved");
                return (Save::new(target, Err(error), Some(context)), value);
            }
        };
        warnings::check_edits::<T>(&target.client, &difference, &edits);
        let guards = guards(&difference, &edits);
        let edits = match check_size(&target, &difference.stored, &edits) {
            Ok(()) => Ok(edits),
            Err(error) => difference
                .with_fewer_defaults(&edits)
                .filter(|fewer| check_size(&target, &difference.stored, fewer).is_ok())
                .ok_or(error),
        };
        let mut save = Save::new(target, edits, Some(context));
        save.require(guards);
        save.difference = Some(Arc::new(difference));
        (save, value)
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
