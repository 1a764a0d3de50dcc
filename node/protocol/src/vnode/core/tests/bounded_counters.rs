//! Bounded counters: which node may spend and when, and how duplicates are reverted.

use crate::base::messages::{Bundle, Change, KeyedRow, ReadRows, Selection};
use crate::base::storage::Stage;
use crate::vnode::core::tests::full_sync::{lose_the_disk, sync};
use crate::vnode::core::tests::{
    ID, NODES, Owner, changes, exchange_clocks, key, pull_all, tell_clocks,
};
use crate::vnode::core::{Action, Rejected};
use common::time::Time;
use crdt::kinds::Leaf;
use crdt::kinds::bounded::{Rights, part};
use crdt::{Context, Hlc};
use ring::NodeId;

/// Three owners that have compared clocks.
pub(super) fn synced() -> [Owner; 3] {
    let mut owners = NODES.map(Owner::new);
    exchange_clocks(&mut owners);
    owners
}

/// Changes the counter: adds, or with a negative amount spends.
pub(super) fn change(owner: &mut Owner, op: u64, amount: i64) -> Result<Vec<Change>, Rejected> {
    let written = owner.write(op, &Context::default(), Action::Bounded(amount))?;
    assert!(!written.repeated);
    Ok(changes(&written).to_vec())
}

/// All owners pull, sync, compare clocks and trim, until nothing is left to do.
pub(super) fn settle(owners: &mut [Owner; 3]) {
    for _ in 0..3 {
        pull_all(owners);
        exchange_clocks(owners);
        owners.iter_mut().for_each(|owner| {
            owner.cancel_duplicates();
            owner.trim();
        });
    }
    pull_all(owners);
    exchange_clocks(owners);
}

fn rights(owner: &Owner, node: NodeId) -> Rights {
    Rights::of(&owner.row(&key().row(Leaf::Rights, &part(node.0)))).unwrap()
}

/// Returns the additions less the spends.
pub(super) fn balance(owner: &Owner) -> i128 {
    let of = |node| {
        let rights = rights(owner, node);
        i128::from(rights.added) - i128::from(rights.used)
    };
    NODES.into_iter().map(of).sum()
}

/// Returns the value that a read shows.
fn shown(owner: &Owner) -> i128 {
    let read = ReadRows {
        vnode: ID,
        selection: Selection::Key(key()),
        whole_clock: false,
        durable: None,
        bodies_up_to: None,
        archive: None,
        with_windows: false,
        shown_at_ms: None,
    };
    let read = owner
        .vnode
        .read(&read, &owner.limits, &Stage::new(&owner.disk));
    let of = |keyed: &KeyedRow| {
        let rights = Rights::of(&keyed.row).unwrap();
        i128::from(rights.added) - i128::from(rights.used)
    };
    read.unwrap().unwrap().rows.iter().map(of).sum()
}

/// Returns the amount that the owner may spend now, taken from the rejection of an excessive spend.
pub(super) fn available(owner: &mut Owner) -> u64 {
    match change(owner, 99, -1_000) {
        Err(Rejected::Insufficient { available, .. }) => available,
        other => panic!("a spend of too much gives {other:?}"),
    }
}

#[test]
fn a_counter_is_changed_only_after_every_owner_has_reported_its_clock() {
    let mut owners = NODES.map(Owner::new);
    let waits_for = NODES[1];
    for amount in [5, -5] {
        let refused = change(&mut owners[0], 1, amount).unwrap_err();
        assert_eq!(refused, Rejected::NotWhole { waits_for });
    }
    tell_clocks(&mut owners);
    assert!(change(&mut owners[0], 1, 5).is_ok());
}

