//! The status of a cluster: what `starling status` prints, and what the dashboard shows.

mod document;
mod index_builds;
mod refills;

use std::slice;
use std::sync::Arc;
use std::time::Duration;

use crate::Style;
use crate::clock::Stopwatch;
use crate::report::{ClusterReport, RegionSummary, full_zone};
use crate::ring_view::{RingView, under_way};
use common::health::{Assessment, BucketGroup, BucketHealth, PartitionState, Verdict};
pub use document::{
    BucketCoverage, ClusterStatus, Coverage, ForeignNode, Member, Observer, Reason, Region,
};
pub use index_builds::{IndexBuildStatus, index_builds_of};
pub use refills::RefillStatus;
use ring::{Layout, MemberState};
use starling::Client;
use starling::wire::{MemberStatus, Vitals};

/// Asks all nodes, and also whether a seed leads to another forming.
pub async fn collect_with_seeds(client: &Client) -> anyhow::Result<ClusterReport> {
    let (cluster, foreign) = tokio::join!(collect_after_start_up(client), client.foreign_seeds());
    let mut cluster = cluster?;
    cluster.add_foreign_seeds(foreign);
    Ok(cluster)
}

/// Returns sentences about the refills and index builds that are under way.
pub fn progress_notes(cluster: &ClusterReport) -> impl Iterator<Item = String> {
    refills::refill_notes(cluster).chain(index_builds::index_build_notes(cluster))
}

/// Gives nodes that have just started a moment, so that a script can run `status` right after
/// `init`.
async fn collect_after_start_up(client: &Client) -> anyhow::Result<ClusterReport> {
    let began = Stopwatch::start();
    loop {
        let cluster = collect(client).await?;
        if !cluster.only_awaits_start_up() || began.elapsed() >= START_UP_WAIT {
            return Ok(cluster);
        }
        tokio::time::sleep(STATISTICS_AGE).await;
    }
}

async fn collect(client: &Client) -> anyhow::Result<ClusterReport> {
    let cluster = ClusterReport::collect(client).await?;
    if !cluster.may_be_outdated() {
        return Ok(cluster);
    }
    tokio::time::sleep(STATISTICS_AGE).await;
    ClusterReport::collect(client).await
}

/// What `status` says, for a program that shows it in another way.
#[derive(Debug)]
pub struct Summary {
    /// The verdict on the nodes and on the data together.
    pub verdict: Verdict,
    /// The verdict on the nodes, and the state of each partition.
    pub health: Assessment,
    /// The state of each partition for each group of buckets.
    bucket_states: Vec<(BucketGroup, Vec<PartitionState>)>,
    /// A paragraph for each problem, with what to do about it.
    pub advice: Vec<String>,
    /// What is worth knowing, and is no problem.
    pub notes: Vec<String>,
    /// The nodes and connected clients whose certificates are from an old authority.
    pub with_old_authority: Vec<String>,
    /// The nodes that still trust an old authority, separated by commas.
    pub trusting_old_authority: String,
    /// The members by their names.
    pub members: Vec<MemberSummary>,
    /// The regions, if there are several.
    pub regions: Vec<RegionSummary>,
    /// The layout whose owners have the data.
    pub layout: Arc<Layout>,
    /// The layout after the applied and the staged changes.
    pub destination: Arc<Layout>,
    /// Whether changes are staged.
    pub has_plan: bool,
    /// What a change of the ring waits for.
    pub change: Option<String>,
    /// The output of `status --json`.
    pub status: ClusterStatus,
}

/// What `status` says of one member.
#[derive(Debug)]
pub struct MemberSummary {
    /// Its numbers.
    pub status: MemberStatus,
    /// Its zone, after its region if it has one.
    pub zone: String,
    /// Its state in a word or two.
    pub state: String,
    /// How bad that is.
    pub style: Style,
    /// The highest phi that another node has for it, in hundredths.
    pub phi: Option<u32>,
    /// The most writes that another node has and it lacks. `None` if it has not answered, or if
    /// no other member has.
    pub lag: Option<u64>,
    /// For how many milliseconds it has been silent at least, if it has not answered.
    pub silent_ms: Option<u64>,
    /// Whether neither the cluster nor this client hears it, although it still belongs there.
    pub is_missing: bool,
    /// `None` if it has not answered.
    pub vitals: Option<Vitals>,
}

