//! An interrupted full sync resumes, restarts, or is abandoned.

use crate::base::messages::{Bundle, Cursor, KeyedRow};
use crate::base::storage::{Stage, Table};
use crate::vnode::core::tests::full_sync::{absorb, lose_the_disk, sync, trimmed};
use crate::vnode::core::tests::missing_causes::sync_first_page;
use crate::vnode::core::tests::{NODES, Owner, command, edit, exchange_clocks, key, pull_all, put};
use crate::vnode::core::{Command, Rejected};
use common::time::Time;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Context, Dot, Hlc, Row, Version};

/// Fetches and applies the next page of a full sync. Returns the cursor at which the page began.
fn next_page(owners: &mut [Owner; 3], owner: usize) -> Option<Cursor> {
    let (source, sync) = owners[owner].vnode.next_page()?;
    let from = owners
        .iter()
        .position(|from| from.vnode.actor().node == source.0);
    let from = &owners[from.unwrap()];
    let stage = Stage::new(&from.disk);
    let page = from.vnode.answer_sync(&sync, &from.limits, &stage).unwrap();
    absorb(&mut owners[owner], &page);
    Some(page.from)
}

/// Owners whose pages hold a single row or record. The second owner has lost its disk, and has
/// received the first page from the first owner.
fn first_page() -> ([Owner; 3], Cursor) {
    let mut owners = trimmed();
    lose_the_disk(&mut owners[1]);
    owners[0].limits.message_bytes = 1;
    owners[2].limits.message_bytes = 1;
    owners[1].vnode.begin_sync(NODES[0]);
    assert_eq!(next_page(&mut owners, 1), Some(Cursor::Rows));
    let reached = owners[1].vnode.next_page().unwrap().1.from;
    (owners, reached)
}

/// Runs a full sync to its end. Returns how many pages that took.
fn remaining_pages(owners: &mut [Owner; 3]) -> usize {
    std::iter::from_fn(|| next_page(owners, 1)).count()
}

fn assert_is_complete(owners: &[Owner; 3]) {
    assert_eq!(owners[1].counter(), 5);
    assert_eq!(
        (owners[1].values(), owners[1].vnode.records()),
        (owners[0].values(), 3)
    );
    assert_eq!(owners[1].vnode.clock(), owners[0].vnode.clock());
    let is_progress =
        |(table, key): &&(Table, Vec<u8>)| *table == Table::Meta && key.starts_with(b"syncing");
    assert_eq!(owners[1].disk.0.keys().find(is_progress), None);
}

#[test]
fn a_full_sync_resumes_after_either_side_restarts() {
    let (mut owners, _) = first_page();
    let undisturbed = remaining_pages(&mut owners);
    assert_is_complete(&owners);

    let (mut owners, reached) = first_page();
    owners[1].restart(100);
    assert!(
        owners[1].vnode.next_page().is_none(),
        "no owner is known yet"
    );
    exchange_clocks(&mut owners);
    assert_eq!(next_page(&mut owners, 1), Some(reached));
    // The restarted source may run on another disk, so its page interrupts the sync.
    owners[0].restart(8);
    next_page(&mut owners, 1);
    assert!(owners[1].vnode.next_page().is_none());
    exchange_clocks(&mut owners);
    assert_eq!(remaining_pages(&mut owners), undisturbed - 1);
    assert_is_complete(&owners);
}

#[test]
fn another_owner_continues_a_full_sync_whose_source_is_gone() {
    let (mut owners, reached) = first_page();
    owners[1].vnode.interrupt_sync();
    lose_the_disk(&mut owners[0]);
    exchange_clocks(&mut owners);
    let (source, sync) = owners[1].vnode.next_page().unwrap();
    assert_eq!((source, sync.from), (NODES[2], reached));
    remaining_pages(&mut owners);
    assert_eq!((owners[1].counter(), owners[1].vnode.records()), (5, 3));
    assert_eq!(owners[1].vnode.clock(), owners[2].vnode.clock());
}

#[test]
fn a_full_sync_that_no_owner_can_continue_restarts() {
    let (mut owners, _) = first_page();
    owners[1].vnode.interrupt_sync();
    lose_the_disk(&mut owners[0]);
    let fingerprint = owners[1].vnode.fingerprint(NODES[0]).unwrap();
    let difference = owners[0].vnode.difference(&fingerprint).unwrap();
    let vnode = &mut owners[1].vnode;
    vnode.handle_difference(Time::default(), NODES[0], difference);
    assert!(
        vnode.full_sync.is_under_way(),
        "the third owner may have all of it"
    );
    vnode.handle_unreachable(NODES[2]);
    assert!(
        !vnode.full_sync.lacks_contexts(),
        "waiting keeps no event out"
    );
    // Now the first owner has trimmed events that only another sync can bring.
    vnode.begin_sync(NODES[0]);
    owners[1].add_contexts();
    assert!(!owners[1].vnode.full_sync.is_under_way());
    owners[1].vnode.begin_sync(NODES[2]);
    assert_eq!(next_page(&mut owners, 1), Some(Cursor::Rows));
}

