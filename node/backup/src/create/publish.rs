//! How a run becomes a backup.

use super::Progress;
use crate::error::Error;
use crate::repository::{Folder, Manifest, Repository, Summary};

/// Writes the final manifest of a run that began after the backups in `known`.
///
/// Returns false if a later backup has overtaken it. `prune` takes such a run for abandoned, and
/// may be deleting its objects.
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
    // After a failure, perhaps only the answer was lost.
    if let Err(error) = repository.put_manifest(Folder::Backups, manifest).await
        && repository.backup(manifest.id).await.is_err()
    {
        return Err(error);
    }
    // The backup exists now, so no failure may say otherwise.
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
    // Without the right to delete, that is left to `prune`.
    repository
        .delete(&Folder::Running.name_of(manifest.id))
        .await
        .ok();
    Ok(true)
}
