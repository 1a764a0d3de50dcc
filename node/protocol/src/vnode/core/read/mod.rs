//! Reads rows together with the matching clock.

mod abridged;
mod count;
mod entries;
mod excerpt;
mod keys;
mod map_fields;
mod samples;

use std::ops::ControlFlow;

use bytes::Bytes;
use serde_bytes::ByteBuf;

use crate::base::bucket_index::BucketRows;
use crate::base::keys::{RowKey, successor};
use crate::base::lifetimes::lifetime_rows;
use crate::base::messages::{
    EntryCount, KeyedRow, PageCount, PageLimit, Range, ReadRows, Refusal, RowsRead, Selection,
};
use crate::base::storage::{
    Budget, KeyRange, Source, SourceError, Stage, Table, decode_keyed, decode_row,
};
use crate::mutants::{Mutant, is_active, mutant};
use crate::vnode::core::clears::Clears;
use crate::vnode::core::{Limits, Vnode};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Clock, Row};

/// The rows of a selection.
#[derive(Debug, Default)]
pub struct Selected {
    /// The rows, in the order of their keys.
    pub rows: Vec<KeyedRow>,
    /// The last key that a partial result covers; `None` if the result is complete.
    pub until: Option<ByteBuf>,
    /// For a sample, the exclusive upper bound of the hashes. The sample has all rows whose part,
    /// or field name in a map, has a smaller hash.
    pub sampled: Option<u64>,
    /// The versions whose bodies were not read.
    pub left_out: DotSet,
    /// The count that an excerpt asks for.
    pub count: Option<Box<EntryCount>>,
}

