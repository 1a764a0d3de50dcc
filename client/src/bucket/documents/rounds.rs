//! The deadline and the pauses of an operation that reads a document, writes it, and starts again
//! after a conflict.

use std::time::Duration;

use super::save::Save;
use crate::answers::{ReadAnswer, Written};
use crate::call::Turn;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operations::{Query, WriteOptions, conflict_pause};
use wire::Outcome;

pub(super) struct Rounds<'a> {
    target: &'a KeyTarget,
    options: &'a WriteOptions,
    deadline: Duration,
    turn: Option<Turn>,
    conflicts: u32,
}

impl<'a> Rounds<'a> {
    pub(super) fn new(target: &'a KeyTarget, options: &'a WriteOptions) -> Self {
        let timeout = options
            .timeout
            .unwrap_or_else(|| target.client.profile().default_timeout());
        Self {
            target,
            options,
            deadline: target.client.clock().now().saturating_add(timeout),
            turn: None,
            conflicts: 0,
        }
    }

    /// Waits for this client's other conditional writes of the key, which would only conflict.
    pub(super) async fn take_turn(&mut self) -> Result<(), Error> {
        if self.turn.is_none() {
            let turn = self.target.wait_for_turn(self.time_left()).await?;
            self.deadline = turn.deadline;
            self.turn = Some(turn);
        }
        Ok(())
    }

    pub(super) fn read<T>(
        &self,
        r: Option<u8>,
        finish: fn(ReadAnswer) -> Result<T, Error>,
    ) -> Query<T> {
        Query::of_document(self.target, finish).with_options(r, Some(self.time_left()))
    }

    pub(super) async fn write(&self, save: Save) -> Result<Written, Error> {
        self.write_with(self.options.clone(), save).await
    }

    pub(super) async fn write_with(
        &self,
        options: WriteOptions,
        mut save: Save,
    ) -> Result<Written, Error> {
        save.options = options;
        let written = save.run(Some(self.time_left())).await?;
        self.turn.iter().for_each(Turn::handle_success);
        Ok(written)
    }

    /// Waits for the next round. Returns the error unless it is a conflict that has changed
    /// nothing.
    pub(super) async fn handle_failure(&mut self, error: Error) -> Result<(), Error> {
        let pause = conflict_pause(self.conflicts);
        if error.kind() != ErrorKind::NotCurrent
            || error.outcome() != Outcome::NotApplied
            || pause >= self.time_left()
        {
            return Err(error);
        }
        self.conflicts += 1;
        tokio::time::sleep(pause).await;
        self.take_turn().await
    }

    fn time_left(&self) -> Duration {
        self.deadline
            .saturating_sub(self.target.client.clock().now())
    }
}
