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
    pub is_repeated: bool,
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

    /// Finds out whether the operation was applied, by a write that cannot succeed.
    fn was_applied(&mut self, deadline: Deadline) -> impl Step<bool>;

    /// Reads the key after an earlier call has made the change.
    fn read_current(&mut self, deadline: Deadline) -> impl Step<Self::Current>;
}

pub(crate) trait Step<T>: Future<Output = Result<T, Error>> + Send {}

impl<T, F: Future<Output = Result<T, Error>> + Send> Step<T> for F {}

/// The value that a closure has made in its last run, or the call's output after a refusal.
pub(crate) type LastRun<T, O> = Option<Result<ControlFlow<O, T>, Error>>;

/// Which call has applied a write.
pub(crate) enum Landed<W> {
    Now(W),
    Earlier,
    /// An earlier call, or an attempt of this call whose answer was lost.
    Unsure(W),
}

pub(crate) enum Ending<W, C> {
    Refused,
    Applied(W),
    /// An earlier call has made the change, and the key now has this content.
    Repeated(C),
}

/// Whether the program has named an operation, so that another call may have applied it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Identity {
    Unnamed,
    Named,
    /// The program also wants to know whether this call is a repetition.
    Reported,
}

impl Identity {
    pub(crate) fn of(is_named: bool, is_reported: bool) -> Self {
        match (is_named, is_reported) {
            (false, _) => Self::Unnamed,
            (true, false) => Self::Named,
            (true, true) => Self::Reported,
        }
    }
}

/// Runs rounds until one succeeds, or until the deadline of the turn.
pub(crate) async fn run<S: Subject>(
    subject: &mut S,
    turn: &Turn,
    identity: Identity,
) -> Result<Ending<S::Written, S::Current>, Error> {
    let deadline = turn.deadline();
    let mut contention = Contention::new(turn.timeout());
    let mut last_conflict = None;
    loop {
        let left_before = deadline.left();
        let error = match round(subject, identity, contention.conflicts() == 0, deadline).await {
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

async fn round<S: Subject>(
    subject: &mut S,
    identity: Identity,
    is_first: bool,
    deadline: Deadline,
) -> Result<Ending<S::Written, S::Current>, Error> {
    let change = subject.plan(deadline).await?;
    let must_ask = match identity {
        Identity::Unnamed => false,
        // The closure may refuse only because an earlier call has made its change.
        Identity::Named => change.is_none(),
        // After its own write, a call could not tell an earlier call from its own lost attempt.
        Identity::Reported => change.is_none() || is_first,
    };
    if !(must_ask && subject.was_applied(deadline).await?) {
        let Some(change) = change else {
            return Ok(Ending::Refused);
        };
        match subject.write(change, deadline).await? {
            Landed::Now(written) => return Ok(Ending::Applied(written)),
            Landed::Unsure(written) if identity != Identity::Named => {
                return Ok(Ending::Applied(written));
            }
            Landed::Unsure(_) | Landed::Earlier => {}
        }
    }
    let current = subject.read_current(deadline).await;
    let applied = |error: Error| error.with(|details| details.outcome = Outcome::MaybeApplied);
    current.map(Ending::Repeated).map_err(applied)
}
