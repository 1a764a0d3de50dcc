//! The layout of a vnode's keys in the store.
//!
//! ```text
//!   data     n u8 | token u64 | bucket u64 | varint | partition key | sort key, escaped | 0 1
//!            | path | leaf u8 | part                                    ^ the key's prefix ends
//!   dotlog   n u8 | partition u32 | actor 16 B | counter u64
//!   records  n u8 | partition u32 | operation id 24 B
//!   meta     "vnode" | n u8 | partition u32          "behind" | n u8 | partition u32
//!            "cleared" | n u8 | partition u32 | row key of a clear
//!            "sampled" | row key but its part | hash u64 | part     (`marks`)
//!            "names" | row key up to a map | hash u64 | the rest of it   (`marks`)
//!            "shares" | row key of a share               (`marks`)
//!            "damaged" | n u8 | partition u32        "borrowed" | n u8 | partition u32
//!            "syncing" | n u8 | partition u32        "settling" | n u8 | partition u32
//!            "summary" | n u8 | partition u32        "twice" | key of a record
//!            "voter" | n u8 | partition u32          "vacant" | row key of a strong key (`marks`)
//!            "indexed" | n u8 | partition u32        "bucket" | ...     (`bucket_index`)
//!            "built" | n u8 | partition u32 | ...    "term" | ...       (`field_index`)
//!            "passes" | shard u64
//!            "journal" | n u8 | partition u32 | bucket u64
//!            "log" | n u8 | partition u32 | bucket u64 | actor 16 B | counter u64
//! ```
//!
//! The path leads to a field of a map ([`map`]), and is empty outside of maps. Numbers are big
//! endian, so that the order of bytes is their order. The token comes first, so a vnode is one
//! contiguous range of `data`. The rows of one key are contiguous, and the keys of one partition
//! key are ordered by sort key. In a sort key, a zero byte is written as 0 255, and the end as 0 1.

mod dropped;
mod journals;
mod tables;
#[cfg(test)]
mod tests;

use std::{fmt, mem, ops};

use crdt::Actor;
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::kinds::Leaf;
use crdt::kinds::cleared::ClearScope;
use crdt::kinds::map::{self, Path};
use crdt::window::WindowId as LifetimeId;
pub use dropped::DroppedBuckets;
pub(crate) use journals::{
    entry_key, entry_range, journal_key, journal_range, last_number, subscription_key,
};
use ring::{BucketId, PartitionId, QBits, ReplicaCount, Token, VnodeId};
pub use tables::{
    Bounds, catch_up_key, catch_up_key_beside, checkpoint_key, checkpoint_range, cleared_key,
    cleared_range, damaged_key, dot_of_event_key, dots_of_event_keys, duplicate_key,
    duplicate_range, event_key, full_sync_key, missing_causes_key, pledge_key, record_key,
    record_of_duplicate_key, row_of_cleared_key, settling_key, successor, summary_key, vnode_end,
    vnode_of_checkpoint, vnode_prefix, voter_key, voter_range,
};

/// The prefix shared by all row keys of a client's key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyPrefix(Vec<u8>);

impl KeyPrefix {
    /// The prefix of a key in a bucket with `n` replicas.
    pub fn new(n: u8, token: Token, bucket: BucketId, partition_key: &[u8], sort: &[u8]) -> Self {
        let mut encoder = Encoder::with_capacity(24 + partition_key.len() + sort.len());
        encoder.u8(n);
        encoder.u64(token.0);
        encoder.u64(bucket.0);
        encoder.bytes(partition_key);
        for &byte in sort {
            encoder.u8(byte);
            if byte == 0 {
                encoder.u8(ESCAPED_ZERO);
            }
        }
        encoder.u8(0);
        encoder.u8(END_OF_SORT);
        Self(encoder.finish())
    }

