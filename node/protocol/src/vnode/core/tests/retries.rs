//! Retries are recognised, and count once.

use bytes::Bytes;

use crate::mutants::{Mutant, assert_catches};
use crate::vnode::core::tests::full_sync::{lose_the_disk, sync};
use crate::vnode::core::tests::{
    NODES, Owner, batch, changes, command, edit, exchange_clocks, key, key_of, pull_all, put,
    tell_clocks,
};
use crate::vnode::core::{Action, Command, Rejected, Sending};
use crate::vnode::retries::RetryWindow;
use common::time::Time;
use crdt::Context;
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, hll};
use ring::NodeId;

#[test]
fn a_retried_put_is_one_version_and_the_other_owners_confirm_it_again() {
    let mut owner = Owner::new(NodeId(1));
    let first = owner.write(1, &Context::default(), put("a")).unwrap();
    let again = owner.write(1, &Context::default(), put("a")).unwrap();
    assert!(again.repeated && !first.repeated);
    assert_eq!(again.contexts, first.contexts);
    let Sending::Again(dots) = again.sending else {
        panic!("no owner is asked")
    };
    assert!(dots.len() == 1 && dots.contains(changes(&first)[0].event.dot));
    assert_eq!(owner.values(), ["a"]);
}

#[test]
fn the_durable_clock_of_a_peer_does_not_count_after_its_restart() {
    let mut owners = NODES.map(Owner::new);
    let none = Context::default();
    owners[0].write(1, &none, put("a")).unwrap();
    pull_all(&mut owners);
    exchange_clocks(&mut owners);
    assert!(owners[0].trim() > 0);
    let [one, two, _] = &mut owners;
    let holders = |one: &mut Owner| one.write(1, &none, put("a")).unwrap().sending;
    let observe = |one: &mut Owner, two: &mut Owner| {
        let fingerprint = two.vnode.fingerprint(NODES[0]).unwrap();
        one.vnode.observe(NODES[1], &fingerprint);
    };
    observe(one, two);
    assert_eq!(holders(one), Sending::Held(NODES[1..].to_vec()));
    two.write(2, &none, put("b")).unwrap();
    let asked = one.vnode.fingerprint(NODES[1]).unwrap();
    let late = two.vnode.difference(&asked).unwrap();
    lose_the_disk(two);
    observe(one, two);
    assert_eq!(holders(one), Sending::Held(vec![NODES[2]]));
    // The answer that the earlier incarnation sent arrives only now.
    one.vnode.handle_difference(Time::default(), NODES[1], late);
    assert_eq!(holders(one), Sending::Held(vec![NODES[2]]));
    // The clock that the new incarnation reports does count.
    sync(two, one);
    exchange_clocks(&mut owners);
    assert_eq!(holders(&mut owners[0]), Sending::Held(NODES[1..].to_vec()));
}

#[test]
fn an_increment_applied_at_two_coordinators_counts_once() {
    let mut owners: Vec<Owner> = NODES.into_iter().map(Owner::new).collect();
    owners[0]
        .write(1, &Context::default(), Action::Increment(5))
        .unwrap();
    owners[1]
        .write(1, &Context::default(), Action::Increment(5))
        .unwrap();
    owners[0]
        .write(2, &Context::default(), Action::Increment(1))
        .unwrap();
    pull_all(&mut owners);
    assert!(owners.iter().all(|owner| owner.counter() == 6));
}

#[test]
fn a_retried_increment_is_recognised_after_a_restart_and_at_another_coordinator() {
    let mut a = Owner::new(NodeId(1));
    let mut b = Owner::new(NodeId(2));
    let written = a
        .write(1, &Context::default(), Action::Increment(5))
        .unwrap();
    b.receive(changes(&written));
    a.restart(8);
    assert!(
        a.write(1, &Context::default(), Action::Increment(5))
            .unwrap()
            .repeated
    );
    assert!(
        b.write(1, &Context::default(), Action::Increment(5))
            .unwrap()
            .repeated
    );
    assert_eq!((a.counter(), b.counter()), (5, 5));
    let reused = b
        .write(1, &Context::default(), Action::Increment(6))
        .unwrap_err();
    assert_eq!(reused, Rejected::OperationReused);
}

#[test]
fn a_retried_delete_removes_no_more_than_its_first_try_saw() {
    let mut owner = Owner::new(NodeId(1));
    owner.write(1, &Context::default(), put("a")).unwrap();
    owner
        .write(2, &Context::default(), Action::Clear(Some(Leaf::Value)))
        .unwrap();
    owner.write(3, &Context::default(), put("b")).unwrap();
    assert!(
        owner
            .write(2, &Context::default(), Action::Clear(Some(Leaf::Value)))
            .unwrap()
            .repeated
    );
    assert_eq!(owner.values(), ["b"]);
}

