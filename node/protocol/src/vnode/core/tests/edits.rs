//! Conditional writes, commands with several changes of one row, and clears of maps.

use bytes::Bytes;

use crate::base::event::Effect;
use crate::base::storage::Table;
use crate::vnode::core::tests::{NODES, Owner, changes, command, edit, key, path, pull_all, put};
use crate::vnode::core::{Action, Command, Rejected, Sending};
use crdt::Context;
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, extremum, hll, set};
use ring::NodeId;

fn add(element: &'static str) -> Action {
    Action::each(Leaf::Element, vec![Bytes::from(element)], &Update::Add)
}

fn remove(element: &'static str) -> Action {
    Action::each(Leaf::Element, vec![Bytes::from(element)], &Update::Remove)
}

/// A put that is refused if the key shows a version that `context` does not cover.
fn conditional(op: u64, context: &Context) -> Command {
    let mut command = command(op, vec![edit(&[], put("new"))]);
    command.targets[0].context = context.clone();
    command.targets[0].only_if_current = true;
    command
}

#[test]
fn a_conditional_write_is_refused_if_its_context_does_not_cover_a_version() {
    let mut owner = Owner::new(NodeId(1));
    let none = Context::default();
    let first = owner.run(&conditional(1, &none)).unwrap();
    let clock = owner.vnode.clock().clone();
    let refused = owner.run(&conditional(2, &none));
    assert_eq!(refused, Err(Rejected::NotCurrent));
    assert_eq!((owner.vnode.clock(), owner.vnode.records()), (&clock, 1));
    let second = owner.run(&conditional(2, &first.contexts[0])).unwrap();
    // A new sibling is a change, too.
    owner.write(3, &none, put("sibling")).unwrap();
    let refused = owner.run(&conditional(4, &second.contexts[0]));
    assert_eq!(refused, Err(Rejected::NotCurrent));
    // A deleted value no longer counts.
    let clear = Action::Clear(Some(Leaf::Value));
    owner.write(5, &none, clear).unwrap();
    owner.run(&conditional(6, &none)).unwrap();
    assert_eq!(owner.values(), ["new"]);
}

#[test]
fn a_condition_applies_to_every_row_of_the_key() {
    let mut owner = Owner::new(NodeId(1));
    let none = Context::default();
    let changed = command(1, vec![edit(&["a", "b"], Action::Increment(1))]);
    let seen = owner.run(&changed).unwrap().contexts.remove(0);
    assert_eq!(owner.run(&conditional(2, &none)), Err(Rejected::NotCurrent));
    owner.run(&conditional(3, &seen)).unwrap();
}

#[test]
fn a_retried_conditional_write_gets_the_answer_of_its_first_try() {
    let mut owner = Owner::new(NodeId(1));
    let none = Context::default();
    let first = owner.run(&conditional(1, &none)).unwrap();
    let again = owner.run(&conditional(1, &none)).unwrap();
    assert!(again.repeated);
    assert_eq!(again.contexts, first.contexts);
}

#[test]
fn one_failed_condition_refuses_the_whole_batch() {
    let mut owner = Owner::new(NodeId(1));
    let one = crate::vnode::core::tests::key_of(b"1");
    let two = crate::vnode::core::tests::key_of(b"2");
    let first =
        crate::vnode::core::tests::batch(1, vec![(two.clone(), vec![edit(&[], put("old"))])]);
    owner.run(&first).unwrap();
    let both = vec![
        (one.clone(), vec![edit(&[], put("new"))]),
        (two, vec![edit(&[], put("new"))]),
    ];
    let mut both = crate::vnode::core::tests::batch(2, both);
    for target in &mut both.targets {
        target.only_if_current = true;
    }
    assert_eq!(owner.run(&both), Err(Rejected::NotCurrent));
    assert!(owner.row(&one.row(Leaf::Value, b"")).is_empty());
}

#[test]
fn adding_and_then_removing_an_element_in_one_command_is_one_event_that_removes() {
    for is_there_before in [false, true] {
        let mut owner = Owner::new(NodeId(1));
        if is_there_before {
            owner.write(1, &Context::default(), add("e")).unwrap();
        }
        let both = command(2, vec![edit(&[], add("e")), edit(&[], remove("e"))]);
        let written = owner.run(&both).unwrap();
        assert_eq!(changes(&written).len(), 1);
        assert!(owner.row(&key().row(Leaf::Element, b"e")).is_empty());
    }
}

#[test]
fn removing_and_then_adding_an_element_in_one_command_is_one_event_that_adds() {
    let mut owner = Owner::new(NodeId(1));
    owner.write(1, &Context::default(), add("e")).unwrap();
    let both = command(2, vec![edit(&[], remove("e")), edit(&[], add("e"))]);
    let written = owner.run(&both).unwrap();
    assert_eq!(changes(&written).len(), 1);
    let row = owner.row(&key().row(Leaf::Element, b"e"));
    let shown: Vec<_> = row.versions().keys().copied().collect();
    assert_eq!(shown, [changes(&written)[0].event.dot]);
}

