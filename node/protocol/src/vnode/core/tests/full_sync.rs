//! The full sync of a vnode that has lost its disk: rows and records.

use bytes::Bytes;

use crate::base::messages::{Cursor, Page};
use crate::base::storage::{Stage, Table};
use crate::vnode::core::tests::{
    NODES, Owner, batch, changes, edit, exchange_clocks, key_of, pull_all, put, setup,
};
use crate::vnode::core::{Action, Limits, Rejected, Sending, Vnode};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use crdt::{Context, Dot, Hlc};
use ring::NodeId;

/// Three owners of a counter and of a value that was overwritten. All have trimmed their event
/// logs.
pub(crate) fn trimmed() -> [Owner; 3] {
    let mut owners = NODES.map(Owner::new);
    let none = Context::default();
    owners[0].write(1, &none, Action::Increment(5)).unwrap();
    let old = owners[0].write(2, &none, put("old")).unwrap();
    owners[0].write(3, &old.contexts[0], put("new")).unwrap();
    pull_all(&mut owners);
    exchange_clocks(&mut owners);
    for owner in &mut owners {
        assert!(owner.trim() > 0);
        assert_eq!(owner.stored(Table::Dotlog), 0);
    }
    owners
}

/// Restarts an owner on an empty disk.
pub(crate) fn lose_the_disk(owner: &mut Owner) {
    let node = NodeId(owner.vnode.actor().node);
    let limits = owner.limits.clone();
    *owner = Owner::new(node);
    owner.vnode =
        Vnode::recover(crate::vnode::core::tests::ID, setup(node, 99), &owner.disk).unwrap();
    let others = NODES.into_iter().filter(|&other| other != node);
    owner.vnode.set_owners(others);
    owner.limits = limits;
}

/// Runs a full sync from an owner to its end. Returns how many pages that took.
pub(crate) fn sync(owner: &mut Owner, from: &Owner) -> usize {
    let node = NodeId(from.vnode.actor().node);
    owner.vnode.begin_sync(node);
    for pages in 1.. {
        let (source, sync) = owner.vnode.next_page().unwrap();
        assert_eq!(source, node);
        let stage = Stage::new(&from.disk);
        let page = from.vnode.answer_sync(&sync, &from.limits, &stage).unwrap();
        absorb(owner, &page);
        if owner.vnode.next_page().is_none() {
            owner.add_contexts();
            return pages;
        }
    }
    0
}

pub(crate) fn absorb(owner: &mut Owner, page: &Page) {
    owner.commit(|vnode, stage, _| vnode.absorb_page(Hlc::at(2_000), page, stage).unwrap());
}

#[test]
fn a_full_sync_brings_records_so_that_retries_are_recognised() {
    let mut owners = trimmed();
    lose_the_disk(&mut owners[1]);
    let (from, owner) = owners.split_at_mut(1);
    let from = &mut from[0];
    let owner = &mut owner[0];
    sync(owner, from);
    assert_eq!((owner.counter(), owner.values()), (5, from.values()));
    assert_eq!(owner.vnode.records(), 3);
    let none = Context::default();
    let again = owner.write(1, &none, Action::Increment(5)).unwrap();
    assert!(again.repeated);
    // The log entry is trimmed, and no peer has reported holding the event yet.
    assert_eq!(again.sending, Sending::Held(Vec::new()));
    let reused = owner.write(1, &none, Action::Increment(6));
    assert_eq!(reused, Err(Rejected::OperationReused));
    assert_eq!(owner.counter(), 5);
    owner.restart(100);
    assert_eq!(owner.vnode.records(), 3);
}

#[test]
fn a_full_sync_with_minimal_pages_copies_all_rows_and_records() {
    let mut owners = trimmed();
    lose_the_disk(&mut owners[1]);
    let (from, owner) = owners.split_at_mut(1);
    let from = &mut from[0];
    let owner = &mut owner[0];
    from.limits.message_bytes = 1;
    // Two rows and three records.
    assert!(sync(owner, from) >= 5);
    assert_eq!((owner.counter(), owner.values()), (5, from.values()));
    assert_eq!(owner.vnode.records(), 3);
    assert!(owner.vnode.clock().covers(from.vnode.clock()));
    let records = |owner: &Owner| {
        let all = owner
            .disk
            .0
            .iter()
            .filter(|((of, _), _)| *of == Table::Records);
        all.map(|(_, record)| record.clone()).collect::<Vec<_>>()
    };
    assert_eq!(records(owner), records(from));
}

