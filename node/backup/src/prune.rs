//! Deletes old backups, and the objects that no other needs.
//!
//! It takes no lock. A run writes its manifest in `running/` before it relies on an object, and
//! deletes that only after it has written the final one. So a prune that reads `running/` first,
//! and `backups/` then, sees every object that is in use.

use std::collections::BTreeSet;

use futures_util::{StreamExt, TryStreamExt, stream};

use crate::clock::{WEEK_MS, wall_ms};
use crate::error::Error;
use crate::repository::{BackupId, Folder, Repository, run_of};
use crate::verify::verify;
use protocol::mutant;

/// Which backups to keep. The newest one always stays.
#[derive(Debug, Clone, Copy, Default)]
pub struct Retention {
    /// So many of the newest.
    pub last: usize,
    /// The last one of each of the latest so many days that have one, by UTC.
    pub daily: usize,
}

/// What was deleted, or would be.
#[derive(Debug)]
pub struct Pruned {
    /// The backups that were deleted.
    pub deleted: Vec<BackupId>,
    /// Those that stay.
    pub kept: BTreeSet<BackupId>,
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

/// Deletes the backups that are not to be kept. It can be interrupted at any time.
///
/// # Errors
/// If the repository cannot be used, or a backup that is to stay is damaged.
pub async fn prune(
    repository: &Repository,
    retention: Retention,
    is_dry_run: bool,
) -> Result<Pruned, Error> {
    let mut all = repository.backups().await?;
    let newest = *all.last().ok_or_else(|| repository.empty())?;
    let kept = retention.choose(&all);
    all.retain(|id| !kept.contains(id));
    // Objects that are written from now on are not in it, so they stay.
    let mut unused = repository.inventory().await?;
    for &id in &kept {
        repository.backup(id).await?;
    }
    // The older backups may be the last good ones.
    if let Some(damage) = verify(repository, Some(newest), true).await?.damage.pop() {
        return Err(damage.error);
    }
    let delete = async |name: String| {
        if is_dry_run {
            Ok(())
        } else {
            repository.delete(&name).await
        }
    };
    for &id in &all {
        delete(Folder::Backups.name_of(id)).await?;
    }
    let mut running = BTreeSet::new();
    for (id, written_ms) in repository.manifests(Folder::Running).await? {
        mutant!(PruneIgnoresRunning => continue);
        if wall_ms().saturating_sub(written_ms) > WEEK_MS {
            delete(Folder::Running.name_of(id)).await?;
            continue;
        }
        running.insert(id);
        match repository.manifest(Folder::Running, id).await {
            Ok(run) => unused.remove(&run),
            // It has ended; or it writes its manifest again, and checks its objects at the end.
            Err(error) if error.is_damage() => {}
            Err(error) => return Err(error),
        }
    }
    for id in repository.backups().await? {
        if all.binary_search(&id).is_err() {
            unused.remove(&repository.backup(id).await?);
        }
    }
    unused
        .0
        .retain(|name, _| run_of(name).is_some_and(|run| !running.contains(&run)));
    let bytes = unused.0.values().sum();
    let deletes = stream::iter(unused.0.into_keys()).map(delete);
    deletes.buffer_unordered(16).try_collect::<()>().await?;
    Ok(Pruned {
        deleted: all,
        kept,
        bytes,
    })
}

const DAY_MS: u64 = 24 * 3_600 * 1_000;

#[cfg(test)]
mod tests {
    use super::{BackupId, DAY_MS, Retention};

    #[test]
    fn the_newest_and_the_last_of_each_day_stay() {
        let all = [0, 1, DAY_MS, DAY_MS + 1, 5 * DAY_MS, 5 * DAY_MS + 1].map(BackupId);
        let kept = |last, daily| Vec::from_iter(Retention { last, daily }.choose(&all));
        assert_eq!(kept(0, 0), [all[5]]);
        assert_eq!(kept(2, 2), [all[3], all[4], all[5]]);
        assert_eq!(kept(0, 9), [all[1], all[3], all[5]]);
    }
}
