//! The health of a cluster, as its clients experience it.
//!
//! The [`Assessment`] follows from what the nodes report, the live layouts and the buckets that
//! exist. Its [`Verdict`] is about requests with the default r and w:
//!
//! | verdict | promise |
//! |---|---|
//! | `Healthy` | any one node can stop, and buckets with three copies or more serve all requests |
//! | `Degraded` | no request fails now |
//! | `Unavailable` | some request fails |

mod buckets;
mod condition;
mod coverage;
#[cfg(any(test, feature = "fixtures"))]
pub mod fixtures;
mod problem;
mod report;
mod start_up;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub use buckets::{BucketGroup, Fraction};
pub use condition::{Condition, Conditions, Impairment};
use coverage::Quorums;
pub use coverage::{Coverage, PartitionState};
pub use problem::Problem;
pub use report::{MemberReport, MemberReports, codes, is_urgent, overdue, unreached_members};
use ring::{Layout, NodeId, NodeRole, ReplicaCount, RingState};
pub use start_up::{PeerAtStart, StartUp};
use wire::Reason;

/// The state of a cluster as a whole, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// All nodes answer, and none lags behind.
    Healthy,
    /// Every request succeeds, but with fewer nodes or replicas than there should be.
    Degraded,
    /// Some keys cannot be read or written with the default quorum.
    Unavailable,
}

/// The health of a cluster at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assessment {
    /// The verdict.
    pub verdict: Verdict,
    /// The partitions, each in the worst state that it has for any bucket. Without buckets, in the
    /// state that it would have for one with the default n.
    pub partitions: Coverage,
    /// The same for each partition.
    pub states: Vec<PartitionState>,
    /// The buckets.
    pub buckets: Vec<BucketHealth>,
}

/// The health of buckets that have the same owners and quorums.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketHealth {
    /// The buckets.
    pub group: BucketGroup,
    /// The states of their partitions.
    pub partitions: Coverage,
    /// How many owners each key has, in the live layout and region that give it the fewest.
    pub copies: usize,
    /// There are several regions, and requests need a quorum in their own. The worst one counts.
    pub is_regional: bool,
    /// This many nodes have left that the buckets tolerate less than they were created for.
    pub lacks_nodes: bool,
}

impl Assessment {
    /// Judges a cluster by the reports of the nodes that have answered.
    pub fn of(ring: &RingState, buckets: &[BucketGroup], reports: &MemberReports) -> Self {
        let quorums = Quorums::new(ring, reports);
        let default = [BucketGroup::empty(ring.newest().n())];
        let groups = if buckets.is_empty() {
            &default
        } else {
            buckets
        };
        let mut worst = BTreeMap::new();
        let mut assessed = Vec::new();
        for group in groups {
            let copies = ring.layouts().map(|layout| copies_in(layout, group));
            let copies = copies.min().unwrap_or_default();
            let exists = !group.names.is_empty();
            let lacks_nodes = exists && copies < wanted_copies(ring, group.n);
            let states = quorums.states(group, lacks_nodes);
            for (partition, &state) in states.iter().enumerate() {
                let known = worst.entry(partition).or_insert(state);
                *known = state.min(*known);
            }
            assessed.extend(exists.then(|| BucketHealth {
                group: group.clone(),
                partitions: states.into_iter().collect(),
                copies,
                is_regional: !group.is_strong && ring.newest().regions().count() > 1,
                lacks_nodes,
            }));
        }
        let states: Vec<_> = worst.into_values().collect();
        let partitions: Coverage = states.iter().copied().collect();
        let has_met_another_forming = reports
            .values()
            .any(|report| !report.foreign_nodes().is_empty());
        let verdict = if partitions.failing().is_some() {
            Verdict::Unavailable
        } else if partitions.below_n > 0
            || has_met_another_forming
            || has_troubled_member(ring, groups, reports)
        {
            Verdict::Degraded
        } else {
            Verdict::Healthy
        };
        Self {
            verdict,
            states,
            partitions,
            buckets: assessed,
        }
    }

    /// Judges the cluster as it will be when a node has stopped.
    pub fn without(
        node: NodeId,
        ring: &RingState,
        buckets: &[BucketGroup],
        reports: &MemberReports,
    ) -> Self {
        let mut others = reports.clone();
        others.remove(&node.0);
        for report in others.values_mut() {
            report.status.members.retain(|member| member.node != node.0);
        }
        Self::of(ring, buckets, &others)
    }
}

/// Returns the number of owners among which the requests to some buckets need a quorum.
fn copies_in(layout: &Layout, group: &BucketGroup) -> usize {
    let widths = layout
        .regions()
        .filter_map(|region| layout.width_in(region, group.n));
    if group.is_strong {
        widths.sum()
    } else {
        widths.min().unwrap_or_default()
    }
}

impl BucketHealth {
    /// Returns whether the buckets keep their quorums when any one node stops.
    pub fn tolerates_a_stop(&self) -> bool {
        self.copies >= TOLERANT
    }
}

/// Returns how many copies of a key there have to be. A cluster that was always small is whole with
/// the nodes that it has. One that has shrunk is not, while it tolerates less than n promises.
fn wanted_copies(ring: &RingState, n: ReplicaCount) -> usize {
    // A node whose first role gives it no share has never had one.
    let has_left =
        |role: &NodeRole| !role.may_own() && role.stamp.counter > 1 && !role.is_replaced();
    let regions = ring.roles().regions();
    let mut roles = ring.roles().iter();
    if roles.any(|(_, role)| has_left(role) && regions.contains(role.zone.region())) {
        usize::from(n).min(TOLERANT)
    } else {
        0
    }
}

/// Returns whether a link is broken, or something is wrong with a node that owns data or will.
/// Other nodes can come and go.
fn has_troubled_member(ring: &RingState, groups: &[BucketGroup], reports: &MemberReports) -> bool {
    let counts: Vec<ReplicaCount> = groups.iter().map(|group| group.n).collect();
    let holds_data = |node| {
        let owns = |layout: &Layout| layout.vnodes_of(node, &counts).next().is_some();
        ring.layouts().any(|layout| owns(layout))
    };
    let wanted = ring.roles().iter().filter(|(_, role)| role.may_own());
    let mut members: BTreeSet<NodeId> = wanted.map(|(node, _)| node).collect();
    members.extend(ring.participants());
    let is_troubled = |node: NodeId| {
        let Some(report) = reports.get(&node.0) else {
            return true;
        };
        // A node lacks writes while it receives vnodes, and nobody reads those yet.
        let is_receiving = report.only_receives(ring);
        let is_harmful = |reason: &Reason| {
            let is_of_new_vnodes =
                [codes::CATCHING_UP, codes::RECOVERS_VOTES].contains(&&*reason.code);
            is_urgent(reason) && !(is_receiving && is_of_new_vnodes)
        };
        let lags = !is_receiving && overdue(reports, node.0) > 0;
        (lags || report.reasons.iter().any(is_harmful)) && holds_data(node)
    };
    !unreached_members(reports).is_empty() || members.into_iter().any(is_troubled)
}

/// The fewest copies of which a majority is left when one is lost.
const TOLERANT: usize = 3;
