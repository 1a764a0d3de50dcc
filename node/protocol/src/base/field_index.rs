//! The stored form of secondary indexes.
//!
//! ```text
//!   "term"  | bucket u64 | hash u64 | term | row key  ->  build number     an entry
//!   "built" | vnode | bucket u64 | hash u64           ->  the build        a marker
//! ```
//!
//! All vnodes share one range of entries, so a find needs one seek. An entry ends with the whole
//! row key, because two long elements of a set can have the same term. The indexes are local to a
//! node, and `node/lifecycle/field_indexes` maintains them.
//!
//! Row keys keep a partition key together, so its entries for one term are one range. In an index
//! within partition keys, [the partition key](IndexDefinition::entry_prefix) precedes the term, so
//! all its entries are one range.

use std::collections::BTreeSet;
use std::ops::Range;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::base::keys::{Bounds, KeyPrefix, prefix_of, vnode_end, vnode_prefix};
use crate::base::storage::{Budget, ReadAhead, Source, SourceError, Table, decode_row};
use crate::mutants::mutant;
use crdt::kinds::Leaf;
use crdt::kinds::map::Path;
use ring::{BucketId, PartitionId, ReplicaCount, VnodeId};
use wire::{Candidate, CandidatePage, FieldPath, IndexDefinition, IndexOrder, Key, Partitions};

/// Identifies an index in one generation of its bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct IndexId {
    pub(crate) bucket: BucketId,
    /// A hash of the generation and the definition. The lowest bit is set for a plain index of
    /// numbers, so that an entry can be decoded after its index is dropped.
    pub(crate) hash: u64,
}

/// The definition of an index, as vnodes need it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FieldIndex {
    pub(crate) id: IndexId,
    pub(crate) n: ReplicaCount,
    /// The field's path as row keys contain it.
    path: ByteBuf,
    /// `None` for a plain index, whose marker keeps the form of format 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    definition: Option<Box<IndexDefinition>>,
}

/// One node's part of a find.
#[derive(Debug, Clone)]
pub struct IndexSearch {
    pub(crate) index: IndexId,
    pub(crate) n: ReplicaCount,
    /// The bytes that precede the position in each searched entry.
    pub(crate) prefix: Vec<u8>,
    pub(crate) positions: Range<Vec<u8>>,
    pub(crate) is_descending: bool,
    /// The most entries to read.
    pub(crate) limit: usize,
    /// The searched partitions that the node owns in the layout that it reads by.
    pub(crate) partitions: Partitions,
}

impl IndexId {
    /// Returns the order of a plain index. The terms of other indexes end like those of texts.
    pub(crate) fn order(self) -> IndexOrder {
        if self.hash & 1 == 0 {
            IndexOrder::Text
        } else {
            IndexOrder::Numbers
        }
    }

    pub(crate) fn marker_key(self, vnode: VnodeId) -> Vec<u8> {
        [MARKER, &vnode_prefix(vnode), &self.to_bytes()].concat()
    }

    fn entry_key(self, prefix: &[u8], term: &[u8], row: &[u8]) -> Vec<u8> {
        [ENTRY, &self.to_bytes(), prefix, term, row].concat()
    }

    fn to_bytes(self) -> [u8; ID_BYTES] {
        (u128::from(self.bucket.0) << 64 | u128::from(self.hash)).to_be_bytes()
    }
}

impl FieldIndex {
    /// Returns the index for one generation of a bucket.
    pub fn new(bucket: BucketId, n: ReplicaCount, index: impl Into<IndexDefinition>) -> Self {
        let index = index.into();
        let path = encode_path(&index.field);
        let mut hash = xxh3_64_with_seed(&path, bucket.0);
        let plain_order = index.to_plain().map(|plain| plain.order);
        if plain_order.is_none() {
            let members = index.members().iter().map(|member| &member.path);
            let paths = members.chain([&index.name]).map(encode_path);
            let orders = (0..).map_while(|part| Some(index.order_of(part)?.name().into()));
            hash = (paths.chain(orders)).fold(hash, |hash, piece| xxh3_64_with_seed(&piece, hash));
        }
        if index.is_within_partition_key {
            hash = xxh3_64_with_seed(b"within", hash);
        }
        let hash = hash << 1 | u64::from(plain_order == Some(IndexOrder::Numbers));
        Self {
            id: IndexId { bucket, hash },
            n,
            path: path.into(),
            definition: plain_order.is_none().then(|| Box::new(index)),
        }
    }

    /// Returns whether a row of the index's bucket is the indexed register, or an indexed element.
    pub(crate) fn covers(&self, row: &[u8]) -> bool {
        self.leaf_of(row).is_some()
    }

    /// Returns whether a value, and each of its indexed members, has a place in its order.
    pub(crate) fn fits(&self, value: &[u8]) -> bool {
        match &self.definition {
            Some(definition) => definition.misfit(value).is_none(),
            None => self.term(value).is_some(),
        }
    }

