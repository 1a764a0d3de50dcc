//! Removing expired versions, and the rows of dropped buckets.
//!
//! The expiry time is part of a version, so readers on every owner hide the version from the same
//! moment. The sweep only frees the disk space, by removing versions that expired a while ago. That
//! needs no event: the dot stays in the clock, so other owners treat the missing version as
//! deleted. The row keeps its context until the clock's bases cover the context, so overwritten
//! versions cannot come back.
//!
//! A node sweeps its vnodes in turn, a bounded number of rows and bytes at a time. So expired data
//! may stay on the disk for a while: about twenty minutes with ten million rows, or with 20 GB of
//! large rows. The sweep does not pause while it finds expired data. If a whole pass finds nothing
//! with an expiry time, the vnode is skipped until such a version is written.
//!
//! Batches can add rows faster than that. So once rows expire in a vnode, its sweep also reads two
//! rows for each one that is written with a time to live. A pass then takes at most as long as
//! writing half of the rows, so the expired rows cannot outnumber the others for good.
//!
//! Watchers learn only of events. So in a bucket with a journal, expired versions are removed by an
//! event. The vnode queues the rows that expire next, and keeps the others in its `overflow`. Both
//! are only in memory. While rows may be missing from them, the vnode *searches*: the sweep visits
//! as many vnodes at a time as its budget allows, and the scopes of polls are read ahead of it.
//!
//! Keys that expire as a whole are also removed by events, and the sweep only finds these keys
//! (`lifetimes`). At the first owner, the sweep also finds the counters to fold (`folds`).
//!
//! A node whose time is minutes behind may show a value or an element that has expired and was then
//! deleted.

use std::collections::BTreeSet;
use std::ops::ControlFlow;

use crate::base::bucket_index::BucketRows;
use crate::base::keys::{ALL_BUCKETS, Bounds, RowKey, ends_like_lifetime, successor, token_of};
use crate::base::lifetimes::is_in_lifetime;
use crate::base::messages::{Change, KeyedRow, PollScope};
use crate::base::storage::{
    Budget, ReadAhead, Source, SourceError, Stage, Table, decode_keyed, decode_row,
};
use crate::mutants::mutant;
use crate::vnode::core::clears::Clears;
use crate::vnode::core::journals::JournalWriter;
use crate::vnode::core::outlasting::Contested;
use crate::vnode::core::overflow::{OVERFLOW_BYTES, Overflow};
use crate::vnode::core::{Limits, State, Vnode};
use crate::vnode::journal::Journals;
use crate::vnode::retries::RowChange;
use crdt::kinds::Leaf;
use crdt::{Actor, Clock, Context, Hlc, Row, Version};
use ring::BucketId;

/// The sweep for expired versions of one vnode.
#[derive(Debug)]
pub(super) struct ExpirySweep {
    /// Where the next step begins; empty for the first row.
    next: Vec<u8>,
    /// Another pass must follow, for example because this pass or a concurrent write saw an
    /// expiring version.
    has_found: bool,
    is_needed: bool,
    /// The rows of watched buckets that expire next, by expiry time. An entry is stale if its row
    /// was renewed.
    watched: BTreeSet<(u64, RowKey)>,
    /// The rows of watched buckets that have dropped out of `watched` or the queue of lifetimes.
    pub(super) overflow: Overflow,
    /// How many more passes must end before all expiring rows of watched buckets are known.
    sweeps_wanted: u8,
    /// How many searches have begun since the vnode's start.
    searches: u64,
    /// How many rows the last step has read.
    rows_read: usize,
    /// The current pass, and the one before, have removed expired versions.
    has_removed: [bool; 2],
    /// The rows that the sweep must still read to keep up with the writes.
    rows_owed: usize,
}

/// Names one search of a vnode. Rows that were read for an earlier search may be unknown again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SearchId(Actor, u64);

/// How many rows of a scope a step has read, and the key at which the next step begins, if any.
type ScopeStep = (usize, Option<Vec<u8>>);

impl Default for ExpirySweep {
    /// Starts with a pass due, because a recovered vnode may hold expiring versions.
    fn default() -> Self {
        Self {
            next: Vec::new(),
            has_found: false,
            is_needed: true,
            watched: BTreeSet::new(),
            overflow: Overflow::default(),
            sweeps_wanted: 1,
            searches: 0,
            rows_read: 0,
            has_removed: [false; 2],
            rows_owed: 0,
        }
    }
}

impl ExpirySweep {
    /// Records whether a row that is read or written has versions that expire.
    pub(super) fn observe(&mut self, row: &Row) {
        if is_in_lifetime(row) || row.versions().values().any(|v| v.expires_ms.is_some()) {
            self.expect_more();
        }
    }

