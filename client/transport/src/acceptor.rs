//! Divides the accepted connections of one socket among several runtimes.

use std::net::SocketAddr;
use std::sync::{Arc, Weak};

use tokio::runtime::Handle;
use tokio::sync::{Mutex, mpsc};

use super::connection::Connection;
use crate::lock::lock;

/// Receives a share of the connections that an [`Endpoint`](super::Endpoint) accepts. Clones
/// receive from the same share.
#[derive(Debug, Clone)]
pub struct Acceptor {
    admitted: Arc<Mutex<mpsc::Receiver<Connection>>>,
}

/// The acceptors of one endpoint.
#[derive(Debug, Default)]
pub(super) struct Acceptors {
    shares: std::sync::Mutex<Vec<Share>>,
}

/// What the endpoint knows of an acceptor.
#[derive(Debug)]
struct Share {
    runtime: Handle,
    admitted: mpsc::Sender<Connection>,
    /// The remote address of each open connection.
    open: Vec<Weak<SocketAddr>>,
}

/// Where a new connection belongs.
#[derive(Debug)]
pub(super) struct Place {
    /// The runtime that drives the connection.
    pub(super) runtime: Handle,
    pub(super) admitted: mpsc::Sender<Connection>,
    /// The connection counts as open while this exists.
    pub(super) open: Arc<SocketAddr>,
}

impl Acceptor {
    /// Returns an acceptor that gets no connection.
    pub(super) fn closed() -> Self {
        Self {
            admitted: Arc::new(Mutex::new(mpsc::channel(1).1)),
        }
    }

    /// Returns the next accepted connection. Returns `None` if the endpoint is closed or does not
    /// accept.
    pub async fn accept(&self) -> Option<Connection> {
        self.admitted.lock().await.recv().await
    }
}

impl Acceptors {
    /// Adds an acceptor, whose connections the current runtime drives.
    pub(super) fn add(&self) -> Acceptor {
        let (admitted, receiver) = mpsc::channel(ADMITTED_QUEUE);
        lock(&self.shares).push(Share {
            runtime: Handle::current(),
            admitted,
            open: Vec::new(),
        });
        Acceptor {
            admitted: Arc::new(Mutex::new(receiver)),
        }
    }

    /// Chooses the acceptor with the fewest connections from the same socket, and among those the
    /// one with the fewest overall. So the connections of a peer are divided evenly too.
    pub(super) fn choose(&self, from: SocketAddr) -> Option<Place> {
        let mut shares = lock(&self.shares);
        shares.retain(|share| !share.admitted.is_closed());
        for share in shares.iter_mut() {
            share.open.retain(|address| address.strong_count() > 0);
        }
        let load = |share: &Share| {
            let addresses = share.open.iter().filter_map(Weak::upgrade);
            let from_there = addresses.filter(|address| **address == from).count();
            (from_there, share.open.len())
        };
        let share = shares.iter_mut().min_by_key(|share| load(share))?;
        let open = Arc::new(from);
        share.open.push(Arc::downgrade(&open));
        Some(Place {
            runtime: share.runtime.clone(),
            admitted: share.admitted.clone(),
            open,
        })
    }

    /// Ends all acceptors: the endpoint accepts no more connections.
    pub(super) fn end(&self) {
        lock(&self.shares).clear();
    }
}

/// The maximum number of accepted connections waiting to be taken. Further ones wait in their
/// handshake tasks.
const ADMITTED_QUEUE: usize = 64;
