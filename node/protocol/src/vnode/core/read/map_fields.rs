//! Lists the field names of a map, by reading just enough rows to show that each name exists.
//!
//! The scan goes either through the rows in name order, or through the index of sampled names in
//! hash order. Either way the rows of a name are adjacent. A row that never expires proves that the
//! name exists, and the name's remaining rows are skipped. Until then, each row that expires later
//! than its predecessors is returned. The reader's wall clock may be ahead, so that the first row
//! has expired while the name still exists.

use std::borrow::Cow;
use std::ops::ControlFlow;

use crate::base::keys::{Bounds, RowKey};
use crate::base::lifetimes::{Lifetimes, is_in_lifetime};
use crate::base::marks::{fields, samples};
use crate::base::messages::{KeyedRow, Range};
use crate::base::storage::{Budget, Source, SourceError, Table, decode_row};
use crate::vnode::core::Limits;
use crate::vnode::core::clears::Clears;
use crate::vnode::core::read::keys::expiry_of;
use crate::vnode::core::read::{Selected, without_bodies};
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
        lifetimes: None,
    };
    // Read the sample first. If even the sample overflows, the map is too large to count exactly.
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
    /// Name order, in the rows of the map.
    Names(&'a Range),
    /// Hash order, in the index entries of the map with this key.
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
            // Skip the rows at the map's own path, which belong to no field.
            Self::Names(range) => ([&range.from[..], &[STEP]].concat(), range.to.to_vec()),
            Self::Hashes(map) => fields::marks_range(map),
        }
    }
}

/// A scan over the names of a map.
struct NameScan<'a> {
    source: &'a dyn Source,
    clears: &'a Clears,
    /// The length of the path from the key to the map.
    depth: usize,
    order: Order<'a>,
    max_names: usize,
    /// About how many bytes of rows are returned.
    max_bytes: usize,
    rows: Vec<KeyedRow>,
    /// The name whose rows are being read.
    name: Option<Name>,
    names: usize,
    budget: Budget,
    bytes: usize,
    /// The hash of the first name beyond the scan's limits.
    beyond: Option<u64>,
    /// The lifetimes of the key, loaded when a version first refers to a lifetime.
    lifetimes: Option<Lifetimes>,
}

/// The scan's progress within a name.
struct Name {
    /// The common prefix of the name's row keys.
    key: Vec<u8>,
    read: Budget,
    skipped: Budget,
    /// The latest expiry among the rows returned for this name.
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
            debug_assert!(self.names <= self.max_names, "the scan stops at its limit");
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
        if self.lifetimes.is_none() && is_in_lifetime(&row) {
            self.lifetimes = Some(Lifetimes::read(self.source, &key.prefix())?);
        }
        let mut latest_ms = u64::MAX;
        if let Some(lifetimes) = &self.lifetimes {
            lifetimes.apply(&mut row);
            let ends = lifetimes
                .iter()
                .map(|lifetime| lifetime.end.hidden_from_ms());
            latest_ms = ends.max().unwrap_or(latest_ms);
        }
        let keyed = KeyedRow { key, row };
        // Nothing outlives the key, so a row that expires with the key counts as never expiring.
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

    /// Returns true if the name's remaining rows can be skipped: a row never expires, or the name's
    /// budget is spent.
    fn is_settled(&self) -> bool {
        self.expiry == Some(u64::MAX) || self.read.is_spent()
    }

    /// Skips a row of this name. Stepping over a few small rows is cheaper than a seek, so the scan
    /// seeks past the name only when the `skipped` budget is spent. `below` is the number of bytes
    /// in `entry` after the name.
    fn skip(&mut self, entry: &[u8], stored: &[u8], below: usize) -> Next {
        self.skipped.spend(entry, stored);
        if !self.skipped.is_spent() {
            return Next::Here;
        }
        let end = entry.len().saturating_sub(below);
        let mut behind = entry.get(..end).unwrap_or_default().to_vec();
        // The last byte of a path step is never 255, so the increment cannot overflow.
        if let Some(last) = behind.last_mut() {
            *last += 1;
        }
        Next::At(behind)
    }
}

/// Returns when the last version of a row expires; `None` if the row does not show that its field
/// exists.
fn expiry_if_there(keyed: &KeyedRow) -> Result<Option<u64>, SourceError> {
    // In a remove-wins set, a removal also leaves a version.
    if keyed.key.leaf() == Leaf::RemoveWinsElement && !remove_wins::contains(&keyed.row) {
        return Ok(None);
    }
    expiry_of(keyed)
}

/// Empties bodies that may be long, where the reader only needs to know that the version exists.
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

/// The most rows read per name. These rows alone decide whether the name exists.
const MAX_ROWS_OF_NAME: usize = 256;
/// The total number of rows after which no further name is read.
const MAX_ROWS: usize = 16_384;
/// The most rows of a name that the scan steps over before seeking past the name.
const SKIPPED_SINGLY: usize = 8;
/// About how many bytes a row takes beside its key.
const BYTES_PER_ROW: usize = 96;