#[test]
fn an_operation_is_refused_after_the_retry_window() {
    let mut owner = Owner::new(NodeId(1));
    let command = Command {
        age_ms: RetryWindow::DEFAULT.milliseconds() + 1,
        ..command(1, vec![edit(&[], Action::Increment(1))])
    };
    let refused = owner.run(&command);
    assert_eq!(refused, Err(Rejected::TooLate { window_ms: 900_000 }));
}

/// Returns every kind of action, each paired with any action that must run first.
fn changes_of_all_sorts() -> Vec<(Option<Action>, Action)> {
    let e = || vec![Bytes::from("e"), Bytes::from("f")];
    let add = |leaf| Action::each(leaf, e(), &Update::Add);
    let insert = || Action::each(Leaf::Item, e(), &Update::Insert("x".into()));
    let remove = |leaf| Action::each(leaf, e(), &Update::Remove);
    let switch = |leaf, on| Action::one(leaf, Update::Switch(on));
    let mut all = vec![
        (None, put("a")),
        (None, assign("a")),
        (None, Action::Increment(5)),
        (None, Action::Bounded(5)),
        (None, Action::one(Leaf::Max, Update::Offer(5))),
        (None, Action::one(Leaf::Min, Update::Offer(5))),
        (None, Action::Update(Leaf::Sketch, hll::updates([5]))),
        (None, insert()),
        (Some(insert()), remove(Leaf::Item)),
        (Some(put("a")), Action::Clear(Some(Leaf::Value))),
        (Some(put("a")), Action::Clear(None)),
        (None, add(Leaf::GrowElement)),
    ];
    for leaf in [Leaf::Element, Leaf::RemoveWinsElement] {
        all.push((None, add(leaf)));
        all.push((Some(add(leaf)), remove(leaf)));
    }
    for leaf in [Leaf::Flag, Leaf::DisableFlag] {
        all.push((None, switch(leaf, true)));
        all.push((Some(switch(leaf, true)), switch(leaf, false)));
    }
    all
}

fn assign(value: &'static str) -> Action {
    Action::one(Leaf::Register, Update::Assign(value.into()))
}

/// Another change of the same sort.
fn other(action: &Action) -> Action {
    match action {
        Action::Put(_) | Action::PutDefault(_) => put("b"),
        Action::Increment(amount) => Action::Increment(amount + 1),
        Action::Bounded(amount) => Action::Bounded(amount + 1),
        Action::Update(leaf, updates) => match &updates[..] {
            [(_, Update::Assign(_))] => assign("b"),
            [(_, Update::Offer(_))] => Action::one(*leaf, Update::Offer(6)),
            [(_, Update::Switch(on))] => Action::one(*leaf, Update::Switch(!on)),
            [(_, Update::Observe(_))] => Action::Update(*leaf, hll::updates([u64::MAX])),
            all => Action::Update(*leaf, all[1..].to_vec()),
        },
        Action::Clear(Some(_)) => Action::Clear(None),
        Action::Clear(None) => Action::Clear(Some(Leaf::Value)),
    }
}

#[test]
fn every_coordinator_notices_an_operation_id_that_is_reused_for_another_change() {
    for (before, first) in changes_of_all_sorts() {
        let mut owners = NODES.map(Owner::new);
        // Bounded counters accept changes only after every owner has reported its clock.
        tell_clocks(&mut owners);
        let [mut a, mut b, mut c] = owners;
        let none = Context::default();
        if let Some(before) = before {
            let written = a.write(9, &none, before).unwrap();
            b.receive(changes(&written));
        }
        let written = a.write(1, &none, first.clone()).unwrap();
        b.receive(changes(&written));
        c.pull(&b);
        for owner in [&mut a, &mut b, &mut c] {
            for nonce in [8, 9] {
                let refused = owner.write(1, &none, other(&first));
                assert_eq!(refused, Err(Rejected::OperationReused), "{first:?}");
                owner.restart(nonce);
            }
            let again = owner.write(1, &none, first.clone()).unwrap();
            assert!(again.repeated, "{first:?}");
        }
        assert_eq!(a.vnode.clock(), c.vnode.clock(), "{first:?}");
    }
}

#[test]
fn two_changes_under_one_id_both_count_if_a_pull_interleaves_their_events() {
    for (value, counter) in [(b"a", b"b"), (b"b", b"a")] {
        let [mut a, mut b, mut c] = NODES.map(Owner::new);
        for (owner, amount) in [(&mut a, 1), (&mut b, 2)] {
            // The puts alone would be attempts of the same write.
            let changed = vec![
                (key_of(value), vec![edit(&[], put("x"))]),
                (key_of(counter), vec![edit(&[], Action::Increment(amount))]),
            ];
            owner.run(&batch(1, changed)).unwrap();
        }
        a.pull(&b);
        c.pull(&a);
        c.cancel_duplicates();
        assert_eq!(c.counter_at(&key_of(counter), &[]), 3);
        assert_eq!(c.vnode.clock(), a.vnode.clock(), "nothing was cancelled");
    }
}

