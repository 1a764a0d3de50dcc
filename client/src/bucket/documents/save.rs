//! The write of a document's changes.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::mapping::Difference;
use super::refusals::{already_exists, not_found};
use crate::answers::{ReadAnswer, Written};
use crate::context::Context;
use crate::error::{Error, ErrorKind};
use crate::key_target::{KeyTarget, OperationFuture};
use crate::operations::{
    Draft, Plain, Query, Ttl, Write, WriteOptions, quorum_and_ttl_options, ttl_ms,
};
use wire::{Edit, Expiry, FailureCode, Kind, Mutation, Outcome, Requirement};

/// The changes to a [`Document`](super::Document), which are sent when awaited. After an error,
/// [`resend`](super::Documents::resend) returns the same write.
///
/// A save fails with [`NotCurrent`](crate::ErrorKind::NotCurrent) if it removes a counter that has
/// changed since the read, or overwrites a changed register that holds a merging type, such as a
/// `Vec<Counter>`. Read the document again then. A time to live needs a bucket with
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
    pub(super) is_conditional: bool,
    /// When an attempt began that may have been applied.
    first_try: Option<Duration>,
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
            first_try: None,
        }
    }

    quorum_and_ttl_options!(options, target);

    /// Saves only if the document is as it was read: see [`Write::only_if_unchanged`].
    pub fn only_if_unchanged(mut self) -> Self {
        self.is_conditional = true;
        // The condition covers every register, and allows more edits than there may be guards.
        self.requirements
            .retain(|requirement| !matches!(requirement, Requirement::Register(..)));
        self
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
            ..*self
        }
    }

    /// `time_left` replaces the timeout for this attempt, but not for a resent write.
    pub(super) async fn run(mut self, time_left: Option<Duration>) -> Result<Written, Error> {
        let client = Arc::clone(&self.target.client);
        let began = client.clock().uptime();
        let timeout = time_left
            .or(self.options.timeout)
            .unwrap_or_else(|| client.profile().default_timeout());
        let mut result = self.send(self.edits.clone()?, began, timeout).await;
        if let Err(error) = &result
            && let Some(fewer) = self.with_fewer_defaults(error)
        {
            self.edits = Ok(fewer.clone());
            result = self.send(fewer, began, timeout).await;
        }
        let error = match result {
            Ok(written) => return Ok(written),
            Err(error) if error.code() == Some(&FailureCode::KEY_MISSING) => {
                error.reworded_as(not_found(&self.target))
            }
            Err(error) if error.kind() == ErrorKind::NotCurrent && self.context.is_none() => {
                error.reworded_as(already_exists(&self.target))
            }
            Err(error) => error,
        };
        if error.outcome() == Outcome::NotApplied {
            self.options
                .operation
                .get_or_insert_with(|| client.next_operation());
        } else {
            self.options.operation = self.options.operation.or_else(|| error.operation());
            self.first_try.get_or_insert(began);
        }
        // Without its id, a write that may have been applied must not be sent again.
        Err(if self.options.operation.is_some() {
            error.with_attachment(Arc::new(self))
        } else {
            error
        })
    }

    /// Returns other edits to try, if this write has broken a limit and was never applied. The
    /// limit on rows is a setting of the nodes, so the client cannot check it in advance.
    fn with_fewer_defaults(&self, error: &Error) -> Option<Vec<Edit>> {
        let is_refused = matches!(error.kind(), ErrorKind::TooLarge | ErrorKind::BadRequest)
            && error.outcome() == Outcome::NotApplied
            && self.first_try.is_none();
        self.difference
            .as_ref()
            .filter(|_| is_refused)?
            .with_fewer_defaults(self.edits.as_ref().ok()?)
    }

    async fn send(
        &self,
        mut edits: Vec<Edit>,
        began: Duration,
        timeout: Duration,
    ) -> Result<Written, Error> {
        let mut options = self.options.clone();
        if let Some(first_try) = self.first_try {
            options.tried_before = began
                .saturating_sub(first_try)
                .max(Duration::from_millis(1));
        }
        if edits.is_empty() {
            self.confirm(timeout).await?;
            // Conditions and expiry need a write, even if nothing changes.
            edits.push(no_change(b"unchanged"));
        }
        if let Ttl::Set(ttl) = options.ttl {
            // Without key expiry, a plain time to live would expire only the changed fields. Nodes
            // refuse this explicit form there.
            edits.push(Edit::of_expiry(Expiry::After(ttl_ms(ttl)?)));
            options.ttl = Ttl::Default;
        }
        options.timeout =
            Some(timeout.saturating_sub(self.target.client.clock().uptime().saturating_sub(began)));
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
    async fn confirm(&self, timeout: Duration) -> Result<(), Error> {
        let KeyTarget { client, bucket, .. } = &self.target;
        let w = self
            .options
            .w
            .or_else(|| Some(client.map().bucket(bucket)?.w))
            .unwrap_or(1);
        if w > 1 {
            Query::of_document(&self.target, ReadAnswer::any)
                .monotonic()
                .r(w)
                .timeout(timeout)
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

/// Returns an edit that deletes a field that cannot exist. `label` tells such edits apart.
pub(super) fn no_change(label: &[u8]) -> Edit {
    Edit {
        path: vec![[NOT_UTF8, label].concat().into()],
        kind: Kind::Map,
        mutation: Mutation::Delete,
    }
}

const NOT_UTF8: &[u8] = b"\xff\xfe";
