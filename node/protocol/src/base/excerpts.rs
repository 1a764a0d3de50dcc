//! Excerpts of a map: the rows that a client names, and whether some fields hold anything else.
//!
//! For the latter, each owner sends a **sample**: the first rows of the field. The join of the
//! samples is only reliable up to the end of the shortest sample. A visible row up to that point is
//! a **witness** that the field has more content. If there is no witness and a sample was
//! truncated, the excerpt is inconclusive, and the client reads the whole key.
//!
//! ```text
//!   owner A   a b | ...         a is removed at B
//!   owner B     b c | ...
//!   join        b |             b is the witness
//! ```
//!
//! The **ends** of a field are longer samples with their values, of which one runs backwards. The
//! join must show as many rows as the client wants before it reaches the **gap** between them.
//!
//! For a **count**, each owner visits all rows of the key, and sends only the number and a digest
//! of the versions. If all digests are equal, the join would be what each owner has counted.
//! Otherwise the excerpt is inconclusive. The same visit finds the registers of the lowest and the
//! highest **ranks**, because rows are stored by name and not by score.
//!
//! The fingerprint covers the named rows, which samples have a witness, and the key's expiry. With
//! a count, it is that of the whole key instead.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::base::fingerprint::{shows_something, with_row};
use crate::base::keys::{Bounds, RowKey};
use crate::base::messages::{Ends, EntryCount, Excerpt, KeyedRow, RowsRead};
use crdt::Row;
use crdt::kinds::{Leaf, extremum};
use ring::NodeId;

/// Counts the rows of a sample. An owner uses the count to truncate the sample, and the reader
/// repeats the count to detect the truncation.
#[derive(Debug, Default)]
pub(crate) struct Sample {
    rows: usize,
    showing: usize,
    /// The rows that are read in addition to those of a witness.
    wanted: usize,
}

impl Sample {
    /// Returns the sample for one end of a field, of which the client wants this many rows.
    pub(crate) fn beyond(wanted: usize) -> Self {
        Self {
            wanted,
            ..Self::default()
        }
    }

    /// Counts the next row. Returns true if that row completes the sample.
    pub(crate) fn ends_with(&mut self, KeyedRow { key, row }: &KeyedRow) -> bool {
        // A reply includes the rows of clears regardless of position, so clears do not count.
        if key.leaf() != Leaf::Cleared {
            self.rows += 1;
            self.showing += usize::from(shows_something(key, row));
        }
        self.showing.saturating_sub(self.wanted) >= WITNESSES
            || self.rows.saturating_sub(self.wanted) >= MOST_ROWS
    }
}

/// The parts of an excerpt that remain unknown because owners truncated their samples.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unread {
    /// For each truncated sample, by index, the earliest row at which an owner stopped.
    cuts: BTreeMap<usize, RowKey>,
    /// The rows between the ends of a field that some owner has not sent. Both bounds are excluded.
    gap: Option<Box<Bounds>>,
    /// The count, if all owners have counted the same versions.
    pub(crate) count: Option<Box<EntryCount>>,
    /// The key's open lifetimes end at different times, so an unread row may outlive all known
    /// rows.
    has_several_ends: bool,
}

impl Unread {
    /// Compares the replies of the owners.
    pub(crate) fn of(excerpt: &Excerpt, replies: &BTreeMap<NodeId, RowsRead>) -> Self {
        let mut unread = Self::default();
        for reply in replies.values() {
            unread.add_reply(excerpt, reply);
        }
        let mut counts = replies.values().map(|reply| &reply.count);
        let first = counts.next().cloned().flatten();
        let are_equal = counts.all(|count| *count == first);
        unread.count = first.filter(|_| are_equal);
        unread
    }

    /// Records where an owner truncated its samples.
    fn add_reply(&mut self, excerpt: &Excerpt, reply: &RowsRead) {
        if let Some((from, to)) = gap_in(excerpt, reply) {
            self.gap = Some(Box::new(match self.gap.take() {
                Some(known) => (known.0.min(from), known.1.max(to)),
                None => (from, to),
            }));
        }
        let mut samples = BTreeMap::<usize, Sample>::new();
        for keyed in &reply.rows {
            if let Some(number) = excerpt.sample_of(&keyed.key)
                && samples.entry(number).or_default().ends_with(keyed)
                && self.cuts.get(&number).is_none_or(|cut| keyed.key < *cut)
            {
                self.cuts.insert(number, keyed.key.clone());
            }
        }
    }

    /// Records whether the open lifetimes among the joined rows end at different times.
    pub(crate) fn add_lifetimes<'a>(&mut self, rows: impl Iterator<Item = (&'a RowKey, &'a Row)>) {
        let ends = rows.filter_map(|(key, row)| key.lifetime().and_then(|_| extremum::end(row)));
        let open = ends.filter(|end| !end.is_closed());
        let times: BTreeSet<u64> = open.map(|end| end.hidden_from_ms()).collect();
        self.has_several_ends = times.len() > 1;
    }

    /// Returns true if `row` lies beyond a truncation, where absence from a reply proves nothing.
    pub(crate) fn contains(&self, excerpt: &Excerpt, row: &RowKey) -> bool {
        let cut = excerpt.sample_of(row).and_then(|at| self.cuts.get(&at));
        let is_inside =
            |(from, to): &Bounds| &from[..] < row.as_bytes() && row.as_bytes() < &to[..];
        cut.is_some_and(|cut| row > cut) || self.gap.as_deref().is_some_and(is_inside)
    }
}

