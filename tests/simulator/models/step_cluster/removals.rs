//! Removals at an owner that differs from the others.

use bytes::Bytes;

use crdt::Context;
use crdt::kinds::counter::Share;
use crdt::kinds::flag::{self, Wins};
use crdt::kinds::map::Path;
use crdt::kinds::rules::Update;
use crdt::kinds::{Leaf, remove_wins};
use protocol::coordinator::{
    ClientOperation, OperationError, OperationResult, ReadDone, ReadOperation,
};
use protocol::messages::Selection;
use protocol::mutants::{self, Mutant};
use protocol::time::Time;
use protocol::vnode::{Action, Command, Rejected};
use protocol::vnode_manager::VnodeManagerConfig;
use ring::NodeId;
use simulator::step_cluster::{StepCluster, command};

/// A write, and the removal that undoes it.
#[derive(Debug)]
struct Case {
    write: Command,
    removal: Command,
}

fn cases() -> Vec<Case> {
    let each = |leaf, update| Action::each(leaf, vec![Bytes::from("e")], &update);
    let switch = |leaf, on| Action::one(leaf, Update::Switch(on));
    let clear = |leaf| Action::Clear(Some(leaf));
    let insert = || each(Leaf::Item, Update::Insert("item".into()));
    let set = Leaf::Element;
    let remove_set = Leaf::RemoveWinsElement;
    let pairs = [
        (Action::Put("v".into()), clear(Leaf::Value)),
        (each(set, Update::Add), each(set, Update::Remove)),
        (each(set, Update::Add), clear(set)),
        (insert(), each(Leaf::Item, Update::Remove)),
        (insert(), clear(Leaf::Item)),
        (Action::Increment(5), clear(Leaf::Share)),
        (switch(Leaf::Flag, true), switch(Leaf::Flag, false)),
        // Where a removal wins, it is the one that the opposite has to remove.
        (
            switch(Leaf::DisableFlag, false),
            switch(Leaf::DisableFlag, true),
        ),
        (
            each(remove_set, Update::Remove),
            each(remove_set, Update::Add),
        ),
    ];
    let mut cases = Vec::new();
    for (write, removal) in pairs {
        let write = command(1, write);
        let removal = command(2, removal);
        let in_map = [
            in_field(removal.clone()),
            in_field(command(2, Action::Clear(None))),
            command(2, Action::Clear(None)),
        ];
        cases.extend(in_map.map(|removal| Case {
            write: in_field(write.clone()),
            removal,
        }));
        cases.push(Case { write, removal });
    }
    cases
}

fn in_field(mut command: Command) -> Command {
    command.targets[0].edits[0].path = Path::new(vec!["field".into()]).unwrap();
    command
}

fn with_context(mut command: Command, context: Context) -> Command {
    command.targets[0].context = context;
    command
}

fn three() -> (StepCluster, [NodeId; 3]) {
    let mut cluster = StepCluster::new(3, 3, VnodeManagerConfig::default());
    // Shortly after its start, an owner waits for the consent of one that is cut off.
    cluster.advance(3);
    let owners = cluster.nodes();
    (cluster, owners)
}

/// Writes with w = 2 at `owner` while `lagging` hears nothing.
fn write_without(cluster: &mut StepCluster, owner: NodeId, lagging: NodeId, write: Command) {
    cluster.cut(lagging);
    cluster.coordinate(owner, write, 2, 0, false).unwrap();
    cluster.heal();
}

/// Reads the key from the two owners other than `absent`.
fn read_without(cluster: &mut StepCluster, absent: NodeId) -> ReadDone {
    let mut owners = cluster.nodes::<3>().into_iter();
    let at = owners.find(|&owner| owner != absent).unwrap();
    let key = Selection::Key(cluster.prefix("k"));
    let read = ReadOperation::new(cluster.vnode(), key, 2, Time::NEVER);
    cluster.cut(absent);
    let result = cluster.operate(at, ClientOperation::Read(read));
    cluster.heal();
    match result {
        OperationResult::Read(Ok(done)) => done,
        other => panic!("{other:?}"),
    }
}

/// Returns whether a read still shows the write of a case.
fn shows_write(read: &ReadDone) -> bool {
    read.rows.iter().any(|(key, row)| match key.leaf() {
        Leaf::Share => !Share::of(row).unwrap().is_reset(),
        Leaf::DisableFlag => !flag::is_enabled(row, Wins::Disable),
        Leaf::RemoveWinsElement => !remove_wins::contains(row),
        _ => true,
    })
}

/// Asserts that no majority shows the write, now or after all have caught up.
fn assert_removed(cluster: &mut StepCluster, case: &Case) {
    for _ in 0..2 {
        for absent in cluster.nodes::<3>() {
            let read = read_without(cluster, absent);
            assert!(!shows_write(&read), "{case:?} leaves {:?}", read.rows);
        }
        cluster.advance(3);
    }
}

#[test]
fn a_removal_without_a_context_removes_what_its_coordinator_lacks() {
    for case in cases() {
        let (mut cluster, [first, second, lagging]) = three();
        write_without(&mut cluster, first, lagging, case.write.clone());
        assert!(shows_write(&read_without(&mut cluster, second)), "{case:?}");
        // It needs no more owners than the write did.
        write_without(&mut cluster, lagging, first, case.removal.clone());
        assert_removed(&mut cluster, &case);
    }
}

#[test]
fn a_removal_with_a_context_removes_what_its_coordinator_lacks() {
    for case in cases() {
        let (mut cluster, [first, _, lagging]) = three();
        write_without(&mut cluster, first, lagging, case.write.clone());
        let context = read_without(&mut cluster, lagging).context;
        let removal = with_context(case.removal.clone(), context);
        write_without(&mut cluster, lagging, first, removal);
        assert_removed(&mut cluster, &case);
    }
}

