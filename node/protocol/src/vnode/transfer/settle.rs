//! Strips the contexts of rows that no entry of the event log points to.
//!
//! A row is *settled* when its context is empty, because the clock accounts for all its removed
//! versions. A full sync stores some rows with contexts, since the clock gets their events only at
//! the end. Other rows keep dots that lie above a gap in the clock. A pass over all rows settles
//! both kinds. The pass is repeated after a restart, and whenever an event arrives in such a gap.
//!
//! ```text
//!   meta "settling"   the events that the contexts name
//! ```

use crate::base::keys::{Bounds, RowKey, settling_key};
use crate::base::storage::{Source, SourceError, Stage, Table, decode_row};
use crate::vnode::owners::Clocks;
use crdt::Clock;
use crdt::dots::DotSet;
use ring::VnodeId;

/// The pass over all rows.
#[derive(Debug, Default)]
pub(crate) struct SettlePass {
    /// Where the next step begins, empty for the first row; `None` when no pass is under way.
    next: Option<Vec<u8>>,
    /// The events that the contexts name, some of which may still have to be pulled.
    named: Clock,
    /// The gaps in the clock that keep rows unsettled. An event that fills a gap starts another
    /// pass.
    gaps: DotSet,
}

impl SettlePass {
    /// Restarts an unfinished pass from the first row.
    pub(super) fn recover(vnode: VnodeId, source: &dyn Source) -> Result<Self, SourceError> {
        let key = settling_key(vnode);
        let stored = source.get(Table::Meta, &key)?;
        let clock = stored.map(|stored| Clock::decode(&stored)).transpose();
        let clock = clock.map_err(|error| SourceError::corrupt(&key, error))?;
        Ok(Self {
            next: clock.as_ref().map(|_| Vec::new()),
            named: clock.unwrap_or_default(),
            gaps: DotSet::default(),
        })
    }

    /// Schedules a pass from the first row, to run once the `named` events have arrived.
    pub(super) fn begin(&mut self, vnode: VnodeId, named: &DotSet, stage: &mut Stage<'_>) {
        self.named.join(named);
        stage.put(Table::Meta, settling_key(vnode), self.named.encode());
        self.next = Some(Vec::new());
    }

    /// Notes that rows keep `context` because of gaps in the clock, so that a pass runs when a gap
    /// fills.
    pub(crate) fn defer(
        &mut self,
        vnode: VnodeId,
        context: &DotSet,
        clocks: Clocks<'_>,
        stage: &mut Stage<'_>,
    ) {
        let gaps = clocks.gaps_below(context);
        let mut needed = DotSet::default();
        for actor in gaps.actors() {
            needed.insert_range(actor, 1, context.last(actor));
        }
        if !self.named.dots().covers(&needed) {
            self.named.join(&needed);
            stage.put(Table::Meta, settling_key(vnode), self.named.encode());
        }
        self.gaps.join(&gaps);
    }

    /// Returns true if a pass is pending, or an awaited gap has been filled.
    pub(crate) fn is_due(&self, clock: &Clock) -> bool {
        self.next.is_some() || !self.gaps.intersection(clock.dots()).is_empty()
    }

    /// Settles the next `rows` rows of a range, if due. Returns the number of rows read.
    pub(crate) fn step(
        &mut self,
        vnode: VnodeId,
        (start, end): Bounds,
        clocks: Clocks<'_>,
        rows: usize,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        let clock = clocks.seen;
        // Wait for events that can still arrive, or the pass could not strip the contexts.
        if !self.is_due(clock)
            || !clocks.owners.are_covered_by(clock)
            || !clocks.do_gaps_last(self.named.dots())
        {
            return Ok(0);
        }
        let from = self.next.take().unwrap_or_default();
        if from.is_empty() {
            self.gaps = clocks.gaps_below(self.named.dots());
        }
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
        if self.next.is_none() && self.gaps.is_empty() {
            self.named = Clock::default();
            stage.delete(Table::Meta, settling_key(vnode));
        }
        Ok(step.entries.len())
    }
}
