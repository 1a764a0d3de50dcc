//! A report on the whole cluster, for `starling status` and the other commands of operators.
//!
//! Every node is asked about itself and about its view of the others (`poll`). All answers together
//! decide the [health](common::health) of the cluster. The screen shows the view of the
//! node that reaches most of the others, with each member's own numbers, and advice on
//! every problem (`advice`).

mod advice;
mod members;
mod missing_data;
mod poll;
mod regions;
mod settings;
#[cfg(test)]
mod tests;
mod words;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context;
use futures_util::future::join_all;

use common::health::{
    Assessment, BucketGroup, MemberReport, MemberReports, Verdict, codes, is_urgent,
};
pub use members::full_zone;
pub(crate) use members::region_of;
pub use members::{phi, phi_text, state_name};
pub use poll::decode;
use poll::{
    KnownRing, ask_all, ask_for_other_rings, ask_for_ring, ask_for_silence, best_connected,
};
pub use regions::{RegionState, RegionSummary};
use ring::{FormingId, MemberState, NodeId, RingState};
use starling::wire::{ForeignNode, MemberStatus, Reason, RingReport};
use starling::{Client, Status};
pub use words::hint_count;

/// What is known about the cluster.
#[derive(Debug)]
pub struct ClusterReport {
    /// The view of the node that reaches most of the others. Members that answered are shown with
    /// their own numbers.
    pub status: Status,
    /// The answers of all nodes.
    pub reports: MemberReports,
    /// The live layouts, and the roles.
    pub ring: RingState,
    /// The buckets, grouped by their quorums.
    pub buckets: Vec<BucketGroup>,
    /// The plan for the ring.
    pub plan: RingReport,
    /// The same from each other node that has answered.
    pub(crate) other_plans: Vec<RingReport>,
    /// The verdict on the nodes, and the state of each partition.
    pub health: Assessment,
    /// The buckets with an unfinished restore, as the nodes saw them a moment ago.
    pub restoring: BTreeSet<String>,
    /// Whether data may be missing, which makes the [verdict](Self::verdict) degraded at best.
    pub may_lack_data: bool,
    /// Which creation of the cluster this is.
    pub(crate) forming: Option<FormingId>,
    /// The nodes of other formings that members have met or that seeds lead to, by their ids.
    pub(crate) foreign: BTreeMap<u64, ForeignNode>,
    /// How many milliseconds ago their observers last heard the members that did not answer.
    last_heard_ms: BTreeMap<u64, u64>,
}

impl ClusterReport {
    /// Asks all nodes.
    pub async fn collect(client: &Client) -> anyhow::Result<Self> {
        let mut reports = ask_all(client).await?;
        // A removed node receives no gossip, so its view of the others is stale.
        reports.retain(|_, report| !report.has(&[codes::REMOVED]));
        let ring = ask_for_ring(client, &reports).await?;
        let report =
            Self::new(reports, ring).context("only nodes that were removed have answered")?;
        let silences = report.members().iter().map(|member| async {
            let silence = ask_for_silence(client, &report.reports, member).await;
            Some((member.node, silence?))
        });
        let silences = join_all(Vec::from_iter(silences)).await;
        Ok(Self {
            forming: client.topology().forming(),
            other_plans: ask_for_other_rings(client, &report.reports, report.plan.node).await,
            last_heard_ms: silences.into_iter().flatten().collect(),
            ..report
        })
    }

    /// Adds nodes of other formings that the seeds lead to. Some clients may be using them.
    pub fn add_foreign_seeds(&mut self, seeds: Vec<ForeignNode>) {
        for foreign in seeds {
            self.health.verdict = self.health.verdict.max(Verdict::Degraded);
            self.foreign.insert(foreign.node, foreign);
        }
    }

    fn new(reports: MemberReports, known: KnownRing) -> Option<Self> {
        let mut status = best_connected(&reports).first()?.status.clone();
        for member in &mut status.members {
            match reports.get(&member.node).and_then(MemberReport::own) {
                Some(own) => use_own_numbers(member, own),
                None if member.reachable => {
                    member.reachable = false;
                    SILENT.clone_into(&mut member.note);
                }
                None => {}
            }
        }
        let foreign = reports.values().flat_map(MemberReport::foreign_nodes);
        // A node that has answered has joined this forming since it was met.
        let foreign = foreign.filter(|foreign| !reports.contains_key(&foreign.node));
        let mut report = Self {
            restoring: missing_data::restoring_buckets(&reports),
            may_lack_data: false,
            forming: None,
            last_heard_ms: BTreeMap::new(),
            foreign: foreign
                .map(|foreign| (foreign.node, foreign.clone()))
                .collect(),
            status,
            health: Assessment::of(&known.ring, &known.buckets, &reports),
            reports,
            ring: known.ring,
            buckets: known.buckets,
            plan: known.plan,
            other_plans: Vec::new(),
        };
        report.may_lack_data = report.reports_missing_data();
        Some(report)
    }

