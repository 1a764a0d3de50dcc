//! Reads in a session: the answer includes what the session has seen.

use crate::coordinator::OperationError;
use crate::coordinator::tests::{HERE, Harness, OTHERS, events};
use crate::mutants::{Mutant, assert_catches};
use crdt::Clock;
use crdt::dots::DotSet;
use ring::NodeId;

impl Harness {
    fn holds(&mut self, node: NodeId, dots: DotSet) {
        self.clocks.insert(node, Clock::of(dots));
    }

    /// Lets the time pass. All peers answer at once.
    fn run(&mut self, from: u64, to: u64) {
        for ms in from..=to {
            self.pass(ms);
            self.answer(ms, &OTHERS);
        }
    }
}

#[test]
fn a_read_asks_one_owner_if_that_holds_what_the_session_has_seen() {
    let mut harness = Harness::new();
    harness.holds(HERE, events(HERE, 5));
    harness.begin(0, 1, Some(events(HERE, 5)));
    assert_eq!((harness.answered, harness.open.len()), (1, 0));
    harness.begin(0, 1, Some(DotSet::default()));
    assert_eq!((harness.answered, harness.open.len()), (2, 0));
}

#[test]
fn a_read_asks_further_owners_for_what_the_session_has_seen() {
    let mut harness = Harness::new();
    harness.holds(HERE, events(HERE, 4));
    harness.holds(OTHERS[1], events(OTHERS[1], 2));
    let mut seen = events(HERE, 4);
    seen.join(&events(OTHERS[1], 2));
    harness.begin(0, 1, Some(seen));
    assert_eq!(harness.answered, 0);
    harness.answer(1, &OTHERS);
    harness.answer(2, &OTHERS);
    assert_eq!(harness.answered, 1, "both owners together hold all of it");
}

#[test]
fn a_read_waits_for_events_that_are_on_their_way() {
    let mut harness = Harness::new();
    harness.begin(0, 1, Some(events(HERE, 1)));
    harness.run(0, 300);
    assert_eq!(harness.answered, 0);
    harness.holds(OTHERS[0], events(HERE, 1));
    harness.run(301, 700);
    assert_eq!(harness.answered, 1);
}

#[test]
fn a_late_reply_that_lacks_an_event_of_the_session_does_not_pass_for_the_one_that_had_it() {
    assert_catches(Mutant::SessionCountsReplacedReply, || {
        let mut harness = Harness::new();
        let [first, second] = OTHERS;
        let mut seen = events(first, 1);
        seen.join(&events(second, 1));
        harness.holds(first, events(first, 1));
        harness.begin(0, 1, Some(seen));
        harness.run(0, 100);
        // The replies that arrive from now on were written before the owner had the event.
        harness.holds(first, DotSet::default());
        harness.run(101, 400);
        harness.holds(second, events(second, 1));
        harness.run(401, 700);
        let has_waited = harness.answered == 0;
        harness.holds(first, events(first, 1));
        harness.run(701, 950);
        has_waited && harness.answered == 1
    });
}

#[test]
fn a_read_fails_if_no_owner_holds_what_the_session_has_seen() {
    let mut harness = Harness::new();
    harness.begin(0, 1, Some(events(HERE, 1)));
    harness.run(0, 2_000);
    assert_eq!(harness.failed, [OperationError::SessionLost]);

    // An owner that is down may hold the event.
    let mut harness = Harness::new();
    harness.coordinator.handle_reachable(OTHERS[0], false);
    harness.begin(0, 1, Some(events(HERE, 1)));
    harness.run(0, 5_000);
    assert_eq!(harness.failed, [OperationError::SessionBehind]);

    // The stand-in that created the event may still deliver it.
    let mut harness = Harness::new();
    harness.begin(0, 1, Some(events(NodeId(9), 1)));
    harness.run(0, 5_000);
    assert_eq!(harness.failed, [OperationError::SessionBehind]);
}
