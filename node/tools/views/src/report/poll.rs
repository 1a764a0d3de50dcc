//! Asks every node about itself and about its view of the others.
//!
//! A node answers from its own memory. So if an answer is late, the node is busy, down or
//! unreachable. The other nodes know which. If most of those that answer suspect it, the command
//! stops waiting for it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context, anyhow};
use futures_util::future::join_all;
use tokio::task::JoinSet;

use common::health::{BucketGroup, Impairment, MemberReport, MemberReports, codes};
use ring::{MemberState, NodeId, PartitionId, ReplicaCount, RingState, VnodeId};
use starling::wire::{MemberStatus, RingReport, RingRequest, VnodeStatus};
use starling::{Client, Error};

/// The live layouts, and the buckets whose keys they place.
pub(super) struct KnownRing {
    pub(super) ring: RingState,
    pub(super) buckets: Vec<BucketGroup>,
    pub(super) plan: RingReport,
}

/// Asks all nodes, also those that have appeared since the client got its map.
pub(super) async fn ask_all(client: &Client) -> anyhow::Result<MemberReports> {
    let reports = ask_known(client).await?;
    let map = client.topology();
    let mut members = reports.values().flat_map(|report| &report.status.members);
    let is_new =
        |member: &MemberStatus| member.reachable && map.node(NodeId(member.node)).is_none();
    if members.any(is_new) && client.refresh().await.is_ok() {
        return ask_known(client).await;
    }
    Ok(reports)
}

/// Asks for the ring: the best connected node that answers.
pub(super) async fn ask_for_ring(
    client: &Client,
    reports: &MemberReports,
) -> anyhow::Result<KnownRing> {
    let mut failed = anyhow!("only nodes that were removed have answered");
    for report in best_connected(reports) {
        let request = client.change_ring(RingRequest::Show);
        match request.on_node(NodeId(report.status.node)).await {
            Ok(plan) => {
                return Ok(KnownRing {
                    ring: decode(&plan.ring)?,
                    buckets: BucketGroup::all(plan.buckets.as_deref().unwrap_or_default()),
                    plan,
                });
            }
            Err(error) => failed = error.into(),
        }
    }
    Err(failed)
}

/// Asks the nodes other than `asked` for their rings. A plan is applied through any one node, and
/// reaches the others later.
pub(super) async fn ask_for_other_rings(
    client: &Client,
    reports: &MemberReports,
    asked: u64,
) -> Vec<RingReport> {
    let others = reports.keys().filter(|&&node| node != asked);
    let requests = others.map(|&node| {
        let request = client.change_ring(RingRequest::Show).on_node(NodeId(node));
        request.timeout(RING_TIMEOUT).into_future()
    });
    let answers = join_all(Vec::from_iter(requests)).await;
    answers.into_iter().flatten().collect()
}

/// Asks some observers of a member how many milliseconds ago they last heard it. The verdict
/// `down` may come much later, especially when several nodes have died.
pub(super) async fn ask_for_silence(
    client: &Client,
    reports: &MemberReports,
    member: &MemberStatus,
) -> Option<u64> {
    if reports.contains_key(&member.node) || member.view.state == MemberState::Removed {
        return None;
    }
    let observers = member.view.suspected_by.iter();
    let observers = observers.filter(|observer| reports.contains_key(&observer.node));
    let requests = observers.take(OBSERVERS_ASKED).map(|observer| {
        let request = client.member_info(NodeId(member.node));
        let request = request.on_node(NodeId(observer.node));
        request.timeout(TIMEOUT).into_future()
    });
    let answers = join_all(Vec::from_iter(requests)).await.into_iter();
    let edges = answers.filter_map(|answer| answer.ok()?.edge);
    edges.map(|edge| edge.heard_ms_ago).min()
}

