//! The write of a document's changes.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::attempts::Attempts;
use super::mapping::Difference;
use super::refusals::{already_exists, not_found, unsettled};
use crate::answers::{ReadAnswer, Written};
use crate::context::Context;
use crate::error::{Error, ErrorKind};
use crate::key_target::{KeyTarget, OperationFuture};
use crate::operations::{
    Draft, Plain, Query, Ttl, Write, WriteOptions, quorum_and_ttl_options, ttl_ms,
};
use ring::NodeId;
use wire::{
    Edit, Expiry, FailureCode, MAX_REQUIREMENTS, Outcome, Requirement, Withdrawal, WithdrawalStep,
    no_change,
};

/// The changes to a [`Document`](super::Document), which are sent when awaited. After an error,
/// [`resend`](super::Documents::resend) returns the same write.
///
/// Of two saves that assign one field, the later wins. To compute a field from its old value, use
/// [`update`](super::Documents::update).
///
/// A save fails with [`NotFound`](crate::ErrorKind::NotFound) if the document was deleted or has
/// expired since the read. It fails with [`NotCurrent`](crate::ErrorKind::NotCurrent) if it removes
/// a counter that has changed, or overwrites a changed register that holds a merging type, such as
/// a `Vec<Counter>`. Read the document again then. A time to live needs a bucket with
/// [`key_expiry`](crate::NewBucket::key_expiry).
#[must_use = "nothing is saved until this is awaited"]
pub struct Save {
    target: KeyTarget,
    edits: Result<Vec<Edit>, Error>,
    /// `None` for a creation.
    context: Option<Context>,
    pub(super) requirements: Vec<Requirement>,
    /// The source of the edits, in case their defaults do not fit into one write.
    pub(super) difference: Option<Arc<Difference>>,
    pub(super) options: WriteOptions,
    is_conditional: bool,
    attempts: Attempts,
}

impl Save {
    pub(super) fn new(
        target: KeyTarget,
        edits: Result<Vec<Edit>, Error>,
        context: Option<Context>,
    ) -> Self {
        Self {
            options: WriteOptions::new(target.client.profile()),
            target,
            edits,
            is_conditional: context.is_none(),
            context,
            requirements: Vec::new(),
            difference: None,
            attempts: Attempts::default(),
        }
    }

    quorum_and_ttl_options!(options, target);

    /// Saves only if the document is as it was read: see [`Write::only_if_unchanged`].
    pub fn only_if_unchanged(mut self) -> Self {
        self.is_conditional = true;
        self.requirements.clear();
        self
    }

    /// Adds guards. The condition on the whole document implies them all, and takes their place if
    /// they are too many.
    pub(super) fn require(&mut self, guards: impl IntoIterator<Item = Requirement>) {
        self.requirements.extend(guards);
        self.is_conditional |= self.requirements.len() > MAX_REQUIREMENTS;
        if self.is_conditional {
            self.requirements.clear();
        }
    }

    /// Returns whether a concurrent change of a field can fail this save.
    pub(super) fn is_guarded(&self) -> bool {
        let is_guard = |requirement: &Requirement| *requirement != Requirement::Exists;
        self.is_conditional || self.requirements.iter().any(is_guard)
    }

    /// Not `Clone`: before the first attempt there is no operation id, so two copies would both
    /// count.
    pub(super) fn duplicate(&self) -> Self {
        Self {
            target: self.target.clone(),
            edits: self.edits.clone(),
            context: self.context.clone(),
            options: self.options.clone(),
            requirements: self.requirements.clone(),
            difference: self.difference.clone(),
            attempts: self.attempts.clone(),
            ..*self
        }
    }

    /// `time_left` replaces the timeout for this attempt, but not for a resent write. `on_doubt`
    /// runs before the save waits for an owner that has not answered.
    pub(super) async fn run(
        mut self,
        time_left: Option<Duration>,
        on_doubt: impl FnOnce(),
    ) -> Result<Written, Error> {
        self.edits.as_ref().map_err(Error::clone)?;
        let client = Arc::clone(&self.target.client);
        let timeout = time_left
            .or(self.options.timeout)
            .unwrap_or_else(|| client.profile().default_timeout());
        let deadline = client.clock().uptime().saturating_add(timeout);
        let has_id = self.options.operation.is_some();
        let (refusal, withdrawal) = match self.attempts.begin_call(has_id) {
            Some(begun) => begun,
            None => match self.send_to_owners(deadline).await {
                Ok(written) => return Ok(written),
                Err(error) => match self.attempts.withdrawal() {
                    Some(begun) => begun,
                    None => return Err(self.report(error)),
                },
            },
        };
        on_doubt();
        let settled = Box::pin(self.withdraw(refusal, withdrawal, deadline)).await;
        settled.map_err(|error| self.report(error))
    }

