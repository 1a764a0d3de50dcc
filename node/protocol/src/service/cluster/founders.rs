//! Decides whether the nodes behind a list of seeds may form a cluster by themselves.
//!
//! A second cluster would take writes that the first one never sees. So every seed has to answer
//! that it is empty, and that it has found exactly the same nodes. Of those, only the one with the
//! lowest id sends the plan.
//!
//! One risk remains after a cluster has grown: if all original nodes lose their disks while the
//! newer nodes are unreachable, they form a second cluster. The manual therefore has operators set
//! `cluster.expect` to 0 when they add a node.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use super::plan::InitMember;
use ring::{MemberName, NodeId, Region};

/// The cluster that a node is configured to form.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shape {
    /// The number of nodes. 0 if it waits for `starling init`.
    pub nodes: u8,
    /// The default number of replicas.
    pub n: u8,
    /// The number of partitions, as a power of two.
    pub partition_bits: u8,
    /// Whether the access rules are enforced from the start.
    pub enforces_access: bool,
}

/// What a node tells another that wants to form a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Introduction {
    /// The node as a member.
    pub member: InitMember,
    /// It belongs to no cluster, and has no data.
    pub is_empty: bool,
    /// The cluster that it wants.
    pub shape: Shape,
    /// The nodes that it has last found behind its own seeds, if all of them answered.
    pub found: BTreeSet<NodeId>,
}

/// Why no cluster is formed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Obstacle {
    /// This node has a cluster or data.
    NotEmpty(MemberName),
    /// Another number of nodes than expected has answered.
    Count {
        /// How many have answered.
        found: usize,
        /// How many are expected.
        expected: u8,
    },
    /// The seeds do not lead to the node that has asked them.
    NotASeed,
    /// Two nodes have this name.
    SameName(MemberName),
    /// This node wants another cluster.
    OtherShape(MemberName),
    /// This node has not found the same nodes.
    OtherSeeds(MemberName),
    /// This node's region would hold fewer copies than another one. Its name may be mistyped.
    SmallRegion(MemberName, Region),
}

/// Returns the first members in the order of their ids, given the answers of all seeds of `here`.
///
/// # Errors
/// If they must not form a cluster.
pub fn founders(
    here: NodeId,
    answers: &BTreeMap<NodeId, Introduction>,
) -> Result<Vec<InitMember>, Obstacle> {
    let first = |is_wrong: &mut dyn FnMut(&Introduction) -> bool,
                 obstacle: fn(MemberName) -> Obstacle| {
        let wrong = answers.values().find(|answer| is_wrong(answer));
        wrong.map_or(Ok(()), |answer| Err(obstacle(answer.member.name.clone())))
    };
    first(&mut |answer| !answer.is_empty, Obstacle::NotEmpty)?;
    let shape = answers.get(&here).ok_or(Obstacle::NotASeed)?.shape;
    let found = answers.len();
    let expected = shape.nodes;
    if found != usize::from(expected) {
        return Err(Obstacle::Count { found, expected });
    }
    let mut names = BTreeSet::new();
    first(
        &mut |answer| !names.insert(answer.member.name.to_string()),
        Obstacle::SameName,
    )?;
    first(&mut |answer| answer.shape != shape, Obstacle::OtherShape)?;
    first(
        &mut |answer| !answer.found.iter().eq(answers.keys()),
        Obstacle::OtherSeeds,
    )?;
    let members: Vec<InitMember> = answers
        .values()
        .map(|answer| answer.member.clone())
        .collect();
    check_regions(&members, shape.n)?;
    Ok(members)
}

