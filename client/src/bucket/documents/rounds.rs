//! The reads and writes of an operation that reads a document, changes it, and starts again after a
//! conflict.

use super::change::Change;
use super::save::Save;
use crate::answers::{Batched, Found, MapState, ReadAnswer};
use crate::clock::Deadline;
use crate::context::Context;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operations::rounds::{Landed, Step, Subject};
use crate::operations::{Query, WriteOptions};
use wire::no_change;

/// Makes the change of one round.
pub(super) trait Author: Send {
    /// Returns the change of the key that was read, and perhaps those of others with its partition
    /// key. `None` if nothing is to be written.
    fn change(
        &mut self,
        target: &KeyTarget,
        stored: Found<MapState>,
        deadline: Deadline,
    ) -> impl Step<Option<Vec<Change>>>;
}

pub(super) struct DocumentRounds<A> {
    target: KeyTarget,
    options: WriteOptions,
    r: Option<u8>,
    pub(super) author: A,
    /// The context of the last read. A node that gets it has the records of all that was read.
    context: Option<Context>,
}

impl<A> DocumentRounds<A> {
    pub(super) fn new(target: KeyTarget, options: WriteOptions, r: Option<u8>, author: A) -> Self {
        Self {
            target,
            options,
            r,
            author,
            context: None,
        }
    }

    fn send(&self, changes: Vec<Change>, deadline: Deadline) -> impl Step<Batched> + use<A> {
        let save = Save::of_batch(self.target.clone(), Ok(changes), self.options.clone());
        save.run_batch(Some(deadline.left()))
    }
}

impl<A: Author> Subject for DocumentRounds<A> {
    type Change = Vec<Change>;
    type Written = Batched;
    type Current = Found<MapState>;

    async fn plan(&mut self, deadline: Deadline) -> Result<Option<Vec<Change>>, Error> {
        let read = Query::of_document(&self.target, ReadAnswer::map);
        let stored = read.with_options(self.r, Some(deadline.left())).await?;
        self.context = (self.options.operation).map(|_| stored.context().clone());
        self.author.change(&self.target, stored, deadline).await
    }

    async fn write(
        &mut self,
        mut changes: Vec<Change>,
        deadline: Deadline,
    ) -> Result<Landed<Batched>, Error> {
        let is_named = self.options.operation.is_some();
        if let Some(change) = changes.first_mut().filter(|_| is_named) {
            // No other call has these edits, so a node that recognises them has met this call.
            change
                .edits
                .push(no_change(&fastrand::u64(..).to_be_bytes()));
        }
        match self.send(changes, deadline).await {
            Ok(written) => Ok(Landed::now(written)),
            Err(error) if is_named && error.is_id_used() => Ok(Landed::EARLIER),
            Err(error) => Err(error),
        }
    }

    async fn was_applied(&mut self, deadline: Deadline) -> Result<bool, Error> {
        let Some(context) = &self.context else {
            return Ok(false);
        };
        let probe = Change::impossible(&self.target.key, context);
        match self.send(vec![probe], deadline).await {
            Err(error) if error.kind() == ErrorKind::NotCurrent => Ok(false),
            // A resent probe would not save anything.
            Err(error) if !error.is_id_used() => Err(error.without_attachment()),
            Ok(_) | Err(_) => Ok(true),
        }
    }

    async fn read_current(&mut self, deadline: Deadline) -> Result<Found<MapState>, Error> {
        // As many replicas must have the change as after a write.
        let read = Query::of_document(&self.target, ReadAnswer::map);
        let read = read.with_options(self.options.w, Some(deadline.left()));
        let (read, named) = (
            read.confirming(self.options.durability),
            self.options.operation,
        );
        (read.await).map_err(|error| error.with(|details| details.operation = named))
    }
}
