//! Lets rounds call a closure that stays in its caller's future. So the closure may borrow, and
//! need not be `Send`, even if the rounds run in another task.

use std::task::{Context, Poll};

use futures_util::FutureExt;
use futures_util::future::Fuse;
use tokio::sync::{mpsc, oneshot};

use crate::error::Error;
use crate::key_target::OperationFuture;

/// The way to a closure that answers a `Q` with an `A`.
pub(crate) struct Asker<Q, A>(mpsc::UnboundedSender<Question<Q, A>>);

/// Rounds that end with an `O`, and the questions that they have for their closure.
pub(crate) struct Running<Q, A, O> {
    rounds: Fuse<OperationFuture<O>>,
    /// Holds one question at most, because the rounds wait for each answer.
    questions: mpsc::UnboundedReceiver<Question<Q, A>>,
}

type Question<Q, A> = Box<(Q, oneshot::Sender<A>)>;

impl<Q, A> Asker<Q, A> {
    /// Returns `None` if the caller was dropped, or its closure has panicked.
    pub(crate) async fn ask(&self, question: Q) -> Option<A> {
        let (reply, answer) = oneshot::channel();
        self.0.send(Box::new((question, reply))).ok()?;
        answer.await.ok()
    }
}

impl<Q, A> Clone for Asker<Q, A> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<Q, A, O> Running<Q, A, O> {
    pub(crate) fn new(start: impl FnOnce(Asker<Q, A>) -> OperationFuture<O>) -> Self {
        let (asker, questions) = mpsc::unbounded_channel();
        let rounds = start(Asker(asker)).fuse();
        Self { rounds, questions }
    }

    pub(crate) fn poll(
        &mut self,
        context: &mut Context<'_>,
        mut answer: impl FnMut(Q) -> A,
    ) -> Poll<Result<O, Error>> {
        loop {
            if let Poll::Ready(result) = self.rounds.poll_unpin(context) {
                return Poll::Ready(result);
            }
            let Poll::Ready(Some(asked)) = self.questions.poll_recv(context) else {
                return Poll::Pending;
            };
            let (question, reply) = *asked;
            // Rounds that have stopped waiting say so in their result.
            reply.send(answer(question)).ok();
        }
    }
}
