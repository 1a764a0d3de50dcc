//! The order in which the committer takes cheap and expensive inputs.

use std::iter;
use std::time::Duration;

use super::{CHEAP_WORK, CommitQueue, Input, Queued};
use crate::base::event::Event;
use crate::base::messages::{Change, Intent, IntentCall, PeerRequest, Question, Replicate};
use crate::keys::KeyPrefix;
use crate::vnode::{Action, Command};
use common::time::Time;
use crdt::dots::DotSet;
use crdt::kinds::Leaf;
use crdt::{Actor, Context, Dot, Hlc, OpId, Row};
use ring::{BucketId, NodeId, PartitionId, ReplicaCount, Token, VnodeId};
use wire::Durability;

/// Stands for a setting among the tickets.
const SETTING: u64 = u64::MAX;
const VNODE: VnodeId = VnodeId {
    n: ReplicaCount::DEFAULT,
    partition: PartitionId(0),
};
const ACTOR: Actor = Actor { node: 1, nonce: 1 };

fn write(ticket: u64, token: u64, keys: usize) -> Queued {
    let prefix = KeyPrefix::new(3, Token(token), BucketId(1), b"k", b"");
    let id = OpId {
        client: 1,
        sequence: ticket,
    };
    let mut command = Command::single(prefix, Action::Increment(1), Context::default(), id);
    command.targets = vec![command.targets[0].clone(); keys];
    Queued::small(Input::Write {
        ticket,
        vnode: VNODE,
        command,
        durability: Durability::Wal,
        stands_in: false,
        until: Time::NEVER,
    })
}

fn request(call: u64, request: PeerRequest) -> Queued {
    Queued::small(Input::Request {
        from: NodeId(1),
        call,
        request,
        until: Time::NEVER,
    })
}

/// Returns the copy of a write with the events 1 to 100.
fn large_copy(call: u64) -> Queued {
    let change = |counter: u64| Change {
        event: Event {
            dot: Dot::new(ACTOR, counter),
            row: KeyPrefix::new(3, Token(1), BucketId(1), b"k", b"")
                .row(Leaf::Element, &counter.to_be_bytes()),
            first: 1,
            last: 100,
            hlc: Hlc::at(0),
            operation: None,
            covers: DotSet::default(),
        },
        delta: Row::default(),
    };
    let replicate = Replicate {
        vnode: VNODE,
        durability: Durability::Wal,
        changes: (1..=100).map(change).collect(),
        archives: Vec::new(),
        finished: None,
        is_compact: true,
    };
    request(call, PeerRequest::Replicate(replicate))
}

fn vote(call: u64, needed: u64) -> Queued {
    let question = Question::Vote(Intent {
        needs: DotSet::from_iter([Dot::new(ACTOR, needed)]),
        ..Intent::default()
    });
    let asked = Box::new(IntentCall { view: 0, question });
    request(call, PeerRequest::Intent(VNODE, asked))
}

fn commit(queue: &mut CommitQueue) -> Vec<u64> {
    let ticket = |input| match input {
        Input::Write { ticket, .. } | Input::Request { call: ticket, .. } => ticket,
        _ => SETTING,
    };
    queue
        .take(Time::default())
        .0
        .into_iter()
        .map(ticket)
        .collect()
}

fn order(inputs: impl IntoIterator<Item = Queued>) -> Vec<u64> {
    let mut queue = CommitQueue::default();
    queue.extend(inputs);
    let commits = iter::from_fn(|| (!queue.is_empty()).then(|| commit(&mut queue)));
    let order = commits.flatten().collect();
    assert!(queue.expensive_tokens.is_empty());
    order
}

#[test]
fn a_small_write_waits_for_one_batch_however_many_are_queued() {
    for batches in [16, 160] {
        let mut queue = CommitQueue::default();
        queue.extend((0..batches).map(|ticket| write(ticket, 0, 200)));
        for ticket in 0..batches {
            assert_eq!(commit(&mut queue), [ticket]);
            queue.extend([write(999, 1, 1)]);
            assert_eq!(commit(&mut queue), [999]);
        }
    }
}

#[test]
fn a_flood_of_small_writes_leaves_batches_a_commit_in_each_round() {
    let mut queue = CommitQueue::default();
    queue.extend((0..3).map(|ticket| write(ticket, 0, 200)));
    queue.extend((0..5_000).map(|_| write(999, 1, 1)));
    for ticket in 0..3 {
        // Without copies, a round has four commits.
        let mut round = [(); 4].map(|()| commit(&mut queue));
        round.sort();
        assert_eq!(round[0], [ticket]);
        assert!(round[1..].iter().all(|cheap| cheap.len() == CHEAP_WORK));
    }
}

#[test]
fn a_vote_overtakes_only_the_copies_that_it_does_not_need() {
    let copies = || (1..=4).map(large_copy);
    assert_eq!(order(copies().chain([vote(5, 100)])), [1, 2, 3, 4, 5]);
    assert_eq!(order(copies().chain([vote(5, 101)])), [1, 2, 5, 3, 4]);
}

#[test]
fn writes_to_one_key_keep_their_order() {
    let sizes =
        (0..2_000).map(|ticket| write(ticket, 0, if ticket % 700 == 699 { 200 } else { 1 }));
    assert_eq!(order(sizes), Vec::from_iter(0..2_000));
}

#[test]
fn a_setting_keeps_its_place_among_all_inputs() {
    let setting = Queued::small(Input::DiskWasLost);
    let inputs = [
        write(0, 0, 600),
        write(1, 1, 600),
        setting,
        write(2, 2, 600),
        write(3, 3, 1),
    ];
    assert_eq!(order(inputs), [0, 1, SETTING, 3, 2]);
}

#[test]
fn huge_batches_rest_only_beside_cheap_writes() {
    let at = |ms| Time::at(Duration::from_millis(ms));
    for (cheap_writes, next_ms) in [(0, 20), (1, 60)] {
        let mut queue = CommitQueue::default();
        queue.extend((0..cheap_writes).map(|_| write(9, 1, 1)));
        commit(&mut queue);
        queue.extend([write(0, 0, 1_000), write(1, 0, 1_000)]);
        assert_eq!(commit(&mut queue), [0]);
        queue.handle_committed(at(20));
        assert_eq!(queue.poll_timeout(at(20)), Some(at(next_ms)));
        queue.extend([write(9, 1, 1)]);
        assert_eq!(queue.poll_timeout(at(20)), Some(at(20)));
        assert_eq!(commit(&mut queue), [9]);
        assert_eq!(queue.take(at(next_ms)).0.len(), 1);
    }
}
