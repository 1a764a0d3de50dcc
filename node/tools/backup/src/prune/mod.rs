//! Applies the retention policy: deletes old backups and unreferenced objects.
//!
//! Pruning takes no lock. A run writes its manifest to `running/` before relying on an object, and
//! deletes that manifest only after publishing to `backups/`. So reading `running/` first and
//! `backups/` second finds every object in use. The exception is a run that a later backup has
//! overtaken, but such a run never becomes a backup.
//!
//! No decision depends on the clock of this machine.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use futures_util::{StreamExt, TryStreamExt, stream};

use crate::clock::WEEK_MS;
use crate::error::Error;
use crate::repository::{BackupId, Folder, Inventory, Repository, Summary, run_of};
use crate::restore::CONTINUABLE_MS;
use crate::verify::verify;
use ring::mutant;

/// Which backups to keep. The counts apply once to all backups and once to the complete ones, so
/// an incomplete backup never displaces a complete one. The newest of both are always kept.
#[derive(Debug, Clone, Copy, Default)]
pub struct Retention {
    /// The number of most recent backups to keep.
    pub last: usize,
    /// The number of days (UTC) whose last backup is kept. Days without a backup do not count.
    pub daily: usize,
    /// Whether to waive the week of protection for a backup whose successor has less than half its
    /// size.
    pub accepts_shrinkage: bool,
}

/// The result of a prune or a dry run.
#[derive(Debug)]
pub struct Pruned {
    /// The backups that were deleted.
    pub deleted: Vec<BackupId>,
    /// The backups that were kept.
    pub kept: BTreeSet<BackupId>,
    /// The complete backups kept only because incomplete ones do not count.
    pub complete: Vec<BackupId>,
    /// The backups kept only because a restore has pinned them, or because a kept backup was taken
    /// while they were being restored.
    pub restored: Vec<BackupId>,
    /// The backups kept only because their successor has less than half their size.
    pub larger: Vec<BackupId>,
    /// The bytes of the objects that were deleted.
    pub bytes: u64,
}

impl Retention {
    fn choose(self, all: &[BackupId]) -> BTreeSet<BackupId> {
        let days = all.chunk_by(|a, b| a.0 / DAY_MS == b.0 / DAY_MS);
        let daily = days.rev().take(self.daily).filter_map(<[_]>::last);
        all.iter()
            .rev()
            .take(self.last.max(1))
            .chain(daily)
            .copied()
            .collect()
    }
}

/// Deletes the backups that `retention` does not keep. Safe to interrupt at any time.
pub async fn prune(
    repository: &Repository,
    retention: Retention,
    is_dry_run: bool,
) -> Result<Pruned, Error> {
    let history = repository.history(Folder::Backups, |_| true).await?;
    let newest = *history.last().ok_or_else(|| repository.empty())?;
    let mut deleted: Vec<_> = history.iter().map(|backup| backup.id).collect();
    let mut kept = retention.choose(&deleted);
    let complete = history.iter().filter(|backup| backup.is_complete);
    let complete = Vec::from_iter(complete.map(|backup| backup.id));
    let last_complete = complete.last().copied();
    let complete = retention.choose(&complete).into_iter();
    let complete = complete.filter(|&id| kept.insert(id)).collect();
    let manifest = repository.backup(newest.id).await?;
    let larger = manifest
        .larger_backups()
        .filter(|_| !retention.accepts_shrinkage);
    let larger = larger
        .filter(|id| deleted.contains(id) && kept.insert(*id))
        .collect();
    let pinned = repository.pins(CONTINUABLE_MS).await?.backups.into_iter();
    let mut restored = Vec::from_iter(pinned.filter(|id| deleted.contains(id) && kept.insert(*id)));
    // A restored backup is older than the backup that names it, and may itself name others.
    for backup in history.iter().rev().filter(|backup| !backup.is_complete) {
        if kept.contains(&backup.id) {
            let named = repository.backup(backup.id).await?.restored_backups();
            let named = named.into_iter();
            restored.extend(named.filter(|id| deleted.contains(id) && kept.insert(*id)));
        }
    }
    deleted.retain(|id| !kept.contains(id));
    // Only objects in this listing can be deleted, so objects written later are safe.
    let mut unused = repository.inventory().await?;
    for &id in &kept {
        unused.remove(&repository.backup(id).await?);
    }
    // Verify before deleting: if these backups are damaged, the older backups may be the only good
    // copies.
    for id in BTreeSet::from_iter([newest.id].into_iter().chain(last_complete)) {
        if let Some(damage) = verify(repository, Some(id), true).await?.damage.pop() {
            return Err(damage.error);
        }
    }
    let ended = ended_runs(repository, newest).await?;
    // The verification can take long enough for a restore to begin.
    let pins = repository.pins(CONTINUABLE_MS).await?;
    if let Some(id) = deleted.iter().find(|id| pins.backups.contains(id)) {
        return Err(Error::Refused(format!(
            "a restore of backup {id} has begun meanwhile; nothing was deleted: repeat the prune"
        )));
    }
    let manifests = deleted.iter().map(|&id| Folder::Backups.name_of(id));
    let manifests = manifests.chain(ended.iter().map(|&id| Folder::Running.name_of(id)));
    for name in manifests.chain(pins.expired).filter(|_| !is_dry_run) {
        repository.delete(&name).await?;
    }
    let is_known = |folder, id| match folder {
        Folder::Backups => kept.contains(&id) || deleted.contains(&id),
        Folder::Running => ended.contains(&id),
    };
    let running = spare_used(repository, &mut unused, is_known).await?;
    let bytes = unused.0.values().sum();
    if !is_dry_run {
        delete_all(repository, unused).await?;
        repository.tidy(|id| (id <= newest.id || ended.contains(&id)) && !running.contains(&id));
    }
    Ok(Pruned {
        deleted,
        kept,
        complete,
        restored,
        larger,
        bytes,
    })
}