#[test]
fn an_old_disk_with_very_many_rows_is_joined_in_steps() {
    let mut owners = NODES.map(Owner::new);
    let none = Context::default();
    for op in 1..=3 {
        let elements = (0..1_000).map(|element| Bytes::from(format!("{op}-{element}")));
        let add = Action::each(Leaf::Element, elements.collect(), &Update::Add);
        owners[0].write(op, &none, add).unwrap();
        pull_all(&mut owners);
    }
    owners[0].write(4, &none, Action::Clear(None)).unwrap();
    owners[0].purge();
    let (from, owner) = owners.split_at_mut(1);
    let from = &mut from[0];
    let owner = &mut owner[0];
    assert_eq!(
        (from.stored(Table::Data), owner.stored(Table::Data)),
        (1, 3_000)
    );
    // One page holds the only row of the source, but takes two steps here. Then come the records.
    assert_eq!(sync(owner, from), 3);
    assert_eq!(owner.stored(Table::Data), from.stored(Table::Data));
}

#[test]
fn a_version_whose_event_is_trimmed_brings_its_record() {
    let mut owners = trimmed();
    lose_the_disk(&mut owners[1]);
    let (from, owner) = owners.split_at_mut(1);
    let from = &mut from[0];
    let owner = &mut owner[0];
    // The row of the sibling also shows the trimmed version.
    let none = Context::default();
    from.write(4, &none, put("sibling")).unwrap();
    owner.pull(from);
    assert_eq!(owner.values(), ["new", "sibling"]);
    let reused = owner.write(3, &none, put("another"));
    assert_eq!(reused, Err(Rejected::OperationReused));
    assert_eq!(owner.vnode.records(), 2);
}

#[test]
fn a_duplicate_increment_at_the_source_counts_once_after_a_sync() {
    let mut owners = NODES.map(Owner::new);
    for owner in &mut owners[..2] {
        let increment = Action::Increment(5);
        owner.write(1, &Context::default(), increment).unwrap();
    }
    pull_all(&mut owners);
    lose_the_disk(&mut owners[2]);
    let (from, owner) = owners.split_at_mut(2);
    sync(&mut owner[0], &from[0]);
    assert_eq!(owners[2].counter(), 5);
    pull_all(&mut owners);
    exchange_clocks(&mut owners);
    assert!(owners[2].cancel_duplicates().is_empty());
    assert_eq!(owners[2].counter(), 5);
}

#[test]
fn a_first_try_is_removed_by_a_sync_whose_source_has_deleted_its_retry() {
    let [mut source, _, mut owner] = NODES.map(Owner::new);
    let none = Context::default();
    owner.write(1, &none, put("login")).unwrap();
    source.write(1, &none, put("login")).unwrap();
    source.write(2, &none, Action::Clear(None)).unwrap();
    source.vnode.set_owners([]);
    source.vnode.handle_synced();
    assert!(source.trim() > 0);
    sync(&mut owner, &source);
    assert!(owner.values().is_empty());
}