#[test]
fn an_event_that_a_sync_brings_again_still_leaves_the_log() {
    let mut owners = NODES.map(Owner::new);
    owners[0].write(1, &Context::default(), put("x")).unwrap();
    let logged = owners[0].vnode.clock().dots().clone();
    owners[0].commit(|vnode, stage, _| vnode.state.add_unlogged(&logged, stage));
    assert_eq!(owners[0].vnode.logged_events(), 1);
}

#[test]
fn a_full_sync_is_given_up_when_no_other_owner_is_left() {
    for is_interrupted_first in [true, false] {
        let ([_, mut owner, _], _) = first_page();
        if is_interrupted_first {
            owner.vnode.interrupt_sync();
        }
        owner.vnode.set_owners([]);
        if !is_interrupted_first {
            owner.vnode.interrupt_sync();
        }
        owner.add_contexts();
        assert!(!owner.vnode.full_sync.is_under_way());
    }
}

#[test]
fn a_full_sync_begins_again_if_an_event_has_come_by_another_way_since() {
    let (mut owners, _) = first_page();
    let old = Dot::new(owners[0].vnode.actor(), 2);
    owners[1].commit(|vnode, stage, _| {
        let mut arrived = DotSet::default();
        arrived.insert(old);
        vnode.state.add_unlogged(&arrived, stage);
    });
    owners[1].restart(100);
    owners[1].add_contexts();
    assert!(!owners[1].vnode.full_sync.is_under_way());
}

#[test]
fn the_clock_gets_the_events_of_a_full_sync_at_its_end_and_no_row_is_written_twice() {
    let mut owners = trimmed();
    lose_the_disk(&mut owners[1]);
    owners[0].limits.message_bytes = 1;
    owners[1].vnode.begin_sync(NODES[0]);
    let overwriting = Dot::new(owners[0].vnode.actor(), 3);
    while owners[1].values().is_empty() {
        assert!(next_page(&mut owners, 1).is_some());
    }
    assert!(!owners[1].vnode.clock().contains(overwriting));
    remaining_pages(&mut owners);
    assert_is_complete(&owners);
    let row = key().row(Leaf::Value, b"");
    assert!(owners[1].row(&row).context().is_empty());
}

/// Three owners of an overwritten value whose events were trimmed. The second owner has since lost
/// its disk, and the third was restored from before the overwrite.
fn restored() -> [Owner; 3] {
    let mut owners = NODES.map(Owner::new);
    let old = owners[0].write(1, &Context::default(), put("old")).unwrap();
    pull_all(&mut owners);
    let backup = owners[2].disk.0.clone();
    owners[0].write(2, &old.contexts[0], put("new")).unwrap();
    pull_all(&mut owners);
    exchange_clocks(&mut owners);
    owners
        .iter_mut()
        .for_each(|owner| assert!(owner.trim() > 0));
    lose_the_disk(&mut owners[1]);
    owners[2].disk.0 = backup;
    owners[2].restart(50);
    assert_eq!(owners[2].values(), ["old"]);
    owners
}

#[test]
fn an_overwritten_version_does_not_return_after_a_full_sync_is_abandoned() {
    let [mut source, mut owner, mut other] = restored();
    sync_first_page(&mut owner, &source);
    assert_eq!(owner.values(), ["new"]);
    // This owner alone has the new value now.
    lose_the_disk(&mut source);
    owner.pull(&other);
    sync(&mut other, &owner);
    assert_eq!(owner.values(), ["new"]);
    assert_eq!(other.values(), ["new"]);
}

#[test]
fn a_row_forwarded_during_a_full_sync_carries_its_context() {
    let mut owners = restored();
    owners[1].vnode.begin_sync(NODES[0]);
    assert_eq!(next_page(&mut owners, 1), Some(Cursor::Rows));
    let [_, owner, other] = &mut owners;
    assert!(owner.vnode.full_sync.is_under_way());
    sync(other, owner);
    assert_eq!(other.values(), ["new"]);
}

#[test]
fn a_restarted_owner_is_not_trusted_during_a_sync_until_it_reports_its_clock() {
    let (mut owners, _) = first_page();
    exchange_clocks(&mut owners);
    let deleted = Dot::new(owners[0].vnode.actor(), 2);
    let version = Version::new(Hlc::at(1), None, vec![7].into());
    let key = key().row(Leaf::Value, b"");
    let row = Row::write(deleted, version, Context::default());
    let mut bundle = Bundle {
        rows: vec![KeyedRow { key, row }],
        sender: owners[2].vnode.actor().nonce,
        ..Bundle::default()
    };
    assert!(!owners[1].vnode.sends_too_early(NODES[2], &bundle));
    bundle.sender += 1;
    assert!(owners[1].vnode.sends_too_early(NODES[2], &bundle));
}

#[test]
fn a_retry_is_not_confirmed_by_a_row_whose_event_has_not_come_yet() {
    let (mut owners, _) = first_page();
    let retry = Command {
        age_ms: 1,
        ..command(3, vec![edit(&[], put("new"))])
    };
    assert_eq!(owners[1].run(&retry), Err(Rejected::StillCopying));
    remaining_pages(&mut owners);
    assert!(owners[1].run(&retry).unwrap().repeated);
}
