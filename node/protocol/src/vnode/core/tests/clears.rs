//! Clears of large collections.

use std::cell::Cell;

use bytes::Bytes;

use crate::base::messages::{Change, Selection};
use crate::base::storage::Table;
use crate::mutants::{Mutant, assert_catches};
use crate::vnode::core::tests::full_sync::sync;
use crate::vnode::core::tests::missing_causes::sync_first_page;
use crate::vnode::core::tests::{
    Disk, NODES, Owner, changes, command, edit, exchange_clocks, key, pull_all,
};
use crate::vnode::core::{Action, FieldEdit, Rejected};
use crdt::kinds::Leaf;
use crdt::kinds::map::Path;
use crdt::kinds::rules::Update;
use crdt::{Context, Dot};

/// Three owners that remove more than two rows by a clear.
fn owners() -> [Owner; 3] {
    let mut owners = NODES.map(Owner::new);
    for owner in &mut owners {
        owner.limits.rows_cleared_singly = 2;
    }
    owners
}

fn add(elements: &[&'static str]) -> Action {
    let elements = elements.iter().map(|element| Bytes::from(*element));
    Action::each(Leaf::Element, elements.collect(), &Update::Add)
}

fn write(owner: &mut Owner, op: u64, action: Action) -> Vec<Change> {
    let written = owner.write(op, &Context::default(), action).unwrap();
    changes(&written).to_vec()
}

fn clear(owner: &mut Owner, op: u64) -> Vec<Change> {
    write(owner, op, Action::Clear(Some(Leaf::Element)))
}

/// Returns the elements that readers see.
fn elements(owner: &Owner) -> Vec<String> {
    let rows = owner.select(&Selection::Key(key())).rows;
    let shown = rows
        .iter()
        .filter(|keyed| keyed.key.leaf() == Leaf::Element && !keyed.row.versions().is_empty());
    shown
        .map(|keyed| String::from_utf8(keyed.key.part().to_vec()).unwrap())
        .collect()
}

/// Lets the owners exchange everything and do all of their housekeeping.
fn settle(owners: &mut [Owner; 3]) {
    for _ in 0..3 {
        pull_all(owners);
        exchange_clocks(owners);
        for owner in owners.iter_mut() {
            owner.purge();
            owner.trim();
            owner.commit(|vnode, stage, limits| vnode.settle_rows(limits, stage).unwrap());
            let has_no_op = owner.commit(|vnode, stage, _| vnode.resolve_missing_causes(stage));
            assert!(!has_no_op, "nothing was lost");
        }
    }
}

#[test]
fn a_cleared_row_above_a_gap_leaves_nothing_although_a_full_sync_came_before_the_purge() {
    assert_catches(Mutant::PulledContextStays, || {
        let mut owners = owners();
        let [writer, receiver, source] = &mut owners;
        let late = write(writer, 1, Action::Put("v".into()));
        receiver.receive(&write(writer, 2, add(&["a", "b", "c"])));
        receiver.receive(&clear(writer, 3));
        sync(receiver, source);
        receiver.purge();
        receiver.commit(|vnode, stage, limits| vnode.settle_rows(limits, stage).unwrap());
        receiver.receive(&late);
        settle(&mut owners);
        owners[1].stored(Table::Data) == 1
    });
}

#[test]
fn many_rows_are_removed_by_one_event_and_leave_nothing() {
    let mut owners = owners();
    write(&mut owners[0], 1, add(&["a", "b", "c", "d"]));
    let cleared = clear(&mut owners[0], 2);
    assert_eq!(cleared.len(), 1);
    assert_eq!(elements(&owners[0]), Vec::<String>::new());
    settle(&mut owners);
    for owner in &owners {
        assert_eq!(owner.stored(Table::Data), 0);
        assert_eq!(owner.stored(Table::Dotlog), 0);
        // Only the checkpoint is left.
        assert_eq!(owner.stored(Table::Meta), 1);
        assert!(owner.vnode.clears().is_empty());
    }
}

#[test]
fn a_few_rows_are_removed_one_by_one() {
    let mut owners = owners();
    write(&mut owners[0], 1, add(&["a", "b"]));
    assert_eq!(clear(&mut owners[0], 2).len(), 2);
    assert!(owners[0].vnode.clears().is_empty());
}

#[test]
fn a_clear_also_removes_versions_that_arrive_later_if_its_coordinator_had_seen_them() {
    let [mut one, mut two, mut three] = owners();
    let seen = write(&mut one, 1, add(&["a", "b", "c"]));
    let unseen = write(&mut two, 2, add(&["a", "d"]));
    let cleared = clear(&mut one, 3);
    three.receive(&cleared);
    three.receive(&seen);
    assert_eq!(elements(&three), Vec::<String>::new());
    three.receive(&unseen);
    assert_eq!(elements(&three), ["a", "d"]);
    let mut owners = [one, two, three];
    settle(&mut owners);
    for owner in &owners {
        assert_eq!(elements(owner), ["a", "d"]);
        assert!(owner.vnode.clears().is_empty());
    }
}

#[test]
fn a_clear_stays_in_effect_after_a_restart() {
    let [mut one, ..] = owners();
    write(&mut one, 1, add(&["a", "b", "c"]));
    clear(&mut one, 2);
    one.restart(99);
    assert_eq!(elements(&one), Vec::<String>::new());
    write(&mut one, 3, add(&["b"]));
    one.purge();
    assert_eq!(elements(&one), ["b"]);
    assert_eq!(one.stored(Table::Data), 2);
}

#[test]
fn a_clear_takes_effect_although_another_owner_has_forgotten_it() {
    let [mut one, mut two, mut three] = owners();
    let added = write(&mut one, 1, add(&["a", "b", "c"]));
    let cleared = clear(&mut one, 2);
    for owner in [&mut two, &mut three] {
        owner.receive(&added);
        owner.receive(&cleared);
    }
    // The second owner has purged everything and forgotten the clear. The third has not begun.
    let mut owners = [one, two, three];
    exchange_clocks(&mut owners);
    owners[1].trim();
    owners[1].purge();
    assert!(owners[1].vnode.clears().is_empty());
    let [_, two, mut three] = owners;
    three.pull(&two);
    assert_eq!(elements(&three), Vec::<String>::new());
    three.trim();
    three.purge();
    assert_eq!(three.stored(Table::Data), 0);
}

/// Three elements that were cleared. All owners hold the clear durably and have purged the rows.
/// Then the disk of the second was replaced by a copy from before the clear. Returns the dot of the
/// clear, too.
fn restored() -> ([Owner; 3], Dot) {
    let mut owners = owners();
    write(&mut owners[0], 1, add(&["a", "b", "c"]));
    pull_all(&mut owners);
    let copy = owners[1].disk.0.clone();
    let clear = clear(&mut owners[0], 2)[0].event.dot;
    pull_all(&mut owners);
    exchange_clocks(&mut owners);
    for owner in &mut owners {
        owner.purge();
    }
    owners[1].disk = Disk(copy, Cell::new(0));
    owners[1].restart(50);
    assert_eq!(elements(&owners[1]), ["a", "b", "c"]);
    (owners, clear)
}

/// Returns true if the clear has arrived, and asserts that the elements are gone exactly in that
/// case.
fn has_clear(owner: &Owner, clear: Dot) -> bool {
    let is_here = owner.vnode.clock().contains(clear);
    assert_eq!(is_here, elements(owner).is_empty());
    is_here
}

#[test]
fn a_pulled_clear_takes_effect() {
    let (owners, clear) = restored();
    let [one, mut two, _] = owners;
    two.pull(&one);
    assert!(has_clear(&two, clear));
}

#[test]
fn a_clear_that_is_trimmed_and_forgotten_comes_with_a_full_sync() {
    let (mut owners, clear) = restored();
    let [one, two, _] = &mut owners;
    one.trim();
    one.purge();
    assert!(one.vnode.clears().is_empty());
    two.pull(one);
    assert!(!has_clear(two, clear));
    sync(two, one);
    assert!(has_clear(two, clear));
    settle(&mut owners);
    for owner in &owners {
        assert_eq!(owner.stored(Table::Data), 0);
    }
}

#[test]
fn an_owner_that_has_forgotten_a_clear_does_not_remove_it_from_one_that_logs_it() {
    let (mut owners, clear) = restored();
    let [one, two, three] = &mut owners;
    one.trim();
    one.purge();
    sync(three, one);
    two.pull(three);
    assert!(has_clear(two, clear));
    settle(&mut owners);
    for owner in &owners {
        assert_eq!(owner.stored(Table::Data), 0);
    }
}

#[test]
fn a_later_clear_does_not_include_one_that_its_coordinator_had_not_seen() {
    let ([mut one, mut old, mut three], clear) = restored();
    one.trim();
    one.purge();
    let [_, mut empty, _] = owners();
    empty.restart(60);
    write(&mut empty, 3, add(&["x", "y", "z"]));
    one.receive(&self::clear(&mut empty, 4));
    sync(&mut three, &one);
    old.pull(&three);
    assert!(has_clear(&old, clear));
}

#[test]
fn a_page_of_a_full_sync_brings_the_clear_of_its_rows() {
    let (owners, clear) = restored();
    let [mut one, mut two, _] = owners;
    for (op, element) in [(3, "x"), (4, "y")] {
        write(&mut one, op, add(&[element]));
    }
    one.limits.message_bytes = 1;
    sync_first_page(&mut two, &one);
    assert_eq!(elements(&two), ["x"]);
    assert!(two.vnode.clock().contains(clear));
}

#[test]
fn a_pulled_row_brings_the_clear_of_its_range() {
    let [mut one, mut two, _] = owners();
    let added = write(&mut one, 1, add(&["a", "b", "c"]));
    two.receive(&added);
    clear(&mut one, 2);
    write(&mut one, 3, add(&["a"]));
    two.pull(&one);
    assert_eq!(elements(&two), ["a"]);
    two.purge();
    assert_eq!(elements(&two), ["a"]);
}

#[test]
fn a_clear_resets_counters_and_they_stay_reset() {
    let [mut one, ..] = owners();
    let fields = |action: fn() -> Action| {
        let names = [["a"], ["b"], ["c"]];
        names.map(|name| edit(&name, action())).to_vec()
    };
    one.run(&command(1, fields(|| Action::Increment(5))))
        .unwrap();
    one.run(&command(2, fields(|| add(&["x", "y", "z"]))))
        .unwrap();
    let clear = command(3, vec![edit(&[], Action::Clear(None))]);
    // Three resets, and the clear.
    assert_eq!(changes(&one.run(&clear).unwrap()).len(), 4);
    assert_eq!(elements(&one), Vec::<String>::new());
    for name in ["a", "b", "c"] {
        assert_eq!(one.counter_at(&key(), &[name]), 0);
    }
    one.run(&command(4, fields(|| Action::Increment(1))))
        .unwrap();
    one.purge();
    assert_eq!(one.counter_at(&key(), &["b"]), 1);
}

/// Assigns registers in this many fields of a map, a thousand in each write.
fn fill(owner: &mut Owner, fields: usize) {
    for first in (0..fields).step_by(1_000) {
        let numbers = first..fields.min(first + 1_000);
        let edits = numbers.map(|number| FieldEdit {
            path: Path::new(vec![format!("f{number:06}").into()]).unwrap(),
            action: Action::one(Leaf::Register, Update::Assign("x".into())),
        });
        let op = 1_000 + first as u64;
        owner.run(&command(op, edits.collect())).unwrap();
    }
}

#[test]
fn a_map_with_more_fields_than_one_write_may_change_is_cleared_by_one_event() {
    let mut owners = owners();
    let one = &mut owners[0];
    let fields = one.limits.rows_per_operation + 500;
    fill(one, fields);
    let counters: [&[&str]; 3] = [&["f000007"], &["g", "deep"], &["z"]];
    let add = counters.map(|names| edit(names, Action::Increment(5)));
    one.run(&command(1, add.to_vec())).unwrap();
    let clear = |op| command(op, vec![edit(&[], Action::Clear(None))]);
    // The clear, and a reset of each counter.
    assert_eq!(changes(&one.run(&clear(2)).unwrap()).len(), 4);
    let shown = one.select(&Selection::Key(key())).rows;
    let is_left = |leaf| leaf != Leaf::Share && leaf != Leaf::Cleared;
    assert!(!shown.iter().any(|keyed| is_left(keyed.key.leaf())));
    // Shares that are reset already need no event: there is only the clear.
    assert_eq!(changes(&one.run(&clear(3)).unwrap()).len(), 1);
    // This many log entries take several passes of trimming. Then the shares are removed.
    (0..2).for_each(|_| settle(&mut owners));
    for owner in &owners {
        for names in counters {
            assert_eq!(owner.counter_at(&key(), names), 0);
        }
        assert_eq!(owner.stored(Table::Data), 0);
        assert_eq!(owner.stored(Table::Meta), 1);
    }
}

#[test]
fn a_clear_of_a_field_resets_no_counters_outside_of_it() {
    let [mut one, ..] = owners();
    let counters: [&[&str]; 3] = [&["a"], &["b", "c"], &["bb"]];
    let mut edits = counters
        .map(|names| edit(names, Action::Increment(5)))
        .to_vec();
    edits.push(edit(&["b", "set"], add(&["x", "y", "z"])));
    one.run(&command(1, edits)).unwrap();
    let clear = command(2, vec![edit(&["b"], Action::Clear(None))]);
    assert_eq!(changes(&one.run(&clear).unwrap()).len(), 2);
    let values = counters.map(|names| one.counter_at(&key(), names));
    assert_eq!(values, [5, 0, 5]);
}

#[test]
fn a_clear_of_more_counters_than_one_write_may_change_is_refused_in_a_batch() {
    let [mut one, ..] = owners();
    let names = [["a"], ["b"], ["c"], ["d"]];
    let add = names.map(|name| edit(&name, Action::Increment(5)));
    one.run(&command(1, add.to_vec())).unwrap();
    one.limits.rows_per_operation = 3;
    let clear = |op| command(op, vec![edit(&[], Action::Clear(None))]);
    let batch = vec![
        edit(&["e"], Action::Increment(1)),
        edit(&[], Action::Clear(None)),
    ];
    let refused = one.run(&command(2, batch));
    assert_eq!(refused, Err(Rejected::TooManyRows { limit: 3 }));
    assert_eq!(one.counter_at(&key(), &["a"]), 5);
    let resets = ["a", "b"].map(|name| edit(&[name], Action::Clear(Some(Leaf::Share))));
    one.run(&command(3, resets.to_vec())).unwrap();
    assert_eq!(changes(&one.run(&clear(4)).unwrap()).len(), 3);
    assert_eq!(one.counter_at(&key(), &["c"]), 0);
}

#[test]
fn a_clear_with_a_context_takes_one_event_and_spares_later_writes() {
    let [mut one, ..] = owners();
    let written = one.write(1, &Context::default(), add(&["a", "b", "c"]));
    let seen = written.unwrap().contexts.remove(0);
    write(&mut one, 2, add(&["c"]));
    let cleared = one.write(3, &seen, Action::Clear(Some(Leaf::Element)));
    assert_eq!(changes(&cleared.unwrap()).len(), 1);
    assert_eq!(elements(&one), ["c"]);
}

#[test]
fn with_too_many_clears_in_effect_rows_are_removed_one_by_one_and_in_steps() {
    let [mut one, ..] = owners();
    one.limits.clears = 0;
    write(&mut one, 1, add(&["a", "b", "c"]));
    assert_eq!(clear(&mut one, 2).len(), 3);
    write(&mut one, 3, add(&["a", "b", "c"]));
    one.limits.rows_per_operation = 2;
    let none = Context::default();
    for (is_unfinished, left) in [(true, 1), (false, 0)] {
        let step = one.write(4, &none, Action::Clear(Some(Leaf::Element)));
        assert_eq!(step.unwrap().is_unfinished, is_unfinished);
        assert_eq!(elements(&one).len(), left);
    }
}

#[test]
fn an_alias_of_a_cleared_element_is_removed_too() {
    let [mut one, mut two, _] = owners();
    let first = write(&mut one, 1, add(&["a", "b", "c"]));
    // The retry reaches an owner that has not seen the first try.
    let again = write(&mut two, 1, add(&["a", "b", "c"]));
    clear(&mut one, 2);
    two.receive(&first);
    assert_eq!(one.receive(&again).len(), 3);
    assert_eq!(elements(&one), Vec::<String>::new());
}

#[test]
fn a_clear_removes_aliases_of_cleared_versions_before_any_purge() {
    let [mut first, mut second, _] = owners();
    write(&mut first, 1, add(&["a", "b", "c"]));
    let retried = write(&mut second, 1, add(&["a", "b", "c"]));
    let cleared = clear(&mut second, 2);
    first.receive(&retried);
    assert_eq!(first.receive(&cleared).len(), 3);
    assert_eq!(elements(&first), [""; 0]);
}

#[test]
fn a_late_attempt_does_not_stay_for_a_write_that_is_cleared_but_not_purged() {
    assert_catches(Mutant::AliasStaysForCleared, || {
        let [mut late, mut retrying, mut clearing] = owners();
        let all = || add(&["a", "b", "c"]);
        clearing.receive(&write(&mut late, 1, all()));
        // Only the first attempt overwrites the earlier write.
        let first_attempt = write(&mut late, 2, all());
        clearing.receive(&write(&mut retrying, 2, all()));
        clear(&mut clearing, 3);
        clearing.receive(&first_attempt);
        elements(&clearing).is_empty()
    });
}