    /// Like [`Self::observe`], for a row that is written.
    pub(super) fn observe_write(&mut self, row: &Row) {
        self.observe(row);
        if self.has_removed.contains(&true) {
            let expires = |version: &&Version| version.expires_ms.is_some() || is_in_lifetime(row);
            let expiring = row.versions().values().filter(expires);
            // A step counts a large row as several.
            let rows = expiring.map(|version| 1 + Budget::entries_in(version.body.len()));
            self.rows_owed += READS_PER_WRITE * rows.sum::<usize>();
        }
    }

    /// Keeps the sweep running for another pass after the current pass.
    pub(super) fn expect_more(&mut self) {
        self.has_found = true;
        self.is_needed = true;
    }

    /// Queues a row of a watched bucket under its earliest expiry time, and returns that time.
    pub(super) fn expect(&mut self, key: &RowKey, row: &Row) -> Option<u64> {
        let at_ms = row
            .versions()
            .values()
            .filter_map(|version| version.expires_ms)
            .min()?;
        self.watched.insert((at_ms, key.clone()));
        if self.watched.len() > MAX_WATCHED
            && let Some((last_ms, last)) = self.watched.pop_last()
        {
            self.spill(last_ms, last);
        }
        debug_assert!(self.watched.len() <= MAX_WATCHED, "the queue is bounded");
        Some(at_ms)
    }

    /// Keeps an entry of a watched bucket that has dropped out of a full queue.
    pub(super) fn spill(&mut self, at_ms: u64, key: RowKey) {
        self.overflow.set(at_ms, key);
        self.shrink_overflow(OVERFLOW_BYTES);
    }

    fn shrink_overflow(&mut self, bytes: usize) {
        if self.overflow.bytes() > bytes {
            self.overflow.shrink_to(bytes);
            self.search_watched();
        }
    }

    /// Notes that expiring rows of watched buckets may be unknown. Two passes must end, because the
    /// current pass may already be beyond the missing rows.
    pub(super) fn search_watched(&mut self) {
        self.sweeps_wanted = 2;
        self.searches += 1;
    }

    /// Makes the sweep visit every row again, including the rows behind its cursor.
    pub(super) fn repeat(&mut self) {
        self.has_found |= !self.next.is_empty();
        self.is_needed = true;
    }

    /// Sweeps the next `rows` rows of the range. Returns how many rows lost a version or are about
    /// to, and the rows that involve a lifetime or have expiring siblings. Counter shares are
    /// collected in `shares`.
    fn step(
        &mut self,
        (start, end): Bounds,
        (clock, clears, journals): (&Clock, &Clears, &Journals),
        now_ms: u64,
        rows: usize,
        mut shares: Option<&mut Vec<KeyedRow>>,
        stage: &mut Stage<'_>,
    ) -> Result<(usize, Vec<KeyedRow>), SourceError> {
        let mut found = Vec::new();
        let from = self.next.clone().max(start);
        let step = stage.step(Table::Data, &from, &end, rows)?;
        self.next = Vec::new();
        self.rows_read = step.entries.len();
        let before_ms = now_ms.saturating_sub(GRACE_MS);
        let mut changed = 0;
        for (key, stored) in step.entries.iter() {
            let row_key = || RowKey::decode(key).map_err(|error| SourceError::corrupt(key, error));
            if clears.dropped.has_key(key) && clears.is_dropped(&row_key()?) {
                stage.put_row(&row_key()?, &Row::default());
                changed += 1;
                continue;
            }
            let mut row = decode_row(key, stored)?;
            self.observe(&row);
            if let Some(shares) = shares.as_mut().filter(|_| !row.versions().is_empty()) {
                let key = row_key()?;
                if key.leaf() == Leaf::Share {
                    let row = row.clone();
                    shares.push(KeyedRow { key, row });
                }
            }
            if !row.versions().is_empty()
                && (is_in_lifetime(&row)
                    || Contested::may_include(&row)
                    || ends_like_lifetime(key) && row_key()?.lifetime().is_some())
            {
                self.expect_more();
                let key = row_key()?;
                found.push(KeyedRow {
                    key,
                    row: row.clone(),
                });
            }
            if journals.has_row(key)
                && let Some(at_ms) = self.expect(&row_key()?, &row)
            {
                // Watchers need an event, so leave the removal to `remove_expired_watched`.
                changed += usize::from(at_ms <= now_ms);
                continue;
            }
            let removals = row.context().dots().len();
            let has_expired = remove_expired(&mut row, clock, before_ms);
            // A later pass must strip any context that the clock's bases do not cover yet.
            self.has_found |= !row.context().is_empty();
            if has_expired || row.context().dots().len() < removals {
                stage.put_row(&row_key()?, &row);
                changed += usize::from(has_expired);
            }
        }
        if let Some(next) = step.next {
            self.next = next;
            self.rows_owed = self.rows_owed.saturating_sub(rows);
        } else {
            self.has_removed = [false, self.has_removed[0]];
            self.rows_owed = 0;
            self.is_needed = std::mem::take(&mut self.has_found);
            self.sweeps_wanted = self.sweeps_wanted.saturating_sub(1);
        }
        Ok((changed, found))
    }

