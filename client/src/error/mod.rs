//! Errors, and the outcomes of failed writes.

mod kind;
mod names;

use std::any::Any;
use std::error::Error as StdError;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

pub use kind::ErrorKind;
use names::NodeNames;
use ring::NodeId;
use wire::{FailureCode, Key, LimitError, OperationId, Outcome};

/// A failed operation. Three questions matter: what went wrong ([`kind`](Error::kind)), whether it
/// was applied ([`outcome`](Error::outcome)), and whether the same operation can succeed later
/// ([`is_retryable`](Error::is_retryable)).
///
/// If the outcome of a write is not [`Outcome::NotApplied`], resend the write with the id from
/// [`operation`](Error::operation), through `.operation_id(..)`. All attempts with one id count
/// once.
#[derive(Debug, Clone)]
pub struct Error {
    details: Box<Details>,
    names: NodeNames,
    extras: Box<Extras>,
}

/// Boxed, because every waiting operation reserves the memory of an error.
#[derive(Debug, Clone, Default)]
struct Extras {
    cause: Option<Arc<dyn StdError + Send + Sync>>,
    /// The failed write of a document, for resending.
    attachment: Option<Arc<dyn Any + Send + Sync>>,
    is_client_closed: bool,
    /// The outcome of the attempt that the message describes.
    attempt_outcome: Option<Outcome>,
    /// The refusal holds for the attempts of earlier calls too.
    is_final: bool,
}

#[derive(Debug, Clone)]
pub(crate) struct Details {
    pub(crate) kind: ErrorKind,
    pub(crate) code: Option<FailureCode>,
    pub(crate) key: Option<Key>,
    pub(crate) outcome: Outcome,
    pub(crate) message: String,
    pub(crate) retry_after: Option<Duration>,
    pub(crate) operation: Option<OperationId>,
    pub(crate) node: Option<NodeId>,
    pub(crate) attempts: u32,
    pub(crate) tried: Vec<FailedAttempt>,
}

/// A failed attempt of an operation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedAttempt {
    /// The node that was asked.
    pub node: NodeId,
    /// The kind of the failure.
    pub kind: ErrorKind,
    /// The message of the node or of the transport.
    pub message: String,
}

impl Error {
    pub(crate) fn new(details: Details) -> Self {
        Self {
            details: Box::new(details),
            names: NodeNames::default(),
            extras: Box::default(),
        }
    }

    /// Returns the same error with a [`source`](StdError::source).
    pub(crate) fn caused_by(mut self, cause: impl Into<Box<dyn StdError + Send + Sync>>) -> Self {
        self.extras.cause = Some(Arc::from(cause.into()));
        self
    }

    pub(crate) fn with_attachment(mut self, attachment: Arc<dyn Any + Send + Sync>) -> Self {
        self.extras.attachment = Some(attachment);
        self
    }

    pub(crate) fn without_attachment(mut self) -> Self {
        self.extras.attachment = None;
        self
    }

    pub(crate) fn attachment<T: Any>(&self) -> Option<&T> {
        self.extras.attachment.as_ref()?.downcast_ref()
    }

    /// Returns the same error, which is no longer retryable.
    pub(crate) fn of_closed_client(mut self) -> Self {
        self.extras.is_client_closed = true;
        self
    }

    pub(crate) fn with_attempt_outcome(mut self, outcome: Outcome) -> Self {
        self.extras.attempt_outcome = Some(outcome);
        self
    }

    pub(crate) fn with_finality(mut self, is_final: bool) -> Self {
        self.extras.is_final = is_final;
        self
    }

    /// Returns whether no attempt of the write has been applied or ever will be, in any call.
    pub(crate) fn is_final(&self) -> bool {
        self.extras.is_final
    }

    /// Returns whether a node has applied another change under the write's operation id.
    pub(crate) fn is_id_used(&self) -> bool {
        let of_attempt = self.extras.attempt_outcome.unwrap_or(self.details.outcome);
        self.kind() == ErrorKind::BadOperation && of_attempt == Outcome::NotApplied
    }

    /// Returns the same error, with the id under which the program can repeat its call.
    pub(crate) fn of_operation(self, operation: OperationId) -> Self {
        self.with(|details| details.operation = Some(operation))
    }

    /// Returns the same error as one that concerns only the content of this key.
    pub(crate) fn of_key(self, key: &Key) -> Self {
        self.with(|details| {
            // The messages of decoders name their key already.
            if details.kind != ErrorKind::Codec {
                details.message = format!("key {key}: {}", details.message);
            }
            details.key = Some(key.clone());
        })
    }

