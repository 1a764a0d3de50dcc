//! Lets one client's updates of a key take turns. Run together, all but one would have to start
//! again after each write.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::OwnedMutexGuard;

use super::ClientCore;
use crate::error::{Error, ErrorKind};
use crate::lock::lock;
use wire::Key;

/// The keys that are being updated, by bucket and key.
pub(super) type Turns = Mutex<BTreeMap<(String, Key), Queue>>;

#[derive(Default)]
pub(super) struct Queue {
    lock: Arc<tokio::sync::Mutex<()>>,
    length: usize,
    last_success: Duration,
}

/// An update's place in the queue of its key.
pub(crate) struct Turn {
    client: Arc<ClientCore>,
    name: (String, Key),
    guard: Option<OwnedMutexGuard<()>>,
    /// The timeout restarts whenever an earlier update succeeds. So a long queue drains, but during
    /// an outage all of its updates fail together.
    pub(crate) deadline: Duration,
}

impl Turn {
    pub(crate) async fn wait(
        client: Arc<ClientCore>,
        name: (String, Key),
        timeout: Duration,
    ) -> Result<Self, Error> {
        let clock = client.clock();
        let mut turn = Self {
            client,
            name,
            guard: None,
            deadline: clock.now().saturating_add(timeout),
        };
        let lock = turn.with_queue(|queue| {
            queue.length += 1;
            Arc::clone(&queue.lock)
        });
        let mut locked = std::pin::pin!(lock.lock_owned());
        loop {
            turn.guard =
                tokio::time::timeout(turn.deadline.saturating_sub(clock.now()), &mut locked)
                    .await
                    .ok();
            turn.deadline = turn.deadline.max(
                turn.with_queue(|queue| queue.last_success)
                    .saturating_add(timeout),
            );
            if turn.guard.is_some() {
                return Ok(turn);
            } else if turn.deadline <= clock.now() {
                return Err(Error::local(ErrorKind::Timeout, STUCK));
            }
        }
    }

    pub(crate) fn is_taken(client: &ClientCore, name: &(String, Key)) -> bool {
        lock(&client.turns).contains_key(name)
    }

    pub(crate) fn handle_success(&self) {
        self.with_queue(|queue| queue.last_success = self.client.clock().now());
    }

    fn with_queue<T>(&self, action: impl FnOnce(&mut Queue) -> T) -> T {
        action(
            lock(&self.client.turns)
                .entry(self.name.clone())
                .or_default(),
        )
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        let mut turns = lock(&self.client.turns);
        match turns.get_mut(&self.name) {
            Some(queue) if queue.length > 1 => queue.length -= 1,
            _ => drop(turns.remove(&self.name)),
        }
    }
}

const STUCK: &str = "this client's earlier updates of the key have not finished in time; nothing \
    was sent: try again";
