//! The client of a simulated server.

use std::net::SocketAddr;
use std::sync::Arc;

use protocol::access::Requester;
use protocol::coordinator::OperationResult;
use protocol::keys::KeyPrefix;
use protocol::messages::Selection;
use protocol::server::{Client, RowCache};
use wire::Role;

/// A client that waits for a response, and keeps the operation result behind that response.
#[derive(Debug)]
pub(crate) struct TestClient<T> {
    requester: Arc<Requester>,
    pub(crate) ticket: u64,
    /// The checks' description of the request. If `None`, the client keeps no result.
    pub(crate) asked: Option<T>,
    pub(crate) result: Option<Box<OperationResult>>,
}

/// The memory engine has no cache.
pub(crate) struct NoCache;

impl RowCache for NoCache {}

/// Calls half of the keys costly, as if they had many rows or were not cached.
pub(crate) struct HalfCache;

impl RowCache for HalfCache {
    fn is_costly(&self, selection: &Selection) -> bool {
        let sum = |key: KeyPrefix| key.as_bytes().iter().fold(0, |sum, byte| sum ^ byte);
        selection.key().is_some_and(|key| sum(key) % 2 == 0)
    }
}

impl<T> TestClient<T> {
    pub(crate) fn new(requester: Requester, ticket: u64, asked: Option<T>) -> Self {
        Self {
            requester: Arc::new(requester),
            ticket,
            asked,
            result: None,
        }
    }
}

impl<T> Client for TestClient<T> {
    fn requester(&self) -> &Arc<Requester> {
        &self.requester
    }

    fn address(&self) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, 1], 0))
    }

    fn connection(&self) -> usize {
        0
    }

    fn observe_result(&mut self, result: &OperationResult) {
        self.result = self.asked.as_ref().map(|_| Box::new(result.clone()));
    }
}

pub(crate) fn operator() -> Requester {
    Requester {
        role: Role::Admin("operator".to_owned()),
        key: None,
    }
}
