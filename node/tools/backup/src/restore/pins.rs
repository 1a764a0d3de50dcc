//! Pins the backups that a restore reads, from its beginning until all its parts have finished.

use super::{Event, Mode, Restore, hash_of};
use crate::repository::BackupId;

impl Restore<'_> {
    /// Pins the backups. A repository that refuses the pin does not keep the data from being
    /// restored.
    pub(super) async fn pin_backups(&self) {
        for backup in self.backups() {
            if let Err(error) = self.repository.pin(backup, self.pin_id()).await {
                (self.observer)(Event::Notice(&format!(
                    "backup {backup} cannot be protected from `backup prune`, so run no prune, and \
                     stop the backup timer, until this restore has finished ({error})"
                )));
            }
        }
    }

    pub(super) async fn unpin_backups(&self) {
        for backup in self.backups() {
            // A pin that stays expires by itself.
            self.repository.unpin(backup, self.pin_id()).await.ok();
        }
    }

    fn backups(&self) -> impl Iterator<Item = BackupId> {
        let other = match &self.options.mode {
            Mode::Undo(other) | Mode::Since(other) => Some(other.id),
            Mode::Empty | Mode::Missing | Mode::Replace { .. } => None,
        };
        [self.backup.id].into_iter().chain(other)
    }

    /// Returns a hash that all parts and repetitions of this restore share.
    fn pin_id(&self) -> u128 {
        let targets = self.targets.iter();
        let targets = Vec::from_iter(targets.map(|it| (&it.name, self.mark(it).source)));
        hash_of(&(self.client.topology().forming(), targets))
    }
}
