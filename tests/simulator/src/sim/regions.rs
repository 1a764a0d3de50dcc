//! Regions, in runs whose plan has several: long links, cuts, scopes, and regions that join or
//! leave.

use std::ops::Range;

use fastrand::Rng;

use super::attempts::Attempt;
use super::ledger::Acked;
use super::plan::{FaultKind, Plan};
use super::queue::{Instant, MS, SECOND};
use super::simulation::Simulation;
use protocol::coordinator::{OperationError, OperationResult};
use ring::{NodeId, NodeRole, Region, Roles, Zone};
use wire::{Kind, RoleChange, Scope};

/// The regions of a run. Each has the same number of nodes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Regions {
    pub(crate) count: usize,
    /// The time that a message takes from one to another, beside the usual.
    pub(crate) crossing: Instant,
    /// Whether cuts between them are the only faults.
    is_calm: bool,
}

impl Regions {
    /// Those of most runs.
    pub(crate) const ONE: Self = Self {
        count: 1,
        crossing: 0,
        is_calm: false,
    };
}

/// Returns the plan of a seed for a run with two or three regions.
pub(crate) fn plan_with_regions(seed: u64) -> Plan {
    let mut random = Rng::with_seed(seed ^ REGION_SALT);
    let mut plan = match seed % 8 {
        0 | 1 => Plan::of(seed),
        2 => Plan::with_full_stack(seed),
        3 | 4 => Plan::changing(seed),
        5 => Plan::long_lived(random.u64(..)),
        6 => Plan::with_strong_keys(random.u64(..)),
        _ => Plan::with_watchers(random.u64(..)),
    };
    let (count, size) = [(2, 3), (2, 3), (2, 4), (3, 3)][random.usize(..4)];
    let (crossing, is_calm) = (random.u64(10..=80) * MS, seed % 8 == 1);
    (plan.seed, plan.nodes) = (seed, count * size);
    plan.regions = Regions {
        count,
        crossing,
        is_calm,
    };
    if is_calm {
        // An owner refuses an increment that overtakes another one, even without a fault.
        plan.kinds = vec![Kind::Value, Kind::Set];
        (plan.loss, plan.delay, plan.slow_disk) = (0, 2 * MS, MS);
        (plan.sessions, plan.waits_for_all) = (false, false);
        plan.faults.clear();
    }
    plan.faults
        .push((FaultKind::CutRegion, random.u64(5..=15) * SECOND));
    plan
}

/// Returns the number of a node's region.
pub(crate) fn region_of(plan: &Plan, node: usize) -> usize {
    node / (plan.nodes / plan.regions.count)
}

/// Returns the zone of a node. The first region has no name, like that of an older cluster.
pub(crate) fn zone_of(plan: &Plan, node: NodeId) -> Zone {
    let index = usize::try_from(node.0 - 1).expect("there are few nodes");
    let name = ["default", "west", "south"][region_of(plan, index)];
    let zone = Zone::new("z").expect("a valid zone");
    zone.in_region(Region::new(name).expect("a valid region"))
}

/// Returns the nodes of a region.
pub(crate) fn nodes_in(plan: &Plan, region: usize) -> Range<usize> {
    let size = plan.nodes / plan.regions.count;
    region * size..(region + 1) * size
}

impl Simulation {
    /// Returns how much longer than usual a message between two nodes takes.
    pub(crate) fn crossing(&self, from: usize, to: usize) -> Instant {
        let is_far = region_of(&self.plan, from) != region_of(&self.plan, to);
        Instant::from(is_far) * self.plan.regions.crossing
    }

    /// Cuts the region of a node off from all others.
    pub(crate) fn cut_region(&mut self, node: usize) {
        self.coverage.count("a region was cut off");
        let inside = nodes_in(&self.plan, region_of(&self.plan, node));
        let duration = SECOND + self.up_to(10 * SECOND);
        for here in inside.clone() {
            for there in (0..self.nodes.len()).filter(|it| !inside.contains(it)) {
                self.cut(here, there, duration);
                self.cut(there, here, duration);
            }
        }
    }

