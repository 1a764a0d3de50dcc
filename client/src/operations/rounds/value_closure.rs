//! The caller's side of an update of a value or a strong key: its closure, and what that returned.

use std::ops::ControlFlow;
use std::task::{Context, Poll, ready};

use bytes::Bytes;

use super::{Asker, Ending, LastRun, Running, Updated};
use crate::error::Error;
use crate::key_target::{KeyTarget, OperationFuture};

/// Asks for the bytes that replace these siblings. The answer is `None` if the closure refuses.
pub(crate) type ValueAsker = Asker<Vec<Bytes>, Option<Bytes>>;
/// `W` describes the write, or the current value after a repetition.
pub(crate) type ValueEnding<W> = Updated<Ending<W, Current<W>>>;
type Current<W> = (Vec<Bytes>, W);
/// The new value with its bytes, or the update's output if the closure refuses.
pub(crate) type Changed<T, O> = Result<ControlFlow<O, (Bytes, T)>, Error>;

/// A program's function `F` that makes a value `T`, and the conversions around that function.
pub(crate) struct Closure<F, T, O, W> {
    pub(crate) function: F,
    pub(crate) change: Change<F, T, O>,
    pub(crate) decode: Decode<F, T>,
    pub(crate) finish: fn(T, W) -> O,
}

type Change<F, T, O> = fn(&mut F, &KeyTarget, &[Bytes]) -> Changed<T, O>;
type Decode<F, T> = fn(&mut F, &KeyTarget, &[Bytes]) -> Result<Option<T>, Error>;

pub(crate) struct ValueClosure<F, T, O, W> {
    closure: Closure<F, T, O, W>,
    last: LastRun<T, O>,
    running: Option<RunningUpdate<W>>,
}

type RunningUpdate<W> = Running<Vec<Bytes>, Option<Bytes>, ValueEnding<W>>;

impl<F, T, O, W> ValueClosure<F, T, O, W> {
    pub(crate) fn new(closure: Closure<F, T, O, W>) -> Self {
        Self {
            closure,
            last: None,
            running: None,
        }
    }

    /// Drives the rounds, which `start` creates at the first call.
    pub(crate) fn poll(
        &mut self,
        context: &mut Context<'_>,
        target: &KeyTarget,
        start: impl FnOnce(ValueAsker) -> OperationFuture<ValueEnding<W>>,
    ) -> Poll<Result<Updated<O>, Error>> {
        let Self { closure, last, .. } = self;
        let running = self.running.get_or_insert_with(|| Running::new(start));
        let ending = ready!(running.poll(context, |siblings| {
            let changed = (closure.change)(&mut closure.function, target, &siblings);
            let mut bytes = None;
            let keep_bytes = |(new, value)| {
                bytes = Some(new);
                value
            };
            *last = Some(changed.map(|changed| changed.map_continue(keep_bytes)));
            bytes
        }));
        Poll::Ready(ending?.finished(|ending| self.finish(target, ending)))
    }

    fn finish(&mut self, target: &KeyTarget, ending: Ending<W, Current<W>>) -> Result<O, Error> {
        let closure = &mut self.closure;
        Ok(match (ending, self.last.take().transpose()) {
            (Ending::Repeated((siblings, written)), last) => {
                let current = (closure.decode)(&mut closure.function, target, &siblings)?;
                // If the key has been deleted since, only the unused value is left to return.
                let value = current.or_else(|| last.ok()??.continue_value());
                (closure.finish)(value.ok_or_else(Error::applied_and_deleted)?, written)
            }
            (_, Err(error)) => return Err(error),
            (_, Ok(Some(ControlFlow::Break(refusal)))) => refusal,
            (Ending::Applied(written), Ok(Some(ControlFlow::Continue(value)))) => {
                (closure.finish)(value, written)
            }
            _ => unreachable!("rounds end only as the closure's last answer says"),
        })
    }
}
