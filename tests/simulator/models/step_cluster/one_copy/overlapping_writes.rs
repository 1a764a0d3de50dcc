//! Writes that overlap at one coordinator take effect in some order.

use super::{Owners, add_elements, delete, of_another_client};
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use protocol::coordinator::OperationResult;
use protocol::mutants::{Mutant, assert_catches};
use protocol::vnode::{Action, Requirement};
use simulator::step_cluster::command;

/// Begins an update of the existing key and a delete at once. Returns whether the key ends up
/// empty: either the delete removes the update, or the update finds no key.
fn is_empty_after_update_and_delete(mut owners: Owners, delete_is_conditional: bool) -> bool {
    let add = Action::each(Leaf::Element, vec!["late".into()], &Update::Add);
    let mut update = of_another_client(command(1, add));
    update.targets[0].requirements = vec![Requirement::Exists];
    let mut removal = delete(9);
    if delete_is_conditional {
        removal.targets[0].requirements = vec![Requirement::Exists];
    }
    let writes = [update, removal].map(|write| owners.cluster.operation(write, 2, 0, false));
    let results = owners.cluster.operate_all(owners.absent, writes.into());
    let is_done = |result| matches!(result, &OperationResult::Written(Ok(_)));
    assert!(results.iter().all(is_done), "{results:?}");
    let rows = owners.read_at_rest();
    rows.values().all(|row| row.versions().is_empty())
}

#[test]
fn the_delete_of_a_large_key_removes_an_update_that_was_applied_during_its_clock_query() {
    for delete_is_conditional in [false, true] {
        assert_catches(Mutant::ClearLeavesRecentWrite, || {
            let mut owners = Owners::new(0);
            // This delete collects the consents, so that the update does not wait for them.
            owners.write(owners.absent, &delete(1));
            owners.write(owners.absent, &add_elements(2, 200));
            is_empty_after_update_and_delete(owners, delete_is_conditional)
        });
    }
}

#[test]
fn so_does_the_delete_of_a_small_key_whose_previous_delete_has_not_reached_every_owner() {
    for delete_is_conditional in [false, true] {
        assert_catches(Mutant::ClearLeavesRecentWrite, || {
            let mut owners = Owners::new(0);
            owners.write(owners.absent, &add_elements(1, 2));
            owners.cluster.cut(owners.other);
            owners.write(owners.absent, &delete(2));
            owners.write(owners.absent, &add_elements(3, 1));
            owners.cluster.cut(owners.third);
            owners.cluster.reconnect(owners.other);
            is_empty_after_update_and_delete(owners, delete_is_conditional)
        });
    }
}
