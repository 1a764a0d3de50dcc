//! The write of a document's changes, or of those of a batch of documents.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;

use super::attempts::Attempts;
use super::change::Change;
use super::refusals::explained;
use crate::answers::{Batched, ReadAnswer, Written};
use crate::clock::Deadline;
use crate::error::{Error, ErrorKind};
use crate::key_target::{KeyTarget, OperationFuture};
use crate::operations::{Batch, Query, Ttl, WriteOptions, quorum_and_ttl_options, ttl_ms};
use wire::{Edit, Expiry, FailureCode, Key, Outcome};

/// The changes to a [`Document`](super::Document), which are sent when awaited. After an error,
/// [`resend`](super::Documents::resend) returns the same write.
///
/// Of two saves that assign one field, the later wins. To compute a field from its old value, use
/// [`update`](super::Documents::update).
///
/// A save fails with [`NotFound`](crate::ErrorKind::NotFound) if the document was deleted or has
/// expired since the read. It fails with [`NotCurrent`](crate::ErrorKind::NotCurrent) where a merge
/// would give a document that nobody has meant. Read the document again then:
///
/// - All registers that were read have been overwritten or removed, as when the document was
///   deleted and created again.
/// - The save removes a counter that has changed, or takes one to zero that is nearer to zero now.
/// - The save writes to an entry with registers that another writer has removed.
/// - The save overwrites a changed register that holds a merging type, such as a `Vec<Counter>`.
///
/// A time to live needs a bucket with [`key_expiry`](crate::NewBucket::key_expiry).
#[must_use = "nothing is saved until this is awaited"]
pub struct Save {
    target: KeyTarget,
    /// The changes of keys with the target's partition key.
    changes: Result<Vec<Change>, Error>,
    options: WriteOptions,
    attempts: Attempts,
}

impl Save {
    pub(super) fn new(target: KeyTarget, change: Result<Change, Error>) -> Self {
        let options = WriteOptions::new(target.client.profile());
        Self::of_batch(target, change.map(|change| vec![change]), options)
    }

    pub(super) fn of_options(target: KeyTarget, change: Change, options: WriteOptions) -> Self {
        Self::of_batch(target, Ok(vec![change]), options)
    }

    pub(super) fn of_batch(
        target: KeyTarget,
        changes: Result<Vec<Change>, Error>,
        options: WriteOptions,
    ) -> Self {
        Self {
            target,
            changes,
            options,
            attempts: Attempts::default(),
        }
    }

    quorum_and_ttl_options!(options, target);

    /// Saves only if the document is as it was read: see
    /// [`Write::only_if_unchanged`](crate::Write::only_if_unchanged).
    pub fn only_if_unchanged(mut self) -> Self {
        let conditional = |all: Vec<Change>| all.into_iter().map(Change::only_if_unchanged);
        self.changes = self.changes.map(|all| conditional(all).collect());
        self
    }

    /// Not `Clone`: before the first attempt there is no operation id, so two copies would both
    /// count.
    pub(super) fn duplicate(&self) -> Self {
        Self {
            target: self.target.clone(),
            changes: self.changes.clone(),
            options: self.options.clone(),
            attempts: self.attempts.clone(),
        }
    }

    /// Works like [`run_batch`](Self::run_batch), and keeps the context of the lowest sort key.
    pub(super) async fn run(self, deadline: Option<Deadline>) -> Result<Written, Error> {
        let time_left = deadline.map(Deadline::left);
        self.run_batch(time_left).await?.into_lowest()
    }

    /// `time_left` replaces the timeout for this attempt, but not for a resent write.
    pub(super) async fn run_batch(mut self, time_left: Option<Duration>) -> Result<Batched, Error> {
        self.changes.as_ref().map_err(Error::clone)?;
        let client = Arc::clone(&self.target.client);
        let timeout = time_left
            .or(self.options.timeout)
            .unwrap_or_else(|| client.profile().default_timeout());
        let deadline = client.clock().uptime().saturating_add(timeout);
        match self.send_to_owners(deadline).await {
            Ok(written) => Ok(written),
            Err(error) => Err(self.report(error, deadline).await),
        }
    }

