//! The connections of a client to one node.
//!
//! One shard of a node serves all requests of a connection, and the node gives a client's next
//! connection to another shard. So a busy client opens a connection for each shard. Other clients
//! keep a single one, on which their requests share packets.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use crate::lock::lock;
use transport::Connection;

/// The connections that carry calls to a node.
#[derive(Debug)]
pub(super) struct Lanes {
    first: Lane,
    further: Mutex<Vec<Lane>>,
    /// The node has several shards, and no further connection has been asked for yet.
    may_grow: AtomicBool,
}

/// A connection. Each clone counts as a call in flight.
#[derive(Debug, Clone)]
pub(super) struct Lane(Arc<Connection>);

impl Lanes {
    pub(super) fn new(first: Connection, shards: u8) -> Self {
        Self {
            first: Lane::new(first),
            further: Mutex::default(),
            may_grow: AtomicBool::new(shards > 1),
        }
    }

    /// Returns the open connection with the fewest calls in flight, or else the first one.
    pub(super) fn choose(&self) -> Lane {
        let further = lock(&self.further);
        let open = further.iter().filter(|lane| !lane.0.is_closed());
        let least = [&self.first]
            .into_iter()
            .chain(open)
            .min_by_key(|lane| lane.calls());
        least.unwrap_or(&self.first).clone()
    }

    /// Returns true once, when the client has become busy enough for further connections.
    pub(super) fn poll_growth(&self) -> bool {
        self.first.calls() >= BUSY && self.may_grow.swap(false, Ordering::Relaxed)
    }

    pub(super) fn add(&self, connection: Connection) {
        lock(&self.further).push(Lane::new(connection));
    }
}

impl Lane {
    pub(super) fn new(connection: Connection) -> Self {
        Self(Arc::new(connection))
    }

    pub(super) fn connection(&self) -> &Connection {
        &self.0
    }

    fn calls(&self) -> usize {
        Arc::strong_count(&self.0) - 1
    }
}

/// With fewer calls in flight at a node, no call waits long for the thread of a single shard.
const BUSY: usize = 12;
