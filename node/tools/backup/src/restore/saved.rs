//! Reads the keys of one partition from a backup, or from two side by side.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::targets::TargetIndex;
use crate::error::Error;
use crate::layers::{Merged, Removals};
use crate::repository::{Layer, Repository};
use starling::Key;
use starling::wire::{BackupChange, BackupEntry, Content};

/// The target for the id of each bucket in one backup.
pub(super) type TargetsById = BTreeMap<u64, TargetIndex>;

/// The keys of some buckets in one partition of one backup.
pub(super) struct SavedKeys<'a> {
    entries: Merged<'a>,
    targets: &'a TargetsById,
    /// The next unconsumed entry and its target.
    head: Option<(TargetIndex, BackupEntry)>,
}

/// A key's contents in the restored backup, and in the other backup of `--undo` or `--since`.
pub(super) struct SavedKey {
    pub(super) target: TargetIndex,
    pub(super) key: Key,
    pub(super) contents: Vec<Content>,
    pub(super) other: Vec<Content>,
}

impl<'a> SavedKeys<'a> {
    /// Creates a reader. If `token` is given, skips the chunks that cannot contain that token.
    pub(super) fn new(
        repository: &'a Repository,
        layers: &[Layer],
        targets: &'a TargetsById,
        token: Option<u64>,
    ) -> Self {
        let narrow = |layer: &Layer| {
            let Some(token) = token else {
                return layer.clone();
            };
            let first = layer
                .partition_point(|chunk| chunk.first_token < token)
                .saturating_sub(1);
            layer[first..]
                .iter()
                .take_while(|chunk| chunk.first_token <= token)
                .cloned()
                .collect()
        };
        let layers: Vec<_> = layers.iter().map(narrow).collect();
        Self {
            entries: Merged::new(repository, &layers, Removals::Applied),
            targets,
            head: None,
        }
    }

    /// Returns the next key that either backup has.
    pub(super) async fn next(&mut self, other: &mut Self) -> Result<Option<SavedKey>, Error> {
        self.fill().await?;
        other.fill().await?;
        let first = match (&self.head, &other.head) {
            (Some(a), Some(b)) if compare(a, b).is_gt() => b,
            (Some(first), _) | (None, Some(first)) => first,
            (None, None) => return Ok(None),
        };
        let (target, entry) = first;
        let target = *target;
        let key = entry.key.clone();
        Ok(Some(SavedKey {
            target,
            contents: self.take(target, &key).await?,
            other: other.take(target, &key).await?,
            key,
        }))
    }

    async fn take(&mut self, target: TargetIndex, key: &Key) -> Result<Vec<Content>, Error> {
        let mut all = Vec::new();
        while let Some((_, entry)) = self
            .head
            .take_if(|(of, entry)| *of == target && entry.key == *key)
        {
            if let BackupChange::Contents(contents) = entry.change {
                all.extend(contents);
            }
            self.fill().await?;
        }
        Ok(all)
    }

    async fn fill(&mut self) -> Result<(), Error> {
        while self.head.is_none()
            && let Some(entry) = self.entries.next().await?
        {
            self.head = self
                .targets
                .get(&entry.bucket)
                .map(|&target| (target, entry));
        }
        Ok(())
    }
}

/// Orders keys as their positions do, but without the id of the bucket, which `empty` changes.
fn compare(a: &(TargetIndex, BackupEntry), b: &(TargetIndex, BackupEntry)) -> Ordering {
    let [a, b] = [a, b].map(|(target, entry)| {
        (
            entry.token(),
            *target,
            entry.key.partition.len(),
            &entry.key,
        )
    });
    a.cmp(&b)
}
