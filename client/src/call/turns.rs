//! Lets one client's updates of a key take turns. Run together, all but one would have to start
//! again after each write.
//!
//! An update that waits can *offer* its work, so that the holder of the turn does it too.

use std::any::Any;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::OwnedMutexGuard;

use super::ClientCore;
use crate::clock::Deadline;
use crate::error::{Error, ErrorKind};
use crate::lock::lock;
use wire::Key;

/// The keys that are being updated, by bucket and key.
pub(super) type Turns = Mutex<BTreeMap<(String, Key), Queue>>;

#[derive(Default)]
pub(super) struct Queue {
    lock: Arc<tokio::sync::Mutex<()>>,
    length: usize,
    /// How many updates have entered.
    tickets: u64,
    offers: BTreeMap<u64, Box<dyn Any + Send>>,
    last_success: Duration,
}

/// An update's place in the queue of its key.
pub(crate) struct Turn {
    client: Arc<ClientCore>,
    name: (String, Key),
    ticket: u64,
    guard: Option<OwnedMutexGuard<()>>,
    timeout: Duration,
    /// The timeout restarts whenever an earlier update succeeds. So a long queue drains, but during
    /// an outage all of its updates fail together.
    deadline: Deadline,
}

impl Turn {
    pub(crate) fn new(client: Arc<ClientCore>, name: (String, Key), timeout: Duration) -> Self {
        let mut turn = Self {
            deadline: Deadline::after(client.clock(), timeout),
            client,
            name,
            ticket: 0,
            guard: None,
            timeout,
        };
        turn.ticket = turn.with_queue(|queue| {
            queue.length += 1;
            queue.tickets += 1;
            queue.tickets
        });
        turn
    }

    /// Waits until the earlier updates have ended.
    pub(crate) async fn wait(&mut self) -> Result<(), Error> {
        let lock = self.with_queue(|queue| Arc::clone(&queue.lock));
        let mut locked = std::pin::pin!(lock.lock_owned());
        loop {
            let guard = tokio::time::timeout(self.deadline.left(), &mut locked);
            self.guard = guard.await.ok();
            let last_success = self.with_queue(|queue| queue.last_success);
            self.deadline.at = (self.deadline.at).max(last_success.saturating_add(self.timeout));
            if self.guard.is_some() {
                return Ok(());
            } else if self.deadline.left().is_zero() {
                return Err(Error::local(ErrorKind::Timeout, STUCK));
            }
        }
    }

    pub(crate) fn deadline(&self) -> Deadline {
        self.deadline
    }

    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(crate) fn handle_success(&self) {
        self.with_queue(|queue| queue.last_success = self.client.clock().now());
    }

    pub(crate) fn offer(&self, work: impl Any + Send) {
        self.with_queue(|queue| queue.offers.insert(self.ticket, Box::new(work)));
    }

    /// Takes back this update's offer. Returns `None` if another update has taken it.
    pub(crate) fn take_own_offer<W: Any>(&self) -> Option<W> {
        let offer = self.with_queue(|queue| queue.offers.remove(&self.ticket))?;
        offer.downcast().ok().map(|work| *work)
    }

    /// Takes the oldest offers that fit.
    pub(crate) fn take_offers<W: Any>(&self, most: usize, fits: impl Fn(&W) -> bool) -> Vec<W> {
        self.with_queue(|queue| {
            let is_taken =
                |_: &u64, offer: &mut Box<dyn Any + Send>| offer.downcast_ref().is_some_and(&fits);
            let taken = queue.offers.extract_if(.., is_taken).take(most);
            let taken = taken.filter_map(|(_, offer)| offer.downcast().ok());
            taken.map(|work| *work).collect()
        })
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
            Some(queue) if queue.length > 1 => {
                queue.length -= 1;
                queue.offers.remove(&self.ticket);
            }
            _ => drop(turns.remove(&self.name)),
        }
    }
}

const STUCK: &str = "this client's earlier updates of the key have not finished in time; nothing \
    was sent: try again";
