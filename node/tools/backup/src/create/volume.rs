//! Estimates the live data in a backup, to detect a sharp drop since the previous backup.
//!
//! An exact count reads all layers, so a partition is recounted only when the accumulated changes
//! could exceed an eighth of its size.

use crate::clock::WEEK_MS;
use crate::error::Error;
use crate::layers::{Merged, Removals, bytes_of};
use crate::repository::{Layer, Manifest, Repository, Volume};
use starling::wire::{BackupBucket, BackupChange, BackupEntry};

/// Counts an entry of a scan.
pub(super) fn add(volume: &mut Volume, entry: &BackupEntry) {
    if matches!(&entry.change, BackupChange::Contents(contents) if !contents.is_empty()) {
        let bytes = bytes_of(entry) as u64;
        *volume.bytes.entry(entry.bucket).or_default() += bytes;
        volume.largest = volume.largest.max(bytes);
    }
}

/// Records a change since the last count. A clear can remove any amount, and so forces a recount.
pub(super) fn note_change(volume: &mut Volume, entry: &BackupEntry) {
    volume.largest = volume.largest.max(bytes_of(entry) as u64);
    volume.changes = match entry.change {
        BackupChange::Cleared => u64::MAX,
        _ => volume.changes.saturating_add(1),
    };
}

/// Returns whether the changes since the last count amount to at most an eighth of the size.
pub(super) fn is_about_right(volume: &Volume, buckets: &[BackupBucket]) -> bool {
    volume.changes.saturating_mul(volume.largest) <= of_buckets(volume, buckets) / 8
}

pub(super) async fn count(repository: &Repository, layers: &[Layer]) -> Result<Volume, Error> {
    let mut entries = Merged::new(repository, layers, Removals::Applied);
    let mut volume = Volume::default();
    while let Some(entry) = entries.next().await? {
        add(&mut volume, &entry);
    }
    Ok(volume)
}

/// Protects `previous` from pruning for a week, and returns a warning, if the new backup has less
/// than half its size. Also inherits the unexpired protections of earlier backups.
pub(super) fn compare(manifest: &mut Manifest, previous: &Manifest) -> Option<String> {
    let held = previous
        .larger
        .iter()
        .filter(|(_, until_ms)| *until_ms > manifest.id.0);
    manifest.larger = held.copied().collect();
    let both = of_backup(manifest).zip(of_backup(previous));
    let (now, before) = both.unwrap_or_else(|| (manifest.bytes(), previous.bytes()));
    if now >= before.div_ceil(2) {
        return None;
    }
    manifest
        .larger
        .push((previous.id, manifest.id.0.saturating_add(WEEK_MS)));
    Some(format!(
        "this backup has {} % of the size of {}, which `prune` keeps for a week: restore from \
         that earlier backup if keys were lost",
        u128::from(now) * 100 / u128::from(before),
        previous.id
    ))
}

fn of_backup(manifest: &Manifest) -> Option<u64> {
    manifest
        .partitions
        .iter()
        .try_fold(0, |sum: u64, partition| {
            Some(sum.saturating_add(of_buckets(partition.volume.as_ref()?, &manifest.buckets)))
        })
}

/// Sums the sizes of `buckets` only, because the layers still hold emptied and dropped buckets
/// until the next scan.
fn of_buckets(volume: &Volume, buckets: &[BackupBucket]) -> u64 {
    let bytes = buckets
        .iter()
        .filter_map(|bucket| volume.bytes.get(&bucket.id));
    bytes.fold(0, |sum, bytes| sum.saturating_add(*bytes))
}
