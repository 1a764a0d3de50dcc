//! Archives of old actors, which keep contexts and messages short however often nodes restart.
//!
//! Every start of a vnode permanently adds an actor to the clock. Once enough actors have
//! accumulated, an owner writes the bases of its clock to a reserved row, as an [`Archive`]. The
//! row is replicated like any other, and is never changed or deleted.
//!
//! ```text
//!   key    the first token of the partition | bucket 0 | name: a hash of all its bases
//!   body   u8 format = 1 | u64 name of its parent, or 0 | varint events | the bases that differ
//! ```
//!
//! Once every owner has the row, tokens and messages carry only the archive's name and the
//! difference from the archive. No information is lost, and stored rows and clocks never refer to a
//! name. A node refuses a request that names an unknown archive: with only the difference as its
//! context, a delete would remove less on that node than on the other owners.
//!
//! Counter shares cannot be compacted in this way. A late increment from an ended actor carries the
//! actor's running total, so the compacted increments would be counted twice.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

use crate::base::keys::{RESERVED_BUCKET, RowKey, archive_key, archive_range};
use crate::base::messages::{ExpandsArchives, name_in};
use crate::base::storage::{Source, SourceError, Table, decode_keyed};
use crate::mutants::mutant;
use crdt::codec::{DecodeError, Decoder, Encoder};
use crdt::dots::{Archive, DotSet};
use crdt::{Clock, Dot, Row};
use ring::{QBits, VnodeId};

/// The archives of one vnode.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Archives {
    /// The archives by name. Each holds only the difference from its parent, because full copies
    /// would take quadratic space.
    stored: BTreeMap<u64, Stored>,
    /// The archive that the vnode's clock shares.
    used: Option<Arc<Archive>>,
}

/// The decoded row of an archive.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Stored {
    /// The event that wrote the row.
    dot: Dot,
    parent: u64,
    /// The number of dots in the archive, including its ancestors.
    events: u64,
    added: DotSet,
}

