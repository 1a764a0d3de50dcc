//! Absorbing the pages of a full sync.

use std::collections::BTreeSet;

use serde_bytes::ByteBuf;

use crate::keys::{RowKey, successor};
use crate::messages::{Change, Cursor, KeyedRow, Page};
use crate::storage::{SourceError, Stage, Table, decode_keyed};
use crate::vnode::Vnode;
use crdt::kinds::Leaf;
use crdt::{Context, Hlc, Row};

impl Vnode {
    /// Joins a page. A page that was not asked for is ignored. Returns the events that this vnode
    /// makes itself in consequence.
    ///
    /// # Errors
    /// When the store cannot be read: the batch is given up.
    pub fn absorb_page(
        &mut self,
        hlc: Hlc,
        page: &Page,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        if page.incarnation != self.actor.nonce {
            return Ok(Vec::new());
        }
        let progress = self.full_sync.progress.as_mut();
        let Some(progress) = progress.filter(|sync| sync.expects(page)) else {
            return Ok(Vec::new());
        };
        let source = progress.source();
        if !progress.accept(page) {
            self.interrupt_sync();
            return Ok(Vec::new());
        }
        let mut next = page.next.clone();
        let own_changes = match &page.from {
            Cursor::Rows | Cursor::RowsAfter(_) => {
                self.missing_causes
                    .add(&page.bundle.missing_causes, &self.clock, stage);
                let trimmed = trimmed_of(page);
                next = self.join_absent_rows(page, &trimmed, stage)?.or(next);
                let taken = self.take_rows(page, &trimmed, stage)?;
                // All others are joined, also those without events: they show what is removed.
                let is_left = |keyed: &KeyedRow| !taken.contains(&keyed.key);
                let rows = self.join_rows(&page.bundle, &trimmed, is_left, stage)?;
                self.join_records(&page.bundle.records, stage)?;
                self.put_joined(hlc, &page.bundle.events, rows, stage)?
            }
            Cursor::Records | Cursor::RecordsAfter(_) => {
                if let [first, .., last] = &page.records[..] {
                    let keys = first.key.to_vec()..successor(&last.key);
                    stage.read_ahead(Table::Records, keys, 2 * page.records.len())?;
                }
                self.join_records(&page.records, stage)?;
                Vec::new()
            }
        };
        if let (Some(next), Some(progress)) = (next, &mut self.full_sync.progress) {
            progress.continue_at(next, self.id, &self.clock, stage);
        } else {
            self.end_sync(stage);
        }
        self.owners.catch_up_with(source, &self.clock);
        Ok(own_changes)
    }

    /// Takes over the rows of a page that need not be joined. Returns their keys.
    ///
    /// These rows are new here, and the sync explains them: it will bring all their events. The
    /// clock gets these at the end, all at once. One by one, in the order of their rows, they would
    /// leave a gap for each row that has not come yet. Other rows have come before with a write.
    fn take_rows<'a>(
        &mut self,
        page: &'a Page,
        trimmed: &Context,
        stage: &mut Stage<'_>,
    ) -> Result<BTreeSet<&'a RowKey>, SourceError> {
        let mut taken = BTreeSet::new();
        if !self.clears().is_empty() {
            return Ok(taken);
        }
        let events = page.bundle.events.iter();
        let changed: BTreeSet<&RowKey> = events.map(|event| &event.row).collect();
        let plain = page.bundle.rows.iter().filter(|KeyedRow { key, row }| {
            // The next total of a counter is accepted only if the clock has this one.
            let leaf = key.leaf();
            let is_plain = !leaf.is_total() && leaf != Leaf::Cleared && row.context().is_empty();
            is_plain && !changed.contains(key)
        });
        for KeyedRow { key, row } in plain {
            let here = stage.row(key)?;
            let mut shown = row.versions().keys();
            let mut is_explained =
                || shown.all(|&dot| trimmed.contains(dot) && self.sync_will_bring(dot));
            if here.is_empty() && self.rows.owns(key) && is_explained() {
                self.put_row(key, &mut row.clone(), stage);
                taken.insert(key);
            } else if here.versions() == row.versions() {
                taken.insert(key);
            }
        }
        Ok(taken)
    }

    /// Adds the events to the clock that a full sync brought and that need not be held back any
    /// longer.
    pub(crate) fn add_held_back(&mut self, stage: &mut Stage<'_>) {
        let released = self.full_sync.release(&self.clock);
        self.add_unlogged(&released, stage);
    }

    /// Joins the rows that a page lacks although they belong to its range: at the source they are
    /// empty. A page may lack very many rows. Then this function goes through some of them and
    /// returns where the next page has to begin.
    fn join_absent_rows(
        &self,
        page: &Page,
        trimmed: &Context,
        stage: &mut Stage<'_>,
    ) -> Result<Option<Cursor>, SourceError> {
        let (start, end) = self.rows.range();
        let from = match &page.from {
            Cursor::RowsAfter(after) => successor(after),
            Cursor::Rows | Cursor::Records | Cursor::RecordsAfter(_) => start,
        };
        let to = match &page.next {
            Some(Cursor::RowsAfter(last)) => successor(last),
            Some(Cursor::Rows | Cursor::Records | Cursor::RecordsAfter(_)) | None => end,
        };
        let sent: BTreeSet<&RowKey> = page.bundle.rows.iter().map(|keyed| &keyed.key).collect();
        let absent = Row::default();
        // That also saves a read for each row of the page.
        let step = stage.read_ahead(Table::Data, from..to, ROWS_PER_STEP)?;
        for (key, stored) in step.entries.iter() {
            let KeyedRow { key, row: here } = decode_keyed(key, stored)?;
            if !sent.contains(&key) {
                let mut joined = self.joined(&key, &absent, (&page.bundle, trimmed), stage)?;
                joined.strip(&self.clock);
                if joined != here {
                    stage.put_row(&key, &joined);
                }
            }
        }
        let last = step.entries.last().filter(|_| step.next.is_some());
        Ok(last.map(|(key, _)| Cursor::RowsAfter(ByteBuf::from(key.clone()))))
    }
}

/// Returns the events that the source of a page has trimmed and that its bases explain.
///
/// Each row here stores them until it is settled. So they include those that have arrived with
/// earlier pages: without these, the set would have a gap for each row.
fn trimmed_of(page: &Page) -> Context {
    let unlogged = page.unlogged.dots();
    let beyond_bases = unlogged.difference(page.bundle.bases.dots());
    Context::of(unlogged.difference(&beyond_bases))
}

/// Rows here that one page is compared with at most.
const ROWS_PER_STEP: usize = 2_048;