#[test]
fn a_record_that_arrived_before_its_event_does_not_make_a_write_a_retry() {
    let mut owners = NODES.map(Owner::new);
    let none = Context::default();
    let first = owners[0].write(1, &none, Action::Increment(5)).unwrap();
    let [from, owner, _] = &mut owners;
    owner.vnode.begin_sync(NODES[0]);
    // The source applies a write after the page of rows and before that of records.
    let (_, sync) = owner.vnode.next_page().unwrap();
    let stage = Stage::new(&from.disk);
    let rows = from.vnode.answer_sync(&sync, &from.limits, &stage).unwrap();
    assert_eq!(rows.next, Some(Cursor::Records));
    absorb(owner, &rows);
    assert_eq!(owner.counter(), 5);
    let second = from.write(2, &none, Action::Increment(7)).unwrap();
    let (_, sync) = owner.vnode.next_page().unwrap();
    let stage = Stage::new(&from.disk);
    let records = from.vnode.answer_sync(&sync, &from.limits, &stage).unwrap();
    absorb(owner, &records);
    assert_eq!(owner.vnode.records(), 2);
    let again = owner.write(1, &none, Action::Increment(5)).unwrap();
    assert!(again.repeated);
    let entered = owner.write(2, &none, Action::Increment(7)).unwrap();
    assert!(!entered.repeated);
    // Both owners have applied the second operation now. In the end it counts once.
    assert_eq!(changes(&first).len() + changes(&second).len(), 2);
    pull_all(&mut owners);
    exchange_clocks(&mut owners);
    owners[2].cancel_duplicates();
    (0..2).for_each(|_| pull_all(&mut owners));
    assert!(owners.iter().all(|owner| owner.counter() == 12));
}

#[test]
fn an_event_that_the_full_sync_will_bring_is_not_accepted_before_its_end() {
    let mut owners = trimmed();
    let deleted = Dot::new(owners[0].vnode.actor(), 2);
    lose_the_disk(&mut owners[1]);
    let (from, owner) = owners.split_at_mut(1);
    let from = &mut from[0];
    let owner = &mut owner[0];
    from.limits.message_bytes = 1;
    assert!(
        !owner.vnode.sync_will_bring(deleted),
        "no sync is under way"
    );
    owner.vnode.begin_sync(NODES[0]);
    let (_, sync_from) = owner.vnode.next_page().unwrap();
    let stage = Stage::new(&from.disk);
    let page = from.vnode.answer_sync(&sync_from, &from.limits, &stage);
    absorb(owner, &page.unwrap());
    assert!(
        owner.vnode.sync_will_bring(deleted),
        "its page may have passed"
    );
    sync(owner, from);
    assert!(!owner.vnode.sync_will_bring(deleted) && owner.vnode.clock().contains(deleted));
}

#[test]
fn a_full_sync_adds_no_event_above_a_gap_that_can_still_be_pulled() {
    let mut owners = NODES.map(Owner::new);
    let none = Context::default();
    let clear = || Action::Clear(Some(Leaf::Value));
    let old = owners[0].write(1, &none, put("old")).unwrap();
    let put_second = batch(2, vec![(key_of(b"second"), vec![edit(&[], put("second"))])]);
    let second = owners[0].run(&put_second).unwrap();
    let mut remove_it = batch(3, vec![(key_of(b"second"), vec![edit(&[], clear())])]);
    remove_it.targets[0].context = second.contexts[0].clone();
    owners[0].run(&remove_it).unwrap();
    let removal = owners[0].write(4, &old.contexts[0], clear()).unwrap();
    // No other owner has the events of the second key, so only these stay in the log.
    for owner in &mut owners[1..] {
        owner.receive(changes(&old));
        owner.receive(changes(&removal));
    }
    exchange_clocks(&mut owners);
    assert_eq!((owners[0].trim(), owners[0].stored(Table::Dotlog)), (2, 2));
    lose_the_disk(&mut owners[1]);
    exchange_clocks(&mut owners);
    let (from, owner) = owners.split_at_mut(1);
    let from = &mut from[0];
    let owner = &mut owner[0];
    // The search for lacked events ends before the removal of the second key.
    from.limits.events_per_pull = 1;
    sync(owner, from);
    let dot = |counter| Dot::new(from.vnode.actor(), counter);
    let has =
        |owner: &Owner| [1, 2, 3, 4].map(|counter| owner.vnode.clock().contains(dot(counter)));
    assert_eq!(has(owner), [true, true, false, false]);
    let mut trimmed = DotSet::default();
    trimmed.insert(dot(4));
    assert!(
        !owner.vnode.needs_sync(NODES[0], &trimmed),
        "the full sync has brought it"
    );
    from.limits = Limits::default();
    owner.pull(from);
    assert_eq!(has(owner), [true; 4]);
    assert!(owner.values().is_empty());
}
