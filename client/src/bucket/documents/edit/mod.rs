//! Reads a document, changes it with a closure, and saves it.

mod group;
mod plan;

use std::any::TypeId;
use std::fmt;
use std::future::poll_fn;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::task::{self, Poll, ready};

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::mapping::decode;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operation_id::{of_idempotency_key, of_update};
use crate::operations::rounds::{Ending, LastRun, Running};
use crate::operations::{Updated, WriteOptions, quorum_and_ttl_options};
use group::{EditEnding, Verdict};
use plan::{Draft, Terms};
use wire::OperationId;

/// An edit of a document, which runs when awaited. The timeout covers all reads and writes.
///
/// The edit writes only if the whole document is still as its closure has seen it. Otherwise it
/// reads again, and repeats the closure. So within a region, concurrent edits give the same result
/// as one after the other. No closure is repeated while its write may have been applied.
///
/// # A busy document
///
/// A client's edits of one document share a read and a write, if they have the same type and
/// options, and no idempotency key, operation id or session. Each closure sees the changes of the
/// earlier ones. One that refuses, fails or panics leaves nothing in the write.
///
/// Beside a counter that changes all the time, no edit gets through:
/// see [`allow_other_changes`](Self::allow_other_changes).
///
/// # Repeating an edit that may have been applied
///
/// After an error whose [outcome](Error::outcome) is not `NotApplied`, a new edit could count
/// twice. [Resend](super::Documents::resend) the write instead. Or give the edit an
/// [idempotency key](Self::idempotency_key), and repeat the whole call, in any process.
#[must_use = "nothing is edited until this is awaited"]
pub struct DocumentEdit<'a, T, O = T> {
    terms: Terms,
    change: Change<'a, T, O>,
    finish: fn(T) -> O,
    last: LastRun<T, O>,
    running: Option<RunningEdit>,
}

/// The return type of an [`edit`](super::Documents::edit) closure: `()`, or the `bool` or
/// `Option` of a collection's `insert` or `remove`. The edit ignores this value, so it must not be
/// an error.
#[diagnostic::on_unimplemented(
    message = "the closure of `edit` returns `{Self}`, and the edit would be saved regardless",
    label = "use `try_edit` if this closure may refuse",
    note = "`try_edit` saves nothing after an `Err`; to ignore another value, end the closure's \
            last statement with `;`"
)]
pub trait Ignorable {}

impl Ignorable for () {}
impl Ignorable for bool {}
impl<T> Ignorable for Option<T> {}

type RunningEdit = Running<Draft, Verdict, Updated<EditEnding>>;
/// Breaks with the edit's output if the program refuses.
type Change<'a, T, O> = Box<dyn FnMut(&mut T) -> ControlFlow<O> + Send + 'a>;

impl<'a, T: 'static, O> DocumentEdit<'a, T, O> {
    pub(super) fn new(target: KeyTarget, change: Change<'a, T, O>, finish: fn(T) -> O) -> Self {
        let terms = Terms {
            options: WriteOptions::new(target.client.profile()),
            target,
            document_type: TypeId::of::<T>(),
            r: None,
            is_exact: true,
            must_exist: false,
        };
        Self {
            terms,
            change,
            finish,
            last: None,
            running: None,
        }
    }

    /// Makes the edit refuse a missing document.
    pub(super) fn only_if_exists(mut self) -> Self {
        self.terms.must_exist = true;
        self
    }

    quorum_and_ttl_options!(terms.options, terms.target);

    /// Sets how many replicas must answer the read.
    pub fn r(mut self, r: u8) -> Self {
        self.terms.r = Some(r);
        self
    }

    /// Lets the edit pass concurrent *additions*: increments and decrements of counters, new
    /// elements of sets and items of lists, enabled flags, and offers to a `Max` or a `Min`. A
    /// check of such a field may then be outdated at the write.
    ///
    /// A closure that only adds merges with whatever has happened since its read, but revives no
    /// removed entry. Any other closure runs again after every change but additions to the fields
    /// that it has left alone or only added to. To assign a counter, or to take it to zero, is not
    /// an addition.
    pub fn allow_other_changes(mut self) -> Self {
        self.terms.is_exact = false;
        self
    }

    /// Names the edit with a string that the program chooses, such as an order number. Of all edits
    /// of this document with that name, one is applied within 15 minutes. The others change
    /// nothing and return the current document, whatever their closures do.
    /// [`report_repetition`](Self::report_repetition) tells the two cases apart. If the document
    /// has been deleted since, they fail with [`BadOperation`](ErrorKind::BadOperation).
    pub fn idempotency_key(self, name: &str) -> Self {
        let KeyTarget { bucket, key, .. } = &self.terms.target;
        let operation = of_update(of_idempotency_key(bucket, key, name), bucket, key);
        self.operation_id(operation)
    }

    /// Works like [`idempotency_key`](Self::idempotency_key), with an id such as
    /// [that of an error](Error::operation).
    pub fn operation_id(mut self, operation: OperationId) -> Self {
        self.terms.options.operation = Some(operation);
        self
    }
}

