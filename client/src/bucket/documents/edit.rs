//! Reads a document, changes it, and saves it.

use std::fmt;
use std::ops::ControlFlow;

use futures_util::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Document;
use super::refusals::not_found;
use super::rounds::Rounds;
use crate::error::Error;
use crate::field::Arithmetic;
use crate::key_target::KeyTarget;
use crate::operations::{WriteOptions, quorum_and_ttl_options};
use wire::Requirement;

/// An edit of a document, which runs when awaited. The timeout covers the read and the write.
///
/// The edit reads again and repeats its closure if another writer has changed a register or a
/// counter that the closure assigns or removes, has lowered a counter that it takes to zero, or has
/// removed a struct that it writes to. `+=` and `-=` on counters, and changes of sets and lists,
/// merge and need no second round. A closure that may refuse is repeated after
/// [any change](Self::allow_other_changes) of the document. No closure is repeated while its write
/// may have been applied.
///
/// There is no idempotency key, because a second run could compute another change. After an
/// error, use [`resend`](super::Documents::resend).
#[must_use = "nothing is edited until this is awaited"]
pub struct DocumentEdit<'a, T, O = T> {
    target: KeyTarget,
    change: Change<'a, T, O>,
    finish: fn(T) -> O,
    r: Option<u8>,
    options: WriteOptions,
    is_conditional: bool,
    must_exist: bool,
}

/// What the closure of an [`edit`](super::Documents::edit) may return: nothing, or the `bool` or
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

/// Breaks with the edit's output if the program refuses.
type Change<'a, T, O> = Box<dyn FnMut(&mut T) -> ControlFlow<O> + Send + 'a>;

impl<'a, T, O> DocumentEdit<'a, T, O> {
    pub(super) fn new(target: KeyTarget, change: Change<'a, T, O>, finish: fn(T) -> O) -> Self {
        Self {
            options: WriteOptions::new(target.client.profile()),
            target,
            change,
            finish,
            r: None,
            is_conditional: false,
            must_exist: false,
        }
    }

    /// Makes the edit refuse a missing document.
    pub(super) fn only_if_exists(mut self) -> Self {
        self.must_exist = true;
        self
    }

    quorum_and_ttl_options!(options, target);

    /// Sets how many replicas must answer the read.
    pub fn r(mut self, r: u8) -> Self {
        self.r = Some(r);
        self
    }

    /// Starts again if any field has changed between the read and the write: see
    /// [`Write::only_if_unchanged`](crate::Write::only_if_unchanged).
    pub fn only_if_unchanged(mut self) -> Self {
        self.is_conditional = true;
        self
    }
}

impl<T, E> DocumentEdit<'_, T, Result<T, E>> {
    /// Guards only the fields that the closure changes, as [`edit`](super::Documents::edit) does.
    /// This is for a document with a counter that changes so often that no round gets through. A
    /// check of a field that the closure does not assign may then be outdated at the write.
    pub fn allow_other_changes(mut self) -> Self {
        self.is_conditional = false;
        self
    }
}

impl<'a, T: Serialize + DeserializeOwned + Send + 'static, O: 'a> IntoFuture
    for DocumentEdit<'a, T, O>
{
    type Output = Result<O, Error>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(mut self) -> Self::IntoFuture {
        Box::pin(async move {
            let mut rounds = Rounds::new(&self.target, &self.options);
            if self.is_conditional {
                rounds.take_turn().await?;
            }
            loop {
                let mut document = rounds.read(self.r, Document::<T>::new).await?;
                if self.must_exist && !document.exists() {
                    return Err(not_found(&self.target));
                }
                let arithmetic = match Arithmetic::of(|| (self.change)(&mut document)) {
                    (ControlFlow::Break(refusal), _) => return Ok(refusal),
                    (ControlFlow::Continue(()), arithmetic) => arithmetic,
                };
                let (change, value) = document.into_change(|difference, edits| {
                    difference.guards_of_closure(edits, arithmetic)
                });
                let mut change = change?;
                if self.is_conditional {
                    change = change.only_if_unchanged();
                }
                change.require(self.must_exist.then_some(Requirement::Exists));
                if change.is_guarded() && rounds.would_jump_queue() {
                    rounds.take_turn().await?;
                    continue;
                }
                match rounds.write(change).await {
                    Ok(_) => return Ok((self.finish)(value)),
                    Err(error) => rounds.handle_failure(error).await?,
                }
            }
        })
    }
}

impl<T, O> fmt::Debug for DocumentEdit<'_, T, O> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DocumentEdit")
            .field("bucket", &self.target.bucket)
            .field("key", &self.target.key)
            .finish_non_exhaustive()
    }
}
