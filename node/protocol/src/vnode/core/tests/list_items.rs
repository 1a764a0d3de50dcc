//! Retried insertions into lists. Between the same neighbours, the two insertions are one item
//! under two dots. Between other neighbours they are two items, and removing one leaves the other.

use bytes::Bytes;

use crate::base::messages::Selection;
use crate::base::storage::Table;
use crate::vnode::core::tests::{
    NODES, Owner, changes, command, edit, exchange_clocks, key, op_id, path, pull_all, put, range,
};
use crate::vnode::core::{Action, Command};
use crdt::kinds::Leaf;
use crdt::kinds::list::{self, Position};
use crdt::kinds::rules::Update;
use crdt::{Actor, Context, Dot};
use ring::NodeId;

/// The position at which operation `op` inserts an item after another, or into an empty list.
fn place(op: u64, after: Option<&Position>) -> Position {
    let actor = Actor { node: 1, nonce: op };
    Position::between(after, None, Dot::new(actor, 1)).unwrap()
}

fn insert(at: &Position, item: &'static str) -> Action {
    let insert = Update::Insert(Bytes::from(item));
    Action::each(Leaf::Item, vec![at.as_bytes().clone()], &insert)
}

fn remove(at: &Position) -> Action {
    Action::each(Leaf::Item, vec![at.as_bytes().clone()], &Update::Remove)
}

/// A push into the list of a key. The position is not part of the operation's digest.
fn push(op: u64, at: &Position, item: &'static str) -> Command {
    Command {
        digest: 7,
        ..command(op, vec![edit(&[], insert(at, item))])
    }
}

fn items_at(owner: &Owner, names: &[&'static str]) -> Vec<Bytes> {
    let (from, to) = key().leaf_range(&path(names), Leaf::Item);
    let rows = owner
        .select(&Selection::Range(range(from, to, None)))
        .rows
        .into_iter();
    let items = rows.filter_map(|keyed| list::item(&keyed.row));
    items.map(|item| item.value).collect()
}

fn items(owner: &Owner) -> Vec<Bytes> {
    items_at(owner, &[])
}

/// Lets the owners exchange everything and do their housekeeping until nothing is left to do.
fn converge(owners: &mut [Owner; 3]) {
    for _ in 0..4 {
        pull_all(owners);
        exchange_clocks(owners);
        for owner in &mut *owners {
            owner.cancel_duplicates();
            owner.trim();
        }
    }
    for owner in &*owners {
        assert_eq!(owner.stored(Table::Dotlog), 0);
        assert_eq!(owner.vnode.clock(), owners[0].vnode.clock());
    }
}

#[test]
fn a_push_that_was_retried_after_another_item_is_two_items() {
    let mut owners = NODES.map(Owner::new);
    let [a, b, c] = &mut owners;
    let first = place(1, None);
    let zero = a.run(&push(1, &first, "zero")).unwrap();
    b.receive(changes(&zero));
    c.receive(changes(&zero));
    // Only the first owner has the first try.
    a.run(&push(2, &place(2, Some(&first)), "k")).unwrap();
    let second = place(3, Some(&first));
    let other = b.run(&push(3, &second, "one")).unwrap();
    c.receive(changes(&other));
    let retried = b.run(&push(2, &place(2, Some(&second)), "k")).unwrap();
    assert!(!retried.repeated);
    c.receive(changes(&retried));
    converge(&mut owners);
    for owner in &owners {
        let mut items = items(owner);
        items.sort();
        assert_eq!(items, ["k", "k", "one", "zero"]);
    }
}

#[test]
fn a_push_that_was_retried_at_the_same_position_is_one_item() {
    let mut owners = NODES.map(Owner::new);
    let at = place(1, None);
    for owner in &mut owners[..2] {
        owner.run(&push(1, &at, "k")).unwrap();
    }
    converge(&mut owners);
    assert!(owners.iter().all(|owner| items(owner) == ["k"]));
}

#[test]
fn a_removal_removes_only_the_item_at_its_position() {
    let at = place(1, None);
    let elsewhere = place(1, Some(&place(2, None)));
    for removed in [&at, &elsewhere] {
        let mut owners = NODES.map(Owner::new);
        let first = owners[0].run(&push(1, &at, "k")).unwrap();
        let retried = owners[1].run(&push(1, &elsewhere, "k")).unwrap();
        let third = &mut owners[2];
        third.receive(changes(&first));
        assert!(third.receive(changes(&retried)).is_empty());
        third
            .write(3, &Context::default(), remove(removed))
            .unwrap();
        converge(&mut owners);
        for owner in &owners {
            assert_eq!(items(owner), ["k"]);
            let row = owner.row(&key().row(Leaf::Item, removed.as_bytes()));
            assert!(row.versions().is_empty());
        }
    }
}

#[test]
fn only_items_that_a_retry_inserted_elsewhere_are_separate() {
    let at = place(1, None);
    let elsewhere = place(1, Some(&place(2, None)));
    // One write changes two lists, a value and a counter. The retry inserts elsewhere only into the
    // second list.
    let asked = |second: &Position| Command {
        digest: 7,
        ..command(
            1,
            vec![
                edit(&["first"], insert(&at, "x")),
                edit(&["second"], insert(second, "y")),
                edit(&["value"], put("a")),
                edit(&["count"], Action::Increment(5)),
            ],
        )
    };
    let mut owners = NODES.map(Owner::new);
    owners[0].run(&asked(&at)).unwrap();
    let retried = owners[1].run(&asked(&elsewhere)).unwrap();
    // This client has seen the retry and nothing else.
    let mut removal = command(
        2,
        vec![
            edit(&["first"], Action::Clear(Some(Leaf::Item))),
            edit(&["second"], Action::Clear(Some(Leaf::Item))),
            edit(&["value"], Action::Clear(Some(Leaf::Value))),
        ],
    );
    removal.targets[0].context = retried.contexts[0].clone();
    owners[1].run(&removal).unwrap();
    converge(&mut owners);
    for owner in &owners {
        assert!(items_at(owner, &["first"]).is_empty());
        assert_eq!(items_at(owner, &["second"]), ["y"]);
        let value = key().row_at(&path(&["value"]), Leaf::Value, b"");
        assert!(owner.row(&value).versions().is_empty());
        assert_eq!(owner.counter_at(&key(), &["count"]), 5);
    }
}

#[test]
fn the_position_of_an_item_is_known_after_its_log_entry_is_trimmed() {
    let at = place(1, None);
    let elsewhere = place(1, Some(&place(2, None)));
    let mut owners = NODES.map(Owner::new);
    owners[0].run(&push(1, &at, "k")).unwrap();
    owners[0]
        .write(2, &Context::default(), remove(&at))
        .unwrap();
    converge(&mut owners);
    // Stand-ins have applied retries, and deliver them late.
    let late = [(4, &at, 1), (5, &elsewhere, 0)].map(|(node, place, removals)| {
        let mut stand_in = Owner::new(NodeId(node));
        let written = stand_in.run(&push(1, place, "k")).unwrap();
        (changes(&written).to_vec(), removals)
    });
    let third = &mut owners[2];
    third.restart(8);
    for (changes, removals) in late {
        assert_eq!(changes[0].event.operation.map(|op| op.id), Some(op_id(1)));
        assert_eq!(third.receive(&changes).len(), removals);
    }
    assert_eq!(items(third), ["k"]);
    let row = third.row(&key().row(Leaf::Item, at.as_bytes()));
    assert!(row.versions().is_empty());
}
