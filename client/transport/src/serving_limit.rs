//! Limits how many requests of the peer, and how many bytes in them, are unanswered at a time.
//!
//! At a limit the connection stops reading the peer's streams. QUIC's flow control then delays the
//! peer's writes, and the peer's own queue limit reports the overload to its callers.

use std::sync::{Mutex, MutexGuard};

use tokio::sync::Notify;

use crate::lock::lock;

/// The unanswered requests of the peer. Only one task admits requests; any thread may release them.
#[derive(Debug)]
pub(super) struct ServingLimit {
    load: Mutex<Load>,
    /// Signals that a request was released or that a reply queue became shorter. It stores one
    /// wake-up, so that none is lost between a check and the wait.
    pub(super) capacity_freed: Notify,
    max_requests: usize,
    max_bytes: usize,
}

#[derive(Debug, Default)]
struct Load {
    requests: usize,
    bytes: usize,
}

impl ServingLimit {
    pub(super) fn new(max_requests: usize, max_bytes: usize) -> Self {
        let load = Mutex::default();
        Self {
            load,
            capacity_freed: Notify::new(),
            max_requests,
            max_bytes,
        }
    }

    /// Admits a request if it fits. If there are no others, it always fits.
    pub(super) fn try_admit(&self, bytes: usize) -> bool {
        let mut load = self.lock();
        let fits =
            load.requests < self.max_requests && load.bytes.saturating_add(bytes) <= self.max_bytes;
        let is_admitted = fits || load.requests == 0;
        if is_admitted {
            load.requests = load.requests.saturating_add(1);
            load.bytes = load.bytes.saturating_add(bytes);
        }
        is_admitted
    }

    /// Removes a request after it was answered.
    pub(super) fn release(&self, bytes: usize) {
        let mut load = self.lock();
        load.requests = load.requests.saturating_sub(1);
        load.bytes = load.bytes.saturating_sub(bytes);
        drop(load);
        self.capacity_freed.notify_one();
    }

    pub(super) fn requests(&self) -> usize {
        self.lock().requests
    }

    fn lock(&self) -> MutexGuard<'_, Load> {
        lock(&self.load)
    }
}

#[cfg(test)]
mod tests {
    use super::ServingLimit;

    #[test]
    fn a_request_is_admitted_after_another_one_was_released() {
        let limit = ServingLimit::new(2, 100);
        assert!(limit.try_admit(10) && limit.try_admit(10));
        assert!(!limit.try_admit(10), "the number is limited");
        limit.release(10);
        assert!(!limit.try_admit(91), "the bytes are limited");
        assert!(limit.try_admit(90));
    }

    #[test]
    fn a_single_request_of_any_size_is_admitted() {
        let limit = ServingLimit::new(0, 0);
        assert!(limit.try_admit(1000));
        assert!(!limit.try_admit(0));
        limit.release(1000);
        assert_eq!(limit.requests(), 0);
    }
}
