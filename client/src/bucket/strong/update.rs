//! Read-modify-write of a strong key.
//!
//! Each round has an operation id that is derived from the update's id, and the owners remember
//! how each round ended. A repeated update replays those rounds, and so finds the applied one.

use std::fmt;
use std::ops::ControlFlow;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;

use super::{Decode, StrongCall, Versioned, get, get_with_ttl, not_current};
use crate::clock::random_fraction;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operation_id::{of_idempotency_key, of_round};
use wire::{
    FailureCode, OperationId, Outcome, Precondition, StrongAction, StrongResponse, StrongTtl,
};

/// An update of a strong key with options, which runs when awaited.
///
/// After an error, repeat the update with the error's [operation id](Error::operation) within 15
/// minutes. The change then counts once, and a repeated update returns the current value.
///
/// If the key has a time to live, the update must choose [`keep_ttl`](Self::keep_ttl),
/// [`ttl`](Self::ttl) or [`no_ttl`](Self::no_ttl). Otherwise it fails with the code
/// [`VALUE_EXPIRES`](FailureCode::VALUE_EXPIRES).
#[must_use = "an update does nothing until it is awaited"]
pub struct StrongUpdate<'a, T = Bytes, O = Versioned<T>> {
    rounds: Rounds<T>,
    change: BoxedChange<'a, T, O>,
    finish: fn(Versioned<T>) -> O,
}

type BoxedChange<'a, T, O> = Box<dyn FnMut(Option<T>) -> ControlFlow<O, T> + Send + 'a>;
type Encode<T> = fn(&KeyTarget, &T) -> Result<Bytes, Error>;

/// All of an update but its closure, which the released `update` does not require to be `Send`.
pub(in crate::bucket) struct Rounds<T> {
    target: KeyTarget,
    decode: Decode<T>,
    encode: Encode<T>,
    operation: Option<OperationId>,
    ttl: Option<StrongTtl>,
    /// Whether the program has said that the new value does not expire.
    may_remove_ttl: bool,
    timeout: Duration,
}

/// How the owners have decided one round.
struct Decided {
    is_applied: bool,
    is_repeated: bool,
    version: u64,
}

impl<T, O> StrongUpdate<'_, T, O> {
    /// Sets the operation id, to repeat the update after an error or a restart.
    pub fn operation_id(mut self, operation: OperationId) -> Self {
        self.rounds.operation = Some(operation);
        self
    }

    /// Derives the operation id from a string, such as an order number.
    pub fn idempotency_key(self, name: &str) -> Self {
        let KeyTarget { bucket, key, .. } = &self.rounds.target;
        let operation = of_idempotency_key(bucket, key, name);
        self.operation_id(operation)
    }

    /// Lets the new value expire when the old one would have, if at all.
    pub fn keep_ttl(mut self) -> Self {
        self.rounds.ttl = Some(StrongTtl::Keep);
        self
    }

    /// Lets the new value expire, as [`StrongCall::ttl`] does.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.rounds.ttl = Some(StrongTtl::After(
            u64::try_from(ttl.as_millis()).unwrap_or(u64::MAX),
        ));
        self
    }

    /// Writes a value that does not expire, even if the old one did.
    pub fn no_ttl(mut self) -> Self {
        self.rounds.ttl = None;
        self.rounds.may_remove_ttl = true;
        self
    }

    /// Sets how long all rounds together may take. The default is one minute.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.rounds.timeout = timeout;
        self
    }
}

impl<'a, T: Send + 'static, O: Send + 'a> IntoFuture for StrongUpdate<'a, T, O> {
    type Output = Result<O, Error>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.rounds.run(self.change, self.finish))
    }
}

