//! Secondary indexes, and finding documents by a field.
//!
//! A merge never invents a version. So if the merge of r replicas shows a value, one of those
//! replicas stores that value. Each node indexes the versions that it stores. The client unites the
//! *candidates* of r owners of each partition, and confirms each candidate with an ordinary read. A
//! surplus index entry costs one read, and only a missing entry could make an answer wrong.
//!
//! Nodes also list the documents that may lack an indexed field. A find can ask for those as
//! further candidates ([`Lacking`]).

use std::ops::Range;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use crate::field_path::FieldPath;
use crate::index_definition::IndexDefinition;
use crate::index_order::{Condition, IndexOrder};
use crate::requests::Key;
use ring::{LayoutId, mutant};

/// The most indexes of one bucket.
pub const MAX_BUCKET_INDEXES: usize = 8;
/// The most indexes of a cluster.
pub const MAX_INDEXES: usize = 1_000;
/// The most bytes of all names in the path of an index.
pub const MAX_INDEX_PATH: usize = 255;
/// The most candidates that a node returns for one request.
pub const MAX_CANDIDATES: u32 = 1_024;
/// The greatest limit of a count, which keeps the keys of its hits in memory.
pub const MAX_COUNT: u32 = 100_000;

/// A plain index: one of text or numbers that is named after its field. [`IndexDefinition`] can
/// describe every index.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Index {
    /// The indexed field.
    pub field: FieldPath,
    /// How the values are compared.
    pub order: IndexOrder,
}

/// An index that a node has not finished building.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct IndexBuild {
    /// The bucket's name.
    pub bucket: String,
    /// The name of the index, as [`FieldPath`] prints it.
    pub field: String,
    /// The progress, from 0 to 99.
    pub percent: u8,
}

/// Asks one node for its candidates.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindRequest {
    /// The bucket's name.
    pub bucket: String,
    /// The name of the index.
    pub field: FieldPath,
    /// The wanted values. In a compound index, those of the member behind the leading ones.
    pub condition: Condition,
    /// Whether the condition is a range of numbers, which an index of text must refuse.
    pub needs_numbers: bool,
    /// Where to continue. `None` for the beginning.
    pub cursor: Option<FindCursor>,
    /// The most candidates to return, from 1 to [`MAX_CANDIDATES`].
    pub limit: u32,
    /// How many owners of each partition must answer. `None` for the bucket's default.
    pub r: Option<u8>,
    /// How long the node may take, in milliseconds.
    pub timeout_ms: u32,
    /// Further conditions, and the direction. `None` stands for their defaults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub extension: Option<FindExtension>,
    /// Asks for the documents that lack the field. Needs an extension, and format 10.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lacking: Option<Lacking>,
}

/// How a find treats the documents that may lack the indexed field.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Lacking {
    /// They are candidates as if they stored this value.
    As(ByteBuf),
    /// They are the only candidates, and their positions have no term.
    Only,
}

/// The leading values, the direction and the partition key of a [`FindRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindExtension {
    /// The values of the first members of a compound index. `None` for a missing member.
    pub leading: Vec<Option<ByteBuf>>,
    /// Whether the greatest position comes first.
    pub is_descending: bool,
    /// The only partition key to search.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub within: Option<ByteBuf>,
}

/// A position in an index, which is valid at every node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindCursor {
    /// See [`FindBasis::index`].
    pub index: u64,
    /// The first position to return. A descending find returns the positions before it.
    pub from: ByteBuf,
}

/// The answer to a [`FindRequest`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindResponse {
    /// The node's view of the cluster.
    pub basis: FindBasis,
    /// The candidates.
    pub page: CandidatePage,
    /// Whether the node misses writes, because its disk is full or it lags. Many of its candidates
    /// may then be outdated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_stale: bool,
}

/// Replies count towards one quorum only if they have the same basis.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FindBasis {
    /// The layout that the node reads by.
    pub layout: LayoutId,
    /// The number of partitions in that layout.
    pub partitions: u32,
    /// The node's region.
    pub region: String,
    /// A hash of the index, the bucket's generation, and the find's partition key if it has one.
    pub index: u64,
    /// The order of a plain index.
    pub order: IndexOrder,
    /// The r of the request, or the bucket's default.
    pub r: u8,
    /// The index, unless it is plain.
    #[serde(default)]
    pub definition: Option<IndexDefinition>,
    /// Documents lacked the field when the index was created. This matters only to a find that gets
    /// no [such candidates](Lacking), as in clients of 0.7.0.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lacks_defaults: bool,
}

