//! Checks that backups can be restored.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::{StreamExt, TryStreamExt, stream};

use crate::error::Error;
use crate::layers::{Merged, Removals};
use crate::repository::{BackupId, Chunk, Repository};

/// The result of a check.
#[derive(Debug, Default)]
pub struct Verified {
    /// The backups that were checked.
    pub backups: Vec<BackupId>,
    /// The number of distinct chunks in these backups.
    pub objects: usize,
    /// The total size of the chunks.
    pub bytes: u64,
    /// The missing and damaged objects.
    pub damage: Vec<Damage>,
    /// The backups that are incomplete, each with the data that it may lack.
    pub incomplete: Vec<(BackupId, Vec<String>)>,
}

/// An object that is missing or damaged.
#[derive(Debug)]
pub struct Damage {
    /// The error, which names the object.
    pub error: Error,
    /// The backups that depend on the object.
    pub backups: BTreeSet<BackupId>,
}

/// Checks that the objects of one backup, or of all, exist with their sizes. With `reads`, also
/// downloads each object, checks its hash, and decodes every entry.
pub async fn verify(
    repository: &Repository,
    only: Option<BackupId>,
    reads: bool,
) -> Result<Verified, Error> {
    let backups = match only {
        Some(id) => vec![id],
        None => repository.backups().await?,
    };
    backups.first().ok_or_else(|| repository.empty())?;
    let mut chunks = BTreeMap::new();
    let mut damage = Vec::new();
    let mut incomplete = Vec::new();
    for &id in &backups {
        match repository.backup(id).await {
            Ok(manifest) => {
                incomplete.extend((!manifest.is_complete()).then(|| (id, manifest.gaps())));
                for chunk in manifest.chunks() {
                    let known = chunks.entry(chunk.name.clone());
                    known
                        .or_insert_with(|| (chunk.clone(), BTreeSet::new()))
                        .1
                        .insert(id);
                }
            }
            Err(error) if error.is_damage() => damage.push(Damage {
                error,
                backups: [id].into(),
            }),
            Err(error) => return Err(error),
        }
    }
    let objects = chunks.len();
    let bytes = chunks.values().map(|(chunk, _)| chunk.bytes).sum();
    let inventory = repository.inventory().await?;
    let checks = chunks.into_values().map(async |(chunk, backups)| {
        let checked = match inventory.check(&chunk) {
            Ok(()) if reads => read(repository, chunk).await,
            checked => checked,
        };
        match checked {
            Err(error) if error.is_damage() => Ok(Some(Damage { error, backups })),
            checked => checked.map(|()| None),
        }
    });
    let found: Vec<_> = stream::iter(checks).buffered(4).try_collect().await?;
    damage.extend(found.into_iter().flatten());
    Ok(Verified {
        backups,
        objects,
        bytes,
        damage,
        incomplete,
    })
}

async fn read(repository: &Repository, chunk: Chunk) -> Result<(), Error> {
    let name = chunk.name.clone();
    let mut entries = Merged::new(repository, &[vec![chunk]], Removals::Kept);
    let mut last = None;
    while let Some(entry) = entries.next().await? {
        if last.as_ref() >= Some(&entry.position) {
            return Err(Error::Damaged(name));
        }
        last = Some(entry.position);
    }
    Ok(())
}
