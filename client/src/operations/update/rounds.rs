//! The rounds of an update, as a state machine.
//!
//! ```text
//!   read ──> modify ──> write in place of what was read ──> done
//!     ^                   │
//!     └── random pause <──┘ NotCurrent: another write came first
//! ```
//!
//! An update with an operation id makes its change once, however often it is repeated. But each
//! round and each call may compute another value, and an operation id stands for one change only.
//! Therefore:
//!
//! - All reads and writes of such an update belong to one session. So each write goes to a
//!   coordinator that has seen everything that was read. If this includes the change, the
//!   coordinator has the record of the operation, refuses another value with the same id, and the
//!   update is done.
//! - A replica that is down may have the change of an earlier call. When it is back, there are two
//!   versions with one operation id, and readers see one of them, perhaps the older one, without
//!   writes made in between. To prevent that, the new value is written a second time, in place of
//!   the first and with another id. A write that replaces one of two such versions removes both.

use std::future::{Future, IntoFuture};
use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::Modify;
use super::put::ValuePut;
use crate::answers::{Read, WriteInfo, Written};
use crate::call::Turn;
use crate::clock;
use crate::error::{Error, ErrorKind};
use crate::key_target::{KeyTarget, OperationFuture, SessionState};
use crate::operations::read::Query;
use crate::operations::send::WriteOptions;
use wire::{Contention, Kind, OperationId, Outcome};

/// What an update keeps from one round to the next.
pub(super) struct UpdateRounds<M> {
    pub(super) target: KeyTarget,
    /// All rounds use the operation id in the options. Without one, each round has its own.
    pub(super) options: WriteOptions,
    pub(super) r: Option<u8>,
    modify: M,
    deadline: Duration,
    turn: Option<Turn>,
    contention: Contention,
    /// When the last read began.
    round_began: Duration,
    last_conflict: Option<Error>,
    /// The operation id of the last round.
    operation: Option<OperationId>,
    /// Whether the write of an earlier round may have been applied.
    is_in_doubt: bool,
}

/// What an update is waiting for.
pub(super) enum UpdateStage<K> {
    /// The update has not begun.
    New,
    Pausing(Pin<Box<dyn Future<Output = ()> + Send>>),
    Reading(OperationFuture<Read>),
    Queued(OperationFuture<Turn>),
    /// After a refusal: a write that cannot succeed, but finds out whether the id was applied.
    Probing(OperationFuture<Written>, Written, K),
    Writing(OperationFuture<Written>, NewValue<K>),
    /// The second write of an update with an operation id, and the result of the first.
    Rewriting(OperationFuture<Option<Written>>, Written, K),
    /// A read of the value after an earlier call has made the change.
    ReadingApplied(OperationFuture<Read>, K),
    Finished,
}

pub(super) struct NewValue<K> {
    bytes: Bytes,
    kept: K,
}

/// The next stage, or the result of the update.
pub(super) type NextStage<M> =
    ControlFlow<Result<<M as Modify>::Output, Error>, UpdateStage<<M as Modify>::Kept>>;

impl<M: Modify> UpdateRounds<M> {
    pub(super) fn new(target: KeyTarget, modify: M) -> Self {
        Self {
            options: WriteOptions::new(target.client.profile()),
            target,
            r: None,
            modify,
            deadline: Duration::ZERO,
            turn: None,
            contention: Contention::new(Duration::ZERO),
            round_began: Duration::ZERO,
            last_conflict: None,
            operation: None,
            is_in_doubt: false,
        }
    }

    pub(super) fn begin(&mut self) -> NextStage<M> {
        let default = self.target.client.profile().default_timeout();
        let timeout = self.options.timeout.unwrap_or(default);
        self.contention = Contention::new(timeout);
        ControlFlow::Continue(UpdateStage::Queued(self.target.wait_for_turn(timeout)))
    }

    pub(super) fn end_turn(&mut self, has_succeeded: bool) {
        if let Some(turn) = self.turn.take()
            && has_succeeded
        {
            turn.handle_success();
        }
    }

