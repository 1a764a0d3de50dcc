//! Counts and ranks the entries of a map's fields, for an excerpt ([`crate::base::excerpts`]).

use std::cmp::Ordering;
use std::ops::ControlFlow;

use serde_bytes::ByteBuf;

use crate::base::fingerprint::{shows_something, with_row, with_versions};
use crate::base::lifetimes::Lifetimes;
use crate::base::messages::{EntryCount, Excerpt, KeyedRow, Refusal};
use crate::base::storage::{Budget, Source, SourceError, Table, decode_keyed};
use crate::vnode::core::Limits;
use crate::vnode::core::clears::Clears;
use crdt::kinds::{Leaf, map, value};
use wire::NOTHING_SHOWN;

/// Visits every row of the key, so a key that exceeds a message is refused like a read of it.
pub(super) fn read(
    source: &dyn Source,
    excerpt: &Excerpt,
    now_ms: u64,
    clears: &Clears,
    limits: &Limits,
) -> Result<Result<EntryCount, Refusal>, SourceError> {
    let lifetimes = Lifetimes::read(source, &excerpt.key)?;
    let mut budget = Budget::whole(usize::MAX).within(limits.message_bytes);
    let (mut fingerprint, mut digest) = (NOTHING_SHOWN, NOTHING_SHOWN);
    let (mut names, mut values) = (Vec::new(), Vec::new());
    let (from, to) = (excerpt.key.as_bytes(), excerpt.key.end());
    source.try_scan(Table::Data, from, &to, &mut |key, stored| {
        budget.spend(key, stored);
        if budget.is_spent() {
            return Ok(ControlFlow::Break(()));
        }
        let KeyedRow { key, mut row } = decode_keyed(key, stored)?;
        if key.leaf() == Leaf::Cleared {
            return Ok(ControlFlow::Continue(()));
        }
        clears.hide(&key, &mut row);
        digest = with_versions(digest, &row);
        if key.lifetime().is_none() {
            lifetimes.apply(&mut row);
            row.hide_expired(now_ms);
            fingerprint = with_row(fingerprint, &key, &row);
            let within = excerpt.within_counted(&key);
            let shown = within.filter(|_| shows_something(&key, &row));
            names.extend(shown.map(|rest| entry_in(rest).to_vec()));
            if shown.is_some() && excerpt.ranks().is_some() && key.leaf() == Leaf::Register {
                values.extend(value::latest(&row).map(|latest| latest.value));
            }
        }
        Ok(ControlFlow::Continue(()))
    })?;
    if budget.is_spent() {
        return Ok(Err(Refusal::TooLarge));
    }
    // The names of each field are in order already, so a stable sort only merges them.
    names.sort();
    names.dedup();
    let (lowest, highest) = excerpt.ranks().unwrap_or_default();
    values.sort_unstable_by(|first, second| by_score(first, second));
    let end = values.len().saturating_sub(highest);
    values.drain(lowest.min(end)..end);
    Ok(Ok(EntryCount {
        entries: u32::try_from(names.len()).unwrap_or(u32::MAX),
        fingerprint,
        digest,
        ranked: values.into_iter().map(ByteBuf::from).collect(),
    }))
}

/// Compares the values of two registers for [`wire::Pick::Ranked`]. A value that is too short for a
/// score ranks as zero.
fn by_score(first: &[u8], second: &[u8]) -> Ordering {
    let score = |value: &[u8]| f64::from_be_bytes(value.first_chunk().copied().unwrap_or_default());
    let by_number = score(first).total_cmp(&score(second));
    by_number.then_with(|| first.cmp(second))
}

/// Returns the bytes that all rows of one entry share: the first step of the path within the
/// counted field, or else the element or position.
fn entry_in(rest: &[u8]) -> &[u8] {
    let is_nested = rest.first() == Some(&map::STEP);
    let end = || rest.windows(2).position(|pair| pair == END_OF_NAME);
    let name = is_nested.then(end).flatten().and_then(|at| rest.get(..at));
    name.unwrap_or(rest)
}

/// Ends each name of a path. A zero within a name is [escaped](map).
const END_OF_NAME: [u8; 2] = [0, 1];
