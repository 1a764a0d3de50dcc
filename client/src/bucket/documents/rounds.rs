//! The deadline and the pauses of an operation that reads a document, writes it, and starts again
//! after a conflict.

use std::time::Duration;

use super::change::Change;
use super::save::Save;
use crate::answers::{ReadAnswer, Written};
use crate::call::Turn;
use crate::clock::random_fraction;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operations::{Query, WriteOptions, after_conflicts};
use wire::{Contention, Outcome};

pub(super) struct Rounds<'a> {
    target: &'a KeyTarget,
    options: &'a WriteOptions,
    deadline: Duration,
    turn: Option<Turn>,
    contention: Contention,
    /// When the last read began.
    round_began: Duration,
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
            contention: Contention::new(timeout),
            round_began: Duration::ZERO,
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

    /// Returns whether this client's other writes of the key take turns, and this one does not.
    pub(super) fn would_jump_queue(&self) -> bool {
        self.turn.is_none() && self.target.has_queue()
    }

    pub(super) fn read<T>(
        &mut self,
        r: Option<u8>,
        finish: fn(ReadAnswer) -> Result<T, Error>,
    ) -> Query<T> {
        self.round_began = self.target.client.clock().now();
        Query::of_document(self.target, finish).with_options(r, Some(self.time_left()))
    }

    pub(super) async fn write(&mut self, change: Change) -> Result<Written, Error> {
        self.write_with(self.options.clone(), change).await
    }

    pub(super) async fn write_with(
        &mut self,
        options: WriteOptions,
        change: Change,
    ) -> Result<Written, Error> {
        let mut save = Save::new(self.target.clone(), Ok(change));
        save.options = options;
        let time_left = self.time_left();
        let written = save.run(Some(time_left)).await?;
        self.turn.iter().for_each(Turn::handle_success);
        Ok(written)
    }

    /// Waits for the next round. Returns the error unless it is a conflict that has changed
    /// nothing.
    pub(super) async fn handle_failure(&mut self, error: Error) -> Result<(), Error> {
        if error.kind() != ErrorKind::NotCurrent || error.outcome() != Outcome::NotApplied {
            return Err(error);
        }
        let round = (self.target.client.clock().now()).saturating_sub(self.round_began);
        let pause = self
            .contention
            .pause(round, self.time_left(), random_fraction());
        let pause = pause.ok_or_else(|| after_conflicts(error, self.contention))?;
        tokio::time::sleep(pause).await;
        self.take_turn().await
    }

    fn time_left(&self) -> Duration {
        self.deadline
            .saturating_sub(self.target.client.clock().now())
    }
}
