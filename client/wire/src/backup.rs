//! Backups: a client follows all buckets of a partition like a watch, and loads them back.

use serde::ser::SerializeStruct;
use serde::{Deserialize, Serialize, Serializer};
use serde_bytes::ByteBuf;

use super::{BucketSetting, Content, Edit, Index, Key, KeyExpiry, Kind, WatchStart, WriteRequest};

/// A request of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupRequest {
    /// Returns all buckets.
    Buckets,
    /// Returns the next page of a partition.
    Read(BackupRead),
}

/// Reads what has changed in the buckets with `n` replicas, in one partition of the ring.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRead {
    /// The number of replicas.
    pub n: u8,
    /// The partition of the ring.
    pub partition: u32,
    /// Where to begin.
    pub start: WatchStart,
    /// Cursors of other owners. The node answers only if it has all that they had.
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
    /// This owner cannot answer yet.
    Behind,
    /// This owner does not know what has changed since the cursor.
    Gap,
}

/// Everything that is needed to create a bucket again.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
pub struct BackupBucket {
    /// The id in its entries. Emptying the bucket gives it the next one.
    pub id: u64,
    /// Its name.
    pub name: String,
    /// Its kind.
    pub kind: Kind,
    /// The number of replicas of each key.
    pub n: u8,
    /// Whether it holds strong keys.
    pub is_strong: bool,
    /// All its defaults.
    pub settings: Vec<BucketSetting>,
    /// How its keys expire as a whole, if they do.
    #[serde(default)]
    pub key_expiry: Option<KeyExpiry>,
    /// The definitions of its secondary indexes.
    #[serde(default)]
    pub indexes: Vec<Index>,
}

/// Leaves out only the empty fields at the end, because a message identifies fields by position.
/// A manifest identifies them by name.
impl Serialize for BackupBucket {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let length = match self.key_expiry {
            _ if !self.indexes.is_empty() => 8,
            Some(_) => 7,
            None => 6,
        };
        let mut fields = serializer.serialize_struct("BackupBucket", length)?;
        fields.serialize_field("id", &self.id)?;
        fields.serialize_field("name", &self.name)?;
        fields.serialize_field("kind", &self.kind)?;
        fields.serialize_field("n", &self.n)?;
        fields.serialize_field("is_strong", &self.is_strong)?;
        fields.serialize_field("settings", &self.settings)?;
        if length > 6 {
            fields.serialize_field("key_expiry", &self.key_expiry)?;
        }
        if length > 7 {
            fields.serialize_field("indexes", &self.indexes)?;
        }
        fields.end()
    }
}

/// Some entries, and the cursor after them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupPage {
    /// The entries. Each replaces an earlier one with its position.
    pub entries: Vec<BackupEntry>,
    /// The opaque cursor.
    pub cursor: ByteBuf,
    /// Whether they come from a scan, and are in the order of their positions.
    pub is_scanned: bool,
    /// Whether the owner has nothing more to send.
    pub is_caught_up: bool,
    /// The greatest term of strong keys that the owner knows in the partition.
    pub term: u32,
}

/// The smallest part of a key that changes by itself: a value, a counter, an element or an item.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupEntry {
    /// Identifies and orders the parts. It begins with n and the key's token on the ring, and the
    /// parts of one key are consecutive.
    pub position: ByteBuf,
    /// The [id](BackupBucket::id) of its bucket.
    pub bucket: u64,
    /// Its key.
    pub key: Key,
    /// What has become of it.
    pub change: BackupChange,
}

/// What has become of a part of a key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupChange {
    /// These changes create it. None if it was removed. The latest sibling comes last.
    Contents(Vec<Content>),
    /// All parts whose positions begin with this one were removed. Those that remain follow.
    Cleared,
    /// It is a strong key that may have changed. Only a read tells which value was chosen.
    Candidate,
    /// It cannot be read, for this reason.
    Unreadable(String),
}

/// A write together with blind changes of more keys, which lie in the same partition of the ring.
/// All of it is one operation with the options and the condition of that write. No stand-in takes
/// it, and it may leave more siblings than its bucket allows.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadRequest {
    /// The write.
    pub first: WriteRequest,
    /// The other keys with their changes.
    pub others: Vec<(Key, Vec<Edit>)>,
    /// The time to live of each other key in milliseconds, if the write has one too. Empty if all
    /// have that of the write. Older nodes refuse it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ttls_ms: Vec<u64>,
}

impl BackupEntry {
    /// Returns the token of its key on the ring.
    #[must_use]
    pub fn token(&self) -> u64 {
        let bytes = self.position.get(1..).and_then(<[u8]>::first_chunk);
        bytes.map_or(0, |&bytes| u64::from_be_bytes(bytes))
    }
}

#[cfg(test)]
mod tests {
    use rmp_serde::{from_slice, to_vec, to_vec_named};

    use super::{BackupBucket, Index, KeyExpiry};
    use crate::IndexOrder;

    const WITHOUT_INDEXES: &[u8] =
        b"\x86\xa2id\x01\xa4name\xa1b\xa4kind\xa3Map\xa1n\x03\xa9is_strong\xc2\xa8settings\x90";

    #[test]
    fn a_bucket_without_indexes_keeps_its_bytes_in_a_manifest() {
        let bucket: BackupBucket = from_slice(WITHOUT_INDEXES).unwrap();
        assert_eq!(to_vec_named(&bucket).unwrap(), WITHOUT_INDEXES);
    }

    #[test]
    fn the_optional_fields_of_a_bucket_survive_in_messages_and_manifests() {
        let index = Index {
            field: "a.b".parse().unwrap(),
            order: IndexOrder::Numbers,
        };
        for key_expiry in [None, Some(KeyExpiry::Fixed)] {
            for indexes in [Vec::new(), vec![index.clone()]] {
                let bucket = BackupBucket {
                    key_expiry,
                    indexes,
                    ..from_slice(WITHOUT_INDEXES).unwrap()
                };
                for bytes in [to_vec(&bucket), to_vec_named(&bucket)] {
                    assert_eq!(from_slice::<BackupBucket>(&bytes.unwrap()).unwrap(), bucket);
                }
            }
        }
    }
}
