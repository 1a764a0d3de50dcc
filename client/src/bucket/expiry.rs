//! Changes the time to live of a whole key, and nothing else of it.

use std::time::Duration;

use super::handle::Bucket;
use crate::error::Error;
use crate::operations::{Draft, Plain, Write, ttl_ms};
use wire::{Edit, Expiry, Key};

/// These need a bucket with [`key_expiry`](crate::NewBucket::key_expiry). They cost the same for a
/// key of any size, and never bring a deleted key back. If the key does not exist, they succeed and
/// change nothing: see [`Written::exists`](crate::Written::exists). Of concurrent changes, the one
/// that lets the key live longest wins.
impl Bucket {
    /// Sets the time to live of a key.
    pub fn expire(&self, key: impl Into<Key>, ttl: Duration) -> Write<Plain> {
        self.change_expiry(key, ttl_ms(ttl).map(Expiry::After))
    }

    /// Sets the time to live of a key that has none.
    pub fn expire_if_none(&self, key: impl Into<Key>, ttl: Duration) -> Write<Plain> {
        self.change_expiry(key, ttl_ms(ttl).map(Expiry::IfNone))
    }

    /// Lets a key live for at least so long from now. A key that does not expire stays as it is.
    ///
    /// ```no_run
    /// # async fn run(sessions: starling::Bucket) -> Result<(), starling::Error> {
    /// let half_an_hour = std::time::Duration::from_secs(30 * 60);
    /// let used = sessions.extend("3f9a", half_an_hour).await?;
    /// let is_logged_in = used.exists() == Some(true);
    /// # Ok(())
    /// # }
    /// ```
    pub fn extend(&self, key: impl Into<Key>, ttl: Duration) -> Write<Plain> {
        self.change_expiry(key, ttl_ms(ttl).map(Expiry::AtLeast))
    }

    /// Removes the time to live of a key.
    pub fn persist(&self, key: impl Into<Key>) -> Write<Plain> {
        self.change_expiry(key, Ok(Expiry::Never))
    }

    fn change_expiry(&self, key: impl Into<Key>, expiry: Result<Expiry, Error>) -> Write<Plain> {
        let mut draft = Draft::new(Vec::new());
        match expiry {
            Ok(expiry) => draft.edits.push(Edit::of_expiry(expiry)),
            Err(error) => draft.error = Some(error),
        }
        Write::of_draft(self.target(key), draft)
    }
}
