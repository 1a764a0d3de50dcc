//! Journals: which rows of a watched bucket the recent events of a vnode have changed.
//!
//! The event log has the same information, but only for seconds. So a poll writes a *subscription*
//! into a reserved row, which replicates like any other. Each owner with that row keeps a journal
//! of the bucket until the subscription ends. There is no state per watcher. Backups share a single
//! journal of all buckets.
//!
//! ```text
//!   clock     unknown   events from before the journal, from a full sync, or out of its retention
//!             known     all others: they have an entry, or have changed another bucket
//! ```
//!
//! A watcher that has missed an unknown event is told so, unless the event is still logged. A vnode
//! asks each other owner once for the entries from before its journal or from a full sync.

mod entries;
mod retention;
mod subscription;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use crate::base::event::Event;
use crate::base::keys::{
    ALL_BUCKETS, RESERVED_BUCKET, RowKey, bucket_of, journal_range, last_number,
};
use crate::base::messages::PollScope;
use crate::base::storage::{Source, SourceError, Stage, Table};
use crate::mutants::mutant;
use crdt::dots::DotSet;
use crdt::{Clock, Row};
pub(crate) use entries::Journal;
use ring::{BucketId, VnodeId};
pub(crate) use subscription::Subscription;

/// A vnode's journals, by bucket.
#[derive(Debug)]
pub(crate) struct Journals {
    vnode: VnodeId,
    by_bucket: BTreeMap<BucketId, Journal>,
    news: News,
}

/// The rows of watched buckets that have changed since the waiting polls were last checked.
#[derive(Debug, Default)]
pub(crate) struct News {
    rows: BTreeSet<RowKey>,
    /// Any row may have changed.
    is_unknown: bool,
}

impl News {
    /// Returns whether a row in a scope may have changed.
    pub(crate) fn concerns(&self, scope: &PollScope) -> bool {
        self.is_unknown || self.rows.iter().any(|row| scope.contains(row))
    }
}

impl Journals {
    pub(crate) fn recover(vnode: VnodeId, source: &dyn Source) -> Result<Self, SourceError> {
        let mut by_bucket = BTreeMap::new();
        let (from, to) = journal_range(vnode);
        source.try_scan(Table::Meta, &from, &to, &mut |key, stored| {
            let bucket = BucketId(last_number(key));
            let journal = Journal::decode(vnode, bucket, stored);
            by_bucket.insert(
                bucket,
                journal.map_err(|error| SourceError::corrupt(key, error))?,
            );
            Ok(ControlFlow::Continue(()))
        })?;
        // The previous incarnation may have ended before waking the polls for its last changes.
        let news = News {
            is_unknown: true,
            ..News::default()
        };
        Ok(Self {
            vnode,
            by_bucket,
            news,
        })
    }

    pub(crate) fn get(&self, bucket: BucketId) -> Option<&Journal> {
        self.by_bucket.get(&bucket)
    }

    pub(crate) fn get_mut(&mut self, bucket: BucketId) -> Option<&mut Journal> {
        self.by_bucket.get_mut(&bucket)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Journal> {
        self.by_bucket.values()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Journal> {
        self.by_bucket.values_mut()
    }

    /// Returns whether the bucket of a row has a journal.
    pub(crate) fn has_row(&self, row: &[u8]) -> bool {
        !self.by_bucket.is_empty()
            && bucket_of(row).is_some_and(|bucket| self.get(bucket).is_some())
    }

    /// Returns the changes since the last call.
    pub(crate) fn take_news(&mut self) -> News {
        std::mem::take(&mut self.news)
    }

    /// Enters an event that has just been added to the clock.
    pub(crate) fn handle_event(&mut self, event: &Event, stage: &mut Stage<'_>) {
        if let Some(journal) = event.row.bucket().and_then(|bucket| self.get_mut(bucket)) {
            journal.append(event.dot, &event.row, stage);
            self.news.rows.insert(event.row.clone());
        }
        // The polls of backups never wait, so they need no news.
        if let Some(journal) = self.get_mut(ALL_BUCKETS)
            && event.row.bucket() != Some(RESERVED_BUCKET)
        {
            journal.append(event.dot, &event.row, stage);
        }
    }

    /// Notes events that enter the clock without naming their rows, as after a full sync.
    pub(crate) fn handle_unknown(&mut self, dots: &DotSet, stage: &mut Stage<'_>) {
        self.news.is_unknown = true;
        mutant!(SyncCountsAsJournaled => return);
        self.iter_mut()
            .for_each(|journal| journal.add_unknown(dots, stage));
    }

    /// Applies a bucket's row of subscriptions, and starts the bucket's journal if needed.
    pub(crate) fn handle_subscriptions(
        &mut self,
        bucket: BucketId,
        row: &Row,
        clock: &Clock,
        stage: &mut Stage<'_>,
    ) {
        let subscriptions: Vec<_> = Subscription::all_in(row)
            .map(|(_, subscription)| subscription)
            .collect();
        if self.get(bucket).is_none() && !subscriptions.is_empty() {
            let journal = Journal::new(self.vnode, bucket, clock.dots());
            self.by_bucket.insert(bucket, journal);
            self.news.is_unknown = true;
        }
        if let Some(journal) = self.get_mut(bucket) {
            journal.set_subscriptions(subscriptions, stage);
        }
    }

    /// Deletes a journal.
    pub(crate) fn end(&mut self, bucket: BucketId, clock: &Clock, stage: &mut Stage<'_>) {
        if let Some(journal) = self.by_bucket.remove(&bucket) {
            journal.delete(clock, stage);
        }
    }
}
