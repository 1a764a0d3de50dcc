//! A write that two coordinators applied is a single version with two aliases. A write that covers
//! either alias covers both, in any order of arrival.

use bytes::Bytes;

use crate::base::keys::RowKey;
use crate::base::messages::Change;
use crate::base::storage::Stage;
use crate::mutants::{Mutant, assert_catches};
use crate::vnode::core::Action;
use crate::vnode::core::tests::cap::cut_for;
use crate::vnode::core::tests::full_sync::{absorb, sync};
use crate::vnode::core::tests::{NODES, Owner, changes, key, pull_all, put};
use crdt::Context;
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, value};
use ring::NodeId;

/// A write to apply twice, the actions that remove and overwrite its version, and the affected row.
struct Case {
    write: Action,
    remove: Action,
    overwrite: Action,
    row: RowKey,
}

fn cases() -> [Case; 4] {
    let e = || vec![Bytes::from("e")];
    [
        Case {
            write: put("a"),
            remove: Action::Clear(Some(Leaf::Value)),
            overwrite: put("b"),
            row: key().row(Leaf::Value, b""),
        },
        Case {
            write: Action::each(Leaf::Element, e(), &Update::Add),
            remove: Action::each(Leaf::Element, e(), &Update::Remove),
            overwrite: Action::each(Leaf::Element, e(), &Update::Add),
            row: key().row(Leaf::Element, b"e"),
        },
        Case {
            write: Action::each(Leaf::Item, e(), &Update::Insert("a".into())),
            remove: Action::each(Leaf::Item, e(), &Update::Remove),
            overwrite: Action::each(Leaf::Item, e(), &Update::Insert("b".into())),
            row: key().row(Leaf::Item, b"e"),
        },
        Case {
            write: Action::one(Leaf::Register, Update::Assign("a".into())),
            remove: Action::Clear(Some(Leaf::Register)),
            overwrite: Action::one(Leaf::Register, Update::Assign("b".into())),
            row: key().row(Leaf::Register, b""),
        },
    ]
}

/// The first owner applies a write, and the second owner applies the retry. The second owner then
/// overwrites the retry without having seen the first try.
struct History {
    owners: [Owner; 3],
    first: Vec<Change>,
    retried: Vec<Change>,
    after: Vec<Change>,
}

fn history(write: &Action, after: &Action) -> History {
    let mut owners = NODES.map(Owner::new);
    let none = Context::default();
    let first = owners[0].write(1, &none, write.clone()).unwrap();
    let retried = owners[1].write(1, &none, write.clone()).unwrap();
    assert!(!retried.repeated);
    // This client has seen the dot of the retry and nothing else.
    let after = owners[1].write(2, &retried.contexts[0], after.clone());
    History {
        owners,
        first: changes(&first).to_vec(),
        retried: changes(&retried).to_vec(),
        after: changes(&after.unwrap()).to_vec(),
    }
}

#[test]
fn a_first_try_that_arrives_after_its_retry_was_deleted_stays_deleted() {
    for Case {
        write, remove, row, ..
    } in cases()
    {
        let mut history = history(&write, &remove);
        let third = &mut history.owners[2];
        third.receive(&history.retried);
        third.receive(&history.after);
        let removals = third.receive(&history.first);
        assert_eq!(removals.len(), 1);
        assert!(third.row(&row).versions().is_empty(), "{row}");
        assert_eq!(removals[0].event.operation, None);
    }
}

#[test]
fn a_first_try_is_deleted_with_its_retry() {
    for Case {
        write, remove, row, ..
    } in cases()
    {
        let mut history = history(&write, &remove);
        let third = &mut history.owners[2];
        assert!(third.receive(&history.first).is_empty());
        assert!(third.receive(&history.retried).is_empty());
        assert_eq!(third.row(&row).versions().len(), 2);
        let removals = third.receive(&history.after);
        assert_eq!(removals.len(), 1);
        assert!(third.row(&row).versions().is_empty(), "{row}");
    }
}

#[test]
fn a_retry_that_arrives_after_its_first_try_was_deleted_stays_deleted() {
    for Case {
        write, remove, row, ..
    } in cases()
    {
        let mut owners = NODES.map(Owner::new);
        let none = Context::default();
        let first = owners[0].write(1, &none, write.clone()).unwrap();
        let removed = owners[0].write(2, &first.contexts[0], remove).unwrap();
        let retried = owners[1].write(1, &none, write).unwrap();
        let third = &mut owners[2];
        for written in [&first, &removed, &retried] {
            third.receive(changes(written));
        }
        assert!(third.row(&row).versions().is_empty(), "{row}");
    }
}

#[test]
fn the_coordinator_of_the_first_try_removes_it_when_it_pulls_the_delete() {
    for Case {
        write, remove, row, ..
    } in cases()
    {
        let mut history = history(&write, &remove);
        // The owners answer with removals of aliases, which are events and travel too.
        (0..2).for_each(|_| pull_all(&mut history.owners));
        for owner in &history.owners {
            assert!(owner.row(&row).versions().is_empty(), "{row}");
            assert_eq!(owner.vnode.clock(), history.owners[0].vnode.clock());
        }
    }
}