    /// Returns whether a read has failed because of what its key holds.
    pub(crate) fn is_about_content(&self) -> bool {
        matches!(self.kind(), ErrorKind::Codec | ErrorKind::TooLarge)
    }

    /// Returns the same error and outcome, with the kind and the message of another.
    pub(crate) fn reworded_as(self, other: Self) -> Self {
        self.with(|details| {
            details.kind = other.details.kind;
            details.message = other.details.message;
        })
    }

    /// Returns the same error with changed details.
    pub(crate) fn with(mut self, change: impl FnOnce(&mut Details)) -> Self {
        change(&mut self.details);
        self
    }

    /// Returns the same error, which calls the nodes by their names.
    pub(crate) fn with_names(mut self, name_of: impl Fn(NodeId) -> Option<String>) -> Self {
        let Details {
            message,
            node,
            tried,
            ..
        } = &mut *self.details;
        let asked = tried.iter().map(|attempt| attempt.node).chain(*node);
        self.names = NodeNames::of(asked, message, name_of);
        *message = self.names.put_into(message);
        for attempt in tried {
            attempt.message = self.names.put_into(&attempt.message);
        }
        self
    }

    /// Returns an error that was found before anything was sent.
    pub(crate) fn local(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self::new(Details {
            kind,
            code: None,
            key: None,
            outcome: Outcome::NotApplied,
            message: message.into(),
            retry_after: None,
            operation: None,
            node: None,
            attempts: 0,
            tried: Vec::new(),
        })
    }

    pub(crate) fn of_field_path(error: wire::BadFieldPath) -> Self {
        Self::local(
            ErrorKind::BadRequest,
            format!("nothing was sent, because {error}"),
        )
        .caused_by(error)
    }

    /// Returns the error for an answer that does not fit the request.
    pub(crate) fn unexpected(node: NodeId, outcome: Outcome) -> Self {
        Self::new(Details {
            kind: ErrorKind::Protocol,
            code: None,
            key: None,
            outcome,
            message: "the node's response does not match the request: check that the versions of \
                      node and client are compatible"
                .to_owned(),
            retry_after: None,
            operation: None,
            node: Some(node),
            attempts: 1,
            tried: Vec::new(),
        })
    }

    /// Returns the error of a repeated update that has no value to return.
    pub(crate) fn applied_and_deleted() -> Self {
        let message = "an earlier call has applied this update, and the key has been deleted \
            since: do not repeat the update";
        Self::local(ErrorKind::BadOperation, message)
            .with(|details| details.outcome = Outcome::MaybeApplied)
    }

    /// Returns the kind of the error.
    pub fn kind(&self) -> ErrorKind {
        self.details.kind
    }

    /// The exact cause, if a node has named one. Compare it instead of the message, which may be
    /// reworded: `error.code() == Some(&FailureCode::OVER_QUOTA)`.
    pub fn code(&self) -> Option<&FailureCode> {
        self.details.code.as_ref()
    }

    /// The key whose content cannot be decoded or is too large. After such an error, a
    /// [scan](crate::Scan) or a listing of documents continues with the next entry. For a refused
    /// [batch of documents](crate::DocumentBatch), this is the key that has caused the refusal.
    pub fn key(&self) -> Option<&Key> {
        self.details.key.as_ref()
    }

    /// Whether a write was applied, over all attempts. For a read it is always `NotApplied`.
    pub fn outcome(&self) -> Outcome {
        self.details.outcome
    }

    /// Whether the same operation can succeed later. A write whose outcome is not `NotApplied` must
    /// then keep its [`operation`](Error::operation) id.
    pub fn is_retryable(&self) -> bool {
        self.details.kind.is_retryable() && !self.is_sold_out() && !self.extras.is_client_closed
    }

    /// Whether it is worth waiting for the cluster: the error is retryable, or comes from a node
    /// whose storage has failed or that has not joined yet, so that another owner may do better.
    #[doc(hidden)]
    pub fn is_transient(&self) -> bool {
        self.is_retryable() || matches!(self.kind(), ErrorKind::Storage | ErrorKind::NotInitialised)
    }

    /// Whether a bounded counter has less left than the requested amount. If a spend fails as
    /// [`ErrorKind::Insufficient`] and this is false, enough is left, but too much of it is at
    /// owners that cannot be reached, or on its way. [`retry_after`](Error::retry_after) says when
    /// to try again.
    pub fn is_sold_out(&self) -> bool {
        self.kind() == ErrorKind::Insufficient && self.retry_after().is_none()
    }

