//! The bug `ShareCollectedEarly`: a vnode removes a share as soon as it sees it reset, without
//! asking whose share it is and whether the others have seen the reset.

use crate::counters::garbage_collection::{removal_of, reset_share};
use crate::messages::Change;
use crate::storage::{SourceError, Stage};
use crate::vnode::event_log::LogEntry;
use crate::vnode::{Limits, Vnode};
use crdt::Hlc;

impl Vnode {
    /// Removes the reset shares of all events in the event log.
    pub(crate) fn collect_early(
        &mut self,
        hlc: Hlc,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        let logged = self.clock.missing_from(self.log.unlogged());
        let mut removals = Vec::new();
        for LogEntry { event, .. } in self.log.entries(&logged, limits.events_per_trim, stage)? {
            if let Some(row) = reset_share(&event, stage)? {
                let delta = removal_of(&row, self.next_dot());
                removals.push(self.own_change(hlc, &event.row, delta, stage)?);
            }
        }
        Ok(removals)
    }
}
