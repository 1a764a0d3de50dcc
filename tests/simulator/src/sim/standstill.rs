//! The faults stop changing, and are not healed. When the nodes have had time to notice them,
//! probes find out which requests succeed. That is compared with what the manual promises, and with
//! what `status` says.

use std::collections::{BTreeMap, BTreeSet};

use super::features::Feature;
use super::ledger::Crash;
use super::probes::{NEW_BUCKET, Probe, Wish};
use super::queue::SECOND;
use super::regions::{region_of, zone_of};
use super::simulation::{RunPhase, Simulation};
use crate::invariants::{Observation, Violation};
use protocol::control::Subject;
use protocol::health::{Assessment, BucketGroup, MemberReport, MemberReports, PartitionState};
use protocol::quorum::majority;
use ring::{LayoutId, ReplicaCount, RingState, VnodeId};
use wire::Response;

/// Whether `status` says that requests succeed: by vnode, and by whether they are for strong keys.
type Verdicts = BTreeMap<(VnodeId, bool), bool>;

impl Simulation {
    pub(crate) fn stand_still(&mut self) -> Result<(), Violation> {
        self.phase = RunPhase::Standstill;
        self.trace
            .note(self.queue.now(), format_args!("the faults stop changing"));
        self.nodes.iter().for_each(|node| node.engine.heal());
        (0..self.random.usize(1..=2)).for_each(|_| self.add_lasting_fault());
        for seconds in [9, 11] {
            self.notice_all_links();
            self.run_until(self.queue.now() + seconds * SECOND)?;
        }
        self.probe(self.usual_probes())?;
        self.probe_new_bucket()
    }

    fn add_lasting_fault(&mut self) {
        let node = self.random.usize(..self.nodes.len());
        let other = self.another_node(node);
        match self.random.u32(..10) {
            0..3 => self.hold_down(node),
            3..5 if self.may_lose_disk(node) => {
                self.replace_disk(node, None);
                self.hold_down(other);
            }
            5..7 => self.split_network(node),
            _ => self.cut_for_long(node),
        }
    }

    fn hold_down(&mut self, node: usize) {
        self.nodes[node].is_held_down = true;
        self.crash(node, Crash::Process);
    }

    /// Runs probes, and checks their results. A promise or a verdict is checked only if it holds
    /// both before and after the probes, because a change of the ring may still be in progress.
    fn probe(&mut self, probes: Vec<Probe>) -> Result<(), Violation> {
        let promised: Vec<bool> = probes.iter().map(|probe| self.is_promised(probe)).collect();
        let verdicts = self.verdicts();
        let layouts = self.read_layouts();
        let probes = self.run_probes(probes)?;
        for (probe, was_promised) in probes.iter().zip(promised) {
            let is_promised = was_promised && self.is_promised(probe);
            let path = "a request succeeded beside a lasting fault";
            self.coverage.add(path, probe.has_succeeded.into());
            self.ledger
                .check(&Observation::Probed { probe, is_promised });
        }
        let is_unchanged = verdicts == self.verdicts() && layouts == self.read_layouts();
        if is_unchanged && probes.iter().all(|probe| probe.bucket != NEW_BUCKET) {
            for ((vnode, is_strong), is_said) in verdicts {
                self.check_verdict(&probes, (vnode, is_strong), is_said);
            }
        }
        Ok(())
    }

    /// Returns the layout that each node reads by.
    fn read_layouts(&self) -> Vec<LayoutId> {
        let rings = self.rings.iter();
        rings.map(|known| known.ring.layout().id()).collect()
    }

