//! One request for a strong key or a lease.

use std::fmt;
use std::future::IntoFuture;
use std::time::Duration;

use super::StrongWritten;
use crate::call::{CallOptions, Route};
use crate::error::Error;
use crate::key_target::{KeyTarget, OperationFuture};
use crate::operation_id::of_idempotency_key;
use wire::call::Access;
use wire::{
    OperationId, Outcome, Precondition, Request, Response, StrongAction, StrongRequest,
    StrongResponse, StrongTtl,
};

/// A request to a [`StrongBucket`](super::StrongBucket), which is sent when awaited.
#[must_use = "the request is not sent until it is awaited"]
pub struct StrongCall<T> {
    target: KeyTarget,
    action: Result<StrongAction, Error>,
    operation: Option<OperationId>,
    tried_before: Duration,
    timeout: Option<Duration>,
    finish: Box<Finish<T>>,
}

/// Converts the response; `None` if it does not match the request.
type Finish<T> = dyn FnOnce(&KeyTarget, StrongResponse) -> Option<Result<T, Error>> + Send;

impl<T> StrongCall<T> {
    pub(super) fn new<F>(target: KeyTarget, action: Result<StrongAction, Error>, finish: F) -> Self
    where
        F: FnOnce(&KeyTarget, StrongResponse) -> Option<Result<T, Error>> + Send + 'static,
    {
        Self {
            target,
            action,
            operation: None,
            tried_before: Duration::ZERO,
            timeout: None,
            finish: Box::new(finish),
        }
    }

    /// Sets how long the request may take, all attempts together.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = Some(timeout);
        self
    }

    pub(super) fn with_id(mut self, operation: OperationId) -> Self {
        self.operation = Some(operation);
        self
    }
}

impl StrongCall<StrongWritten> {
    /// Writes only if the key has a value with this version.
    pub fn if_version(self, version: u64) -> Self {
        self.only_if(Precondition::Version(version))
    }

    /// Lets the value expire after 1 ms to a year, unless another write replaces it before. The
    /// key never goes early. It can go late, by the time for which its owners were down and a
    /// tenth of its remaining time for each restart. A restart adds at most an hour, and can add up
    /// to 10 seconds to a short time to live.
    pub fn ttl(self, ttl: Duration) -> Self {
        let ttl_ms = u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX);
        self.expiring(StrongTtl::After(ttl_ms))
    }

    /// Lets the value expire when the one that it replaces would have, if at all.
    pub fn keep_ttl(self) -> Self {
        self.expiring(StrongTtl::Keep)
    }

    fn expiring(mut self, ttl: StrongTtl) -> Self {
        if let Ok(action) = &mut self.action {
            action.set_ttl(ttl);
        }
        self
    }

    pub(in crate::bucket) fn only_if(mut self, wanted: Precondition) -> Self {
        if let Ok(StrongAction::Write { condition, .. }) = &mut self.action {
            *condition = wanted;
        }
        self
    }

    /// Sets the operation id, to send the same write again after an error or a restart. For 15
    /// minutes it counts once, and gets the outcome of its first arrival, also if that was a
    /// refusal.
    pub fn operation_id(self, operation: OperationId) -> Self {
        self.with_id(operation)
    }

    /// Derives the operation id from a string that the program chooses. The same string on the same
    /// key is the same operation, in every process.
    pub fn idempotency_key(self, name: &str) -> Self {
        let operation = of_idempotency_key(&self.target.bucket, &self.target.key, name);
        self.with_id(operation)
    }

    /// Says how long ago the operation was first tried, as
    /// [`Write::tried_before`](crate::Write::tried_before) does.
    pub fn tried_before(mut self, ago: Duration) -> Self {
        self.tried_before = ago;
        self
    }
}

impl<T: 'static> IntoFuture for StrongCall<T> {
    type Output = Result<T, Error>;
    type IntoFuture = OperationFuture<T>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move { Ok(self.send().await?.0) })
    }
}

impl<T> StrongCall<T> {
    /// Returns the result, and whether no other attempt of this call can have been applied.
    pub(super) async fn send(self) -> Result<(T, bool), Error> {
        let target = self.target;
        let action = self.action?;
        let operation = self
            .operation
            .unwrap_or_else(|| target.client.next_operation());
        let mut options = CallOptions::read(Route::Owners, self.timeout);
        let mut outcome = Outcome::NotApplied;
        if let StrongAction::Write { .. } = action {
            options.access = Access::Write;
            options.operation = Some(operation);
            outcome = Outcome::MaybeApplied;
        }
        let request = StrongRequest {
            bucket: target.bucket.clone(),
            key: target.key.clone(),
            action,
            operation,
            age_ms: u64::try_from(self.tried_before.as_millis()).unwrap_or(u64::MAX),
            timeout_ms: 0,
        };
        request.check()?;
        let reply = target
            .client
            .call(options, Request::Strong(request))
            .await?;
        let result = match reply.response {
            Response::Strong(response) => (self.finish)(&target, response),
            _ => None,
        };
        let result = result.unwrap_or_else(|| Err(Error::unexpected(reply.node, outcome)))?;
        Ok((result, reply.others_not_applied))
    }
}

impl<T> fmt::Debug for StrongCall<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StrongCall")
            .field("bucket", &self.target.bucket)
            .field("key", &self.target.key)
            .finish_non_exhaustive()
    }
}
