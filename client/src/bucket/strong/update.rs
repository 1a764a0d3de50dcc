//! Read-modify-write of a strong key.
//!
//! Each round has an operation id that is derived from the update's id, and the owners remember
//! how each round ended. A repeated update replays those rounds, and so finds the applied one.

use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{self, Poll};
use std::time::Duration;

use bytes::Bytes;

use super::{StrongCall, Versioned, get, get_with_ttl, not_current};
use crate::clock::Deadline;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operation_id::{of_idempotency_key, of_round};
use crate::operations::Updated;
use crate::operations::rounds::{
    self, Closure, Ending, Landed, Subject, ValueAsker, ValueClosure, ValueEnding,
};
use wire::{
    FailureCode, OperationId, Outcome, Precondition, StrongAction, StrongResponse, StrongTtl,
};

/// An update of a strong key, which runs when awaited. If another write comes between its read and
/// its write, the update starts again after a random pause.
///
/// After an error, repeat the update with the error's [operation id](Error::operation) within 15
/// minutes. The change then counts once, and a repeated update returns the current value, whatever
/// its closure does. [`report_repetition`](Self::report_repetition) tells the two cases apart.
///
/// If the key has a time to live, the update must choose [`keep_ttl`](Self::keep_ttl),
/// [`ttl`](Self::ttl) or [`no_ttl`](Self::no_ttl). Otherwise it fails with the code
/// [`VALUE_EXPIRES`](FailureCode::VALUE_EXPIRES).
#[must_use = "an update does nothing until it is awaited"]
pub struct StrongUpdate<F, T = Bytes, O = Versioned<T>> {
    settings: Settings,
    closure: ValueClosure<F, T, O, u64>,
}

#[derive(Clone)]
struct Settings {
    target: KeyTarget,
    operation: Option<OperationId>,
    ttl: Option<StrongTtl>,
    /// Whether the program has said that the new value does not expire.
    may_remove_ttl: bool,
    timeout: Duration,
}

struct StrongRounds {
    settings: Settings,
    closure: ValueAsker,
    id: OperationId,
    /// The number of the next round.
    round: u64,
    /// The version that the last round has left.
    version: u64,
    /// The closure has made a value, but the update would remove the key's time to live.
    would_remove_ttl: bool,
}

/// How the owners have decided one round.
struct Decided {
    is_applied: bool,
    is_repeated: bool,
    version: u64,
}

impl<F, T, O> StrongUpdate<F, T, O> {
    pub(in crate::bucket) fn new(target: KeyTarget, closure: Closure<F, T, O, u64>) -> Self {
        Self {
            settings: Settings {
                target,
                operation: None,
                ttl: None,
                may_remove_ttl: false,
                timeout: LONGEST_UPDATE,
            },
            closure: ValueClosure::new(closure),
        }
    }

    /// Sets the operation id, to repeat the update after an error or a restart.
    pub fn operation_id(mut self, operation: OperationId) -> Self {
        self.settings.operation = Some(operation);
        self
    }

    /// Derives the operation id from a string, such as an order number.
    pub fn idempotency_key(self, name: &str) -> Self {
        let KeyTarget { bucket, key, .. } = &self.settings.target;
        let operation = of_idempotency_key(bucket, key, name);
        self.operation_id(operation)
    }

    /// Lets the new value expire when the old one would have, if at all.
    pub fn keep_ttl(mut self) -> Self {
        self.settings.ttl = Some(StrongTtl::Keep);
        self
    }

    /// Lets the new value expire, as [`StrongCall::ttl`] does.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.settings.ttl = Some(StrongTtl::After(
            u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX),
        ));
        self
    }

    /// Writes a value that does not expire, even if the old one did.
    pub fn no_ttl(mut self) -> Self {
        self.settings.ttl = None;
        self.settings.may_remove_ttl = true;
        self
    }

    /// Sets how long all rounds together may take. The default is one minute.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.settings.timeout = timeout;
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
        let Settings {
            target, operation, ..
        } = &self.settings;
        self.closure.poll(context, target, |closure| {
            let rounds = StrongRounds {
                settings: self.settings.clone(),
                closure,
                id: operation.unwrap_or_else(|| target.client.next_operation()),
                round: 0,
                version: 0,
                would_remove_ttl: false,
            };
            Box::pin(rounds.run())
        })
    }
}

/// No field is pinned: the futures are boxed.
impl<F, T, O> Unpin for StrongUpdate<F, T, O> {}

impl<F, T, O> Future for StrongUpdate<F, T, O> {
    type Output = Result<O, Error>;

    fn poll(self: Pin<&mut Self>, context: &mut task::Context<'_>) -> Poll<Self::Output> {
        let updated = self.get_mut().poll_rounds(context);
        updated.map_ok(|updated| updated.value)
    }
}

impl Subject for StrongRounds {
    type Change = (Bytes, Precondition);
    type Written = u64;
    type Current = (Vec<Bytes>, u64);

