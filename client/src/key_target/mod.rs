//! The target of an operation: a key or a field, and an optional session.

pub(crate) mod cursor;
mod into_bytes;
mod session;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::Either;
use serde_bytes::ByteBuf;

use crate::call::{CallOptions, CallReply, ClientCore, Turn};
use crate::clock::Deadline;
use crate::error::{Error, ErrorKind};
use wire::{Key, Request, SessionWork};

pub use into_bytes::IntoBytes;
pub use session::MAX_SESSION_BYTES;
pub(crate) use session::SessionState;

/// The future of an operation.
pub(crate) type OperationFuture<T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;

/// The key or the field of a map that an operation reads or writes.
#[derive(Debug, Clone)]
pub(crate) struct KeyTarget {
    pub(crate) client: Arc<ClientCore>,
    pub(crate) bucket: String,
    pub(crate) key: Key,
    /// The names on the way to a field of a map, outermost first. Empty for the key itself.
    pub(crate) path: Vec<ByteBuf>,
    pub(crate) session: Option<SessionState>,
    pub(crate) scope: wire::Scope,
}

impl KeyTarget {
    /// Runs a read, a scan or a write, in the target's session if it has one.
    pub(crate) fn call(
        &self,
        options: CallOptions,
        request: Request,
    ) -> impl Future<Output = Result<CallReply, Error>> + Send {
        let Some(session) = &self.session else {
            return Either::Left(self.client.call(options, request));
        };
        // Boxed, so that operations without a session do not take this memory.
        Either::Right(Box::pin(async move {
            let work = match request {
                Request::Read(read) => SessionWork::Read(read),
                Request::Scan(scan) => SessionWork::Scan(scan),
                Request::Write(write) => SessionWork::Write(write),
                _ => return Err(Error::local(ErrorKind::BadRequest, KEYS_IN_SESSION)),
            };
            session.call(options, work).await
        }))
    }

    /// Returns this timeout, or else the client's.
    pub(crate) fn timeout_or_default(&self, timeout: Option<Duration>) -> Duration {
        timeout.unwrap_or_else(|| self.client.profile().default_timeout())
    }

    /// Returns the deadline of an operation that begins now.
    pub(crate) fn deadline(&self, timeout: Option<Duration>) -> Deadline {
        Deadline::after(self.client.clock(), self.timeout_or_default(timeout))
    }

    /// Takes the last place among this client's updates of the key.
    pub(crate) fn enter_queue(&self, timeout: Option<Duration>) -> Turn {
        let name = (self.bucket.clone(), self.key.clone());
        Turn::new(
            Arc::clone(&self.client),
            name,
            self.timeout_or_default(timeout),
        )
    }

    /// Waits until this client's earlier updates of the key have ended.
    pub(crate) async fn wait_for_turn(&self, timeout: Option<Duration>) -> Result<Turn, Error> {
        let mut turn = self.enter_queue(timeout);
        turn.wait().await?;
        Ok(turn)
    }

    /// Returns the key with the same partition key and another sort key.
    pub(crate) fn sibling(&self, sort: &ByteBuf) -> Key {
        Key {
            partition: self.key.partition.clone(),
            sort: sort.clone(),
        }
    }

    /// Returns another key of the bucket, in the same session and scope.
    pub(crate) fn with_key(&self, key: Key) -> Self {
        Self {
            key,
            ..self.clone()
        }
    }

    /// Returns a field of the map that this is.
    pub(crate) fn field(&self, name: impl AsRef<[u8]>) -> Self {
        let mut field = self.clone();
        field.path.push(ByteBuf::from(name.as_ref()));
        field
    }
}

const KEYS_IN_SESSION: &str = "the keys of a bucket cannot be listed in a session; nothing was \
                               sent: list them without one";
