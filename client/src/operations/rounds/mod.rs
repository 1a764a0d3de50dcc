//! The loop of every read-modify-write: of values, strong keys and documents.
//!
//! ```text
//!   read ──> closure ──> write, if the key is as it was read ──> done
//!     ^                    │
//!     └── random pause <───┘ NotCurrent: another write came first
//! ```
//!
//! Only a write that was certainly not applied is followed by another round. Any doubt ends the
//! call, and the program settles the doubt by repeating the operation under its id.

mod asker;
mod value_closure;

use std::ops::ControlFlow;
use std::time::Duration;

use crate::call::Turn;
use crate::clock::{Deadline, random_fraction};
use crate::error::{Error, ErrorKind};
use wire::{Contention, Outcome};

pub(crate) use asker::{Asker, Running};
pub(crate) use value_closure::{Changed, Closure, ValueAsker, ValueClosure, ValueEnding};

/// The result of an update or an edit, and whether an earlier call has made its change.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Updated<T> {
    /// The result of the call. After a repetition it has the current value.
    pub value: T,
    /// Whether another call with the same idempotency key or operation id was applied. This call
    /// has then changed nothing, even if its closure wanted another change.
    ///
    /// For a document, this is always known. For a value or a strong key, it is `None` if an answer
    /// was lost, and the client's own retry has found the change made.
    pub is_repeated: Option<bool>,
}

/// A key that is read, changed and written.
pub(crate) trait Subject: Send {
    type Change: Send;
    type Written: Send;
    type Current: Send;

    /// Reads the key, and returns the program's change. `None` if the program refuses.
    fn plan(&mut self, deadline: Deadline) -> impl Step<Option<Self::Change>>;

    /// Fails with `NotCurrent` if the key is no longer as [`plan`](Self::plan) has read it.
    fn write(
        &mut self,
        change: Self::Change,
        deadline: Deadline,
    ) -> impl Step<Landed<Self::Written>>;

    /// Finds out whether the operation was applied, by a write that cannot succeed. One that the
    /// program has not named never was.
    fn was_applied(&mut self, deadline: Deadline) -> impl Step<bool>;

    /// Reads the key after an earlier call has made the change.
    fn read_current(&mut self, deadline: Deadline) -> impl Step<Self::Current>;
}

pub(crate) trait Step<T>: Future<Output = Result<T, Error>> + Send {}

impl<T, F: Future<Output = Result<T, Error>> + Send> Step<T> for F {}

/// The value that a closure has made in its last run, or the call's output after a refusal.
pub(crate) type LastRun<T, O> = Option<Result<ControlFlow<O, T>, Error>>;

/// A write that is applied, by this call or by an earlier one.
pub(crate) struct Landed<W> {
    /// `None` if the applied change may be another one than this call's.
    pub(crate) written: Option<W>,
    pub(crate) is_repeated: Option<bool>,
}

#[derive(Clone)]
pub(crate) enum Ending<W, C> {
    Refused,
    Applied(W),
    /// An earlier call may have made the change, and the key now has this content.
    Repeated(C),
}

impl<W> Landed<W> {
    pub(crate) const EARLIER: Self = Self {
        written: None,
        is_repeated: Some(true),
    };

    pub(crate) fn now(written: W) -> Self {
        Self {
            written: Some(written),
            is_repeated: Some(false),
        }
    }
}

impl<T> Updated<T> {
    fn first(value: T) -> Self {
        let is_repeated = Some(false);
        Self { value, is_repeated }
    }

    /// Replaces the value by the result of `finish`.
    pub(crate) fn finished<U>(
        self,
        finish: impl FnOnce(T) -> Result<U, Error>,
    ) -> Result<Updated<U>, Error> {
        let (value, is_repeated) = (finish(self.value)?, self.is_repeated);
        Ok(Updated { value, is_repeated })
    }
}

type Ended<S> = Updated<Ending<<S as Subject>::Written, <S as Subject>::Current>>;

/// Runs rounds until one succeeds, or until the deadline of the turn.
pub(crate) async fn run<S: Subject>(subject: &mut S, turn: &Turn) -> Result<Ended<S>, Error> {
    let deadline = turn.deadline();
    let mut contention = Contention::new(turn.timeout());
    let mut last_conflict = None;
    loop {
        let left_before = deadline.left();
        let error = match round(subject, deadline).await {
            Ok(ending) => {
                turn.handle_success();
                return Ok(ending);
            }
            Err(error) => error,
        };
        match (error.kind(), error.outcome()) {
            (ErrorKind::NotCurrent, Outcome::NotApplied) => {}
            // The last conflict says more about the cause.
            (ErrorKind::Timeout, Outcome::NotApplied) => {
                return Err(last_conflict.unwrap_or(error));
            }
            _ => return Err(error),
        }
        let left = deadline.left();
        let took: Duration = left_before.saturating_sub(left);
        let pause = contention.pause(took, left, random_fraction());
        let reason = format!(
            "; other writes came first in {} rounds",
            contention.conflicts()
        );
        let error = error.with(|details| details.message.push_str(&reason));
        match pause {
            Some(pause) => tokio::time::sleep(pause).await,
            None => return Err(error),
        }
        last_conflict = Some(error);
    }
}

async fn round<S: Subject>(subject: &mut S, deadline: Deadline) -> Result<Ended<S>, Error> {
    let Landed {
        written,
        is_repeated,
    } = match subject.plan(deadline).await? {
        Some(change) => subject.write(change, deadline).await?,
        // The closure may refuse only because an earlier call has made its change.
        None if subject.was_applied(deadline).await? => Landed::EARLIER,
        None => return Ok(Updated::first(Ending::Refused)),
    };
    let applied = |error: Error| error.with(|details| details.outcome = Outcome::MaybeApplied);
    let value = match written {
        Some(written) => Ending::Applied(written),
        None => Ending::Repeated(subject.read_current(deadline).await.map_err(applied)?),
    };
    Ok(Updated { value, is_repeated })
}
