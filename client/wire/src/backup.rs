//! Messages for backups. The client follows all buckets of a partition, as a watch would, and later
//! restores the keys in bulk loads.

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::{
    AccessList, BucketSetting, Content, Edit, Index, IndexDefinition, Key, KeyExpiry, Kind,
    RevokedKey, WatchStart, WriteRequest,
};

/// A request of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupRequest {
    /// Returns the next page of a partition.
    Read(BackupRead),
    /// Returns all buckets with all indexes.
    BucketsWithDefinitions,
    /// Returns the revoked keys.
    RevokedKeys,
    /// Returns the access rules. Releases up to 0.7.0 refuse this request.
    AccessRules,
}

/// Reads the changes in one ring partition, across all buckets with `n` replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRead {
    /// The number of replicas.
    pub n: u8,
    /// The partition of the ring.
    pub partition: u32,
    /// Where to begin.
    pub start: WatchStart,
    /// Cursors from other owners. The node sends a page only if it has every event that these
    /// owners had.
    pub covers: Vec<ByteBuf>,
    /// For how long the cursor of the answer must stay usable, in milliseconds.
    pub keep_ms: u64,
    /// How long the node may take, in milliseconds.
    pub timeout_ms: u32,
}

/// The answer to a [`BackupRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupResponse {
    /// All buckets.
    Buckets(Vec<BackupBucket>),
    /// The next entries.
    Page(BackupPage),
    /// This owner is behind, and cannot answer yet.
    Behind,
    /// This owner cannot list the changes since the cursor.
    Gap,
    /// The keys that this node knows to be revoked.
    RevokedKeys(Vec<RevokedKey>),
    /// The access rules that this node knows.
    AccessRules(AccessList),
}

/// Everything that is needed to create a bucket again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupBucket {
    /// The id by which entries refer to the bucket. Emptying the bucket advances the id.
    pub id: u64,
    /// The bucket's name.
    pub name: String,
    /// The kind of the bucket's keys.
    pub kind: Kind,
    /// The number of replicas of each key.
    pub n: u8,
    /// Whether the bucket holds strong keys.
    pub is_strong: bool,
    /// All default settings of the bucket.
    pub settings: Vec<BucketSetting>,
    /// The expiry policy, if the bucket's keys expire as a whole.
    #[serde(default)]
    pub key_expiry: Option<KeyExpiry>,
    /// The bucket's plain indexes.
    #[serde(default)]
    pub indexes: Vec<Index>,
    /// The bucket's ordinary indexes that are not plain.
    #[serde(default)]
    pub definitions: Vec<IndexDefinition>,
    /// The bucket's indexes within partition keys. Manifests store them apart from the others.
    #[serde(default)]
    pub indexes_within: Vec<IndexDefinition>,
    /// The JSON of the bucket's shape, if it has one.
    #[serde(default)]
    pub shape: Option<String>,
}

impl BackupBucket {
    /// Returns all indexes of the bucket.
    pub fn all_indexes(&self) -> impl Iterator<Item = IndexDefinition> {
        let plain = self.indexes.iter().map(IndexDefinition::from);
        plain.chain(self.definitions.iter().chain(&self.indexes_within).cloned())
    }
}

/// A page of entries, and the cursor for the next page.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPage {
    /// The entries. Each replaces any earlier entry at the same position.
    pub entries: Vec<BackupEntry>,
    /// The opaque cursor.
    pub cursor: ByteBuf,
    /// Whether the entries come from a scan, and are therefore sorted by position.
    pub is_scanned: bool,
    /// Whether the owner has nothing more to send.
    pub is_caught_up: bool,
    /// The greatest term of strong keys that the owner knows in the partition.
    pub term: u32,
}

/// The smallest part of a key that can change independently: a value, counter, element or item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupEntry {
    /// The part's identity and sort order. Begins with n and the key's ring token. The parts of a
    /// key have consecutive positions.
    pub position: ByteBuf,
    /// The [id](BackupBucket::id) of the key's bucket.
    pub bucket: u64,
    /// The key that the part belongs to.
    pub key: Key,
    /// The part's new state.
    pub change: BackupChange,
}

/// The new state of a part of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupChange {
    /// The edits that recreate the part, with the latest sibling last. Empty if the part was
    /// removed.
    Contents(Vec<Content>),
    /// Removes all parts whose position has this entry's position as a prefix. Surviving parts are
    /// sent again afterwards.
    Cleared,
    /// A strong key may have changed. A strong read is needed to learn the chosen value.
    Candidate,
    /// The part could not be read, for the given reason.
    Unreadable(String),
}

/// A bulk write: an ordinary write plus blind edits of other keys in the same ring partition.
///
/// The load is a single operation, with the options and condition of `first`. A load never goes to
/// a stand-in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadRequest {
    /// The first write, whose options apply to the whole load.
    pub first: WriteRequest,
    /// The other keys with their changes.
    pub others: Vec<(Key, Vec<Edit>)>,
    /// The time to live of each key in `others`, in milliseconds, provided that `first` also has a
    /// time to live. If empty, all keys use that of `first`.
    #[serde(default)]
    pub ttls_ms: Vec<u64>,
    /// Whether each key is subject to the limits on siblings and to the quota of requests, like a
    /// write of its own. A restore is not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_plain: bool,
}

impl BackupEntry {
    /// Returns the key's ring token.
    #[must_use]
    pub fn token(&self) -> u64 {
        let bytes = self.position.get(1..).and_then(<[u8]>::first_chunk);
        bytes.map_or(0, |&bytes| u64::from_be_bytes(bytes))
    }
}

#[cfg(test)]
mod tests {
    use super::BackupBucket;

    #[test]
    fn a_bucket_in_a_manifest_may_lack_its_optional_fields() {
        let stored =
            b"\x86\xa2id\x01\xa4name\xa1b\xa4kind\xa3Map\xa1n\x03\xa9is_strong\xc2\xa8settings\x90";
        let bucket: BackupBucket = rmp_serde::from_slice(stored).unwrap();
        assert_eq!((bucket.key_expiry, bucket.all_indexes().count()), (None, 0));
    }
}
