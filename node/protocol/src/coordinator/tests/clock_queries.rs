//! A delete whose coordinator lacks events of the owner that it has asked for its clock.

use crate::base::command::{Action, Command};
use crate::base::keys::KeyPrefix;
use crate::coordinator::tests::{Harness, OTHERS, PATIENCE, events, moment, other, vnode};
use crate::coordinator::{ClientOperation, WriteOperation};
use crate::mutants::{Mutant, assert_catches};
use crate::node::batch::{Held, Output};
use crdt::dots::DotSet;
use crdt::{Clock, Context, OpId};
use ring::{BucketId, NodeId, Token};
use wire::{Durability, Scope};

const TICKET: u64 = 1;

/// Returns a coordinator whose pull is overdue at one second, and the source of that pull.
fn with_overdue_pull(session: Option<DotSet>) -> (Harness, NodeId) {
    let mut harness = Harness::new();
    let prefix = KeyPrefix::new(3, Token(1), BucketId(1), b"k", b"");
    let id = OpId {
        client: 1,
        sequence: 1,
    };
    let delete = ClientOperation::Write(WriteOperation {
        vnode: vnode(),
        command: Command::single(prefix, Action::Clear(None), Context::default(), id),
        w: 2,
        pw: 0,
        scope: Scope::Local,
        sloppy: false,
        durability: Durability::Wal,
        session,
        insists: false,
        deadline: moment(0).time.after(PATIENCE),
    });
    harness
        .coordinator
        .handle_operation(moment(0), TICKET, delete);
    harness.drain(0);
    let source = harness.open[0].0;
    harness.clocks.insert(source, Clock::of(events(source, 1)));
    harness.answer(1, &[source]);
    assert_eq!(harness.pulls.pop_front().map(|it| it.from), Some(source));
    harness.pass(1_000);
    (harness, source)
}

fn end_pull(harness: &mut Harness, from: NodeId) {
    let output = Output::Held {
        ticket: TICKET,
        held: Held {
            from: Some(from),
            is_held: true,
            has_answered: true,
        },
        unrelated: DotSet::default(),
    };
    harness.coordinator.handle_output(moment(1_002), output);
    harness.drain(1_002);
}

/// Returns the events that the delete has heard of, if it has begun.
fn heard(harness: &Harness) -> Option<DotSet> {
    Some(harness.writes.first()?.heard.as_ref()?.by_any.clone())
}

#[test]
fn another_owner_replaces_one_that_answers_no_pull() {
    assert_catches(Mutant::StalledPullAwaited, || {
        let (mut harness, _) = with_overdue_pull(None);
        harness.answer(1_001, &OTHERS);
        heard(&harness) == Some(DotSet::default())
    });
}

#[test]
fn the_end_of_an_abandoned_pull_does_not_end_the_next_pull() {
    let (mut harness, source) = with_overdue_pull(None);
    let next = other(source);
    harness.clocks.insert(next, Clock::of(events(next, 2)));
    harness.answer(1_001, &OTHERS);
    end_pull(&mut harness, source);
    assert_eq!(heard(&harness), None);
    end_pull(&mut harness, next);
    assert_eq!(heard(&harness), Some(events(next, 2)));
}

#[test]
fn an_overdue_pull_still_counts_while_no_other_owner_answers() {
    let (mut harness, source) = with_overdue_pull(None);
    end_pull(&mut harness, source);
    assert_eq!(heard(&harness), Some(events(source, 1)));
}

#[test]
fn a_write_in_a_session_abandons_no_pull() {
    let (harness, _) = with_overdue_pull(Some(events(OTHERS[0], 1)));
    assert!(harness.open.is_empty());
}