/// Returns the rows that an owner has skipped between the ends of a field, if any.
fn gap_in(excerpt: &Excerpt, reply: &RowsRead) -> Option<Bounds> {
    let Ends { range, first, last } = excerpt.ends()?;
    let rows = reply.rows.iter();
    let rows = rows.filter(|keyed| excerpt.is_between_ends(&keyed.key));
    let cut = |wanted, edge, rows: &mut dyn Iterator<Item = &KeyedRow>| {
        if wanted == 0 {
            return Some(edge);
        }
        let mut sample = Sample::beyond(wanted);
        let mut last = rows.filter(|keyed| sample.ends_with(keyed));
        last.next().map(|keyed| keyed.key.as_bytes().to_vec())
    };
    let from = cut(first, range.0, &mut rows.clone())?;
    let to = cut(last, range.1, &mut rows.rev())?;
    (from < to).then_some((from, to))
}

/// Keeps only the wanted rows of the field whose ends the excerpt selects. `rows` are the rows that
/// [`Shown`] has included. Returns false if one of the wanted rows may lie in the gap.
pub(crate) fn keep_ends<R>(
    excerpt: &Excerpt,
    unread: &Unread,
    rows: &mut Vec<(&RowKey, R)>,
) -> bool {
    let Some(Ends { range, first, last }) = excerpt.ends() else {
        return true;
    };
    let before = |bound: &[u8]| rows.partition_point(|(key, _)| key.as_bytes() < bound);
    let (start, end) = (before(&range.0), before(&range.1));
    // No row lies within the gap, so the rows before its end are those of the beginning.
    let reaches_gap = unread.gap.as_deref().is_some_and(|(_, to)| {
        let middle = before(to);
        middle - start < first || end - middle < last
    });
    let unwanted = start.saturating_add(first)..end.saturating_sub(last);
    if !unwanted.is_empty() {
        rows.drain(unwanted);
    }
    !reaches_gap
}

/// Selects the visible rows that an excerpt returns, and computes the excerpt's fingerprint.
#[derive(Debug)]
pub(crate) struct Shown<'a> {
    excerpt: &'a Excerpt,
    /// The indexes of the samples that have a witness.
    witnessed: BTreeSet<usize>,
    hash: u64,
    end_ms: Option<u64>,
}

impl<'a> Shown<'a> {
    pub(crate) fn new(excerpt: &'a Excerpt) -> Self {
        Self {
            excerpt,
            witnessed: BTreeSet::new(),
            hash: wire::NOTHING_SHOWN,
            end_ms: None,
        }
    }

    /// Adds a row whose expired versions were dropped. Returns true if the excerpt includes the
    /// row.
    pub(crate) fn add(&mut self, key: &RowKey, row: &Row) -> bool {
        let shows = shows_something(key, row);
        if self.excerpt.names(key) {
            self.hash = with_row(self.hash, key, row);
        } else if self.excerpt.is_between_ends(key) {
            return shows;
        } else {
            // Only the first visible row of each sample is returned, as the witness.
            let sample = self.excerpt.sample_of(key).filter(|_| shows);
            if !sample.is_some_and(|number| self.witnessed.insert(number)) {
                return false;
            }
        }
        let lifetimes = row.versions().windows().filter(|_| shows);
        let ends_ms = lifetimes.map(|(_, lifetime)| lifetime.end.hidden_from_ms());
        self.end_ms = self.end_ms.max(ends_ms.max());
        true
    }

    /// Returns true if the unread rows cannot change the result.
    pub(crate) fn is_certain(&self, unread: &Unread) -> bool {
        let is_needless = |number| self.witnessed.contains(number) && !unread.has_several_ends;
        unread.cuts.keys().all(is_needless)
            && !(unread.gap.is_some() && unread.has_several_ends)
            && unread.count.is_some() == self.excerpt.counted_at_ms().is_some()
    }

    pub(crate) fn fingerprint(&self) -> u64 {
        let samples = self.witnessed.iter().map(|&number| (number as u64, 1));
        let facts = samples.chain(self.end_ms.map(|end_ms| (end_ms, 2)));
        let hashes = facts.map(|(fact, seed)| xxh3_64_with_seed(&fact.to_be_bytes(), seed));
        hashes.fold(self.hash, u64::wrapping_add)
    }
}

/// Visible rows per sample. With two, a witness remains even if a removal is still in flight.
const WITNESSES: usize = 2;
/// Total rows per sample. Removed counters leave invisible rows behind for a while.
const MOST_ROWS: usize = 64;