    /// Validates a prefix received from a peer.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        skip_prefix(&mut decoder)?;
        decoder.finish()?;
        Ok(Self(bytes.to_vec()))
    }

    /// The prefix with which a row key, or a bound of a range, begins.
    pub fn at_start_of(bytes: &[u8]) -> Option<Self> {
        prefix_of(bytes).map(|prefix| Self(prefix.to_vec()))
    }

    /// The key of a lifetime's row ([`crate::lifetimes`]).
    pub fn lifetime(&self, id: LifetimeId) -> RowKey {
        self.row(Leaf::Max, &id.get().to_be_bytes())
    }

    /// The range of the key's lifetime rows. The row of an ordinary maximum has the same leaf but
    /// an empty part, and so sorts just before the range.
    pub(crate) fn lifetime_range(&self) -> Bounds {
        let (maximum, to) = self.leaf_range(&Path::root(), Leaf::Max);
        (successor(&maximum), to)
    }

    /// The key of a row outside of maps.
    pub fn row(&self, leaf: Leaf, part: &[u8]) -> RowKey {
        self.row_at(&Path::root(), leaf, part)
    }

    /// The key of a row of a strong bucket.
    pub fn strong_row(&self, row: StrongRow) -> RowKey {
        self.row(Leaf::Value, &[row as u8])
    }

    /// The key of a row in a field of a map.
    pub fn row_at(&self, path: &Path, leaf: Leaf, part: &[u8]) -> RowKey {
        let bytes = map::encode_after(&self.0, path, leaf, part);
        RowKey {
            prefix: self.0.len(),
            leaf: bytes.len() - part.len() - 1,
            bytes,
        }
    }

    /// The key of an actor's share of a counter.
    pub fn share(&self, path: &Path, actor: Actor) -> RowKey {
        let mut encoder = Encoder::with_capacity(Actor::LENGTH);
        actor.encode(&mut encoder);
        self.row_at(path, Leaf::Share, &encoder.finish())
    }

    /// The range of all rows of one leaf of a field.
    pub fn leaf_range(&self, path: &Path, leaf: Leaf) -> (Vec<u8>, Vec<u8>) {
        let (from, to) = map::leaf_range(path, leaf);
        self.bounds(&from, &to)
    }

    fn bounds(&self, from: &[u8], to: &[u8]) -> (Vec<u8>, Vec<u8>) {
        ([&self.0[..], from].concat(), [&self.0[..], to].concat())
    }

    /// The key of the row that records the clears of `scope` in a field.
    pub fn cleared(&self, path: &Path, scope: ClearScope) -> RowKey {
        self.row_at(path, Leaf::Cleared, &scope.part())
    }

    /// The first possible row of the fields of a map whose names are `name` or later. An empty name
    /// gives the first field, after the rows of the map itself.
    pub fn fields_from(&self, path: &Path, name: &[u8]) -> Vec<u8> {
        [&self.0[..], &map::fields_from(path, name)].concat()
    }

    /// The range of all rows of a field, including nested fields.
    pub fn field_range(&self, path: &Path) -> (Vec<u8>, Vec<u8>) {
        if path.names().is_empty() {
            return (self.0.clone(), self.end());
        }
        let (from, to) = map::range(path);
        self.bounds(&from, &to)
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The partition key and the sort key.
    pub fn keys(&self) -> (Vec<u8>, Vec<u8>) {
        let mut decoder = Decoder::new(self.0.get(FIXED..).unwrap_or_default());
        let partition = decoder.bytes("partition key").unwrap_or_default().to_vec();
        let escaped = decoder.rest();
        let mut sort = Vec::with_capacity(escaped.len());
        let mut bytes = escaped
            .get(..escaped.len().saturating_sub(2))
            .unwrap_or_default()
            .iter();
        while let Some(&byte) = bytes.next() {
            sort.push(byte);
            if byte == 0 {
                // Skip the `ESCAPED_ZERO` that follows every zero byte.
                bytes.next();
            }
        }
        (partition, sort)
    }

    /// The range of all keys with the same partition key.
    pub fn partition_range(&self) -> (Vec<u8>, Vec<u8>) {
        let (partition, _) = self.keys();
        let mut encoder = Encoder::with_capacity(FIXED + partition.len() + 5);
        encoder.raw(self.0.get(..FIXED).unwrap_or_default());
        encoder.bytes(&partition);
        let from = encoder.finish();
        // Any byte may follow, so the range ends at the next possible partition key.
        let mut to = from.clone();
        while to.pop_if(|last| *last == u8::MAX).is_some() {}
        if let Some(last) = to.last_mut() {
            *last += 1;
        }
        (from, to)
    }

    /// The first key after all rows of this key.
    pub fn end(&self) -> Vec<u8> {
        debug_assert_eq!(self.0.last(), Some(&END_OF_SORT), "a prefix is terminated");
        // The last byte is END_OF_SORT, so adding one never overflows.
        let mut end = self.0.clone();
        if let Some(last) = end.last_mut() {
            *last += 1;
        }
        end
    }
}