#[test]
fn a_node_that_lost_its_disk_does_not_spend_rights_twice() {
    let mut owners = synced();
    change(&mut owners[0], 1, 9).unwrap();
    settle(&mut owners);
    let spent = change(&mut owners[0], 2, -9).unwrap();
    owners[2].receive(&spent);
    // The first owner loses its disk, and only the third knows of the spend.
    owners[0] = Owner::new(NODES[0]);
    owners[0].restart(8);
    tell_clocks(&mut owners);
    let (first, others) = owners.split_at_mut(1);
    first[0].pull(&others[0]);
    assert_eq!(
        change(&mut first[0], 3, -9).unwrap_err(),
        Rejected::NotWhole {
            waits_for: NODES[1]
        }
    );
    settle(&mut owners);
    assert_eq!(balance(&owners[0]), 0);
}

#[test]
fn an_add_becomes_spendable_when_every_owner_holds_it() {
    let mut owners = synced();
    let added = change(&mut owners[0], 1, 9).unwrap();
    assert_eq!(available(&mut owners[0]), 0);
    owners[1].receive(&added);
    exchange_clocks(&mut owners);
    owners[0].trim();
    assert_eq!(available(&mut owners[0]), 0);
    owners[2].receive(&added);
    exchange_clocks(&mut owners);
    // The add is still withheld after a restart, and is released when its entry is trimmed.
    owners[0].restart(8);
    tell_clocks(&mut owners);
    assert_eq!(available(&mut owners[0]), 0);
    owners[0].trim();
    assert_eq!(available(&mut owners[0]), 9);
    change(&mut owners[0], 2, -9).unwrap();
    assert_eq!((available(&mut owners[0]), balance(&owners[0])), (0, 0));
}

#[test]
fn an_add_that_two_coordinators_applied_makes_its_rights_once() {
    let mut owners = synced();
    for owner in &mut owners[..2] {
        change(owner, 1, 9).unwrap();
    }
    pull_all(&mut owners);
    assert!(owners.iter().all(|owner| balance(owner) == 18));
    settle(&mut owners);
    assert!(owners.iter().all(|owner| balance(owner) == 9));
    assert_eq!([0, 1].map(|at: usize| available(&mut owners[at])), [9, 0]);
}

#[test]
fn a_duplicate_is_not_shown_while_it_cannot_be_taken_back() {
    for (amount, expected) in [(4, 22), (-4, 14)] {
        let mut owners = synced();
        for (op, owner) in owners[..2].iter_mut().enumerate() {
            change(owner, op as u64, 9).unwrap();
        }
        settle(&mut owners);
        for owner in &mut owners[..2] {
            change(owner, 5, amount).unwrap();
        }
        pull_all(&mut owners);
        owners[0].restart(8);
        tell_clocks(&mut owners);
        for _before_and_after in 0..2 {
            for owner in &mut owners {
                assert_eq!(shown(owner), i128::from(expected));
                let refused = change(owner, 99, -1_000);
                let Err(Rejected::Insufficient { value, .. }) = refused else {
                    panic!("{refused:?}")
                };
                assert_eq!(value, expected);
            }
            settle(&mut owners);
        }
        assert!(
            !owners
                .iter()
                .any(|owner| owner.vnode.has_duplicate_rights())
        );
    }
}

#[test]
fn a_duplicate_spend_is_taken_back_once_by_the_node_that_made_it() {
    let mut owners = with_a_duplicate_spend();
    assert!(owners.iter().all(|owner| balance(owner) == 10));
    exchange_clocks(&mut owners);
    assert!(owners[0].cancel_duplicates().is_empty() && owners[2].cancel_duplicates().is_empty());
    assert_eq!(owners[1].cancel_duplicates().len(), 1);
    assert!(owners[1].cancel_duplicates().is_empty());
    // The node does not refund the spend again after a restart, nor with a new disk.
    pull_all(&mut owners);
    owners[1].restart(8);
    settle(&mut owners);
    lose_the_disk(&mut owners[1]);
    let (before, after) = owners.split_at_mut(2);
    sync(&mut before[1], &after[0]);
    settle(&mut owners);
    assert!(owners.iter().all(|owner| balance(owner) == 14));
    assert_eq!(available(&mut owners[1]), 9);
}

