//! The records of buckets that are changed, emptied and dropped.

use proptest::collection::vec;
use proptest::prelude::{prop_assert, prop_assert_eq, proptest};

use crate::mutants::{self, Mutant};
use crate::service::cluster::{BucketError, BucketProperties, BucketStamp, Buckets, Creation};
use ring::{BucketId, NodeId, ReplicaCount};
use wire::{BucketChange, BucketSetting, Kind, OperationId};

fn stamp(wall_ms: u64) -> BucketStamp {
    let node = NodeId(1);
    BucketStamp { wall_ms, node }
}

fn id(sequence: u64) -> OperationId {
    let client = (7, 1);
    OperationId { client, sequence }
}

fn properties(kind: Kind, n: u8) -> BucketProperties {
    BucketProperties::new(kind, ReplicaCount::new(n).unwrap())
}

fn carts() -> Buckets {
    let mut buckets = Buckets::default();
    let created = buckets.create("carts", properties(Kind::Value, 5), stamp(1));
    created.unwrap();
    buckets
}

fn changed(mut buckets: Buckets, change: &BucketChange) -> Buckets {
    buckets.change("carts", change, stamp(2)).unwrap();
    buckets
}

fn joined(a: &Buckets, b: &Buckets) -> Buckets {
    let mut joined = a.clone();
    joined.join(b).unwrap();
    joined
}

/// Returns the buckets after some steps, of which those fail that come at the wrong time.
fn after(steps: Vec<(u8, u8)>) -> Buckets {
    let mut buckets = carts();
    for (step, n) in steps {
        let at = stamp(n.into());
        let change = match step {
            0 => BucketChange::Drop(id(n.into())),
            1 => BucketChange::Empty(id(n.into())),
            2 => BucketChange::Set(vec![BucketSetting::W(Some(n))]),
            _ => {
                buckets.create("carts", properties(Kind::Set, n), at).ok();
                continue;
            }
        };
        buckets.change("carts", &change, at).ok();
    }
    buckets
}

proptest! {
    #[test]
    fn changes_on_three_sides_join_in_any_order(sides in vec(vec((0_u8..4, 1_u8..4), 0..5), 3)) {
        let [a, b, c] = [0, 1, 2].map(|side| after(sides[side].clone()));
        let all = joined(&joined(&a, &b), &c);
        prop_assert_eq!(&all, &joined(&joined(&c, &b), &a));
        prop_assert_eq!(&all, &joined(&all, &b));
        let first = BucketId::of_name("carts").0;
        for id in (0..6).map(|generation| BucketId(first + generation)) {
            prop_assert!(all.dropped().contains(id) || !a.dropped().contains(id));
        }
        prop_assert!(all.iter().all(|record| !all.dropped().contains(record.storage_id())));
        let bytes = rmp_serde::to_vec(&all).unwrap();
        prop_assert_eq!(rmp_serde::from_slice::<Buckets>(&bytes).unwrap(), all);
    }
}

#[test]
fn a_node_that_was_away_brings_back_neither_the_bucket_nor_its_rows() {
    let is_safe = || {
        let mut dropped = joined(&changed(carts(), &BucketChange::Drop(id(1))), &carts());
        let stays_dropped = dropped.of_name("carts").is_none();
        let created = dropped.create("carts", properties(Kind::Value, 5), stamp(3));
        let rows_of = |buckets: &Buckets| buckets.of_name("carts").unwrap().storage_id();
        stays_dropped && created == Ok(Creation::Created) && rows_of(&dropped) != rows_of(&carts())
    };
    assert!(is_safe());
    for mutant in [Mutant::DroppedBucketReturns, Mutant::GenerationsShareRows] {
        mutants::activate(Some(mutant));
        let is_caught = !is_safe();
        mutants::activate(None);
        assert!(is_caught, "{mutant:?}");
    }
}

#[test]
fn a_retry_deletes_nothing_even_if_the_name_is_in_use_again() {
    let emptied = changed(carts(), &BucketChange::Empty(id(1)));
    assert_eq!(
        changed(emptied.clone(), &BucketChange::Empty(id(1))),
        emptied
    );
    let mut again = changed(emptied, &BucketChange::Drop(id(2)));
    again
        .create("carts", properties(Kind::Set, 2), stamp(3))
        .unwrap();
    assert_eq!(changed(again.clone(), &BucketChange::Drop(id(2))), again);
    let counts: Vec<u8> = again.counts().into_iter().map(u8::from).collect();
    assert_eq!(counts, [2, 5], "the vnodes of the dropped bucket stay");
}

#[test]
fn a_program_still_creates_its_bucket_after_an_operator_has_changed_the_defaults() {
    let mut buckets = changed(
        carts(),
        &BucketChange::Set(vec![BucketSetting::Sloppy(true)]),
    );
    let mut create = |n| buckets.create("carts", properties(Kind::Value, n), stamp(3));
    assert_eq!(create(5), Ok(Creation::Exists));
    assert!(matches!(create(3), Err(BucketError::Conflict { .. })));
    assert_eq!(
        carts().join(&buckets),
        Ok((true, Vec::new())),
        "nothing is displaced"
    );
}

#[test]
fn dropped_buckets_take_at_most_half_of_the_state() {
    let record = Vec::from(changed(carts(), &BucketChange::Drop(id(1)))).remove(0);
    let named = |number: usize| {
        let mut record = record.clone();
        record.name = format!("{number:0255}");
        record.id = BucketId::of_name(&record.name);
        record
    };
    let mut records: Vec<_> = (0..10_000).map(named).collect();
    records.sort_by_key(|record| record.id);
    let mut buckets = Buckets::try_from(records).unwrap();
    assert!(rmp_serde::to_vec(&buckets).unwrap().len() < crate::service::cluster::MAX_STATE / 2);
    let mut create = |name: &str| buckets.create(name, properties(Kind::Set, 3), stamp(3));
    assert_eq!(create("new"), Err(BucketError::NoRoom));
    assert_eq!(create(&named(7).name), Ok(Creation::Created));
}
