//! Operations on many large values do not hold all the values in memory.

use bytes::Bytes;

use super::{NODES, Owner, changes, command, edit, key};
use crate::base::messages::Selection;
use crate::base::storage::Stage;
use crate::vnode::core::plan::Planner;
use crate::vnode::core::{Action, Command, Rejected};
use crdt::Context;
use crdt::kinds::Leaf;

const FIELDS: [&str; 5] = ["a", "b", "c", "d", "e"];
const VALUE: usize = 100_000;

/// Returns an owner with a map of large values, and a context that covers the whole map.
fn with_large_map() -> (Owner, Context) {
    let mut owner = Owner::new(NODES[0]);
    let value = Bytes::from(vec![7; VALUE]);
    let puts = FIELDS.map(|name| edit(&[name], Action::Put(value.clone())));
    let mut written = owner.run(&command(1, puts.to_vec())).unwrap();
    // Each step reads one row.
    owner.limits.rows_per_operation = FIELDS.len();
    // Without room for a clear, a delete goes row by row.
    owner.limits.clears = 0;
    (owner, written.contexts.remove(0))
}

fn delete(op: u64, context: &Context) -> Command {
    let mut delete = command(op, vec![edit(&[], Action::Clear(None))]);
    delete.targets[0].context = context.clone();
    delete.targets[0].has_context = true;
    delete
}

fn overwrite(op: u64, context: &Context) -> Command {
    let puts = FIELDS.map(|name| edit(&[name], Action::Put("small".into())));
    let mut overwrite = command(op, puts.to_vec());
    overwrite.targets[0].context = context.clone();
    overwrite
}

/// Returns the bytes of all values that readers see.
fn visible_bytes(owner: &Owner) -> usize {
    let rows = owner.select(&Selection::Key(key())).rows;
    let values = rows.iter().filter(|keyed| keyed.key.leaf() == Leaf::Value);
    let versions = values.flat_map(|keyed| keyed.row.versions().values());
    versions.map(|version| version.body.len()).sum()
}

#[test]
fn plans_keep_at_most_one_of_the_values_that_they_overwrite() {
    let (owner, seen) = with_large_map();
    for command in [delete(2, &seen), overwrite(2, &seen)] {
        let stage = Stage::new(&owner.disk);
        let planner = Planner::new(&owner.vnode.state, &owner.limits, &owner.conditions, &stage);
        let plans = planner
            .plan(owner.vnode.actor(), 0, &command)
            .unwrap()
            .unwrap()
            .plans;
        assert_eq!(plans.len(), FIELDS.len());
        let versions = plans
            .iter()
            .flat_map(|plan| plan.before.versions().values());
        let kept: usize = versions.map(|version| version.body.len()).sum();
        assert!(kept <= VALUE, "{kept} bytes");
    }
}

#[test]
fn an_operation_that_would_write_too_many_bytes_again_is_refused() {
    let (mut owner, seen) = with_large_map();
    let limit = 2 * VALUE;
    let unseen = Context::default();
    owner.limits.rewritten_bytes = limit;
    for command in [delete(2, &unseen), overwrite(3, &unseen)] {
        let refused = Err(Rejected::RewritesTooMuch { limit });
        assert_eq!(owner.run(&command), refused);
        assert_eq!(visible_bytes(&owner), FIELDS.len() * VALUE);
    }
    owner.run(&delete(4, &seen)).unwrap();
    assert_eq!(visible_bytes(&owner), 0);
}

#[test]
fn the_rows_of_all_steps_count_towards_the_limit() {
    let (mut owner, seen) = with_large_map();
    let limit = FIELDS.len() - 1;
    owner.limits.rows_per_operation = limit;
    let refused = Err(Rejected::TooManyRows { limit });
    assert_eq!(owner.run(&delete(2, &seen)), refused);
}

#[test]
fn a_few_large_values_are_removed_by_one_clear() {
    let (mut owner, _) = with_large_map();
    owner.limits.clears = 1;
    let clear = command(2, vec![edit(&[], Action::Clear(None))]);
    assert_eq!(changes(&owner.run(&clear).unwrap()).len(), 1);
    assert_eq!(visible_bytes(&owner), 0);
}
