//! The result of reading a value, with siblings.

use bytes::Bytes;
use thiserror::Error as ThisError;

use super::{ReadAnswer, ReadInfo, all_owned, read_info};
use crate::error::{Error, ErrorKind};
use wire::State;

/// The result of reading a value: no value, one value, or several concurrently written siblings.
///
/// If there are siblings, [`single`](Read::single) fails and [`resolve`](Read::resolve) merges
/// them; neither drops one silently. Write the result with [`Read::context`].
#[derive(Debug, Clone)]
#[must_use = "a read may hold siblings"]
pub struct Read<T = Bytes> {
    pub(super) siblings: Vec<T>,
    info: ReadInfo,
}

/// There are siblings, but a single value was requested.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ThisError)]
#[error(
    "the key has {siblings} siblings; all of them still exist: merge them with `resolve`, and \
     write the result with the context of this read"
)]
pub struct Conflict {
    /// The number of siblings.
    pub siblings: usize,
}

impl Read {
    pub(crate) fn new(answer: ReadAnswer) -> Result<Self, Error> {
        match answer.split() {
            (State::Value(siblings), info) => Ok(Self {
                siblings: all_owned(siblings),
                info,
            }),
            (_, info) => Err(info.unexpected()),
        }
    }
}

impl<T> Read<T> {
    /// Returns the same read with decoded siblings.
    pub(crate) fn decoded<U>(
        self,
        decode: impl Fn(&T) -> Result<U, Error>,
    ) -> Result<Read<U>, Error> {
        Ok(Read {
            siblings: self.siblings.iter().map(decode).collect::<Result<_, _>>()?,
            info: self.info,
        })
    }

    /// All values: none, one, or several siblings.
    pub fn siblings(&self) -> &[T] {
        &self.siblings
    }

    /// Returns all values.
    pub fn into_siblings(self) -> Vec<T> {
        self.siblings
    }

    /// The value. `None` if the key does not exist.
    ///
    /// # Errors
    /// If there are siblings.
    pub fn single(&self) -> Result<Option<&T>, Conflict> {
        match self.siblings.as_slice() {
            [] => Ok(None),
            [value] => Ok(Some(value)),
            siblings => Err(Conflict {
                siblings: siblings.len(),
            }),
        }
    }

    /// Like [`merge`](Read::merge), with a function that borrows the siblings.
    pub fn resolve<V: Into<T>>(mut self, merge: impl FnOnce(&[T]) -> V) -> Option<T> {
        if self.siblings.len() > 1 {
            return Some(merge(&self.siblings).into());
        }
        self.siblings.pop()
    }

    /// Returns the value. If there are siblings, `merge` makes one value of them; if the key does
    /// not exist, the result is `None`. [`Typed::update`](crate::Typed::update) takes the same
    /// function.
    pub fn merge(mut self, merge: impl FnOnce(Vec<T>) -> T) -> Option<T> {
        if self.siblings.len() > 1 {
            return Some(merge(self.siblings));
        }
        self.siblings.pop()
    }

    /// Returns the value, like [`single`](Read::single), but with the error type of all operations,
    /// so that `?` works in a function that returns it.
    ///
    /// # Errors
    /// If there are siblings. The error is of kind [`Conflict`](ErrorKind::Conflict), and its
    /// source is the [`Conflict`].
    pub fn into_single(mut self) -> Result<Option<T>, Error> {
        self.single()?;
        Ok(self.siblings.pop())
    }

    read_info!();
}

impl From<Conflict> for Error {
    fn from(conflict: Conflict) -> Self {
        Self::local(ErrorKind::Conflict, conflict.to_string()).caused_by(conflict)
    }
}
