//! What a node says of its forming, of the other formings that it meets, and of its wait for one.

use super::{Control, Update};
use crate::service::api::failure;
use common::time::Time;
use ring::NodeId;
use wire::{ForeignNode, Forming, Response};

impl Control {
    /// Handles the reason why this node has not formed a cluster yet. `None` if it is not
    /// configured to form one.
    pub fn handle_obstacle(&mut self, obstacle: Option<String>) {
        self.update(Update::Obstacle(obstacle));
    }

    /// Returns the nodes of other formings that this node has recently met.
    pub fn foreign_nodes(&self, now: Time) -> impl Iterator<Item = &ForeignNode> {
        self.exchange.foreign_nodes(now)
    }

    /// Returns whether a node is one of them.
    pub fn is_foreign(&self, now: Time, node: NodeId) -> bool {
        self.foreign_nodes(now)
            .any(|foreign| foreign.node == node.0)
    }

    /// Returns the answer to a client that asks for this node's forming.
    pub(super) fn forming(&self, now: Time) -> Response {
        let Some(state) = self.state() else {
            return Response::Failed(failure::not_initialised());
        };
        Response::Forming(Forming {
            id: state.secret.forming(),
            has_met_another: self.foreign_nodes(now).next().is_some(),
            reserved_1: false,
            map_digest: None,
            reserved_2: false,
            format: state.gate.format,
            shards: 0,
        })
    }
}
