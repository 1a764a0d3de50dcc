//! An add or an assignment overwrites the versions at its coordinator. So a duplicate of a write
//! may have replaced other clients' writes, which must not be lost when another duplicate is
//! removed.

use bytes::Bytes;

use crate::base::keys::RowKey;
use crate::vnode::core::tests::{NODES, Owner, changes, command, edit, key, pull_all};
use crate::vnode::core::{Action, Written};
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, remove_wins, value};

/// An element of a set and a register: the write, the removal, and the row.
fn cases() -> [(Action, Action, RowKey); 2] {
    let e = || vec![Bytes::from("e")];
    [
        (
            Action::each(Leaf::Element, e(), &Update::Add),
            Action::each(Leaf::Element, e(), &Update::Remove),
            key().row(Leaf::Element, b"e"),
        ),
        (
            assign("a"),
            Action::Clear(Some(Leaf::Register)),
            key().row(Leaf::Register, b""),
        ),
    ]
}

fn assign(value: &'static str) -> Action {
    Action::one(Leaf::Register, Update::Assign(value.into()))
}

/// Writes at an owner, `age_ms` after the first try of the operation.
fn write(owner: &mut Owner, operation: u64, age_ms: u64, action: Action) -> Written {
    let mut command = command(operation, vec![edit(&[], action)]);
    command.age_ms = age_ms;
    owner.run(&command).unwrap()
}

fn count(owner: &Owner, row: &RowKey) -> usize {
    owner.row(row).versions().len()
}

/// Replicates everything, including removals of aliases, and asserts that each owner has `versions`
/// versions.
fn end_with(mut owners: [Owner; 3], row: &RowKey, versions: usize) {
    (0..2).for_each(|_| pull_all(&mut owners));
    for owner in &owners {
        assert_eq!(count(owner, row), versions, "{row}");
    }
}

/// Two clients write the same value. The first client's retry reaches an owner that has seen only
/// the second write. So each operation overwrites the other, although nobody has removed anything.
#[test]
fn a_version_that_only_other_writes_have_overwritten_stays() {
    for age_ms in [0, 1_000] {
        for (put, _, row) in cases() {
            let mut owners = NODES.map(Owner::new);
            write(&mut owners[0], 1, 0, put.clone());
            let second = write(&mut owners[0], 2, 0, put.clone());
            owners[1].receive(changes(&second));
            write(&mut owners[1], 1, age_ms, put.clone());
            end_with(owners, &row, 1);
        }
    }
}

/// The first duplicate overwrote a version of the third writer. The second duplicate did not, and
/// is removed.
#[test]
fn a_duplicate_that_alone_overwrote_a_version_survives_the_removal_of_the_other() {
    for (put, remove, row) in cases() {
        let mut owners = NODES.map(Owner::new);
        write(&mut owners[0], 3, 0, put.clone());
        write(&mut owners[0], 1, 0, put.clone());
        write(&mut owners[1], 1, 1_000, put);
        write(&mut owners[1], 2, 0, remove);
        assert_eq!(count(&owners[1], &row), 0, "{row}");
        end_with(owners, &row, 1);
    }
}

/// Only the first duplicate overwrote the third writer's version, but the removal of the second
/// duplicate covers that version too.
#[test]
fn both_duplicates_are_removed_if_the_removal_covers_the_overwritten_version() {
    for (put, remove, row) in cases() {
        let mut owners = NODES.map(Owner::new);
        let third = write(&mut owners[0], 3, 0, put.clone());
        owners[1].receive(changes(&third));
        write(&mut owners[0], 1, 0, put.clone());
        write(&mut owners[1], 1, 1_000, put);
        assert_eq!(count(&owners[1], &row), 2, "{row}");
        write(&mut owners[1], 2, 0, remove);
        end_with(owners, &row, 0);
    }
}

#[test]
fn duplicates_that_overwrote_the_same_version_are_removed_together() {
    for (put, remove, row) in cases() {
        let mut owners = NODES.map(Owner::new);
        let third = write(&mut owners[0], 3, 0, put.clone());
        owners[1].receive(changes(&third));
        owners[2].receive(changes(&third));
        let first = write(&mut owners[0], 1, 0, put.clone());
        let again = write(&mut owners[1], 1, 0, put);
        let removed = write(&mut owners[1], 2, 0, remove);
        for written in [&first, &again, &removed] {
            owners[2].receive(changes(written));
        }
        assert_eq!(count(&owners[2], &row), 0, "{row}");
    }
}

