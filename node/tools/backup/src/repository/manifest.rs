//! The manifest of a backup: its buckets, and the layers of each partition.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;
use std::time::{Duration, UNIX_EPOCH};

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::error::Error;
use ring::{ClusterId, FormingId};
use starling::wire::{AccessList, BackupBucket, RevokedKey};

/// The name of a backup: when it began by the cluster's time, such as `20261227T064550.123Z`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct BackupId(pub(crate) u64);

/// A backup's metadata and the list of its chunks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// The backup's name.
    pub id: BackupId,
    /// When the backup ended, in milliseconds since the Unix epoch.
    pub ended_ms: u64,
    /// The source cluster.
    pub cluster: ClusterId,
    pub(crate) partition_bits: u8,
    /// The buckets that existed when the backup ended.
    pub buckets: Vec<BackupBucket>,
    /// The owners that did not answer, whose writes with w = 1 may be missing.
    pub unheard: BTreeSet<String>,
    /// How many parts of keys could not be read, and are missing.
    pub unreadable: u64,
    /// How many parts of keys were written or removed since the previous backup.
    pub changes: u64,
    /// The total size of the objects that this backup added.
    pub added_bytes: u64,
    /// The greatest term of strong keys.
    pub(crate) term: u32,
    /// Sorted by n, then partition number.
    pub(crate) partitions: Vec<Partition>,
    /// The regions that were not asked, whose latest writes may be missing.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub omitted_regions: BTreeSet<String>,
    /// The source cluster's forming. `None` in manifests of version 0.1.0.
    #[serde(default)]
    pub forming: Option<FormingId>,
    /// Replaces `id` for ordering, if `id` would not sort after all earlier backups.
    #[serde(default)]
    pub(crate) rank: Option<BackupId>,
    /// The number of strong keys that had no majority, and keep their state from the previous
    /// backup.
    #[serde(default)]
    pub unconfirmed: u64,
    /// Earlier backups whose successor had less than half their size, each with the time until
    /// which `prune` keeps the backup.
    #[serde(default)]
    pub(crate) larger: Vec<(BackupId, u64)>,
    /// The buckets that a restore was writing during the backup, each with the backups that the
    /// restore reads, as far as they are known.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub restoring: BTreeMap<String, BTreeSet<BackupId>>,
    /// The private keys that the cluster had revoked. Backups before 0.7.0 list none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub revoked_keys: Vec<RevokedKey>,
    /// The grants and quotas, without the revoked keys. `None` if no node newer than 0.7.0 has
    /// answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access: Option<AccessList>,
}

/// The saved data of one ring partition, for all buckets with `n` replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Partition {
    pub(crate) n: u8,
    pub(crate) number: u32,
    /// Where the next backup continues. `None` forces a full scan.
    pub(crate) cursor: Option<ByteBuf>,
    /// When the layers were last compared with a scan.
    pub(crate) scanned_ms: u64,
    /// Ordered from oldest to newest.
    pub(crate) layers: Vec<Layer>,
    /// `None` in manifests of version 0.1.0.
    #[serde(default)]
    pub(crate) volume: Option<Volume>,
}

/// The amount of live data in a partition. Chunk sizes would also include removed data.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Volume {
    /// The size of each bucket at the last count, by bucket id.
    pub(crate) bytes: BTreeMap<u64, u64>,
    /// The bytes of the largest entry.
    pub(crate) largest: u64,
    /// How many entries may have changed since the count.
    pub(crate) changes: u64,
}

/// Entries in the order of their positions, in several objects.
pub(crate) type Layer = Vec<Chunk>;

/// An object with entries.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Chunk {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    pub(crate) first_token: u64,
}

impl BackupId {
    /// Returns when the backup began, in milliseconds since the Unix epoch.
    pub fn began_ms(self) -> u64 {
        self.0
    }
}

impl Manifest {
    /// Returns a manifest without buckets.
    pub(crate) fn new(id: BackupId, cluster: ClusterId, partition_bits: u8) -> Self {
        Self {
            id,
            ended_ms: 0,
            cluster,
            partition_bits,
            buckets: Vec::new(),
            unheard: BTreeSet::new(),
            unreadable: 0,
            changes: 0,
            added_bytes: 0,
            term: 0,
            partitions: Vec::new(),
            omitted_regions: BTreeSet::new(),
            forming: None,
            rank: None,
            unconfirmed: 0,
            larger: Vec::new(),
            restoring: BTreeMap::new(),
            revoked_keys: Vec::new(),
            access: None,
        }
    }

    /// Returns the total size of the backup's objects, including objects shared with other backups.
    pub fn bytes(&self) -> u64 {
        self.chunks().map(|chunk| chunk.bytes).sum()
    }

    /// Describes the data that may be missing. Empty for a complete backup.
    pub fn gaps(&self) -> Vec<String> {
        let regions = self.omitted_regions.iter();
        let regions = regions.map(|region| format!("the latest writes in region {region}"));
        let counts = [
            (self.unreadable, "parts of keys"),
            (self.unconfirmed, "changes of strong keys"),
        ];
        let counts = counts.into_iter().filter(|&(count, _)| count > 0);
        counts
            .map(|(count, what)| format!("{count} {what}"))
            .chain(regions)
            .chain(self.restore_gap())
            .collect()
    }

