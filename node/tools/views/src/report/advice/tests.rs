//! Tests of the advice on each kind of problem.

use super::{
    ClusterReport, MemberState, MemberStatus, Reason, SILENT, advice, hint_advice, split_advice,
};
use crate::report::poll::KnownRing;
use crate::report::tests::{cluster, cluster_with};
use crate::status::ClusterStatus;
use common::health::fixtures::{buckets, member, reports, ring_of, without};
use common::health::{MemberReports, Problem, Verdict};
use ring::FormingId;
use starling::wire::{ForeignNode, Vitals};

/// Returns the only paragraph of advice, if there is any.
fn only_advice(cluster: &ClusterReport) -> Option<String> {
    let mut advice = advice(cluster);
    assert!(advice.len() < 2, "{advice:#?}");
    advice.pop()
}

fn assert_advice(reports: MemberReports, parts: &[&str]) {
    let advice = only_advice(&cluster(reports)).expect("there is advice");
    for part in parts {
        assert!(advice.contains(part), "{part:?} is not in {advice:?}");
    }
}

#[test]
fn only_writes_that_are_missing_for_long_cause_advice() {
    let mut reports = reports(&[1, 2, 3], 3);
    for report in reports.values_mut() {
        for member in &mut report.status.members {
            member.missing_here = 3;
            member.missing_there = 40;
        }
    }
    assert_eq!(only_advice(&cluster(reports.clone())), None);
    let overdue = &mut reports.get_mut(&1).unwrap().overdue;
    overdue.insert(2, 35_000);
    assert_advice(
        reports,
        &["n2 lacks 35,000 writes", "for more than ten seconds"],
    );
}

#[test]
fn a_member_that_refuses_writes_gets_no_advice_on_its_lag() {
    let mut reports = reports(&[1, 2, 3], 3);
    let overdue = &mut reports.get_mut(&1).unwrap().overdue;
    overdue.insert(2, 35_000);
    reports.get_mut(&2).unwrap().reasons = vec![Reason {
        code: "store_failed".to_owned(),
        what: "the store failed: a file cannot be opened".to_owned(),
        next: "restart it".to_owned(),
        refuses_writes: true,
    }];
    assert_advice(
        reports,
        &["n2: the store failed: a file", "Next: restart it"],
    );
}

#[test]
fn advice_on_a_silent_member_depends_on_its_heartbeats() {
    let mut reports = reports(&[1, 2], 3);
    assert_advice(
        reports.clone(),
        &["n3 does not answer this command, but n1 receives its heartbeats"],
    );
    for report in reports.values_mut() {
        report.status.members[2].view.state = MemberState::Suspect;
    }
    assert_advice(
        reports,
        &["n3 does not answer, and its observers receive no heartbeats"],
    );
}

#[test]
fn a_member_is_down_since_it_was_last_heard_and_not_since_the_verdict() {
    let mut reports = without(&[3], 3);
    for (report, for_ms) in reports.values_mut().zip([1_000, 9_000]) {
        let view = &mut report.status.members[2].view;
        view.state = MemberState::Down;
        view.for_ms = for_ms;
    }
    assert_advice(reports.clone(), &["n3 has been down for at least 9 s"]);
    let mut cluster = cluster(reports);
    cluster.last_heard_ms.insert(3, 61_000);
    let shown = only_advice(&cluster).expect("there is advice");
    assert!(shown.contains("down for at least 61 s"), "{shown}");
}

#[test]
fn a_member_that_answers_is_not_reported_as_down() {
    let mut reports = reports(&[1, 2, 3], 3);
    for report in reports.values_mut().take(2) {
        let returned = &mut report.status.members[2];
        returned.reachable = false;
        returned.view.state = MemberState::Down;
    }
    assert_advice(
        reports,
        &["n3 answers this command, but n1 cannot reach it"],
    );
}

#[test]
fn a_member_that_does_not_answer_keeps_its_other_numbers() {
    let cluster = cluster(reports(&[1, 2], 3));
    let silent = &cluster.members()[2];
    assert!(!silent.reachable && silent.note == SILENT);
}

#[test]
fn a_node_of_another_forming_is_named_and_nobody_is_told_to_start_it() {
    let with_foreign = |mut reports: MemberReports, node| {
        let foreign = ForeignNode {
            node,
            name: format!("n{node}"),
            forming: FormingId(0xb),
        };
        reports.get_mut(&1).unwrap().vitals = Some(Vitals {
            foreign_nodes: vec![foreign],
            ..Vitals::default()
        });
        reports
    };
    assert_advice(
        with_foreign(without(&[3], 3), 3),
        &["n3 belongs to another cluster", "instance 000000000000000b"],
    );
    let beside_stranger = cluster(with_foreign(reports(&[1, 2, 3], 3), 9));
    assert_eq!(beside_stranger.health.verdict, Verdict::Degraded);
    assert_eq!(
        ClusterStatus::of(&beside_stranger).foreign_nodes[0].name,
        "n9"
    );
}

