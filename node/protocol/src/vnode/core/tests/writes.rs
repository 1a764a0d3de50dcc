//! Writes, and how they reach the other owners.

use std::num::NonZeroU8;

use bytes::Bytes;

use crate::base::messages::Pull;
use crate::base::storage::{Stage, Table};
use crate::vnode::core::tests::{
    ID, NODES, Owner, batch, changes, command, edit, exchange_clocks, key_of, put,
};
use crate::vnode::core::{Action, Rejected};
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use crdt::{Context, Hlc};
use ring::NodeId;
use wire::Siblings;

#[test]
fn a_write_replaces_what_its_context_covers_and_is_a_sibling_of_the_rest() {
    let mut owner = Owner::new(NodeId(1));
    let first = owner.write(1, &Context::default(), put("a")).unwrap();
    owner.write(2, &first.contexts[0], put("b")).unwrap();
    assert_eq!(owner.values(), ["b"]);
    owner.write(3, &Context::default(), put("c")).unwrap();
    assert_eq!(owner.values(), ["b", "c"]);
}

#[test]
fn a_removal_with_an_empty_context_removes_nothing_and_one_without_removes_everything() {
    for clear in [Action::Clear(None), Action::Clear(Some(Leaf::Value))] {
        let mut owner = Owner::new(NodeId(1));
        owner.write(1, &Context::default(), put("a")).unwrap();
        let mut delete = command(2, vec![edit(&[], clear.clone())]);
        delete.targets[0].has_context = true;
        owner.run(&delete).unwrap();
        assert_eq!(owner.values(), ["a"]);
        owner.write(3, &Context::default(), clear).unwrap();
        assert!(owner.values().is_empty());
    }
}

#[test]
fn two_interleaved_writers_never_see_more_than_two_siblings() {
    let mut owner = Owner::new(NodeId(1));
    let mut left = Context::default();
    let mut right = Context::default();
    for round in 0..50 {
        left = owner.write(2 * round, &left, put("l")).unwrap().contexts[0].clone();
        right = owner
            .write(2 * round + 1, &right, put("r"))
            .unwrap()
            .contexts[0]
            .clone();
        assert!(owner.values().len() <= 2);
    }
}

#[test]
fn a_write_over_the_sibling_limit_is_refused_and_nothing_is_dropped() {
    let mut owner = Owner::new(NodeId(1));
    for op in 0..64 {
        owner.write(op, &Context::default(), put("x")).unwrap();
    }
    let refused = owner.write(64, &Context::default(), put("y")).unwrap_err();
    assert_eq!(refused, Rejected::TooManySiblings { limit: 64 });
    assert_eq!(owner.values().len(), 64);
}

#[test]
fn a_bucket_may_keep_fewer_siblings_or_only_the_latest_that_its_coordinator_knows() {
    let mut owners = [1, 2].map(|id| Owner::new(NodeId(id)));
    let put = |op, value, siblings| {
        let mut command = command(op, vec![edit(&[], put(value))]);
        command.targets[0].siblings = siblings;
        command
    };
    let two = Siblings::Keep(NonZeroU8::new(2).unwrap());
    owners[0].run(&put(1, "a", two)).unwrap();
    owners[0].run(&put(2, "b", two)).unwrap();
    let refused = owners[0].run(&put(3, "c", two)).unwrap_err();
    assert_eq!(refused, Rejected::TooManySiblings { limit: 2 });
    assert_eq!(owners[0].values(), ["a", "b"]);

    let elsewhere = owners[1].run(&put(4, "d", Siblings::Latest)).unwrap();
    owners[0].run(&put(5, "e", Siblings::Latest)).unwrap();
    assert_eq!(owners[0].values(), ["e"]);
    owners[0].receive(changes(&elsewhere));
    assert_eq!(owners[0].values().len(), 2);
    owners[0].run(&put(6, "f", Siblings::Latest)).unwrap();
    assert_eq!(owners[0].values(), ["f"]);
}

