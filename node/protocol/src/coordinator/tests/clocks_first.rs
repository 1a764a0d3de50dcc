//! Reads that ask the other owners only for their clocks.

use super::monotonic::row;
use super::{HERE, Harness, OTHERS};
use crate::mutants::{Mutant, assert_catches};
use crdt::{Actor, Dot};
use ring::NodeId;

/// Begins a clocks-first read. The nodes in `ahead` have an event that the others lack.
fn begun(ahead: &[NodeId]) -> Harness {
    let mut harness = Harness::new();
    harness.is_costly = true;
    for &node in ahead {
        let dot = Dot::new(Actor { node: 1, nonce: 1 }, 1);
        harness.clocks.entry(node).or_default().insert(dot);
    }
    harness.read(0);
    harness
}

#[test]
fn a_peer_whose_clock_is_covered_is_not_asked_for_rows() {
    for ahead in [&[][..], &[HERE]] {
        let mut harness = begun(ahead);
        harness.answer(1, &OTHERS);
        assert_eq!((harness.answered, harness.open.len()), (1, 0));
    }
}

#[test]
fn a_peer_that_has_seen_more_is_asked_for_its_rows() {
    let mut harness = begun(&OTHERS);
    harness.answer(1, &OTHERS);
    assert_eq!((harness.answered, harness.open.len()), (0, 1));
    harness.answer(2, &OTHERS);
    assert_eq!(harness.answered, 1);
}

#[test]
fn a_get_does_not_show_a_version_that_only_the_coordinator_has() {
    assert_catches(Mutant::ClocksHideUnconfirmed, || {
        let mut harness = begun(&[]);
        harness.rows.insert(HERE, row(None));
        harness.answer(1, &OTHERS);
        (harness.answered, harness.open.len()) == (0, 1)
    });
}

#[test]
fn a_slow_peer_is_replaced_by_the_clock_of_another() {
    let mut harness = begun(&[]);
    harness.pass(50);
    let (spare, _) = harness.open[1];
    harness.answer(51, &[spare]);
    assert_eq!((harness.answered, harness.open.len()), (1, 1));
}

#[test]
fn slow_peers_are_not_asked_for_rows() {
    let mut harness = begun(&[]);
    (1..200).for_each(|ms| harness.pass(ms));
    assert_eq!(harness.open.len(), OTHERS.len());
    harness.answer(200, &OTHERS);
    assert_eq!((harness.answered, harness.open.len()), (1, 0));
}

#[test]
fn a_late_clock_is_not_taken_for_the_rows_of_its_peer() {
    let mut harness = begun(&OTHERS);
    harness.pass(50);
    let (spare, _) = harness.open[1];
    harness.answer(51, &[spare]);
    let for_rows = harness.open.split_off(1);
    harness.answer(52, &OTHERS);
    assert_eq!(harness.answered, 0);
    harness.open = for_rows;
    harness.answer(53, &OTHERS);
    assert_eq!(harness.answered, 1);
}
