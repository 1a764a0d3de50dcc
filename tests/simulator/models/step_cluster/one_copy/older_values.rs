//! A delete with the context of a write whose owner had missed an older value.

use super::{Owners, add_elements, of_another_client, shows_nothing, with_context};
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, value};
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::{Action, Command, Limits};
use simulator::step_cluster::command;
use wire::Siblings;

fn write(sequence: u64, action: Action) -> Command {
    let mut write = command(sequence, action);
    write.targets[0].siblings = Siblings::Latest;
    write
}

fn assign(value: &'static str) -> Action {
    Action::one(Leaf::Register, Update::Assign(value.into()))
}

/// Deletes what `new` has written at an owner that lacks `old`.
fn ends_empty(old: &Action, new: &Command, leaf: Option<Leaf>, coordinator: usize) -> bool {
    let limits = Limits {
        rows_cleared_singly: 2,
        ..Limits::default()
    };
    let mut owners = Owners::with(0, limits);
    owners.cluster.cut(owners.absent);
    owners.write(owners.other, &of_another_client(write(1, old.clone())));
    owners.cluster.advance(1);
    owners.cluster.heal();
    let context = owners.write(owners.absent, new).contexts.remove(0);
    let all = [owners.absent, owners.other, owners.third];
    let removal = with_context(write(3, Action::Clear(leaf)), &context);
    owners.write(all[coordinator], &removal);
    all.into_iter().all(|at| shows_nothing(&owners.read(at)))
        && shows_nothing(&owners.read_at_rest())
}

#[test]
fn the_older_value_does_not_return() {
    let put = |value: &'static str| Action::Put(value.into());
    let mut large = add_elements(2, 9);
    let edits = &mut large.targets[0].edits;
    edits.append(&mut write(2, assign("new")).targets[0].edits);
    let register = Some(Leaf::Register);
    for (old, new, leaf) in [
        (assign("old"), write(2, assign("new")), register),
        (
            Action::PutDefault("old".into()),
            write(2, assign("new")),
            register,
        ),
        (put("old"), write(2, put("new")), Some(Leaf::Value)),
        (assign("old"), write(2, assign("new")), None),
        (assign("old"), large, None),
    ] {
        for coordinator in 0..3 {
            assert_catches(Mutant::RemovalUncoversOlderValue, || {
                ends_empty(&old, &new, leaf, coordinator)
            });
        }
    }
}

#[test]
fn a_newer_value_stays() {
    let mut owners = Owners::new(0);
    owners.cluster.cut(owners.absent);
    let mut seen = owners.write(owners.other, &write(1, assign("seen")));
    owners.cluster.advance(1);
    owners.cluster.heal();
    owners.write(owners.absent, &of_another_client(write(2, assign("newer"))));
    let removal = write(3, Action::Clear(Some(Leaf::Register)));
    owners.write(
        owners.other,
        &with_context(removal, &seen.contexts.remove(0)),
    );
    let rows = owners.read_at_rest();
    let shown = rows.values().filter_map(value::latest);
    assert!(shown.map(|latest| latest.value).eq(["newer"]));
}
