//! What a change of the ring waits for, and what to do about it.
//!
//! [`waiting`] alone decides whether a change has ended. One node's word does not suffice for that,
//! because a node that has not heard of a plan sees nothing move either.

use std::collections::BTreeSet;
use std::time::Duration;

use super::RingView;
use crate::clock::Stopwatch;
use crate::report::ClusterReport;
use crate::text::quantity;
use common::health::codes;
use ring::{NodeId, NodeRole};
use starling::Client;
use starling::wire::Reason;

/// What a change of the ring waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Waiting {
    /// Nothing moves.
    Nothing,
    /// For the operator.
    Resume,
    /// For a node that cannot be reached.
    Down(NodeId),
    /// For a node whose disk is full or damaged.
    Disk(NodeId, Reason),
    /// For a node that receives this many vnodes.
    Filling(NodeId, u32),
    /// For a node that has not heard of the plan, or not answered the newest layout.
    Node(NodeId),
    /// For the next step.
    Step,
    /// For the removal of a node that has handed over its vnodes.
    Retiring(NodeId),
}

/// Waits until nothing moves, or for `patience` at most. Returns the last report.
pub async fn wait_for_change(client: &Client, patience: Duration) -> anyhow::Result<ClusterReport> {
    let watch = Stopwatch::start();
    loop {
        let cluster = ClusterReport::collect(client).await?;
        if waiting(&RingView::of(&cluster)?)? == Waiting::Nothing || watch.elapsed() >= patience {
            return Ok(cluster);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Returns the condition that holds up the current change of the ring.
pub fn waiting(view: &RingView<'_>) -> anyhow::Result<Waiting> {
    let ring = &view.ring;
    let stage = |node: NodeId| view.node(node).map_or(0, |node| node.stage);
    let participants = ring.participants();
    let is_settled = ring.is_single() && participants.iter().all(|node| stage(*node) == DONE);
    if is_settled && !ring.wants_change() {
        return Ok(match view.report.retiring.first() {
            Some(node) => Waiting::Retiring(NodeId(*node)),
            None if view.is_behind() => Waiting::Node(NodeId(view.report.node)),
            None => Waiting::Nothing,
        });
    }
    let target = view.target(false)?;
    let needed: BTreeSet<NodeId> = participants
        .iter()
        .copied()
        .chain(target.owning_nodes())
        .collect();
    if let Some(node) = needed.iter().find(|node| !view.is_up(**node)) {
        return Ok(Waiting::Down(*node));
    }
    if is_settled && view.report.is_paused {
        return Ok(Waiting::Resume);
    }
    let slowest = participants.iter().min_by_key(|node| stage(**node));
    let mut filling = participants.iter().filter_map(|node| {
        let vnodes = view.members.get(&node.0)?.own()?.catching_up;
        (vnodes > 0).then_some(Waiting::Filling(*node, vnodes))
    });
    let slowest = slowest.filter(|node| stage(**node) < DONE);
    let slowest = slowest.map(|node| Waiting::Node(*node));
    let mut disks = participants.iter().filter_map(|node| disk(view, *node));
    let awaited = disks.next().filter(|_| !is_settled);
    let awaited = awaited.or_else(|| filling.next()).or(slowest);
    Ok(match awaited {
        Some(Waiting::Filling(..) | Waiting::Node(_)) if view.report.is_paused => Waiting::Resume,
        awaited => awaited.unwrap_or(Waiting::Step),
    })
}

/// Returns the problem of a node's disk that holds up a change. Others cannot copy from damaged
/// vnodes. A full disk matters only if the node keeps a share.
fn disk(view: &RingView<'_>, node: NodeId) -> Option<Waiting> {
    let report = view.members.get(&node.0)?;
    let stays = view.ring.roles().role(node).is_some_and(NodeRole::may_own);
    let damaged = || {
        report
            .reasons
            .iter()
            .find(|reason| reason.code == codes::DAMAGED)
    };
    let reason = report.disk_problem().filter(|_| stays).or_else(damaged)?;
    Some(Waiting::Disk(node, reason.clone()))
}

/// Says what a change of the ring waits for. `None` if nothing moves.
pub fn under_way(cluster: &ClusterReport) -> Option<String> {
    let view = RingView::of(cluster).ok()?;
    let waiting = waiting(&view).ok()?;
    (waiting != Waiting::Nothing).then(|| explain(&view, &waiting))
}

/// Says what the ring waits for, and what to do about it.
pub fn explain(view: &RingView<'_>, waiting: &Waiting) -> String {
    match waiting {
        Waiting::Nothing if view.report.is_paused => {
            "nothing is moving, and the next change will wait for `starling ring resume`".to_owned()
        }
        Waiting::Nothing => "nothing is moving: every node has its share".to_owned(),
        Waiting::Resume => "paused: run `starling ring resume` to continue".to_owned(),
        Waiting::Down(node) => {
            let name = view.name(*node);
            let argument = view.argument(*node);
            format!(
                "waiting for {name}, which cannot be reached: start it, or if it is permanently \
                 lost, run `starling ring remove {argument} --apply`"
            )
        }
        Waiting::Disk(
            node,
            Reason {
                code, what, next, ..
            },
        ) => {
            let name = view.name(*node);
            let argument = view.argument(*node);
            let other_way = if code == codes::DAMAGED {
                format!("stop it and run `starling ring remove {argument} --apply`")
            } else {
                format!("`starling ring leave {argument} --apply`")
            };
            format!("waiting for {name}: {what}. Next: {next}; otherwise {other_way}")
        }
        Waiting::Retiring(node) => format!(
            "{} has handed over its share, and will be removed once it has delivered its hints",
            view.name(*node)
        ),
        Waiting::Filling(node, vnodes) => {
            let name = view.name(*node);
            let vnodes = quantity((*vnodes).into(), "vnode");
            format!("{name} is receiving {vnodes} in this step")
        }
        Waiting::Node(node) => format!(
            "waiting for {} to catch up with the latest step",
            view.name(*node)
        ),
        Waiting::Step => "the next step begins in a moment".to_owned(),
    }
}

/// The stage of a node that has followed the newest layout to the end.
const DONE: u8 = 3;
const POLL_INTERVAL: Duration = Duration::from_millis(100);
