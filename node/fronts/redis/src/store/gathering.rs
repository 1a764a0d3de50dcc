//! Lets the reads that wait at the same time share requests: those of an `MGET`, of a pipeline, or
//! of many connections.
//!
//! A key's read begins only when the key's earlier commands have ended, so gathering changes no
//! order. No read waits for a later one: only the tasks that are ready to run can join.

use std::future::poll_fn;
use std::mem;
use std::sync::Mutex;
use std::task::Poll;

use tokio::sync::oneshot;

use crate::mutex::lock;
use starling::Query;

/// The reads that have joined the first one, each with the way back to its task. `None` while there
/// is no first one.
#[derive(Debug)]
pub(super) struct Gathering<T>(Mutex<Option<Vec<Joined<T>>>>);

type Joined<T> = (Query<T>, oneshot::Sender<Query<T>>);

/// The task of the first read. If the task ends early, the others notice that.
struct Leader<'a, T>(&'a Gathering<T>);

impl<T> Default for Gathering<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> Gathering<T> {
    /// Returns the read, with its answer if a shared request has brought it.
    pub(super) async fn join(&self, query: impl Fn() -> Query<T>) -> Query<T> {
        let read = query();
        let joined = match &mut *lock(&self.0) {
            Some(others) => {
                let (sender, receiver) = oneshot::channel();
                others.push((read, sender));
                Ok(receiver)
            }
            none => {
                *none = Some(Vec::new());
                Err(read)
            }
        };
        match joined {
            Ok(receiver) => receiver.await.ok(),
            Err(read) => self.lead(read).await,
        }
        .unwrap_or_else(query)
    }

    async fn lead(&self, own: Query<T>) -> Option<Query<T>> {
        let leader = Leader(self);
        let_others_run().await;
        let others = leader.close();
        if others.is_empty() {
            return Some(own);
        }
        let (mut reads, senders): (Vec<_>, Vec<_>) = others.into_iter().unzip();
        reads.push(own);
        Query::read_together(&mut reads).await;
        let own = reads.pop();
        for (read, sender) in reads.into_iter().zip(senders) {
            sender.send(read).ok();
        }
        own
    }
}

impl<T> Leader<'_, T> {
    fn close(self) -> Vec<Joined<T>> {
        let others = lock(&self.0.0).take();
        // By the time of its drop, another leader may have begun.
        mem::forget(self);
        others.unwrap_or_default()
    }
}

impl<T> Drop for Leader<'_, T> {
    fn drop(&mut self) {
        lock(&self.0.0).take();
    }
}

/// Goes to the end of the queue of ready tasks. Tokio's `yield_now` would also poll the sockets,
/// which costs a lone read a system call.
async fn let_others_run() {
    let mut has_waited = false;
    poll_fn(|context| {
        if mem::replace(&mut has_waited, true) {
            return Poll::Ready(());
        }
        context.waker().wake_by_ref();
        Poll::Pending
    })
    .await;
}
