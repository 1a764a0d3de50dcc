//! Monotonic reads, which finish only when enough owners hold the answer.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::base::keys::KeyPrefix;
use crate::base::messages::{KeyedRow, PeerReply};
use crate::coordinator::OperationError;
use crate::coordinator::tests::{HERE, Harness, OTHERS, Pull, Serving, moment};
use crate::mutants::{Mutant, assert_catches};
use crate::node::batch::{Held, Output};
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Actor, Clock, Context, Dot, Hlc, Row, Version};
use ring::{BucketId, NodeId, Token};
use wire::Durability;

const ACTOR: Actor = Actor { node: 1, nonce: 1 };

/// Returns a clock with the events 1 to `upto` of one actor.
fn events(upto: u64) -> Clock {
    let mut dots = DotSet::default();
    dots.insert_range(ACTOR, 1, upto);
    Clock::of(dots)
}

/// Returns the row of the key with the version of its first event, which may expire.
pub(super) fn row(expires_ms: Option<u64>) -> Vec<KeyedRow> {
    let version = Version {
        expires_ms,
        ..Version::new(Hlc::at(1), None, Bytes::from_static(b"v"))
    };
    let key = KeyPrefix::new(3, Token(1), BucketId(1), b"k", b"").row(Leaf::Value, b"");
    let row = Row::write(Dot::new(ACTOR, 1), version, Context::default());
    vec![KeyedRow { key, row }]
}

impl Harness {
    fn monotonic() -> Self {
        Self {
            monotonic: Some(Durability::Wal),
            ..Self::new()
        }
    }

    fn knows(&mut self, node: NodeId, upto: u64) {
        self.clocks.insert(node, events(upto));
    }

    /// Ends all pulls: each node takes over the clock of its source.
    fn pull(&mut self, ms: u64) {
        for Pull {
            node,
            call,
            from,
            dots,
        } in std::mem::take(&mut self.pulls)
        {
            let source = self.clocks.get(&from).cloned().unwrap_or_default();
            assert!(source.dots().covers(&dots), "{from} holds the events");
            self.clocks.insert(node, source);
            match call {
                Some(call) => {
                    let reply = Some(PeerReply::Acked);
                    self.coordinator.handle_reply(moment(ms), call, reply);
                }
                None => {
                    let held = Held {
                        from: Some(from),
                        is_held: true,
                        has_answered: true,
                    };
                    let ticket = self.operations;
                    let output = Output::Held {
                        ticket,
                        held,
                        unrelated: DotSet::default(),
                    };
                    self.coordinator.handle_output(moment(ms), output);
                }
            }
            self.drain(ms);
        }
    }

    /// Returns the nodes that pull.
    fn pulling(&self) -> BTreeSet<NodeId> {
        self.pulls.iter().map(|pull| pull.node).collect()
    }
}

#[test]
fn an_answer_that_enough_owners_hold_is_sent_at_once() {
    let mut harness = Harness::monotonic();
    harness.knows(HERE, 5);
    OTHERS.iter().for_each(|&peer| harness.knows(peer, 7));
    harness.clocks.insert(HERE, events(7));
    harness.begin(0, 2, None);
    harness.answer(1, &OTHERS);
    assert_eq!((harness.answered, harness.pulls.len()), (1, 0));
}

#[test]
fn an_answer_waits_until_another_owner_has_pulled_what_it_shows() {
    let mut harness = Harness::monotonic();
    harness.knows(HERE, 5);
    OTHERS.iter().for_each(|&peer| harness.knows(peer, 4));
    harness.begin(0, 2, None);
    harness.answer(1, &OTHERS);
    assert_eq!(harness.answered, 0);
    assert_eq!(harness.pulls.len(), 1, "only one more owner is needed");
    let pulling = harness.pulls[0].node;
    harness.pull(2);
    assert_eq!(harness.answered, 0, "the owner is read again first");
    harness.answer(3, &[pulling]);
    assert_eq!((harness.answered, harness.pulls.len()), (1, 0));
}

#[test]
fn a_version_that_a_full_sync_has_brought_counts_although_no_clock_has_it() {
    assert_catches(Mutant::ShownButUnseen, || {
        let mut harness = Harness::monotonic();
        harness.rows.insert(HERE, row(None));
        harness.begin(0, 2, None);
        harness.answer(1, &OTHERS);
        harness.answered == 0 && harness.pulling() == [HERE].into()
    });
}