/// Returns owners of a counter at 18, after two owners have applied the same spend of 4.
fn with_a_duplicate_spend() -> [Owner; 3] {
    with_a_duplicate(-4)
}

fn with_a_duplicate(amount: i64) -> [Owner; 3] {
    let mut owners = synced();
    for (op, owner) in owners[..2].iter_mut().enumerate() {
        change(owner, op as u64, 9).unwrap();
    }
    settle(&mut owners);
    for owner in &mut owners[..2] {
        change(owner, 5, amount).unwrap();
    }
    pull_all(&mut owners);
    owners
}

#[test]
fn a_duplicate_spend_is_taken_back_also_long_after_it_and_after_a_restart() {
    let mut owners = with_a_duplicate_spend();
    owners[1].restart(8);
    exchange_clocks(&mut owners);
    let long_after = Hlc::at(20 * 60 * 1_000);
    owners[1].commit(|vnode, stage, _| vnode.cancel_duplicates(long_after, stage).unwrap());
    assert_eq!(balance(&owners[1]), 14);
}

#[test]
fn every_owner_tells_a_backup_of_a_duplicate_spend_that_is_not_taken_back() {
    for mut owner in with_a_duplicate_spend() {
        owner.cancel_duplicates();
        let stage = Stage::new(&owner.disk);
        let twice = owner.vnode.state.counted_twice(0, &stage).unwrap();
        assert_eq!(Vec::from_iter(twice.into_values()), [-4]);
    }
}

#[test]
fn the_duplicate_of_a_node_that_has_left_stays_hidden_after_the_retry_window() {
    for (amount, value) in [(-4, 14), (4, 22)] {
        let [mut first, _left, mut third] = with_a_duplicate(amount);
        first.vnode.set_owners([NODES[2]]);
        third.vnode.set_owners([NODES[0]]);
        for _ in 0..2 {
            first.vnode.handle_synced();
            third.vnode.handle_synced();
            compare(&mut first, &mut third, NODES[2]);
            compare(&mut third, &mut first, NODES[0]);
        }
        for owner in [&mut first, &mut third] {
            owner.cancel_duplicates();
            owner.trim();
            assert!(owner.sweep_records_after(600) > 0);
            assert_eq!(shown(owner), value);
        }
    }
}

#[test]
fn a_record_of_a_duplicate_that_was_taken_back_comes_with_that_row() {
    let mut owners = synced();
    let counting = change(&mut owners[0], 1, 9).unwrap();
    let duplicate = change(&mut owners[1], 1, 9).unwrap();
    pull_all(&mut owners);
    exchange_clocks(&mut owners);
    assert_eq!(owners[1].cancel_duplicates().len(), 1);
    let mut refilling = Owner::new(NODES[2]);
    refilling.receive(&duplicate);
    refilling.pull_only(&owners[1], [counting[0].event.dot].into_iter().collect());
    assert_eq!(shown(&refilling), 9);
}

#[test]
fn a_node_with_an_old_disk_does_not_take_a_spend_back_again() {
    let mut owners = with_a_duplicate_spend();
    let old = owners[1].disk.0.clone();
    settle(&mut owners);
    for minutes in [0, 60, 120] {
        owners[2].sweep_records_after(minutes);
    }
    assert_eq!(owners[2].vnode.records(), 0);
    owners[1].disk.0 = old;
    owners[1].restart(8);
    let [_, restored, source] = &mut owners;
    sync(restored, source);
    restored.restart(9);
    settle(&mut owners);
    assert!(owners.iter().all(|owner| balance(owner) == 14));
}