/// Deletes a failed run and its chunks, except for chunks that another manifest references.
pub(crate) async fn discard(repository: &Repository, run: BackupId) -> Result<(), Error> {
    let mut unused = repository.inventory().await?;
    unused.0.retain(|name, _| run_of(name) == Some(run));
    repository.delete(&Folder::Running.name_of(run)).await?;
    spare_used(repository, &mut unused, |_, _| false).await?;
    delete_all(repository, unused).await?;
    repository.tidy(|id| id == run);
    Ok(())
}

/// Returns the runs that have finished, were overtaken, or have been silent for a week.
async fn ended_runs(repository: &Repository, newest: Summary) -> Result<BTreeSet<BackupId>, Error> {
    let written = repository.manifests(Folder::Running).await?;
    // Compare the storage's own timestamps, so that the local clock does not matter.
    let latest_ms = written.values().copied().max().unwrap_or(0);
    let is_silent = |id| written.get(&id).is_some_and(|ms| latest_ms - ms > WEEK_MS);
    let runs = repository.history(Folder::Running, |_| true).await?;
    let is_overtaken = |run: &Summary| {
        // A damaged manifest has no known rank, so its id must not be newer either.
        (run.rank, run.id) <= (newest.rank, newest.id)
            && (run.ended_ms.is_some() || run.id <= newest.id)
    };
    let ended = runs
        .iter()
        .filter(|run| is_overtaken(run) || is_silent(run.id));
    Ok(ended.map(|run| run.id).collect())
}

/// Removes from `unused` the chunks of active runs, and chunks referenced by any manifest that
/// `is_known` rejects. Returns the active runs.
async fn spare_used(
    repository: &Repository,
    unused: &mut Inventory,
    is_known: impl Fn(Folder, BackupId) -> bool,
) -> Result<BTreeSet<BackupId>, Error> {
    let mut running = BTreeSet::new();
    for folder in [Folder::Running, Folder::Backups] {
        let all = repository.manifests(folder).await?.into_keys();
        for id in all.filter(|&id| !is_known(folder, id)) {
            if folder == Folder::Running {
                mutant!(PruneIgnoresRunning => continue);
                running.insert(id);
            }
            match repository.manifest(folder, id).await {
                Ok(manifest) => unused.remove(&manifest),
                Err(Error::Missing(_)) => {}
                // Safe to skip: a live run rewrites its manifest, and checks its chunks before
                // publishing.
                Err(Error::Damaged(_)) if folder == Folder::Running => {}
                Err(error) => return Err(error),
            }
        }
    }
    let is_unused = |name: &str| run_of(name).is_some_and(|run| !running.contains(&run));
    unused.0.retain(|name, _| is_unused(name));
    Ok(running)
}

async fn delete_all(repository: &Repository, objects: Inventory) -> Result<(), Error> {
    let deletes = stream::iter(objects.0.keys()).map(|name| repository.delete(name));
    deletes.buffer_unordered(16).try_collect().await
}

const DAY_MS: u64 = 24 * 3_600 * 1_000;
