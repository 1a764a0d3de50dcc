//! Read-modify-write of a value, which starts again after a conflict.

mod modify;
mod put;
mod rounds;

use std::fmt;
use std::future::Future;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::task::{self, Poll};

use super::options::write_options;
use super::ttl::Ttl;
use crate::error::Error;
use crate::key_target::KeyTarget;
use rounds::{UpdateRounds, UpdateStage};

pub use modify::{Modify, ModifyBytes, TryModifyBytes};
pub(crate) use rounds::after_conflicts;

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
pub struct Update<M: Modify> {
    rounds: UpdateRounds<M>,
    stage: UpdateStage<M::Kept>,
}

impl<M: Modify> Update<M> {
    pub(crate) fn new(target: KeyTarget, modify: M) -> Self {
        Self {
            rounds: UpdateRounds::new(target, modify),
            stage: UpdateStage::New,
        }
    }

    write_options!(rounds.options, rounds.target);

    /// Lets the new value expire when the old one would have, if at all. A new key gets the
    /// bucket's default. If a deleted or expired key must not be created again, use `try_update`,
    /// and refuse a missing value.
    pub fn keep_ttl(mut self) -> Self {
        self.rounds.options.ttl = Ttl::Keep;
        self
    }

    /// Sets how many replicas must answer each read.
    pub fn r(mut self, r: u8) -> Self {
        self.rounds.r = Some(r);
        self
    }

    fn wait<T>(&mut self, stage: UpdateStage<M::Kept>) -> Poll<T> {
        self.stage = stage;
        Poll::Pending
    }
}

/// No field is pinned: the futures are boxed.
impl<M: Modify> Unpin for Update<M> {}

/// A named type instead of a boxed future, so that it is `Send` whenever the closure is.
impl<M: Modify> Future for Update<M> {
    type Output = Result<M::Output, Error>;

    fn poll(self: Pin<&mut Self>, context: &mut task::Context<'_>) -> Poll<Self::Output> {
        let this = self.get_mut();
        loop {
            let next = match std::mem::replace(&mut this.stage, UpdateStage::Finished) {
                UpdateStage::New => this.rounds.begin(),
                UpdateStage::Pausing(mut pause) => match pause.as_mut().poll(context) {
                    Poll::Ready(()) => ControlFlow::Continue(this.rounds.read()),
                    Poll::Pending => return this.wait(UpdateStage::Pausing(pause)),
                },
                UpdateStage::Reading(mut read) => match read.as_mut().poll(context) {
                    Poll::Ready(read) => this.rounds.handle_read(read),
                    Poll::Pending => return this.wait(UpdateStage::Reading(read)),
                },
                UpdateStage::Writing(mut write, new) => match write.as_mut().poll(context) {
                    Poll::Ready(written) => this.rounds.handle_written(written, new),
                    Poll::Pending => return this.wait(UpdateStage::Writing(write, new)),
                },
                UpdateStage::Rewriting(mut write, first, kept) => {
                    match write.as_mut().poll(context) {
                        // The change was made by the first write, even if the second one failed.
                        Poll::Ready(second) => {
                            let written = second.ok().flatten().unwrap_or(first);
                            ControlFlow::Break(Ok(M::finish(kept, written)))
                        }
                        Poll::Pending => {
                            return this.wait(UpdateStage::Rewriting(write, first, kept));
                        }
                    }
                }
                UpdateStage::ReadingApplied(mut read, kept) => match read.as_mut().poll(context) {
                    Poll::Ready(read) => this.rounds.handle_applied(read, kept),
                    Poll::Pending => return this.wait(UpdateStage::ReadingApplied(read, kept)),
                },
                UpdateStage::Queued(mut turn) => match turn.as_mut().poll(context) {
                    Poll::Ready(turn) => this.rounds.handle_turn(turn),
                    Poll::Pending => return this.wait(UpdateStage::Queued(turn)),
                },
                UpdateStage::Probing(mut write, unwritten, kept) => {
                    match write.as_mut().poll(context) {
                        Poll::Ready(result) => this.rounds.handle_probe(result, unwritten, kept),
                        Poll::Pending => {
                            return this.wait(UpdateStage::Probing(write, unwritten, kept));
                        }
                    }
                }
                UpdateStage::Finished => return Poll::Pending,
            };
            match next {
                ControlFlow::Continue(stage) => this.stage = stage,
                ControlFlow::Break(result) => {
                    this.rounds.end_turn(result.is_ok());
                    return Poll::Ready(result);
                }
            }
        }
    }
}

impl<M: Modify> fmt::Debug for Update<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Update")
            .field("bucket", &self.rounds.target.bucket)
            .field("key", &self.rounds.target.key)
            .field("options", &self.rounds.options)
            .finish_non_exhaustive()
    }
}