    /// Sends the save like any write, and records what a resent copy must know.
    async fn send_to_owners(&mut self, deadline: Duration) -> Result<Written, Error> {
        let began = self.target.client.clock().uptime();
        let mut result = self.send(None, deadline).await;
        if let Err(error) = &result
            && let Some(fewer) = self.with_fewer_defaults(error)
        {
            self.edits = Ok(fewer);
            result = self.send(None, deadline).await;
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

    /// Asks the owners that have left an attempt unanswered. Succeeds if one has applied the save.
    async fn withdraw(
        &self,
        refusal: Error,
        mut withdrawal: Withdrawal,
        deadline: Duration,
    ) -> Result<Written, Error> {
        loop {
            let node = match withdrawal.step() {
                WithdrawalStep::Withdraw(node) => node,
                WithdrawalStep::Confirm(node) => {
                    let confirmed = self.send(Some(node), deadline).await;
                    return confirmed.map_err(|error| unsettled(&self.target, error));
                }
                WithdrawalStep::NotApplied => {
                    return Err(refusal.with(|details| details.outcome = Outcome::NotApplied));
                }
            };
            let options = WriteOptions {
                ttl: Ttl::Default,
                element_ttl: None,
                ..self.options_until(Some(node), deadline)
            };
            let draft = Draft::new(vec![Withdrawal::edit()]);
            let write = Write::<Plain>::of_draft(self.target.clone(), draft);
            match write.with_options(options).await {
                Ok(_) => withdrawal.handle_withdrawn(node),
                Err(error) if error.kind() == ErrorKind::BadOperation => {
                    withdrawal.handle_used_id(node);
                }
                Err(error) => return Err(unsettled(&self.target, error)),
            }
        }
    }

    /// Names a refusal in the terms of documents, and attaches this save for resending.
    fn report(self, error: Error) -> Error {
        let error = if error.code() == Some(&FailureCode::KEY_MISSING) {
            error.reworded_as(not_found(&self.target))
        } else if error.kind() == ErrorKind::NotCurrent && self.context.is_none() {
            error.reworded_as(already_exists(&self.target))
        } else {
            error
        };
        // Without its id, a write that may have been applied must not be sent again.
        if self.options.operation.is_some() {
            error.with_attachment(Arc::new(self))
        } else {
            error
        }
    }

    /// Returns other edits to try, if this write has broken a limit and was never applied. The
    /// limit on rows is a setting of the nodes, so the client cannot check it in advance.
    fn with_fewer_defaults(&self, error: &Error) -> Option<Vec<Edit>> {
        let is_refused = matches!(error.kind(), ErrorKind::TooLarge | ErrorKind::BadRequest)
            && error.outcome() == Outcome::NotApplied
            && self.attempts.first_try().is_none();
        self.difference
            .as_ref()
            .filter(|_| is_refused)?
            .with_fewer_defaults(self.edits.as_ref().ok()?)
    }

    /// Returns the options of a call that begins now, to one node or to the owners.
    fn options_until(&self, node: Option<NodeId>, deadline: Duration) -> WriteOptions {
        let now = self.target.client.clock().uptime();
        let age = |first_try| now.saturating_sub(first_try).max(Duration::from_millis(1));
        WriteOptions {
            node,
            timeout: Some(deadline.saturating_sub(now)),
            tried_before: self
                .attempts
                .first_try()
                .map_or(self.options.tried_before, age),
            ..self.options.clone()
        }
    }

    async fn send(&self, node: Option<NodeId>, deadline: Duration) -> Result<Written, Error> {
        let mut edits = self.edits.clone()?;
        if edits.is_empty() {
            self.confirm(deadline).await?;
            // Conditions and expiry need a write, even if nothing changes.
            edits.push(no_change(b"unchanged"));
        }
        let mut options = self.options_until(node, deadline);
        if let Ttl::Set(ttl) = options.ttl {
            // Without key expiry, a plain time to live would expire only the changed fields. Nodes
            // refuse this explicit form there.
            edits.push(Edit::of_expiry(Expiry::After(ttl_ms(ttl)?)));
            options.ttl = Ttl::Default;
        }
        let draft = Draft {
            context: self.context.clone(),
            requirements: self.requirements.clone(),
            ..Draft::new(edits)
        };
        let write = Write::<Plain>::of_draft(self.target.clone(), draft).with_options(options);
        if self.is_conditional {
            write.only_if_unchanged()
        } else {
            write
        }
        .await
    }

    /// Brings w owners to the state that was read, which perhaps only one owner has.
    async fn confirm(&self, deadline: Duration) -> Result<(), Error> {
        let KeyTarget { client, bucket, .. } = &self.target;
        let map = client.map();
        let (n, usual_w) = map.bucket(bucket).map_or((0, 1), |it| (it.n, it.w));
        let w = self.options.w.unwrap_or(usual_w);
        // A monotonic read needs a majority, which a write with w = 1 must not wait for.
        if w > 1 || n == 1 {
            Query::of_document(&self.target, ReadAnswer::any)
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
        Box::pin(self.run(None, || ()))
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
