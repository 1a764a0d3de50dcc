//! Reads whole keys of one bucket, for a page of keys with their contents.
//!
//! A full page ends at the next boundary between keys, so no row is read twice. The page ends
//! within a key only if that key alone exceeds a step, and the client then reads the key by itself.

use std::ops::ControlFlow;

use serde_bytes::ByteBuf;

use super::{Selected, add_clears, without_bodies};
use crate::base::keys::{KeyPrefix, bucket_of, successor};
use crate::base::messages::{EntryRange, PageCount, PageLimit};
use crate::base::storage::{Budget, Source, SourceError, Table, decode_keyed};
use crate::vnode::core::Limits;
use crate::vnode::core::clears::Clears;
use crdt::kinds::Leaf;

/// Rows of other buckets lie in between and count towards the budget, so a page may find no key.
pub(super) fn read(
    source: &dyn Source,
    entries: &EntryRange,
    clears: &Clears,
    limits: &Limits,
) -> Result<Selected, SourceError> {
    let (from, to) = (&entries.range.from, &entries.range.to);
    let step = || Budget::step(ROWS_PER_STEP).within(limits.message_bytes.max(1));
    let mut page = step();
    let mut count = PageCount::new(PageLimit::Keys(entries.most_keys));
    // The key of the last row with its remaining budget, unless that row was of another bucket.
    let mut open: Option<(KeyPrefix, Budget)> = None;
    let mut last = Vec::new();
    let mut rows = Vec::new();
    let mut until = None;
    source.try_scan(Table::Data, from, to, &mut |key, stored| {
        let completed = open.take_if(|(prefix, _)| !key.starts_with(prefix.as_bytes()));
        let is_full = match &open {
            Some((_, of_key)) => of_key.is_spent(),
            None => page.is_spent() || count.ends_before(key),
        };
        if is_full {
            until = Some(completed.map_or_else(|| last.clone(), |(prefix, _)| prefix.end()));
            return Ok(ControlFlow::Break(()));
        }
        page.spend(key, stored);
        key.clone_into(&mut last);
        if bucket_of(key) != Some(entries.bucket) {
            return Ok(ControlFlow::Continue(()));
        }
        let mut keyed = decode_keyed(key, stored)?;
        let (_, of_key) = open.get_or_insert_with(|| (keyed.key.prefix(), step()));
        of_key.spend(key, stored);
        if clears.hide(&keyed.key, &mut keyed.row) && keyed.row.is_empty() {
            return Ok(ControlFlow::Continue(()));
        }
        count.add(&keyed);
        let is_value = [Leaf::Register, Leaf::Value].contains(&keyed.key.leaf());
        rows.push(match is_value && !entries.with_values {
            true => without_bodies(&keyed),
            false => keyed,
        });
        Ok(ControlFlow::Continue(()))
    })?;
    let end = until.as_deref().map_or_else(|| to.to_vec(), successor);
    add_clears(source, from, &end, clears, &mut rows)?;
    Ok(Selected {
        rows,
        until: until.map(ByteBuf::from),
        ..Selected::default()
    })
}

/// The rows after which a page takes no further key, and the most rows of one key.
const ROWS_PER_STEP: usize = 4_096;
