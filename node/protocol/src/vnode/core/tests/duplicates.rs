//! An operation of several rows that two coordinators applied counts once, as soon as an owner has
//! both. No owner gets a cancellation without the increment that counts.

use crate::base::command::QuorumClocks;
use crate::base::messages::Selection;
use crate::vnode::core::tests::{
    NODES, Owner, batch, changes, command, edit, exchange_clocks, key, key_of, path, pull_all,
};
use crate::vnode::core::{Action, Command, Rejected};
use crdt::Context;
use crdt::dots::DotSet;
use crdt::kinds::counter::Share;
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, set};
use ring::NodeId;

/// Two counters and an element, in three fields of one map.
fn of_a_map(op: u64) -> Command {
    command(
        op,
        vec![
            edit(&["likes"], Action::Increment(5)),
            edit(
                &["tags"],
                Action::each(Leaf::Element, vec!["x".into()], &Update::Add),
            ),
            edit(&["views"], Action::Increment(7)),
        ],
    )
}

/// The values of the two counters.
fn counts(owner: &Owner) -> (i128, i128) {
    let of = |name| owner.counter_at(&key(), &[name]);
    (of("likes"), of("views"))
}

#[test]
fn each_increment_of_a_duplicate_operation_is_cancelled_once() {
    let mut owners = NODES.map(Owner::new);
    // An earlier write offsets the second owner's dots. So duplicates must be matched by position
    // in the span, not by dot counter.
    owners[1].run(&of_a_map(9)).unwrap();
    for owner in &mut owners[..2] {
        assert_eq!(changes(&owner.run(&of_a_map(1)).unwrap()).len(), 3);
    }
    pull_all(&mut owners);
    for owner in &mut owners {
        assert_eq!(counts(owner), (10, 14));
        assert!(owner.cancel_duplicates().is_empty());
        let element = key().row_at(&path(&["tags"]), Leaf::Element, b"x");
        assert!(set::contains(&owner.row(&element)));
    }
}

#[test]
fn a_batch_of_keys_that_was_applied_twice_counts_once_in_each() {
    let mut owners = NODES.map(Owner::new);
    let increments = |amount| vec![edit(&[], Action::Increment(amount))];
    let changed = vec![(key_of(b"1"), increments(3)), (key_of(b"2"), increments(4))];
    let command = batch(1, changed);
    owners[2].run(&command).unwrap();
    owners[0].run(&command).unwrap();
    let once = |owner: &Owner| [b"1", b"2"].map(|sort| owner.counter_at(&key_of(sort), &[]));
    pull_all(&mut owners);
    assert!(owners.iter().all(|owner| once(owner) == [3, 4]));
}

/// The first two owners have applied the same increment of 5.
fn applied_twice() -> [Owner; 3] {
    let mut owners = NODES.map(Owner::new);
    for owner in &mut owners[..2] {
        let increment = Action::Increment(5);
        owner.write(1, &Context::default(), increment).unwrap();
    }
    owners
}

#[test]
fn a_cancellation_brings_the_increment_that_counts() {
    let [first, mut second, mut third] = applied_twice();
    third.pull(&first);
    third.pull(&second);
    assert_eq!(third.counter(), 5);
    // The other two disks may be lost right after this.
    let actor = third.vnode.actor();
    let events = third.vnode.clock().dots().iter();
    let cancellation: DotSet = events.filter(|dot| dot.actor == actor).collect();
    assert!(!cancellation.is_empty());
    second.pull_only(&third, cancellation);
    let duplicate = key().share(&path(&[]), second.vnode.actor());
    assert_eq!(Share::of(&second.row(&duplicate)).unwrap().value(), 0);
    assert_eq!(second.counter(), 5);
}

#[test]
fn a_retry_on_a_new_disk_counts_once() {
    let mut owners = NODES.map(Owner::new);
    let increment = |owner: &mut Owner| {
        let written = owner.write(1, &Context::default(), Action::Increment(5));
        changes(&written.unwrap()).to_vec()
    };
    increment(&mut owners[0]);
    pull_all(&mut owners);
    exchange_clocks(&mut owners);
    owners[2].disk = Default::default();
    owners[2].restart(8);
    let copy = increment(&mut owners[2]);
    owners[..2]
        .iter_mut()
        .for_each(|owner| drop(owner.receive(&copy)));
    assert!(owners.iter().all(|owner| owner.counter() == 5));
    pull_all(&mut owners);
    assert!(owners.iter().all(|owner| owner.counter() == 5));
}

#[test]
fn a_duplicate_is_cancelled_after_a_restart_too() {
    let [first, mut second, _] = applied_twice();
    second.restart(8);
    second.pull(&first);
    assert_eq!(second.counter(), 5);
}

#[test]
fn a_repeated_write_reads_back_only_after_pulling_the_events_of_its_clock_query() {
    let [mut first, second, _] = applied_twice();
    let mut repeated = command(1, vec![edit(&[], Action::Increment(5))]);
    repeated.read_back = Some(Box::new(Selection::Key(key())));
    repeated.heard = Some(Box::new(QuorumClocks {
        by_any: second.vnode.clock().dots().clone(),
        ..QuorumClocks::default()
    }));
    assert_eq!(first.run(&repeated), Err(Rejected::OwnersDiffer));
    first.pull(&second);
    assert!(first.run(&repeated).unwrap().repeated);
}

#[test]
fn a_reset_of_the_duplicate_removes_the_first_try_too() {
    let mut owners = applied_twice();
    let reset = Action::Clear(Some(Leaf::Share));
    owners[1].write(2, &Context::default(), reset).unwrap();
    pull_all(&mut owners);
    exchange_clocks(&mut owners);
    assert!(
        owners
            .iter_mut()
            .all(|owner| owner.cancel_duplicates().is_empty())
    );
    assert!(owners.iter().all(|owner| owner.counter() == 0));
    let duplicate = key().share(&path(&[]), owners[1].vnode.actor());
    let share = Share::of(&owners[0].row(&duplicate)).unwrap();
    assert_eq!((share.value(), share.cancelled()), (0, 0));
}

#[test]
fn the_record_of_a_duplicate_is_kept_while_an_owner_may_lack_it() {
    let mut owners = applied_twice();
    pull_all(&mut owners);
    let sweep = |owner: &mut Owner| owner.sweep_records_after(100);
    assert_eq!(sweep(&mut owners[0]), 0);
    exchange_clocks(&mut owners);
    assert!(owners[0].cancel_duplicates().is_empty());
    assert_eq!(sweep(&mut owners[0]), 0, "an owner may lack the events");
    pull_all(&mut owners);
    exchange_clocks(&mut owners);
    assert!(owners[0].trim() > 0);
    assert_eq!(sweep(&mut owners[0]), 1);
    assert_eq!(owners[0].vnode.records(), 0);
    assert_eq!(owners[0].vnode.actor().node, NodeId(1).0);
}
