//! The plan that `starling init` sends to the first nodes of a cluster.

use serde::{Deserialize, Serialize};

use crate::service::access::AccessRules;
use crate::service::cluster::ballots::Decisions;
use crate::service::cluster::buckets::Buckets;
use crate::service::cluster::ring_plan::RingPlan;
use crate::service::cluster::secret::Secret;
use crate::service::cluster::state::{ClusterState, StateError};
use common::gate::Gate;
use ring::change::Stage;
use ring::{
    Address, ClusterId, Incarnation, Layout, LayoutError, Load, MAX_REGIONS, Member, MemberMap,
    MemberMapError, MemberName, MemberState, NodeId, NodeRole, QBits, ReplicaCount, RingState,
    Roles, Zone,
};

/// The plan of a new cluster. Every node computes the same state from it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitPlan {
    /// Its id, as in the certificates of its nodes.
    pub cluster: ClusterId,
    /// Its secret, drawn at random by the command that makes the plan.
    pub secret: Secret,
    /// Its first members.
    pub members: Vec<InitMember>,
    /// The number of partitions, as a power of two.
    pub q_bits: QBits,
    /// The default number of replicas.
    pub n: ReplicaCount,
    /// What is turned on from the start.
    pub gate: InitGate,
}

/// The format and the rules that a cluster starts with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitGate {
    /// The format, which all members support.
    pub format: u8,
    /// Whether the access rules are enforced.
    pub enforces_access: bool,
}

impl InitGate {
    /// Returns a gate with the newest format of this version.
    pub fn newest(enforces_access: bool) -> Self {
        Self {
            format: Gate::SUPPORTED,
            enforces_access,
        }
    }
}

/// One of the first members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InitMember {
    /// Its id, as in its certificate.
    pub node: NodeId,
    /// Its name.
    pub name: MemberName,
    /// Where it accepts QUIC connections, best first.
    pub addresses: Vec<Address>,
    /// Its failure domain.
    pub zone: Zone,
    /// Its share of the data relative to the others.
    pub weight: u32,
}

impl ClusterState {
    /// The first state of a cluster.
    ///
    /// # Errors
    /// When the plan names no node, names one twice, or exceeds a limit.
    pub fn from_plan(plan: &InitPlan) -> Result<Self, PlanError> {
        let author = plan.members.iter().map(|member| member.node).min();
        let author = author.ok_or(PlanError::NoMembers)?;
        let mut members = MemberMap::new();
        let mut roles = Roles::new();
        for member in &plan.members {
            if members.member(member.node).is_some() {
                return Err(PlanError::Repeated { node: member.node });
            }
            if member.addresses.is_empty() {
                return Err(PlanError::NoAddress { node: member.node });
            }
            members
                .insert(member.record())
                .map_err(PlanError::Members)?;
            roles.insert(member.node, &member.role(author));
        }
        if roles.regions().len() > MAX_REGIONS {
            return Err(PlanError::TooManyRegions);
        }
        let layout = Layout::first(roles, plan.q_bits, plan.n).map_err(PlanError::Layout)?;
        if plan.gate.format > Gate::SUPPORTED {
            let found = plan.gate.format;
            return Err(PlanError::State(StateError::UnknownFormat { found }));
        }
        let state = Self {
            cluster: plan.cluster,
            secret: plan.secret,
            members,
            ring: Some(RingState::new(layout)),
            buckets: Buckets::default(),
            plan: RingPlan::default(),
            gate: Gate::of_format(plan.gate.format),
            access: match plan.gate.enforces_access {
                true => AccessRules::enforced(),
                false => AccessRules::default(),
            },
            decisions: Decisions::default(),
        };
        state.encode().map_err(PlanError::State)?;
        Ok(state)
    }
}

impl InitMember {
    /// The member record that the others use until the node sends its own.
    pub(crate) fn record(&self) -> Member {
        Member {
            id: self.node,
            incarnation: Incarnation::at(0),
            state: MemberState::Alive,
            version: 0,
            name: self.name.clone(),
            addresses: self.addresses.clone(),
            http: None,
            zone: self.zone.clone(),
            weight: self.weight,
            layout: None,
            stage: Stage::default(),
            load: Load::default(),
            hlc_offset_ms: 0,
            extension: Vec::new(),
        }
    }

    fn role(&self, author: NodeId) -> NodeRole {
        NodeRole::first(author, self.weight, self.zone.clone())
    }
}

/// Why a plan cannot be used. No node was changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    /// It names no node.
    #[error("the plan names no node; nothing was initialised: name at least one")]
    NoMembers,
    /// It names a node twice.
    #[error(
        "the plan names node {node} twice; nothing was initialised: two nodes cannot share a \
         certificate, so create one for each"
    )]
    Repeated {
        /// Which.
        node: NodeId,
    },
    /// It gives no address of a node.
    #[error(
        "the plan does not say where node {node} is; nothing was initialised: give it an address"
    )]
    NoAddress {
        /// Which.
        node: NodeId,
    },
    /// Its members are in too many regions.
    #[error("a cluster can have {MAX_REGIONS} regions at most; nothing was initialised")]
    TooManyRegions,
    /// A member record breaks a bound.
    #[error("{0}")]
    Members(MemberMapError),
    /// The partitions cannot be assigned to these nodes.
    #[error("{0}")]
    Layout(LayoutError),
    /// The state would be too large, or have an unknown format.
    #[error("{0}")]
    State(StateError),
}