#[test]
fn a_write_over_the_retry_replaces_both_aliases() {
    for Case {
        write,
        overwrite,
        row,
        ..
    } in cases()
    {
        let mut history = history(&write, &overwrite);
        let kept = history.after[0].event.dot;
        (0..2).for_each(|_| pull_all(&mut history.owners));
        for owner in &history.owners {
            let shown: Vec<_> = owner.row(&row).versions().keys().copied().collect();
            assert_eq!(shown, [kept], "{row}");
        }
    }
}

#[test]
fn a_concurrent_write_of_another_operation_survives_the_delete() {
    for Case {
        write,
        remove,
        overwrite,
        row,
    } in cases()
    {
        let mut history = history(&write, &remove);
        let [_, _, third] = &mut history.owners;
        let other = third.write(3, &Context::default(), overwrite).unwrap();
        let kept = changes(&other)[0].event.dot;
        (0..2).for_each(|_| pull_all(&mut history.owners));
        for owner in &history.owners {
            let shown: Vec<_> = owner.row(&row).versions().keys().copied().collect();
            assert_eq!(shown, [kept], "{row}");
        }
    }
}

#[test]
fn two_aliases_of_one_write_are_shown_as_one_version() {
    let mut owners = NODES.map(Owner::new);
    let none = Context::default();
    for owner in &mut owners[..2] {
        owner.write(1, &none, put("a")).unwrap();
        owner
            .write(
                2,
                &none,
                Action::one(Leaf::Register, Update::Assign("r".into())),
            )
            .unwrap();
    }
    pull_all(&mut owners);
    for owner in &owners {
        assert_eq!(owner.values(), ["a"]);
        let row = owner.row(&key().row(Leaf::Register, b""));
        assert_eq!(row.versions().len(), 2);
        assert_eq!(value::latest(&row).unwrap().value, "r");
    }
}

#[test]
fn aliases_are_known_after_a_restart() {
    for Case {
        write, remove, row, ..
    } in cases()
    {
        let mut history = history(&write, &remove);
        let third = &mut history.owners[2];
        third.receive(&history.first);
        third.receive(&history.retried);
        third.restart(8);
        third.receive(&history.after);
        assert!(third.row(&row).versions().is_empty(), "{row}");
    }
}

/// Truncates the first owner's log, although no other owner has its events.
fn truncate_log(first: &mut Owner) {
    first.vnode.handle_synced();
    cut_for(first, &NODES[1..]);
    assert!(first.vnode.was_cut());
}

fn add() -> Action {
    Action::each(Leaf::Element, vec![Bytes::from("e")], &Update::Add)
}

/// The first owner adds an element twice, without replication. The second owner applies a retry of
/// each add, and removes the element each time. Returns the owners and the first owner's second
/// add.
fn two_first_tries() -> ([Owner; 3], Vec<Change>) {
    let mut owners = NODES.map(Owner::new);
    let none = Context::default();
    let mut tried = Vec::new();
    for op in [1, 3] {
        tried = changes(&owners[0].write(op, &none, add()).unwrap()).to_vec();
        owners[1].write(op, &none, add()).unwrap();
        owners[1].write(op + 1, &none, Action::Clear(None)).unwrap();
    }
    (owners, tried)
}

#[test]
fn an_owner_removes_its_chained_first_tries_when_it_pulls_their_deleted_retries() {
    let ([mut first, second, _], _) = two_first_tries();
    first.pull(&second);
    let row = first.row(&key().row(Leaf::Element, b"e"));
    assert!(row.versions().is_empty(), "{row:?}");
}

#[test]
fn a_first_try_over_another_whose_retry_was_deleted_is_later_removed_with_its_own_retry() {
    assert_catches(Mutant::EvidenceForgotten, || {
        let [mut first, mut second, _] = NODES.map(Owner::new);
        let none = Context::default();
        for op in [1, 3] {
            first.write(op, &none, add()).unwrap();
        }
        second.write(1, &none, add()).unwrap();
        second.write(2, &none, Action::Clear(None)).unwrap();
        let retried = second.write(3, &none, add()).unwrap();
        second.pull(&first);
        (second.write(4, &retried.contexts[0], Action::Clear(None))).unwrap();
        let row = second.row(&key().row(Leaf::Element, b"e"));
        row.versions().is_empty()
    });
}

/// The second owner adds an element three times. The other owners get only the last add, and then
/// these two of them apply late attempts of the first two. Returns whether the element survives.
fn survives_late_attempts(coordinators: [usize; 2]) -> bool {
    let mut owners = NODES.map(Owner::new);
    let write = |owner: &mut Owner, op| {
        changes(&owner.write(op, &Context::default(), add()).unwrap()).to_vec()
    };
    let [first, second, last] = [1, 2, 3].map(|op| write(&mut owners[1], op));
    for other in [0, 2] {
        owners[other].receive(&last);
    }
    let late = [0, 1].map(|at| write(&mut owners[coordinators[at]], at as u64 + 1));
    for owner in &mut owners {
        for changes in [&first, &second, &late[0], &late[1]] {
            owner.receive(changes);
        }
    }
    (0..2).for_each(|_| pull_all(&mut owners));
    let row = key().row(Leaf::Element, b"e");
    owners.iter().all(|it| !it.row(&row).versions().is_empty())
}

