//! The standby thread: it drives the runtime while an inline commit hangs.
//!
//! It checks a counter from time to time, so a commit needs no timer and no system call. It
//! sleeps while there are no commits.

use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::thread::{self, Thread};
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::sync::Notify;

/// What the network thread shares with the standby thread.
#[derive(Debug, Default)]
pub(super) struct Standby {
    /// Counts the beginnings and the ends of commits, so it is odd during one.
    counter: AtomicU64,
    commit_ended: Notify,
    is_parked: AtomicBool,
    is_stopped: AtomicBool,
}

/// The network thread's side. Dropping it ends the standby thread, also after a panic.
pub(super) struct Handle<'a> {
    standby: &'a Standby,
    thread: &'a Thread,
}

impl Standby {
    /// Returns the handle of the thread that runs [`Standby::watch`].
    pub(super) fn handle<'a>(&'a self, thread: &'a Thread) -> Handle<'a> {
        Handle {
            standby: self,
            thread,
        }
    }

    /// Watches the commits until the handle is dropped.
    pub(super) fn watch(&self, runtime: &Runtime) {
        while !self.is_stopped.load(SeqCst) {
            let before = self.counter.load(SeqCst);
            let is_unchanged =
                || self.counter.load(SeqCst) == before && !self.is_stopped.load(SeqCst);
            thread::sleep(LOOK_EVERY);
            if before % 2 == 1 {
                while is_unchanged() {
                    runtime.block_on(self.commit_ended.notified());
                }
            } else {
                // Either this thread sees the next commit, or that commit sees the flag.
                self.is_parked.store(true, SeqCst);
                while is_unchanged() {
                    thread::park();
                }
                self.is_parked.store(false, SeqCst);
            }
        }
    }
}

impl Handle<'_> {
    /// Runs a commit. If it takes long, the standby thread drives the runtime until it has ended.
    pub(super) fn cover(&self, commit: impl FnOnce()) {
        self.standby.counter.fetch_add(1, SeqCst);
        if self.standby.is_parked.load(SeqCst) {
            self.thread.unpark();
        }
        commit();
        self.standby.counter.fetch_add(1, SeqCst);
        self.standby.commit_ended.notify_one();
    }
}

impl Drop for Handle<'_> {
    fn drop(&mut self) {
        self.standby.is_stopped.store(true, SeqCst);
        self.standby.commit_ended.notify_one();
        self.thread.unpark();
    }
}

/// The interval between checks. A commit that hangs holds up the runtime for at most twice this
/// time.
const LOOK_EVERY: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::runtime::Builder;

    use super::{Duration, Standby, thread};

    #[test]
    fn tasks_run_while_a_commit_hangs_and_return_to_the_network_thread() {
        let runtime = Builder::new_current_thread().build().unwrap();
        let standby = Standby::default();
        thread::scope(|scope| {
            let watching = scope.spawn(|| standby.watch(&runtime));
            let handle = standby.handle(watching.thread());
            for _ in 0..3 {
                let (sender, ran_on) = mpsc::channel();
                runtime.spawn(async move { sender.send(thread::current().id()) });
                handle.cover(|| {
                    let ran_on = ran_on.recv_timeout(Duration::from_secs(60));
                    assert_eq!(ran_on, Ok(watching.thread().id()));
                });
                // The standby thread has left the runtime by the time that it parks.
                while !standby.is_parked.load(super::SeqCst) {
                    thread::yield_now();
                }
                let ran_on = runtime.block_on(runtime.spawn(async { thread::current().id() }));
                assert_eq!(ran_on.unwrap(), thread::current().id());
            }
        });
    }
}
