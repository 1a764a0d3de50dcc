//! One budget of memory for the requests and replies of all connections. Above it, the connection
//! that holds the most is closed.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytesize::ByteSize;
use tokio::sync::Notify;

/// The budget unless an option sets another, in bytes.
pub const DEFAULT_MEMORY: usize = 256 << 20;

#[derive(Debug)]
pub(crate) struct Budget {
    limit: usize,
    used: AtomicUsize,
    last_number: AtomicU64,
    balances: Mutex<BTreeMap<u64, Arc<Balance>>>,
}

#[derive(Debug)]
struct Balance {
    peer: SocketAddr,
    bytes: AtomicUsize,
    is_evicted: AtomicBool,
    eviction: Notify,
}

/// What one connection holds.
#[derive(Debug, Clone)]
pub struct Account(Arc<Open>);

#[derive(Debug)]
struct Open {
    number: u64,
    balance: Arc<Balance>,
    budget: Arc<Budget>,
}

/// Some bytes of an account, until it is dropped.
#[derive(Debug)]
pub struct Held {
    account: Account,
    bytes: usize,
}

impl Budget {
    pub(crate) fn new(limit: usize) -> Self {
        Self {
            limit,
            used: AtomicUsize::new(0),
            last_number: AtomicU64::new(0),
            balances: Mutex::default(),
        }
    }

    pub(crate) fn open(self: &Arc<Self>, peer: SocketAddr) -> Account {
        let number = self.last_number.fetch_add(1, Relaxed);
        let balance = Arc::new(Balance {
            peer,
            bytes: AtomicUsize::new(0),
            is_evicted: AtomicBool::new(false),
            eviction: Notify::new(),
        });
        self.balances().insert(number, Arc::clone(&balance));
        Account(Arc::new(Open {
            number,
            balance,
            budget: Arc::clone(self),
        }))
    }

    /// What an evicted connection holds is about to be freed, and costs no other one its place.
    fn evict(&self) {
        let balances = self.balances();
        let bytes = |balance: &&Arc<Balance>| balance.bytes.load(Relaxed);
        let staying = || balances.values().filter(|it| !it.is_evicted.load(Relaxed));
        while staying().map(|balance| bytes(&balance)).sum::<usize>() > self.limit
            && let Some(heaviest) = staying().max_by_key(bytes)
        {
            heaviest.is_evicted.store(true, Relaxed);
            heaviest.eviction.notify_one();
            tracing::warn!(
                "the connection of {} is closed: it holds {} of requests and replies, and all \
                 clients together may hold {}. Let it read its replies or send less at a time, \
                 or raise --client-memory",
                heaviest.peer,
                ByteSize(bytes(&heaviest) as u64),
                ByteSize(self.limit as u64),
            );
        }
    }

    fn balances(&self) -> MutexGuard<'_, BTreeMap<u64, Arc<Balance>>> {
        self.balances.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Account {
    /// Counts bytes for as long as the result lives.
    pub fn hold(&self, bytes: usize) -> Held {
        let account = self.clone();
        let mut held = Held { account, bytes: 0 };
        held.resize(bytes);
        held
    }

    /// Returns the address of its client.
    pub fn peer(&self) -> SocketAddr {
        self.0.balance.peer
    }

    /// Completes once the connection has to be closed. Only its own task may wait for this.
    pub async fn evicted(&self) {
        self.0.balance.eviction.notified().await;
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.budget.balances().remove(&self.number);
    }
}

impl Held {
    /// Changes the number of its bytes.
    pub fn resize(&mut self, bytes: usize) {
        let Open {
            balance, budget, ..
        } = &*self.account.0;
        let before = std::mem::replace(&mut self.bytes, bytes);
        if bytes > before {
            let more = bytes - before;
            balance.bytes.fetch_add(more, Relaxed);
            if budget.used.fetch_add(more, Relaxed) + more > budget.limit {
                budget.evict();
            }
        } else if bytes < before {
            balance.bytes.fetch_sub(before - bytes, Relaxed);
            budget.used.fetch_sub(before - bytes, Relaxed);
        }
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::{Arc, Budget, Relaxed};

    #[test]
    fn only_the_heaviest_connection_is_evicted_whoever_exceeds_the_budget() {
        let budget = Arc::new(Budget::new(100));
        let accounts = [(); 3].map(|()| budget.open((Ipv4Addr::LOCALHOST, 1).into()));
        let evicted = || {
            accounts
                .each_ref()
                .map(|it| it.0.balance.is_evicted.load(Relaxed))
        };
        let mut held = [30, 60, 10].into_iter().zip(&accounts);
        let mut held = [(); 3].map(|()| held.next().map(|(bytes, it)| it.hold(bytes)).unwrap());
        assert_eq!(evicted(), [false; 3]);
        held[2].resize(11);
        assert_eq!(evicted(), [false, true, false]);
        held[2].resize(70);
        assert_eq!(evicted(), [false, true, false]);
        drop(held);
        drop(accounts);
        assert!(budget.used.load(Relaxed) == 0 && budget.balances().is_empty());
    }
}
