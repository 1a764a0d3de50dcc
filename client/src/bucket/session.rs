//! Sessions: a program reads its own writes, and never sees an older state than before.

use std::fmt;
use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::handle::Bucket;
use crate::bucket::documents::Documents;
use crate::key_target::SessionState;

/// Operations that build on each other, in one or several processes. [`Session::token`] converts a
/// session to text, with which [`Client::resume`](crate::Client::resume) continues it elsewhere.
///
/// Whichever nodes answer, and with any r and w, an operation of a session
///
/// - sees what the session has written (*read your writes*);
/// - sees no older state than the session has read before (*monotonic reads*), also of expired
///   data;
/// - if it is a write, goes to an owner that has everything that the session has read and written
///   in the key's partition (*writes follow reads*, *monotonic writes*), so it removes or counts
///   from that state. A put still replaces only what its context covers.
///
/// Otherwise the operation fails: with [`SessionBehind`](crate::ErrorKind::SessionBehind) if no
/// owner with this state answers in time, or with [`SessionLost`](crate::ErrorKind::SessionLost) if
/// the state is lost.
///
/// Operations in flight at the same time do not see each other. Failed writes are not guaranteed to
/// be seen. Lists of a bucket's keys are not part of sessions. A reader outside of the session may
/// see a later write and not yet an earlier one, if their keys are in different partitions.
///
/// A session stores 50 to 300 bytes for each partition that it has used, up to
/// [`MAX_SESSION_BYTES`](crate::MAX_SESSION_BYTES).
///
/// ```no_run
/// # async fn run(client: starling::Client) -> Result<(), starling::Error> {
/// let session = client.session();
/// session.bucket("users").put("ada", "Ada").await?;
/// let token = session.token(); // for example in a header
///
/// let elsewhere = client.resume(&token)?;
/// let read = elsewhere.bucket("users").get("ada").r(1).await?;
/// assert!(!read.siblings().is_empty());
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Session(pub(crate) SessionState);

impl Session {
    /// Returns a bucket with all its operations in this session.
    pub fn bucket(&self, name: impl Into<String>) -> Bucket {
        Bucket::new(Arc::clone(self.0.client()), name.into()).in_session(self)
    }

    /// Returns a handle to a bucket of maps that are read and written as the struct `T`.
    pub fn documents<T: Serialize + DeserializeOwned + 'static>(
        &self,
        bucket: impl Into<String>,
    ) -> Documents<T> {
        self.bucket(bucket).documents()
    }

    /// Returns the current state of the session as hexadecimal text.
    pub fn token(&self) -> String {
        self.0.token()
    }
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