    pub(super) fn handle_turn(&mut self, turn: Result<Turn, Error>) -> NextStage<M> {
        match turn {
            Ok(turn) => self.deadline = self.turn.insert(turn).deadline,
            Err(error) => return ControlFlow::Break(Err(error)),
        }
        if self.options.operation.is_some() {
            self.begin_session();
        }
        ControlFlow::Continue(self.read())
    }

    fn begin_session(&mut self) {
        let client = &self.target.client;
        self.target
            .session
            .get_or_insert_with(|| SessionState::new(Arc::clone(client)));
    }

    pub(super) fn read(&mut self) -> UpdateStage<M::Kept> {
        self.round_began = self.now();
        UpdateStage::Reading(self.query().into_future())
    }

    fn query(&self) -> Query<Read> {
        Query::whole(&self.target, Kind::Value, Read::new).with_options(self.r, Some(self.left()))
    }

    pub(super) fn handle_read(&mut self, read: Result<Read, Error>) -> NextStage<M> {
        let modified = read.and_then(|read| {
            let unwritten = self.without_write(&read);
            Ok((self.modify.modify(read)?, unwritten))
        });
        let ((bytes, kept), unwritten) = match modified {
            Ok(modified) => modified,
            Err(error) => return ControlFlow::Break(Err(self.report(error))),
        };
        if M::is_refusal(&kept) && self.options.operation.is_none() {
            return ControlFlow::Break(Ok(M::finish(kept, unwritten)));
        }
        let client = &self.target.client;
        let operation = self.options.operation;
        let operation = operation.unwrap_or_else(|| client.next_operation());
        self.operation = Some(operation);
        let KeyTarget { bucket, key, .. } = &self.target;
        let put = self.put(
            bytes.clone(),
            crate::operation_id::of_update(operation, bucket, key),
        );
        let context = unwritten.context().clone();
        ControlFlow::Continue(if M::is_refusal(&kept) {
            // The closure may refuse only because an earlier call has made its change.
            UpdateStage::Probing(put.probe(&context).into_future(), unwritten, kept)
        } else {
            UpdateStage::Writing(Box::pin(put.replace(context)), NewValue { bytes, kept })
        })
    }

    pub(super) fn handle_probe(
        &mut self,
        result: Result<Written, Error>,
        unwritten: Written,
        refusal: M::Kept,
    ) -> NextStage<M> {
        match result {
            Err(error) if error.kind() == ErrorKind::NotCurrent && !self.is_in_doubt => {
                ControlFlow::Break(Ok(M::finish(refusal, unwritten)))
            }
            Err(error) if error.kind() != ErrorKind::BadOperation => {
                ControlFlow::Break(Err(self.report(error)))
            }
            Ok(_) | Err(_) => {
                ControlFlow::Continue(UpdateStage::ReadingApplied(self.read_applied(), refusal))
            }
        }
    }

    fn put(&self, bytes: Bytes, operation: OperationId) -> ValuePut {
        ValuePut {
            target: self.target.clone(),
            bytes,
            options: WriteOptions {
                operation: Some(operation),
                ..self.options.clone()
            },
            deadline: self.deadline,
        }
    }

    pub(super) fn handle_written(
        &mut self,
        result: Result<Written, Error>,
        NewValue { bytes, kept }: NewValue<M::Kept>,
    ) -> NextStage<M> {
        match result {
            Ok(written) if self.options.operation.is_none() || written.is_repeated() => {
                ControlFlow::Break(Ok(M::finish(kept, written)))
            }
            Ok(written) => {
                let put = self.put(bytes, self.target.client.next_operation());
                let write = Box::pin(put.rewrite(self.query()));
                ControlFlow::Continue(UpdateStage::Rewriting(write, written, kept))
            }
            Err(error) => self.handle_write_error(error, kept),
        }
    }

