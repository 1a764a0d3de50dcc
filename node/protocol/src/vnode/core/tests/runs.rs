//! The events of one write share an entry of the event log, and are still found and removed singly.

use bytes::Bytes;
use proptest::collection::vec;
use proptest::prelude::{any, proptest};

use crate::base::event::Event;
use crate::base::storage::{Stage, Table};
use crate::mutants::{Mutant, assert_catches};
use crate::vnode::core::Action;
use crate::vnode::core::tests::{NODES, Owner, changes, command, edit, exchange_clocks};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;

fn with_runs() -> Owner {
    let mut owner = Owner::new(NODES[0]);
    owner.vnode.allow_runs(true);
    owner
}

/// Adds so many elements to a set in one write. Returns the events.
fn add(owner: &mut Owner, op: u64, elements: usize) -> Vec<Event> {
    let parts = (0..elements).map(|number| Bytes::from(format!("{op}: {number}")));
    let action = Action::each(Leaf::Element, parts.collect(), &Update::Add);
    let written = owner.run(&command(op, vec![edit(&[], action)])).unwrap();
    Vec::from_iter(changes(&written).iter().map(|change| change.event.clone()))
}

/// Removes the events that are not `kept`, and returns whether exactly the others are still logged.
fn keeps_the_others(sizes: &[usize], kept: &[bool]) -> bool {
    let mut owner = with_runs();
    let writes = (1..).zip(sizes);
    let events = Vec::from_iter(writes.flat_map(|(op, &size)| add(&mut owner, op, size)));
    let marked = || events.iter().zip(kept.iter().cycle());
    let gone: DotSet = (marked().filter(|(_, kept)| !**kept).map(|(it, _)| it.dot)).collect();
    owner.commit(|vnode, stage, _| vnode.state.log.remove_all(&gone, 3, stage).unwrap());
    let clock = owner.vnode.clock().clone();
    owner.restart(8);
    if *owner.vnode.clock() != clock {
        return false;
    }

    let (log, stage) = (&owner.vnode.state.log, Stage::new(&owner.disk));
    let left = Vec::from_iter(
        marked()
            .filter(|(_, kept)| **kept)
            .map(|(it, _)| it.clone()),
    );
    let found = log.search(clock.dots(), &clock, usize::MAX, &stage);
    assert_eq!(found.unwrap().events, left);
    for (event, kept) in marked() {
        let found = log.reader(&stage).event(event.dot).unwrap();
        assert_eq!(found.as_ref(), kept.then_some(event));
    }
    let rest = left.iter().map(|event| event.dot).collect();
    owner.commit(|vnode, stage, _| vnode.state.log.remove_all(&rest, 3, stage).unwrap());
    owner.stored(Table::Dotlog) == 0
}

proptest! {
    #[test]
    fn any_events_can_leave_their_runs(
        sizes in vec(1_usize..9, 1..4),
        kept in vec(any::<bool>(), 1..12),
    ) {
        assert!(keeps_the_others(&sizes, &kept));
    }
}

#[test]
fn the_first_events_of_a_run_outlast_the_last_one() {
    assert_catches(Mutant::RunTrimmedWhole, || {
        keeps_the_others(&[3], &[true, true, false])
    });
}

#[test]
fn a_write_takes_one_entry_for_each_two_kibibytes_and_only_behind_the_gate() {
    let (mut before, mut after) = (Owner::new(NODES[0]), with_runs());
    add(&mut before, 1, 100);
    add(&mut after, 1, 100);
    assert_eq!(before.stored(Table::Dotlog), 100);
    assert_eq!(after.stored(Table::Dotlog), 1);
    add(&mut after, 2, 5_000);
    assert!((8..16).contains(&after.stored(Table::Dotlog)));
}

#[test]
fn owners_with_and_without_runs_pull_from_each_other_and_trim() {
    let mut owners = [with_runs(), Owner::new(NODES[1]), Owner::new(NODES[2])];
    owners[2].vnode.allow_runs(true);
    add(&mut owners[0], 1, 700);
    add(&mut owners[1], 2, 30);
    for owner in &mut owners {
        owner.limits.events_per_pull = 64;
    }
    for _ in 0..3 {
        super::pull_all(&mut owners);
    }
    exchange_clocks(&mut owners);
    for owner in &mut owners {
        assert_eq!((owner.stored(Table::Data), owner.trim()), (730, 730));
        assert_eq!(owner.stored(Table::Dotlog), 0);
    }
}
