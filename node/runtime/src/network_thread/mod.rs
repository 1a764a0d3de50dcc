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

mod policy;
mod standby;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, Thread};

use tokio::runtime::Runtime;
use tokio::sync::Notify;
use tokio::task::JoinHandle;

use super::clock::{Clock, thread_cpu_time};
use super::committers::{Committers, Outlets};
use super::request_handler::RequestHandler;
use policy::Policy;
use standby::Standby;

/// Runs the event loop of a shard.
#[derive(Debug)]
pub(super) struct NetworkThread {
    inline: Arc<InlineCommits>,
    committers: Arc<Committers>,
    clock: Clock,
}

/// How an event loop asks its thread for a commit.
#[derive(Debug)]
pub(crate) struct InlineCommits {
    shard: usize,
    outlets: Outlets,
    are_allowed: AtomicBool,
    requested: Notify,
}

impl InlineCommits {
    /// Creates those of a shard, whose outputs go to `outlets`.
    pub(super) fn new(shard: usize, outlets: Outlets) -> Self {
        Self {
            shard,
            outlets,
            are_allowed: AtomicBool::new(false),
            requested: Notify::new(),
        }
    }

    /// Asks for a commit of a shard's inputs after this turn. Returns false if the committer thread
    /// has to do it.
    pub(super) fn request(&self, shard: usize) -> bool {
        let is_allowed = shard == self.shard && self.are_allowed.load(Ordering::Relaxed);
        if is_allowed {
            self.requested.notify_one();
        }
        is_allowed
    }
}

/// Why the network thread has left the runtime.
enum Reason<T> {
    Commit,
    Review,
    Ended(Option<T>),
}

impl NetworkThread {
    /// Returns the thread that commits for a handler.
    pub(super) fn of(handler: &RequestHandler) -> Self {
        Self {
            inline: Arc::clone(&handler.inline),
            committers: Arc::clone(&handler.committers),
            clock: handler.clock.clone(),
        }
    }

    /// Drives the runtime until the event loop ends. Returns `None` if that has panicked.
    pub(super) fn run<T: Send + 'static>(
        self,
        runtime: &Runtime,
        event_loop: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let event_loop = runtime.spawn(event_loop);
        let standby = Standby::default();
        thread::scope(|scope| {
            let thread = thread::Builder::new().name("standby".to_owned());
            match thread.spawn_scoped(scope, || standby.watch(runtime)) {
                Ok(thread) => self.drive(runtime, event_loop, &standby, thread.thread()),
                Err(error) => {
                    tracing::warn!(%error, "no standby thread: writes need more processor time");
                    runtime.block_on(event_loop).ok()
                }
            }
        })
    }

    fn drive<T>(
        &self,
        runtime: &Runtime,
        mut event_loop: JoinHandle<T>,
        standby: &Standby,
        thread: &Thread,
    ) -> Option<T> {
        let InlineCommits {
            shard,
            outlets,
            are_allowed,
            requested,
        } = &*self.inline;
        let standby = standby.handle(thread);
        let mut policy = Policy::new(self.clock.time(), thread_cpu_time());
        loop {
            are_allowed.store(policy.is_inline(), Ordering::Relaxed);
            let reason = runtime.block_on(async {
                tokio::select! {
                    biased;
                    () = requested.notified() => Reason::Commit,
                    ended = &mut event_loop => Reason::Ended(ended.ok()),
                    () = self.clock.sleep_until(policy.poll_timeout()) => Reason::Review,
                }
            });
            let now = self.clock.time();
            policy.review(now, thread_cpu_time);
            match reason {
                Reason::Commit => {
                    // Inside of the runtime, it takes no system call to wake the event loop.
                    let send = |outputs| runtime.block_on(async { outlets.send(*shard, outputs) });
                    standby.cover(|| self.committers.of(*shard).commit_inline(send));
                    policy.handle_commit(self.clock.time().since(now));
                }
                Reason::Review => {}
                Reason::Ended(result) => return result,
            }
        }
    }
}