#[test]
fn rights_are_given_by_a_row_and_spent_where_it_has_arrived() {
    let mut owners = synced();
    change(&mut owners[0], 1, 9).unwrap();
    settle(&mut owners);
    let refused = Rejected::Insufficient {
        asked: 3,
        available: 0,
        value: 9,
    };
    assert_eq!(change(&mut owners[1], 2, -3), Err(refused));
    let given = owners[0].commit(|vnode, stage, _| {
        let given = vnode
            .rights_writer()
            .give(Hlc::at(4_000), &key(), NODES[1], 3, stage);
        given.unwrap().unwrap()
    });
    assert_eq!(available(&mut owners[1]), 0);
    owners[1].receive(&[given]);
    // The first owner gives half of its rights, since that is more than was requested.
    assert_eq!([0, 1].map(|at: usize| available(&mut owners[at])), [5, 4]);
    change(&mut owners[1], 2, -3).unwrap();
    assert_eq!(balance(&owners[1]), 6);
}

#[test]
fn rights_are_evened_out_among_the_reachable_owners() {
    let mut owners = synced();
    change(&mut owners[0], 1, 9).unwrap();
    settle(&mut owners);
    let even_out = |owner: &mut Owner, reachable: &[NodeId]| {
        let reachable = reachable.iter().copied().collect();
        owner.commit(|vnode, stage, _| {
            vnode.note_uneven(&key());
            let gifts = vnode
                .rights_writer()
                .even_out_rights(Hlc::at(4_000), &reachable, stage);
            gifts.unwrap()
        })
    };
    let held = |owners: &mut [Owner; 3]| [0, 1, 2].map(|at: usize| available(&mut owners[at]));
    let gifts = even_out(&mut owners[0], &NODES[1..2]);
    owners[1..].iter_mut().for_each(|owner| {
        owner.receive(&gifts);
    });
    assert_eq!(held(&mut owners), [5, 4, 0]);
    assert!(even_out(&mut owners[0], &NODES[1..2]).is_empty());
    // The third owner is reachable again. Each other owner covers part of the shortfall with a
    // single event.
    let gifts = [0, 1].map(|at: usize| even_out(&mut owners[at], &NODES));
    assert_eq!([1, 1], [0, 1].map(|at: usize| gifts[at].len()));
    for gifts in &gifts {
        owners.iter_mut().for_each(|owner| {
            owner.receive(gifts);
        });
    }
    assert_eq!(held(&mut owners), [3, 3, 3]);
    assert!((0..3).all(|at| even_out(&mut owners[at], &NODES).is_empty()));
}

/// Lets `asking` compare its clock with the clock of `answering`.
fn compare(asking: &mut Owner, answering: &mut Owner, peer: NodeId) {
    let fingerprint = asking.vnode.fingerprint(peer).unwrap();
    let vnode = &mut asking.vnode;
    match answering.vnode.difference(&fingerprint) {
        Some(difference) => vnode.handle_difference(Time::default(), peer, difference),
        None => vnode.handle_equal(peer),
    }
}

#[test]
fn the_first_owner_inherits_the_rights_that_a_node_had_not_spent_when_it_left() {
    let mut owners = synced();
    change(&mut owners[2], 1, 9).unwrap();
    settle(&mut owners);
    let spent = change(&mut owners[2], 2, -3).unwrap();
    let [mut first, mut second, _left] = owners;
    second.receive(&spent);
    first.vnode.set_owners([NODES[1]]);
    second.vnode.set_owners([NODES[0]]);
    let even_out = |owner: &mut Owner| {
        owner.commit(|vnode, stage, _| {
            vnode.note_uneven(&key());
            let gifts = vnode
                .rights_writer()
                .even_out_rights(Hlc::at(4_000), &NODES.into(), stage);
            gifts.unwrap()
        })
    };
    assert!(even_out(&mut first).is_empty(), "the owners still change");
    first.vnode.set_first_owner(Some(NODES[0]));
    second.vnode.set_first_owner(Some(NODES[0]));
    assert!(even_out(&mut first).is_empty(), "it has heard nobody");
    compare(&mut first, &mut second, NODES[1]);
    assert!(even_out(&mut first).is_empty(), "it lacks the spend");
    first.pull(&second);
    for owner in [&mut first, &mut second] {
        owner.vnode.handle_synced();
    }
    compare(&mut first, &mut second, NODES[1]);
    compare(&mut second, &mut first, NODES[0]);
    first.trim();
    second.trim();
    assert!(
        even_out(&mut second).is_empty(),
        "it is not the first owner"
    );
    let gifts = even_out(&mut first);
    second.receive(&gifts);
    assert_eq!([&mut first, &mut second].map(available), [3, 3]);
    assert_eq!(balance(&second), 6);
}

