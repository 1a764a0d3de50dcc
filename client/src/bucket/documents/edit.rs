//! Reads a document, changes it, and saves it.

use std::fmt;
use std::ops::ControlFlow;

use futures_util::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Document;
use crate::error::{Error, ErrorKind};
use crate::key_target::KeyTarget;
use crate::operations::{Query, WriteOptions, conflict_pause, quorum_and_ttl_options};
use wire::Outcome;

/// An edit of a document, which runs when awaited. The timeout covers the read and the write.
///
/// If the edit removes a counter that has changed since the read, or its
/// [condition](Self::only_if_unchanged) fails, it reads again and repeats the closure. The edit
/// does so only if its write was certainly not applied.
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
}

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
        }
    }

    quorum_and_ttl_options!(options, target);

    /// Sets how many replicas must answer the read.
    pub fn r(mut self, r: u8) -> Self {
        self.r = Some(r);
        self
    }

    /// Starts again if the document has changed between the read and the write: see
    /// [`Write::only_if_unchanged`](crate::Write::only_if_unchanged).
    pub fn only_if_unchanged(mut self) -> Self {
        self.is_conditional = true;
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
            let clock = self.target.client.clock();
            let timeout = self
                .options
                .timeout
                .unwrap_or_else(|| self.target.client.profile().default_timeout());
            let turn = if self.is_conditional {
                Some(self.target.wait_for_turn(timeout).await?)
            } else {
                None
            };
            let deadline = turn
                .as_ref()
                .map_or_else(|| clock.now().saturating_add(timeout), |turn| turn.deadline);
            let left = || deadline.saturating_sub(clock.now());
            let mut conflicts = 0;
            loop {
                let read = Query::of_document(&self.target, Document::<T>::new).timeout(left());
                let mut document = match self.r {
                    Some(r) => read.r(r),
                    None => read,
                }
                .await?;
                if let ControlFlow::Break(refusal) = (self.change)(&mut document) {
                    return Ok(refusal);
                }
                let (mut save, value) = document.into_save();
                (save.options, save.is_conditional) = (self.options.clone(), self.is_conditional);
                let Err(error) = save.run(Some(left())).await else {
                    turn.inspect(|turn| turn.handle_success());
                    return Ok((self.finish)(value));
                };
                let pause = conflict_pause(conflicts);
                if error.kind() != ErrorKind::NotCurrent
                    || error.outcome() != Outcome::NotApplied
                    || pause >= left()
                {
                    return Err(error);
                }
                conflicts += 1;
                tokio::time::sleep(pause).await;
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