impl Archives {
    /// Reads the archives of a vnode.
    pub(crate) fn recover(
        id: VnodeId,
        bits: QBits,
        source: &dyn Source,
    ) -> Result<Self, SourceError> {
        let mut archives = Self::default();
        let (from, to) = archive_range(id, bits);
        source.try_scan(Table::Data, &from, &to, &mut |key, stored| {
            let keyed = decode_keyed(key, stored)?;
            archives.observe(&keyed.key, &keyed.row);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(archives)
    }

    /// Returns true if `key` is the row key of an archive.
    pub(crate) fn is_row(key: &RowKey) -> bool {
        key.bucket() == Some(RESERVED_BUCKET) && key.part().is_empty()
    }

    /// Records the archive in `row`. An archive that this release cannot decode stays unknown.
    pub(crate) fn observe(&mut self, key: &RowKey, row: &Row) {
        // Two owners may have written the same archive.
        let version = row.versions().iter().next();
        let stored = version.and_then(|(&dot, version)| Stored::decode(dot, &version.body).ok());
        if let (Ok(name), Some(stored)) = (key.prefix().keys().0.try_into(), stored) {
            self.stored.insert(u64::from_be_bytes(name), stored);
        }
    }

    /// Returns the archive that the vnode's clock shares.
    pub fn used(&self) -> Option<&Arc<Archive>> {
        self.used.as_ref()
    }

    /// Returns the largest archive that `clock` covers and whose own dot passes `accepts`. `None`
    /// unless that archive is larger than the archive in use.
    pub(crate) fn successor(
        &self,
        clock: &Clock,
        accepts: impl Fn(Dot) -> bool,
    ) -> Option<Arc<Archive>> {
        let used = self.used().map(|used| (used.events(), used.name()));
        let is_larger = |(name, stored): &(&u64, &Stored)| Some((stored.events, **name)) > used;
        let larger = self.stored.iter().filter(is_larger);
        let possible =
            larger.filter(|(_, archive)| accepts(archive.dot) && is_within(&archive.added, clock));
        let mut possible: Vec<(u64, u64)> = possible
            .map(|(&name, archive)| (archive.events, name))
            .collect();
        possible.sort_unstable();
        let mut archives = possible
            .into_iter()
            .rev()
            .filter_map(|(_, name)| self.assemble(name));
        // The filter above checked only each archive's own dots. Now check the ancestors too.
        archives.find(|archive| is_within(&dots_of(archive), clock))
    }

    /// Switches to an archive returned by [`Self::successor`].
    pub(crate) fn set_used(&mut self, archive: Arc<Archive>) {
        self.used = Some(archive);
    }

    /// Rebuilds a complete archive by following the chain of parents.
    fn assemble(&self, name: u64) -> Option<Arc<Archive>> {
        let parent_of = |stored: &&Stored| self.stored.get(&stored.parent);
        let ancestry = std::iter::successors(self.stored.get(&name), parent_of);
        // The limit ends the walk even if the parent links form a cycle.
        let ancestry = ancestry.take(self.stored.len());
        let mut ranges: Vec<_> = ancestry.flat_map(|stored| stored.added.ranges()).collect();
        ranges.sort_unstable();
        let mut bases = DotSet::default();
        for (actor, first, last) in ranges {
            bases.insert_range(actor, first, last);
        }
        // The hash differs if the row of an ancestor has not arrived yet.
        (name_of(&bases) == name).then(|| Arc::new(Archive::new(name, &bases)))
    }
}

impl ExpandsArchives for Archives {
    fn expand(&self, name: u64, mut rest: DotSet) -> Option<DotSet> {
        match self.used().filter(|used| used.name() == name) {
            Some(used) => rest.join_archive(used),
            None => rest.join_archive(&self.assemble(name)?),
        }
        mutant!(ArchiveCoversLateDot => return Some(with_next_dots(rest)));
        Some(rest)
    }
}

impl Stored {
    fn decode(dot: Dot, body: &[u8]) -> Result<Self, DecodeError> {
        let mut decoder = Decoder::new(body);
        decoder.format(FORMAT, "archive")?;
        let stored = Self {
            dot,
            parent: decoder.u64("archive's parent")?,
            events: decoder.varint("archive's events")?,
            added: DotSet::decode(&mut decoder)?,
        };
        decoder.finish().map(|()| stored)
    }
}

/// Returns the key and body of a row that archives `bases`. If `bases` already shares an archive,
/// that archive becomes the parent.
pub(crate) fn new_row(id: VnodeId, bits: QBits, bases: &DotSet) -> (RowKey, Bytes) {
    let mut encoder = Encoder::with_capacity(256);
    encoder.u8(FORMAT);
    encoder.u64(name_in(bases).unwrap_or(0));
    encoder.varint(bases.len());
    bases.without_archive().encode(&mut encoder);
    (
        archive_key(id, bits, name_of(bases)),
        encoder.finish().into(),
    )
}

pub(crate) fn dots_of(archive: &Arc<Archive>) -> DotSet {
    let mut dots = DotSet::default();
    dots.join_archive(archive);
    dots
}

fn name_of(bases: &DotSet) -> u64 {
    let mut encoder = Encoder::default();
    bases.encode(&mut encoder);
    xxh3_64(&encoder.finish())
}

fn is_within(dots: &DotSet, clock: &Clock) -> bool {
    mutant!(ArchiveUsedUncovered => return true);
    clock.dots().covers(dots)
}

const FORMAT: u8 = 1;

/// Adds each actor's next dot, whose event may still be in flight.
#[cfg(feature = "mutants")]
fn with_next_dots(mut dots: DotSet) -> DotSet {
    for (actor, _, last) in dots.clone().ranges() {
        dots.insert_range(actor, last, last + 1);
    }
    dots
}