#[test]
fn of_several_raises_in_one_command_the_greatest_counts() {
    for before in [None, Some(5), Some(8), Some(20)] {
        for (one, other) in [(9, 7), (7, 9), (9, 9)] {
            let mut owner = Owner::new(NodeId(1));
            if let Some(before) = before {
                let raise = Action::one(Leaf::Max, Update::Offer(before));
                owner.write(1, &Context::default(), raise).unwrap();
            }
            let raises =
                [one, other].map(|to| edit(&[], Action::one(Leaf::Max, Update::Offer(to))));
            let written = owner.run(&command(2, raises.to_vec())).unwrap();
            let [change] = changes(&written) else {
                panic!("{written:?}")
            };
            // The delta itself carries the acknowledged value.
            assert_eq!(extremum::max(&change.delta), Ok(Some(9)));
            let row = owner.row(&key().row(Leaf::Max, b""));
            assert_eq!(extremum::max(&row), Ok(before.max(Some(9))));
        }
    }
}

#[test]
fn all_observations_in_one_command_are_counted() {
    let mut owner = Owner::new(NodeId(1));
    // Two hashes for different registers of one block, so of one row.
    let first = 0x0123_4567_89ab_cdef_u64;
    let block = hll::observation(first).block;
    let mut others = (1..).map(|step: u64| first.wrapping_mul(step.wrapping_mul(2) | 1));
    let second = others
        .find(|&hash| {
            let a = hll::observation(hash);
            let b = hll::observation(first);
            a.block == block && a.index != b.index
        })
        .unwrap();
    let both = [first, second, first]
        .map(|hash| edit(&[], Action::Update(Leaf::Sketch, hll::updates([hash]))));
    let written = owner.run(&command(1, both.to_vec())).unwrap();
    assert_eq!(changes(&written).len(), 1);
    let sketch = owner.row(&key().row(Leaf::Sketch, &[block]));
    let held = hll::Block::of(&sketch).unwrap();
    assert_eq!(held.ranks().iter().filter(|&&rank| rank > 0).count(), 2);
}

#[test]
fn two_increments_of_one_counter_in_one_command_are_one_event_with_their_sum() {
    let mut owner = Owner::new(NodeId(1));
    let increments = [5, -2].map(|amount| edit(&[], Action::Increment(amount)));
    let written = owner.run(&command(1, increments.to_vec())).unwrap();
    let [change] = changes(&written) else {
        panic!("{written:?}")
    };
    let operation = change.event.operation.unwrap();
    assert_eq!(operation.effect, Effect::Increment(3));
    assert_eq!(owner.counter(), 3);
    let overflow = [i64::MAX, 1].map(|amount| edit(&[], Action::Increment(amount)));
    let refused = owner.run(&command(2, overflow.to_vec()));
    assert_eq!(refused, Err(Rejected::CounterOverflow));
    assert_eq!(owner.counter(), 3);
}

#[test]
fn two_puts_of_one_value_in_one_command_leave_the_later_one() {
    let mut owner = Owner::new(NodeId(1));
    let puts = ["a", "b"].map(|value| edit(&[], put(value)));
    let written = owner.run(&command(1, puts.to_vec())).unwrap();
    assert_eq!(changes(&written).len(), 1);
    assert_eq!(owner.values(), ["b"]);
}

#[test]
fn an_offer_that_changes_nothing_is_written_to_survive_a_concurrent_delete() {
    let mut owners = NODES.map(Owner::new);
    let offer = || Action::one(Leaf::Max, Update::Offer(9));
    let raise = |op| command(op, vec![edit(&[], offer())]);
    owners[0].run(&raise(1)).unwrap();

    assert_eq!(changes(&owners[0].run(&raise(2)).unwrap()).len(), 1);
    pull_all(&mut owners);
    crate::vnode::core::tests::exchange_clocks(&mut owners);
    let written = owners[0].run(&raise(3)).unwrap();
    assert_eq!(changes(&written).len(), 1);
    assert!(!written.repeated);
}

#[test]
fn a_restore_lowers_a_maximum_at_an_owner_that_has_not_seen_its_delete() {
    let mut owners = NODES.map(Owner::new);
    let offer = |to| Action::one(Leaf::Max, Update::Offer(to));
    let mut read = owners[0].write(1, &Context::default(), offer(9)).unwrap();
    pull_all(&mut owners);
    crate::vnode::core::tests::exchange_clocks(&mut owners);
    let context = read.contexts.remove(0);
    owners[0].write(2, &context, Action::Clear(None)).unwrap();
    let mut lower = command(3, vec![edit(&[], offer(5))]);
    lower.targets[0].context = context;
    lower.targets[0].follows_removal = true;
    owners[1].run(&lower).unwrap();
    pull_all(&mut owners);
    let row = owners[2].row(&key().row(Leaf::Max, b""));
    assert_eq!(extremum::max(&row), Ok(Some(5)));
}

