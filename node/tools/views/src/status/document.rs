//! The status as JSON: the output of `starling status --json`, and the gateway's `/v1/status`.

use serde::Serialize;
use utoipa::ToSchema;

use super::index_builds::{IndexBuildStatus, index_builds_of};
use super::refills::{RefillStatus, refill_of};
use crate::bytes::hex;
use crate::report::{ClusterReport, RegionSummary, hint_count, region_of, state_name};
use crate::ring_view::under_way;
use common::health::{self, BucketHealth, overdue};
use starling::wire::{self, MemberStatus, MemberView};

/// The state of a cluster.
#[derive(Debug, Serialize, ToSchema)]
pub struct ClusterStatus {
    /// The version of this form: 1.
    pub v: u8,
    /// `ok`, `degraded` or `unavailable`.
    pub verdict: String,
    /// The id of the cluster.
    pub cluster: String,
    /// Which creation of the cluster this is.
    pub forming: Option<String>,
    /// The id of the node whose view this is.
    pub node: String,
    /// The layout of the ring.
    pub layout: String,
    /// What a change of the ring waits for.
    pub ring_change: Option<String>,
    /// The newest format that some node has turned on.
    pub format: u8,
    /// Whether all nodes that answer enforce the access rules.
    pub access_enforced: bool,
    /// The partitions, by how many of their owners serve.
    pub partitions: Coverage,
    /// The same for each bucket.
    pub buckets: Vec<BucketCoverage>,
    /// The regions, if there are several.
    pub regions: Vec<Region>,
    /// The nodes.
    pub members: Vec<Member>,
    /// The nodes of other creations of the cluster that were met.
    pub foreign_nodes: Vec<ForeignNode>,
}

/// A node of the cluster.
#[derive(Debug, Serialize, ToSchema)]
pub struct Member {
    /// Its id.
    pub node: String,
    /// Its name.
    pub name: String,
    /// Its zone.
    pub zone: String,
    /// Its region.
    pub region: String,
    /// Where it is reached.
    pub address: String,
    /// `up`, `suspect`, `down` or `removed`.
    pub state: &'static str,
    /// How long it has been in that state.
    pub state_for_ms: u64,
    /// How suspicious its silence is.
    pub phi: Option<f64>,
    /// The nodes that suspect it.
    pub suspected_by: Vec<Observer>,
    /// Whether it is avoided because it flaps.
    pub quarantined: bool,
    /// Whether it answers.
    pub reachable: bool,
    /// Why it does not, or what else is to be said.
    pub note: String,
    /// What its `/readyz` says, if that is known.
    pub ready: Option<bool>,
    /// The problems that it reports.
    pub reasons: Vec<Reason>,
    /// The round trip to it.
    pub rtt_us: u64,
    /// How far its wall clock is ahead of the cluster's time.
    pub clock_ahead_ms: i64,
    /// Its vnodes.
    pub vnodes: u32,
    /// Those that do not count for reads yet.
    pub catching_up: u32,
    /// Those that are damaged.
    pub vnodes_quarantined: u32,
    /// The progress of the vnodes that it is copying from other owners.
    pub refill: Option<RefillStatus>,
    /// The indexes that the node has not finished building, if the node has answered.
    pub index_builds: Option<Vec<IndexBuildStatus>>,
    /// Its rows, approximately.
    pub rows: u64,
    /// The size of its store.
    pub disk_bytes: u64,
    /// The reads that it has coordinated.
    pub reads: u64,
    /// The writes that it has coordinated.
    pub writes: u64,
    /// The writes that it has and the viewing node lacks.
    pub missing_here: u64,
    /// The writes that the viewing node has and it lacks.
    pub missing_there: u64,
    /// The writes that it has lacked for many seconds.
    pub overdue: u64,
    /// The writes that it keeps for owners that were down.
    pub hints: u64,
    /// The partitions whose hints are damaged.
    pub hints_damaged: u32,
}

/// Partitions, counted by how many of their owners serve.
#[derive(Debug, Serialize, ToSchema)]
pub struct Coverage {
    /// All partitions.
    pub all: u32,
    /// Those with all their owners.
    pub complete: u32,
    /// Those that lack an owner, and have their quorums.
    pub below_n: u32,
    /// Those that lack a quorum.
    pub below_quorum: u32,
    /// Those without any owner.
    pub unavailable: u32,
}

/// How well a bucket is served.
#[derive(Debug, Serialize, ToSchema)]
pub struct BucketCoverage {
    /// Its name.
    pub name: String,
    /// The replicas that it asks for.
    pub n: u8,
    /// The replicas that it has.
    pub copies: usize,
    /// Its partitions.
    pub partitions: Coverage,
}

/// A region.
#[derive(Debug, Serialize, ToSchema)]
pub struct Region {
    /// Its name.
    pub name: String,
    /// `up`, `joining`, `leaving` or `unreachable`.
    pub state: &'static str,
    /// Its nodes that have a role.
    pub nodes: usize,
    /// Those that the viewing node reaches.
    pub reachable: usize,
    /// The age of the oldest write that it is not known to have.
    pub lag_seconds: Option<u64>,
}

