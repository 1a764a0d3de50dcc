//! What an operator's command would cost: acknowledged writes, copies, or service.
//!
//! A write is acknowledged when a majority of its owners has it. So removing nodes loses none as
//! long as every majority has a member that stays, answers and is intact. An owner that is merely
//! silent does not count: it may be lost too, or be removed on the other side of a network cut.
//!
//! That holds for each region by itself, since a write may have been acknowledged in any one alone.

use std::collections::BTreeSet;
use std::fmt;

use crate::health::{BucketGroup, Conditions, Fraction};
use crate::quorum::majority;
use ring::{Layout, NodeId, NodeRole, PreferenceList, Region, Roles, VnodeId};
use wire::AcceptedHarm;

/// The cluster, as a node has found it by asking all others.
#[expect(missing_debug_implementations, reason = "it borrows functions")]
pub struct Survey<'a> {
    /// The layout by which the node reads. Its owners hold every acknowledged write.
    pub layout: &'a Layout,
    /// The buckets.
    pub buckets: &'a [BucketGroup],
    /// The nodes that have answered, the asking node included.
    pub conditions: &'a Conditions,
    /// Returns whether a node sends heartbeats.
    pub is_up: &'a dyn Fn(NodeId) -> bool,
    /// Returns the name of a node.
    pub name_of: &'a dyn Fn(NodeId) -> String,
}

/// One way in which a command does harm.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Harm {
    /// Acknowledged writes may exist only on nodes that cannot hand them over.
    Loss {
        /// The buckets.
        buckets: BucketGroup,
        /// The keys of which no intact copy is left.
        lost: Option<Fraction>,
        /// The other keys whose latest writes may be lost.
        at_risk: Option<Fraction>,
        /// The owners of these keys that are silent, damaged or catching up.
        absent: Vec<String>,
    },
    /// So few nodes remain that the default w falls.
    FewerCopies {
        /// The buckets.
        buckets: BucketGroup,
        /// The copies of each key now.
        before: usize,
        /// The copies afterwards.
        after: usize,
    },
    /// A new region would hold fewer copies than the others. Its name may be mistyped.
    SmallRegion {
        /// The region.
        region: Region,
        /// The number of its nodes.
        nodes: usize,
    },
    /// A node that gets a share refuses writes.
    FullDisk {
        /// Its name.
        node: String,
    },
    /// So many owners are drained that some keys may move to them alone.
    DrainedOwners {
        /// The buckets.
        buckets: BucketGroup,
        /// The names of the drained nodes.
        nodes: Vec<String>,
    },
    /// No owner is left to serve clients.
    Outage {
        /// The buckets.
        buckets: BucketGroup,
        /// Their keys that are affected.
        keys: Fraction,
    },
}

/// All the harm that a command does. It is displayed with what to do about it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Harms(Vec<Harm>);