#[test]
fn this_node_pulls_first_and_then_the_others_pull_from_it() {
    let mut harness = Harness::monotonic();
    [HERE, OTHERS[1]]
        .iter()
        .for_each(|&node| harness.knows(node, 4));
    harness.knows(OTHERS[0], 5);
    harness.begin(0, 3, None);
    harness.answer(1, &OTHERS);
    assert_eq!((harness.answered, harness.pulling()), (0, [HERE].into()));
    harness.pull(2);
    assert_eq!(
        (harness.answered, harness.pulling()),
        (0, [OTHERS[1]].into())
    );
    harness.pull(3);
    harness.answer(4, &OTHERS);
    assert_eq!((harness.answered, harness.pulls.len()), (1, 0));
}

#[test]
fn a_pull_in_flight_is_not_repeated_and_other_owners_are_asked() {
    let mut harness = Harness::monotonic();
    harness.knows(HERE, 5);
    OTHERS.iter().for_each(|&peer| harness.knows(peer, 4));
    harness.begin(0, 2, None);
    harness.answer(1, &OTHERS);
    (2..900).for_each(|ms| harness.pass(ms));
    assert_eq!((harness.pulls.len(), harness.pulling()), (2, OTHERS.into()));
}

#[test]
fn a_node_that_refuses_reads_gives_up_as_soon_as_it_cannot_pull() {
    let mut harness = Harness::monotonic();
    harness.serving = Serving::Not;
    harness.knows(OTHERS[0], 5);
    harness.knows(OTHERS[1], 4);
    harness.begin(0, 2, None);
    harness.answer(1, &OTHERS);
    assert_eq!((harness.answered, harness.pulling()), (0, [HERE].into()));
    let held = Held {
        from: Some(harness.pulls[0].from),
        is_held: false,
        has_answered: false,
    };
    let ticket = harness.operations;
    let output = Output::Held {
        ticket,
        held,
        unrelated: DotSet::default(),
    };
    harness.coordinator.handle_output(moment(2), output);
    harness.drain(2);
    let holding = 1;
    let required = 2;
    assert_eq!(
        harness.failed,
        [OperationError::Unconfirmed { holding, required }]
    );
}

#[test]
fn a_node_that_is_only_slow_pulls_from_another_peer_when_one_cannot_be_asked() {
    let mut harness = Harness::monotonic();
    harness.serving = Serving::Slow;
    harness.knows(OTHERS[0], 5);
    harness.knows(OTHERS[1], 4);
    harness.begin(0, 2, None);
    // This node's replica has not answered, so the third owner was asked in its place.
    (1..200).for_each(|ms| harness.pass(ms));
    harness.answer(200, &OTHERS);
    let unreached = harness.pulls[0].from;
    let held = Held {
        from: Some(unreached),
        is_held: false,
        has_answered: false,
    };
    let ticket = harness.operations;
    let output = Output::Held {
        ticket,
        held,
        unrelated: DotSet::default(),
    };
    harness.coordinator.handle_output(moment(201), output);
    (201..1_500).for_each(|ms| harness.pass(ms));
    assert_eq!(harness.failed, []);
    assert!(harness.pulls.iter().any(|pull| pull.from != unreached));
}

#[test]
fn silent_owners_are_asked_again_until_the_deadline_when_the_read_fails() {
    let mut harness = Harness::monotonic();
    harness.knows(HERE, 5);
    harness.begin(0, 2, None);
    harness.answer(1, &OTHERS);
    let first = harness.pulls.len();
    (2..4_000).for_each(|ms| harness.pass(ms));
    assert!(harness.pulls.len() > 2 * first, "{}", harness.pulls.len());
    assert_eq!((harness.answered, harness.failed.len()), (0, 0));
    harness.pass(5_000);
    let holding = 1;
    let required = 2;
    assert_eq!(
        harness.failed,
        [OperationError::Unconfirmed { holding, required }]
    );
}

#[test]
fn an_owner_that_shows_a_removed_version_does_not_hold_the_answer_unless_it_expired() {
    for (expires_ms, answered) in [(None, 0), (Some(500), 0), (Some(50), 1)] {
        let mut harness = Harness::monotonic();
        harness.knows(HERE, 5);
        for peer in OTHERS {
            harness.knows(peer, 5);
            harness.rows.insert(peer, row(expires_ms));
        }
        harness.begin(100, 2, None);
        harness.answer(101, &OTHERS);
        assert_eq!(harness.answered, answered, "{expires_ms:?}");
    }
}
