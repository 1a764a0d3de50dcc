//! Which partitions can be read and written. A request succeeds if some owner coordinates it and
//! reaches a quorum: a read in the layout that this owner reads by, a write in every live layout.
//!
//! A stand-in that reaches no owner at all coordinates sloppy writes too. That is not counted on,
//! because it ends as soon as its own network works again.
//!
//! The clients of each region need a quorum there, so the worst region counts. One of which no node
//! has reported is left out: it may only be cut off from here.

use std::collections::{BTreeMap, BTreeSet};

use super::buckets::{BucketGroup, Fraction};
use super::condition::{Condition, Conditions};
use super::report::{MemberReport, MemberReports};
use crate::quorum::{LiveOwners, MOST_STAND_INS, Quorum, majority};
use ring::{ClusterId, NodeId, QBits, Region, Ring, RingState, VnodeId};
use wire::Scope;

/// The number of partitions, by how many of their owners take part.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Coverage {
    /// All partitions.
    pub all: u32,
    /// All owners can be reached, accept writes and count for reads.
    pub complete: u32,
    /// Reads and writes reach their quorums, but not all owners.
    pub below_n: u32,
    /// An owner serves clients, but reads or writes do not reach their quorum.
    pub below_quorum: u32,
    /// No owner serves clients.
    pub unavailable: u32,
}

/// The state of a partition, from worst to best.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionState {
    /// No owner serves clients.
    Unavailable,
    /// Reads or writes do not reach their quorum.
    BelowQuorum,
    /// They reach their quorums, but not all owners.
    BelowN,
    /// All owners take part.
    Complete,
}

/// Who can reach which quorums.
pub(super) struct Quorums {
    bits: QBits,
    /// The ring of the nodes that read by the oldest layout. It has the owners of all layouts.
    ring: Ring,
    coordinators: BTreeMap<NodeId, Reach>,
    conditions: Conditions,
    /// The regions that have all partitions, and of which a node has reported.
    regions: BTreeSet<Region>,
}

/// The ring that a coordinator works by, and the nodes that it reaches.
struct Reach {
    ring: Ring,
    nodes: BTreeSet<NodeId>,
}

impl PartitionState {
    /// Returns the state of a partition in which `up` of `all` owners work.
    pub fn with_owners(up: usize, all: usize) -> Self {
        match up {
            0 => Self::Unavailable,
            _ if up == all => Self::Complete,
            _ if up > all / 2 => Self::BelowN,
            _ => Self::BelowQuorum,
        }
    }
}

impl Coverage {
    /// Returns the share of the partitions in which requests fail, if there are any.
    pub fn failing(&self) -> Option<Fraction> {
        Fraction::nonzero(self.unavailable + self.below_quorum, self.all)
    }
}

impl FromIterator<PartitionState> for Coverage {
    fn from_iter<I: IntoIterator<Item = PartitionState>>(states: I) -> Self {
        let mut coverage = Self::default();
        for state in states {
            coverage.all += 1;
            *match state {
                PartitionState::Unavailable => &mut coverage.unavailable,
                PartitionState::BelowQuorum => &mut coverage.below_quorum,
                PartitionState::BelowN => &mut coverage.below_n,
                PartitionState::Complete => &mut coverage.complete,
            } += 1;
        }
        coverage
    }
}

impl Quorums {
    pub(super) fn new(state: &RingState, reports: &MemberReports) -> Self {
        // The id of the cluster only places keys, and no key is placed here.
        let ring_by = |layout| state.ring(ClusterId(0), layout);
        let ring = ring_by(state.oldest().id());
        let condition = |(&node, report): (&u64, &MemberReport)| (NodeId(node), report.condition());
        let conditions: Conditions = reports.iter().map(condition).collect();
        let coordinators = reports.iter().filter_map(|(&node, report)| {
            conditions
                .get(&NodeId(node))
                .filter(|condition| condition.coordinates)?;
            let mut nodes = reachable_from(report, reports);
            nodes.retain(|node| !ring.is_removed(*node));
            let ring = ring_by(report.reads(state).id());
            Some((NodeId(node), Reach { ring, nodes }))
        });
        let reporting = reports
            .keys()
            .filter_map(|&node| ring.region_of(NodeId(node)));
        let is_serving = |region: &&Region| {
            ring.layouts()
                .all(|layout| layout.serving_region(region) == *region)
        };
        Self {
            regions: reporting.filter(is_serving).cloned().collect(),
            bits: state.newest().q_bits(),
            coordinators: coordinators.collect(),
            ring,
            conditions,
        }
    }

    /// Returns the state of each partition of some buckets.
    pub(super) fn states(&self, group: &BucketGroup, lacks_nodes: bool) -> Vec<PartitionState> {
        let best = if lacks_nodes {
            PartitionState::BelowN
        } else {
            PartitionState::Complete
        };
        let n = group.n;
        let vnodes = self
            .bits
            .partitions()
            .map(|partition| VnodeId { n, partition });
        let states = vnodes.map(|vnode| self.state(vnode, group).min(best));
        states.collect()
    }

    fn state(&self, vnode: VnodeId, group: &BucketGroup) -> PartitionState {
        let regions = self.regions.iter().filter(|_| self.ring.has_regions());
        let worst = regions
            .map(|region| self.state_in(Some(region), vnode, group))
            .min();
        worst.unwrap_or_else(|| self.state_in(None, vnode, group))
    }