#[test]
fn a_set_stays_if_its_coordinator_deletes_only_the_rows_that_it_has() {
    for mutant in [
        Mutant::RemovalIgnoresOwners,
        Mutant::DeleteCoversOnlyRowsHere,
    ] {
        mutants::activate(Some(mutant));
        let (mut cluster, [first, _, lagging]) = three();
        let add = Action::each(Leaf::Element, vec![Bytes::from("e")], &Update::Add);
        write_without(&mut cluster, first, lagging, command(1, add));
        let mut removal = command(2, Action::Clear(Some(Leaf::Element)));
        if mutant == Mutant::DeleteCoversOnlyRowsHere {
            removal = with_context(removal, read_without(&mut cluster, lagging).context);
        }
        write_without(&mut cluster, lagging, first, removal);
        assert!(
            shows_write(&read_without(&mut cluster, first)),
            "{mutant:?}"
        );
    }
    mutants::activate(None);
}

#[test]
fn an_owner_that_is_cut_off_deletes_all_that_a_context_covers_or_refuses() {
    let is_delete =
        |case: &Case| matches!(case.removal.targets[0].edits[0].action, Action::Clear(_));
    for case in cases().into_iter().filter(is_delete) {
        let (mut cluster, [first, _, lagging]) = three();
        write_without(&mut cluster, first, lagging, case.write.clone());
        let context = read_without(&mut cluster, lagging).context;
        let removal = with_context(case.removal.clone(), context);
        let action = removal.targets[0].edits[0].action.clone();
        cluster.cut(lagging);
        let result = cluster.coordinate(lagging, removal, 1, 0, false);
        if matches!(action, Action::Clear(None | Some(Leaf::Share))) {
            let refused = OperationError::Rejected(Rejected::OwnersDiffer);
            assert_eq!(result, Err(refused), "it may cover counters");
        } else {
            result.unwrap();
            cluster.heal();
            cluster.advance(3);
            assert_removed(&mut cluster, &case);
        }
    }
}

#[test]
fn a_removal_is_not_acknowledged_for_an_earlier_one_that_only_its_coordinator_has() {
    for (case, has_context) in [false, true]
        .into_iter()
        .flat_map(|has_context| cases().into_iter().map(move |case| (case, has_context)))
    {
        let (mut cluster, [first, second, third]) = three();
        write_without(&mut cluster, first, second, case.write.clone());
        let mut removal = case.removal.clone();
        if has_context {
            removal = with_context(removal, read_without(&mut cluster, second).context);
        }
        cluster.write_at(first, removal.clone(), false).unwrap();
        removal.operation.sequence += 1;
        cluster.cut(third);
        // An owner that lacks the increments refuses a reset until it has pulled them.
        if cluster
            .coordinate(first, removal.clone(), 2, 0, false)
            .is_err()
        {
            cluster.coordinate(first, removal, 2, 0, false).unwrap();
        }
        cluster.heal();
        assert_removed(&mut cluster, &case);
    }
}

#[test]
fn an_owner_far_behind_leaves_a_delete_to_one_that_needs_one_event() {
    let (mut cluster, [first, second, lagging]) = three();
    // A request pulls no more events than one write can have.
    for (sequence, numbers) in [(1, 0..6_000), (2, 6_000..12_000)] {
        let elements = numbers.map(|number: u32| Bytes::from(number.to_string()));
        let add = Action::each(Leaf::Element, elements.collect(), &Update::Add);
        write_without(&mut cluster, first, lagging, command(sequence, add));
    }
    let delete = command(3, Action::Clear(Some(Leaf::Element)));
    cluster.cut(first);
    // What it lacks may be another attempt of this delete, and a later write.
    let refused = cluster.coordinate(lagging, delete.clone(), 2, 0, false);
    assert_eq!(
        refused,
        Err(OperationError::Rejected(Rejected::OwnersDiffer))
    );
    write_without(&mut cluster, second, first, delete);
    assert_eq!(cluster.clock(lagging).unwrap().dots().len(), 1);
    assert!(read_without(&mut cluster, second).rows.is_empty());
    cluster.advance(30);
    for owner in [first, second, lagging] {
        assert_eq!(cluster.rows(owner), []);
    }
}

#[test]
fn a_removal_hears_another_owner_in_place_of_one_with_a_new_disk() {
    for case in cases() {
        for wiped in 0..2 {
            let (mut cluster, owners @ [first, _, lagging]) = three();
            write_without(&mut cluster, first, lagging, case.write.clone());
            cluster.cut(owners[wiped]);
            cluster.replace_disk(owners[wiped]);
            cluster.heal();
            // The owner with the new disk may refuse a reset, but the other one takes it.
            let removal = case.removal.clone();
            cluster.coordinate(lagging, removal, 2, 0, false).unwrap();
            cluster.advance(10);
            assert_removed(&mut cluster, &case);
        }
    }
}

#[test]
fn a_removal_with_w_1_or_a_sloppy_one_asks_nobody_first() {
    for (w, sloppy) in [(1, false), (2, true)] {
        let (mut cluster, [first, second, lagging]) = three();
        let put = command(1, Action::Put("v".into()));
        write_without(&mut cluster, first, lagging, put);
        let delete = command(2, Action::Clear(Some(Leaf::Value)));
        cluster.coordinate(lagging, delete, w, 0, sloppy).unwrap();
        assert!(shows_write(&read_without(&mut cluster, second)));
    }
}