    /// Creates a bucket with an n that no other bucket has, and uses the bucket at once.
    fn probe_new_bucket(&mut self) -> Result<(), Violation> {
        let node = self.random.usize(..self.nodes.len());
        let counts = self.state_of(node).map(|state| state.buckets.counts());
        let is_new = |n: &ReplicaCount| counts.as_ref().is_some_and(|counts| !counts.contains(n));
        let all = [4, 5, 2]
            .into_iter()
            .filter_map(|n| ReplicaCount::new(n).ok());
        let mut fitting = all.filter(|&n| usize::from(n) <= self.plan.nodes / self.plan.regions);
        let Some(n) = fitting.find(|n| is_new(n) && *n != ReplicaCount::DEFAULT) else {
            return Ok(());
        };
        self.probe(vec![Probe::creation(node, NEW_BUCKET, (self.plan.bits, n))])?;
        self.run_until(self.queue.now() + SECOND / 2)?;
        self.probe(self.probes_of(NEW_BUCKET, n, &[Wish::Read, Wish::Write]))
    }

    /// Returns whether the manual promises that a probe succeeds.
    fn is_promised(&self, probe: &Probe) -> bool {
        let node = probe.node;
        let vnode = probe.vnode;
        let (Some(state), false) = (self.state_of(node), self.is_removed(node)) else {
            return false;
        };
        let ring = &self.rings[node].ring;
        let record = state.buckets.of_name(probe.bucket);
        if self
            .stack(node)
            .is_none_or(|stack| !stack.control().condition().coordinates)
        {
            return false;
        }
        if probe.wish == Wish::Create {
            let voters = ring.newest().owning_nodes().map(|id| self.index_of(id));
            let voters: Vec<bool> = voters.map(|voter| self.reaches(node, voter)).collect();
            let has_majority =
                voters.iter().filter(|is_reached| **is_reached).count() >= majority(voters.len());
            let has_votes = !self.ledger.has_lost_state && !self.plan.has(Feature::RingChanges);
            return record.map_or(has_majority && has_votes, |record| record.is_decided);
        }
        let is_strong = matches!(probe.wish, Wish::Strong | Wish::Lease);
        let owners = ring.owners(vnode.n, vnode.partition);
        let is_owner = owners.is_some_and(|owners| owners.contains(self.nodes[node].id));
        let region = region_of(&self.plan, node);
        let has_quorums = ring.layouts().all(|layout| {
            let owners = layout.owners(vnode.n, vnode.partition);
            let owners = owners
                .iter()
                .flat_map(|list| list.iter())
                .map(|id| self.index_of(id));
            let owners: Vec<_> = owners
                .filter(|&owner| is_strong || region_of(&self.plan, owner) == region)
                .collect();
            let counting = owners
                .iter()
                .filter(|&&owner| self.counts_for(probe, owner));
            counting.count() >= majority(owners.len().max(vnode.n.into()))
        });
        let lags = self
            .stack(node)
            .is_some_and(|stack| stack.server.coordinator().lags());
        !lags && is_owner && self.counts_for(probe, node) && has_quorums
    }

    /// Returns whether an owner takes part in a probe.
    fn counts_for(&self, probe: &Probe, owner: usize) -> bool {
        let knows_bucket = self.generation_at(owner, probe.bucket).is_some();
        let process = self.nodes[owner].process.as_ref();
        let Some(manager) = process
            .map(|process| &process.manager)
            .filter(|_| knows_bucket)
        else {
            return false;
        };
        // The vnodes of a new n have nothing to catch up on, unless their node has lost its disk.
        // A node cannot rule that out until a decision has named its disk.
        let decisions = self.state_of(owner).map(|state| &state.decisions);
        let is_named = decisions.is_some_and(|it| it.disk_of(self.nodes[owner].id).is_some());
        let is_new =
            probe.bucket == NEW_BUCKET && is_named && !self.ledger.new_disks.contains(&owner);
        let vnode = manager.vnode(probe.vnode);
        let is_strong = matches!(probe.wish, Wish::Strong | Wish::Lease);
        self.reaches(probe.node, owner)
            && vnode.is_some_and(|vnode| is_new || !vnode.is_catching_up())
            && !(is_strong && manager.recovering_votes().any(|vnode| vnode == probe.vnode))
    }

