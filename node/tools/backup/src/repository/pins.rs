//! Pins keep `prune` from deleting a backup while a restore needs that backup.
//!
//! Only the name of a pin and its time matter. Pins lie in a folder that every backup has used, so
//! in a directory the owner of the repository can list and delete the pins of other users.

use std::collections::BTreeSet;

use super::{BackupId, Folder, Repository};
use crate::error::Error;

/// The pins in a repository.
#[derive(Debug, Default)]
pub(crate) struct Pins {
    /// The backups that a restore may still need.
    pub(crate) backups: BTreeSet<BackupId>,
    /// The names of the pins whose restores can no longer be continued.
    pub(crate) expired: Vec<String>,
}

impl Repository {
    /// Pins a backup for the restore with this hash, or renews the pin.
    pub(crate) async fn pin(&self, backup: BackupId, restore: u128) -> Result<(), Error> {
        self.put(&name_of(backup, restore), &[]).await.map(drop)
    }

    pub(crate) async fn unpin(&self, backup: BackupId, restore: u128) -> Result<(), Error> {
        self.delete(&name_of(backup, restore)).await
    }

    /// Lists the pins. A pin expires when a backup is written more than `keep_ms` after it, so the
    /// clock of this machine does not matter.
    pub(crate) async fn pins(&self, keep_ms: u64) -> Result<Pins, Error> {
        let backups = self.manifests(Folder::Backups).await?;
        let latest_ms = backups.into_values().max().unwrap_or(0);
        let mut pins = Pins::default();
        for (name, object) in self.storage.list(Folder::Running.name()).await? {
            let Some(backup) = backup_of(&name) else {
                continue;
            };
            let written_ms = u64::try_from(object.last_modified.timestamp_millis()).unwrap_or(0);
            if latest_ms.saturating_sub(written_ms) > keep_ms {
                pins.expired.push(name);
            } else {
                pins.backups.insert(backup);
            }
        }
        Ok(pins)
    }
}

fn name_of(backup: BackupId, restore: u128) -> String {
    format!("{PREFIX}{restore:032x}-{backup}")
}

fn backup_of(name: &str) -> Option<BackupId> {
    name.strip_prefix(PREFIX)?.split_once('-')?.1.parse().ok()
}

const PREFIX: &str = "running/restore-";
