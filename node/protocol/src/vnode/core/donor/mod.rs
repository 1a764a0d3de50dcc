//! The sending side of repair: answers pulls, and serves the pages of a full sync.

mod bundle;
mod pages;

use crate::base::messages::{Pull, PullKey, Pulled};
use crate::base::storage::{SourceError, Stage};
use crate::vnode::core::Limits;
use crate::vnode::core::event_log::EventLog;
use crate::vnode::core::rows::Rows;
use crate::vnode::retries::{CutIncrements, Records};
use crate::vnode::transfer::{FullSync, MissingCauses};
use bundle::{BundleBuilder, Lacked};
use crdt::Clock;
use crdt::dots::DotSet;
use ring::VnodeId;

/// A read-only view of a vnode, for answering other owners.
pub(super) struct Donor<'a> {
    pub(super) id: VnodeId,
    pub(super) incarnation: u64,
    pub(super) clock: &'a Clock,
    pub(super) rows: &'a Rows,
    pub(super) log: &'a EventLog,
    pub(super) records: &'a Records,
    pub(super) cut_increments: &'a CutIncrements,
    pub(super) full_sync: &'a FullSync,
    pub(super) missing_causes: &'a MissingCauses,
}

impl Donor<'_> {
    /// Returns the rows that the wanted events changed, as many as fit into a message.
    pub(super) fn answer_pull(
        &self,
        pull: &Pull,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Pulled, SourceError> {
        let limit = limits.events_per_pull;
        let found = self.log.search(&pull.want, self.clock, limit, stage)?;
        // A row travels with all of its missing events, so look up the unrequested events too.
        let others = self.clock.missing_from(&pull.have).difference(&pull.want);
        let mut lacked = self.lacked(others, limits, stage)?;
        if found.is_cut {
            lacked.beyond.join(&pull.want);
        }
        let (wanted, unrelated): (Vec<_>, Vec<_>) = found.events.into_iter().partition(|event| {
            pull.need
                .as_ref()
                .is_none_or(|need| need.contains(&event.row))
        });
        // An atomic batch can bring the row of an unrelated key along, which needs its events too.
        lacked.events.extend(unrelated.iter().cloned());
        let mut builder = BundleBuilder::new(self, lacked, &pull.have, stage);
        let is_full = builder.add_events(wanted, limits)?;
        Ok(Pulled {
            vnode: self.id,
            incarnation: pull.incarnation,
            bundle: builder.finish(),
            trimmed: found.unlogged,
            more: found.is_cut || is_full,
            unrelated: unrelated.iter().map(|event| event.dot).collect(),
        })
    }

    /// Returns the rows and events of a single key that the requester lacks. If the log search or
    /// the message reaches its limit, the answer sets `more`, and the next pull brings the rest.
    pub(super) fn answer_pull_key(
        &self,
        pull: &PullKey,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Pulled, SourceError> {
        let missing = self.clock.missing_from(&pull.have);
        let Lacked { events, beyond } = self.lacked(missing, limits, stage)?;
        let is_cut = !beyond.is_empty();
        let (wanted, events) = events
            .into_iter()
            .partition(|event| event.row.is_of(&pull.prefix));
        let mut builder = BundleBuilder::new(self, Lacked { events, beyond }, &pull.have, stage);
        let is_full = builder.add_events(wanted, limits)?;
        Ok(Pulled {
            vnode: self.id,
            incarnation: pull.incarnation,
            bundle: builder.finish(),
            trimmed: DotSet::default(),
            more: is_cut || is_full,
            unrelated: DotSet::default(),
        })
    }

    /// Searches the event log for events that a receiver lacks.
    fn lacked(
        &self,
        dots: DotSet,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Lacked, SourceError> {
        let limit = limits.events_per_pull;
        let found = self.log.search(&dots, self.clock, limit, stage)?;
        Ok(Lacked {
            events: found.events,
            beyond: if found.is_cut {
                dots
            } else {
                DotSet::default()
            },
        })
    }
}
