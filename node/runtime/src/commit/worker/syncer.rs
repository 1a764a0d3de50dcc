//! Syncs the store in a thread of its own, while the committer keeps writing.
//!
//! A disk takes some milliseconds for a sync, and a slow one a second. The acknowledgements of
//! `synced` writes and the votes on strong keys wait for this thread, and hold up nothing else.
//! Once a sync has failed, so does every later one, in either thread.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender, TryRecvError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use crate::commit::shared_store::SharedStore;
use crate::commit::view::Views;
use protocol::time::Time;
use store::StoreError;
use wire::Durability;

/// The handle of the thread.
pub(in crate::commit) struct Syncer {
    requests: Sender<()>,
    results: Receiver<Result<(), StoreError>>,
    thread: JoinHandle<()>,
    /// When the running sync began.
    since: Option<Time>,
}

impl Syncer {
    /// Starts the thread, which calls `wake` after each sync.
    pub(in crate::commit) fn start(
        store: SharedStore,
        views: Arc<Views>,
        wake: impl Fn() + Send + 'static,
    ) -> io::Result<Self> {
        let (requests, wanted) = mpsc::channel();
        let (ended, results) = mpsc::channel();
        let thread = thread::Builder::new().name("syncer".to_owned());
        let thread = thread.spawn(move || {
            while wanted.recv().is_ok() {
                // Borrow before taking the turn to sync. Otherwise this thread could wait for a
                // shard that reopens the store, and that shard for one that awaits the turn.
                let engine = store.borrow();
                let result = (views.barriers).raise(Durability::Synced, |it| engine.barrier(it));
                drop(engine);
                // The committer takes every result before it ends.
                ended.send(result).ok();
                wake();
            }
        })?;
        Ok(Self {
            requests,
            results,
            thread,
            since: None,
        })
    }

    /// Begins a sync. It covers everything that is written by now.
    pub(super) fn begin(&mut self, now: Time) {
        self.since = Some(now);
        // If the thread has failed, `poll` and `wait` report that.
        self.requests.send(()).ok();
    }

    /// Returns the time at which the committer blocks on the running sync.
    pub(super) fn next_check(&self) -> Option<Time> {
        self.since.map(|since| since.after(PATIENCE))
    }

    /// Returns the result of a sync that has ended. Blocks on a sync that takes very long, so that
    /// a power loss never loses more than a few seconds of writes.
    pub(super) fn poll(&mut self, now: Time) -> Option<Result<(), StoreError>> {
        if self.since?.after(PATIENCE) <= now {
            return self.wait();
        }
        let result = match self.results.try_recv() {
            Ok(result) => result,
            Err(TryRecvError::Empty) => return None,
            Err(TryRecvError::Disconnected) => Err(failed()),
        };
        self.since = None;
        Some(result)
    }

    /// Waits for the running sync. `None` if there is none.
    pub(super) fn wait(&mut self) -> Option<Result<(), StoreError>> {
        self.since.take()?;
        Some(self.results.recv().unwrap_or_else(|_| Err(failed())))
    }

    /// Ends the thread, which would otherwise keep the store open.
    pub(super) fn stop(self) {
        drop(self.requests);
        if self.thread.join().is_err() {
            tracing::error!("the syncer thread has panicked");
        }
    }
}

fn failed() -> StoreError {
    StoreError::Io {
        action: "sync",
        path: "the store".into(),
        detail: "the syncer thread has panicked".to_owned(),
    }
}

/// How long the committer keeps writing during one sync, before it waits for it.
const PATIENCE: Duration = Duration::from_secs(2);