impl<T: Serialize + DeserializeOwned, O> DocumentEdit<'_, T, O> {
    /// Runs the edit, and also tells whether an earlier call with the same
    /// [idempotency key](Self::idempotency_key) or operation id has made the change.
    ///
    /// # Errors
    /// As for the edit.
    pub async fn report_repetition(mut self) -> Result<Updated<O>, Error> {
        poll_fn(|context| self.poll_rounds(context)).await
    }

    fn poll_rounds(&mut self, context: &mut task::Context<'_>) -> Poll<Result<Updated<O>, Error>> {
        let Self {
            terms,
            change,
            last,
            ..
        } = self;
        let running = self.running.get_or_insert_with(|| {
            Running::new(|asker| Box::pin(group::take_part(terms.clone(), asker)))
        });
        let ending = ready!(running.poll(context, |draft| {
            let (verdict, result) = match draft.changed_by(terms, &mut *change) {
                Ok(ControlFlow::Continue((plan, value))) => {
                    (Verdict::Changed(plan), Ok(ControlFlow::Continue(value)))
                }
                Ok(ControlFlow::Break(no)) => (Verdict::Refused, Ok(ControlFlow::Break(no))),
                // The changes of the earlier closures may be the cause.
                Err(error) if error.is_about_content() && draft.so_far.is_some() => {
                    (Verdict::Alone, Err(error))
                }
                Err(error) => (Verdict::Refused, Err(error)),
            };
            *last = Some(result);
            verdict
        }));
        Poll::Ready(match ending {
            Ok(ended) => ended.finished(|ending| self.result_of(ending)),
            Err(error) if error.kind() == ErrorKind::NotCurrent && self.terms.is_exact => {
                Err(error.with(|details| details.message.push_str(OTHERS_ONLY_ADD)))
            }
            Err(error) => Err(error),
        })
    }

    fn result_of(&mut self, ending: EditEnding) -> Result<O, Error> {
        Ok(match (ending, self.last.take()) {
            (Ending::Repeated(current), _) if !current.value().is_empty() => {
                let current = decode(current.value());
                (self.finish)(current.map_err(|it| it.into_error(&self.terms.target, "read"))?)
            }
            (Ending::Repeated(_), _) => return Err(Error::applied_and_deleted()),
            (_, Some(Ok(ControlFlow::Continue(value)))) => (self.finish)(value),
            (_, Some(Ok(ControlFlow::Break(refusal)))) => refusal,
            (_, Some(Err(error))) => return Err(error),
            (_, None) => unreachable!("rounds end only after the closure has answered"),
        })
    }
}

/// No field is pinned: the futures are boxed.
impl<T, O> Unpin for DocumentEdit<'_, T, O> {}

impl<T: Serialize + DeserializeOwned, O> Future for DocumentEdit<'_, T, O> {
    type Output = Result<O, Error>;

    fn poll(self: Pin<&mut Self>, context: &mut task::Context<'_>) -> Poll<Self::Output> {
        let updated = self.get_mut().poll_rounds(context);
        updated.map_ok(|updated| updated.value)
    }
}

impl<T, O> fmt::Debug for DocumentEdit<'_, T, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DocumentEdit")
            .field("bucket", &self.terms.target.bucket)
            .field("key", &self.terms.target.key)
            .finish_non_exhaustive()
    }
}

const OTHERS_ONLY_ADD: &str = "; if those writes only add, as to a busy counter, and the closure \
    does not depend on them, use `allow_other_changes()`";
