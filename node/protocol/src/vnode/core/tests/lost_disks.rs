//! Bounded counters whose owners lose disks between an increment and its duplicate.

use crate::base::messages::{Change, Pull};
use crate::base::storage::{Stage, Table};
use crate::vnode::core::tests::bounded_counters::{available, balance, change, settle, synced};
use crate::vnode::core::tests::full_sync::{lose_the_disk, sync};
use crate::vnode::core::tests::{ID, NODES, Owner, pull_all};
use common::time::Time;
use crdt::Hlc;
use crdt::dots::DotSet;

/// Lets the owner at index `asking` compare clocks with the owner at index `answering`.
fn compare(owners: &mut [Owner; 3], (asking, answering): (usize, usize)) {
    let peer = NODES[answering];
    let fingerprint = owners[asking].vnode.fingerprint(peer).unwrap();
    owners[answering].vnode.observe(NODES[asking], &fingerprint);
    let difference = owners[answering].vnode.difference(&fingerprint);
    let vnode = &mut owners[asking].vnode;
    match difference {
        Some(difference) => vnode.handle_difference(Time::default(), peer, difference),
        None => vnode.handle_equal(peer),
    }
}

fn pull(owners: &mut [Owner; 3], (asking, from): (usize, usize)) {
    let mut pulling = std::mem::replace(&mut owners[asking], Owner::new(NODES[asking]));
    pulling.pull(&owners[from]);
    owners[asking] = pulling;
}

/// Pulls a single event with its dependencies.
fn pull_one(owners: &mut [Owner; 3], (asking, from): (usize, usize), change: &Change) {
    let mut want = DotSet::default();
    want.insert(change.event.dot);
    let pull = Pull {
        vnode: ID,
        incarnation: owners[asking].vnode.actor().nonce,
        want,
        have: owners[asking].vnode.clock().clone(),
        need: None,
    };
    let source = &owners[from];
    let answered = source
        .vnode
        .answer_pull(&pull, &source.limits, &Stage::new(&source.disk));
    let bundle = answered.unwrap().bundle;
    owners[asking].commit(|vnode, stage, _| vnode.absorb(Hlc::at(2_000), &bundle, stage).unwrap());
}

/// Cancels duplicates, and then sweeps the records as if the retry window were long over.
fn sweep(owner: &mut Owner) {
    owner.cancel_duplicates();
    owner.sweep_records_after(60);
}

fn all_available(owners: &mut [Owner; 3]) -> u64 {
    owners.iter_mut().map(available).sum()
}

/// The first owner's new disk has the second owner's add, but not yet the first owner's own
/// duplicate. Only the third owner has the duplicate, which arrived after that owner reported its
/// clock.
#[test]
fn an_add_stays_withheld_while_an_owner_may_have_lost_a_duplicate() {
    let mut owners = synced();
    let copy = change(&mut owners[0], 1, 9).unwrap();
    let added = change(&mut owners[1], 1, 9).unwrap();
    owners[2].receive(&added);
    owners.iter_mut().for_each(|o| o.vnode.handle_synced());
    compare(&mut owners, (1, 2));
    owners[2].receive(&copy);
    lose_the_disk(&mut owners[0]);
    compare(&mut owners, (0, 1));
    pull(&mut owners, (0, 1));
    owners[0].vnode.handle_synced();
    compare(&mut owners, (1, 0));
    owners[1].trim();
    assert_eq!(available(&mut owners[1]), 0);
    settle(&mut owners);
    assert_eq!(balance(&owners[0]), 9);
    assert_eq!(all_available(&mut owners), 9);
}

/// At least one other owner knows that the second owner's add is a duplicate, and has trimmed the
/// add's entry. The second owner loses its disk when records of that age have expired.
#[test]
fn an_owner_with_a_new_disk_learns_of_its_duplicates_however_late() {
    for (has_heard, third_has_heard) in [(false, true), (true, true), (false, false)] {
        let mut owners = synced();
        let copy = change(&mut owners[1], 1, 9).unwrap();
        let added = change(&mut owners[0], 1, 9).unwrap();
        for at in [0, 2] {
            owners[at].receive(&copy);
        }
        for (at, hears) in [(1, has_heard), (2, third_has_heard)] {
            owners[at].receive(if hears { &added } else { &[] });
        }
        owners.iter_mut().for_each(|o| o.vnode.handle_synced());
        for asking in [0, 2] {
            (0..3)
                .filter(|&other| other != asking)
                .for_each(|other| compare(&mut owners, (asking, other)));
            owners[asking].trim();
            sweep(&mut owners[asking]);
        }
        assert!(owners[2].stored(Table::Dotlog) <= 1);
        lose_the_disk(&mut owners[1]);
        let (before, after) = owners.split_at_mut(2);
        sync(&mut before[1], &after[0]);
        pull_all(&mut owners);
        settle(&mut owners);
        assert_eq!(
            all_available(&mut owners),
            9,
            "{has_heard} {third_has_heard}"
        );
        assert!(owners.iter().all(|owner| balance(owner) == 9));
    }
}

/// The third owner has one of two duplicates, and a record that lists both. All other disks are
/// lost.
#[test]
fn a_duplicate_that_is_lost_with_all_disks_withholds_no_rights() {
    for kept in [0, 1] {
        let mut owners = synced();
        let copies = [0, 1].map(|at: usize| change(&mut owners[at], 1, 9).unwrap());
        owners[0].receive(&copies[1]);
        owners[1].receive(&copies[0]);
        pull_one(&mut owners, (2, kept), &copies[kept][0]);
        let lost = copies[1 - kept][0].event.dot;
        assert!(!owners[2].vnode.clock().contains(lost));
        owners[..2].iter_mut().for_each(lose_the_disk);
        settle(&mut owners);
        let mut expected = [0, 0];
        expected[kept] = 9;
        assert_eq!([0, 1].map(|at: usize| available(&mut owners[at])), expected);
        for (at, op) in [(0, 2), (1, 3)] {
            change(&mut owners[at], op, 4).unwrap();
        }
        settle(&mut owners);
        owners.iter_mut().enumerate().for_each(|(at, owner)| {
            owner.restart(200 + at as u64);
        });
        settle(&mut owners);
        let expected = expected.map(|amount| amount + 4);
        assert_eq!([0, 1].map(|at: usize| available(&mut owners[at])), expected);
        assert!(owners.iter().all(|owner| balance(owner) == 17));
    }
}
