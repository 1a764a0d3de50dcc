//! Starts a backup run: chooses its id, rank and parent manifest, and checks that the repository
//! belongs to this cluster.

use super::owners::Nodes;
use super::{CreateOptions, Progress};
use crate::error::Error;
use crate::repository::{BackupId, Folder, Manifest, Repository, Summary};

/// The backups that existed when the run started.
pub(super) struct Earlier {
    pub(super) backups: Vec<Summary>,
    /// The newest backup that can be read.
    pub(super) previous: Option<Manifest>,
    /// Whether `previous` is a backup of this cluster.
    pub(super) is_own: bool,
}

/// Sets the manifest's rank, inherits the parent's partitions, and writes the manifest to
/// `running/` so that `prune` sees the run.
pub(super) async fn begin(
    repository: &Repository,
    nodes: &Nodes<'_>,
    manifest: &mut Manifest,
    options: &CreateOptions,
    report: &dyn Fn(Progress),
) -> Result<Earlier, Error> {
    let backups = repository.history(Folder::Backups, |_| true).await?;
    let is_backup = |id| backups.iter().any(|backup| backup.id == id);
    let mut runs = repository
        .history(Folder::Running, |id| !is_backup(id))
        .await?;
    while is_backup(manifest.id) || runs.iter().any(|run| run.id == manifest.id) {
        manifest.id.0 += 1;
    }
    // The rank must exceed all earlier ranks, even if the clock has gone backwards.
    let last = backups
        .iter()
        .chain(&runs)
        .map(|summary| summary.rank)
        .max();
    let next = last.map(|last| BackupId(last.0.saturating_add(1)));
    manifest.rank = next.filter(|&next| next > manifest.id);
    if last.is_none() {
        report(Progress::First);
    }
    let previous = newest(repository, Folder::Backups, &backups, report).await?;
    let is_own = is_of_cluster(previous.as_ref(), manifest, nodes).await?;
    if let Some(other) = previous.as_ref().filter(|_| !is_own)
        && (!options.is_new_cluster || manifest.buckets.is_empty())
    {
        return Err(Error::Refused(format!(
            "backup {} is of another cluster, or from before this one formed again; nothing was \
             written: use another repository, or pass --new-cluster once that backup is restored",
            other.id
        )));
    }
    // Prefer an unfinished run as the parent, if that run started after the newest backup.
    runs.retain(|run| backups.last().is_none_or(|newest| run > newest));
    let run = newest(repository, Folder::Running, &runs, report).await?;
    let parent = match is_of_cluster(run.as_ref(), manifest, nodes).await? {
        _ if options.is_full => None,
        true => run.as_ref().map(|manifest| (Folder::Running, manifest)),
        false => previous
            .as_ref()
            .filter(|_| is_own)
            .map(|manifest| (Folder::Backups, manifest)),
    };
    match parent {
        Some((folder, parent)) => build_on(repository, manifest, folder, parent, report).await?,
        None => repository.put_manifest(Folder::Running, manifest).await?,
    }
    Ok(Earlier {
        backups,
        previous,
        is_own,
    })
}

/// Returns the last of these manifests that can be read.
async fn newest(
    repository: &Repository,
    folder: Folder,
    all: &[Summary],
    report: &dyn Fn(Progress),
) -> Result<Option<Manifest>, Error> {
    for summary in all.iter().rev() {
        match repository.manifest(folder, summary.id).await {
            Err(error) if error.is_damage() => report(Progress::Warning(error.to_string())),
            found => return found.map(Some),
        }
    }
    Ok(None)
}

/// Returns whether `found` comes from the same cluster and forming as `own`.
async fn is_of_cluster(
    found: Option<&Manifest>,
    own: &Manifest,
    nodes: &Nodes<'_>,
) -> Result<bool, Error> {
    let Some(found) = found.filter(|manifest| manifest.has_ring_of(own)) else {
        return Ok(false);
    };
    if let Some((its, ours)) = found.forming.zip(own.forming) {
        return Ok(its == ours);
    }
    // Version 0.1.0 records no forming. Test a saved cursor instead, which only the original
    // forming can open.
    let partitions = found.partitions.iter();
    let mut served =
        partitions.filter(|partition| own.buckets.iter().any(|bucket| bucket.n == partition.n));
    match served.find_map(|partition| Some((partition, partition.cursor.clone()?))) {
        Some((partition, cursor)) => {
            nodes
                .can_open(cursor, (partition.n, partition.number))
                .await
        }
        None => Ok(found.chunks().next().is_none()),
    }
}

/// Inherits the partitions of `parent`, except for partitions with missing or damaged chunks.
async fn build_on(
    repository: &Repository,
    manifest: &mut Manifest,
    folder: Folder,
    parent: &Manifest,
    report: &dyn Fn(Progress),
) -> Result<(), Error> {
    if folder == Folder::Running {
        report(Progress::Resumes(parent.id));
    }
    manifest.partitions = parent.partitions.clone();
    manifest.term = parent.term;
    repository.put_manifest(Folder::Running, manifest).await?;
    // From now on, a prune sees this run and keeps the inherited chunks. An earlier prune may
    // already have deleted the parent, so check again.
    match repository.manifest(folder, parent.id).await {
        Err(error) if error.is_damage() => manifest.partitions.clear(),
        found => drop(found?),
    }
    let inventory = repository.inventory().await?;
    manifest.partitions.retain(|partition| {
        let checked = partition
            .chunks()
            .try_for_each(|chunk| inventory.check(chunk));
        let warn = |error| {
            report(Progress::Warning(format!(
                "{error}; its partition is stored again"
            )));
        };
        checked.map_err(warn).is_ok()
    });
    Ok(())
}