    /// Chooses the scope of an operation.
    pub(crate) fn choose_scope(&mut self) -> Scope {
        match self.plan.regions.count > 1 && self.chance(0.3) {
            true => Scope::Each,
            false => Scope::Local,
        }
    }

    /// Returns the region in which an attempt has its quorum; `None` if it has one in each.
    pub(crate) fn region_of_attempt(&self, attempt: &Attempt) -> Option<usize> {
        let scope = self.ledger.operations[attempt.operation].scope;
        scope
            .is_local()
            .then(|| region_of(&self.plan, attempt.node))
    }

    /// Returns the changes with which the region of a node joins or leaves as a whole, if it is
    /// time for that.
    pub(crate) fn change_region(&mut self, node: usize, roles: &Roles) -> Option<Vec<RoleChange>> {
        let region = (self.plan.regions.count > 1).then(|| region_of(&self.plan, node))?;
        let nodes = nodes_in(&self.plan, region).filter(|it| self.removing != Some(*it));
        let nodes: Vec<NodeId> = nodes.map(|it| self.nodes[it].id).collect();
        let owners = nodes
            .iter()
            .filter(|id| roles.role(**id).is_some_and(NodeRole::may_own));
        let leaves: Vec<_> = owners.map(|id| RoleChange::Leave { node: id.0 }).collect();
        if leaves.is_empty() {
            self.coverage.count("a region was told to join");
            let (weight, zone) = (Some(100), None::<String>);
            let join = |id: &NodeId| RoleChange::Join {
                node: id.0,
                weight,
                zone: zone.clone(),
            };
            return Some(nodes.iter().map(join).collect());
        }
        // One region never leaves. Otherwise two operators could leave none.
        let may_leave =
            region != usize::from(self.plan.seed % 16 >= 8) && roles.regions().len() > 1;
        let leaves = Some(leaves).filter(|_| may_leave && self.chance(0.4))?;
        self.coverage.count("a region was told to leave");
        Some(leaves)
    }

    /// Checks that a write has its quorum in every region of its scope when it is acknowledged.
    /// Few reads would notice, since the other owners get it a moment later.
    pub(crate) fn check_quorums(&mut self, acked: &Acked) {
        let ledger = &self.ledger;
        let is_intact = acked.revoked == Some(ledger.revoked());
        if self.plan.regions.count == 1 || self.plan.changes_ring || !is_intact {
            return;
        }
        let is_in_scope = |region: &usize| acked.region.is_none_or(|it| it == *region);
        for region in (0..self.plan.regions.count).filter(is_in_scope) {
            for &dot in &acked.dots {
                let (holders, w) = (ledger.holders_in(dot, region), acked.w);
                if holders < usize::from(w) {
                    let what = format!("{dot} has {holders} of {w} copies in region {region}");
                    self.violation = Some(("quorums", what));
                }
            }
        }
    }

    /// Checks that another region is not the reason why an attempt has failed.
    pub(crate) fn check_failure(&mut self, attempt: &Attempt, outcome: &OperationResult) {
        let (OperationResult::Read(Err(error)) | OperationResult::Written(Err(error))) = outcome
        else {
            return;
        };
        if self.plan.regions.count == 1 {
            return;
        }
        if matches!(error, OperationError::RegionUnavailable { .. }) {
            self.coverage.count("a request lacked another region");
        }
        // New vnodes count for reads only after they have waited for the other region.
        let has_time = attempt.began > 12 * SECOND && attempt.until > attempt.began + 100 * MS;
        let is_valid = !matches!(error, OperationError::NotOwner | OperationError::Refused(_));
        let is_local = self.region_of_attempt(attempt).is_some();
        if self.plan.regions.is_calm && has_time && is_valid && is_local {
            let what = format!("a local request failed in a sound region: {error:?}");
            self.violation = Some(("availability", what));
        } else if *error == OperationError::SessionLost && !self.ledger.has_loss {
            let what = "a session is reported as lost, although no event is".to_owned();
            self.violation = Some(("sessions", what));
        }
    }
}

const REGION_SALT: u64 = 0x7265_6769_6f6e;
