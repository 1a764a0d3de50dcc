//! Access to the rows of a vnode: key ownership, visibility to readers, and the bookkeeping for
//! each stored row.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use crate::base::archives::Archives;
use crate::base::fingerprint::shows_something;
use crate::base::keys::{Bounds, KeyPrefix, RowKey, data_range};
use crate::base::lifetimes::Lifetimes;
use crate::base::messages::KeyedRow;
use crate::base::storage::{Source, SourceError, Stage, Table, decode_keyed};
use crate::mutants::mutant;
use crate::vnode::core::clears::Clears;
use crate::vnode::core::expiry::ExpirySweep;
use crate::vnode::core::folds::Folds;
use crate::vnode::core::key_sizes::KeySizes;
use crate::vnode::core::lifetimes::LifetimeQueue;
use crate::vnode::core::outlasting::Contested;
use crdt::kinds::Leaf;
use crdt::window::{Window as Lifetime, WindowId as LifetimeId};
use crdt::{Clock, Row};
use ring::{QBits, VnodeId};

/// The rows of one vnode.
#[derive(Debug)]
pub(crate) struct Rows {
    vnode: VnodeId,
    bits: QBits,
    pub(super) clears: Arc<Clears>,
    pub(super) archives: Arc<Archives>,
    /// The archives have changed since the rest of the node last fetched them.
    pub(super) are_archives_new: bool,
    pub(super) expiry: ExpirySweep,
    pub(super) lifetimes: LifetimeQueue,
    pub(super) contested: Contested,
    pub(super) folds: Folds,
    pub(super) sizes: KeySizes,
}

impl Rows {
    pub(super) fn new(vnode: VnodeId, bits: QBits, clears: Clears, archives: Archives) -> Self {
        Self {
            vnode,
            bits,
            clears: Arc::new(clears),
            are_archives_new: archives != Archives::default(),
            archives: Arc::new(archives),
            expiry: ExpirySweep::default(),
            lifetimes: LifetimeQueue::default(),
            contested: Contested::default(),
            folds: Folds::default(),
            sizes: KeySizes::default(),
        }
    }

    /// Determines the number of partitions in the ring.
    pub(crate) fn bits(&self) -> QBits {
        self.bits
    }

    /// The range of store keys that holds this vnode's rows.
    pub(crate) fn range(&self) -> Bounds {
        data_range(self.vnode, self.bits)
    }

    /// Returns true if `key` has this vnode's replica count and partition.
    pub(crate) fn owns(&self, key: &RowKey) -> bool {
        key.vnode(self.bits) == Some((u8::from(self.vnode.n), self.vnode.partition))
    }

    /// Reads a row without the versions that a clear has removed. `clock` is the vnode's clock.
    pub(crate) fn get(
        &self,
        key: &RowKey,
        clock: &Clock,
        stage: &Stage<'_>,
    ) -> Result<Row, SourceError> {
        Ok(self.without_cleared(key, stage.row(key)?, clock))
    }

    /// Returns a row from the store without the versions that a clear has removed.
    pub(crate) fn without_cleared(&self, key: &RowKey, mut row: Row, clock: &Clock) -> Row {
        self.clears.remove(key, &mut row, clock);
        row
    }

    /// Visits the data rows of a key, without the versions that are cleared or expired at `now_ms`.
    pub(super) fn visit_shown(
        &self,
        key: &KeyPrefix,
        lifetimes: &Lifetimes,
        now_ms: u64,
        stage: &Stage<'_>,
        visit: impl FnMut(&RowKey, &Row) -> ControlFlow<()>,
    ) -> Result<(), SourceError> {
        self.visit_shown_in(
            (key.as_bytes(), &key.end()),
            lifetimes,
            now_ms,
            stage,
            visit,
        )
    }