    fn restore_gap(&self) -> Option<String> {
        if self.restoring.is_empty() {
            return None;
        }
        let buckets = list_buckets(self.restoring.keys());
        let backups = Vec::from_iter(self.restored_backups().iter().map(ToString::to_string));
        let source = match &backups[..] {
            [] => String::new(),
            all => format!(" of backup {}", all.join(", ")),
        };
        Some(format!(
            "keys of {buckets} (incomplete: unfinished restore{source})"
        ))
    }

    /// Returns whether the backup has every write that a majority acknowledged before its start,
    /// and no bucket was half restored.
    pub fn is_complete(&self) -> bool {
        self.has_all_writes() && self.restoring.is_empty()
    }

    /// Returns whether a key may be missing from a bucket only because the backup is incomplete.
    pub fn may_lack_keys_of(&self, bucket: &str) -> bool {
        !self.has_all_writes() || self.restoring.contains_key(bucket)
    }

    fn has_all_writes(&self) -> bool {
        self.unreadable == 0 && self.unconfirmed == 0 && self.omitted_regions.is_empty()
    }

    /// Returns the backups that were being restored during this backup, which `prune` keeps.
    pub fn restored_backups(&self) -> BTreeSet<BackupId> {
        self.restoring.values().flatten().copied().collect()
    }

    /// Removes the placeholders by which 0.6.0 marked an unfinished restore for its predecessor.
    pub(super) fn of_stored(mut stored: Self) -> Self {
        if !stored.restoring.is_empty() {
            stored.omitted_regions.remove(RESTORING_REGION);
            stored.larger.retain(|&(_, until_ms)| until_ms > 0);
        }
        stored
    }

    /// Returns the earlier backups that `prune` keeps, because their successor had less than half
    /// of their size.
    pub fn larger_backups(&self) -> impl Iterator<Item = BackupId> {
        self.larger.iter().map(|&(id, _)| id)
    }

    pub(crate) fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.partitions.iter().flat_map(Partition::chunks)
    }

    pub(crate) fn partition(&self, n: u8, number: u32) -> Option<&Partition> {
        self.partitions.get(self.search(n, number).ok()?)
    }

    pub(crate) fn set_partition(&mut self, partition: Partition) {
        match self.search(partition.n, partition.number) {
            Ok(at) => self.partitions[at] = partition,
            Err(at) => self.partitions.insert(at, partition),
        }
    }

    pub(crate) fn bucket(&self, name: &str) -> Option<&BackupBucket> {
        self.buckets.iter().find(|bucket| bucket.name == name)
    }

    /// Returns whether both backups have the same cluster id and partition count, so that key
    /// positions are comparable.
    pub(crate) fn has_ring_of(&self, other: &Self) -> bool {
        (self.cluster, self.partition_bits) == (other.cluster, other.partition_bits)
    }

    fn search(&self, n: u8, number: u32) -> Result<usize, usize> {
        self.partitions
            .binary_search_by_key(&(n, number), |partition| (partition.n, partition.number))
    }
}

impl Partition {
    pub(crate) fn chunks(&self) -> impl Iterator<Item = &Chunk> {
        self.layers.iter().flatten()
    }
}

impl fmt::Display for BackupId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = UNIX_EPOCH + Duration::from_millis(self.0.min(YEAR_9999_MS));
        f.write_str(
            &humantime::format_rfc3339_millis(time)
                .to_string()
                .replace(['-', ':'], ""),
        )
    }
}

impl FromStr for BackupId {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let parse = || {
            let year = text.get(..4)?;
            let month = text.get(4..6)?;
            let rest = text.get(6..11)?;
            let minute = text.get(11..13)?;
            let second = text.get(13..)?;
            let time =
                humantime::parse_rfc3339(&format!("{year}-{month}-{rest}:{minute}:{second}"));
            let id = Self(crate::clock::millis(
                time.ok()?.duration_since(UNIX_EPOCH).ok()?,
            ));
            (id.to_string() == text).then_some(id)
        };
        parse().ok_or_else(|| {
            Error::Refused(
                "expected a name from `starling backup list`, such as 20261227T064550.123Z"
                    .to_owned(),
            )
        })
    }
}

/// Names the first few buckets, and counts the others.
pub fn list_buckets(names: impl ExactSizeIterator<Item: ToString>) -> String {
    let count = names.len();
    let shown = Vec::from_iter(names.take(SHOWN_BUCKETS).map(|name| name.to_string())).join(", ");
    match count.saturating_sub(SHOWN_BUCKETS) {
        0 if count == 1 => format!("bucket {shown}"),
        0 => format!("buckets {shown}"),
        more => format!("buckets {shown} and {more} more"),
    }
}

/// No region can have this name.
const RESTORING_REGION: &str = "(all, because a restore was unfinished)";
const SHOWN_BUCKETS: usize = 5;
const YEAR_9999_MS: u64 = 253_370_764_800_000;
