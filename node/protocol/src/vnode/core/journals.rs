//! Maintains a vnode's journals ([`crate::journal`]): subscriptions, copying entries between
//! owners, and expiry.

use crate::base::keys::subscription_key;
use crate::base::messages::{Change, ChangedRows, CopyJournal};
use crate::base::storage::{SourceError, Stage, versions_of};
use crate::vnode::core::{Limits, State, Vnode};
use crate::vnode::journal::{Journal, Journals, News, Subscription};
use crdt::{Context, Hlc, Row, Version};
use ring::{BucketId, NodeId};

impl Vnode {
    pub(crate) fn journals(&self) -> &Journals {
        &self.state.journals
    }

    /// Returns the changes in buckets with a journal since the last call.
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

    /// Returns the next request for missing journal entries, and the owner to ask. Returns `None`
    /// during a full sync, whose events become known only at the end.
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

    /// Returns the first page of the journal entries that another owner requests.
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
    /// Writes the subscription `new`, replacing the subscriptions that have ended or that `new`
    /// includes.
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

    /// Deletes journal entries past their retention, and whole journals that have ended or whose
    /// bucket is dropped. Returns the events that remove the subscriptions of these journals.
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
                // Events of this row are expected to leave a version, so the removal covers its own
                // dot too.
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

    /// Deletes the oldest entries of a journal before their retention ends. Returns the bytes
    /// freed.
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

    /// Stores the entries that `owner` sent in reply to a request from `next_copy`.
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
