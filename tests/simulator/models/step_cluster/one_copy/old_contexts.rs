//! Contexts that name only one application of a retried write.

use super::{Owners, add_elements, delete, retry, shows_nothing, with_context};
use crdt::Context;
use crdt::kinds::Leaf;
use crdt::kinds::rules::Update;
use protocol::coordinator::{ClientOperation, OperationError, OperationResult, ReadOperation};
use protocol::messages::Selection;
use protocol::mutants::{Mutant, assert_catches};
use protocol::retries::RetryWindow;
use protocol::time::Time;
use protocol::vnode::{Action, Command, Limits, Rejected};
use simulator::step_cluster::{command, increment};

const WINDOW_SECONDS: u64 = 10;

/// Lets two owners apply a write. Returns the context of the answered attempt after `seconds`.
fn applied_twice(absent: usize, write: &Command, seconds: u64) -> (Owners, Context) {
    let limits = Limits {
        retry_window: RetryWindow::of_milliseconds(1_000 * WINDOW_SECONDS),
        rows_cleared_singly: 4,
        ..Limits::default()
    };
    let mut owners = Owners::with(absent, limits);
    owners.try_first(write);
    let context = owners.write(owners.other, &retry(write)).contexts.remove(0);
    owners.cluster.heal();
    owners.cluster.advance(seconds);
    (owners, context)
}

fn fresh_context(owners: &mut Owners) -> Context {
    let key = Selection::Key(owners.cluster.prefix("k"));
    let read = ReadOperation::new(owners.cluster.vnode(), key, 2, Time::NEVER);
    match owners
        .cluster
        .operate(owners.other, ClientOperation::Read(read))
    {
        OperationResult::Read(Ok(done)) => done.context,
        other => panic!("{other:?}"),
    }
}

fn put(sequence: u64, text: &'static str) -> Command {
    command(sequence, Action::Put(text.into()))
}

/// The last write has so many rows that its delete is a clear.
fn writes() -> [Command; 4] {
    [
        put(1, "old"),
        increment(1),
        add_elements(1, 1),
        add_elements(1, 9),
    ]
}

#[test]
fn a_delete_removes_both_applications_while_the_record_exists() {
    for (write, absent) in writes()
        .iter()
        .flat_map(|write| (0..3).map(move |n| (write, n)))
    {
        let (mut owners, context) = applied_twice(absent, write, WINDOW_SECONDS / 2);
        owners.write(owners.other, &with_context(delete(2), &context));
        assert!(shows_nothing(&owners.read_at_rest()), "{write:?}");
    }
}

#[test]
fn so_it_does_if_the_first_attempt_overwrote_a_version_that_was_deleted_meanwhile() {
    let ends_empty = |write: &dyn Fn(u64) -> Command, coordinator: usize| {
        let mut owners = Owners::new(0);
        owners.write(owners.other, &write(1));
        owners.cluster.cut(owners.absent);
        owners.write(owners.other, &delete(2));
        owners.try_first(&write(3));
        let mut retried = owners.write(owners.other, &retry(&write(3)));
        owners.cluster.heal();
        owners.cluster.advance(5);
        let all = [owners.absent, owners.other, owners.third];
        let removal = with_context(delete(4), &retried.contexts.remove(0));
        owners.write(all[coordinator], &removal);
        all.into_iter().all(|at| shows_nothing(&owners.read(at)))
    };
    let assign = Action::one(Leaf::Register, Update::Assign("a".into()));
    let writes: [&dyn Fn(u64) -> Command; 3] = [
        &|sequence| add_elements(sequence, 1),
        &|sequence| add_elements(sequence, 200),
        &|sequence| command(sequence, assign.clone()),
    ];
    for write in writes {
        for coordinator in 0..3 {
            assert_catches(Mutant::EvidenceForgotten, || ends_empty(write, coordinator));
        }
    }
}