#[test]
fn two_clocks_that_contradict_each_other_are_named() {
    let mut reports = reports(&[1, 2, 3], 3);
    reports.get_mut(&1).unwrap().vitals = Some(Vitals {
        clock_dispute: Some(("n2".to_owned(), 1 - 3 * 3_600_000)),
        ..Vitals::default()
    });
    assert_advice(reports, &["the clock of n1 is 3 h behind that of n2"]);
}

#[test]
fn a_new_node_with_the_name_or_address_of_a_lost_one_is_to_replace_it() {
    let advice_on = |name: &str, address: &str| {
        let mut reports = without(&[3], 4);
        for report in reports.values_mut() {
            name.clone_into(&mut report.status.members[3].name);
            address.clone_into(&mut report.status.members[3].address);
        }
        reports.get_mut(&4).unwrap().reasons = vec![(&Problem::Guest).into()];
        advice(&cluster(reports)).join("\n")
    };
    for (name, address) in [("n3", "h3:7401"), ("n3", "h4:7401"), ("n4", "h3:7401")] {
        let shown = advice_on(name, address);
        assert!(
            shown.contains(&format!("starling ring replace n3 {name}")),
            "{shown}"
        );
        assert!(!shown.contains("ring join"), "{shown}");
    }
    assert!(advice_on("n4", "h4:7401").contains("ring join"));
}

#[test]
fn two_nodes_are_said_to_survive_a_loss_with_quorums_of_one_and_at_which_price() {
    let note_with = |quorum| {
        let mut buckets = buckets(&[3]);
        buckets[0].r = quorum;
        buckets[0].w = quorum;
        let known = KnownRing {
            ring: ring_of(2),
            buckets,
            plan: starling::wire::RingReport::default(),
        };
        let cluster = ClusterReport::new(reports(&[1, 2], 2), known).expect("a report");
        cluster.notes().pop().expect("a note")
    };
    for (quorum, fate) in [
        (Some(1), "survive the loss of either owner"),
        (
            None,
            "fail while an owner is down, unless they use -r 1 -w 1",
        ),
    ] {
        let note = note_with(quorum);
        for part in [fate, "stale", "strong keys and changes of buckets"] {
            assert!(note.contains(part), "{part:?} is not in {note:?}");
        }
    }
}

#[test]
fn hints_that_cannot_be_delivered_cause_advice() {
    assert_eq!(hint_advice("kv-2", 0), None);
    let shown = hint_advice("kv-2", 3).expect("some is damaged");
    for part in [
        "kv-2 keeps hints for 3 partitions that are damaged",
        "neither delivers nor deletes them",
        "except for writes that only stand-ins have acknowledged",
        "Next: the log of kv-2",
        "Check its disk",
    ] {
        assert!(shown.contains(part), "{part:?} is not in {shown:?}");
    }
}

#[test]
fn a_side_without_a_majority_may_be_the_one_that_is_cut_off() {
    let mut cluster = cluster(reports(&[1], 3));
    cluster.last_heard_ms.insert(2, 61_000);
    let advice_of = |viewer: &str, here: &[u64]| {
        let members: Vec<MemberStatus> = (1..=5)
            .map(|node| member(node, here.contains(&node)))
            .collect();
        split_advice(&cluster, viewer, &members.iter().collect::<Vec<_>>())
    };
    assert_eq!(advice_of("n1", &[1, 2, 3]), None);
    let shown = advice_of("n4", &[4, 5]).expect("three are unreachable");
    for part in [
        "n4 cannot reach n1, n2 (silent for at least 61 s) and n3",
        "or n4 and n5 are cut off",
        "(-w 1) or allow stand-ins (--sloppy);",
        "Next: start those nodes",
    ] {
        assert!(shown.contains(part), "{part:?} is not in {shown:?}");
    }
    let shown = advice_of("n5", &[5]).expect("four are unreachable");
    assert!(shown.contains("or n5 is cut off"), "{shown}");
    assert!(shown.contains("(-w 1); all owners"), "{shown}");
}

#[test]
fn an_outage_names_its_buckets_and_does_not_claim_that_others_serve_the_keys() {
    let mut reports = without(&[3], 3);
    for report in reports.values_mut() {
        report.status.members[2].view.state = MemberState::Down;
    }
    let shown = advice(&cluster_with(reports.clone(), &[1, 3])).join("\n");
    let outage = "% of the keys of bucket b1 (n = 1): none of their owners is serving clients";
    assert!(shown.contains(outage) && !shown.contains("b3"), "{shown}");
    assert!(!shown.contains("Other nodes serve its keys"), "{shown}");
    assert_advice(reports, &["Other nodes serve its keys"]);
}