#[test]
fn an_update_of_another_kind_is_refused() {
    let mut owner = Owner::new(NodeId(1));
    let none = Context::default();
    for action in [
        Action::one(Leaf::Max, Update::Switch(true)),
        Action::each(Leaf::GrowElement, vec!["e".into()], &Update::Remove),
    ] {
        let refused = owner.write(1, &none, action);
        assert_eq!(refused, Err(Rejected::NotOfKind));
    }
    let kept = (owner.vnode.records(), owner.stored(Table::Data));
    assert_eq!(kept, (0, 0));
}

#[test]
fn a_removal_covers_a_version_that_its_client_has_seen_and_that_arrives_later() {
    for (leaf, update) in [
        (Leaf::Register, Update::Assign("a".into())),
        (Leaf::Max, Update::Offer(1)),
        (Leaf::Flag, Update::Switch(true)),
        (Leaf::DisableFlag, Update::Switch(false)),
    ] {
        let mut a = Owner::new(NodeId(1));
        let mut b = Owner::new(NodeId(2));
        let none = Context::default();
        let written = a.write(1, &none, Action::one(leaf, update)).unwrap();
        let removal = Action::Clear(Some(leaf));
        b.write(2, &written.contexts[0], removal).unwrap();
        b.receive(changes(&written));
        let row = b.row(&key().row(leaf, b""));
        assert!(row.versions().is_empty(), "{leaf:?}");
    }
}

/// Changes a counter, a set, and a counter in a nested map.
fn map(op: u64) -> Command {
    command(
        op,
        vec![
            edit(&["likes"], Action::Increment(5)),
            edit(&["tags"], add("x")),
            edit(&["more", "views"], Action::Increment(7)),
        ],
    )
}

#[test]
fn clearing_a_map_resets_its_counters_and_leaves_concurrent_changes() {
    let mut owners = NODES.map(Owner::new);
    owners[0].run(&map(1)).unwrap();
    pull_all(&mut owners);
    // The first two owners increment again and the second adds an element, while the third clears
    // the map concurrently.
    let likes = command(2, vec![edit(&["likes"], Action::Increment(2))]);
    owners[0].run(&likes).unwrap();
    let views = edit(&["more", "views"], Action::Increment(3));
    let beside = command(3, vec![views, edit(&["tags"], add("y"))]);
    owners[1].run(&beside).unwrap();
    let clear = command(4, vec![edit(&[], Action::Clear(None))]);
    assert_eq!(changes(&owners[2].run(&clear).unwrap()).len(), 3);
    assert_eq!(owners[2].counter_at(&key(), &["likes"]), 0);
    pull_all(&mut owners);
    for owner in &owners {
        assert_eq!(owner.counter_at(&key(), &["likes"]), 2);
        assert_eq!(owner.counter_at(&key(), &["more", "views"]), 3);
        let element = |name: &[u8]| key().row_at(&path(&["tags"]), Leaf::Element, name);
        assert!(!set::contains(&owner.row(&element(b"x"))));
        assert!(set::contains(&owner.row(&element(b"y"))));
    }
}

#[test]
fn clearing_a_field_leaves_other_fields_and_the_map_above() {
    let mut owner = Owner::new(NodeId(1));
    owner.run(&map(1)).unwrap();
    let clear = command(2, vec![edit(&["more"], Action::Clear(None))]);
    assert_eq!(changes(&owner.run(&clear).unwrap()).len(), 1);
    assert_eq!(owner.counter_at(&key(), &["more", "views"]), 0);
    assert_eq!(owner.counter_at(&key(), &["likes"]), 5);
    // An empty field needs no event, but the owners confirm the events that have emptied it.
    let again = command(3, vec![edit(&["more"], Action::Clear(None))]);
    let sending = owner.run(&again).unwrap().sending;
    assert_eq!(sending, Sending::Again(owner.vnode.clock().dots().clone()));
}

#[test]
fn a_command_that_changes_too_many_rows_is_refused_and_changes_nothing() {
    let mut owner = Owner::new(NodeId(1));
    owner.limits.rows_per_operation = 3;
    let elements = |count: u8| (0..count).map(|n| Bytes::from(vec![n])).collect();
    let add = |op, count| {
        let action = Action::each(Leaf::Element, elements(count), &Update::Add);
        command(op, vec![edit(&[], action)])
    };
    let refused = Err(Rejected::TooManyRows { limit: 3 });
    assert_eq!(owner.run(&add(1, 4)), refused);
    assert_eq!(owner.stored(Table::Data), 0);
    owner.run(&add(2, 3)).unwrap();
    owner.limits.rows_per_operation = 2;
    let mut clear = command(3, vec![edit(&[], Action::Clear(Some(Leaf::Element)))]);
    clear.targets[0].context = Context::of(owner.vnode.clock().dots().clone());
    let refused = Err(Rejected::TooManyRows { limit: 2 });
    assert_eq!(owner.run(&clear), refused);
    assert_eq!(owner.stored(Table::Data), 3);
}