#[test]
fn two_changes_under_one_id_both_count_if_one_arrives_in_parts() {
    assert_catches(Mutant::PartTakenForAttempt, || {
        let [mut a, mut b, _] = NODES.map(Owner::new);
        let second = |value| (key_of(b"second"), vec![edit(&[], put(value))]);
        let first = (key(), vec![edit(&[], put("kept"))]);
        let written = a.run(&batch(1, vec![first, second("x")])).unwrap();
        let counter = (key_of(b"counter"), vec![edit(&[], Action::Increment(1))]);
        b.run(&batch(1, vec![counter, second("y")])).unwrap();
        // A truncated log no longer tells which rows belong together. The part that comes first
        // looks like another attempt of the local change.
        let mut bundle = b.bundle_from(&a, a.vnode.clock().dots().clone());
        let part = &changes(&written)[1].event.row;
        bundle.rows.retain(|keyed| keyed.key == *part);
        b.absorb(&bundle);
        b.pull(&a);
        b.values() == ["kept"]
    });
}

#[test]
fn a_write_that_changes_nothing_leaves_no_record() {
    let mut owner = Owner::new(NodeId(1));
    let none = Context::default();
    let clear = || Action::Clear(Some(Leaf::Element));
    let cleared = owner.write(1, &none, clear()).unwrap();
    assert_eq!(cleared.sending, Sending::Nothing);
    assert_eq!(owner.vnode.records(), 0);
    // So the operation id is still unused, and the same write is applied when there is something to
    // remove.
    let add = Action::each(Leaf::Element, vec!["e".into()], &Update::Add);
    owner.write(2, &none, add.clone()).unwrap();
    let cleared = owner.write(1, &none, clear()).unwrap();
    assert!(!cleared.repeated && changes(&cleared).len() == 1);
    let reused = owner.write(1, &none, add);
    assert_eq!(reused, Err(Rejected::OperationReused));
}

#[test]
fn a_share_is_applied_if_its_earlier_increments_are_here_whatever_else_is_missing() {
    let mut one = Owner::new(NODES[0]);
    let mut two = Owner::new(NODES[1]);
    let both = |op| {
        let edits = [["a"], ["b"]].map(|name| edit(&name, Action::Increment(1)));
        command(op, edits.to_vec())
    };
    // One write changes two counters.
    let first = changes(&one.run(&both(1)).unwrap()).to_vec();
    assert_eq!(two.vnode.lacks_increments(&first), None);
    two.receive(&first);
    // Another write is lost on its way.
    one.write(2, &Context::default(), put("lost")).unwrap();
    let second = changes(&one.run(&both(3)).unwrap()).to_vec();
    let third = changes(&one.run(&both(4)).unwrap()).to_vec();
    assert_eq!(two.vnode.lacks_increments(&second), None);
    assert!(two.vnode.lacks_increments(&third).is_some());
    two.receive(&second);
    assert_eq!(two.vnode.lacks_increments(&third), None);
}

#[test]
fn an_operation_is_recognised_after_hours_if_an_owner_was_away_with_a_copy() {
    let mut owners: [Owner; 3] = NODES.map(Owner::new);
    for owner in &mut owners[..2] {
        let add = Action::Increment(5);
        owner.write(1, &Context::default(), add).unwrap();
    }
    // The second coordinator fails before replicating its copy.
    let (first, others) = owners.split_at_mut(1);
    others[1].pull(&first[0]);
    for owner in &mut owners {
        owner.sweep_records_after(600);
    }
    for _ in 0..3 {
        pull_all(&mut owners);
        exchange_clocks(&mut owners);
        owners.iter_mut().for_each(|owner| {
            owner.cancel_duplicates();
        });
    }
    assert_eq!(owners.map(|owner| owner.counter()), [5; 3]);
}

#[test]
fn an_operation_is_recognised_after_a_pass_that_keeps_its_record() {
    let mut owner = Owner::new(NODES[0]);
    let none = Context::default();
    for op in [1, 3, 2] {
        owner.write(op, &none, put("value")).unwrap();
    }
    owner.sweep_records_after(0);
    for op in 1..=3 {
        assert!(owner.write(op, &none, put("value")).unwrap().repeated);
    }
    assert!(!owner.write(4, &none, put("value")).unwrap().repeated);
}