impl Vnode {
    /// Reads the rows of a selection and the clock, as one atomic pair.
    ///
    /// # Errors
    /// The outer error is a store failure. The inner error refuses an oversized answer, or a read
    /// of a dropped bucket.
    pub fn read(
        &self,
        read: &ReadRows,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Result<RowsRead, Refusal>, SourceError> {
        let source = source_of(stage);
        let mut selected = select(source, read, self.clears(), limits)?;
        if let Ok(Selected { rows, .. }) = &mut selected {
            self.state.hide_duplicate_rights(rows, stage)?;
        }
        let clock = if read.whole_clock {
            self.state.clock.clone()
        } else {
            Clock::of(self.state.clock.dots().bases())
        };
        let catching_up = self.is_catching_up();
        Ok(selected.map(|selected| selected.answer(read, clock, catching_up)))
    }
}

/// Returns where the rows of a read come from: the store with the changes of this batch, since the
/// clock has these changes, too.
fn source_of<'a>(stage: &'a Stage<'_>) -> &'a dyn Source {
    mutant!(ClockNewerThanRow => return stage.source());
    stage
}

impl Selected {
    /// Builds the answer to a read. `clock` must come from the same state as the rows.
    pub fn answer(mut self, read: &ReadRows, clock: Clock, catching_up: bool) -> RowsRead {
        if let Some(most) = read.bodies_up_to {
            // Owners may send different rights for one version, if only some know of a duplicate.
            let is_alike = |keyed: &&mut KeyedRow| {
                keyed.key.leaf() != Leaf::Rights || is_active(Mutant::CorrectedRightsLeftOut)
            };
            for keyed in self.rows.iter_mut().filter(is_alike) {
                leave_bodies_out(keyed, most, &mut self.left_out);
            }
        }
        let mut answer = RowsRead {
            rows: self.rows,
            clock,
            catching_up,
            until: self.until,
            sampled: self.sampled,
            left_out: self.left_out,
            archive: None,
            missing_causes: DotSet::default(),
            count: self.count,
        };
        answer.shorten(read.archive);
        answer
    }
}

/// Empties the bodies of a row that are longer than `most` bytes, and adds the dots of their
/// versions to `left_out`.
fn leave_bodies_out(keyed: &mut KeyedRow, most: u32, left_out: &mut DotSet) {
    let is_long = |body: &Bytes| is_longer(body.len(), most);
    let versions = keyed.row.versions().iter();
    let mut long = versions
        .filter(|(_, version)| is_long(&version.body))
        .peekable();
    if long.peek().is_some() {
        long.for_each(|(&dot, _)| left_out.insert(dot));
        let shortened = |body: &Bytes| {
            if is_long(body) {
                Bytes::new()
            } else {
                body.clone()
            }
        };
        keyed.row = keyed.row.map_bodies(shortened);
    }
}

fn is_longer(length: usize, most: u32) -> bool {
    u32::try_from(length).unwrap_or(u32::MAX) > most
}

fn without_bodies(keyed: &KeyedRow) -> KeyedRow {
    KeyedRow {
        key: keyed.key.clone(),
        row: keyed.row.map_bodies(|_| Bytes::new()),
    }
}

/// Reads the selection of a request like [`read_rows`], but refuses a dropped bucket. If all bodies
/// of a row would be left out of the answer, the store's outline of the row saves the read.
pub fn select(
    source: &dyn Source,
    read: &ReadRows,
    clears: &Clears,
    limits: &Limits,
) -> Result<Result<Selected, Refusal>, SourceError> {
    let mut selected = match read
        .shown_at_ms
        .and_then(|now_ms| Some((read.selection.key()?, now_ms)))
    {
        Some((key, now_ms)) => select_rows(
            &abridged::Abridged::new(source, &key, now_ms)?,
            read,
            clears,
            limits,
        )?,
        None => select_rows(source, read, clears, limits)?,
    };
    // A range over several keys already includes the lifetime rows of every key that lies fully
    // inside.
    if let (Ok(Selected { rows, .. }), true) = (&mut selected, read.with_windows)
        && let Some(key) = read.selection.key()
    {
        rows.extend(lifetime_rows(source, &key)?);
        sort(rows);
    }
    Ok(selected)
}

fn select_rows(
    source: &dyn Source,
    read: &ReadRows,
    clears: &Clears,
    limits: &Limits,
) -> Result<Result<Selected, Refusal>, SourceError> {
    let bucket = read.selection.bucket();
    if bucket.is_some_and(|bucket| clears.dropped.contains(bucket)) {
        return Ok(Err(Refusal::Dropped));
    }
    if let (Selection::Row(key), Some(most)) = (&read.selection, read.bodies_up_to)
        && let Some(outline) = source.outline(key.as_bytes())
        && is_longer(outline.shortest_body, most)
    {
        let row = visible(key, outline.row, clears);
        let mut left_out = DotSet::default();
        let dots = row.iter().flat_map(|keyed| keyed.row.versions().keys());
        dots.for_each(|&dot| left_out.insert(dot));
        let selected = with_clears(source, key, row, clears)?;
        return Ok(Ok(Selected {
            left_out,
            ..selected
        }));
    }
    if let Some(bucket) = read.selection.listed_bucket() {
        let vnode = read.vnode;
        return read_rows(
            &BucketRows {
                source,
                vnode,
                bucket,
            },
            &read.selection,
            clears,
            limits,
        );
    }
    read_rows(source, &read.selection, clears, limits)
}

/// Reads the rows of a selection without the cleared versions. The rows of the clears are included,
/// since another owner's reply may still have these versions. The caller pairs the rows with the
/// matching clock.
///
/// # Errors
/// The outer error is a store failure. The inner error refuses an oversized answer.
pub fn read_rows(
    source: &dyn Source,
    selection: &Selection,
    clears: &Clears,
    limits: &Limits,
) -> Result<Result<Selected, Refusal>, SourceError> {
    let range = |from: &[u8], to: Vec<u8>| Range {
        from: ByteBuf::from(from),
        to: ByteBuf::from(to),
        reverse: false,
        limit: None,
    };
    match selection {
        Selection::Row(key) => read_row(source, key, clears).map(Ok),
        Selection::Key(prefix) => {
            let key = range(prefix.as_bytes(), prefix.end());
            read_range(source, &key, None, clears, limits)
        }
        Selection::Range(range) => read_range(source, range, None, clears, limits),
        Selection::Page(range, most) => read_range(source, range, Some(*most), clears, limits),
        Selection::Entries(range) => entries::read(source, range, clears, limits).map(Ok),
        Selection::Keys { bucket, range } => {
            keys::read(source, *bucket, range, clears, limits).map(Ok)
        }
        Selection::Excerpt(picked) => excerpt::read(source, picked, clears, limits),
        Selection::Sample(range) => samples::read(source, range, clears, limits),
        Selection::Names { range, depth } => {
            let depth = usize::from(*depth);
            let mut names = map_fields::read(source, range, depth, clears, limits)?;
            add_clears(source, &range.from, &range.to, clears, &mut names.rows)?;
            Ok(Ok(names))
        }
    }
}

/// Reads a single row by point lookup, which lets the store's filters skip most files. No row is
/// too large: its siblings were acknowledged, and can only be merged after a read.
fn read_row(source: &dyn Source, key: &RowKey, clears: &Clears) -> Result<Selected, SourceError> {
    let mut row = None;
    if let Some(stored) = source.get(Table::Data, key.as_bytes())? {
        row = visible(key, decode_row(key.as_bytes(), &stored)?, clears);
    }
    with_clears(source, key, row, clears)
}

/// Splits the stored length of a row in two: the bytes that the row would take with its largest
/// version alone, and the surplus. Writers keep the first part within the limit of a read. They
/// cannot prevent the surplus, which comes from repeated and concurrent writes.
fn split_surplus(row: &Row, stored: usize) -> (usize, usize) {
    let bodies = row.versions().values().map(|version| version.body.len());
    let framing = stored.saturating_sub(bodies.clone().sum());
    let one = framing / row.versions().len().max(1) + bodies.max().unwrap_or(0);
    (one, stored.saturating_sub(one))
}

/// Returns the room of an unpaged read for [surplus](split_surplus). It holds a copy of the whole
/// key from each owner.
fn surplus_budget(limits: &Limits) -> Budget {
    Budget::whole(usize::MAX).within(limits.message_bytes.saturating_mul(8))
}

/// Returns a row without its cleared versions; `None` if hiding these leaves the row empty.
fn visible(key: &RowKey, mut row: Row, clears: &Clears) -> Option<KeyedRow> {
    let is_gone = clears.hide(key, &mut row) && row.is_empty();
    let key = key.clone();
    (!is_gone).then_some(KeyedRow { key, row })
}

/// Selects the row of a key and the clears that cover the key.
fn with_clears(
    source: &dyn Source,
    key: &RowKey,
    row: Option<KeyedRow>,
    clears: &Clears,
) -> Result<Selected, SourceError> {
    let mut selected = Selected::default();
    selected.rows.extend(row);
    if !clears.is_empty() {
        let from = key.as_bytes();
        add_clears(source, from, &successor(from), clears, &mut selected.rows)?;
    }
    Ok(selected)
}

/// Reads the rows of a range, up to its limit of rows and to `most` keys or fields.
fn read_range(
    source: &dyn Source,
    range: &Range,
    most: Option<PageLimit>,
    clears: &Clears,
    limits: &Limits,
) -> Result<Result<Selected, Refusal>, SourceError> {
    let mut selected = Selected::default();
    let limit = range.limit.map_or(usize::MAX, |limit| {
        usize::try_from(limit).unwrap_or(usize::MAX)
    });
    // The extra byte distinguishes rows that exactly fill a message from rows that are too large.
    let mut shown = Budget::whole(limit).within(limits.message_bytes.saturating_add(1));
    // A counter has a few shares, and more during a fold. In an unpaged read, shares may use the
    // spare room of a message.
    let spare_bytes = range.limit.map_or(limits.message_bytes / 8 * 5, |_| 0);
    let mut spare = Budget::whole(usize::MAX).within(spare_bytes);
    let mut surplus = surplus_budget(limits);
    let mut hidden = Budget::whole(MAX_HIDDEN_ROWS).within(limits.message_bytes);
    let mut last = Vec::new();
    let mut is_cut = false;
    let mut failed = None;
    let mut count = most.map(PageCount::new);
    let mut boundary = None;
    let mut visit = |key: &[u8], stored: &[u8]| {
        if let Some(count) = count.as_ref().filter(|count| count.ends_before(key)) {
            boundary = count.boundary(range.reverse);
            is_cut = true;
            return ControlFlow::Break(());
        }
        // Check the budget only on reaching a further row, which proves that this page is not the
        // last. An unpaged read must step over all cleared rows that are not purged yet.
        if shown.is_spent() || surplus.is_spent() || (range.limit.is_some() && hidden.is_spent()) {
            is_cut = true;
            return ControlFlow::Break(());
        }
        match decode_keyed(key, stored) {
            Ok(mut keyed) => {
                if clears.hide(&keyed.key, &mut keyed.row) && keyed.row.is_empty() {
                    hidden.spend(key, stored);
                } else {
                    let is_spare = keyed.key.leaf() == Leaf::Share && !spare.is_spent();
                    let (counted, further) = match range.limit {
                        Some(_) => (stored.len(), 0),
                        None => split_surplus(&keyed.row, stored.len()),
                    };
                    (if is_spare { &mut spare } else { &mut shown })
                        .spend_bytes(key.len() + counted);
                    surplus.spend_bytes(further);
                    count.iter_mut().for_each(|count| count.add(&keyed));
                    selected.rows.push(keyed);
                }
            }
            Err(error) => {
                failed = Some(error);
                return ControlFlow::Break(());
            }
        }
        if range.limit.is_some() {
            last.clear();
            last.extend_from_slice(key);
        }
        ControlFlow::Continue(())
    };
    let keys = KeyRange {
        from: &range.from,
        to: &range.to,
        reverse: range.reverse,
    };
    source.scan_range(Table::Data, keys, &mut visit)?;
    if let Some(error) = failed {
        return Err(error);
    }
    if range.limit.is_none() && (is_cut || shown.is_spent()) {
        return Ok(Err(Refusal::TooLarge));
    }
    selected.until = is_cut.then(|| ByteBuf::from(boundary.unwrap_or(last)));
    // A reader joins the answers of several owners in the order of the keys, also after a read in
    // the reverse order.
    if range.reverse {
        selected.rows.reverse();
    }
    add_clears(source, &range.from, &range.to, clears, &mut selected.rows)?;
    Ok(Ok(selected))
}

/// Adds the rows of the clears that overlap the range `from <= key < to`.
fn add_clears(
    source: &dyn Source,
    from: &[u8],
    to: &[u8],
    clears: &Clears,
    rows: &mut Vec<KeyedRow>,
) -> Result<(), SourceError> {
    let mut is_sorted = true;
    for key in clears.overlapping(from, to) {
        if let Some(stored) = source.get(Table::Data, key.as_bytes())? {
            rows.push(decode_keyed(key.as_bytes(), &stored)?);
            is_sorted = false;
        }
    }
    if !is_sorted {
        sort(rows);
    }
    Ok(())
}

/// Sorts rows by key, and removes duplicates.
fn sort(rows: &mut Vec<KeyedRow>) {
    rows.sort_by(|a, b| a.key.cmp(&b.key));
    rows.dedup_by(|a, b| a.key == b.key);
}

/// The most fully cleared rows that a page steps over.
const MAX_HIDDEN_ROWS: usize = 16_384;