impl Summary {
    /// Asks all nodes.
    pub async fn collect(client: &Client) -> anyhow::Result<Self> {
        collect(client).await.map(Self::of)
    }

    /// Asks all nodes, and also whether a seed leads to another forming. That opens connections
    /// each time, so it is not for a program that asks again and again.
    pub async fn collect_with_seeds(client: &Client) -> anyhow::Result<Self> {
        collect_with_seeds(client).await.map(Self::of)
    }

    /// Returns the group of a bucket, and the state of each partition for it.
    pub fn states_of(&self, bucket: &str) -> Option<&(BucketGroup, Vec<PartitionState>)> {
        let mut groups = self.bucket_states.iter();
        groups.find(|(group, _)| group.names.iter().any(|name| name == bucket))
    }

    fn of(cluster: ClusterReport) -> Self {
        let is_present = |status: &&MemberStatus| status.view.state != MemberState::Removed;
        let is_alone = cluster.members().iter().filter(is_present).count() == 1;
        let member = |status: &MemberStatus| {
            let has_answered = cluster.reports.contains_key(&status.node);
            let is_lag_known = has_answered && (is_alone || cluster.reports.len() > 1);
            let is_unheard = matches!(status.view.state, MemberState::Suspect | MemberState::Down);
            let is_wanted =
                !cluster.is_replaced(status.node) && !cluster.foreign.contains_key(&status.node);
            let (style, state) = cluster.state_of(status);
            let others = cluster
                .reports
                .iter()
                .filter(|&(&node, _)| node != status.node);
            let views = others.filter_map(|(_, report)| report.member(status.node));
            MemberSummary {
                status: status.clone(),
                zone: full_zone(status),
                state,
                style,
                phi: views.filter_map(|seen| seen.view.phi_hundredths).max(),
                lag: is_lag_known.then(|| cluster.writes_lacked_by(status.node)),
                silent_ms: cluster.silent_ms(status.node).filter(|_| !has_answered),
                is_missing: !has_answered && is_unheard && is_wanted,
                vitals: cluster
                    .reports
                    .get(&status.node)
                    .and_then(|report| report.vitals.clone()),
            }
        };
        let mut members: Vec<_> = cluster.members().iter().map(member).collect();
        members.sort_by_cached_key(|member| (member.status.name.len(), member.status.name.clone()));
        let layout = Arc::clone(cluster.ring.oldest());
        let change = under_way(&cluster);
        let view = RingView::of(&cluster).ok();
        let destination = view.as_ref().and_then(|view| view.target(true).ok());
        let has_plan =
            destination.is_some() && view.is_some_and(|view| view.staged.iter().next().is_some());
        let states_of = |buckets: &BucketHealth| {
            let group = slice::from_ref(&buckets.group);
            let health = Assessment::of(&cluster.ring, group, &cluster.reports);
            (buckets.group.clone(), health.states)
        };
        Self {
            bucket_states: cluster.health.buckets.iter().map(states_of).collect(),
            advice: cluster.advice(),
            notes: progress_notes(&cluster).chain(cluster.notes()).collect(),
            with_old_authority: cluster.with_old_authority(),
            trusting_old_authority: cluster.trusting_old_authority(),
            regions: cluster.regions(),
            status: ClusterStatus::of(&cluster),
            has_plan,
            verdict: cluster.verdict(),
            destination: destination.map_or_else(|| Arc::clone(&layout), Arc::new),
            health: cluster.health,
            members,
            layout,
            change,
        }
    }
}

/// Longer than a node keeps its statistics while vnodes catch up.
const STATISTICS_AGE: Duration = Duration::from_millis(250);
/// A node that has missed few writes becomes ready well within this time.
const START_UP_WAIT: Duration = Duration::from_secs(5);