/// A node never changes its region, so a typing error would be expensive.
fn check_regions(members: &[InitMember], n: u8) -> Result<(), Obstacle> {
    let copies = |member: &InitMember| {
        let neighbours = members
            .iter()
            .filter(|other| other.zone.region() == member.zone.region());
        neighbours.count().min(n.into())
    };
    let most = members.iter().map(copies).max();
    let smallest = members.iter().min_by_key(|member| copies(member));
    let small = smallest.filter(|member| Some(copies(member)) < most);
    small.map_or(Ok(()), |member| {
        Err(Obstacle::SmallRegion(
            member.name.clone(),
            member.zone.region().clone(),
        ))
    })
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotEmpty(name) => write!(
                f,
                "{name} has a cluster or data already; this node joins that cluster, and a new \
                 node then needs `starling ring join`"
            ),
            Self::Count { found: 1, expected } => write!(
                f,
                "the seeds lead to 1 node, and cluster.expect is {expected}"
            ),
            Self::Count { found, expected } => write!(
                f,
                "the seeds lead to {found} nodes, and cluster.expect is {expected}"
            ),
            Self::NotASeed => f.write_str("node.seeds must lead to this node too"),
            Self::SameName(name) => write!(f, "two nodes are called {name}; set node.name"),
            Self::OtherShape(name) => write!(
                f,
                "{name} has other settings in [cluster]; make that section the same on all nodes"
            ),
            Self::OtherSeeds(name) => write!(
                f,
                "{name} has not found the same nodes yet; if this lasts, compare node.seeds"
            ),
            Self::SmallRegion(name, region) => write!(
                f,
                "region {region} of {name} has too few nodes for all copies; check node.region, \
                 or form the cluster without it and let it join afterwards"
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{
        BTreeMap, InitMember, Introduction, MemberName, NodeId, Obstacle, Shape, founders,
    };
    use ring::{Region, Zone};

    fn name(node: u64) -> MemberName {
        MemberName::new(format!("n{node}")).unwrap()
    }

    fn mistyped() -> Region {
        Region::new("wset").unwrap()
    }

    fn answers(nodes: &[u64]) -> BTreeMap<NodeId, Introduction> {
        let answer = |&node: &u64| Introduction {
            member: InitMember {
                node: NodeId(node),
                name: name(node),
                addresses: Vec::new(),
                zone: Zone::default(),
                weight: 100,
            },
            is_empty: true,
            shape: Shape {
                nodes: 3,
                n: 3,
                partition_bits: 8,
                enforces_access: false,
            },
            found: nodes.iter().copied().map(NodeId).collect(),
        };
        nodes
            .iter()
            .map(answer)
            .map(|answer| (answer.member.node, answer))
            .collect()
    }

    #[test]
    fn exactly_the_expected_nodes_form_a_cluster() {
        let judge = |nodes| founders(NodeId(2), &answers(nodes));
        assert_eq!(judge(&[3, 1, 2]).unwrap()[0].node, NodeId(1));
        assert_eq!(
            judge(&[1, 2]),
            Err(Obstacle::Count {
                found: 2,
                expected: 3
            })
        );
        assert_eq!(
            judge(&[1, 2, 3, 4]),
            Err(Obstacle::Count {
                found: 4,
                expected: 3
            })
        );
        assert_eq!(judge(&[1, 3, 4]), Err(Obstacle::NotASeed));
    }

    #[test]
    fn one_node_that_differs_prevents_it() {
        let judge = |change: fn(&mut Introduction)| {
            let mut answers = answers(&[1, 2, 3]);
            change(answers.get_mut(&NodeId(3)).unwrap());
            founders(NodeId(1), &answers).unwrap_err()
        };
        assert_eq!(
            judge(|answer| answer.member.zone = Zone::default().in_region(mistyped())),
            Obstacle::SmallRegion(name(3), mistyped())
        );
        assert_eq!(
            judge(|answer| answer.is_empty = false),
            Obstacle::NotEmpty(name(3))
        );
        assert_eq!(
            judge(|answer| answer.member.name = name(1)),
            Obstacle::SameName(name(1))
        );
        assert_eq!(
            judge(|answer| answer.shape.enforces_access = true),
            Obstacle::OtherShape(name(3))
        );
        // Otherwise 1 would form a cluster with 2 and 3, while 3 forms one with 4 and 5.
        assert_eq!(
            judge(|answer| answer.found = [3, 4, 5].map(NodeId).into()),
            Obstacle::OtherSeeds(name(3))
        );
    }
}
