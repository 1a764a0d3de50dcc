//! Digests of a vnode's rows, for a comparison with the other owners.
//!
//! A digest is the sum of the hashes of all non-empty rows, each over the key and the versions.
//! Contexts, expiring versions and clears are excluded, because owners drop these at different
//! times. Owners with equal clocks agree on everything else.

use std::ops::ControlFlow;

use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::base::keys::successor;
use crate::base::messages::{Examined, KeyedRow};
use crate::base::storage::{Budget, ReadAhead, Source, SourceError, Table, decode_keyed};
use crate::mutants::mutant;
use crate::vnode::core::{Vnode, hash};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Context, Dot, Row};

/// The next range of rows to compare.
#[derive(Debug)]
pub(super) struct NextRows {
    pub(super) from: Vec<u8>,
    /// The exclusive end of the range.
    pub(super) to: Vec<u8>,
    /// The range extends to the end of the vnode.
    pub(super) is_last: bool,
}

/// Reads a vnode's rows in the normalised form that owners compare.
pub(super) struct Digests<'a> {
    vnode: &'a Vnode,
}

impl<'a> Digests<'a> {
    pub(super) fn of(vnode: &'a Vnode) -> Self {
        Self { vnode }
    }

    /// Returns the range of the next `limit` rows or about 1 MiB, starting at `from` or else at the
    /// vnode's first row.
    pub(super) fn next_rows(
        &self,
        from: Option<Vec<u8>>,
        limit: usize,
        source: &dyn Source,
    ) -> Result<NextRows, SourceError> {
        let (start, end) = self.vnode.rows().range();
        let from = from.unwrap_or(start);
        let mut read = |_: &[u8], _: &[u8]| Ok(ControlFlow::Continue(()));
        let last = source.pass(
            Table::Data,
            &from,
            &end,
            &mut Budget::step(limit),
            &mut read,
        )?;
        let next = last.as_deref().map(successor);
        Ok(NextRows {
            from,
            is_last: next.is_none(),
            to: next.unwrap_or(end),
        })
    }

    /// Returns the read-ahead request for a later call of [`Self::next_rows`].
    pub(super) fn rows_from(&self, from: &[u8], limit: usize) -> ReadAhead {
        ReadAhead {
            table: Table::Data,
            keys: from.to_vec()..self.vnode.rows().range().1,
            entries: limit,
            reverse: false,
        }
    }

    /// Returns the digest of each range between consecutive `bounds`, and a hash of the current
    /// clock.
    pub(super) fn examine(
        &self,
        bounds: &[ByteBuf],
        source: &dyn Source,
    ) -> Result<Examined, SourceError> {
        let (start, end) = self.vnode.rows().range();
        let mut budget = Budget::whole(MAX_ROWS);
        let mut digests = Vec::new();
        for pair in bounds.windows(2) {
            let [from, to] = pair else { continue };
            let from = from.to_vec().max(start.clone());
            let to = to.to_vec().min(end.clone());
            digests.push(self.digest(&from, &to, &mut budget, source)?);
        }
        let clock = hash(self.vnode.clock()) ^ self.hash_of_dropped();
        Ok(Examined { clock, digests })
    }

    /// Hashes the set of dropped buckets. Owners with equal clocks can have different rows until
    /// all have learnt of a drop.
    fn hash_of_dropped(&self) -> u64 {
        mutant!(ScrubIgnoresDrops => return 0);
        self.vnode.dropped().digest()
    }

    /// Returns the digest of a range; `None` if the budget is spent before its end.
    fn digest(
        &self,
        from: &[u8],
        to: &[u8],
        budget: &mut Budget,
        source: &dyn Source,
    ) -> Result<Option<u64>, SourceError> {
        if budget.is_spent() {
            return Ok(None);
        }
        let mut sum = 0_u64;
        let last = source.pass(Table::Data, from, to, budget, &mut |key, stored| {
            if let Some(shown) = self.decode_comparable(key, stored)? {
                let row = xxh3_64_with_seed(&shown.row.encode(), xxh3_64(key));
                sum = sum.wrapping_add(row);
            }
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(last.is_none().then_some(sum))
    }

    /// Returns up to `limit` non-empty rows of a range, in normalised form. `None` if the range has
    /// outgrown the read budget.
    pub(super) fn comparable_rows(
        &self,
        from: &[u8],
        to: &[u8],
        limit: usize,
        source: &dyn Source,
    ) -> Result<Option<Vec<KeyedRow>>, SourceError> {
        let mut rows = Vec::new();
        let mut budget = Budget::whole(MAX_ROWS);
        let last = source.pass(Table::Data, from, to, &mut budget, &mut |key, stored| {
            rows.extend(self.decode_comparable(key, stored)?);
            Ok(if rows.len() >= limit {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            })
        })?;
        Ok(last.is_none().then_some(rows))
    }

    fn decode_comparable(
        &self,
        key: &[u8],
        stored: &[u8],
    ) -> Result<Option<KeyedRow>, SourceError> {
        let mut keyed = decode_keyed(key, stored)?;
        self.vnode.clears().hide(&keyed.key, &mut keyed.row);
        Ok(comparable(&keyed, |dot| self.vnode.clock().contains(dot)))
    }
}

/// Returns the part of a row that owners compare; `None` if that part is empty. Versions outside
/// the clock are excluded: an abandoned full sync brought them, and their events have yet to
/// arrive.
pub(super) fn comparable(keyed: &KeyedRow, knows: impl Fn(Dot) -> bool) -> Option<KeyedRow> {
    if keyed.key.leaf() == Leaf::Cleared {
        return None;
    }
    let mut row = keyed.row.clone();
    row.set_context(Context::default());
    let mut hidden = DotSet::default();
    for (&dot, version) in row.versions() {
        if version.expires_ms.is_some() || !knows(dot) {
            hidden.insert(dot);
        }
    }
    row.hide(&hidden);
    let key = keyed.key.clone();
    (!Row::is_empty(&row)).then_some(KeyedRow { key, row })
}

/// Splits a range into up to `parts` subranges of about equal row count. Returns their bounds;
/// `None` if the range has no more than `fewest` rows.
pub(super) fn split(
    from: &[u8],
    to: &[u8],
    parts: usize,
    fewest: usize,
    source: &dyn Source,
) -> Result<Option<Vec<ByteBuf>>, SourceError> {
    let mut keys = Vec::new();
    let mut budget = Budget::whole(MAX_ROWS);
    source.pass(Table::Data, from, to, &mut budget, &mut |key, _| {
        keys.push(key.to_vec());
        Ok(ControlFlow::Continue(()))
    })?;
    if keys.len() <= fewest {
        return Ok(None);
    }
    let mut bounds = vec![ByteBuf::from(from)];
    let step = keys.len().div_ceil(parts).max(1);
    let inner = keys.into_iter().step_by(step).skip(1);
    bounds.extend(inner.map(ByteBuf::from));
    bounds.push(ByteBuf::from(to));
    Ok(Some(bounds))
}

/// The maximum number of rows read for one reply or split. This covers the requester's range size,
/// plus rows that the requester may have lost.
const MAX_ROWS: usize = 65_536;