    /// Like `visit_shown`, but for the range `from..to` within a key.
    pub(super) fn visit_shown_in(
        &self,
        (from, to): (&[u8], &[u8]),
        lifetimes: &Lifetimes,
        now_ms: u64,
        stage: &Stage<'_>,
        mut visit: impl FnMut(&RowKey, &Row) -> ControlFlow<()>,
    ) -> Result<(), SourceError> {
        stage.try_scan(Table::Data, from, to, &mut |key, stored| {
            let KeyedRow { key, mut row } = decode_keyed(key, stored)?;
            if key.leaf() == Leaf::Cleared || key.lifetime().is_some() {
                return Ok(ControlFlow::Continue(()));
            }
            self.clears.hide(&key, &mut row);
            lifetimes.apply(&mut row);
            row.hide_expired(now_ms);
            Ok(visit(&key, &row))
        })
    }

    /// Returns the lifetime of the first visible version of `key` that has a lifetime, as of
    /// `now_ms`.
    pub(super) fn shown_lifetime(
        &self,
        key: &KeyPrefix,
        lifetimes: &Lifetimes,
        now_ms: u64,
        stage: &Stage<'_>,
    ) -> Result<Option<Lifetime>, SourceError> {
        let mut shown = None;
        self.visit_shown(key, lifetimes, now_ms, stage, |key, row| {
            let first = row
                .versions()
                .windows()
                .next()
                .map(|(_, lifetime)| lifetime);
            shown = first.filter(|_| shows_something(key, row));
            shown.map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(()))
        })?;
        Ok(shown)
    }

    /// Returns the lifetimes that end after `shown`, but have no visible version. Such a lifetime
    /// is left from a deleted key until its removal arrives, and readers ignore it.
    pub(super) fn unused_after(
        &self,
        shown: Lifetime,
        key: &KeyPrefix,
        lifetimes: &Lifetimes,
        now_ms: u64,
        stage: &Stage<'_>,
    ) -> Result<BTreeSet<LifetimeId>, SourceError> {
        mutant!(UnusedLifetimeJoined => return Ok(BTreeSet::new()));
        let is_later = |other: &Lifetime| other.end.hidden_from_ms() > shown.end.hidden_from_ms();
        let mut unused = BTreeSet::from_iter(lifetimes.iter().filter(is_later).map(|it| it.id));
        if unused.is_empty() {
            return Ok(unused);
        }
        let mut rows_left = MAX_ROWS_FOR_UNUSED;
        self.visit_shown(key, lifetimes, now_ms, stage, |key, row| {
            for (_, lifetime) in row.versions().windows() {
                if shows_something(key, row) {
                    unused.remove(&lifetime.id);
                }
            }
            match rows_left.checked_sub(1) {
                Some(left) => rows_left = left,
                None => unused.clear(),
            }
            match unused.is_empty() {
                true => ControlFlow::Break(()),
                false => ControlFlow::Continue(()),
            }
        })?;
        Ok(unused)
    }

    /// Stages a row that may have new versions, after dropping any version that a clear covers. If
    /// the row itself holds a clear, that clear takes effect now.
    pub(super) fn put(
        &mut self,
        key: &RowKey,
        row: &mut Row,
        clock: &Clock,
        stage: &mut Stage<'_>,
    ) {
        mutant!(JoinChooses => super::wrong::keep_latest_register(key, row));
        self.clears.remove(key, row, clock);
        if key.cleared().is_some() && Arc::make_mut(&mut self.clears).observe(key, row) {
            self.clears.put_marker(self.vnode, key, stage);
        }
        if Archives::is_row(key) {
            Arc::make_mut(&mut self.archives).observe(key, row);
            self.are_archives_new = true;
        }
        self.expiry.observe_write(row);
        self.contested.observe(key, row);
        self.sizes.observe(key, row);
        debug_assert!(
            row.is_empty() || !self.clears.is_dropped(key),
            "no data is stored for a dropped bucket"
        );
        stage.put_row(key, row);
    }
}

/// In a key with more rows, all lifetimes count as used. A key that two clients have created at
/// once keeps both lifetimes, and each write to it may read this many rows.
const MAX_ROWS_FOR_UNUSED: usize = 1_024;