    /// Returns when the next row of a watched bucket is known to expire.
    pub(super) fn next_expiry_ms(&self) -> Option<u64> {
        self.watched.first().map(|&(at_ms, _)| at_ms)
    }
}

impl State {
    /// Queues a stored row for its expiry or the end of its lifetime, if its bucket is watched.
    fn expect_watched(&mut self, key: &RowKey, row: &Row) {
        if !self.journals.has_row(key.as_bytes()) {
            return;
        }
        if key.lifetime().is_some() {
            self.expect_lifetime(key, row);
        } else {
            self.rows.expiry.expect(key, row);
        }
    }
}

impl Vnode {
    /// Returns true if the vnode may hold expiring versions, and so needs sweeping.
    pub fn may_expire(&self) -> bool {
        self.state.rows.expiry.is_needed
    }

    /// Returns how many rows the sweep must read to keep up with the writes.
    pub(crate) fn rows_owed_to_sweep(&self) -> usize {
        self.state.rows.expiry.rows_owed
    }

    /// Returns true if a watcher may be waiting for an expiry that only the sweep can find.
    pub(crate) fn may_expire_unnoticed(&self) -> bool {
        let is_watched = self
            .state
            .journals
            .iter()
            .any(|journal| journal.bucket() != ALL_BUCKETS);
        self.may_expire() && self.state.rows.expiry.sweeps_wanted > 0 && is_watched
    }

    /// Returns the current search, if expiring rows of this watched bucket may be unknown.
    pub(crate) fn search_for(&self, bucket: BucketId) -> Option<SearchId> {
        let is_watched = bucket != ALL_BUCKETS && self.state.journals.get(bucket).is_some();
        (is_watched && self.may_expire_unnoticed())
            .then_some(SearchId(self.state.actor, self.state.rows.expiry.searches))
    }

    /// Queues the expiring rows among the next `rows` rows of a scope, from the key `next` on.
    /// A scope whose rows lie among those of other buckets, without an index, is left to the sweep.
    pub(crate) fn search_scope(
        &mut self,
        scope: &PollScope,
        next: &[u8],
        rows: usize,
        stage: &Stage<'_>,
    ) -> Result<ScopeStep, SourceError> {
        let (start, end) = self.state.rows.range();
        let from = next.max(&scope.rows.0).max(&start);
        let to = end.as_slice().min(&scope.rows.1);
        let source = BucketRows {
            source: stage,
            vnode: self.state.id,
            bucket: scope.bucket,
        };
        if from >= to || !source.skips_others(from, to)? {
            return Ok((0, None));
        }
        let mut read = 0;
        let mut budget = Budget::step(rows);
        let last = source.pass(Table::Data, from, to, &mut budget, &mut |key, stored| {
            let KeyedRow { key, row } = decode_keyed(key, stored)?;
            self.state.expect_watched(&key, &row);
            read += 1;
            Ok(ControlFlow::Continue(()))
        })?;
        Ok((read, last.as_deref().map(successor)))
    }

    pub(crate) fn overflow(&self) -> &Overflow {
        &self.state.rows.expiry.overflow
    }

    /// Frees at least `bytes` of the overflow, or all of it. Returns the bytes freed.
    pub(crate) fn cut_overflow(&mut self, bytes: usize) -> usize {
        let before = self.overflow().bytes();
        (self.state.rows.expiry).shrink_overflow(before.saturating_sub(bytes));
        before - self.overflow().bytes()
    }

