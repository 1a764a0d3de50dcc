//! A read of many keys in one request.
//!
//! The node answers the keys that it can answer cheaply, and leaves the others to single reads:
//! keys that it does not own, large keys, keys whose owners differ, and keys whose read fails.

use std::iter;

use serde::{Deserialize, Serialize};

use super::limits::at_most;
use super::{Key, LimitError, ReadRequest};

/// Reads several keys of a bucket in the same way.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadManyRequest {
    /// The read of the first key: of its whole state, an element or an excerpt.
    pub first: ReadRequest,
    /// The other keys.
    pub others: Vec<Key>,
}

impl ReadManyRequest {
    /// Returns all keys, in the order of the answers.
    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        iter::once(&self.first.key).chain(&self.others)
    }

    /// Checks the number of keys.
    ///
    /// # Errors
    /// If there are more than [`MAX_READ_KEYS`].
    pub fn check(&self) -> Result<(), LimitError> {
        let keys = self.others.len().saturating_add(1);
        at_most("the read has too many keys", keys, MAX_READ_KEYS)
    }
}

/// The most keys of a [`ReadManyRequest`]. A node reads them without a pause, so many more would
/// delay its other requests.
pub const MAX_READ_KEYS: usize = 128;
