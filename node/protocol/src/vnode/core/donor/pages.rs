//! The pages that the source of a full sync sends.

use std::ops::ControlFlow;

use serde_bytes::ByteBuf;

use crate::base::keys::{RowKey, successor, vnode_end, vnode_prefix};
use crate::base::messages::{Bundle, Cursor, KeyedRecord, Page, Sync};
use crate::base::storage::{Budget, Source, SourceError, Stage, Table, decode_keyed};
use crate::vnode::core::Limits;
use crate::vnode::core::donor::Donor;
use crate::vnode::core::donor::bundle::BundleBuilder;
use crate::vnode::retries::operation_of_key;

fn rows_budget(limits: &Limits) -> Budget {
    Budget::batch(limits.rows_per_page).within(limits.message_bytes)
}

/// The contents of a page, and the cursor of the next page.
struct Content {
    bundle: Bundle,
    records: Vec<KeyedRecord>,
    next: Option<Cursor>,
}

impl Donor<'_> {
    /// Returns the requested page of a full sync. All rows are sent first, and then all records.
    pub(in crate::vnode::core) fn answer_sync(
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
            sender: self.incarnation,
            bundle: content.bundle,
            records: content.records,
            from: sync.from.clone(),
            next: content.next,
            unlogged: self.log.unlogged().clone(),
        })
    }
}

/// Returns the rows after a key.
fn rows(
    donor: &Donor<'_>,
    after: Option<&[u8]>,
    sync: &Sync,
    limits: &Limits,
    stage: &Stage<'_>,
) -> Result<Content, SourceError> {
    let (start, end) = donor.rows.range();
    let from = after.map_or_else(|| start.clone(), successor).max(start);
    let mut rows = Vec::new();
    let mut budget = rows_budget(limits);
    let last = stage.pass(Table::Data, &from, &end, &mut budget, &mut |key, stored| {
        rows.push(decode_keyed(key, stored)?);
        Ok(ControlFlow::Continue(()))
    })?;
    let to = last.as_deref().map_or(end, successor);
    let missing = donor.clock.missing_from(&sync.have);
    let lacked = donor.lacked(missing, limits, stage)?;
    // The scan misses deleted rows. Find their keys in the logged events that the receiver lacks.
    let is_in_page = |key: &&RowKey| (&from[..]..&to[..]).contains(&key.as_bytes());
    let logged = lacked.events.iter().map(|event| &event.row);
    let mut gone: Vec<RowKey> = logged.filter(is_in_page).cloned().collect();
    // The clears say why other rows of the page are gone.
    let range = (from, to);
    gone.extend(donor.rows.clears_lacked(&range, &sync.have, stage)?);
    let mut builder = BundleBuilder::new(donor, lacked, &sync.have, stage);

    builder.add_rows(rows)?;
    for key in gone {
        builder.add_row(key)?;
    }
    let next = last.map_or(Cursor::Records, |last| {
        Cursor::RowsAfter(ByteBuf::from(last))
    });
    Ok(Content {
        bundle: builder.finish(),
        records: Vec::new(),
        next: Some(next),
    })
}

/// Returns the records of operations after a key.
fn records(
    donor: &Donor<'_>,
    after: Option<&[u8]>,
    limits: &Limits,
    stage: &Stage<'_>,
) -> Result<Content, SourceError> {
    let start = vnode_prefix(donor.id).to_vec();
    let from = after.map_or_else(|| start.clone(), successor).max(start);
    let end = vnode_end(donor.id);
    let mut records = Vec::new();
    // Records are small, and a busy cluster has many more records than rows.
    let most = 8 * limits.rows_per_page;
    let mut budget = Budget::batch(most).within(rows_budget(limits).bytes());
    let last = stage.pass(
        Table::Records,
        &from,
        &end,
        &mut budget,
        &mut |key, value| {
            records.push(KeyedRecord {
                key: ByteBuf::from(key),
                value: ByteBuf::from(value),
            });
            Ok(ControlFlow::Continue(()))
        },
    )?;
    let last = add_deferred(donor, after, last, most, &mut records, stage)?;
    let next = last.map(|last| Cursor::RecordsAfter(ByteBuf::from(last)));
    Ok(Content {
        bundle: Bundle::default(),
        records,
        next,
    })
}

/// Merges the deferred records into a page of stored records. `last` is the page's last key, or
/// `None` for the final page. Returns the new last key, which is earlier if the deferred records
/// reach `most` or `DEFERRED_BYTES`.
fn add_deferred(
    donor: &Donor<'_>,
    after: Option<&[u8]>,
    mut last: Option<Vec<u8>>,
    most: usize,
    records: &mut Vec<KeyedRecord>,
    stage: &Stage<'_>,
) -> Result<Option<Vec<u8>>, SourceError> {
    let after = after.and_then(|key| operation_of_key(key).ok());
    let mut bytes = 0;
    for (index, record) in donor.records.deferred_after(after, stage).enumerate() {
        let record = record?;
        if last.as_ref().is_some_and(|last| **last < record.key[..]) {
            break;
        }
        bytes += record.size();
        if index + 1 == most || bytes >= DEFERRED_BYTES {
            // End the page at this record. The stored records after this key move to the next page.
            last = Some(record.key.to_vec());
            records.retain(|stored| stored.key <= record.key);
        }
        records.push(record);
    }
    records.sort_by(|a, b| a.key.cmp(&b.key));
    Ok(last)
}

/// The bytes of deferred records after which a page ends.
const DEFERRED_BYTES: usize = 256 << 10;
