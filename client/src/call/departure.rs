//! Calls that are bound to one node, which may have left since the map was refreshed.
//!
//! A node that has been stopped does not answer, so nothing else would tell such a call that the
//! map is outdated, and it would wait until its deadline.

use std::sync::Arc;

use tokio::time::timeout;

use super::ClientCore;
use super::progress::AttemptError;
use super::request::location;
use ring::NodeId;
use transport::race::HEAD_START;
use wire::call::{Call, Cause};
use wire::{FailureKind, Outcome, Request, Response};

impl ClientCore {
    /// Refreshes the map before an attempt if the node is unknown, has left or has no connection.
    /// Fails if it has left according to that map.
    pub(super) async fn check_presence(
        self: &Arc<Self>,
        node: NodeId,
        request: &Request,
        call: &Call<Response>,
    ) -> Result<(), AttemptError> {
        let map = self.map();
        let time_left = || call.attempt_timeout(self.clock.now());
        // A node that has left answers about itself while it runs, so it gets a whole attempt.
        let is_about_node = location(request).is_none();
        if map.node(node).is_some() && (is_about_node || !map.has_left(node)) {
            if is_about_node && call.attempts() == 0 {
                return Ok(());
            }
            let connecting = self
                .connections
                .connection(&map, node, HEAD_START.min(time_left()));
            if connecting.await.is_ok() {
                return Ok(());
            }
        }
        timeout(time_left(), self.refresh_if_due(None)).await.ok();
        if !self.map().has_left(node) {
            return Ok(());
        }
        let message = format!(
            "node {} has left the cluster, and the others have its data; the client's map is \
             refreshed: ask one of them",
            map.name_of(node)
        );
        let cause = Cause::Failed(FailureKind::NotOwner);
        Err(AttemptError::new(node, cause, Outcome::NotApplied, message))
    }
}
