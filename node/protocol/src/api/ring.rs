//! The answers to operators who look at the ring or change it.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_bytes::ByteBuf;

use super::client_api::ClientApi;
use super::failure;
use crate::cluster::{AppliedPlan, ClusterState, Harms, RingError, StateError};
use ring::change::{Mark, Stage};
use ring::{NodeId, NodeRole, ReplicaCount, Roles};
use wire::{AppliedChange, Failure, Response, RingNode, RingReport};

/// What a node knows of another one: what it says of itself, and whether it is up.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeProgress {
    /// Its name.
    pub name: String,
    /// Whether it can be reached.
    pub is_up: bool,
    /// How far it says that it is.
    pub mark: Option<Mark>,
}

impl ClientApi {
    /// Returns the response to an operator who looks at the ring or has changed it.
    #[must_use]
    pub fn ring(
        &self,
        state: Option<&ClusterState>,
        counts: &[ReplicaCount],
        nodes: BTreeMap<NodeId, NodeProgress>,
    ) -> Response {
        self.ring_report(state, counts, nodes)
            .map_or_else(Response::Failed, |report| Response::Ring(Box::new(report)))
    }

    /// Returns the response to a change that is not possible.
    #[must_use]
    pub fn ring_refused(&self, error: &RingError) -> Response {
        Response::Failed(failure::of_ring(error))
    }

    /// Returns the response to a drain that would let requests fail.
    #[must_use]
    pub fn drain_refused(&self, harms: &Harms) -> Response {
        let message = format_args!("the node was not drained. {harms}");
        Response::Failed(failure::bad_request(&message))
    }

    /// Returns the response to a change that makes the agreed state too large.
    #[must_use]
    pub fn ring_too_large(&self, error: &StateError) -> Response {
        Response::Failed(failure::bad_request(error))
    }

    /// Returns the response if a change could not be stored.
    #[must_use]
    pub fn ring_not_stored(&self) -> Response {
        Response::Failed(failure::ring_not_stored())
    }

    fn ring_report(
        &self,
        state: Option<&ClusterState>,
        counts: &[ReplicaCount],
        nodes: BTreeMap<NodeId, NodeProgress>,
    ) -> Result<RingReport, Failure> {
        let state = state.ok_or_else(failure::not_initialised)?;
        let ring = state.ring.as_ref().ok_or_else(failure::not_initialised)?;
        let newest = ring.newest().id();
        let node = |(id, node): (NodeId, NodeProgress)| RingNode {
            node: id.0,
            name: node.name,
            is_up: node.is_up,
            stage: match node.mark.filter(|mark| mark.layout == newest) {
                None => 0,
                Some(mark) => match mark.stage {
                    Stage::Writing => 1,
                    Stage::Filled => 2,
                    Stage::Reading => 3,
                },
            },
        };
        let applied = |plan: &AppliedPlan| -> Result<AppliedChange, Failure> {
            Ok(AppliedChange {
                wall_ms: plan.wall_ms,
                by: plan.by.0,
                roles: encode(&plan.roles)?,
            })
        };
        let applied = state.plan.applied().iter().map(applied);
        let retiring = state.plan.retiring(ring.roles());
        Ok(RingReport {
            node: self.node.0,
            ring: encode(ring)?,
            staged: encode(&list(&state.plan.staged(ring.roles())))?,
            counts: counts.iter().map(|n| u8::from(*n)).collect(),
            nodes: nodes.into_iter().map(node).collect(),
            applied: applied.collect::<Result<_, _>>()?,
            is_paused: state.plan.transfers().is_paused,
            bytes_per_second: state.plan.transfers().bytes_per_second,
            buckets: Some(self.buckets()),
            retiring: retiring.iter().map(|(node, _)| node.0).collect(),
        })
    }
}

fn list(roles: &Roles) -> Vec<(NodeId, NodeRole)> {
    let roles = roles.iter();
    roles.map(|(node, role)| (node, role.clone())).collect()
}

fn encode(value: &impl Serialize) -> Result<ByteBuf, Failure> {
    let bytes = rmp_serde::to_vec(value).map_err(|error| failure::of_layout(&error))?;
    Ok(ByteBuf::from(bytes))
}
