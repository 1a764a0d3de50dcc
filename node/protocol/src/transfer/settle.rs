//! Settling rows after a full sync.
//!
//! A row is *settled* when its context is empty: the clock explains everything that was removed
//! from it. In a full sync some rows are stored with contexts, since the clock gets their events
//! only at the end. No entry of the event log marks these rows, so a pass goes through all rows.
//! After a restart it begins again.
//!
//! ```text
//!   meta "settling"   the events that the contexts name
//! ```

use crate::keys::{Bounds, RowKey, settling_key};
use crate::storage::{Source, SourceError, Stage, Table, decode_row};
use crdt::Clock;
use ring::VnodeId;

/// The pass over all rows after a full sync.
#[derive(Debug, Default)]
pub(crate) struct SettlePass {
    /// Where the next step begins, empty for the first row; `None` when no pass is under way.
    next: Option<Vec<u8>>,
    /// The contexts name these events. Some of them may still have to be pulled.
    named: Clock,
}

impl SettlePass {
    /// Reads whether the pass of a vnode was under way when its process ended.
    pub(super) fn recover(vnode: VnodeId, source: &dyn Source) -> Result<Self, SourceError> {
        let key = settling_key(vnode);
        let stored = source.get(Table::Meta, &key)?;
        let clock = stored.map(|stored| Clock::decode(&stored)).transpose();
        let clock = clock.map_err(|error| SourceError::corrupt(&key, error))?;
        Ok(Self {
            next: clock.as_ref().map(|_| Vec::new()),
            named: clock.unwrap_or_default(),
        })
    }

    /// Begins a pass, from the first row, as soon as the clock of the vnode has these events.
    pub(super) fn begin(&mut self, vnode: VnodeId, named: Clock, stage: &mut Stage<'_>) {
        stage.put(Table::Meta, settling_key(vnode), named.encode());
        self.next = Some(Vec::new());
        self.named = named;
    }

    /// Is a pass under way, or waiting for those events?
    pub(super) fn is_due(&self) -> bool {
        self.next.is_some()
    }

    /// Returns the events that the contexts name.
    pub(crate) fn named(&self) -> &Clock {
        &self.named
    }

    /// Settles the next `rows` of a range. Returns how many it has read.
    pub(crate) fn step(
        &mut self,
        vnode: VnodeId,
        (start, end): Bounds,
        clock: &Clock,
        rows: usize,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        let Some(from) = self.next.take() else {
            return Ok(0);
        };
        let step = stage.step(Table::Data, &from.max(start), &end, rows)?;
        for (key, stored) in step.entries.iter() {
            let mut row = decode_row(key, stored)?;
            if !row.context().is_empty() {
                let key = RowKey::decode(key).map_err(|error| SourceError::corrupt(key, error))?;
                row.strip(clock);
                stage.put_row(&key, &row);
            }
        }
        self.next = step.next;
        if self.next.is_none() {
            stage.delete(Table::Meta, settling_key(vnode));
        }
        Ok(step.entries.len())
    }
}
