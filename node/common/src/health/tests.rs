//! Tests of the verdict.

use super::fixtures::{buckets, reports, ring_of, role, see, without};
use super::{
    Assessment, BucketGroup, Impairment, MemberReports, Verdict, codes, unreached_members,
};
use ring::{
    MemberState, NodeId, NodeRole, NodeState, PartitionId, ReplicaCount, RingState, Roles, VnodeId,
};
use wire::Reason;

/// Returns a ring in which a node has got another role, with both layouts live.
fn changing(mut ring: RingState, node: u64, state: NodeState) -> RingState {
    let mut role = NodeRole {
        state,
        ..role(node)
    };
    role.stamp.counter += 1;
    let roles: Roles = [(NodeId(node), role)].into_iter().collect();
    ring.add(ring.newest().next(&roles).unwrap());
    ring
}

fn report_problem(reports: &mut MemberReports, node: u64, code: &str) {
    reports.get_mut(&node).unwrap().reasons.push(Reason {
        code: code.to_owned(),
        what: String::new(),
        next: String::new(),
        refuses_writes: code == FULL,
    });
}

fn impair(reports: &mut MemberReports, node: u64, partition: u32, why: Impairment) {
    let n = ReplicaCount::DEFAULT;
    let partition = PartitionId(partition);
    let impaired = reports.get_mut(&node).unwrap().impaired.as_mut().unwrap();
    impaired.insert(VnodeId { n, partition }, why);
}

/// Counts the partitions of three nodes that are complete, below n, below quorum, and unavailable.
fn counts(reports: &MemberReports) -> [u32; 4] {
    let health = Assessment::of(&ring_of(3), &buckets(&[3]), reports).partitions;
    [
        health.complete,
        health.below_n,
        health.below_quorum,
        health.unavailable,
    ]
}

fn verdict(ring: &RingState, counts: &[u8], reports: &MemberReports) -> Verdict {
    Assessment::of(ring, &buckets(counts), reports).verdict
}

#[test]
fn the_cluster_is_degraded_until_a_restarted_node_has_its_missed_writes() {
    let mut all = reports(&[1, 2, 3], 3);
    report_problem(&mut all, 2, codes::STARTING);
    assert_eq!(verdict(&ring_of(3), &[3], &all), Verdict::Degraded);
}

#[test]
fn coverage_depends_on_which_members_reach_each_other() {
    assert_eq!(counts(&reports(&[1, 2, 3], 3)), [16, 0, 0, 0]);
    let mut two = reports(&[1, 2], 3);
    assert_eq!(counts(&two), [16, 0, 0, 0], "it still sends heartbeats");
    see(&mut two, &[3], true, MemberState::Suspect);
    assert_eq!(counts(&two), [0, 16, 0, 0], "its connections look alive");
    assert_eq!(counts(&without(&[3], 3)), [0, 16, 0, 0]);
    assert_eq!(counts(&without(&[2, 3], 3)), [0, 0, 16, 0]);
    assert_eq!(counts(&reports(&[], 3)), [0, 0, 0, 16]);
}

#[test]
fn a_member_that_only_one_other_cannot_reach_is_available() {
    let mut all = reports(&[1, 2, 3], 3);
    all.get_mut(&2).unwrap().status.members[0].reachable = false;
    assert_eq!(counts(&all), [16, 0, 0, 0]);
    assert_eq!(verdict(&ring_of(3), &[3], &all), Verdict::Degraded);
}

#[test]
fn a_damaged_vnode_removes_one_owner_of_one_partition() {
    let mut all = reports(&[1, 2, 3], 3);
    impair(&mut all, 1, 5, Impairment::Damaged);
    assert_eq!(counts(&all), [15, 1, 0, 0]);
    impair(&mut all, 2, 5, Impairment::CatchingUp);
    assert_eq!(counts(&all), [15, 0, 1, 0]);
}

#[test]
fn a_node_that_refuses_writes_does_not_count_for_a_majority() {
    let mut all = reports(&[1, 2, 3], 3);
    report_problem(&mut all, 1, FULL);
    assert_eq!(counts(&all), [0, 16, 0, 0]);
    report_problem(&mut all, 2, FULL);
    assert_eq!(counts(&all), [0, 0, 16, 0]);
}

#[test]
fn keys_whose_owners_are_all_drained_are_unavailable() {
    let mut all = reports(&[1, 2, 3], 3);
    report_problem(&mut all, 1, codes::STOPPING);
    report_problem(&mut all, 2, codes::AWAITING_LAYOUT);
    assert_eq!(verdict(&ring_of(3), &[3], &all), Verdict::Degraded);
    assert_eq!(verdict(&ring_of(3), &[1, 3], &all), Verdict::Unavailable);
    report_problem(&mut all, 3, codes::STOPPING);
    assert_eq!(counts(&all), [0, 0, 0, 16]);
}