    fn reaches(&self, node: usize, other: usize) -> bool {
        self.can_talk(node, other) && self.state_of(other).is_some() && !self.is_removed(other)
    }

    /// Returns what `status` says, if all running nodes agree on the ring.
    fn verdicts(&self) -> Verdicts {
        let nodes = (0..self.nodes.len()).filter(|&node| self.reaches(node, node));
        let rings = nodes
            .clone()
            .filter_map(|node| self.state_of(node)?.ring.as_ref());
        let rings: Vec<&RingState> = rings.collect();
        let Some(ring) = rings
            .first()
            .filter(|first| rings.iter().all(|ring| ring == *first))
        else {
            return Verdicts::new();
        };
        let reports = nodes.filter_map(|node| Some((self.nodes[node].id.0, self.status_of(node)?)));
        let reports: MemberReports = reports.collect();
        let mut verdicts = Verdicts::new();
        for is_strong in [false, true] {
            let group = BucketGroup {
                is_strong,
                ..BucketGroup::empty(self.plan.n)
            };
            let states = Assessment::of(ring, &[group], &reports).states;
            for (partition, state) in ring.newest().q_bits().partitions().zip(states) {
                let vnode = VnodeId {
                    n: self.plan.n,
                    partition,
                };
                verdicts.insert((vnode, is_strong), state >= PartitionState::BelowN);
            }
        }
        verdicts
    }

    /// Returns what a node reports to `status`.
    fn status_of(&self, node: usize) -> Option<MemberReport> {
        let server = &self.stack(node)?.server;
        let (now, measured) = (self.moment_at(node), self.measure(node)?);
        let Response::NodeStatus(status) = server.describe(now, &Subject::Node, &measured)? else {
            return None;
        };
        Some(MemberReport {
            impaired: server.report(now, &measured)?.condition.impaired,
            ..(*status).into()
        })
    }

    /// Compares a verdict with the probes: in each region that serves clients, some node must have
    /// read and some node written.
    fn check_verdict(
        &mut self,
        probes: &[Probe],
        (vnode, is_strong): (VnodeId, bool),
        is_said: bool,
    ) {
        let wishes: &[Wish] = if is_strong {
            &[Wish::Strong]
        } else {
            &[Wish::Read, Wish::Write]
        };
        // A removed node serves until it hears of its removal, but is no part of the verdict.
        let probes = probes
            .iter()
            .filter(|probe| !self.is_removed(probe.node))
            .filter(|probe| probe.vnode == vnode && wishes.contains(&probe.wish));
        let serves = |node: usize| {
            let zone = zone_of(&self.plan, self.nodes[node].id);
            let mut layouts = self.rings[node].ring.layouts();
            layouts.all(|layout| layout.serving_region(zone.region()) == zone.region())
        };
        let nodes = probes
            .clone()
            .map(|probe| probe.node)
            .filter(|&node| serves(node));
        let regions: BTreeSet<usize> = nodes.map(|node| region_of(&self.plan, node)).collect();
        let has_bucket = probes
            .clone()
            .all(|probe| self.generation_at(probe.node, probe.bucket).is_some());
        if regions.is_empty() || !has_bucket {
            return;
        }
        let succeeds = regions.into_iter().all(|region| {
            let near = probes
                .clone()
                .filter(|probe| region_of(&self.plan, probe.node) == region);
            // An owner without a majority gets through only while it happens to know the proposer,
            // and `status` does not count on that.
            let counts = |probe: &Probe| is_said || !is_strong || self.is_promised(probe);
            let has = |wish: &Wish| {
                near.clone()
                    .any(|probe| probe.wish == *wish && probe.has_succeeded && counts(probe))
            };
            wishes.iter().all(has)
        });
        self.coverage.count(match succeeds {
            true => "a verdict was compared with requests that succeed",
            false => "a verdict was compared with requests that fail",
        });
        self.ledger.check(&Observation::Judged {
            vnode,
            is_strong,
            is_said,
            succeeds,
        });
    }
}
