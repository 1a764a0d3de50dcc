//! Decides when a vnode writes an archive of old actors, and when the clocks start to use that
//! archive ([`crate::archives`]).

use std::sync::Arc;

use crate::base::archives::{Archives, new_row};
use crate::base::messages::Change;
use crate::base::storage::{SourceError, Stage};
use crate::mutants::mutant;
use crate::vnode::core::{Limits, Vnode};
use crdt::dots::Archive;
use crdt::{Actor, Context, Hlc, Row, Version};

impl Vnode {
    /// The clock archives that this vnode stores.
    pub fn archives(&self) -> &Arc<Archives> {
        &self.state.rows.archives
    }

    /// Returns true if the archives have changed since the last [`Vnode::take_archives`].
    pub(crate) fn has_new_archives(&self) -> bool {
        self.state.rows.are_archives_new
    }

    /// Returns the archives if they have changed since the last call.
    pub(crate) fn take_archives(&mut self) -> Option<Arc<Archives>> {
        std::mem::take(&mut self.state.rows.are_archives_new).then(|| Arc::clone(self.archives()))
    }

    /// Switches to the largest archive that every owner has, and writes a new archive when due.
    /// Returns the event of that write.
    pub(crate) fn update_archives(
        &mut self,
        hlc: Hlc,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<Option<Change>, SourceError> {
        let is_held = |dot| {
            self.state.log.unlogged().contains(dot) || self.state.owners.is_durable_everywhere(dot)
        };
        self.use_archive(self.archives().successor(&self.state.clock, is_held));
        if !self.is_archive_due(limits) {
            return Ok(None);
        }
        let (key, body) = new_row(
            self.state.id,
            self.state.rows.bits(),
            &self.state.clock.dots().bases(),
        );
        let delta = Row::write(
            self.state.next_dot(),
            Version::new(hlc, None, body),
            Context::default(),
        );
        self.state.own_change(hlc, &key, delta, stage).map(Some)
    }

    /// Switches to `successor`, if any, and lets all clocks share the archive in use. The
    /// checkpoint and the peers' clocks may not cover the archive at first, so each call tries
    /// again.
    pub(super) fn use_archive(&mut self, successor: Option<Arc<Archive>>) {
        if let Some(archive) = successor {
            Arc::make_mut(&mut self.state.rows.archives).set_used(archive);
            self.state.rows.are_archives_new = true;
        }
        if let Some(archive) = self.state.rows.archives.used() {
            mutant!(ArchiveUsedUncovered => {
                self.state.clock.join(&crate::base::archives::dots_of(archive));
            });
            self.state.clock.share(archive);
            self.state.log.share(archive);
            self.state.owners.share(archive);
        }
    }

    /// Returns true if the clock has enough unarchived actors, and no newer archive is still
    /// spreading to the other owners.
    fn is_archive_due(&self, limits: &Limits) -> bool {
        let used = self.archives().used();
        let is_new = |actor: &Actor| used.is_none_or(|used| !used.has_actor(*actor));
        let rest = self.state.clock.dots().bases().without_archive();
        rest.actors().filter(is_new).count() >= limits.actors_per_archive
            && self.may_be_compared()
            && self
                .archives()
                .successor(&self.state.clock, |_| true)
                .is_none()
    }
}