    /// Moves the due rows of the overflow back to their queues, as many as a queue holds. Returns
    /// the number of rows read.
    pub(super) fn requeue_overflow(
        &mut self,
        now_ms: u64,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<usize, SourceError> {
        let overflow = &mut self.state.rows.expiry.overflow;
        let due = std::iter::from_fn(|| overflow.pop_due(now_ms));
        let due = Vec::from_iter(due.take(limits.rows_at_once.min(MAX_WATCHED)));
        for key in &due {
            self.state.expect_watched(key, &stage.row(key)?);
        }
        Ok(due.len())
    }

    /// Returns the rows that the next step of the sweep reads.
    pub(crate) fn next_to_sweep(&self, limits: &Limits) -> ReadAhead {
        let (start, end) = self.state.rows.range();
        ReadAhead {
            table: Table::Data,
            keys: self.state.rows.expiry.next.clone().max(start)..end,
            entries: limits.rows_at_once,
            reverse: false,
        }
    }

    /// Returns how many rows the last step of the sweep has read.
    pub(crate) fn rows_swept(&self) -> usize {
        self.state.rows.expiry.rows_read
    }

    /// Returns the token at which the sweep continues; `None` between two passes.
    pub(crate) fn swept_token(&self) -> Option<u64> {
        token_of(&self.state.rows.expiry.next).map(|token| token.0)
    }

    /// Lets the sweep begin where an earlier process has stopped. A whole pass follows.
    pub(crate) fn resume_sweep(&mut self, token: u64) {
        let sweep = &mut self.state.rows.expiry;
        sweep.next = [&[self.state.id.n.into()][..], &token.to_be_bytes()].concat();
        sweep.repeat();
        sweep.search_watched();
    }

    /// Runs the next step of the expiry sweep. `now_ms` must have passed on every wall clock.
    /// Returns how many rows lost a version, or are about to.
    ///
    /// # Errors
    /// When the store cannot be read. The next call reads there again, or starts a new pass if a
    /// row was undecodable.
    pub fn sweep_expired(
        &mut self,
        now_ms: u64,
        limits: &Limits,
        stage: &mut Stage<'_>,
    ) -> Result<usize, SourceError> {
        let range = self.state.rows.range();
        let rows = limits.rows_at_once;
        let mut shares = self.state.folds_shares().then(Vec::new);
        let expiry = &mut self.state.rows.expiry;
        let clears = &self.state.rows.clears;
        let parts = (&self.state.clock, &**clears, &self.state.journals);
        let (mut changed, found) =
            expiry.step(range, parts, now_ms, rows, shares.as_mut(), stage)?;
        changed += self.state.note_shares(&shares.unwrap_or_default());
        self.set_passed_ms(now_ms);
        for KeyedRow { key, row } in &found {
            self.state.rows.contested.observe(key, row);
        }
        changed += self.lifetime_sweeper().inspect(&found, stage)?;
        self.state.rows.expiry.has_removed[0] |= changed > 0;
        Ok(changed)
    }
}

impl JournalWriter<'_> {
    /// Removes the versions in watched buckets that had expired at `now_ms`, and returns the
    /// removal events. Every owner runs this job, and usually finds that another owner was faster.
    pub(crate) fn remove_expired_watched(
        &mut self,
        hlc: Hlc,
        now_ms: u64,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        let mut made = Vec::new();
        mutant!(SilentExpiry => self.state.rows.expiry.watched.clear());
        while self
            .state
            .rows
            .expiry
            .next_expiry_ms()
            .is_some_and(|at_ms| at_ms <= now_ms)
            && let Some((_, key)) = self.state.rows.expiry.watched.pop_first()
        {
            let before = self.state.rows.get(&key, &self.state.clock, stage)?;
            let mut expired = Context::default();
            let versions = before.versions().iter();
            versions
                .filter(|(_, version)| version.is_expired(now_ms))
                .for_each(|(&dot, _)| expired.insert(dot));
            if !expired.is_empty() {
                let removal = self
                    .state
                    .own_change(hlc, &key, Row::delete(expired), stage)?;
                let change = RowChange {
                    key: &key,
                    before: &before,
                    events: &[&removal.event],
                    write: None,
                    theirs: None,
                };
                let aliases = self.state.remove_aliases(hlc, &change, stage)?;
                made.push(removal);
                made.extend(aliases);
            }
        }
        Ok(made)
    }
}

/// Removes the versions that expired by `before_ms`, and strips the row's context against `clock`.
/// Returns true if any version was removed.
fn remove_expired(row: &mut Row, clock: &Clock, before_ms: u64) -> bool {
    mutant!(ExpiryDropsContext => return super::wrong::drop_with_context(row, before_ms));
    let has_expired = row.remove_expired(before_ms);
    if !row.context().is_empty() {
        row.strip(clock);
    }
    has_expired
}

/// How long a version is kept after its expiry. Exceeds the skew between any two wall clocks that
/// count as agreeing, so no reader with a slower clock would still show the version.
const GRACE_MS: u64 = 60_000;
/// With one, the sweep would never catch up with the writes.
const READS_PER_WRITE: usize = 2;
/// The most entries in the queue of watched rows, and so the most removals in a round.
const MAX_WATCHED: usize = 512;