    fn handle_write_error(&mut self, error: Error, kept: M::Kept) -> NextStage<M> {
        let may_be_applied = error.outcome() != Outcome::NotApplied;
        let has_id = self.options.operation.is_some();
        match error.kind() {
            // An earlier call or round has written another value with this id.
            ErrorKind::BadOperation if has_id && !may_be_applied => {
                let read = self.read_applied();
                return ControlFlow::Continue(UpdateStage::ReadingApplied(read, kept));
            }
            ErrorKind::BadOperation if has_id => {}
            ErrorKind::NotCurrent => {}
            _ => return ControlFlow::Break(Err(self.report(error))),
        }
        if may_be_applied {
            // The next round finds out, because it uses the same operation id.
            self.is_in_doubt = true;
            self.options.operation = self.operation;
            self.begin_session();
        }
        self.pause(error)
    }

    /// Reads the value from as many replicas as must have the change.
    fn read_applied(&self) -> OperationFuture<Read> {
        let read = Query::whole(&self.target, Kind::Value, Read::new);
        let mut read = read
            .confirming(self.options.durability)
            .timeout(self.left());
        if let Some(w) = self.options.w {
            read = read.r(w);
        }
        read.into_future()
    }

    /// Pauses before the next round, if there is time for one.
    fn pause(&mut self, error: Error) -> NextStage<M> {
        let round = self.now().saturating_sub(self.round_began);
        let pause = (self.contention).pause(round, self.left(), clock::random_fraction());
        let Some(pause) = pause else {
            return ControlFlow::Break(Err(self.report(error)));
        };
        self.last_conflict = Some(error);
        let at = self.now().saturating_add(pause);
        let clock = self.target.client.clock();
        let pause = async move { clock.sleep_until(at).await };
        ControlFlow::Continue(UpdateStage::Pausing(Box::pin(pause)))
    }

    pub(super) fn handle_applied(
        &mut self,
        read: Result<Read, Error>,
        unused: M::Kept,
    ) -> NextStage<M> {
        let found = read.and_then(|read| {
            let written = self.without_write(&read);
            Ok(M::finish(self.modify.found(read, unused)?, written))
        });
        ControlFlow::Break(found.map_err(|error| self.report(error)))
    }

    /// Returns the result of an update that ends with this read.
    fn without_write(&self, read: &Read) -> Written {
        let KeyTarget { bucket, key, .. } = &self.target;
        let owners = self.target.client.map().owners(bucket, key).len();
        let info = WriteInfo {
            acks: read.answered(),
            stand_ins: 0,
            owners: u8::try_from(owners).unwrap_or(u8::MAX),
            is_repeated: true,
            is_new: Some(false),
            node: read.node(),
            state: None,
            ttl_ms: None,
        };
        Written {
            context: read.context().clone(),
            info,
        }
    }

    /// Returns the error of the whole update, with the operation id to repeat it.
    fn report(&mut self, error: Error) -> Error {
        let last_conflict = self.last_conflict.take();
        // If a timeout ends a round, the last conflict says more about the cause.
        let is_timeout =
            error.kind() == ErrorKind::Timeout && error.outcome() == Outcome::NotApplied;
        let error = last_conflict.filter(|_| is_timeout).unwrap_or(error);
        let operation = self.operation;
        let is_in_doubt = self.is_in_doubt;
        after_conflicts(error, self.contention).with(|details| {
            if is_in_doubt && details.outcome == Outcome::NotApplied {
                details.outcome = Outcome::MaybeApplied;
            }
            if details.outcome != Outcome::NotApplied || details.operation.is_some() {
                details.operation = operation;
            }
        })
    }

    fn now(&self) -> Duration {
        self.target.client.clock().now()
    }

    fn left(&self) -> Duration {
        self.deadline.saturating_sub(self.now())
    }
}

/// Adds the number of lost rounds to the error of a conflict.
pub(crate) fn after_conflicts(error: Error, contention: Contention) -> Error {
    error.with(|details| {
        if details.kind == ErrorKind::NotCurrent {
            let conflicts = contention.conflicts();
            let reason = format!("; other writes came first in {conflicts} rounds");
            details.message.push_str(&reason);
        }
    })
}
