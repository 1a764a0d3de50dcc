//! Journals: which rows of a watched bucket the recent events of a vnode have changed.
//!
//! The event log says that too, but only for seconds. So a poll writes a *subscription* into a
//! reserved row, which replicates like any other. Each owner that has the row keeps a journal of
//! the bucket until the subscription ends. Nothing is kept for a single watcher. Backups share
//! one journal of all buckets.
//!
//! ```text
//!   clock     unknown   events from before the journal, from a full sync, or out of its retention
//!             known     all others: they have an entry, or have changed another bucket
//! ```
//!
//! A watcher that has not seen an unknown event is told so, unless the event log still has it. A
//! vnode asks each other owner once for the entries that it has never had.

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

/// The journals of one vnode.
#[derive(Debug)]
pub(crate) struct Journals {
    vnode: VnodeId,
    by_bucket: BTreeMap<BucketId, Journal>,
    news: News,
}

/// What has changed in the watched buckets since the waiting polls were last looked at.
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
    /// Reads the journals of a vnode.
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
        // The vnode that ran before may have taken news with it.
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

    /// Returns the news once.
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

    /// Notes that the clock gets events whose rows nobody has named.
    pub(crate) fn handle_unknown(&mut self, dots: &DotSet, stage: &mut Stage<'_>) {
        self.news.is_unknown = true;
        mutant!(SyncCountsAsJournaled => return);
        self.iter_mut()
            .for_each(|journal| journal.add_unknown(dots, stage));
    }

    /// Takes in the row with the subscriptions to a bucket, and begins its journal if need be.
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
