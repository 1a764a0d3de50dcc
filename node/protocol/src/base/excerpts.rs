//! Excerpts of a map: the rows that a client names, and whether some fields hold anything else.
//!
//! For the latter, each owner sends a **sample**: the first rows of the field. The join of samples
//! is known only as far as the shortest one goes. If a row up to there shows something, it is the
//! **witness** that the field has more. If none does and a sample was cut, the excerpt cannot tell,
//! and the client reads the whole key.
//!
//! ```text
//!   owner A   a b | ...         a is removed at B
//!   owner B     b c | ...
//!   join        b |             b is the witness
//! ```
//!
//! The fingerprint covers the named rows, which samples have a witness, and the end of the key.

use std::collections::{BTreeMap, BTreeSet};

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::base::fingerprint::{shows_something, with_row};
use crate::base::keys::RowKey;
use crate::base::messages::{Excerpt, KeyedRow, RowsRead};
use crdt::Row;
use crdt::kinds::{Leaf, extremum};

/// Counts the rows of a sample. Its owner stops by this count, and a reader finds by it whether the
/// owner has.
#[derive(Debug, Default)]
pub(crate) struct Sample {
    rows: usize,
    showing: usize,
}

impl Sample {
    /// Counts the next row. Returns whether the sample ends with it.
    pub(crate) fn ends_with(&mut self, KeyedRow { key, row }: &KeyedRow) -> bool {
        // Rows of clears are added to an answer wherever they lie.
        if key.leaf() != Leaf::Cleared {
            self.rows += 1;
            self.showing += usize::from(shows_something(key, row));
        }
        self.showing >= WITNESSES || self.rows >= MOST_ROWS
    }
}

/// What the replies to an excerpt leave open.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Unread {
    /// The samples that an owner has cut, by their numbers, each with the last row that is known.
    cuts: BTreeMap<usize, RowKey>,
    /// A row beyond a cut may then outlive all that are known.
    has_several_ends: bool,
}

impl Unread {
    /// Notes where an owner has cut its samples.
    pub(crate) fn add_reply(&mut self, excerpt: &Excerpt, reply: &RowsRead) {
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

    /// Notes the windows among the joined rows.
    pub(crate) fn add_windows<'a>(&mut self, rows: impl Iterator<Item = (&'a RowKey, &'a Row)>) {
        let ends = rows.filter_map(|(key, row)| key.window().and_then(|_| extremum::end(row)));
        let open = ends.filter(|end| !end.is_closed());
        let times: BTreeSet<u64> = open.map(|end| end.hidden_from_ms()).collect();
        self.has_several_ends = times.len() > 1;
    }

    /// Does a row lie beyond a cut? Then it says nothing that an owner has not sent it.
    pub(crate) fn contains(&self, excerpt: &Excerpt, row: &RowKey) -> bool {
        let cut = excerpt.sample_of(row).and_then(|at| self.cuts.get(&at));
        cut.is_some_and(|cut| row > cut)
    }
}

/// Chooses what an excerpt shows among the visible rows of its key, and makes its fingerprint.
#[derive(Debug)]
pub(crate) struct Shown<'a> {
    excerpt: &'a Excerpt,
    /// The numbers of the samples that have a witness.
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

    /// Takes a row without its expired versions. Returns whether the excerpt shows it.
    pub(crate) fn add(&mut self, key: &RowKey, row: &Row) -> bool {
        let shows = shows_something(key, row);
        if self.excerpt.names(key) {
            self.hash = with_row(self.hash, key, row);
        } else {
            let sample = self.excerpt.sample_of(key).filter(|_| shows);
            if !sample.is_some_and(|number| self.witnessed.insert(number)) {
                return false;
            }
        }
        let windows = row.versions().windows().filter(|_| shows);
        let ends_ms = windows.map(|(_, window)| window.end.hidden_from_ms());
        self.end_ms = self.end_ms.max(ends_ms.max());
        true
    }

    /// Would the rows that were not read change nothing?
    pub(crate) fn is_certain(&self, unread: &Unread) -> bool {
        let is_needless = |number| self.witnessed.contains(number) && !unread.has_several_ends;
        unread.cuts.keys().all(is_needless)
    }

    pub(crate) fn fingerprint(&self) -> u64 {
        let samples = self.witnessed.iter().map(|&number| (number as u64, 1));
        let facts = samples.chain(self.end_ms.map(|end_ms| (end_ms, 2)));
        let hashes = facts.map(|(fact, seed)| xxh3_64_with_seed(&fact.to_be_bytes(), seed));
        hashes.fold(self.hash, u64::wrapping_add)
    }
}

/// With two, the removal of one that is still on its way leaves a witness.
const WITNESSES: usize = 2;
/// Counters that were removed leave rows for a while.
const MOST_ROWS: usize = 64;