    /// Sends the save like any write, and records what a resent copy must know.
    async fn send_to_owners(&mut self, deadline: Duration) -> Result<Batched, Error> {
        let began = self.target.client.clock().uptime();
        let mut result = self.send(deadline).await;
        while let Err(error) = &result
            && self.adapt_to(error)
        {
            result = self.send(deadline).await;
        }
        result.map_err(|error| {
            if error.outcome() == Outcome::NotApplied {
                let new_id = || self.target.client.next_operation();
                self.options.operation.get_or_insert_with(new_id);
            } else {
                self.options.operation = self.options.operation.or_else(|| error.operation());
            }
            self.attempts.handle_failure(error, began)
        })
    }

    /// Names a refusal in the terms of documents, and attaches this save for resending.
    async fn report(self, mut error: Error, deadline: Duration) -> Error {
        if let (ErrorKind::NotCurrent, Ok(changes)) = (error.kind(), &self.changes) {
            let time_left = deadline.saturating_sub(self.target.client.clock().uptime());
            error = Box::pin(explained(&self.target, changes, error, time_left)).await;
        }
        // Without its id, a write that may have been applied must not be sent again.
        if self.options.operation.is_some() {
            error.with_attachment(Arc::new(self))
        } else {
            error
        }
    }

    /// Returns whether there is another write to try, because this one was never applied, and has
    /// broken a limit or met a node of 0.7.0. The limit on rows is a setting of the nodes, so the
    /// client cannot check it in advance.
    fn adapt_to(&mut self, error: &Error) -> bool {
        if error.outcome() != Outcome::NotApplied || self.attempts.first_try().is_some() {
            return false;
        }
        let adapt = match error.kind() {
            _ if error.code() == Some(&FailureCode::UNKNOWN_REQUEST) => Change::suit_older_node,
            ErrorKind::TooLarge | ErrorKind::BadRequest => Change::drop_defaults,
            _ => return false,
        };
        let changes = self.changes.iter_mut().flatten();
        changes.fold(false, |has_changed, change| adapt(change) | has_changed)
    }

    /// Returns the options of a call that begins now.
    fn options_until(&self, deadline: Duration) -> WriteOptions {
        let now = self.target.client.clock().uptime();
        let age = |first_try| now.saturating_sub(first_try).max(Duration::from_millis(1));
        WriteOptions {
            timeout: Some(deadline.saturating_sub(now)),
            tried_before: self
                .attempts
                .first_try()
                .map_or(self.options.tried_before, age),
            ..self.options.clone()
        }
    }

    async fn send(&self, deadline: Duration) -> Result<Batched, Error> {
        let changes = self.changes.as_ref().map_err(Error::clone)?;
        let unchanged = changes.iter().filter(|change| change.edits.is_empty());
        let confirmations = unchanged.map(|change| self.confirm(&change.key, deadline));
        let confirmations = Vec::from_iter(confirmations);
        try_join_all(confirmations).await?;
        let mut options = self.options_until(deadline);
        let mut expiry = None;
        if let Ttl::Set(ttl) = options.ttl {
            // Without key expiry, a plain time to live would expire only the changed fields. Nodes
            // refuse this explicit form there.
            expiry = Some(Edit::of_expiry(Expiry::After(ttl_ms(ttl)?)));
            options.ttl = Ttl::Default;
        }
        let draft = |change: &Change| (change.key.sort.clone(), change.to_draft(expiry.as_ref()));
        let drafts = changes.iter().map(draft).collect();
        Batch::of_drafts(self.target.clone(), drafts, options).await
    }

    /// Brings w owners to the state that was read, which perhaps only one owner has.
    async fn confirm(&self, key: &Key, deadline: Duration) -> Result<(), Error> {
        let KeyTarget { client, bucket, .. } = &self.target;
        let map = client.map();
        let (n, usual_w) = map.bucket(bucket).map_or((0, 1), |it| (it.n, it.w));
        let w = self.options.w.unwrap_or(usual_w);
        // A monotonic read needs a majority, which a write with w = 1 must not wait for.
        if w > 1 || n == 1 {
            Query::of_document(&self.target.with_key(key.clone()), ReadAnswer::any)
                .confirming(self.options.durability)
                .r(w)
                .timeout(deadline.saturating_sub(client.clock().uptime()))
                .await?;
        }
        Ok(())
    }
}

impl IntoFuture for Save {
    type Output = Result<Written, Error>;
    type IntoFuture = OperationFuture<Written>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.run(None))
    }
}

impl fmt::Debug for Save {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Save")
            .field("bucket", &self.target.bucket)
            .field("key", &self.target.key)
            .finish_non_exhaustive()
    }
}