    /// How long to wait before trying again, if a node has said so.
    pub fn retry_after(&self) -> Option<Duration> {
        self.details.retry_after
    }

    /// The operation id of the write, to send the same operation again.
    pub fn operation(&self) -> Option<OperationId> {
        self.details.operation
    }

    /// The node that caused this error; `None` if none was asked. If several attempts failed, the
    /// error is the most informative one: a node's answer, else a lost connection, else a
    /// connection that could not be opened.
    pub fn node(&self) -> Option<NodeId> {
        self.details.node
    }

    /// The failed attempts in order, at most the last 16.
    pub fn tried(&self) -> &[FailedAttempt] {
        &self.details.tried
    }

    /// How many attempts there were.
    pub fn attempts(&self) -> u32 {
        self.details.attempts
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Details {
            message,
            outcome,
            operation,
            node,
            attempts,
            tried,
            ..
        } = &*self.details;
        // The message describes one attempt, and another attempt may have had an effect.
        let was_refused = self.extras.attempt_outcome == Some(Outcome::NotApplied);
        if *outcome != Outcome::NotApplied && (was_refused || *attempts > 1 || !self.is_retryable())
        {
            f.write_str("in one attempt, ")?;
        }
        match without_assurance(message).filter(|_| *outcome != Outcome::NotApplied) {
            Some((cause, advice)) => write!(f, "{cause}: {advice}")?,
            None => f.write_str(message)?,
        }
        match (outcome, operation) {
            (Outcome::NotApplied, _) => {}
            (Outcome::MaybeApplied, None) => write!(f, " [it may have been applied]")?,
            (Outcome::MaybeApplied, Some(id)) => {
                write!(
                    f,
                    " [it may have been applied; resend it as operation {id}, and it counts once]"
                )?;
            }
            (Outcome::AppliedBelowQuorum { acks, required }, _) => {
                let resend = operation.map(|id| format!("; resend it only as operation {id}"));
                write!(
                    f,
                    " [applied at {acks} of {required} replicas; it is not rolled back and will \
                     reach the others{}]",
                    resend.unwrap_or_default()
                )?;
            }
        }
        match (node.map(|node| self.names.of_node(node)), attempts) {
            (None, 0) => Ok(()),
            (None, attempts) => write!(f, " ({attempts} attempts)"),
            (Some(node), 1) => write!(f, " (asked node {node})"),
            (Some(node), attempts) => {
                write!(f, " (asked node {node}; {attempts} attempts")?;
                for (index, (attempt, times)) in counted(tried).into_iter().enumerate() {
                    let separator = if index == 0 { ": " } else { ", " };
                    let node = self.names.of_node(attempt.node);
                    write!(f, "{separator}node {node} {}", attempt.kind)?;
                    if times > 1 {
                        write!(f, " {times} times")?;
                    }
                }
                f.write_str(")")
            }
        }
    }
}

/// Returns the cause and the advice of a message that says "nothing was done" between them. That
/// holds for one attempt, and would mislead the reader if another one may have been applied.
fn without_assurance(message: &str) -> Option<(&str, &str)> {
    let (cause, rest) = message.split_once("; nothing was ")?;
    Some((cause, rest.split_once(": ")?.1))
}

/// Returns each different failure at each node with its number, in the order of the first ones.
fn counted(attempts: &[FailedAttempt]) -> Vec<(&FailedAttempt, u32)> {
    let mut counted: Vec<(&FailedAttempt, u32)> = Vec::new();
    for attempt in attempts {
        let same = counted
            .iter_mut()
            .find(|(known, _)| (known.node, known.kind) == (attempt.node, attempt.kind));
        match same {
            Some((_, times)) => *times += 1,
            None => counted.push((attempt, 1)),
        }
    }
    counted
}

/// The source is the original error: a [`Conflict`](crate::Conflict), the error of a decoder, a
/// limit or a file, or the last [attempt](Error::tried) of a failed call. The text of this error
/// already includes it.
impl StdError for Error {
    fn source(&self) -> Option<&(dyn StdError + 'static)> {
        match &self.extras.cause {
            Some(cause) => Some(&**cause),
            None => self.tried().last().map(|last| last as _),
        }
    }
}

impl fmt::Display for FailedAttempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "node {}: {}", self.node, self.message)
    }
}

impl StdError for FailedAttempt {}

impl From<LimitError> for Error {
    fn from(error: LimitError) -> Self {
        let kind = error.failure_kind().into();
        Self::local(kind, error.to_string()).caused_by(error)
    }
}
