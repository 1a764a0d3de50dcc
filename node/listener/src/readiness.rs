//! What `/readyz` answers. It needs no token, so it shows the last probe and causes no requests.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

/// What a server has last found out about its cluster.
#[derive(Debug)]
pub struct Readiness {
    reaches_node: AtomicBool,
    has_quorums: AtomicBool,
    is_stopping: AtomicBool,
}

/// Why a server is not ready, as a line for the body of the answer.
pub type NotReady = &'static str;

impl Readiness {
    /// Creates that of a server which has just reached a node.
    #[must_use]
    pub fn new(has_quorums: bool) -> Self {
        Self {
            reaches_node: AtomicBool::new(true),
            has_quorums: AtomicBool::new(has_quorums),
            is_stopping: AtomicBool::new(false),
        }
    }

    /// Notes the result of a probe.
    pub fn update(&self, reaches_node: bool, has_quorums: bool) {
        self.reaches_node.store(reaches_node, Relaxed);
        self.has_quorums.store(has_quorums, Relaxed);
    }

    /// Notes that the server stops.
    pub fn stop(&self) {
        self.is_stopping.store(true, Relaxed);
    }

    /// Answers a request with this query.
    ///
    /// # Errors
    /// If the server is not ready.
    pub fn check(&self, query: Option<&str>) -> Result<(), NotReady> {
        let mut parameters = query.unwrap_or_default().split('&');
        let asks_for_quorums = parameters.any(|it| it.split('=').next() == Some("quorum"));
        if self.is_stopping.load(Relaxed) {
            Err("not ready: the server is stopping\n")
        } else if !self.reaches_node.load(Relaxed) {
            Err(NO_NODE)
        } else if asks_for_quorums && !self.has_quorums.load(Relaxed) {
            Err(NO_QUORUMS)
        } else {
            Ok(())
        }
    }
}

const NO_NODE: &str = "not ready: no node answers. Next: check the nodes, and whether this \
                       server's certificate has expired or was revoked\n";
const NO_QUORUMS: &str = "not ready: most keys have too few owners within reach to be read and \
                          written. Next: use a server in another zone, and see `starling status`\n";
