//! Digests of a vnode's rows, for a comparison with the other owners.
//!
//! A digest is the sum of one hash for each row that shows something, of its key and its versions.
//! It leaves out what owners drop at different moments: contexts, versions that expire, and clears.
//! The rest is equal wherever clocks are equal.

use std::ops::ControlFlow;

use serde_bytes::ByteBuf;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

use crate::base::keys::successor;
use crate::base::messages::{Examined, KeyedRow};
use crate::base::storage::{Budget, ReadAhead, Source, SourceError, Table, decode_keyed};
use crate::mutants::mutant;
use crate::partition::vnode::{Vnode, hash};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Context, Dot, Row};

/// The next rows of a vnode.
#[derive(Debug)]
pub(super) struct NextRows {
    pub(super) from: Vec<u8>,
    /// The key behind them.
    pub(super) to: Vec<u8>,
    /// There are no more rows behind them.
    pub(super) is_last: bool,
}

/// Reads the rows of a vnode as they are compared.
pub(super) struct Digests<'a> {
    vnode: &'a Vnode,
}

impl<'a> Digests<'a> {
    pub(super) fn of(vnode: &'a Vnode) -> Self {
        Self { vnode }
    }

    /// Returns the range of the next `limit` rows, or of about 1 MiB, from a key or from the first
    /// row on.
    ///
    /// # Errors
    /// The store cannot be read.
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

    /// Returns what [`Self::next_rows`] reads from a key on.
    pub(super) fn rows_from(&self, from: &[u8], limit: usize) -> ReadAhead {
        ReadAhead {
            table: Table::Data,
            keys: from.to_vec()..self.vnode.rows().range().1,
            entries: limit,
        }
    }

    /// Returns the digests of the ranges between these bounds, and a hash of the clock that belongs
    /// to them.
    ///
    /// # Errors
    /// The store cannot be read, or a row is damaged.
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

    /// Owners with equal clocks differ in their rows until all have heard of a drop.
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

    /// Returns up to `limit` rows of a range that show something, as they are compared. `None` if
    /// the range has grown too large for that.
    ///
    /// # Errors
    /// The store cannot be read, or a row is damaged.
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

/// Returns the part of a row that is compared; `None` if nothing of it is. Versions that the clock
/// does not know are left out: a full sync that was given up has brought them, and they are on
/// their way.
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

/// Cuts a range into up to `parts` smaller ones with about as many rows each. Returns their bounds;
/// `None` if the range has no more than `fewest` rows.
///
/// # Errors
/// The store cannot be read.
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

/// The most rows that one answer or one cut reads. That is enough for the rows that the asker
/// compares at a time, and for those that it may have lost.
const MAX_ROWS: usize = 65_536;
