//! Tests of the report as a whole.

use super::poll::KnownRing;
use super::{ClusterReport, Reason};
use common::health::fixtures::{buckets, reports, ring_of};
use common::health::{MemberReports, Problem, Verdict};

/// Creates the report of a cluster of three nodes with a bucket for each n.
pub(super) fn cluster_with(reports: MemberReports, counts: &[u8]) -> ClusterReport {
    let known = KnownRing {
        ring: ring_of(3),
        buckets: buckets(counts),
        plan: starling::wire::RingReport::default(),
    };
    ClusterReport::new(reports, known).expect("a report")
}

/// Creates the report of a cluster of three nodes with one bucket.
pub(super) fn cluster(reports: MemberReports) -> ClusterReport {
    cluster_with(reports, &[3])
}

#[test]
fn only_writes_that_are_missing_for_long_are_a_problem() {
    let mut all = reports(&[1, 2, 3], 3);
    all.get_mut(&1).unwrap().status.members[1].missing_there = 9;
    let lagging = cluster(all.clone());
    assert!(lagging.health.verdict == Verdict::Healthy && !lagging.is_equal());
    all.get_mut(&3).unwrap().overdue = [(2, 1)].into();
    assert_eq!(cluster(all).health.verdict, Verdict::Degraded);
    assert!(cluster(reports(&[1, 2, 3], 3)).is_equal());
}

#[test]
fn status_waits_for_a_starting_node_only_if_nothing_else_is_wrong() {
    let mut all = reports(&[1, 2, 3], 3);
    assert!(!cluster(all.clone()).only_awaits_start_up());
    let starting = Problem::FetchesMissedWrites(vec!["n1".to_owned()]);
    all.get_mut(&2).unwrap().reasons = vec![(&starting).into()];
    assert!(cluster(all.clone()).only_awaits_start_up());
    all.get_mut(&3).unwrap().reasons = vec![(&Problem::DiskFull).into()];
    assert!(!cluster(all.clone()).only_awaits_start_up());
    all.remove(&3);
    assert!(!cluster(all).only_awaits_start_up());
}

#[test]
fn problems_of_a_member_degrade_the_cluster_and_are_in_the_json() {
    let mut all = reports(&[1, 2, 3], 3);
    all.get_mut(&2).unwrap().ready = false;
    all.get_mut(&2).unwrap().reasons = vec![Reason {
        code: "duplicate".to_owned(),
        what: "two processes".to_owned(),
        next: "stop one".to_owned(),
        refuses_writes: false,
    }];
    let cluster = cluster(all);
    assert_eq!(cluster.health.verdict, Verdict::Degraded);
    let shown = serde_json::json!(crate::status::ClusterStatus::of(&cluster));
    let member = &shown["members"][1];
    assert_eq!(member["ready"], false);
    assert_eq!(member["reasons"][0]["code"], "duplicate");
    assert_eq!(member["reasons"][0]["next"], "stop one");
    assert_eq!(shown["members"][0]["reasons"], serde_json::json!([]));
}

#[test]
fn the_screen_shows_the_view_of_the_node_that_reaches_most_others() {
    let mut all = reports(&[1, 2, 3], 3);
    all.get_mut(&1).unwrap().status.members[2].reachable = false;
    assert_eq!(cluster(all.clone()).status.node, 2);
    all.get_mut(&1).unwrap().status.members[2].reachable = true;
    assert_eq!(cluster(all).status.node, 1, "of equals, the first by name");
}

#[test]
fn the_node_whose_view_is_shown_can_lack_writes_too() {
    let mut reports = reports(&[1, 2, 3], 3);
    for (other, missing) in [(2, 102), (3, 7)] {
        let members = &mut reports.get_mut(&other).unwrap().status.members;
        let first = members.iter_mut().find(|member| member.node == 1);
        first.unwrap().missing_there = missing;
    }
    let cluster = cluster(reports);
    assert_eq!(cluster.status.node, 1);
    let lacked = [1, 2, 3].map(|node| cluster.writes_lacked_by(node));
    assert_eq!(lacked, [102, 0, 0]);
}

#[test]
fn a_change_has_not_ended_while_another_node_knows_more_of_it() {
    let answer = |node, ring: &ring::RingState, retiring: &[u64]| starling::wire::RingReport {
        node,
        ring: rmp_serde::to_vec(ring).unwrap().into(),
        staged: rmp_serde::to_vec(&Vec::<u64>::new()).unwrap().into(),
        nodes: Vec::from_iter((1..=3).map(|node| starling::wire::RingNode {
            node,
            name: format!("n{node}"),
            is_up: true,
            stage: 3,
        })),
        retiring: retiring.to_vec(),
        ..starling::wire::RingReport::default()
    };
    let before = ring_of(3);
    let mut leaving = before.roles().role(ring::NodeId(3)).unwrap().clone();
    leaving.state = ring::NodeState::Draining;
    leaving.stamp.counter += 1;
    let mut after = before.clone();
    after.set_roles(&[(ring::NodeId(3), leaving)].into_iter().collect());

    let mut cluster = cluster(reports(&[1, 2, 3], 3));
    cluster.plan = answer(1, &before, &[]);
    let behind = Some("waiting for n1 to catch up with the latest step");
    for (other, expected) in [
        (answer(2, &before, &[]), None),
        (answer(2, &after, &[]), behind),
        (answer(2, &before, &[3]), behind),
    ] {
        cluster.other_plans = vec![answer(3, &before, &[]), other];
        assert_eq!(crate::ring_view::under_way(&cluster).as_deref(), expected);
    }
}
