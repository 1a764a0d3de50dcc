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
//!
//! Behind the gate, each indexed field also has a **list of lacking documents**. The list is stored
//! like an index whose only term is the empty text:
//!
//! ```text
//!   "term" | bucket u64 | hash u64 | 0 1 | key's prefix  ->  build number | u8 is empty | dots
//! ```

use std::collections::BTreeSet;
use std::ops::{ControlFlow, Range};

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::base::keys::{Bounds, KeyPrefix, RowKey, prefix_of, vnode_end, vnode_prefix};
use crate::base::storage::{KeyRange, ReadAhead, Source, SourceError, Table, decode_row};
use crate::mutants::mutant;
use crdt::codec::{Decoder, Encoder};
use crdt::dots::DotSet;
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
    pub(crate) lacking: Option<LackingSearch>,
}

/// The part of a find that reads the list of lacking documents.
#[derive(Debug, Clone)]
pub(crate) struct LackingSearch {
    pub(crate) list: IndexId,
    /// The term at which these documents are candidates.
    pub(crate) term: Vec<u8>,
    /// The prefixes of the searched keys.
    pub(crate) keys: Range<Vec<u8>>,
}

/// Why a key is in a list of lacking documents.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct LackingEntry {
    /// The key shows nothing at this owner.
    pub(crate) is_empty: bool,
    /// The entry stays until every owner has those of these events that this owner has.
    pub(crate) awaited: DotSet,
}

impl LackingEntry {
    /// Returns the bytes that follow the build number.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut encoder = Encoder::with_capacity(64);
        encoder.u8(self.is_empty.into());
        self.awaited.encode(&mut encoder);
        encoder.finish()
    }

    /// Decodes a value, including its build number.
    pub(crate) fn decode(value: &[u8]) -> Option<Self> {
        let (&is_empty, awaited) = value.get(size_of::<u64>()..)?.split_first()?;
        Some(Self {
            is_empty: is_empty == 1,
            awaited: DotSet::decode(&mut Decoder::new(awaited)).ok()?,
        })
    }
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

    /// Returns the key of an entry in a list of lacking documents.
    pub(crate) fn lacking_key(self, key: &[u8]) -> Vec<u8> {
        self.entry_key(&[], EMPTY_TEXT, key)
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

    /// Returns the list of the documents that lack this index's field. All indexes of a field share
    /// that list.
    #[must_use]
    pub fn lacking_list(&self) -> Self {
        Self {
            id: self.id_of_lacking_list(),
            n: self.n,
            path: self.path.clone(),
            definition: None,
        }
    }

    pub(crate) fn id_of_lacking_list(&self) -> IndexId {
        let bucket = self.id.bucket;
        let hash = xxh3_64_with_seed(&self.path, !bucket.0) << 1;
        IndexId { bucket, hash }
    }

    pub(crate) fn is_lacking_list(&self) -> bool {
        self.id == self.id_of_lacking_list()
    }

    /// Returns the key of the field's register in a document.
    pub(crate) fn register_in(&self, key: &KeyPrefix) -> Result<RowKey, SourceError> {
        let row = [key.as_bytes(), &self.path, &[Leaf::Register.code()]].concat();
        RowKey::decode(&row).map_err(|error| SourceError::senseless(&row, error))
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

    /// Returns the entries that are read first.
    pub(crate) fn range(&self) -> ReadAhead {
        match self.lacking.as_ref().filter(|_| self.positions.is_empty()) {
            Some(lacking) => self.range_of(lacking.list, EMPTY_TEXT, &lacking.keys),
            None => self.range_of(self.index, &self.prefix, &self.positions),
        }
    }

    fn range_of(&self, index: IndexId, prefix: &[u8], positions: &Range<Vec<u8>>) -> ReadAhead {
        let key = |position| index.entry_key(prefix, position, &[]);
        ReadAhead {
            table: Table::Meta,
            keys: key(&positions.start)..key(&positions.end),
            entries: self.limit,
            reverse: self.is_descending,
        }
    }

    /// Reads the candidates of all vnodes. The page claims no partition yet.
    pub(crate) fn run(&self, source: &dyn Source) -> Result<CandidatePage, SourceError> {
        let stored = self.range_of(self.index, &self.prefix, &self.positions);
        let mut page = self.read(&stored, (&self.prefix, &[]), source)?;
        if let Some(LackingSearch { list, term, keys }) = &self.lacking {
            let lacking = self.range_of(*list, EMPTY_TEXT, keys);
            page.unite(self.read(&lacking, (EMPTY_TEXT, term), source)?);
        }
        Ok(page)
    }

    /// Reads entries whose positions follow `prefix`, and puts `term` before each position.
    fn read(
        &self,
        range: &ReadAhead,
        (prefix, term): (&[u8], &[u8]),
        source: &dyn Source,
    ) -> Result<CandidatePage, SourceError> {
        let mut page = CandidatePage {
            is_descending: self.is_descending,
            ..CandidatePage::default()
        };
        let keys = KeyRange {
            from: &range.keys.start,
            to: &range.keys.end,
            reverse: range.reverse,
        };
        let (mut entries, mut bytes) = (0, 0);
        source.try_scan_range(Table::Meta, keys, &mut |entry, value| {
            let corrupt = || SourceError::corrupt(entry, "not an index entry");
            let candidate = candidate_of(entry, prefix, term).ok_or_else(corrupt)?;
            // Most emptied keys need no read, so a run of deletes must not use up the limit.
            match LackingEntry::decode(value).is_some_and(|it| it.is_empty) {
                true => page.emptied.push(candidate.position.clone()),
                false => entries += 1,
            }
            bytes += entry.len() + term.len();
            let is_full = entries >= self.limit || bytes >= PAGE_BYTES;
            page.next = is_full.then(|| candidate.passed(self.is_descending));
            page.candidates.push(candidate);
            Ok(match is_full {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            })
        })?;
        page.candidates.dedup();
        Ok(page)
    }
}

/// Returns a path as row keys contain it.
fn encode_path(path: &FieldPath) -> Vec<u8> {
    let names = path.names().iter().map(|name| name.to_vec().into());
    // A `FieldPath` is within the limits of a `Path`.
    Path::new(names.collect()).unwrap_or_default().prefix()
}

fn candidate_of(entry: &[u8], entry_prefix: &[u8], term: &[u8]) -> Option<Candidate> {
    let (_, row) = decode_entry(entry)?;
    let prefix = KeyPrefix::at_start_of(row)?;
    let end = entry.len() - row.len() + prefix.as_bytes().len();
    let (partition, sort) = prefix.keys();
    let position = entry.get(ENTRY.len() + ID_BYTES + entry_prefix.len()..end)?;
    Some(Candidate {
        position: [term, position].concat().into(),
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
/// The term of the empty text.
const EMPTY_TEXT: &[u8] = &[0, 1];
const ID_BYTES: usize = 16;
/// Limits a page of very long keys.
const PAGE_BYTES: usize = 64 << 10;