/// The rows of strong keys ([`crate::proposals`]). Each is a value row with this byte as its part.
/// Value rows in other buckets have no part.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum StrongRow {
    /// The proposals for the value of a key.
    Value = b'v',
    /// The proposals for a lease.
    Lease = b'l',
    /// The claims of a vnode.
    Term = b't',
}

/// The key of one row.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RowKey {
    bytes: Vec<u8>,
    /// The length of the [`KeyPrefix`] at the start of `bytes`.
    prefix: usize,
    /// The offset of the leaf byte in `bytes`.
    leaf: usize,
}

/// A field of a map, as the keys of its rows name it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FieldOfRow<'a> {
    /// The step of the path, which holds the field's escaped name.
    pub(crate) step: &'a [u8],
    /// `None` for a nested map, whose rows lie deeper.
    pub(crate) leaf: Option<Leaf>,
}

impl RowKey {
    /// Decodes a row key from the store or from a peer.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(bytes);
        skip_prefix(&mut decoder)?;
        let prefix = bytes.len() - decoder.rest().len();
        let part = map::skip_path(decoder.rest())?.1.len();
        Ok(Self {
            bytes: bytes.to_vec(),
            prefix,
            leaf: bytes.len() - part - 1,
        })
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn bucket(&self) -> Option<BucketId> {
        bucket_of(&self.bytes)
    }

    /// The key that the row belongs to.
    pub fn prefix(&self) -> KeyPrefix {
        KeyPrefix(self.bytes.get(..self.prefix).unwrap_or_default().to_vec())
    }

    /// Whether the row belongs to this key.
    pub fn is_of(&self, prefix: &KeyPrefix) -> bool {
        self.prefix == prefix.0.len() && self.bytes.starts_with(&prefix.0)
    }

    /// Whether both rows belong to the same key.
    pub(crate) fn has_key_of(&self, other: &Self) -> bool {
        self.bytes.get(..self.prefix) == other.bytes.get(..other.prefix)
    }

    /// The leaf, which gives the type of the row's content.
    pub fn leaf(&self) -> Leaf {
        let code = self.bytes.get(self.leaf).copied();
        code.and_then(Leaf::of).unwrap_or(Leaf::Value)
    }

    /// The key without the part: the common beginning of all rows of this leaf.
    pub fn head(&self) -> &[u8] {
        self.bytes.get(..=self.leaf).unwrap_or_default()
    }

    /// The field of a map that the row is in; empty outside of maps.
    pub fn path(&self) -> Path {
        let suffix = self.bytes.get(self.prefix..).unwrap_or_default();
        map::decode_suffix(suffix).map_or_else(|_| Path::root(), |(path, ..)| path)
    }

    /// The range of bytes of each step of the path, outermost first.
    pub fn steps(&self) -> impl Iterator<Item = ops::Range<usize>> {
        let suffix = self.bytes.get(self.prefix..).unwrap_or_default();
        let mut begin = self.prefix;
        let ends = map::step_ends(suffix).map(|end| self.prefix + end);
        ends.map(move |end| mem::replace(&mut begin, end)..end)
    }

