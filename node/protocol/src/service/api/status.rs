//! The status of the cluster as one node sees it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

use super::client_api::{ClientApi, ClusterView};
use common::health::Condition;
use ring::{Member, NodeId, NodeRole};
use wire::{HintStatus, KeyId, MemberStatus, MemberView, Response, ScrubStatus, Status};

/// What the server knows of this node and its peers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct StatusInput {
    /// What is wrong with this node. Empty if nothing is.
    pub note: String,
    /// This node's report.
    pub here: NodeReport,
    /// The peers that were ever called. A peer that is missing counts as unreachable.
    pub peers: BTreeMap<NodeId, PeerStatus>,
}

/// What a node reports of itself when it is asked for its status. Nodes send it to each other, so
/// new fields go at the end and have a default.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeReport {
    /// The vnodes that are catching up.
    pub catching_up: u32,
    /// The approximate number of rows.
    pub rows: u64,
    /// The bytes of the store's files.
    pub disk_bytes: u64,
    /// The client reads that it has coordinated since its start.
    pub reads: u64,
    /// The client writes that it has coordinated since its start.
    pub writes: u64,
    /// The hints that it keeps, by owner.
    pub hints: Vec<HintStatus>,
    /// The vnodes that are damaged and not used.
    pub vnodes_quarantined: u32,
    /// The results of comparing contents with the other owners.
    pub scrub: ScrubStatus,
    /// How far its wall clock is ahead of those of most nodes, in milliseconds. 0 if it agrees.
    pub clock_ahead_ms: i64,
    /// The partitions whose hints are damaged or cannot be read.
    pub hints_damaged: u32,
    /// What it can do for clients.
    pub condition: Condition,
    /// The newest format that it supports.
    pub supports: u8,
    /// The key of its certificate.
    pub key: Option<KeyId>,
}

/// What a node knows of a peer.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PeerStatus {
    /// Calls to the peer succeed, and it is not considered down.
    pub reachable: bool,
    /// Why the peer cannot be reached or has not reported. Empty if all is well.
    pub note: String,
    /// The round-trip time in microseconds. 0 if it is unknown.
    pub rtt_us: u64,
    /// The number of dots that the peer has and this node lacks.
    pub missing_here: u64,
    /// The number of dots that this node has and the peer lacks.
    pub missing_there: u64,
    /// What gossip knows of the peer.
    pub view: MemberView,
    /// The peer's report, if it was asked for one and answered.
    pub report: Option<NodeReport>,
}

impl ClientApi {
    /// Returns the response to a status request.
    pub fn status(&self, input: &StatusInput) -> Response {
        let cluster = match self.cluster() {
            Ok(cluster) => cluster,
            Err(failure) => return Response::Failed(failure),
        };
        let has_regions = cluster.has_named_regions();
        let (here, others): (Vec<_>, Vec<_>) = cluster
            .members
            .iter()
            .partition(|member| member.id == self.node);
        let here = here.into_iter().map(|member| MemberStatus {
            reachable: true,
            note: input.note.clone(),
            ..with_report(&input.here, cluster.listed(member, has_regions))
        });
        let unreached = PeerStatus {
            note: "not reached yet".to_owned(),
            ..PeerStatus::default()
        };
        let peers = others.into_iter().filter_map(|member| {
            let peer = input.peers.get(&member.id).unwrap_or(&unreached);
            let is_shown = peer.reachable || cluster.is_member(member.id);
            is_shown.then(|| peer_status(peer, cluster.listed(member, has_regions)))
        });
        let layout = cluster.ring.layout();
        Response::Status(Status {
            cluster: ByteBuf::from(cluster.ring.cluster().0.to_be_bytes().to_vec()),
            node: self.node.0,
            layout: layout.id().to_string(),
            partitions: layout.q_bits().partition_count(),
            members: here.chain(peers).collect(),
        })
    }
}

impl ClusterView {
    /// Returns whether a node owns data or will. Others are forgotten when they are gone.
    fn is_member(&self, node: NodeId) -> bool {
        let newest = self.ring.newest();
        let counts = [self.buckets.counts(), vec![newest.n()]].concat();
        let may_own = newest.roles().role(node).is_some_and(NodeRole::may_own);
        may_own || !self.ring.vnodes_of(node, &counts).is_empty()
    }

    /// Returns what a member's record and the layout say of it.
    fn listed(&self, member: &Member, has_regions: bool) -> MemberStatus {
        let layout = self.ring.layout();
        let vnodes = layout.vnodes_of(member.id, &[layout.n()]).count();
        let address = member.addresses.first();
        // The zone in a node's configuration counts only until it has a role.
        let role = self.ring.newest().roles().role(member.id);
        let zone = role.map_or(&member.zone, |role| &role.zone);
        MemberStatus {
            node: member.id.0,
            name: member.name.as_str().to_owned(),
            zone: zone.as_str().to_owned(),
            region: match has_regions {
                true => self.region_of(member.id).to_string(),
                false => String::new(),
            },
            address: address.map(ToString::to_string).unwrap_or_default(),
            vnodes: u32::try_from(vnodes).unwrap_or(u32::MAX),
            rows: member.load.rows,
            ..MemberStatus::default()
        }
    }
}

fn peer_status(peer: &PeerStatus, listed: MemberStatus) -> MemberStatus {
    let status = match &peer.report {
        Some(report) => with_report(report, listed),
        None => listed,
    };
    MemberStatus {
        reachable: peer.reachable,
        note: peer.note.clone(),
        rtt_us: peer.rtt_us,
        missing_here: peer.missing_here,
        missing_there: peer.missing_there,
        view: peer.view.clone(),
        ..status
    }
}

/// Adds what a node reports of itself.
fn with_report(report: &NodeReport, status: MemberStatus) -> MemberStatus {
    MemberStatus {
        catching_up: report.catching_up,
        rows: report.rows,
        disk_bytes: report.disk_bytes,
        reads: report.reads,
        writes: report.writes,
        hints: report.hints.clone(),
        vnodes_quarantined: report.vnodes_quarantined,
        scrub: report.scrub,
        clock_ahead_ms: report.clock_ahead_ms,
        hints_damaged: report.hints_damaged,
        ..status
    }
}