    async fn plan(&mut self, deadline: Deadline) -> Result<Option<Self::Change>, Error> {
        let settings = &self.settings;
        let read = get_with_ttl(settings.target.clone(), |_, bytes| Ok(bytes));
        let (old, ttl) = read.timeout(self.patience(deadline)).await?.unzip();
        let version = old.as_ref().map(|old| old.version);
        let old = Vec::from_iter(old.map(|old| old.value));
        let new = self.closure.ask(old).await.flatten();
        let is_ttl_undecided = settings.ttl.is_none() && !settings.may_remove_ttl;
        self.would_remove_ttl = new.is_some() && ttl.flatten().is_some() && is_ttl_undecided;
        let condition = version.map_or(Precondition::Absent, Precondition::Version);
        Ok(new
            .filter(|_| !self.would_remove_ttl)
            .map(|new| (new, condition)))
    }

    async fn write(
        &mut self,
        (bytes, condition): Self::Change,
        deadline: Deadline,
    ) -> Result<Landed<u64>, Error> {
        loop {
            let KeyTarget { bucket, key, .. } = &self.settings.target;
            let id = of_round(self.id, self.round, bucket, key);
            let write = self.settings.write(bytes.clone(), condition).with_id(id);
            let sent = write.timeout(self.patience(deadline)).send().await;
            let (decided, is_only_attempt) = sent.map_err(|error| with_id(error, self.id))?;
            self.round += 1;
            self.version = decided.version;
            return match (decided.is_applied, decided.is_repeated) {
                // This round is over, but a later one of an earlier call may have been applied.
                (false, true) => continue,
                (false, false) => Err(not_current(&self.settings.target, self.version, false)),
                (true, true) if self.settings.operation.is_some() => Ok(Landed {
                    written: None,
                    is_repeated: is_only_attempt.then_some(true),
                }),
                (true, _) => Ok(Landed::now(self.version)),
            };
        }
    }

    async fn was_applied(&mut self, deadline: Deadline) -> Result<bool, Error> {
        if self.settings.operation.is_none() {
            return Ok(false);
        }
        let impossible = (Bytes::new(), Precondition::Version(u64::MAX));
        match self.write(impossible, deadline).await {
            Err(error) if error.kind() == ErrorKind::NotCurrent => Ok(false),
            written => written.map(|_| true),
        }
    }

    async fn read_current(&mut self, deadline: Deadline) -> Result<Self::Current, Error> {
        let read = get(self.settings.target.clone(), |_, bytes| Ok(bytes));
        let current = read.timeout(self.patience(deadline)).await;
        Ok(match current.map_err(|error| with_id(error, self.id))? {
            Some(Versioned { value, version }) => (vec![value], version),
            None => (Vec::new(), self.version),
        })
    }
}

impl StrongRounds {
    async fn run(mut self) -> Result<ValueEnding<u64>, Error> {
        let Settings {
            target, timeout, ..
        } = &self.settings;
        let turn = target.wait_for_turn(Some(*timeout)).await?;
        match rounds::run(&mut self, &turn).await? {
            Updated {
                value: Ending::Refused,
                ..
            } if self.would_remove_ttl => Err(expiring_key(&self.settings.target)),
            ending => Ok(ending),
        }
    }

    /// Returns the timeout of one request.
    fn patience(&self, deadline: Deadline) -> Duration {
        let usual = self.settings.target.client.profile().default_timeout();
        usual.min(deadline.left())
    }
}

impl Settings {
    fn write(&self, bytes: Bytes, condition: Precondition) -> StrongCall<Decided> {
        let mut action = StrongAction::Write {
            value: Some(Vec::from(bytes).into()),
            condition,
            ttl_ms: None,
            extended_ttl: None,
        };
        if let Some(ttl) = self.ttl {
            action.set_ttl(ttl);
        }
        StrongCall::new(
            self.target.clone(),
            Ok(action),
            |_, response| match response {
                StrongResponse::Written {
                    is_applied,
                    version,
                    is_repeated,
                } => Some(Ok(Decided {
                    is_applied,
                    is_repeated,
                    version,
                })),
                _ => None,
            },
        )
    }
}

fn expiring_key(KeyTarget { bucket, key, .. }: &KeyTarget) -> Error {
    let message = format!(
        "key {key} of bucket {bucket} has a time to live, which this update would remove; nothing \
         was written: add `keep_ttl`, `ttl` or `no_ttl`"
    );
    Error::local(ErrorKind::BadRequest, message)
        .with(|details| details.code = Some(FailureCode::VALUE_EXPIRES))
}

/// Replaces the id of a round by the id of its update.
fn with_id(error: Error, id: OperationId) -> Error {
    error.with(|details| {
        details.operation = Some(id);
        // A round with this id may have been applied before it became too old.
        if details.kind == ErrorKind::BadOperation {
            details.outcome = Outcome::MaybeApplied;
        }
    })
}

impl<F, T, O> fmt::Debug for StrongUpdate<F, T, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StrongUpdate")
            .field("key", &self.settings.target.key)
            .finish_non_exhaustive()
    }
}

/// The default timeout of an update with all its rounds, of which a contended key may need dozens.
const LONGEST_UPDATE: Duration = Duration::from_secs(60);