    /// The field that contains the row in the map at `depth`.
    pub(crate) fn field_at(&self, depth: usize) -> Option<FieldOfRow<'_>> {
        let step = self.steps().nth(depth)?;
        let leaf = (step.end == self.leaf).then(|| self.leaf());
        let step = self.bytes.get(step)?;
        Some(FieldOfRow { step, leaf })
    }

    /// Whether the row is in a field of a map.
    pub fn is_in_field(&self) -> bool {
        self.leaf > self.prefix
    }

    /// The suffix that distinguishes the rows of a leaf: an element, an actor, or nothing.
    pub fn part(&self) -> &[u8] {
        self.bytes.get(self.leaf + 1..).unwrap_or_default()
    }

    /// The type of strong row; `None` for any other row.
    pub fn strong(&self) -> Option<StrongRow> {
        let &[part] = self.part() else { return None };
        let mut all = [StrongRow::Value, StrongRow::Lease, StrongRow::Term].into_iter();
        all.find(|&row| row as u8 == part && self.leaf() == Leaf::Value)
    }

    /// The actor of a counter share; `None` for any other row.
    pub fn actor(&self) -> Option<Actor> {
        if self.leaf() != Leaf::Share {
            return None;
        }
        let mut decoder = Decoder::new(self.part());
        let actor = Actor::decode(&mut decoder).ok()?;
        (decoder.rest().is_empty() || self.lifetime_of_share().is_some()).then_some(actor)
    }

    /// The id of the lifetime whose end this row stores; `None` for any other row.
    pub fn lifetime(&self) -> Option<LifetimeId> {
        let id = lifetime_in(self.part())?;
        (self.leaf() == Leaf::Max && !self.is_in_field()).then_some(id)
    }

    /// The lifetime that a counter share belongs to; `None` unless this is a share with a lifetime.
    pub fn lifetime_of_share(&self) -> Option<LifetimeId> {
        let id = lifetime_in(self.part().get(Actor::LENGTH..)?)?;
        (self.leaf() == Leaf::Share).then_some(id)
    }

    /// Appends the lifetime `id`, if any, to the key of a counter share.
    #[must_use]
    pub fn in_lifetime(mut self, id: Option<LifetimeId>) -> Self {
        debug_assert_eq!(
            self.part().len(),
            Actor::LENGTH,
            "the lifetime directly follows the actor"
        );
        self.bytes
            .extend(id.into_iter().flat_map(|id| id.get().to_be_bytes()));
        self
    }

    /// The range that is cleared, if the row records a clear.
    pub fn cleared(&self) -> Option<Bounds> {
        if self.leaf() != Leaf::Cleared {
            return None;
        }
        let prefix = self.prefix();
        let path = self.path();
        match ClearScope::of(self.part())? {
            ClearScope::Leaf(leaf) => Some(prefix.leaf_range(&path, leaf)),
            ClearScope::Below => Some(prefix.field_range(&path)),
        }
    }

    /// The key of another actor's share of the same counter, without a lifetime.
    #[must_use]
    pub fn share_of(&self, actor: Actor) -> Self {
        let mut encoder = Encoder::with_capacity(self.leaf + 1 + Actor::LENGTH);
        encoder.raw(self.head());
        actor.encode(&mut encoder);
        Self {
            bytes: encoder.finish(),
            ..*self
        }
    }

    /// The vnode of the row, on a ring with 2^`bits` partitions.
    pub fn vnode(&self, bits: QBits) -> Option<(u8, PartitionId)> {
        Some((*self.bytes.first()?, bits.partition(token_of(&self.bytes)?)))
    }
}

impl fmt::Display for RowKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.bytes.escape_ascii())
    }
}

/// The range of the `data` table that belongs to a vnode.
pub fn data_range(vnode: VnodeId, bits: QBits) -> (Vec<u8>, Vec<u8>) {
    let n = u8::from(vnode.n);
    let (first, last) = vnode.partition.range(bits);
    let key = |n: u8, token: u64| [&[n][..], &token.to_be_bytes()].concat();
    let end = match last.0.checked_add(1) {
        Some(next) => key(n, next),
        None => vec![n + 1],
    };
    (key(n, first.0), end)
}