    /// A client tries one owner after the other, so the best coordinator of its region counts.
    fn state_in(
        &self,
        region: Option<&Region>,
        vnode: VnodeId,
        group: &BucketGroup,
    ) -> PartitionState {
        let mut reads = PartitionState::Unavailable;
        let mut writes = PartitionState::BelowQuorum;
        for node in self.ring.all_owners(vnode.n, vnode.partition) {
            let is_inside = region.is_none() || region == self.ring.region_of(node);
            let Some(reach) = self.coordinators.get(&node).filter(|_| is_inside) else {
                continue;
            };
            let owners = if group.is_strong {
                LiveOwners::of(&reach.ring, vnode)
            } else {
                LiveOwners::in_scope(&reach.ring, vnode, node, Scope::Local)
            };
            let Some(owners) = owners.filter(|owners| owners.read().contains(node)) else {
                continue;
            };
            reads = reads.max(
                match group.is_strong && !self.condition(node).counts_for(group, vnode) {
                    true => self.forwarded_read(reach, &owners, vnode, group),
                    false => self.read(reach, &owners, vnode, group),
                },
            );
            if self.condition(node).is_writable(vnode) {
                writes = writes.max(self.write(reach, &owners, vnode, group));
            }
        }
        reads.min(writes)
    }

    /// An owner that does not vote cannot propose, however many voters it reaches. One of them must
    /// have a quorum itself.
    fn forwarded_read(
        &self,
        reach: &Reach,
        owners: &LiveOwners,
        vnode: VnodeId,
        group: &BucketGroup,
    ) -> PartitionState {
        let votes = |node: &NodeId| {
            reach.nodes.contains(node) && self.condition(*node).counts_for(group, vnode)
        };
        let proposers = owners.read().iter().filter(votes);
        // One that is drained still proposes. It is taken to reach the same nodes.
        let reaches = proposers.map(|node| self.coordinators.get(&node).unwrap_or(reach));
        let states = reaches.map(|reach| self.read(reach, owners, vnode, group));
        states.max().unwrap_or(PartitionState::BelowQuorum)
    }

    fn read(
        &self,
        reach: &Reach,
        owners: &LiveOwners,
        vnode: VnodeId,
        group: &BucketGroup,
    ) -> PartitionState {
        let counts =
            |node| reach.nodes.contains(&node) && self.condition(node).counts_for(group, vnode);
        let r = self.default_quorum(group.r, owners, vnode);
        // The read of a strong key needs the votes of every live layout.
        let quorum = if group.is_strong {
            Quorum::Write(r)
        } else {
            Quorum::Read(r)
        };
        let has_quorum = owners.count(quorum, counts) >= r;
        let is_whole = owners.read().iter().all(counts) && !lacks_owners(r, owners, vnode);
        if is_whole && (has_quorum || !group.is_strong) {
            PartitionState::Complete
        } else if has_quorum {
            PartitionState::BelowN
        } else {
            PartitionState::BelowQuorum
        }
    }

    fn write(
        &self,
        reach: &Reach,
        owners: &LiveOwners,
        vnode: VnodeId,
        group: &BucketGroup,
    ) -> PartitionState {
        let acks = |node| reach.nodes.contains(&node) && self.condition(node).is_writable(vnode);
        let w = self.default_quorum(group.w, owners, vnode);
        if owners.all().into_iter().all(acks) && !lacks_owners(w, owners, vnode) {
            return PartitionState::Complete;
        }
        let lacking = usize::from(w.saturating_sub(owners.count(Quorum::Write(w), acks)));
        let of_stand_ins = || {
            let (token, _) = vnode.partition.range(self.bits);
            let region = reach.ring.region_of(owners.read().first());
            let stand_ins = reach
                .ring
                .stand_ins_in(region, vnode.n, token, MOST_STAND_INS);
            stand_ins.into_iter().filter(|node| acks(*node)).count()
        };
        if lacking == 0 || (group.is_sloppy && of_stand_ins() >= lacking) {
            PartitionState::BelowN
        } else {
            PartitionState::BelowQuorum
        }
    }

    /// Returns a bucket's r or w. Nodes report a majority as that of the largest region.
    fn default_quorum(&self, reported: Option<u8>, owners: &LiveOwners, vnode: VnodeId) -> u8 {
        let of_largest = majority(self.ring.layout().width(vnode.n));
        let is_majority =
            |quorum: &u8| self.ring.has_regions() && usize::from(*quorum) == of_largest;
        reported
            .filter(|quorum| !is_majority(quorum))
            .unwrap_or_else(|| owners.majority())
    }

    /// A node that has not reported but that others reach is taken to be sound.
    fn condition(&self, node: NodeId) -> &Condition {
        static SOUND: Condition = Condition::SOUND;
        self.conditions.get(&node).unwrap_or(&SOUND)
    }
}

/// Returns whether a bucket's default asks for more owners than the cluster has. A majority of n
/// does not: it may be what a node reports that already reads by a wider layout.
fn lacks_owners(quorum: u8, owners: &LiveOwners, vnode: VnodeId) -> bool {
    usize::from(quorum) > owners.read().len().max(majority(vnode.n.into()))
}

/// Returns the members that a node can reach. The connection to a node that has just ended may look
/// alive for some seconds. So a member must also have reported, or send heartbeats to the node.
fn reachable_from(report: &MemberReport, reports: &MemberReports) -> BTreeSet<NodeId> {
    let members = report.status.members.iter().filter(|member| {
        let is_alive = || reports.contains_key(&member.node) || !report.suspects(member.node);
        member.node == report.status.node || (member.reachable && is_alive())
    });
    members.map(|member| NodeId(member.node)).collect()
}
