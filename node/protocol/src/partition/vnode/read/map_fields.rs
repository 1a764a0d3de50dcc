//! Listing the names in a map: a few rows of each name, enough to show that it is there.
//!
//! The names are found either in their own order, in the rows themselves, or in the order of their
//! hashes, in the index entries of the names that are sampled. Either way the rows of one name
//! stand together, and the rows after the one that settles whether the name is there are skipped. A
//! row that never expires settles it. Without one, each row is returned that expires later than
//! those before it: the reader's clock may be ahead, so that the first has expired for it, and the
//! name is still there.

use std::borrow::Cow;
use std::ops::ControlFlow;

use crate::base::keys::{Bounds, RowKey};
use crate::base::marks::{fields, samples};
use crate::base::messages::{KeyedRow, Range};
use crate::base::storage::{Budget, Source, SourceError, Table, decode_row};
use crate::base::windows::{Windows, is_in_window};
use crate::partition::vnode::Limits;
use crate::partition::vnode::clears::Clears;
use crate::partition::vnode::read::keys::expiry_of;
use crate::partition::vnode::read::{Selected, without_bodies};
use crdt::kinds::map::STEP;
use crdt::kinds::{Leaf, remove_wins};

/// Reads rows of all names in a map if there are no more names than the limit, and otherwise rows
/// of the names with the smallest hashes. The map is `depth` steps below its key.
pub(super) fn read(
    source: &dyn Source,
    range: &Range,
    depth: usize,
    clears: &Clears,
    limits: &Limits,
) -> Result<Selected, SourceError> {
    let scan = |order, max_names| NameScan {
        source,
        clears,
        depth,
        order,
        max_names,
        max_bytes: limits.message_bytes,
        rows: Vec::new(),
        name: None,
        names: 0,
        budget: Budget::whole(MAX_ROWS),
        bytes: 0,
        beyond: None,
        windows: None,
    };
    let mut found = scan(Order::Hashes(&range.from), samples::MARKS);
    found.run()?;
    let mut sampled = Some(found.beyond.unwrap_or(samples::MARKED_BELOW));
    if found.beyond.is_none() {
        let limit = range.limit.unwrap_or(samples::COUNTED);
        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        let mut all = scan(Order::Names(range), limit);
        all.run()?;
        if all.beyond.is_none() {
            found = all;
            sampled = None;
        }
    }
    let mut rows = found.rows;
    rows.sort_by(|a, b| a.key.cmp(&b.key));
    Ok(Selected {
        rows,
        sampled,
        ..Selected::default()
    })
}

/// The order in which names are found.
#[derive(Clone, Copy)]
enum Order<'a> {
    /// Their own order, in the rows of the map.
    Names(&'a Range),
    /// The order of their hashes, in the index entries of the map with this key.
    Hashes(&'a [u8]),
}

impl Order<'_> {
    fn table(self) -> Table {
        match self {
            Self::Names(_) => Table::Data,
            Self::Hashes(_) => Table::Meta,
        }
    }

    fn bounds(self) -> Bounds {
        match self {
            // The rows at the map's own path belong to no field of it.
            Self::Names(range) => ([&range.from[..], &[STEP]].concat(), range.to.to_vec()),
            Self::Hashes(map) => fields::marks_range(map),
        }
    }
}

/// A scan over the names of a map.
struct NameScan<'a> {
    source: &'a dyn Source,
    clears: &'a Clears,
    /// How many steps lead to the map.
    depth: usize,
    order: Order<'a>,
    max_names: usize,
    /// About how many bytes of rows are returned.
    max_bytes: usize,
    rows: Vec<KeyedRow>,
    /// The name at hand.
    name: Option<Name>,
    names: usize,
    budget: Budget,
    bytes: usize,
    /// The hash of the first name that was one too many.
    beyond: Option<u64>,
    /// The windows of the key, once a version has named one.
    windows: Option<Windows>,
}

/// What is known of one name.
struct Name {
    /// What the keys of its rows begin with.
    key: Vec<u8>,
    read: Budget,
    skipped: Budget,
    /// When the last of its returned rows expires.
    expiry: Option<u64>,
}

/// Where the scan continues.
enum Next {
    /// At the next entry.
    Here,
    /// At this key.
    At(Vec<u8>),
    /// Nowhere: the scan has ended.
    Nowhere,
}