/// A retry becomes a sibling of values assigned since its first try, and is removed when the first
/// try arrives.
#[test]
fn a_retry_does_not_win_over_an_assignment_that_has_overwritten_its_first_try() {
    let mut owners = NODES.map(Owner::new);
    let row = key().row(Leaf::Register, b"");
    write(&mut owners[0], 1, 0, assign("first"));
    let second = write(&mut owners[0], 2, 0, assign("second"));
    owners[1].receive(changes(&second));
    write(&mut owners[1], 1, 1_000, assign("first"));
    assert_eq!(count(&owners[1], &row), 2);
    (0..2).for_each(|_| pull_all(&mut owners));
    for owner in &owners {
        assert_eq!(count(owner, &row), 1);
        assert_eq!(value::latest(&owner.row(&row)).unwrap().value, "second");
    }
}

/// The next write that is not a retry overwrites all siblings.
#[test]
fn retries_leave_a_bounded_number_of_siblings() {
    let mut owner = Owner::new(NODES[0]);
    let row = key().row(Leaf::Register, b"");
    for operation in 1..100 {
        write(&mut owner, operation, 1_000, assign("again"));
        assert!(count(&owner, &row) <= 17);
    }
    write(&mut owner, 100, 0, assign("once"));
    assert_eq!(count(&owner, &row), 1);
}

/// The context in the answer to a retry covers the siblings that the retry kept. The client's next
/// write then has the same effect as after a first try.
#[test]
fn a_removal_after_a_retry_also_removes_its_siblings() {
    for (put, remove, row) in cases() {
        let mut owner = Owner::new(NODES[0]);
        write(&mut owner, 1, 0, put.clone());
        let again = {
            let mut command = command(5_000, vec![edit(&[], put)]);
            command.age_ms = 100;
            owner.run(&command).unwrap()
        };
        assert_eq!(count(&owner, &row), 2, "{row}");
        owner.write(5_001, &again.contexts[0], remove).unwrap();
        assert_eq!(count(&owner, &row), 0, "{row}");
    }
}

/// The older version could have the timestamp of a fast clock, and would then win.
#[test]
fn a_retry_overwrites_the_versions_that_its_client_has_seen() {
    for (put, _, row) in cases() {
        let mut owner = Owner::new(NODES[0]);
        let seen = write(&mut owner, 1, 0, put.clone());
        let mut command = command(2, vec![edit(&[], put)]);
        command.age_ms = 100;
        command.targets[0].context = seen.contexts[0].clone();
        owner.run(&command).unwrap();
        assert_eq!(count(&owner, &row), 1, "{row}");
    }
}

/// An offer subsumes the overwritten values, so a retry need not keep siblings.
#[test]
fn a_retried_offer_leaves_no_siblings() {
    let mut owner = Owner::new(NODES[0]);
    let row = key().row(Leaf::Max, b"");
    for operation in 1..9 {
        let offer = Update::Offer(i64::try_from(operation).unwrap());
        write(&mut owner, operation, 1_000, Action::one(Leaf::Max, offer));
        assert_eq!(count(&owner, &row), 1);
    }
}

/// An older sibling would otherwise reappear when the retry expires.
#[test]
fn an_expiring_retry_overwrites_older_versions() {
    let mut owner = Owner::new(NODES[0]);
    let row = key().row(Leaf::Register, b"");
    write(&mut owner, 1, 0, assign("older"));
    let mut command = command(5_000, vec![edit(&[], assign("newer"))]);
    command.age_ms = 100;
    command.ttl_ms = Some(60_000);
    owner.run(&command).unwrap();
    assert_eq!(count(&owner, &row), 1);
    assert_eq!(value::latest(&owner.row(&row)).unwrap().value, "newer");
}

/// In a remove-wins set an add has an effect only if it overwrites the removals before it. A
/// removal that is newer than the first try, and was written over something that is not here, may
/// have seen the first try.
#[test]
fn a_retried_add_overwrites_only_removals_that_have_not_seen_its_first_try() {
    let mut owner = Owner::new(NODES[0]);
    let element = |update| Action::each(Leaf::RemoveWinsElement, vec![Bytes::from("e")], &update);
    let row = key().row(Leaf::RemoveWinsElement, b"e");
    write(&mut owner, 1, 0, element(Update::Remove));
    write(&mut owner, 2, 1_000, element(Update::Add));
    assert!(remove_wins::contains(&owner.row(&row)));
    let mut others = [NODES[1], NODES[2]].map(Owner::new);
    write(&mut others[0], 3, 0, element(Update::Add));
    let removed = write(&mut others[0], 4, 0, element(Update::Remove));
    others[1].receive(changes(&removed));
    write(&mut others[1], 3, 1_000, element(Update::Add));
    assert_eq!(count(&others[1], &row), 2);
    assert!(!remove_wins::contains(&others[1].row(&row)));
}
