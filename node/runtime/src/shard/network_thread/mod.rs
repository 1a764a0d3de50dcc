//! The network thread of a shard. It drives the tokio runtime, and commits small writes in between.
//!
//! ```text
//!   network thread   tasks │ commit │ tasks │ commit, and the disk hangs . . . . . │ tasks
//!   standby thread                                    │ tasks . . . . . . . . . . .│
//! ```
//!
//! To wake the committer thread and be woken by it costs more than a small batch does. So the
//! network thread commits such batches *inline*, for as long as the [`Policy`] allows it. It leaves
//! the runtime for that, so that the [`Standby`] thread can take over: heartbeats and reads go on
//! while a disk hangs.
//!
//! The standby thread takes over within 40 ms. With one put at a time, inline commits halve the
//! context switches: 5.1 to 5.9 per put at three nodes together, against 11.6 to 13.0 with the
//! committer thread alone (`starling bench --workload put --keys 1000 --concurrency 1`,
//! `/proc/PID/task/*/status`; development build, two cores of an AMD EPYC).

mod policy;
mod standby;

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use tokio::runtime::Runtime;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::event::Outlets;
use crate::clock::{Clock, thread_cpu_time};
use crate::commit::Committer;
use policy::Policy;
use standby::{Handle, Standby};

/// Runs the event loop of a shard, and commits for it.
#[derive(Debug)]
pub(crate) struct NetworkThread {
    shard: usize,
    outlets: Outlets,
    clock: Clock,
    may_commit: AtomicBool,
    commit_requested: Notify,
}

/// Why the network thread has left the runtime.
enum Reason<T> {
    Commit,
    Review,
    Ended(Option<T>),
}

impl NetworkThread {
    /// Prepares the thread of a shard, whose outputs go to `outlets`.
    pub(crate) fn new(shard: usize, outlets: Outlets, clock: Clock) -> Self {
        Self {
            shard,
            outlets,
            clock,
            may_commit: AtomicBool::new(false),
            commit_requested: Notify::new(),
        }
    }

    /// Asks for an inline commit of a shard's inputs after this turn. Returns false if the
    /// committer thread has to do it.
    pub(super) fn request_commit(&self, shard: usize) -> bool {
        let may_commit = shard == self.shard && self.may_commit.load(Ordering::Relaxed);
        if may_commit {
            self.commit_requested.notify_one();
        }
        may_commit
    }

    /// Drives the runtime until the event loop ends. Returns `None` if that has panicked.
    pub(crate) fn run<T: Send + 'static>(
        &self,
        runtime: &Runtime,
        committers: &[Committer],
        event_loop: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let event_loop = runtime.spawn(event_loop);
        let standby = Standby::default();
        thread::scope(|scope| {
            let thread = thread::Builder::new().name("standby".to_owned());
            match thread.spawn_scoped(scope, || standby.watch(runtime)) {
                Ok(thread) => {
                    let committer = &committers[self.shard];
                    self.drive(
                        runtime,
                        committer,
                        event_loop,
                        &standby.handle(thread.thread()),
                    )
                }
                Err(error) => {
                    tracing::warn!(%error, "no standby thread: writes need more CPU time");
                    runtime.block_on(event_loop).ok()
                }
            }
        })
    }

    fn drive<T>(
        &self,
        runtime: &Runtime,
        committer: &Committer,
        mut event_loop: JoinHandle<T>,
        standby: &Handle<'_>,
    ) -> Option<T> {
        let mut policy = Policy::new(self.clock.time(), thread_cpu_time());
        loop {
            self.may_commit.store(policy.is_inline(), Ordering::Relaxed);
            let reason = runtime.block_on(async {
                tokio::select! {
                    biased;
                    () = self.commit_requested.notified() => Reason::Commit,
                    ended = &mut event_loop => Reason::Ended(ended.ok()),
                    () = self.clock.sleep_until(policy.poll_timeout()) => Reason::Review,
                }
            });
            let now = self.clock.time();
            policy.review(now, thread_cpu_time);
            match reason {
                Reason::Commit => {
                    // Inside of the runtime, it takes no system call to wake the event loop.
                    let send = |outputs| {
                        runtime.block_on(async { self.outlets.send(self.shard, outputs) });
                    };
                    standby.cover(|| committer.commit_inline(send));
                    policy.handle_commit(self.clock.time().since(now));
                }
                Reason::Review => {}
                Reason::Ended(result) => return result,
            }
        }
    }
}