impl Survey<'_> {
    /// Returns whether a node has answered.
    pub fn answers(&self, node: NodeId) -> bool {
        self.conditions.contains_key(&node)
    }

    /// Returns the harm of joining `staged` into the `wanted` roles.
    pub fn harms_of_plan(&self, wanted: &Roles, staged: &Roles) -> Harms {
        let mut after = wanted.clone();
        after.join(staged);
        let of_buckets = self.buckets.iter().flat_map(|group| {
            let loss = self.loss(group, wanted, staged);
            loss.into_iter()
                .chain(self.fewer_copies(group, wanted, &after))
        });
        let is_new = |node| !wanted.role(node).is_some_and(NodeRole::may_own);
        let is_full = |node| {
            self.conditions
                .get(&node)
                .is_some_and(|condition| !condition.takes_writes)
        };
        let full = staged
            .iter()
            .filter(|(node, role)| role.may_own() && is_new(*node) && is_full(*node))
            .map(|(node, _)| Harm::FullDisk {
                node: (self.name_of)(node),
            });
        let may_own = |roles: &Roles, node| roles.role(node).is_some_and(NodeRole::may_own);
        let moves_data = staged
            .iter()
            .any(|(node, role)| role.may_own() || may_own(wanted, node));
        let moved = self.buckets.iter().filter(|_| moves_data);
        let drained = moved.filter_map(|group| self.drained_owners(group, &after));
        let small = self.small_regions(wanted, &after);
        Harms(of_buckets.chain(small).chain(full).chain(drained).collect())
    }

    /// Returns the harm if a node stops serving clients.
    pub fn harms_of_drain(&self, node: NodeId) -> Harms {
        let serves = |other: NodeId| {
            other != node
                && self
                    .conditions
                    .get(&other)
                    .is_some_and(|condition| condition.coordinates)
        };
        let outages = self.buckets.iter().filter_map(|group| {
            let vnodes = self.vnodes(group);
            let is_alone = |list: &PreferenceList| list.contains(node) && !list.iter().any(serves);
            let alone = vnodes.filter(|(_, groups)| groups.iter().any(is_alone));
            Some(Harm::Outage {
                keys: self.fraction(alone.count())?,
                buckets: group.clone(),
            })
        });
        Harms(outages.collect())
    }

    fn loss(&self, group: &BucketGroup, wanted: &Roles, staged: &Roles) -> Option<Harm> {
        let is_given_up = |node| staged.is_removed(node) && !self.answers(node);
        let mut lost = 0;
        let mut at_risk = 0;
        let mut absent = BTreeSet::new();
        for (vnode, groups) in self.vnodes(group) {
            let is_intact = |node: &NodeId| {
                let condition = self.conditions.get(node);
                condition.is_some_and(|condition| condition.counts_for(group, vnode))
            };
            let mut has_copy = false;
            let mut is_at_risk = false;
            for owners in groups {
                let present = owners.iter().filter(|node| !wanted.is_removed(*node));
                let (intact, others): (Vec<NodeId>, Vec<NodeId>) = present.partition(is_intact);
                // Single writes may ask for a majority although the default is higher.
                let w = majority(owners.len()).min(group.w.map_or(usize::MAX, usize::from));
                has_copy |= !intact.is_empty();
                if owners.len() - intact.len() >= w && owners.iter().any(is_given_up) {
                    is_at_risk = true;
                    absent.extend(others);
                }
            }
            *(if has_copy { &mut at_risk } else { &mut lost }) += usize::from(is_at_risk);
        }
        let mut absent: Vec<String> = absent.into_iter().map(self.name_of).collect();
        absent.sort();
        (lost + at_risk > 0).then(|| Harm::Loss {
            buckets: group.clone(),
            lost: self.fraction(lost),
            at_risk: self.fraction(at_risk),
            absent,
        })
    }

    fn fewer_copies(&self, group: &BucketGroup, wanted: &Roles, after: &Roles) -> Option<Harm> {
        after.regions().into_iter().find_map(|region| {
            let copies = |roles: &Roles| owners_in(roles, region).len().min(group.n.into());
            // Copies that a join has not made yet are not given up if it is taken back.
            let before = copies(wanted).min(self.layout.width_in(region, group.n)?);
            let after = copies(after);
            let is_lost = |quorum: u8| (after + 1..=before).contains(&quorum.into());
            let loses_default = [group.r, group.w].into_iter().flatten().any(is_lost);
            (majority(after) < majority(before) || loses_default).then(|| Harm::FewerCopies {
                buckets: group.clone(),
                before,
                after,
            })
        })
    }

    fn small_regions(&self, wanted: &Roles, after: &Roles) -> Vec<Harm> {
        let before = wanted.regions();
        let usual = self.layout.width(self.layout.n());
        let new = after
            .regions()
            .into_iter()
            .filter(|region| !before.contains(region));
        let small = new.filter_map(|region| {
            let nodes = owners_in(after, region).len();
            let region = region.clone();
            (nodes < usual).then_some(Harm::SmallRegion { region, nodes })
        });
        small.collect()
    }

    /// Counts nodes instead of making the layout: that can take seconds, and the steps on the way
    /// to it have other owners again.
    fn drained_owners(&self, group: &BucketGroup, after: &Roles) -> Option<Harm> {
        let is_drained = |node: &NodeId| {
            self.conditions
                .get(node)
                .is_some_and(|condition| condition.is_drained)
        };
        after.regions().into_iter().find_map(|region| {
            let owners = owners_in(after, region);
            let drained = owners.iter().copied().filter(is_drained);
            let mut nodes: Vec<String> = drained.map(self.name_of).collect();
            nodes.sort();
            (nodes.len() >= owners.len().min(group.n.into())).then(|| Harm::DrainedOwners {
                buckets: group.clone(),
                nodes,
            })
        })
    }

    /// Returns each vnode with the groups of owners among which quorums are counted.
    fn vnodes(&self, group: &BucketGroup) -> impl Iterator<Item = (VnodeId, Vec<PreferenceList>)> {
        let n = group.n;
        let layout = self.layout;
        layout.q_bits().partitions().map(move |partition| {
            let groups = if group.is_strong {
                Vec::from_iter(layout.owners(n, partition))
            } else {
                layout
                    .owners_by_region(n, partition)
                    .map(|(_, owners)| owners)
                    .collect()
            };
            (VnodeId { n, partition }, groups)
        })
    }

    fn fraction(&self, partitions: usize) -> Option<Fraction> {
        let all = self.layout.q_bits().partition_count();
        Fraction::nonzero(u32::try_from(partitions).unwrap_or(all), all)
    }
}