#[test]
fn the_buckets_that_exist_decide() {
    let health = Assessment::of(&ring_of(3), &buckets(&[1, 3]), &without(&[3], 3));
    let failing = health
        .buckets
        .iter()
        .map(|bucket| bucket.partitions.unavailable);
    assert!(matches!(failing.collect::<Vec<_>>()[..], [5 | 6, 0]));
    assert_eq!(health.verdict, Verdict::Unavailable);
    let five = ring_of(5);
    let two_gone = without(&[4, 5], 5);
    assert_eq!(verdict(&five, &[5], &two_gone), Verdict::Degraded);
    assert_eq!(verdict(&five, &[3, 5], &two_gone), Verdict::Unavailable);
    assert_eq!(verdict(&five, &[], &two_gone), Verdict::Unavailable);
}

#[test]
fn stand_ins_count_for_the_writes_of_a_sloppy_bucket() {
    let mut all = reports(&[1, 2, 3, 4, 5], 5);
    let mut sloppy = buckets(&[3]);
    report_problem(&mut all, 1, FULL);
    report_problem(&mut all, 2, FULL);
    assert_eq!(verdict(&ring_of(5), &[3], &all), Verdict::Unavailable);
    sloppy[0].is_sloppy = true;
    let health = Assessment::of(&ring_of(5), &sloppy, &all);
    assert_eq!(health.verdict, Verdict::Degraded);
}

#[test]
fn a_joining_node_counts_for_writes_before_anybody_reads_from_it() {
    let ring = changing(ring_of(3), 4, NodeState::Normal);
    let mut all = reports(&[1, 2, 3, 4], 4);
    impair(&mut all, 4, 0, Impairment::CatchingUp);
    report_problem(&mut all, 4, codes::CATCHING_UP);
    assert_eq!(verdict(&ring, &[2, 3], &all), Verdict::Healthy);
    report_problem(&mut all, 4, FULL);
    assert_eq!(verdict(&ring, &[3], &all), Verdict::Degraded);
    assert_eq!(verdict(&ring, &[2, 3], &all), Verdict::Unavailable);
    let gone = without(&[4], 4);
    assert_eq!(verdict(&ring, &[3], &gone), Verdict::Degraded);
    let one_more = Assessment::without(NodeId(1), &ring, &buckets(&[3]), &gone);
    assert_eq!(one_more.verdict, Verdict::Unavailable);
}

#[test]
fn strong_keys_are_unavailable_while_half_of_their_new_owners_do_not_vote() {
    let ring = changing(ring_of(1), 2, NodeState::Normal);
    let mut all = reports(&[1, 2], 2);
    impair(&mut all, 2, 0, Impairment::CatchingUp);
    let mut groups = buckets(&[3]);
    assert_eq!(
        Assessment::of(&ring, &groups, &all).verdict,
        Verdict::Healthy
    );
    groups[0].is_strong = true;
    assert_eq!(
        Assessment::of(&ring, &groups, &all).verdict,
        Verdict::Unavailable
    );
}

#[test]
fn strong_keys_are_unavailable_if_only_an_owner_without_a_vote_reaches_the_voters() {
    let mut all = reports(&[1, 2, 3], 3);
    for (node, index) in [(1, 1), (2, 0)] {
        let members = &mut all.get_mut(&node).unwrap().status.members;
        members[index].reachable = false;
    }
    let mut groups = buckets(&[3]);
    groups[0].is_strong = true;
    let verdict = |all: &MemberReports| Assessment::of(&ring_of(3), &groups, all).verdict;
    assert_eq!(verdict(&all), Verdict::Degraded);
    impair(&mut all, 3, 0, Impairment::RecoversVotes);
    assert_eq!(verdict(&all), Verdict::Unavailable);
}

#[test]
fn a_cluster_that_has_shrunk_below_three_copies_is_degraded_and_a_small_one_is_not() {
    let mut ring = changing(ring_of(3), 3, NodeState::Draining);
    ring.forget_before(ring.newest().id());
    let two = reports(&[1, 2], 2);
    assert_eq!(verdict(&ring, &[3], &two), Verdict::Degraded);
    assert_eq!(verdict(&ring, &[1, 2], &two), Verdict::Healthy);
    assert_eq!(verdict(&ring_of(2), &[3], &two), Verdict::Healthy);
}

#[test]
fn a_large_group_of_buckets_is_named_by_its_first_ones() {
    let named = |count: u32| {
        let names = (1..=count).map(|number| number.to_string()).collect();
        let empty = BucketGroup::empty(ReplicaCount::DEFAULT);
        BucketGroup { names, ..empty }.to_string()
    };
    assert_eq!(named(1), "bucket 1 (n = 3)");
    assert_eq!(named(3), "buckets 1, 2 and 3 (n = 3)");
    assert_eq!(named(9), "buckets 1, 2, 3, 4, 5 and 4 more (n = 3)");
}

#[test]
fn a_broken_link_is_reported_once_for_the_end_that_fewer_nodes_reach() {
    let mut reports = reports(&[1, 2, 3, 4], 4);
    let mut cut = |one: u64, other: u64| {
        for (by, node) in [(one, other), (other, one)] {
            let members = &mut reports.get_mut(&by).unwrap().status.members;
            members
                .iter_mut()
                .find(|member| member.node == node)
                .unwrap()
                .reachable = false;
        }
    };
    cut(1, 4);
    cut(2, 4);
    assert_eq!(unreached_members(&reports), [(4, 1)].into());
    reports.remove(&4);
    assert_eq!(unreached_members(&reports), [].into(), "it does not answer");
}

const FULL: &str = "disk_full";