/// The key of the row of an archive.
pub(crate) fn archive_key(vnode: VnodeId, bits: QBits, name: u64) -> RowKey {
    let (first, _) = vnode.partition.range(bits);
    let prefix = KeyPrefix::new(
        vnode.n.into(),
        first,
        RESERVED_BUCKET,
        &name.to_be_bytes(),
        &[],
    );
    prefix.row(Leaf::Value, &[])
}

/// The range of a vnode's archive rows, which sort before all its other rows.
pub(crate) fn archive_range(vnode: VnodeId, bits: QBits) -> Bounds {
    let (from, _) = data_range(vnode, bits);
    let to = [&from[..], &(RESERVED_BUCKET.0 + 1).to_be_bytes()].concat();
    (from, to)
}

/// The key of a vnode's term row, at the vnode's last token and so apart from the archives.
pub(crate) fn term_prefix(vnode: VnodeId, bits: QBits) -> KeyPrefix {
    let (_, last) = vnode.partition.range(bits);
    KeyPrefix::new(vnode.n.into(), last, RESERVED_BUCKET, b"term", &[])
}

/// Returns the bytes of the [`KeyPrefix`] with which a row key, or a bound of a range, begins.
pub fn prefix_of(key: &[u8]) -> Option<&[u8]> {
    let mut decoder = Decoder::new(key);
    skip_prefix(&mut decoder).ok()?;
    key.get(..key.len() - decoder.rest().len())
}

/// Returns the token of a complete or partial row key.
pub(crate) fn token_of(key: &[u8]) -> Option<Token> {
    Some(Token(u64::from_be_bytes(*key.get(1..)?.first_chunk()?)))
}

/// Returns the vnode of a complete or partial row key.
pub(crate) fn vnode_of(key: &[u8], bits: QBits) -> Option<VnodeId> {
    Some(VnodeId {
        n: ReplicaCount::new(*key.first()?).ok()?,
        partition: bits.partition(token_of(key)?),
    })
}

/// Returns the bucket of a complete or partial row key.
pub(crate) fn bucket_of(key: &[u8]) -> Option<BucketId> {
    Some(BucketId(u64::from_be_bytes(*key.get(9..)?.first_chunk()?)))
}

/// Returns true if `key` may be a lifetime row. Checks only the suffix, so false positives are
/// possible.
pub(crate) fn ends_like_lifetime(key: &[u8]) -> bool {
    let end = key.last_chunk::<{ 2 + size_of::<LifetimeId>() }>();
    end.is_some_and(|end| end.starts_with(&[END_OF_SORT, Leaf::Max.code()]))
}

fn lifetime_in(bytes: &[u8]) -> Option<LifetimeId> {
    LifetimeId::new(u64::from_be_bytes(bytes.try_into().ok()?))
}

fn skip_prefix(decoder: &mut Decoder<'_>) -> Result<(), DecodeError> {
    decoder.u8("n")?;
    decoder.u64("token")?;
    decoder.u64("bucket")?;
    decoder.bytes("partition key")?;
    loop {
        if decoder.u8("sort key")? == 0 {
            match decoder.u8("sort key")? {
                ESCAPED_ZERO => {}
                END_OF_SORT => return Ok(()),
                _ => return Err(DecodeError::Invalid { field: "sort key" }),
            }
        }
    }
}

/// The id in the keys of rows that belong to no bucket.
pub const RESERVED_BUCKET: BucketId = BucketId(0);
/// Stands for all buckets in polls and journals. No real id is this close to the reserved id.
pub const ALL_BUCKETS: BucketId = BucketId(u64::MAX);
/// The length of n, token and bucket in a key.
const FIXED: usize = 17;
const ESCAPED_ZERO: u8 = 255;
const END_OF_SORT: u8 = 1;
