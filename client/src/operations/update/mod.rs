//! Read-modify-write of a value, which starts again after a conflict.

mod rounds;

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{self, Poll};

use super::options::write_options;
use super::rounds::{Closure, Updated, ValueClosure};
use super::send::WriteOptions;
use super::ttl::Ttl;
use crate::answers::Written;
use crate::error::Error;
use crate::key_target::KeyTarget;
use rounds::ValueRounds;

/// A read-modify-write of one value. Await it to run it. If the value is changed, is deleted or
/// expires between the read and the write, the update starts again after a random pause, until its
/// timeout. One client's updates of a key take turns.
///
/// If the value has a time to live, and its bucket has neither a default one nor key expiry, the
/// update must choose [`keep_ttl`](Self::keep_ttl), [`ttl`](Self::ttl) or [`no_ttl`](Self::no_ttl).
/// Otherwise it fails with the code [`VALUE_EXPIRES`](crate::FailureCode::VALUE_EXPIRES).
///
/// ```no_run
/// # async fn run(users: starling::Bucket) -> Result<(), starling::Error> {
/// use std::time::Duration;
///
/// let update = users.update("ada", |siblings| siblings.concat());
/// update.w(3).ttl(Duration::from_secs(3_600)).timeout(Duration::from_secs(2)).await?;
/// # Ok(())
/// # }
/// ```
///
/// # Repeating an update that may have been applied
///
/// If [`Error::outcome`] is not `NotApplied`, the change may have been made already, and a new
/// update could make it twice. Instead, repeat the update with the operation id of the error within
/// 15 minutes. The change is then made only once: if the first call has made it, the second one
/// changes nothing, and [`Written::is_repeated`](crate::Written::is_repeated) is true.
///
/// ```no_run
/// # async fn run(stock: starling::Bucket) -> Result<(), starling::Error> {
/// # fn sell(siblings: &[bytes::Bytes]) -> Vec<u8> { siblings.concat() }
/// use starling::Outcome;
///
/// let mut sold = stock.update("book", sell).await;
/// if let Err(error) = &sold
///     && error.outcome() != Outcome::NotApplied
///     && let Some(operation) = error.operation()
/// {
///     sold = stock.update("book", sell).operation_id(operation).await;
/// }
/// # sold.map(drop)
/// # }
/// ```
///
/// An [`idempotency_key`](Update::idempotency_key) works in the same way, also after a restart of
/// the program. An update with an operation id writes the value twice, so it takes about twice as
/// long.
#[must_use = "an update does nothing until it is awaited"]
pub struct Update<F, T = (), O = Written> {
    target: KeyTarget,
    options: WriteOptions,
    r: Option<u8>,
    closure: ValueClosure<F, T, O, Written>,
}

impl<F, T, O> Update<F, T, O> {
    pub(crate) fn new(target: KeyTarget, closure: Closure<F, T, O, Written>) -> Self {
        Self {
            options: WriteOptions::new(target.client.profile()),
            target,
            r: None,
            closure: ValueClosure::new(closure),
        }
    }

    write_options!(options, target);

    /// Lets the new value expire when the old one would have, if at all. A new key gets the
    /// bucket's default. If a deleted or expired key must not be created again, use `try_update`,
    /// and refuse a missing value.
    pub fn keep_ttl(mut self) -> Self {
        self.options.ttl = Ttl::Keep;
        self
    }

    /// Sets how many replicas must answer each read.
    pub fn r(mut self, r: u8) -> Self {
        self.r = Some(r);
        self
    }

    /// Runs the update, and also tells whether an earlier call with the same
    /// [idempotency key](Self::idempotency_key) or operation id has made the change.
    ///
    /// # Errors
    /// As for the update.
    pub async fn report_repetition(mut self) -> Result<Updated<O>, Error> {
        poll_fn(|context| self.poll_rounds(context)).await
    }

    fn poll_rounds(&mut self, context: &mut task::Context<'_>) -> Poll<Result<Updated<O>, Error>> {
        self.closure.poll(context, &self.target, |closure| {
            let rounds = ValueRounds {
                target: self.target.clone(),
                options: self.options.clone(),
                r: self.r,
                closure,
            };
            Box::pin(rounds.run())
        })
    }
}

/// No field is pinned: the futures are boxed.
impl<F, T, O> Unpin for Update<F, T, O> {}

/// A named type instead of a boxed future, so that it is `Send` whenever the closure is.
impl<F, T, O> Future for Update<F, T, O> {
    type Output = Result<O, Error>;

    fn poll(self: Pin<&mut Self>, context: &mut task::Context<'_>) -> Poll<Self::Output> {
        let updated = self.get_mut().poll_rounds(context);
        updated.map_ok(|updated| updated.value)
    }
}

impl<F, T, O> fmt::Debug for Update<F, T, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Update")
            .field("bucket", &self.target.bucket)
            .field("key", &self.target.key)
            .field("options", &self.options)
            .finish_non_exhaustive()
    }
}
