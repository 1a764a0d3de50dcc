//! The pages that the source of a full sync sends.

use std::ops::ControlFlow;

use serde_bytes::ByteBuf;

use crate::protocol::anti_entropy::bundle::BundleBuilder;
use crate::protocol::keys::{RowKey, successor, vnode_end, vnode_prefix};
use crate::protocol::messages::{Bundle, Cursor, KeyedRecord, Page, Sync};
use crate::protocol::storage::{Source, SourceError, Stage, Table, decode_keyed};
use crate::protocol::vnode::{Limits, Vnode};

/// Is this page much smaller than its source may send, although more rows follow? Then the source
/// is busy with clients.
pub(in crate::protocol) fn is_short(page: &Page, limits: &Limits) -> bool {
    let (rows, bytes) = (page.bundle.rows.len(), page.bundle.size());
    matches!(page.next, Some(Cursor::RowsAfter(_)))
        && rows < limits.rows_per_page / 2
        && bytes < bytes_per_page(limits) / 2
}

fn bytes_per_page(limits: &Limits) -> usize {
    limits.message_bytes.min(limits.rows_per_page << 11)
}

/// What a page holds, and where the next one begins.
struct Content {
    bundle: Bundle,
    records: Vec<KeyedRecord>,
    next: Option<Cursor>,
}

impl Vnode {
    /// Returns a page of this vnode for another owner.
    ///
    /// # Errors
    /// When the store cannot be read.
    pub fn answer_sync(
        &self,
        sync: &Sync,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<Page, SourceError> {
        let content = match &sync.from {
            Cursor::Rows => rows(self, None, sync, limits, stage)?,
            Cursor::RowsAfter(after) => rows(self, Some(after), sync, limits, stage)?,
            Cursor::Records => records(self, None, limits, stage)?,
            Cursor::RecordsAfter(after) => records(self, Some(after), limits, stage)?,
        };
        Ok(Page {
            vnode: self.id,
            incarnation: sync.incarnation,
            sender: self.actor.nonce,
            bundle: content.bundle,
            records: content.records,
            from: sync.from.clone(),
            next: content.next,
            unlogged: self.log.unlogged().clone(),
        })
    }
}

/// What still fits into a page. Nothing is read that does not fit: the next entry may be large.
struct Room {
    entries: usize,
    bytes: usize,
}

impl Room {
    fn new(entries: usize, limits: &Limits) -> Self {
        let bytes = bytes_per_page(limits);
        Self { entries, bytes }
    }

    /// Takes an entry in. Breaks if no further one fits.
    fn take(&mut self, key: &[u8], value: &[u8]) -> ControlFlow<()> {
        self.entries = self.entries.saturating_sub(1);
        self.bytes = self.bytes.saturating_sub(key.len() + value.len());
        if self.is_used_up() {
            ControlFlow::Break(())
        } else {
            ControlFlow::Continue(())
        }
    }

    fn is_used_up(&self) -> bool {
        self.entries == 0 || self.bytes == 0
    }
}

/// Returns the rows after a key.
fn rows(
    vnode: &Vnode,
    after: Option<&[u8]>,
    sync: &Sync,
    limits: &Limits,
    stage: &Stage<'_>,
) -> Result<Content, SourceError> {
    let (start, end) = vnode.rows.range();
    let from = after.map_or_else(|| start.clone(), successor).max(start);
    let mut rows = Vec::new();
    let mut room = Room::new(limits.rows_per_page, limits);
    stage.try_scan(Table::Data, &from, &end, &mut |key, stored| {
        rows.push(decode_keyed(key, stored)?);
        Ok(room.take(key, stored))
    })?;
    let last = rows.last().filter(|_| room.is_used_up());
    let last = last.map(|keyed| keyed.key.clone());
    let to = last.as_ref().map_or(end, |last| successor(last.as_bytes()));
    let missing = vnode.clock.missing_from(&sync.have);
    let lacked = vnode.lacked(missing, limits, stage)?;
    // A row that is gone here is not among the keys, but the events that removed it are logged.
    let is_in_page = |key: &&RowKey| (&from[..]..&to[..]).contains(&key.as_bytes());
    let logged = lacked.events.iter().map(|event| &event.row);
    let mut gone: Vec<RowKey> = logged.filter(is_in_page).cloned().collect();
    // The clears say why other rows of the page are gone.
    let range = (from, to);
    gone.extend(vnode.rows.clears_lacked(&range, &sync.have, stage)?);
    let builder = BundleBuilder::new(vnode, lacked, &sync.have, stage);
    let mut builder = builder.before_records();
    builder.add_rows(rows)?;
    for key in gone {
        builder.add_row(key)?;
    }
    let next = last.map_or(Cursor::Records, |last| {
        Cursor::RowsAfter(ByteBuf::from(last.as_bytes()))
    });
    Ok(Content {
        bundle: builder.finish(),
        records: Vec::new(),
        next: Some(next),
    })
}

/// Returns the records of operations after a key.
fn records(
    vnode: &Vnode,
    after: Option<&[u8]>,
    limits: &Limits,
    stage: &Stage<'_>,
) -> Result<Content, SourceError> {
    let start = vnode_prefix(vnode.id).to_vec();
    let from = after.map_or_else(|| start.clone(), successor).max(start);
    let end = vnode_end(vnode.id);
    let mut records = Vec::new();
    // Records are small, and a busy cluster has many more of them than rows.
    let mut room = Room::new(8 * limits.rows_per_page, limits);
    stage.scan(Table::Records, &from, &end, &mut |key, value| {
        records.push(KeyedRecord {
            key: ByteBuf::from(key),
            value: ByteBuf::from(value),
        });
        room.take(key, value)
    })?;
    let last = records.last().filter(|_| room.is_used_up());
    let next = last.map(|record| Cursor::RecordsAfter(record.key.clone()));
    Ok(Content {
        bundle: Bundle::default(),
        records,
        next,
    })
}
