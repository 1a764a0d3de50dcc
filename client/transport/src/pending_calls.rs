//! The calls that wait for a reply.
//!
//! Each call is completed at most once: by its reply or by the loss of the connection, unless it
//! was cancelled before. The thread that removes a call from the table completes it, after
//! releasing the lock.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;

use super::error::TransportError;
use super::frames::ACCEPTS_LONG_REPLY;
use crate::lock::lock;

/// Called with the result of a call.
pub(super) type Completion = Box<dyn FnOnce(Result<Bytes, TransportError>) + Send>;

/// The waiting calls of one connection, at most `limit`.
pub(super) struct PendingCalls {
    table: Mutex<CallTable>,
    limit: usize,
}

struct CallTable {
    next: u64,
    calls: BTreeMap<u64, Completion>,
    /// Set once no more replies can arrive, to the reason.
    closed: Option<String>,
}

impl PendingCalls {
    pub(super) fn new(limit: usize) -> Self {
        let table = CallTable {
            next: 1,
            calls: BTreeMap::new(),
            closed: None,
        };
        Self {
            table: Mutex::new(table),
            limit,
        }
    }

    /// Adds a call and returns its id. If that is not possible, returns the completion with the
    /// error.
    pub(super) fn begin(&self, complete: Completion) -> Result<u64, (Completion, TransportError)> {
        let mut table = self.lock();
        if let Some(reason) = &table.closed {
            let error = TransportError::Closed {
                reason: reason.clone(),
            };
            return Err((complete, error));
        }
        if table.calls.len() >= self.limit {
            let limit = u64::try_from(self.limit).unwrap_or(u64::MAX);
            let what = "the number of calls awaiting a reply";
            return Err((complete, TransportError::Overloaded { what, limit }));
        }
        let id = table.next | ACCEPTS_LONG_REPLY;
        table.next = table.next.wrapping_add(1);
        table.calls.insert(id, complete);
        Ok(id)
    }

    /// Removes a call, to complete or to cancel it. Returns `None` if that has already happened.
    pub(super) fn take(&self, id: u64) -> Option<Completion> {
        self.lock().calls.remove(&id)
    }

    /// Refuses new calls, and fails the waiting ones, the oldest first.
    pub(super) fn close(&self, reason: &str) {
        let calls = {
            let mut table = self.lock();
            table.closed.get_or_insert_with(|| reason.to_owned());
            std::mem::take(&mut table.calls)
        };
        for complete in calls.into_values() {
            complete(Err(TransportError::ConnectionLost {
                reason: reason.to_owned(),
            }));
        }
    }

    pub(super) fn len(&self) -> usize {
        self.lock().calls.len()
    }

    fn lock(&self) -> MutexGuard<'_, CallTable> {
        lock(&self.table)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::mpsc;

    use super::{ACCEPTS_LONG_REPLY, Bytes, PendingCalls, TransportError};

    #[test]
    fn a_call_above_the_limit_is_returned() {
        let pending = PendingCalls::new(1);
        assert!(pending.begin(Box::new(|_| ())).is_ok());
        let Err((_, error)) = pending.begin(Box::new(|_| ())) else {
            panic!("limit ignored")
        };
        assert!(matches!(error, TransportError::Overloaded { limit: 1, .. }));
        assert!(!error.request_may_have_arrived());
    }

    #[test]
    fn a_lost_connection_fails_every_call_once_and_refuses_new_ones() {
        let pending = Arc::new(PendingCalls::new(10));
        let (sender, receiver) = mpsc::channel();
        for _ in 0..3 {
            let sender = sender.clone();
            let complete = move |outcome: Result<Bytes, TransportError>| {
                sender
                    .send(outcome)
                    .expect("the receiver outlives the test");
            };
            assert!(pending.begin(Box::new(complete)).is_ok());
        }
        drop(pending.take(2 | ACCEPTS_LONG_REPLY));
        pending.close("gone");
        pending.close("gone again");
        drop(sender);
        let lost = Err(TransportError::ConnectionLost {
            reason: "gone".to_owned(),
        });
        assert_eq!(
            receiver.iter().collect::<Vec<_>>(),
            vec![lost.clone(), lost]
        );
        let Err((_, error)) = pending.begin(Box::new(|_| ())) else {
            panic!("it is closed")
        };
        assert_eq!(
            error,
            TransportError::Closed {
                reason: "gone".to_owned()
            }
        );
    }
}
