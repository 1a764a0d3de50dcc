//! The order in which the backups of a repository were taken.
//!
//! A backup's id is a timestamp, which may come from a wrong clock. So backups are ordered by the
//! rank in their manifests.

use futures_util::{StreamExt, TryStreamExt, stream};

use super::{BackupId, Folder, Manifest, Repository};
use crate::error::Error;

/// The few fields of a manifest needed to order and select backups. Sorts by rank, then id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Summary {
    pub(crate) rank: BackupId,
    pub(crate) id: BackupId,
    /// `None` if the manifest is damaged.
    pub(crate) ended_ms: Option<u64>,
    pub(crate) is_complete: bool,
}

impl Summary {
    pub(crate) fn of(manifest: &Manifest) -> Self {
        Self {
            rank: manifest.rank.unwrap_or(manifest.id),
            id: manifest.id,
            ended_ms: Some(manifest.ended_ms),
            is_complete: manifest.is_complete(),
        }
    }
}

impl Repository {
    /// Returns the names of all backups in the order in which they were taken.
    pub async fn backups(&self) -> Result<Vec<BackupId>, Error> {
        let all = self.history(Folder::Backups, |_| true).await?;
        Ok(all.into_iter().map(|backup| backup.id).collect())
    }

    /// Returns the milliseconds since the latest complete backup began, ignoring backups dated in
    /// the future. Without its encryption key, a backup counts as complete.
    pub async fn newest_age_ms(&self, now_ms: u64) -> Result<Option<u64>, Error> {
        let all = self.manifests(Folder::Backups).await?.into_keys().rev();
        for id in all.filter(|id| id.0 <= now_ms.saturating_add(CLOCKS_DIFFER_MS)) {
            let counts = match self.backup(id).await {
                Ok(backup) => backup.is_complete(),
                Err(error) if error.is_damage() => false,
                Err(Error::Refused(_)) if self.key.is_none() => true,
                Err(error) => return Err(error),
            };
            if counts {
                return Ok(Some(now_ms.saturating_sub(id.0)));
            }
        }
        Ok(None)
    }

    /// Returns the name of the last complete backup that was taken before another backup.
    pub async fn complete_before(&self, later: BackupId) -> Result<Option<BackupId>, Error> {
        let all = self.history(Folder::Backups, |_| true).await?;
        let earlier = all.iter().take_while(|backup| backup.id != later);
        let complete = earlier.filter(|backup| backup.is_complete);
        Ok(complete.last().map(|backup| backup.id))
    }

    /// Returns the latest backup, or the backup that precedes `before`.
    pub async fn newest(&self, before: Option<BackupId>) -> Result<Manifest, Error> {
        let all = self.backups().await?.into_iter();
        match (all.take_while(|&id| Some(id) != before).last(), before) {
            (Some(id), _) => self.backup(id).await,
            (None, None) => Err(self.empty()),
            (None, Some(id)) => Err(Error::Refused(format!(
                "there is no backup before {id}; nothing was done"
            ))),
        }
    }

    /// Returns the last backup that ended by a time, in milliseconds since the Unix epoch.
    pub async fn backup_before(&self, time_ms: u64) -> Result<Manifest, Error> {
        let all = self.history(Folder::Backups, |_| true).await?;
        let oldest = all
            .iter()
            .map(|backup| backup.id)
            .min()
            .ok_or_else(|| self.empty())?;
        let ended = all
            .iter()
            .filter(|backup| backup.ended_ms.unwrap_or(backup.id.0) <= time_ms);
        match ended.map(|backup| backup.id).max() {
            Some(id) => self.backup(id).await,
            None => Err(Error::Refused(format!(
                "no backup had ended by that time; nothing was done: the oldest backup is {oldest}"
            ))),
        }
    }

    /// Summarises the wanted manifests in `folder`, in the order in which their runs began.
    pub(crate) async fn history(
        &self,
        folder: Folder,
        is_wanted: impl Fn(BackupId) -> bool,
    ) -> Result<Vec<Summary>, Error> {
        let names = self.manifests(folder).await?.into_keys();
        let read = async |id| match self.manifest(folder, id).await {
            Ok(manifest) => Ok(Some(Summary::of(&manifest))),
            Err(Error::Missing(_)) => Ok(None),
            Err(Error::Damaged(_)) => Ok(Some(Summary {
                rank: id,
                id,
                ended_ms: None,
                is_complete: false,
            })),
            Err(error) => Err(error),
        };
        let reads = stream::iter(names.filter(|&id| is_wanted(id))).map(read);
        let found: Vec<_> = reads.buffer_unordered(8).try_collect().await?;
        let mut all: Vec<_> = found.into_iter().flatten().collect();
        all.sort_unstable();
        Ok(all)
    }
}

/// How far the clock of a machine may be behind the cluster's.
const CLOCKS_DIFFER_MS: u64 = 15 * 60 * 1_000;
