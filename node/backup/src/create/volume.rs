//! How much a backup would restore, and whether that is far less than the one before it.
//!
//! An exact count reads all layers. So it is repeated only when the changes since the last one
//! could amount to an eighth.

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

/// Notes an entry that changes what was counted.
pub(super) fn note_change(volume: &mut Volume, entry: &BackupEntry) {
    volume.largest = volume.largest.max(bytes_of(entry) as u64);
    volume.changes = match entry.change {
        BackupChange::Cleared => u64::MAX,
        _ => volume.changes.saturating_add(1),
    };
}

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

/// Notes in a manifest the larger backups that are to be kept. Returns a warning if `previous` is
/// one of them.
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

/// The layers keep a bucket that was emptied or dropped until the next scan.
fn of_buckets(volume: &Volume, buckets: &[BackupBucket]) -> u64 {
    let bytes = buckets
        .iter()
        .filter_map(|bucket| volume.bytes.get(&bucket.id));
    bytes.fold(0, |sum, bytes| sum.saturating_add(*bytes))
}