#[test]
fn an_add_is_released_as_soon_as_every_owner_has_confirmed_it() {
    let mut owners = synced();
    let added = change(&mut owners[0], 1, 9).unwrap();
    let release = |owner: &mut Owner| {
        owner.commit(|vnode, stage, limits| {
            vnode
                .trimmer()
                .release_added(&key(), limits, stage)
                .unwrap()
        })
    };
    let withheld = |owner: &Owner| {
        let stage = Stage::new(&owner.disk);
        owner.vnode.state.rights(&stage).withheld_events(&key())
    };
    assert!(withheld(&owners[0]).contains(added[0].event.dot));
    owners[1].receive(&added);
    exchange_clocks(&mut owners);
    assert!(!release(&mut owners[0]), "the third owner lacks it");
    owners[2].receive(&added);
    exchange_clocks(&mut owners);
    assert!(release(&mut owners[0]));
    assert_eq!(available(&mut owners[0]), 9);
    assert!(withheld(&owners[0]).is_empty() && !release(&mut owners[0]));
}

#[test]
fn a_running_total_is_not_applied_without_its_earlier_increments() {
    let mut owners = synced();
    let first = change(&mut owners[0], 1, 5).unwrap();
    let second = change(&mut owners[0], 2, 4).unwrap();
    let lacks = |owner: &Owner, changes: &[Change]| owner.vnode.lacks_increments(changes);
    assert_eq!(lacks(&owners[1], &second), Some(key()));
    assert_eq!(lacks(&owners[1], &[&first[..], &second].concat()), None);
    owners[1].receive(&first);
    assert_eq!(lacks(&owners[1], &second), None);
}

#[test]
fn changes_of_an_earlier_incarnation_are_outdated_once_the_next_one_compares_clocks() {
    let mut owners = synced();
    let late = change(&mut owners[0], 1, 5).unwrap();
    let bundle = |owner: &Owner| Bundle {
        sender: owner.vnode.actor().nonce,
        rows: vec![KeyedRow {
            key: key().row(Leaf::Rights, &part(1)),
            row: owner.row(&key().row(Leaf::Rights, &part(1))),
        }],
        ..Bundle::default()
    };
    let late_bundle = bundle(&owners[0]);
    assert!(!owners[1].vnode.are_outdated(&late));
    let earlier = owners[0].vnode.fingerprint(NODES[1]).unwrap();
    owners[1].vnode.observe(NODES[0], &earlier);
    owners[0].restart(8);
    let fingerprint = owners[0].vnode.fingerprint(NODES[1]).unwrap();
    owners[1].vnode.observe(NODES[0], &fingerprint);
    assert!(owners[1].vnode.are_outdated(&late));
    assert!(owners[1].vnode.is_bundle_outdated(NODES[0], &late_bundle));
    // A late fingerprint does not make the earlier incarnation current again.
    owners[1].vnode.observe(NODES[0], &earlier);
    assert!(owners[1].vnode.are_outdated(&late));
    // The new incarnation and the other owners may still send the same rows.
    assert!(
        !owners[1]
            .vnode
            .is_bundle_outdated(NODES[0], &bundle(&owners[0]))
    );
    assert!(!owners[1].vnode.is_bundle_outdated(NODES[2], &late_bundle));
}