impl<T: 'static> Rounds<T> {
    pub(in crate::bucket) fn new(target: KeyTarget, decode: Decode<T>, encode: Encode<T>) -> Self {
        Self {
            target,
            decode,
            encode,
            operation: None,
            ttl: None,
            may_remove_ttl: false,
            timeout: LONGEST_UPDATE,
        }
    }

    pub(in crate::bucket) async fn update(
        self,
        mut change: impl FnMut(Option<T>) -> T,
    ) -> Result<Versioned<T>, Error> {
        self.run(|old| ControlFlow::Continue(change(old)), |new| new)
            .await
    }

    pub(in crate::bucket) fn modify<'a>(
        self,
        mut change: impl FnMut(Option<T>) -> T + Send + 'a,
    ) -> StrongUpdate<'a, T> {
        StrongUpdate {
            rounds: self,
            change: Box::new(move |old| ControlFlow::Continue(change(old))),
            finish: |new| new,
        }
    }

    pub(in crate::bucket) fn try_update<'a, E>(
        self,
        mut change: impl FnMut(Option<T>) -> Result<T, E> + Send + 'a,
    ) -> StrongUpdate<'a, T, Result<Versioned<T>, E>> {
        let change = move |old| {
            change(old).map_or_else(
                |refusal| ControlFlow::Break(Err(refusal)),
                ControlFlow::Continue,
            )
        };
        StrongUpdate {
            rounds: self,
            change: Box::new(change),
            finish: Ok,
        }
    }

    async fn run<O>(
        self,
        mut change: impl FnMut(Option<T>) -> ControlFlow<O, T>,
        finish: fn(Versioned<T>) -> O,
    ) -> Result<O, Error> {
        let client = &self.target.client;
        let clock = client.clock();
        let id = self.operation.unwrap_or_else(|| client.next_operation());
        let patience = self.timeout.min(client.profile().default_timeout());
        let turn = self.target.wait_for_turn(self.timeout).await?;
        let left = || patience.min(turn.deadline.saturating_sub(clock.now()));
        let read = || get(self.target.clone(), self.decode).timeout(left());
        let mut round = 0;
        loop {
            let began = clock.now();
            let old = get_with_ttl(self.target.clone(), self.decode).timeout(left());
            let (old, ttl) = old.await?.unzip();
            let condition = old.as_ref().map_or(Precondition::Absent, |old| {
                Precondition::Version(old.version)
            });
            let changed = match change(old.map(|old| old.value)) {
                ControlFlow::Continue(_) if ttl.flatten().is_some() && self.is_ttl_undecided() => {
                    ControlFlow::Break(Err(expiring_key(&self.target)))
                }
                changed => changed.map_break(Ok),
            };
            let (new, bytes, condition) = match changed {
                ControlFlow::Continue(value) => {
                    let bytes = (self.encode)(&self.target, &value)?;
                    (Ok(value), bytes, condition)
                }
                ControlFlow::Break(refusal) if self.operation.is_none() => return refusal,
                // The closure may refuse only because an earlier call has made its change. A write
                // that cannot succeed finds out.
                ControlFlow::Break(refusal) => {
                    (Err(refusal), Bytes::new(), Precondition::Version(u64::MAX))
                }
            };
            let write = self.write(bytes, condition).with_id(of_round(
                id,
                round,
                &self.target.bucket,
                &self.target.key,
            ));
            let Decided {
                is_applied,
                is_repeated,
                version,
            } = write
                .timeout(left())
                .await
                .map_err(|error| with_id(error, id))?;
            turn.handle_success();
            match new {
                new if is_applied && is_repeated && self.operation.is_some() => {
                    let current = read().await.map_err(|error| {
                        with_id(
                            error.with(|details| details.outcome = Outcome::MaybeApplied),
                            id,
                        )
                    })?;
                    let value = current.or_else(|| {
                        Some(Versioned {
                            value: new.ok()?,
                            version,
                        })
                    });
                    return value.map(finish).ok_or_else(Error::applied_and_deleted);
                }
                Ok(value) if is_applied => return Ok(finish(Versioned { value, version })),
                Err(refusal) if !is_repeated => return refusal,
                Ok(_) | Err(_) => round += 1,
            }
            if !is_repeated {
                // Rivals collide for as long as a round takes, so the pause is measured in rounds.
                let longest = clock
                    .now()
                    .saturating_sub(began)
                    .saturating_mul(1 << round.min(5));
                let pause = longest.min(LONGEST_PAUSE).mul_f64(random_fraction());
                if pause >= left() {
                    return Err(not_current(&self.target, version, false));
                }
                tokio::time::sleep(pause).await;
            }
        }
    }

    fn is_ttl_undecided(&self) -> bool {
        self.ttl.is_none() && !self.may_remove_ttl
    }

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
         was written: add `keep_ttl`, `ttl` or `no_ttl`, which `modify` and `try_update` take"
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

impl<T, O> fmt::Debug for StrongUpdate<'_, T, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StrongUpdate")
            .field("key", &self.rounds.target.key)
            .finish_non_exhaustive()
    }
}

/// The default timeout of an update with all its retries. It leaves room for dozens of rounds at
/// `LONGEST_PAUSE`, which a contended key may need.
const LONGEST_UPDATE: Duration = Duration::from_secs(60);
/// Caps the exponential back-off, so that a writer that has lost often still gets its turns.
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
