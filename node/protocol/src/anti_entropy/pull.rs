//! Pulling missing events: a vnode asks another owner for the rows that they changed.

use std::time::Duration;

use crate::anti_entropy::bundle::{BundleBuilder, Lacked};
use crate::messages::{Pull, PullKey, Pulled};
use crate::storage::{SourceError, Stage};
use crate::time::Time;
use crate::vnode::{Limits, Vnode};
use crdt::dots::DotSet;
use ring::NodeId;

impl Vnode {
    /// May it lack what another owner has, as far as is known here?
    pub(crate) fn may_pull(&self) -> bool {
        self.is_syncing() || self.owners.have_missing_events()
    }

    /// Returns the pull that is due from a peer: for the events that it has and that have been
    /// missing here for `delay`. A vnode that is catching up does not wait.
    pub fn due_pull(&mut self, now: Time, peer: NodeId, delay: Duration) -> Option<Pull> {
        let want = self.owners.due_from(peer, now, delay, &self.clock)?;
        Some(Pull {
            vnode: self.id,
            incarnation: self.actor.nonce,
            want,
            have: self.clock.clone(),
        })
    }

    /// Handles the end of a pull from a peer, answered or not. `more` says that the peer has more
    /// of what was wanted. What it did not bring otherwise waits for the next comparison.
    pub fn handle_pulled(&mut self, peer: NodeId, more: bool) {
        self.owners.handle_pulled(peer, more, &self.clock);
    }

    /// Returns the rows that the wanted events changed, as many as fit into a message.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn answer_pull(
        &self,
        pull: &Pull,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Pulled, SourceError> {
        let limit = limits.events_per_pull;
        let found = self.log.search(&pull.want, &self.clock, limit, stage)?;
        let others = self.clock.missing_from(&pull.have).difference(&pull.want);
        let mut lacked = self.lacked(others, limits, stage)?;
        if found.is_cut {
            lacked.beyond.join(&pull.want);
        }
        let mut builder = BundleBuilder::new(self, lacked, &pull.have, stage);
        let is_full = builder.add_events(found.events, limits)?;
        Ok(Pulled {
            vnode: self.id,
            incarnation: pull.incarnation,
            bundle: builder.finish(),
            trimmed: found.unlogged,
            more: found.is_cut || is_full,
        })
    }

    /// Returns what the asker lacks of one key. The search is bounded, and the answer says if it
    /// ended early. The next pull brings what it did not reach.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn answer_pull_key(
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
        })
    }

    /// Searches the event log for events that a receiver lacks.
    pub(crate) fn lacked(
        &self,
        dots: DotSet,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Lacked, SourceError> {
        let limit = limits.events_per_pull;
        let found = self.log.search(&dots, &self.clock, limit, stage)?;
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