/// Returns the reports, first that of the node that reaches most others. Ties are sorted by name.
pub(super) fn best_connected(reports: &MemberReports) -> Vec<&MemberReport> {
    let mut sorted: Vec<&MemberReport> = reports.values().collect();
    sorted.sort_by_cached_key(|report| {
        let reached = report
            .status
            .members
            .iter()
            .filter(|member| member.reachable);
        let name = report.own().map(|own| own.name.clone());
        (Reverse(reached.count()), name)
    });
    sorted
}

/// Asks the nodes in the client's map.
async fn ask_known(client: &Client) -> anyhow::Result<MemberReports> {
    let nodes = client.topology().nodes().map(|node| node.node.0).collect();
    collect_reports(nodes, |node| ask(client.clone(), node)).await
}

/// Asks some nodes, and waits for those that do not answer until most of the others suspect them.
async fn collect_reports<F, E>(
    mut silent: BTreeSet<u64>,
    ask: impl Fn(u64) -> F,
) -> anyhow::Result<MemberReports>
where
    F: Future<Output = (u64, Result<MemberReport, E>)> + Send + 'static,
    E: Into<anyhow::Error> + Send + 'static,
{
    let mut requests = JoinSet::new();
    for &node in &silent {
        requests.spawn(ask(node));
    }
    let mut awaited = silent.clone();
    let mut reports = MemberReports::new();
    let mut failed = None;
    loop {
        let are_suspected = are_suspected(&reports, &silent);
        let timeout = if are_suspected { LAST_TIMEOUT } else { TIMEOUT };
        match tokio::time::timeout(timeout, requests.join_next()).await {
            Ok(Some(answer)) => match answer.context("a request task failed")? {
                (node, Ok(report)) => {
                    awaited.remove(&node);
                    silent.remove(&node);
                    reports.insert(node, report);
                }
                (node, Err(error)) => {
                    awaited.remove(&node);
                    failed = Some(error);
                }
            },
            Ok(None) => break,
            // Only repeated requests may be left. If their node has died since it answered, each
            // outlasts the timeout, and repeating them would never end.
            Err(_) if are_suspected || awaited.is_empty() => break,
            // Ask again, because the others may have noticed something by now.
            Err(_) => reports.keys().for_each(|&node| {
                requests.spawn(ask(node));
            }),
        }
    }
    match (reports.is_empty(), failed) {
        (false, _) => Ok(reports),
        (true, Some(error)) => Err(error.into()),
        (true, None) => Err(anyhow!("the cluster has no nodes")),
    }
}

async fn ask(client: Client, node: u64) -> (u64, Result<MemberReport, Error>) {
    let answer = client.node_status().on_node(NodeId(node)).await;
    let report = answer.map(MemberReport::from);
    let Ok(mut report) = report else {
        return (node, report);
    };
    let has_problem = |own: &MemberStatus| own.catching_up > 0 || own.vnodes_quarantined > 0;
    if report.own().is_some_and(has_problem) || report.has(&[codes::RECOVERS_VOTES]) {
        let vnodes = client.vnodes().on_node(NodeId(node)).timeout(TIMEOUT).await;
        report.impaired = vnodes.ok().map(|vnodes| impaired(&vnodes));
    }
    (node, Ok(report))
}

fn impaired(vnodes: &[VnodeStatus]) -> BTreeMap<VnodeId, Impairment> {
    let impaired = vnodes.iter().filter_map(|vnode| {
        let id = VnodeId {
            n: ReplicaCount::new(vnode.n).ok()?,
            partition: PartitionId(vnode.ring_partition),
        };
        if vnode.damage.is_empty() {
            let recovering = vnode
                .recovers_votes
                .then_some((id, Impairment::RecoversVotes));
            vnode
                .catching_up
                .then_some((id, Impairment::CatchingUp))
                .or(recovering)
        } else {
            Some((id, Impairment::Damaged))
        }
    });
    impaired.collect()
}

