//! Listing the keys of a bucket.

use std::ops::ControlFlow;

use serde_bytes::ByteBuf;

use crate::base::keys::KeyPrefix;
use crate::base::lifetimes::{Lifetimes, is_in_lifetime, lifetime_rows};
use crate::base::messages::{KeyedRow, Range};
use crate::base::storage::{Budget, Source, SourceError, Table, decode_keyed};
use crate::vnode::core::Limits;
use crate::vnode::core::clears::Clears;
use crate::vnode::core::read::{Selected, sort, without_bodies};
use crate::vnode::core::write::share_of;
use crdt::kinds::Leaf;
use ring::BucketId;

/// Reads enough rows to show which keys of `bucket` exist: each key's first visible row, and
/// further rows that expire later. The reader's wall clock may be ahead, so that the first row has
/// expired while the key still exists. The rows of lifetimes are included.
///
/// Rows of other buckets lie in between and count towards the budget, so a step may find no key.
pub(super) fn read(
    source: &dyn Source,
    bucket: BucketId,
    range: &Range,
    clears: &Clears,
    limits: &Limits,
) -> Result<Selected, SourceError> {
    let mut selected = Selected::default();
    let limit = range.limit.unwrap_or(ROWS_PER_STEP).min(ROWS_PER_STEP);
    let mut budget = Budget::step(limit as usize).within(limits.message_bytes);
    let mut last: Option<(KeyPrefix, u64)> = None;
    let mut lifetimes: Option<(KeyPrefix, Lifetimes)> = None;
    let from = &range.from;
    let to = &range.to;
    let until = source.pass(Table::Data, from, to, &mut budget, &mut |key, stored| {
        let mut row = decode_keyed(key, stored)?;
        if row.key.bucket() != Some(bucket) || row.key.leaf() == Leaf::Cleared {
            return Ok(ControlFlow::Continue(()));
        }
        clears.hide(&row.key, &mut row.row);
        if row.key.lifetime().is_some() {
            selected.rows.push(row);
            return Ok(ControlFlow::Continue(()));
        }
        if is_in_lifetime(&row.row) {
            if !lifetimes
                .as_ref()
                .is_some_and(|(key, _)| row.key.is_of(key))
            {
                // The key's lifetime rows may lie beyond this step.
                let rows = lifetime_rows(source, &row.key.prefix())?;
                lifetimes = Some((row.key.prefix(), Lifetimes::of(&rows)));
                selected.rows.extend(rows);
            }
            lifetimes
                .iter()
                .for_each(|(_, lifetimes)| lifetimes.apply(&mut row.row));
        }
        // A strong key and a lease of the same name are listed separately.
        let is_same = |prefix| row.key.is_of(prefix) && row.key.strong().is_none();
        let latest = last.as_ref().filter(|(prefix, _)| is_same(prefix));
        let latest = latest.map(|&(_, expiry)| expiry);
        if let Some(expiry) = expiry_of(&row)?.filter(|&expiry| Some(expiry) > latest) {
            last = Some((row.key.prefix(), expiry));
            selected.rows.push(without_bodies(&row));
        }
        Ok(ControlFlow::Continue(()))
    })?;
    sort(&mut selected.rows);
    selected.until = until.map(ByteBuf::from);
    Ok(selected)
}

/// Returns when the last version of a row expires, [`u64::MAX`] for never; `None` if the row shows
/// nothing. The reset shares that a deleted counter leaves behind show nothing.
pub(super) fn expiry_of(KeyedRow { key, row }: &KeyedRow) -> Result<Option<u64>, SourceError> {
    if key.leaf() == Leaf::Share && share_of(key, row)?.is_void() {
        return Ok(None);
    }
    Ok(row.expiries_ms().max())
}

/// Rows that one step reads.
const ROWS_PER_STEP: u32 = 4_096;