    /// Returns the type and the part of a row of the indexed field, whatever its kind.
    pub(crate) fn field_row<'a>(&self, row: &'a [u8]) -> Option<(Leaf, &'a [u8])> {
        let suffix = row.get(prefix_of(row)?.len()..)?;
        let (&code, part) = suffix.strip_prefix(&self.path[..])?.split_first()?;
        Some((Leaf::of(code)?, part))
    }

    /// Returns the keys of the entries for a stored row of the index's bucket.
    pub(crate) fn entries(
        &self,
        key: &[u8],
        stored: Option<&[u8]>,
    ) -> Result<BTreeSet<Vec<u8>>, SourceError> {
        let Some(((leaf, element), stored)) = self.leaf_of(key).zip(stored) else {
            return Ok(BTreeSet::new());
        };
        let row = decode_row(key, stored)?;
        let prefix = self.entry_prefix(key);
        let entry = |version: &crdt::Version| {
            let term = self.term(if leaf == Leaf::Register {
                &version.body
            } else {
                element
            })?;
            let entry_of = |row| Some(self.id.entry_key(&prefix, &term, row));
            mutant!(EntryWithoutRow => return entry_of(prefix_of(key)?));
            entry_of(key)
        };
        let versions = row.versions().values();
        mutant!(OnlyWinnersIndexed => {
            let winner = versions.max_by_key(|version| version.hlc);
            return Ok(winner.and_then(entry).into_iter().collect());
        });
        // A losing version shows again when another replica has removed the winner.
        Ok(versions.filter_map(entry).collect())
    }

    fn entry_prefix(&self, row: &[u8]) -> Vec<u8> {
        let within = self
            .definition
            .as_ref()
            .filter(|index| index.is_within_partition_key);
        within
            .and_then(|index| Some(index.entry_prefix(&KeyPrefix::at_start_of(row)?.keys().0)))
            .unwrap_or_default()
    }

    fn term(&self, value: &[u8]) -> Option<Vec<u8>> {
        match &self.definition {
            Some(definition) => definition.term(value),
            None => self.id.order().term(value),
        }
    }

    /// Returns the type and the part of an indexed row.
    fn leaf_of<'a>(&self, row: &'a [u8]) -> Option<(Leaf, &'a [u8])> {
        let (leaf, part) = self.field_row(row)?;
        matches!(
            leaf,
            Leaf::Register | Leaf::Element | Leaf::GrowElement | Leaf::RemoveWinsElement
        )
        .then_some((leaf, part))
    }
}

impl IndexSearch {
    /// Returns the vnode that the search concerns, if there is exactly one.
    pub(crate) fn sole_vnode(&self) -> Option<VnodeId> {
        let mut partitions = self.partitions.iter().map(PartitionId);
        let partition = partitions.next().filter(|_| partitions.next().is_none())?;
        Some(VnodeId {
            n: self.n,
            partition,
        })
    }

    pub(crate) fn range(&self) -> ReadAhead {
        let key = |position| self.index.entry_key(&self.prefix, position, &[]);
        ReadAhead {
            table: Table::Meta,
            keys: key(&self.positions.start)..key(&self.positions.end),
            entries: self.limit,
            reverse: self.is_descending,
        }
    }

    /// Reads the candidates of all vnodes. The page claims no partition yet.
    pub(crate) fn run(&self, source: &dyn Source) -> Result<CandidatePage, SourceError> {
        let mut candidates = Vec::new();
        let budget = Budget::step(self.limit).within(PAGE_BYTES);
        let has_stopped = self.range().visit_keys(source, budget, |entry| {
            let corrupt = || SourceError::corrupt(entry, "not an index entry");
            candidates.push(candidate_of(entry, &self.prefix).ok_or_else(corrupt));
        })?;
        let mut candidates: Vec<_> = candidates.into_iter().collect::<Result<_, _>>()?;
        candidates.dedup();
        let last = candidates.last().filter(|_| has_stopped);
        Ok(CandidatePage {
            next: last.map(|last| last.passed(self.is_descending)),
            candidates,
            is_descending: self.is_descending,
            ..CandidatePage::default()
        })
    }
}

/// Returns a path as row keys contain it.
fn encode_path(path: &FieldPath) -> Vec<u8> {
    let names = path.names().iter().map(|name| name.to_vec().into());
    // A `FieldPath` is within the limits of a `Path`.
    Path::new(names.collect()).unwrap_or_default().prefix()
}

fn candidate_of(entry: &[u8], entry_prefix: &[u8]) -> Option<Candidate> {
    let (_, row) = decode_entry(entry)?;
    let prefix = KeyPrefix::at_start_of(row)?;
    let end = entry.len() - row.len() + prefix.as_bytes().len();
    let (partition, sort) = prefix.keys();
    Some(Candidate {
        position: entry
            .get(ENTRY.len() + ID_BYTES + entry_prefix.len()..end)?
            .to_vec()
            .into(),
        key: Key {
            partition: partition.into(),
            sort: sort.into(),
        },
    })
}

/// Returns the index and the row key in the key of an entry.
pub(crate) fn decode_entry(entry: &[u8]) -> Option<(IndexId, &[u8])> {
    let (bucket, rest) = entry.strip_prefix(ENTRY)?.split_first_chunk()?;
    let (hash, position) = rest.split_first_chunk()?;
    let id = IndexId {
        bucket: BucketId(u64::from_be_bytes(*bucket)),
        hash: u64::from_be_bytes(*hash),
    };
    Some((id, id.order().skip_term(position)?))
}

/// Returns whether a key of the table `meta` lies within an index.
pub fn is_in_index(key: &[u8]) -> bool {
    key.starts_with(ENTRY)
}

/// Returns the range of the entries of all indexes. Its end lies in no index.
pub fn all_entries() -> Bounds {
    (ENTRY.to_vec(), b"tern".to_vec())
}

pub(crate) fn markers_of_vnode(vnode: VnodeId) -> Bounds {
    (
        [MARKER, &vnode_prefix(vnode)].concat(),
        [MARKER, &vnode_end(vnode)].concat(),
    )
}

const ENTRY: &[u8] = b"term";
const MARKER: &[u8] = b"built";
const ID_BYTES: usize = 16;
/// Limits a page of very long keys.
const PAGE_BYTES: usize = 64 << 10;