/// The candidates in a range of an index.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CandidatePage {
    /// The candidates, in the direction of the find.
    pub candidates: Vec<Candidate>,
    /// Where the search has stopped, for [`FindCursor::from`]. `None` at the end of the range.
    pub next: Option<ByteBuf>,
    /// The partitions whose candidates are complete, and count towards r.
    pub partitions: Partitions,
    /// Whether a partition is left out because its index is still being built.
    pub is_building: bool,
    /// Whether a partition is left out because its vnode does not count for reads.
    pub is_catching_up: bool,
    /// Whether the page belongs to a descending find.
    #[serde(default)]
    pub is_descending: bool,
    /// Whether the index has skipped a value in one of the partitions.
    #[serde(default)]
    pub has_skipped: bool,
    /// The format that the cluster has turned on. 0 from nodes of 0.7.0.
    #[serde(default)]
    pub format: u8,
    /// Whether the [`Lacking`] documents are incomplete, because an upgrade is still listing them.
    #[serde(default)]
    pub omits_lacking: bool,
    /// The positions of the candidates whose keys are empty at a node, once for each such node.
    #[serde(default)]
    pub emptied: Vec<ByteBuf>,
}

/// A set of partitions, with one bit for each.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Partitions(ByteBuf);

/// A key of which some replica stores a value that may match.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Candidate {
    /// The [term](IndexDefinition::term) of the value, followed by the key as nodes store it.
    pub position: ByteBuf,
    /// The key.
    pub key: Key,
}

impl Candidate {
    /// Returns the first position behind all index entries of this candidate.
    #[must_use]
    pub fn end(&self) -> ByteBuf {
        [&self.position[..], &[u8::MAX]].concat().into()
    }

    /// Returns the position from which a find continues after this candidate.
    #[must_use]
    pub fn passed(&self, is_descending: bool) -> ByteBuf {
        if is_descending {
            self.position.clone()
        } else {
            self.end()
        }
    }
}

impl CandidatePage {
    /// Adds the page of another shard or node, which begins at the same position.
    pub fn unite(&mut self, other: Self) {
        self.partitions.extend(other.partitions.iter());
        self.is_building |= other.is_building;
        self.has_skipped |= other.has_skipped;
        self.format = self.format.max(other.format);
        self.omits_lacking |= other.omits_lacking;
        self.emptied.extend(other.emptied);
        self.is_catching_up |= other.is_catching_up;
        self.is_descending |= other.is_descending;
        let is_descending = self.is_descending;
        // Behind the earlier stop, the candidates of one of the two are missing.
        self.next = earlier(self.next.take(), other.next, is_descending);
        self.candidates.extend(other.candidates);
        if let Some(next) = &self.next {
            self.candidates
                .retain(|candidate| (candidate.position < *next) != is_descending);
        }
        self.candidates.sort();
        self.candidates.dedup();
        if is_descending {
            self.candidates.reverse();
        }
    }

    /// Drops the candidates that `r` owners show as empty, which saves their reads.
    pub(crate) fn drop_emptied(&mut self, r: u8) {
        let mut reports = std::mem::take(&mut self.emptied);
        reports.sort_unstable();
        let by_key = reports.chunk_by(PartialEq::eq);
        let empty = Vec::from_iter(by_key.filter_map(|owners| owners.get(..r.into())?.first()));
        (self.candidates).retain(|it| empty.binary_search(&&it.position).is_err());
    }
}

/// Returns the stop that a find in this direction reaches first.
fn earlier(one: Option<ByteBuf>, other: Option<ByteBuf>, is_descending: bool) -> Option<ByteBuf> {
    mutant!(FindKeepsLongestPage => return one.max(other));
    let stops = one.into_iter().chain(other);
    if is_descending {
        stops.max()
    } else {
        stops.min()
    }
}