    /// Returns the members. The first one is the node whose view this is.
    pub fn members(&self) -> &[MemberStatus] {
        &self.status.members
    }

    /// Returns whether a node owns partitions in some live layout.
    pub fn owns_data(&self, node: NodeId) -> bool {
        let mut owners = self.ring.layouts().flat_map(|layout| layout.owning_nodes());
        owners.any(|owner| owner == node)
    }

    /// Returns how many writes a member lacks, by the report of the other node that is furthest
    /// ahead. A node that has just returned does not know yet what it has missed.
    pub fn writes_lacked_by(&self, node: u64) -> u64 {
        let others = self.reports.iter().filter(|&(&other, _)| other != node);
        let views = others.filter_map(|(_, report)| report.member(node));
        views.map(|seen| seen.missing_there).max().unwrap_or(0)
    }

    /// Returns the milliseconds for which a member has been silent, if that is known. This is a
    /// lower bound, because a node forgets it when it restarts.
    pub(crate) fn silent_ms(&self, node: u64) -> Option<u64> {
        let views = self.reports.values().filter_map(|it| it.member(node));
        // Until a member is declared down, its time is that of an earlier state.
        let down = views.filter(|seen| seen.view.state == MemberState::Down);
        let down_ms = down.map(|seen| seen.view.for_ms).max();
        down_ms.max(self.last_heard_ms.get(&node).copied())
    }

    /// Returns whether a new node has taken a member's place, so that nobody should start it.
    pub(crate) fn is_replaced(&self, node: u64) -> bool {
        let role = self.ring.roles().role(NodeId(node));
        role.is_some_and(|role| role.is_replaced())
    }

    /// Whether all nodes answer, and no replica lacks a write that another has.
    pub fn is_equal(&self) -> bool {
        let mut members = self
            .reports
            .values()
            .flat_map(|report| &report.status.members);
        let is_equal = members.all(|member| member.missing_here + member.missing_there == 0);
        self.health.verdict == Verdict::Healthy && is_equal
    }

    /// Returns the buckets to which requests would fail if a node stopped now.
    pub fn failing_without(&self, node: NodeId) -> Vec<BucketGroup> {
        let health = Assessment::without(node, &self.ring, &self.buckets, &self.reports);
        let buckets = health.buckets.into_iter();
        let failing = buckets.filter(|buckets| buckets.partitions.failing().is_some());
        failing.map(|buckets| buckets.group).collect()
    }

    /// Returns whether an outage may only be apparent. A step of the ring can end, and its vnodes
    /// come into use, before the statistics of their nodes show that they have caught up.
    pub fn may_be_outdated(&self) -> bool {
        let is_starting =
            |report: &MemberReport| report.has(&[codes::CATCHING_UP, codes::NO_VNODES]);
        self.health.verdict == Verdict::Unavailable && self.reports.values().any(is_starting)
    }

    /// Returns whether all members answer, and their only problem is that some have just started.
    pub(crate) fn only_awaits_start_up(&self) -> bool {
        let reasons = self.reports.values().flat_map(|report| &report.reasons);
        let mut urgent = reasons.filter(|reason| is_urgent(reason)).peekable();
        urgent.peek().is_some()
            && urgent.all(|reason| reason.code == codes::STARTING)
            && self.members().iter().all(|member| member.reachable)
    }

    /// Returns the problems that a member reports about itself.
    pub fn reasons(&self, node: u64) -> &[Reason] {
        self.reports
            .get(&node)
            .map_or(&[], |report| &report.reasons)
    }
}

/// Replaces the numbers of a member by those that it reports itself. What the viewing node has
/// measured stays.
fn use_own_numbers(member: &mut MemberStatus, own: &MemberStatus) {
    let view = std::mem::take(member);
    let note = if view.reachable {
        own.note.clone()
    } else {
        view.note
    };
    *member = MemberStatus {
        reachable: view.reachable,
        note,
        rtt_us: view.rtt_us,
        missing_here: view.missing_here,
        missing_there: view.missing_there,
        address: view.address,
        view: view.view,
        ..own.clone()
    };
}

const SILENT: &str = "it does not answer this command";