/// Returns the nodes of a region that may own partitions.
fn owners_in(roles: &Roles, region: &Region) -> Vec<NodeId> {
    let owners = roles
        .iter()
        .filter(|(_, role)| role.may_own() && role.zone.region() == region);
    owners.map(|(node, _)| node).collect()
}

impl Harm {
    /// Returns whether acknowledged writes may be lost.
    pub fn is_loss(&self) -> bool {
        matches!(self, Self::Loss { .. })
    }

    fn remedy(&self) -> &'static str {
        match self {
            Self::Loss { .. } => {
                "To keep the data, start those nodes and let them catch up; if they are \
                 permanently lost, add --accept-data-loss"
            }
            Self::FewerCopies { .. } => {
                "Let other nodes join in the same plan, or add --accept-fewer-copies"
            }
            Self::SmallRegion { .. } => {
                "Check node.region, let more nodes join in the same plan, or add \
                 --accept-fewer-copies"
            }
            Self::FullDisk { .. } => "Free space on that disk, or repair it, first",
            Self::DrainedOwners { .. } => {
                "End the drain first, with `starling node drain NODE --undo`"
            }
            Self::Outage { .. } => "Bring another owner back first, or add --accept-outage",
        }
    }
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Loss {
                buckets,
                lost,
                at_risk,
                absent,
            } => {
                let lost = lost.map(|keys| format!("lose {keys} of the keys"));
                let at_risk =
                    at_risk.map(|keys| format!("risk the latest writes to {keys} of the keys"));
                let what: Vec<String> = lost.into_iter().chain(at_risk).collect();
                write!(
                    f,
                    "It would {} of {buckets}, because {} cannot hand them over",
                    what.join(" and "),
                    absent.join(", ")
                )
            }
            Self::FewerCopies {
                buckets,
                before,
                after,
            } => {
                write!(
                    f,
                    "It would leave {after} of {before} copies of every key of {buckets}, "
                )?;
                let from = majority(*before);
                let to = majority(*after);
                if from == to || buckets.w.is_some_and(|w| usize::from(w) > from) {
                    f.write_str(
                        "too few for the default r or w, which `starling bucket set` lowers",
                    )
                } else {
                    write!(f, "and lower the default w from {from} to {to}")
                }
            }
            Self::SmallRegion { region, nodes } => write!(
                f,
                "It would add region {region} and copy all data there, to {nodes} {} only",
                if *nodes == 1 { "node" } else { "nodes" }
            ),
            Self::FullDisk { node } => {
                write!(f, "It would give data to {node}, whose disk refuses writes")
            }
            Self::DrainedOwners { buckets, nodes } => write!(
                f,
                "It could leave keys of {buckets} with no owner that serves clients, because of \
                 the drain of {}",
                nodes.join(", ")
            ),
            Self::Outage { buckets, keys } => {
                write!(f, "No other owner serves {keys} of the keys of {buckets}")
            }
        }
    }
}

impl Harms {
    /// Returns each harm.
    pub fn iter(&self) -> impl Iterator<Item = &Harm> {
        self.0.iter()
    }

    /// Returns whether the command is harmless.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the harms that an operator has not accepted, if there are any.
    pub fn beyond(mut self, accepted: AcceptedHarm) -> Option<Self> {
        self.0.retain(|harm| match harm {
            Harm::Loss { .. } => !accepted.data_loss,
            Harm::FewerCopies { .. } | Harm::SmallRegion { .. } => !accepted.fewer_copies,
            Harm::FullDisk { .. } | Harm::DrainedOwners { .. } | Harm::Outage { .. } => true,
        });
        (!self.is_empty()).then_some(self)
    }
}

impl fmt::Display for Harms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut sentences: Vec<String> = self.iter().map(Harm::to_string).collect();
        for remedy in self.iter().map(Harm::remedy) {
            if !sentences.iter().any(|known| known == remedy) {
                sentences.push(remedy.to_owned());
            }
        }
        f.write_str(&sentences.join(". "))
    }
}
