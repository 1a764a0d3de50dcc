//! Contexts for the rows of a full sync that ends without the clock explaining them.
//!
//! A row comes without a context: the sync brings everything that was overwritten in it, and keeps
//! that out until its end ([`Vnode::sync_will_bring`]). Then mostly the clock has all of it. It has
//! not if no owner can go on with the sync, or if an event is missing below those that came. In
//! these cases all rows that have come are gone through once more. Each gets a context, and the
//! clock gets the events of its versions. A row that is sent to another owner before that gets its
//! context on the way.

use super::progress::Unexplained;
use crate::keys::RowKey;
use crate::messages::KeyedRow;
use crate::storage::{SourceError, Stage, Table, decode_keyed};
use crate::vnode::{Limits, Vnode};
use crdt::dots::DotSet;
use crdt::{Context, Row};

impl Vnode {
    /// Returns a row with the context that it would need without the full sync that is under way.
    pub(crate) fn with_whole_context(&self, key: &RowKey, row: Row) -> Row {
        let progress = self.full_sync.progress.as_ref();
        match progress.and_then(|progress| progress.context_of(key)) {
            Some(context) => with_more_context(row, &context),
            None => row,
        }
    }

    /// Do rows of a full sync still need their contexts?
    pub(crate) fn lacks_contexts(&self) -> bool {
        let progress = self.full_sync.progress.as_ref();
        progress.is_some_and(|progress| progress.unexplained().is_some())
    }

    /// Gives the next rows of a full sync their contexts, if they need any. After the last one the
    /// sync ends. Returns how many rows there were.
    ///
    /// # Errors
    /// When the store cannot be read: the batch is given up.
    pub fn add_contexts(
        &mut self,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        let progress = self.full_sync.progress.as_ref();
        let Some(unexplained) = progress.and_then(|progress| progress.unexplained()) else {
            return Ok(0);
        };
        let Unexplained {
            from,
            to,
            brings,
            context,
        } = unexplained;
        let (start, end) = self.rows.range();
        let (from, to) = (from.max(start), to.unwrap_or(end));
        let step = stage.step(Table::Data, &from, &to, limits.rows_at_once / 4)?;
        let mut shown = DotSet::default();
        let mut rows = Vec::with_capacity(step.entries.len());
        for (key, stored) in step.entries.iter() {
            let keyed = decode_keyed(key, stored)?;
            let versions = keyed.row.versions().keys().copied();
            let brought = versions.filter(|&dot| brings.contains(dot));
            brought.for_each(|dot| shown.insert(dot));
            rows.push(keyed);
        }
        self.add_unlogged(&shown, stage);
        self.note_context();
        for KeyedRow { key, row } in rows {
            let mut row = with_more_context(row, &context);
            row.strip(&self.clock);
            stage.put_row(&key, &row);
        }
        match step.next {
            Some(next) => {
                if let Some(progress) = &mut self.full_sync.progress {
                    progress.add_contexts_from(next);
                }
            }
            None => self.finish_sync(stage),
        }
        Ok(step.entries.len())
    }
}

fn with_more_context(mut row: Row, context: &Context) -> Row {
    let mut whole = row.context().clone();
    whole.join(context);
    row.set_context(whole);
    row
}