#[test]
fn a_write_survives_a_late_attempt_that_overwrites_the_late_attempt_over_it() {
    assert_catches(Mutant::SurvivorIsEvidence, || {
        survives_late_attempts([0, 0])
    });
}

#[test]
fn a_write_survives_two_late_attempts_that_overwrite_it_at_different_owners() {
    assert_catches(Mutant::SurvivorIsEvidence, || {
        survives_late_attempts([0, 2])
    });
}

#[test]
fn a_first_try_that_overtakes_another_is_pulled_with_it() {
    let ([first, mut second, third], tried) = two_first_tries();
    let must_pull = |owner: &Owner| owner.vnode.must_pull(&tried, &Stage::new(&owner.disk));
    assert_eq!(must_pull(&third).unwrap(), None);
    assert_eq!(must_pull(&second).unwrap(), Some(key()));
    second.pull(&first);
    let row = second.row(&key().row(Leaf::Element, b"e"));
    assert!(row.versions().is_empty(), "{row:?}");
}

#[test]
fn a_first_try_over_a_truncated_one_is_removed_when_the_full_sync_has_brought_its_record() {
    let mut owners = NODES.map(Owner::new);
    let none = Context::default();
    for op in [1, 3] {
        owners[0].write(op, &none, add()).unwrap();
        owners[1].write(op, &none, add()).unwrap();
        owners[1].write(op + 1, &none, Action::Clear(None)).unwrap();
        if op == 1 {
            truncate_log(&mut owners[0]);
        }
    }
    let [first, mut second, _] = owners;
    second.pull(&first);
    sync(&mut second, &first);
    let row = second.row(&key().row(Leaf::Element, b"e"));
    assert!(row.versions().is_empty(), "{row:?}");
}

/// Runs a full sync. The row must be empty after every page, since a read or restart may follow.
fn sync_without_showing(owner: &mut Owner, source: &Owner, deleted: &RowKey) {
    owner.vnode.begin_sync(NodeId(source.vnode.actor().node));
    while let Some((_, request)) = owner.vnode.next_page() {
        let stage = Stage::new(&source.disk);
        let page = source.vnode.answer_sync(&request, &source.limits, &stage);
        absorb(owner, &page.unwrap());
        let row = owner.row(deleted);
        assert!(row.versions().is_empty(), "{row:?}");
    }
}

#[test]
fn a_truncated_first_try_is_not_shown_during_a_sync_to_an_owner_that_deleted_its_retry() {
    for is_restarted in [false, true] {
        for case in cases() {
            let [mut first, mut second, _] = history(&case.write, &case.remove).owners;
            truncate_log(&mut first);
            if is_restarted {
                first.restart(99);
            }
            sync_without_showing(&mut second, &first, &case.row);
            first.pull(&second);
            assert!(first.row(&case.row).versions().is_empty());
        }
    }
}

#[test]
fn a_truncated_first_try_stays_deleted_when_a_third_owner_passes_it_on() {
    for case in cases() {
        let [mut first, mut second, mut third] = history(&case.write, &case.remove).owners;
        truncate_log(&mut first);
        sync(&mut third, &first);
        assert_eq!(third.row(&case.row).versions().len(), 1);
        sync_without_showing(&mut second, &third, &case.row);
    }
}

#[test]
fn a_first_try_is_removed_at_the_end_of_a_sync_whose_rows_came_without_records() {
    for case in cases() {
        let [mut first, mut second, _] = history(&case.write, &case.remove).owners;
        truncate_log(&mut first);
        second.vnode.begin_sync(NODES[0]);
        let (_, request) = second.vnode.next_page().unwrap();
        let stage = Stage::new(&first.disk);
        let page = first.vnode.answer_sync(&request, &first.limits, &stage);
        let mut page = page.unwrap();
        // An earlier release may send such a page.
        page.bundle.records.clear();
        absorb(&mut second, &page);
        sync(&mut second, &first);
        assert!(second.row(&case.row).versions().is_empty(), "{}", case.row);
    }
}

#[test]
fn a_retry_and_its_delete_may_overtake_the_page_with_the_first_try() {
    for case in cases() {
        let History {
            owners: [mut first, _, mut third],
            retried,
            after,
            ..
        } = history(&case.write, &case.remove);
        truncate_log(&mut first);
        first.restart(99);
        third.vnode.begin_sync(NODES[0]);
        let (_, request) = third.vnode.next_page().unwrap();
        let stage = Stage::new(&first.disk);
        let page = first.vnode.answer_sync(&request, &first.limits, &stage);
        third.receive(&retried);
        third.receive(&after);
        absorb(&mut third, &page.unwrap());
        assert!(third.row(&case.row).versions().is_empty(), "{}", case.row);
    }
}