#[test]
fn a_clear_removes_both_applications_at_once_after_their_events_are_trimmed() {
    assert_catches(Mutant::ClearMissesTrimmedAliases, || {
        let (mut owners, context) = applied_twice(0, &add_elements(1, 9), WINDOW_SECONDS);
        let mut clear = with_context(delete(2), &context);
        clear.read_back = Some(Box::new(Selection::Key(owners.cluster.prefix("k"))));
        let rows = owners.write(owners.other, &clear).rows;
        shows_nothing(&rows.expect("the state was asked for"))
    });
}

#[test]
fn a_later_delete_removes_both_or_is_refused_until_the_key_is_read_again() {
    let ends_well = |write: &Command, absent| {
        let (mut owners, context) = applied_twice(absent, write, 10 * WINDOW_SECONDS);
        let old = with_context(delete(2), &context);
        if let Err(error) = owners.cluster.coordinate(owners.other, old, 2, 0, false) {
            let reasons = [Rejected::OldContext, Rejected::CounterChanged];
            assert!(
                reasons.map(OperationError::Rejected).contains(&error),
                "{error:?}"
            );
            let context = fresh_context(&mut owners);
            owners.write(owners.other, &with_context(delete(3), &context));
        }
        shows_nothing(&owners.read_at_rest())
    };
    for write in writes() {
        assert_catches(Mutant::OldContextSparesDuplicate, || {
            (0..3).all(|absent| ends_well(&write, absent))
        });
    }
}

#[test]
fn a_later_delete_is_refused_also_if_the_duplicate_is_beyond_the_first_rows() {
    assert_catches(Mutant::OldContextSparesDuplicate, || {
        let last = Action::each(Leaf::Element, vec!["z".into()], &Update::Add);
        let (mut owners, context) = applied_twice(0, &command(1, last), 10 * WINDOW_SECONDS);
        owners.write(owners.other, &add_elements(2, 9));
        let old = with_context(delete(3), &context);
        let refused = owners.cluster.coordinate(owners.other, old, 2, 0, false);
        refused == Err(OperationError::Rejected(Rejected::OldContext))
    });
}

#[test]
fn a_later_overwrite_is_refused_until_the_key_is_read_again() {
    assert_catches(Mutant::OldContextSparesDuplicate, || {
        let (mut owners, context) = applied_twice(0, &put(1, "old"), 10 * WINDOW_SECONDS);
        let old = with_context(put(2, "new"), &context);
        let refused = owners.cluster.coordinate(owners.other, old, 2, 0, false);
        let context = fresh_context(&mut owners);
        owners.write(owners.other, &with_context(put(3, "new"), &context));
        let rows = owners.read_at_rest();
        assert!(rows.values().map(|row| row.versions().len()).eq([1]));
        refused == Err(OperationError::Rejected(Rejected::OldContext))
    });
}

#[test]
fn the_coordinator_of_a_reset_cancels_the_other_application_at_once() {
    assert_catches(Mutant::ResetLeavesDuplicateToOthers, || {
        (0..3).all(|absent| {
            let (mut owners, context) = applied_twice(absent, &increment(1), WINDOW_SECONDS / 2);
            let (at, reset) = (owners.other, with_context(delete(2), &context));
            owners.cluster.cut(at);
            owners.cluster.write_at(at, reset, false).unwrap();
            let rows = owners.cluster.read(at, "k").unwrap().rows.into_iter();
            shows_nothing(&rows.map(|keyed| (keyed.key, keyed.row)).collect())
        })
    });
}

#[test]
fn a_large_delete_with_an_empty_context_leaves_nothing_behind() {
    assert_catches(Mutant::EmptyClearStored, || {
        let (mut owners, _) = applied_twice(0, &add_elements(1, 9), 5);
        owners.write(owners.other, &with_context(delete(2), &Context::default()));
        owners.cluster.advance(60);
        owners.cluster.rows(owners.other).len() == 9
    });
}