#[test]
fn a_delete_leaves_nothing_once_every_owner_holds_it_durably() {
    let mut owners: Vec<Owner> = NODES.into_iter().map(Owner::new).collect();
    let written = owners[0].write(1, &Context::default(), put("a")).unwrap();
    let deleted = owners[0]
        .write(2, &written.contexts[0], Action::Clear(Some(Leaf::Value)))
        .unwrap();
    for change in [changes(&deleted), changes(&written)] {
        owners[1].receive(change);
        owners[2].receive(change);
    }
    assert!(owners.iter().all(|owner| owner.values().is_empty()));
    exchange_clocks(&mut owners);
    for owner in &mut owners {
        assert_eq!(owner.trim(), 2);
        assert_eq!(
            (owner.stored(Table::Data), owner.stored(Table::Dotlog)),
            (0, 0)
        );
        let clock = owner.vnode.clock().clone();
        owner.restart(8);
        assert_eq!(owner.vnode.clock(), &clock);
    }
}

#[test]
fn entries_are_trimmed_unread_only_if_their_rows_are_known_to_be_settled() {
    let mut owners: Vec<Owner> = NODES.into_iter().map(Owner::new).collect();
    let first = owners[0].write(1, &Context::default(), put("a")).unwrap();
    let second = owners[0].write(2, &first.contexts[0], put("b")).unwrap();
    for change in [changes(&second), changes(&first)] {
        owners[1].receive(change);
        owners[2].receive(change);
    }
    owners[2].restart(8);
    exchange_clocks(&mut owners);
    for (owner, to_read) in owners.iter_mut().zip([0, 2, 2]) {
        owner.limits.events_per_range = 1;
        owner.commit(|vnode, stage, limits| vnode.trimmer().trim_ranges(limits, stage).unwrap());
        assert_eq!(owner.stored(Table::Dotlog), to_read);
        assert_eq!(owner.trim(), to_read);
        let clock = owner.vnode.clock().clone();
        owner.restart(9);
        assert_eq!(owner.vnode.clock(), &clock);
    }
}

#[test]
fn the_context_of_many_puts_stays_short_and_covers_no_unseen_sibling() {
    let mut owner = Owner::new(NodeId(1));
    let mut context = Context::default();
    for op in 1..100 {
        let other_key = vec![(key_of(&u64::to_be_bytes(op)), vec![edit(&[], put("other"))])];
        owner.run(&batch(100 + op, other_key)).unwrap();
        if op == 50 {
            assert!(context.dots().ranges().count() <= 5, "{context:?}");
            owner
                .write(999, &Context::default(), put("unseen"))
                .unwrap();
        }
        let mut command = command(op, vec![edit(&[], put("own"))]);
        command.targets[0].context = context;
        let mut written = owner.run(&command).unwrap();
        let stage = Stage::new(&owner.disk);
        owner
            .vnode
            .shorten_contexts(&command, &mut written, &stage)
            .unwrap();
        context = written.contexts.remove(0);
    }
    let mut values = owner.values();
    values.sort();
    assert_eq!(values, ["own", "unseen"]);
}

#[test]
fn a_restarted_vnode_makes_events_under_a_new_actor() {
    let mut owner = Owner::new(NodeId(1));
    let before = owner.write(1, &Context::default(), put("a")).unwrap();
    owner.restart(8);
    let after = owner.write(2, &before.contexts[0], put("b")).unwrap();
    assert_ne!(
        changes(&before)[0].event.dot.actor,
        changes(&after)[0].event.dot.actor
    );
    assert_eq!(owner.values(), ["b"]);
}

#[test]
fn the_events_of_one_write_are_pulled_together() {
    let mut a = Owner::new(NodeId(1));
    let mut b = Owner::new(NodeId(2));
    let elements = vec![Bytes::from("x"), Bytes::from("y"), Bytes::from("x")];
    let added = a
        .write(
            1,
            &Context::default(),
            Action::each(Leaf::Element, elements, &Update::Add),
        )
        .unwrap();
    assert_eq!(changes(&added).len(), 2);
    let mut want = crdt::dots::DotSet::default();
    want.insert(changes(&added)[0].event.dot);
    let pull = Pull {
        vnode: ID,
        incarnation: 7,
        want,
        have: b.vnode.clock().clone(),
        need: None,
    };
    let stage = Stage::new(&a.disk);
    let pulled = a.vnode.answer_pull(&pull, &a.limits, &stage).unwrap();
    assert_eq!(
        (pulled.bundle.events.len(), pulled.bundle.rows.len()),
        (2, 2)
    );
    b.commit(|vnode, stage, _| vnode.absorb(Hlc::at(0), &pulled.bundle, stage).unwrap());
    assert_eq!(b.vnode.clock(), a.vnode.clock());
}
