//! Archives of old actors, which keep contexts and messages short however often nodes restart.
//!
//! Each start of a vnode adds an actor to its clock for ever. When some have gathered, an owner
//! writes the bases of its clock into a reserved row, as an [`Archive`]. The row replicates like
//! any other, and is never changed or deleted.
//!
//! ```text
//!   key    the first token of the partition | bucket 0 | name: a hash of all its bases
//!   body   u8 format = 1 | u64 name of its parent, or 0 | varint events | the bases that differ
//! ```
//!
//! Once every owner has the row, tokens and messages carry the name and what differs from the
//! archive. Nothing is forgotten by that, and no stored row or clock holds a name. A node that
//! lacks an archive refuses what names it: with the rest alone, a delete would remove less there
//! than at the other owners.
//!
//! The shares of counters are not folded in this way: a late increment of an ended actor carries
//! that actor's running total, which would count the folded ones again.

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
    /// By name. Each lists only what it adds, because all of them whole would take quadratic space.
    stored: BTreeMap<u64, Stored>,
    /// The one that the vnode's clock shares.
    used: Option<Arc<Archive>>,
}

/// What the row of an archive says.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Stored {
    /// The event that wrote it.
    dot: Dot,
    parent: u64,
    /// The number of its dots, with those of its ancestors.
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

    /// Does a row hold an archive?
    pub(crate) fn is_row(key: &RowKey) -> bool {
        key.bucket() == Some(RESERVED_BUCKET) && key.part().is_empty()
    }

    /// Takes in the row of an archive. One that this version cannot decode stays unknown.
    pub(crate) fn observe(&mut self, key: &RowKey, row: &Row) {
        // Two owners may have written the same archive.
        let version = row.versions().iter().next();
        let stored = version.and_then(|(&dot, version)| Stored::decode(dot, &version.body).ok());
        if let (Ok(name), Some(stored)) = (key.prefix().keys().0.try_into(), stored) {
            self.stored.insert(u64::from_be_bytes(name), stored);
        }
    }

    /// Returns the archive that the vnode's clock shares.
    #[must_use]
    pub fn used(&self) -> Option<&Arc<Archive>> {
        self.used.as_ref()
    }

    /// Returns the largest archive within `clock` whose event `accepts` accepts, if it is larger
    /// than the one in use.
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
        archives.find(|archive| is_within(&dots_of(archive), clock))
    }

    /// Puts an archive to use.
    pub(crate) fn set_used(&mut self, archive: Arc<Archive>) {
        self.used = Some(archive);
    }

    /// Puts an archive together from its row and those of its ancestors.
    fn assemble(&self, name: u64) -> Option<Arc<Archive>> {
        let parent_of = |stored: &&Stored| self.stored.get(&stored.parent);
        let ancestry = std::iter::successors(self.stored.get(&name), parent_of);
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

/// Returns the key and the body of the row that archives these bases. The archive that they share
/// becomes its parent.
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

/// Returns the dots of an archive.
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

/// Adds the next dot of each actor, which may be on its way.
#[cfg(feature = "mutants")]
fn with_next_dots(mut dots: DotSet) -> DotSet {
    for (actor, _, last) in dots.clone().ranges() {
        dots.insert_range(actor, last, last + 1);
    }
    dots
}
