//! Commits a completed run as a backup.

use super::Progress;
use crate::error::Error;
use crate::repository::{Folder, Manifest, Repository, Summary};

/// Writes the final manifest of a run that began after the backups in `known`.
///
/// Returns false if a backup that started later has already finished. `prune` then considers this
/// run abandoned, and may be deleting its objects.
pub(super) async fn publish(
    repository: &Repository,
    manifest: &Manifest,
    known: &[Summary],
    report: &dyn Fn(Progress),
) -> Result<bool, Error> {
    let is_overtaken = async || {
        let is_new = |id| id != manifest.id && known.iter().all(|backup| backup.id != id);
        let new = repository.history(Folder::Backups, is_new).await?;
        Ok::<_, Error>(new.last() > Some(&Summary::of(manifest)))
    };
    let inventory = repository.inventory().await?;
    if is_overtaken().await? {
        return Ok(false);
    }
    manifest
        .chunks()
        .try_for_each(|chunk| inventory.check(chunk))?;
    // A failed put may have been applied, so try to read the manifest back.
    if let Err(error) = repository.put_manifest(Folder::Backups, manifest).await
        && repository.backup(manifest.id).await.is_err()
    {
        return Err(error);
    }
    // A later backup may have finished during the put, so check again. The manifest is already
    // published, so an error here is only a warning.
    match is_overtaken().await {
        Ok(true) => {
            repository
                .delete(&Folder::Backups.name_of(manifest.id))
                .await
                .ok();
            return Ok(false);
        }
        Ok(false) => {}
        Err(error) => report(Progress::Warning(error.to_string())),
    }
    // If the credentials do not allow deletes, `prune` cleans up later.
    repository
        .delete(&Folder::Running.name_of(manifest.id))
        .await
        .ok();
    Ok(true)
}