/// A node of another creation of the cluster.
#[derive(Debug, Serialize, ToSchema)]
pub struct ForeignNode {
    /// Its id.
    pub node: String,
    /// Its name.
    pub name: String,
    /// The creation that it belongs to.
    pub forming: String,
}

/// A problem of a node.
#[derive(Debug, Serialize, ToSchema)]
pub struct Reason {
    /// Its kind, such as `disk_full`.
    pub code: String,
    /// What is wrong.
    pub what: String,
    /// What to do.
    pub next: String,
    /// Whether the node refuses writes because of it.
    pub refuses_writes: bool,
}

/// A node that suspects another.
#[derive(Debug, Serialize, ToSchema)]
pub struct Observer {
    /// Its id.
    pub node: String,
    /// Its name.
    pub name: String,
    /// How suspicious the silence is to it.
    pub phi: f64,
    /// How old that suspicion is.
    pub age_ms: u64,
}

impl ClusterStatus {
    /// Returns the status that a report gives.
    pub fn of(cluster: &ClusterReport) -> Self {
        let buckets = cluster
            .health
            .buckets
            .iter()
            .flat_map(BucketCoverage::all_in);
        let members = cluster.members().iter();
        Self {
            v: 1,
            verdict: cluster.health_word().1.to_lowercase(),
            cluster: hex(&cluster.status.cluster),
            forming: cluster.forming.map(|forming| forming.to_string()),
            node: id(cluster.status.node),
            layout: cluster.status.layout.clone(),
            ring_change: under_way(cluster),
            format: cluster.format(),
            access_enforced: cluster.enforces_access(),
            partitions: cluster.health.partitions.into(),
            buckets: buckets.collect(),
            regions: cluster.regions().iter().map(Region::of).collect(),
            members: members.map(|member| Member::of(member, cluster)).collect(),
            foreign_nodes: cluster.foreign.values().map(ForeignNode::of).collect(),
        }
    }
}

impl Member {
    fn of(member: &MemberStatus, cluster: &ClusterReport) -> Self {
        Self {
            node: id(member.node),
            name: member.name.clone(),
            zone: member.zone.clone(),
            region: region_of(member),
            address: member.address.clone(),
            state: state_name(member.view.state),
            state_for_ms: member.view.for_ms,
            phi: member.view.phi_hundredths.map(phi),
            suspected_by: Observer::all_in(&member.view),
            quarantined: member.view.is_quarantined,
            reachable: member.reachable,
            note: member.note.clone(),
            ready: cluster.reports.get(&member.node).map(|report| report.ready),
            reasons: cluster
                .reasons(member.node)
                .iter()
                .map(Reason::of)
                .collect(),
            rtt_us: member.rtt_us,
            clock_ahead_ms: member.clock_ahead_ms,
            vnodes: member.vnodes,
            catching_up: member.catching_up,
            vnodes_quarantined: member.vnodes_quarantined,
            refill: refill_of(cluster, member.node),
            index_builds: index_builds_of(cluster, member.node).map(IndexBuildStatus::all_in),
            rows: member.rows,
            disk_bytes: member.disk_bytes,
            reads: member.reads,
            writes: member.writes,
            missing_here: member.missing_here,
            missing_there: member.missing_there,
            overdue: overdue(&cluster.reports, member.node),
            hints: hint_count(member),
            hints_damaged: member.hints_damaged,
        }
    }
}

impl From<health::Coverage> for Coverage {
    fn from(coverage: health::Coverage) -> Self {
        Self {
            all: coverage.all,
            complete: coverage.complete,
            below_n: coverage.below_n,
            below_quorum: coverage.below_quorum,
            unavailable: coverage.unavailable,
        }
    }
}

impl BucketCoverage {
    fn all_in(health: &BucketHealth) -> impl Iterator<Item = Self> {
        health.group.names.iter().map(|name| Self {
            name: name.clone(),
            n: health.group.n.into(),
            copies: health.copies,
            partitions: health.partitions.into(),
        })
    }
}

impl Region {
    fn of(region: &RegionSummary) -> Self {
        Self {
            name: region.name.clone(),
            state: region.state_word().1,
            nodes: region.nodes,
            reachable: region.reachable,
            lag_seconds: region.lag_ms.map(|ms| ms / 1_000),
        }
    }
}

impl ForeignNode {
    fn of(foreign: &wire::ForeignNode) -> Self {
        Self {
            node: id(foreign.node),
            name: foreign.name.clone(),
            forming: foreign.forming.to_string(),
        }
    }
}

impl Reason {
    fn of(reason: &wire::Reason) -> Self {
        Self {
            code: reason.code.clone(),
            what: reason.what.clone(),
            next: reason.next.clone(),
            refuses_writes: reason.refuses_writes,
        }
    }
}

impl Observer {
    /// Returns the nodes that suspect a member.
    pub fn all_in(view: &MemberView) -> Vec<Self> {
        let observers = view.suspected_by.iter().map(|observer| Self {
            node: id(observer.node),
            name: observer.name.clone(),
            phi: phi(observer.phi_hundredths),
            age_ms: observer.age_ms,
        });
        observers.collect()
    }
}

fn id(node: u64) -> String {
    format!("{node:016x}")
}

fn phi(hundredths: u32) -> f64 {
    f64::from(hundredths) / 100.0
}