impl NameScan<'_> {
    fn run(&mut self) -> Result<(), SourceError> {
        let (mut from, to) = self.order.bounds();
        let source = self.source;
        let table = self.order.table();
        loop {
            let mut next = Next::Nowhere;
            source.try_scan(table, &from, &to, &mut |entry, stored| {
                next = self.visit(entry, stored)?;
                Ok(match next {
                    Next::Here => ControlFlow::Continue(()),
                    Next::At(_) | Next::Nowhere => ControlFlow::Break(()),
                })
            })?;
            match next {
                Next::At(key) => from = key,
                Next::Here | Next::Nowhere => return Ok(()),
            }
        }
    }

    fn visit(&mut self, entry: &[u8], stored: &[u8]) -> Result<Next, SourceError> {
        let bytes = match self.order {
            Order::Names(_) => entry.to_vec(),
            Order::Hashes(map) => fields::row_of_mark(map, entry),
        };
        let key = RowKey::decode(&bytes).map_err(|error| SourceError::corrupt(&bytes, error))?;
        let Some(name) = fields::name_of(&key, self.depth) else {
            return Ok(Next::Here);
        };
        if self.name.as_ref().is_none_or(|last| last.key != name) {
            if self.is_full() {
                self.beyond = fields::hash_of(&key, self.depth);
                return Ok(Next::Nowhere);
            }
            self.names += 1;
            self.name = Some(Name::new(name));
        }
        let below = bytes.len() - name.len();
        match &mut self.name {
            Some(name) if name.is_settled() => Ok(name.skip(entry, stored, below)),
            _ => self.read_row(key, stored).map(|()| Next::Here),
        }
    }

    fn is_full(&self) -> bool {
        self.names == self.max_names || self.bytes > self.max_bytes || self.budget.is_spent()
    }

    fn read_row(&mut self, key: RowKey, stored: &[u8]) -> Result<(), SourceError> {
        let stored = match self.order {
            Order::Names(_) => Some(Cow::Borrowed(stored)),
            Order::Hashes(_) => self
                .source
                .get(Table::Data, key.as_bytes())?
                .map(Cow::Owned),
        };
        let Some(stored) = stored else {
            return Ok(());
        };
        self.budget.spend(key.as_bytes(), &stored);
        let mut row = decode_row(key.as_bytes(), &stored)?;
        self.clears.hide(&key, &mut row);
        if self.windows.is_none() && is_in_window(&row) {
            self.windows = Some(Windows::read(self.source, &key.prefix())?);
        }
        let mut latest_ms = u64::MAX;
        if let Some(windows) = &self.windows {
            windows.apply(&mut row);
            let ends = windows.iter().map(|window| window.end.hidden_from_ms());
            latest_ms = ends.max().unwrap_or(latest_ms);
        }
        let keyed = KeyedRow { key, row };
        // Nothing outlives the key, so a row that expires with it settles its name.
        let expiry =
            expiry_if_there(&keyed)?.map(|at_ms| if at_ms >= latest_ms { u64::MAX } else { at_ms });
        if let Some(name) = &mut self.name {
            name.read.spend(keyed.key.as_bytes(), &stored);
            if expiry > name.expiry {
                name.expiry = expiry;
                let keyed = shortened(keyed);
                self.bytes += keyed.key.as_bytes().len() + BYTES_PER_ROW;
                self.rows.push(keyed);
            }
        }
        Ok(())
    }
}

impl Name {
    fn new(key: &[u8]) -> Self {
        Self {
            key: key.to_vec(),
            read: Budget::whole(MAX_ROWS_OF_NAME),
            skipped: Budget::batch(SKIPPED_SINGLY),
            expiry: None,
        }
    }

    /// Can no further row change whether a reader sees the name?
    fn is_settled(&self) -> bool {
        self.expiry == Some(u64::MAX) || self.read.is_spent()
    }

    /// Skips one more row. A few small ones are skipped one by one, which costs less than a new
    /// scan behind all rows of the name. The last `below` bytes of the entry come after the name.
    fn skip(&mut self, entry: &[u8], stored: &[u8], below: usize) -> Next {
        self.skipped.spend(entry, stored);
        if !self.skipped.is_spent() {
            return Next::Here;
        }
        let end = entry.len().saturating_sub(below);
        let mut behind = entry.get(..end).unwrap_or_default().to_vec();
        // The last byte of a step is never 255.
        if let Some(last) = behind.last_mut() {
            *last += 1;
        }
        Next::At(behind)
    }
}

/// Returns when the last version of a row expires; `None` if a field is not there by this row.
fn expiry_if_there(keyed: &KeyedRow) -> Result<Option<u64>, SourceError> {
    // A removal from such a set leaves a version, too.
    if keyed.key.leaf() == Leaf::RemoveWinsElement && !remove_wins::contains(&keyed.row) {
        return Ok(None);
    }
    expiry_of(keyed)
}

/// Empties bodies that may be long and of which the reader only needs to know that they are there.
fn shortened(keyed: KeyedRow) -> KeyedRow {
    match keyed.key.leaf() {
        Leaf::Value | Leaf::Register | Leaf::Item => without_bodies(&keyed),
        Leaf::Share
        | Leaf::Element
        | Leaf::GrowElement
        | Leaf::RemoveWinsElement
        | Leaf::Max
        | Leaf::Min
        | Leaf::Flag
        | Leaf::DisableFlag
        | Leaf::Sketch
        | Leaf::Rights
        | Leaf::Cleared => keyed,
    }
}

/// Rows of one name that are read. After so many the name counts for what they have shown.
const MAX_ROWS_OF_NAME: usize = 256;
/// Rows that are read in all. After so many no further name is read.
const MAX_ROWS: usize = 16_384;
/// Rows of one name that are skipped one by one before a new scan begins behind the name.
const SKIPPED_SINGLY: usize = 8;
/// About how many bytes a row takes beside its key.
const BYTES_PER_ROW: usize = 96;
