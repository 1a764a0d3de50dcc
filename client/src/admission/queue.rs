//! The calls of one kind that wait for one node, and those in flight there.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::window::CallWindow;
use crate::lock::lock;

/// The queue of a node for reads or for writes.
#[derive(Debug)]
pub(crate) struct NodeQueue {
    first_attempts: Permits,
    retries: Permits,
    waiting: AtomicUsize,
    limit: Mutex<QueueLimit>,
}

#[derive(Debug)]
struct Permits {
    calls: Semaphore,
    /// For large requests, by their weight.
    room: Arc<Semaphore>,
}

#[derive(Debug)]
struct QueueLimit {
    window: CallWindow,
    /// The shortest round trip so far. A busy node acknowledges packets late too.
    round_trip: Duration,
    /// How many permits exist for first attempts and for retries. If the window shrinks, permits in
    /// use are removed when they are returned.
    permits: [usize; 2],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PermitKind {
    First,
    Retry,
}

/// The permission to have a call in flight at a node. It is returned when this is dropped.
#[derive(Debug)]
pub(crate) struct CallPermit {
    queue: Arc<NodeQueue>,
    kind: PermitKind,
    /// The room that a large request takes.
    _room: Option<OwnedSemaphorePermit>,
    /// When the call was sent.
    sent: Duration,
}

impl Permits {
    fn new(calls: usize) -> Self {
        Self {
            calls: Semaphore::new(calls),
            room: Arc::new(Semaphore::new(ROOM as usize)),
        }
    }

    fn close(&self) {
        self.calls.close();
        self.room.close();
    }
}

impl NodeQueue {
    pub(super) fn new(round_trip: Duration) -> Self {
        let window = CallWindow::new();
        let size = window.size();
        Self {
            first_attempts: Permits::new(size),
            retries: Permits::new(size),
            waiting: AtomicUsize::new(0),
            limit: Mutex::new(QueueLimit {
                window,
                round_trip,
                permits: [size; 2],
            }),
        }
    }

    pub(super) fn has_free_permit(&self) -> bool {
        self.first_attempts.calls.available_permits() > 0
    }

    pub(super) fn waiting(&self) -> usize {
        self.waiting.load(Ordering::Relaxed)
    }

    pub(super) fn round_trip(&self) -> Duration {
        lock(&self.limit).round_trip
    }

    /// Issues no more permits, and wakes up all waiting calls.
    pub(super) fn close(&self) {
        self.first_attempts.close();
        self.retries.close();
    }

    pub(crate) fn try_acquire(self: &Arc<Self>, weight: u32) -> Option<CallPermit> {
        let Permits { calls, room } = &self.first_attempts;
        let room = match weight {
            0 => None,
            weight => Some(Arc::clone(room).try_acquire_many_owned(weight).ok()?),
        };
        calls.try_acquire().ok()?.forget();
        Some(CallPermit::new(self, PermitKind::First, room))
    }

    /// Waits for a permit. Returns `None` if the queue was closed.
    pub(super) async fn acquire(
        self: &Arc<Self>,
        kind: PermitKind,
        weight: u32,
    ) -> Option<CallPermit> {
        let Permits { calls, room } = self.permits(kind);
        // Before the permit, so that small calls do not wait behind large ones.
        let room = match weight {
            0 => None,
            weight => Some(Arc::clone(room).acquire_many_owned(weight).await.ok()?),
        };
        calls.acquire().await.ok()?.forget();
        Some(CallPermit::new(self, kind, room))
    }

    fn permits(&self, kind: PermitKind) -> &Permits {
        match kind {
            PermitKind::First => &self.first_attempts,
            PermitKind::Retry => &self.retries,
        }
    }

    /// Updates the window, and then adds or removes permits to match its size.
    fn update_window(&self, update: impl FnOnce(&mut CallWindow)) {
        let mut limit = lock(&self.limit);
        update(&mut limit.window);
        let size = limit.window.size();
        let kinds = [PermitKind::First, PermitKind::Retry];
        for (kind, permits) in kinds.into_iter().zip(&mut limit.permits) {
            let semaphore = &self.permits(kind).calls;
            if *permits < size {
                semaphore.add_permits(size - *permits);
                *permits = size;
            } else if *permits > size {
                *permits -= semaphore.forget_permits(*permits - size);
            }
        }
    }

    fn release(&self, kind: PermitKind) {
        let mut limit = lock(&self.limit);
        let size = limit.window.size();
        let permits = &mut limit.permits[kind as usize];
        if *permits > size {
            *permits -= 1;
        } else {
            self.permits(kind).calls.add_permits(1);
        }
    }
}

impl CallPermit {
    fn new(queue: &Arc<NodeQueue>, kind: PermitKind, room: Option<OwnedSemaphorePermit>) -> Self {
        Self {
            queue: Arc::clone(queue),
            kind,
            _room: room,
            sent: Duration::ZERO,
        }
    }

    /// Records that the call is sent now, and the current estimate of the round trip.
    pub(crate) fn handle_sent(&mut self, now: Duration, round_trip: Duration) {
        self.sent = now;
        let mut limit = lock(&self.queue.limit);
        limit.round_trip = limit.round_trip.min(round_trip);
    }

    /// Records an answer. `is_measured` says whether the time it took shows how busy the node is.
    pub(super) fn handle_answer(&self, now: Duration, is_measured: bool) {
        let round_trip = self.queue.round_trip();
        let took = now.saturating_sub(self.sent).saturating_sub(round_trip);
        let is_full = !self.queue.has_free_permit();
        self.queue
            .update_window(|window| window.handle_answer(is_measured.then_some(took), is_full));
    }

    /// Records that the node refused the call because it is overloaded. The permit is returned only
    /// after the time that the node asks the client to wait.
    pub(super) fn handle_refusal(self, retry_after: Duration) {
        self.queue.update_window(CallWindow::handle_refusal);
        if !retry_after.is_zero() {
            tokio::spawn(async move {
                tokio::time::sleep(retry_after).await;
                drop(self);
            });
        }
    }
}

impl Drop for CallPermit {
    fn drop(&mut self) {
        self.queue.release(self.kind);
    }
}

/// Counts a waiting call for as long as it exists.
pub(super) struct WaitingCount<'a>(&'a NodeQueue);

impl<'a> WaitingCount<'a> {
    /// Returns `None` if too many calls are already waiting.
    pub(super) fn new(queue: &'a NodeQueue) -> Option<Self> {
        let before = queue.waiting.fetch_add(1, Ordering::Relaxed);
        Some(Self(queue)).filter(|_| before < MAX_WAITING)
    }
}

impl Drop for WaitingCount<'_> {
    fn drop(&mut self) {
        self.0.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

/// The most calls that can wait for one node.
pub(super) const MAX_WAITING: usize = 1 << 20;
/// The weight of all large requests that are on their way to a node at one time: 2 MiB.
pub(crate) const ROOM: u32 = 32;
