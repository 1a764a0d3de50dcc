//! When a node is ready, and what it says otherwise.

use std::collections::BTreeMap;

use super::{Lag, OwnState, Problem, Readiness, Room, Standing, Statistics, filling_id_space};
use ring::{NodeId, PartitionId, ReplicaCount, VnodeId};

const SERVING: OwnState = OwnState {
    initialised: true,
    duplicate: false,
    draining: false,
    awaiting_layout: false,
    standing: Standing::Member,
};

/// Returns the readiness of a node that serves with this many vnodes.
fn serving(vnodes: u64, catching_up: u64, damaged: u32) -> Readiness {
    let damaged = (0..damaged).map(|partition| VnodeId {
        n: ReplicaCount::DEFAULT,
        partition: PartitionId(partition),
    });
    let statistics = Statistics {
        vnodes,
        catching_up,
        quarantined: damaged
            .map(|id| (id, String::new()))
            .collect::<BTreeMap<_, _>>(),
        ..Statistics::default()
    };
    Readiness::of(SERVING, &statistics)
}

fn with(change: impl FnOnce(&mut Statistics)) -> Readiness {
    let mut statistics = Statistics {
        vnodes: 64,
        ..Statistics::default()
    };
    change(&mut statistics);
    Readiness::of(SERVING, &statistics)
}

#[test]
fn a_node_is_ready_when_nearly_all_vnodes_are() {
    assert!(serving(64, 0, 0).is_ready && serving(64, 0, 0).problems.is_empty());
    assert!(serving(64, 6, 0).is_ready && serving(60, 3, 1).is_ready);
    assert!(!serving(64, 7, 0).is_ready && !serving(60, 3, 4).is_ready);
    assert!(!serving(0, 0, 0).is_ready);
}

/// Otherwise `status` takes it for a starting node, and counts on its vnodes.
#[test]
fn a_node_whose_vnodes_are_all_damaged_says_only_that() {
    let readiness = serving(0, 0, 4);
    assert!(!readiness.is_ready);
    assert_eq!(readiness.problems, [Problem::Damaged(4)]);
}

#[test]
fn a_node_is_ready_with_a_nearly_full_disk_and_not_with_a_full_one() {
    let scarce = with(|statistics| statistics.room = Room::Scarce);
    assert!(scarce.is_ready && scarce.to_string().contains("nearly full"));
    assert!(!with(|statistics| statistics.room = Room::Spent).is_ready);
    assert!(!with(|_| {}).to_string().contains("disk"));
}

#[test]
fn all_problems_are_listed_most_severe_first() {
    let mut statistics = Statistics {
        vnodes: 10,
        catching_up: 1,
        room: Room::Spent,
        failure: Some("a file cannot be opened".to_owned()),
        ..Statistics::default()
    };
    let state = OwnState {
        duplicate: true,
        ..SERVING
    };
    let failed = Problem::StoreFailed("a file cannot be opened".to_owned());
    let catching_up = Problem::CatchingUp { vnodes: 1, all: 10 };
    let full = Problem::FullWhileCatchingUp {
        takes_deletes: false,
    };
    assert_eq!(
        Readiness::of(state, &statistics).problems,
        [Problem::Duplicate, failed, full, catching_up]
    );
    statistics.failure = None;
    statistics.room = Room::Ample;
    let shown = Readiness::of(SERVING, &statistics).to_string();
    assert!(
        shown.starts_with("ready: 10 vnodes, 1 of them catching up\n"),
        "{shown}"
    );
}

#[test]
fn a_full_node_promises_reads_only_after_it_has_caught_up() {
    for (room, code) in [
        (Room::Scarce, "disk_nearly_full"),
        (Room::Spent, "disk_full"),
    ] {
        for catching_up in [0, 1] {
            let statistics = Statistics {
                vnodes: 10,
                catching_up,
                room,
                ..Statistics::default()
            };
            let disk = &Readiness::of(SERVING, &statistics).problems[0];
            assert_eq!(disk.code(), code);
            assert_eq!(disk.to_string().contains("still work"), catching_up == 0);
        }
    }
}

#[test]
fn a_node_that_is_not_ready_says_why_and_what_to_do() {
    let in_state = |initialised, duplicate, draining| {
        let state = OwnState {
            initialised,
            duplicate,
            draining,
            ..SERVING
        };
        Readiness::of(state, &with_vnodes())
    };
    let standing = |standing| {
        let state = OwnState {
            standing,
            ..SERVING
        };
        Readiness::of(state, &with_vnodes())
    };
    let failed = with(|statistics| statistics.failure = Some("no space".to_owned()));
    for (readiness, why) in [
        (serving(64, 60, 0), "60 of 64 vnodes are catching up"),
        (serving(8, 0, 4), "4 vnodes are damaged"),
        (failed, "no space"),
        (in_state(false, false, false), "starling init"),
        (in_state(true, false, true), "stopping"),
        (in_state(true, true, false), "certificate"),
        (standing(Standing::Guest), "starling ring join"),
        (standing(Standing::Left), "handed over"),
        (standing(Standing::Removed), "removed permanently"),
        (
            with(|statistics| statistics.room = Room::Spent),
            "the disk is full",
        ),
    ] {
        let text = readiness.to_string();
        let says_why = text.starts_with("not ready") && text.contains(why);
        assert!(says_why && text.contains("Next: "), "{text}");
    }
}

fn with_vnodes() -> Statistics {
    Statistics {
        vnodes: 64,
        ..Statistics::default()
    }
}

#[test]
fn the_warning_about_the_space_for_ids_names_the_absent_node() {
    let lag = |missing_there| Lag {
        missing_here: 0,
        missing_there,
        overdue_there: missing_there,
    };
    let names = BTreeMap::from([(NodeId(2), "n2".to_owned()), (NodeId(3), "n3".to_owned())]);
    let warning = |id_space_percent| {
        let statistics = Statistics {
            id_space_percent,
            lags: BTreeMap::from([(NodeId(2), lag(1)), (NodeId(3), lag(900))]),
            ..Statistics::default()
        };
        filling_id_space(&statistics, &names).map(|problem| problem.to_string())
    };
    assert_eq!(warning(24), None);
    assert!(
        warning(25)
            .unwrap()
            .contains("25 % full, because n3 is away")
    );
    assert!(warning(100).unwrap().contains("from now on"));
}