/// Whether each silent node is suspected by most of those that answer.
fn are_suspected(reports: &MemberReports, silent: &BTreeSet<u64>) -> bool {
    let is_suspected = |&node: &u64| {
        let observers = reports.values().filter(|report| report.suspects(node));
        observers.count() * 2 > reports.len()
    };
    !silent.is_empty() && silent.iter().all(is_suspected)
}

/// Decodes a part of a node's answer about the ring.
pub fn decode<T: serde::de::DeserializeOwned>(bytes: &[u8]) -> anyhow::Result<T> {
    rmp_serde::from_slice(bytes).context(
        "the node answered with a ring that this version cannot read: use the same version as the \
         node",
    )
}

/// How long to wait before the nodes that answered are asked again.
const TIMEOUT: Duration = Duration::from_millis(500);
/// How long a suspected node has for its answer: it may have just restarted.
const LAST_TIMEOUT: Duration = Duration::from_millis(250);
/// A node that has just reported is running, but may be busy.
const RING_TIMEOUT: Duration = Duration::from_secs(2);
/// A single observer may have lost only its own link to the member.
const OBSERVERS_ASKED: usize = 3;

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use anyhow::anyhow;
    use tokio::time::{sleep, timeout};

    use super::{Impairment, TIMEOUT, VnodeStatus, are_suspected, collect_reports, impaired};
    use common::health::fixtures::reports;
    use ring::MemberState;

    #[tokio::test(start_paused = true)]
    async fn the_questions_end_although_a_node_dies_after_it_has_answered() {
        let has_answered = Cell::new(false);
        // Node 1 answers once, and does not suspect node 2, which never answers.
        let ask = |node| {
            let answers = node == 1 && !has_answered.replace(true);
            async move {
                if answers {
                    return (node, Ok(reports(&[1], 2).remove(&1).unwrap()));
                }
                sleep(TIMEOUT * 21 / 2).await;
                (node, Err(anyhow!("no answer")))
            }
        };
        let collected = timeout(TIMEOUT * 1000, collect_reports([1, 2].into(), ask)).await;
        let reports = collected.expect("an end").unwrap();
        assert_eq!(reports.into_keys().collect::<Vec<_>>(), [1]);
    }

    #[test]
    fn a_silent_node_is_given_up_if_most_of_the_others_suspect_it() {
        let mut reports_of_three = reports(&[1, 2, 3], 5);
        let silent = [4, 5].into();
        assert!(
            !are_suspected(&reports_of_three, &silent),
            "they send heartbeats, so they are busy"
        );
        let mut suspect = |by: u64, node: usize| {
            let members = &mut reports_of_three.get_mut(&by).unwrap().status.members;
            members[node - 1].view.state = MemberState::Suspect;
        };
        suspect(1, 4);
        suspect(2, 4);
        suspect(2, 5);
        assert!(!are_suspected(&reports_of_three, &silent));
        reports_of_three.get_mut(&3).unwrap().status.members[4].reachable = false;
        assert!(are_suspected(&reports_of_three, &silent));
        assert!(!are_suspected(&reports_of_three, &[].into()));
        assert!(!are_suspected(&reports(&[], 5), &silent));
    }

    #[test]
    fn damaged_and_lagging_vnodes_of_every_n_are_impaired() {
        let vnode = |ring_partition, n, catching_up, damage: &str| VnodeStatus {
            ring_partition,
            n,
            catching_up,
            damage: damage.to_owned(),
            ..VnodeStatus::default()
        };
        let vnodes = [
            vnode(0, 3, false, ""),
            vnode(1, 3, true, ""),
            vnode(2, 3, false, "a row"),
            vnode(3, 5, true, ""),
        ];
        let found = impaired(&vnodes).into_iter();
        let found = found.map(|(id, why)| (id.partition.0, u8::from(id.n), why));
        let expected = [
            (1, 3, Impairment::CatchingUp),
            (2, 3, Impairment::Damaged),
            (3, 5, Impairment::CatchingUp),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
    }
}