impl Partitions {
    /// Returns whether the set has a partition.
    #[must_use]
    pub fn contains(&self, partition: u32) -> bool {
        self.0
            .get(partition as usize / 8)
            .is_some_and(|byte| byte >> (partition % 8) & 1 == 1)
    }

    /// Returns whether the set has no partition.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.iter().next().is_none()
    }

    /// Returns the partitions in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u32> {
        (0..)
            .take(self.0.len().saturating_mul(8))
            .filter(|&partition| self.contains(partition))
    }
}

impl Extend<u32> for Partitions {
    fn extend<I: IntoIterator<Item = u32>>(&mut self, partitions: I) {
        for partition in partitions {
            let (at, bit) = (partition as usize / 8, 1 << (partition % 8));
            if let Some(byte) = self.0.get_mut(at) {
                *byte |= bit;
            } else {
                self.0.resize(at, 0);
                self.0.push(bit);
            }
        }
    }
}

impl FindRequest {
    /// Returns whether the greatest position comes first.
    #[must_use]
    pub fn is_descending(&self) -> bool {
        self.extension
            .as_ref()
            .is_some_and(|extension| extension.is_descending)
    }

    /// Returns the partition key to which the find is restricted.
    #[must_use]
    pub fn partition_key(&self) -> Option<&[u8]> {
        Some(self.extension.as_ref()?.within.as_ref()?)
    }

    /// Returns the term of all candidates, if the find gives one value for every part of the index.
    #[must_use]
    pub fn sole_term(&self, index: &IndexDefinition) -> Option<Vec<u8>> {
        match self.lacking {
            Some(Lacking::Only) => Some(Vec::new()),
            _ => index.sole_term(self.leading(), &self.condition),
        }
    }

    /// Returns the wanted values of the first members of a compound index.
    #[must_use]
    pub fn leading(&self) -> &[Option<ByteBuf>] {
        self.extension
            .as_ref()
            .map_or(&[], |extension| &extension.leading)
    }

    /// Returns the positions that remain to be searched, or `None` if the index cannot answer the
    /// condition. The cursor only narrows the range, so an edited cursor shows nothing outside.
    #[must_use]
    pub fn positions(&self, index: &IndexDefinition) -> Option<Range<Vec<u8>>> {
        let Range { start, end } = match self.lacking {
            Some(Lacking::Only) => Vec::new()..vec![u8::MAX],
            _ => index.positions(self.leading(), &self.condition)?,
        };
        Some(
            match self.cursor.as_ref().map(|cursor| cursor.from.to_vec()) {
                Some(from) if self.is_descending() => start..end.min(from),
                Some(from) => start.max(from)..end,
                None => start..end,
            },
        )
    }

    /// Returns the index that a node has searched for this request.
    #[must_use]
    pub fn index_in(&self, basis: &FindBasis) -> IndexDefinition {
        basis
            .definition
            .clone()
            .unwrap_or_else(|| self.plain_index(basis.order))
    }

    /// Returns the end of a candidate's position: its key, as nodes store it.
    #[must_use]
    pub fn stored_key<'a>(&self, index: &IndexDefinition, candidate: &'a Candidate) -> &'a [u8] {
        match self.lacking {
            Some(Lacking::Only) => &candidate.position,
            _ => index.skip_term(&candidate.position).unwrap_or_default(),
        }
    }

    /// Returns the positions at which a document is a hit. `values` are those of its field.
    #[must_use]
    pub fn hits(
        &self,
        index: &IndexDefinition,
        stored_key: &[u8],
        values: &[impl AsRef<[u8]>],
    ) -> Vec<ByteBuf> {
        if self.lacking == Some(Lacking::Only) {
            return Vec::from_iter(values.is_empty().then(|| stored_key.to_vec().into()));
        }
        let values = values.iter().map(AsRef::as_ref);
        let matching = values.filter(|it| index.matches(self.leading(), &self.condition, it));
        let terms = matching.filter_map(|value| index.term(value));
        let positions = terms.map(|term| [&term[..], stored_key].concat().into());
        mutant!(FindMatchesLeastElement => return positions.take(1).collect());
        positions.collect()
    }

    fn plain_index(&self, order: IndexOrder) -> IndexDefinition {
        let field = self.field.clone();
        IndexDefinition::from(&Index { field, order })
    }
}
