//! Settling the rows that no entry of the event log marks.
//!
//! A row is *settled* when its context is empty: the clock explains everything that was removed
//! from it. In a full sync some rows are stored with contexts, since the clock gets their events
//! only at the end. Others keep a context because it lies above a gap in the clock. A pass goes
//! through all rows to settle them. It is repeated after a restart, and whenever an event arrives
//! in such a gap.
//!
//! ```text
//!   meta "settling"   the events that the contexts name
//! ```

use crate::base::keys::{Bounds, RowKey, settling_key};
use crate::base::storage::{Source, SourceError, Stage, Table, decode_row};
use crate::partition::owners::Clocks;
use crdt::Clock;
use crdt::dots::DotSet;
use ring::VnodeId;

/// The pass over all rows.
#[derive(Debug, Default)]
pub(crate) struct SettlePass {
    /// Where the next step begins, empty for the first row; `None` when no pass is under way.
    next: Option<Vec<u8>>,
    /// The contexts name these events. Some of them may still have to be pulled.
    named: Clock,
    /// The missing events that rows wait for which the pass does not have ahead of it.
    gaps: DotSet,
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
            gaps: DotSet::default(),
        })
    }

    /// Begins a pass, from the first row, as soon as the clock of the vnode has these events.
    pub(super) fn begin(&mut self, vnode: VnodeId, named: &DotSet, stage: &mut Stage<'_>) {
        self.named.join(named);
        stage.put(Table::Meta, settling_key(vnode), self.named.encode());
        self.next = Some(Vec::new());
    }

    /// Notes that rows keep the dots of `context`, which the bases do not explain yet.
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

    /// Is a pass under way, or about to begin?
    pub(crate) fn is_due(&self, clock: &Clock) -> bool {
        self.next.is_some() || self.gaps.iter().any(|gap| clock.contains(gap))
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
        // While events are on their way, the clock does not explain the contexts yet.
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
