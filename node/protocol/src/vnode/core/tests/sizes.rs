//! What a vnode has acknowledged can be read and replicated, whatever its size.

use bytes::Bytes;

use super::{ID, NODES, Owner, batch, changes, command, edit, key, key_of};
use crate::base::cost::Cost;
use crate::base::messages::codec::encode;
use crate::base::messages::{PeerRequest, Refusal, Replicate, Selection};
use crate::vnode::core::{Action, Command, Rejected, read_rows};
use crdt::Context;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use wire::{Durability, MAX_KEY, MAX_MESSAGE};

const TOO_LARGE: Rejected = Rejected::SiblingsTooLarge { limit: 4 << 20 };

fn value() -> Bytes {
    Bytes::from(vec![7; 900_000])
}

fn put(op: u64) -> Command {
    command(op, vec![edit(&[], Action::Put(value()))])
}

/// Returns an owner whose key has no room for another sibling.
fn full() -> Owner {
    let mut owner = Owner::new(NODES[0]);
    (1..=4).for_each(|op| drop(owner.run(&put(op)).unwrap()));
    owner
}

#[test]
fn only_a_new_put_is_refused_for_the_size_of_its_siblings() {
    let mut owner = full();
    assert_eq!(owner.run(&put(5)), Err(TOO_LARGE));
    assert_eq!(owner.values().len(), 4);

    let retry = Command {
        age_ms: 1,
        ..put(5)
    };
    let restore = Command {
        is_restore: true,
        ..put(6)
    };
    owner.run(&retry).unwrap();
    owner.run(&restore).unwrap();
    let elsewhere = Owner::new(NODES[1]).run(&put(7)).unwrap();
    owner.receive(changes(&elsewhere));
    let row = Selection::Row(key().row(Leaf::Value, b""));
    for selection in [row, Selection::Key(key())] {
        assert_eq!(owner.select(&selection).rows[0].row.versions().len(), 7);
    }
}

#[test]
fn a_put_that_does_not_grow_an_overfull_row_is_accepted() {
    let mut owner = full();
    let elsewhere = Owner::new(NODES[1]).run(&put(5)).unwrap();
    owner.receive(changes(&elsewhere));
    let seen = &elsewhere.contexts[0];
    owner.write(6, seen, Action::Put(value())).unwrap();
    let small = owner.write(7, &Context::default(), Action::Put("x".into()));
    assert_eq!(small, Err(TOO_LARGE));
}

#[test]
fn expired_siblings_make_room_for_a_put() {
    let mut owner = Owner::new(NODES[0]);
    for op in 1..=4 {
        let ttl_ms = Some(100);
        owner.run(&Command { ttl_ms, ..put(op) }).unwrap();
    }
    owner.run(&put(1_000)).unwrap();
    assert_eq!(owner.values().len(), 1);
}

#[test]
fn a_restore_may_bring_more_siblings_than_the_node_allows() {
    let mut owner = Owner::new(NODES[0]);
    owner.limits.siblings = 1;
    for op in 1..=2 {
        let is_restore = true;
        owner
            .run(&Command {
                is_restore,
                ..put(op)
            })
            .unwrap();
    }
}

#[test]
fn the_copies_of_a_repeated_put_count_as_one_sibling() {
    let mut owner = Owner::new(NODES[0]);
    owner.limits.siblings = 2;
    owner.run(&put(1)).unwrap();
    let again = Owner::new(NODES[1]).run(&put(1)).unwrap();
    owner.receive(changes(&again));
    owner.run(&put(2)).unwrap();
    let refused = Rejected::TooManySiblings { limit: 2 };
    assert_eq!(owner.run(&put(3)), Err(refused));
}

#[test]
fn a_map_that_a_repeated_write_has_doubled_can_be_read_at_once() {
    let assign = |name| {
        edit(
            &[name],
            Action::one(Leaf::Register, Update::Assign(value())),
        )
    };
    let write = command(1, ["a", "b", "c", "d"].map(assign).to_vec());
    let mut owner = Owner::new(NODES[0]);
    owner.run(&write).unwrap();
    let again = Owner::new(NODES[1]).run(&write).unwrap();
    owner.receive(changes(&again));
    let whole = Selection::Key(key());
    let rows = owner.select(&whole).rows;
    assert!(
        rows.iter()
            .map(|keyed| keyed.row.versions().len())
            .eq([2; 4])
    );

    // The limit still holds for what the map shows.
    owner.run(&command(2, vec![assign("e")])).unwrap();
    let read = read_rows(&owner.disk, &whole, owner.vnode.clears(), &owner.limits);
    assert_eq!(read.unwrap().unwrap_err(), Refusal::TooLarge);
}

/// Returns a write that adds elements to a set with the longest key.
fn add_to_long_key(op: u64, elements: std::ops::Range<u32>) -> Command {
    let parts = elements.map(|number| number.to_string().into()).collect();
    let add = edit(&[], Action::each(Leaf::Element, parts, &Update::Add));
    batch(op, vec![(key_of(&[b'k'; MAX_KEY - 1]), vec![add])])
}

#[test]
fn the_cost_of_a_write_counts_the_key_for_each_row() {
    let cost = Cost::of_write(&add_to_long_key(1, 0..100));
    assert!(
        cost.memory() > 100 * MAX_KEY && cost.work() >= 200,
        "{cost:?}"
    );
}

#[test]
fn the_largest_write_with_a_long_key_fits_into_a_message() {
    let fits = |count: &u32| Cost::of_write(&add_to_long_key(1, 0..*count)).fits_in_message();
    let most = (1_900..).take_while(fits).last().unwrap();
    let mut owner = Owner::new(NODES[0]);
    let refused = owner.run(&add_to_long_key(1, 0..most + 1));
    assert_eq!(refused, Err(Rejected::TooManyBytes));
    // The estimate leaves out the byte of the leaf, which the planner counts.
    let written = owner.run(&add_to_long_key(2, 1..most)).unwrap();
    let message = encode(&PeerRequest::Replicate(Replicate {
        vnode: ID,
        durability: Durability::Wal,
        changes: changes(&written).to_vec(),
        archives: Vec::new(),
        finished: None,
        is_compact: false,
    }));
    assert!(message.unwrap().len() <= MAX_MESSAGE);
}

#[test]
fn a_delete_with_too_many_long_rows_is_refused_unless_it_may_take_steps() {
    let mut owner = Owner::new(NODES[0]);
    owner.limits.clears = 0;
    let add = add_to_long_key(1, 0..1_500);
    let seen = owner.run(&add).unwrap().contexts.remove(0);
    owner.run(&add_to_long_key(2, 1_500..3_000)).unwrap();
    let clear = vec![edit(&[], Action::Clear(Some(Leaf::Element)))];
    let blind = batch(3, vec![(add.targets[0].prefix.clone(), clear)]);
    let mut with_context = blind.clone();
    with_context.targets[0].context = seen;
    assert_eq!(owner.run(&with_context), Err(Rejected::TooManyBytes));
    assert!(owner.run(&blind).unwrap().is_unfinished);
}
