//! How a vnode keeps its journals ([`crate::journal`]): it subscribes, copies, and deletes.

use crate::base::keys::subscription_key;
use crate::base::messages::{Change, ChangedRows, CopyJournal};
use crate::base::storage::{SourceError, Stage, versions_of};
use crate::partition::journal::{Journal, Journals, News, Subscription};
use crate::partition::vnode::{Limits, State, Vnode};
use crdt::{Context, Hlc, Row, Version};
use ring::{BucketId, NodeId};

impl Vnode {
    pub(crate) fn journals(&self) -> &Journals {
        &self.state.journals
    }

    /// Returns once what has changed in the buckets with a journal.
    pub(crate) fn take_news(&mut self) -> News {
        self.state.journals.take_news()
    }

    /// Returns whether another owner may have entries that a journal lacks.
    pub(crate) fn copies_journals(&self) -> bool {
        self.state
            .journals
            .iter()
            .any(|journal| !journal.wanted().is_empty())
    }

    /// Returns the next request for such entries, and whom to ask. The events of a full sync become
    /// known at its end, so none is made before that.
    pub(crate) fn next_copy(
        &self,
        is_reachable: impl Fn(NodeId) -> bool,
    ) -> Option<(NodeId, CopyJournal)> {
        let ask = |journal: &Journal| {
            let mut owners = self.peers().map(|(owner, _)| owner);
            let owner =
                owners.find(|&owner| journal.may_copy_from(owner) && is_reachable(owner))?;
            let vnode = self.state.id;
            let bucket = journal.bucket();
            let want = journal.wanted().clone();
            Some((
                owner,
                CopyJournal {
                    vnode,
                    bucket,
                    want,
                },
            ))
        };
        let journals = self.state.journals.iter();
        journals
            .filter(|_| !self.full_sync.is_under_way())
            .find_map(ask)
    }

    /// Returns the first of the entries that another owner wants.
    pub(crate) fn answer_copy(
        &self,
        copy: &CopyJournal,
        limits: &Limits,
        stage: &Stage<'_>,
    ) -> Result<ChangedRows, SourceError> {
        let Some(journal) = self.state.journals.get(copy.bucket) else {
            return Ok(ChangedRows::default());
        };
        let known = copy
            .want
            .intersection(self.state.clock.dots())
            .difference(journal.unknown());
        journal.read(known, 2 * limits.rows_per_page, stage)
    }
}

/// Changes the subscriptions and journals of a vnode.
pub(crate) struct JournalWriter<'a> {
    pub(super) state: &'a mut State,
}

impl JournalWriter<'_> {
    /// Writes a subscription in place of those that it includes or that have ended.
    pub(crate) fn subscribe(
        &mut self,
        hlc: Hlc,
        bucket: BucketId,
        new: Subscription,
        stage: &mut Stage<'_>,
    ) -> Result<Change, SourceError> {
        let key = subscription_key(self.state.id, self.state.rows.bits(), bucket);
        let mut replaced = Context::default();
        for (dot, old) in Subscription::all_in(&stage.row(&key)?) {
            if new.includes(old) || old.has_ended(hlc.milliseconds()) {
                replaced.insert(dot);
            }
        }
        let delta = Row::write(
            self.state.next_dot(),
            Version::new(hlc, None, new.body()),
            replaced,
        );
        self.state.own_change(hlc, &key, delta, stage)
    }

    /// Deletes what the journals have kept long enough, and the journals that have ended. Returns
    /// the events that remove their subscriptions.
    pub(crate) fn expire_journals(
        &mut self,
        hlc: Hlc,
        passed_ms: u64,
        stage: &mut Stage<'_>,
    ) -> Result<Vec<Change>, SourceError> {
        let mut ended = Vec::new();
        for journal in self.state.journals.iter_mut() {
            if journal.has_ended(passed_ms)
                || self.state.rows.clears.dropped.contains(journal.bucket())
            {
                ended.push(journal.bucket());
            } else {
                journal.expire(hlc.milliseconds(), passed_ms, &self.state.clock, stage);
                journal.end_copy(self.state.owners.peers().map(|(owner, _)| owner), stage);
            }
        }
        let mut removals = Vec::new();
        for bucket in ended {
            let key = subscription_key(self.state.id, self.state.rows.bits(), bucket);
            let mut removed = versions_of(&stage.row(&key)?);
            if !removed.is_empty() {
                // An event of this row is otherwise expected to show in it.
                removed.insert(self.state.next_dot());
                removals.push(
                    self.state
                        .own_change(hlc, &key, Row::delete(removed), stage)?,
                );
            }
            self.state.journals.end(bucket, &self.state.clock, stage);
        }
        Ok(removals)
    }

    /// Deletes the oldest entries of a journal before their time. Returns how many bytes they took.
    pub(crate) fn cut_journal(
        &mut self,
        now_ms: u64,
        bucket: BucketId,
        stage: &mut Stage<'_>,
    ) -> u64 {
        self.state.journals.get_mut(bucket).map_or(0, |journal| {
            let before = journal.bytes();
            journal.cut(now_ms, &self.state.clock, stage);
            before - journal.bytes()
        })
    }

    /// Takes in the answer of an owner to such a request.
    pub(crate) fn handle_copy(
        &mut self,
        owner: NodeId,
        asked: &CopyJournal,
        copy: &ChangedRows,
        stage: &mut Stage<'_>,
    ) {
        if let Some(journal) = self.state.journals.get_mut(asked.bucket) {
            journal.handle_copy(owner, &asked.want, copy, stage);
            journal.end_copy(self.state.owners.peers().map(|(owner, _)| owner), stage);
        }
    }
}
